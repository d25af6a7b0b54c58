//! How a server executes the HTTP requests that other nodes send it.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;

use crate::{Fetch, Fetched};

/// Executes forwarded requests.
#[async_trait]
pub trait FetchHandler: Send + Sync + 'static {
    /// Executes a request, or forwards it to its datacenter.
    async fn fetch(&self, fetch: Fetch) -> Option<Fetched>;
}

/// This node's HTTP interface, which starts later than the role that receives the requests. Cheap to clone.
#[derive(Clone, Default)]
pub struct LocalInterface(Arc<OnceLock<Box<dyn FetchHandler>>>);

impl LocalInterface {
    /// Starts to execute requests.
    pub fn open(&self, handler: impl FetchHandler) {
        self.0.get_or_init(|| Box::new(handler));
    }

    /// Executes a request. Returns `None` if this node is not ready.
    pub async fn answer(&self, fetch: Fetch) -> Option<Fetched> {
        self.0.get()?.fetch(fetch).await
    }
}
