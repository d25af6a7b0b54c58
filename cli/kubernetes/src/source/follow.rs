//! Lists and watches the three kinds of objects.
//!
//! A list reaches the inventory only with its last page. A watch that ends is resumed. Any other failure leads to a new list, because
//! the API server may return from a backup, in which the versions mean something else.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use hyper::Method;
use lictor_api_client::json::nullable;
use lictor_base::{backoff::Backoff, query::encode};
use lictor_cloud_join::PageTokens;
use serde::Deserialize;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, sleep_until},
};

use super::{
    api::{Api, ApiError, SILENCE_LIMIT, Status},
    inventory::{Inventory, Object},
    objects::{AnyObject, EndpointSlice, Metadata, Node, Service},
};
use crate::{arguments::Selection, log::StatusLog};

const PAGE_SIZE: usize = 100;
/// The API server ends a watch after this time, which shows that it is alive.
const WATCH_SECONDS: u64 = SILENCE_LIMIT.as_secs() - 10;
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
#[serde(bound = "T: Object")]
struct Page<T> {
    metadata: Metadata,
    #[serde(deserialize_with = "nullable")]
    items: Vec<T>,
}

#[derive(Deserialize)]
#[serde(tag = "type", content = "object", rename_all = "UPPERCASE")]
enum Event<T> {
    Added(T),
    Modified(T),
    Deleted(AnyObject),
    Bookmark(AnyObject),
    Error(Status),
}

/// Why a kind of objects is not followed.
#[derive(Clone)]
pub struct Outage {
    pub since: Instant,
    pub reason: String,
}

pub struct Source {
    pub api: Api,
    pub inventory: RefCell<Inventory>,
    /// Notified when the inventory has changes, or an outage ends.
    pub changed: Notify,
    outages: RefCell<BTreeMap<&'static str, Outage>>,
}

impl Source {
    pub fn new(api: Api, selection: Selection) -> Self {
        let unlisted = |kind| (kind, Outage { since: Instant::now(), reason: format!("{kind} are not listed yet") });
        Self {
            api,
            inventory: Inventory::new(selection).into(),
            changed: Notify::new(),
            outages: RefCell::new([Service::KIND, EndpointSlice::KIND, Node::KIND].map(unlisted).into()),
        }
    }

    /// `None` if the inventory is complete and current.
    pub fn outage(&self) -> Option<Outage> {
        self.outages.borrow().values().min_by_key(|outage| outage.since).cloned()
    }

    pub async fn run(&self) -> ! {
        tokio::select! {
            never = self.follow::<Service>() => never,
            never = self.follow::<EndpointSlice>() => never,
            never = self.follow::<Node>() => never,
        }
    }

    async fn follow<T: Object>(&self) -> ! {
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        let mut status = StatusLog::default();
        loop {
            let began = Instant::now();
            let Err(error) = self.list_and_watch::<T>(&mut status).await;
            let reason = format!("cannot follow {}: {error}", T::KIND);
            status.set(&reason);

            let since = self.outages.borrow().get(T::KIND).map_or_else(Instant::now, |outage| outage.since);
            self.outages.borrow_mut().insert(T::KIND, Outage { since, reason });
            if since > began + LONGEST_PAUSE {
                backoff.reset();
            }
            sleep(backoff.pause()).await;
        }
    }

    async fn list_and_watch<T: Object>(&self, status: &mut StatusLog) -> Result<!, ApiError> {
        let mut version = self.list::<T>().await?;
        loop {
            let earliest_next = Instant::now() + FIRST_PAUSE;
            let options = format!("watch=true&allowWatchBookmarks=true&timeoutSeconds={WATCH_SECONDS}");
            let target = format!("{}?{options}&resourceVersion={}", T::PATH, encode(&version));
            let mut events = self.api.send(Method::GET, &target, Bytes::new()).await?;

            if self.outages.borrow_mut().remove(T::KIND).is_some() {
                status.set(&format!("following {}", T::KIND));
                self.changed.notify_one();
            }
            loop {
                match events.next_line().await {
                    Ok(Some(line)) => version = self.apply::<T>(&line)?,
                    // Load balancers cut long requests.
                    Ok(None) | Err(ApiError::Broken(_)) => break,
                    Err(error) => return Err(error),
                }
            }
            sleep_until(earliest_next).await;
            self.check_continuity::<T>(&version).await?;
        }
    }

    /// The API server accepts a watch from a version that it has lost, and then sends nothing.
    async fn check_continuity<T: Object>(&self, version: &str) -> Result<(), ApiError> {
        self.api.cluster_id().await?;
        let newest: AnyObject = self.api.get(&format!("{}?limit=1", T::PATH)).await?;
        match (newest.metadata.resource_version.parse::<u64>(), version.parse()) {
            (Ok(newest), Ok(known)) if newest < known => Err(ApiError::RolledBack),
            _ => Ok(()),
        }
    }

    /// Replaces all objects of a kind. Returns the version of the list.
    async fn list<T: Object>(&self) -> Result<String, ApiError> {
        let first_page = format!("{}?limit={PAGE_SIZE}", T::PATH);
        let mut list: Page<T> = self.api.get(&first_page).await?;
        let mut pages = PageTokens::default();
        while let Some(token) = pages.next(Some(list.metadata.next_page))? {
            let page: Page<T> = self.api.get(&format!("{first_page}&continue={}", encode(&token))).await?;
            list.items.extend(page.items);
            list.metadata = page.metadata;
        }
        self.api.cluster_id().await?;

        let inventory = &mut self.inventory.borrow_mut();
        let mut missing: BTreeSet<_> = T::names(inventory);
        for object in list.items {
            let name = object.metadata().object_name();
            missing.remove(&name);
            T::set(inventory, name, Some(object));
        }
        missing.into_iter().for_each(|name| T::set(inventory, name, None));
        Ok(list.metadata.resource_version)
    }

    /// Applies an event. Returns the version from which a watch can resume.
    fn apply<T: Object>(&self, line: &[u8]) -> Result<String, ApiError> {
        let (name, version, object) = match serde_json::from_slice::<Event<T>>(line).map_err(ApiError::Invalid)? {
            Event::Added(object) | Event::Modified(object) => {
                (object.metadata().object_name(), object.metadata().resource_version.clone(), Some(object))
            }
            Event::Deleted(AnyObject { metadata }) => (metadata.object_name(), metadata.resource_version, None),
            Event::Bookmark(AnyObject { metadata }) => return Ok(metadata.resource_version),
            Event::Error(status) => return Err(ApiError::Refused(status)),
        };
        T::set(&mut self.inventory.borrow_mut(), name, object);
        self.changed.notify_one();
        Ok(version)
    }
}
