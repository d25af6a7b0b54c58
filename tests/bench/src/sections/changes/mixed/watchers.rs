//! Blocking queries for services and folders that never change. Each watcher has its own token.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::{self, Scope},
    time::{Duration, Instant},
};

use super::site::Site;

/// Of each kind, at the usual size. Ten times as many stay below the limit of a client's connections.
const WATCHERS: usize = 8;
/// Short, so that the watchers often ask again with an index that has aged.
const WAIT: Duration = Duration::from_secs(3);
/// The time between two queries, as in consul-template.
const PAUSE: Duration = Duration::from_millis(100);

pub fn start<'a>(scope: &'a Scope<'a, '_>, site: &'a Site, has_ended: &'a AtomicBool) {
    let paths = (0..WATCHERS * site.scale).flat_map(|number| {
        [format!("/v1/health/service/app-{number}?passing"), format!("/v1/kv/config/{number}/?recurse")]
    });
    for (path, token) in paths.zip(&site.tokens) {
        scope.spawn(move || watch(site, &path, token, has_ended));
    }
}

fn watch(site: &Site, path: &str, token: &str, has_ended: &AtomicBool) {
    let mut index: Option<String> = None;
    while !has_ended.load(Relaxed) {
        let began = Instant::now();
        let query = format!("{path}&wait={}s&index={}", WAIT.as_secs(), index.as_deref().unwrap_or("0"));
        match site.read(&query, token) {
            Ok(answer) => {
                let next = answer.header("x-consul-index").map(str::to_owned);
                if index.is_some() && (next != index || began.elapsed() < WAIT) {
                    site.record_needless_return(path);
                }
                index = next;
            }
            Err(error) => site.record_failure(error),
        }
        thread::sleep(PAUSE);
    }
}
