//! Remembers the route of a connection's last request. Most connections call one name.

use std::sync::{Arc, Weak};

use http::{HeaderMap, header::HOST, uri::Authority};
use parking_lot::Mutex;

use crate::{Shared, failure::Failure, headers, routes::Route};

#[derive(Default)]
pub(crate) struct LastRoute(Mutex<Option<Entry>>);

struct Entry {
    authority: Authority,
    route: Weak<Route>,
    /// Of the table of routes.
    generation: u64,
}

impl LastRoute {
    /// The name that an admitted request is for, and its route.
    pub fn get(&self, shared: &Shared, request: &HeaderMap) -> Result<(Authority, Arc<Route>), Failure> {
        let generation = shared.routes.generation();
        let mut last = self.0.lock();
        if let Some(last) = &*last
            && last.generation == generation
            && request.get(HOST).is_some_and(|host| host == last.authority.as_str())
            && let Some(route) = last.route.upgrade()
        {
            return Ok((last.authority.clone(), route));
        }

        let authority = headers::authority(request)?;
        let route = shared.routes.get(shared, authority.host())?;
        *last = Some(Entry { authority: authority.clone(), route: Arc::downgrade(&route), generation });
        Ok((authority, route))
    }
}
