//! Asks every server for its backups.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use lictor_acl::Credential;
use lictor_base::duration::show;
use tokio::time::timeout;

use super::{Forward, Servers};
use crate::{BackendError, Request, Response, backups::BackupList, request::content};

/// Longer than a server waits for its disks and its bucket, and shorter than another datacenter waits for the response.
const RESPONSE_LIMIT: Duration = Duration::from_secs(8);

impl<S: Servers> Forward<S> {
    pub(super) async fn list_backups(
        &self,
        servers: BTreeSet<String>,
        by: &Credential,
    ) -> Result<Response, BackendError> {
        if servers.is_empty() {
            return Err(BackendError::NoServers);
        }

        let lists = servers.iter().map(|server| async move {
            let list = self.backups_of(server, by).await;
            list.unwrap_or_else(|reason| BackupList::failed(format!("The server at {server} is not listed: {reason}")))
        });
        Ok(Response::Backups(BackupList::merge(join_all(lists).await)))
    }

    async fn backups_of(&self, server: &str, by: &Credential) -> Result<BackupList, String> {
        let mut request = Request::ListBackups { servers: BTreeSet::new() };
        match timeout(RESPONSE_LIMIT, self.servers().send_to(server, &mut request, by)).await {
            Ok(Ok(response)) => content!(response, Backups).map_err(|error| error.to_string()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no response within {}", show(RESPONSE_LIMIT))),
        }
    }
}
