//! A client at a sidecar, which looks up the service `web` and writes keys until it is dropped.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::Duration,
};

use lictor_tests::{
    agent::{Agent, texts},
    dns, http,
};
use serde_json::json;

const PAUSE: Duration = Duration::from_millis(20);

/// What a client has seen. It sends no request while this is locked.
#[derive(Default)]
pub struct Results {
    succeeded: BTreeSet<String>,
    failed: Vec<String>,
}

pub struct Load {
    lookups: Arc<Mutex<Results>>,
    writes: Arc<Mutex<Results>>,
}

impl Load {
    /// Lookups have a separate thread, so that they continue while a write waits for a leader.
    pub fn start(sidecar: &Agent) -> Self {
        let dns = sidecar.dns();
        let http = sidecar.http();
        let name = sidecar.name.clone();
        Self {
            lookups: repeat(move |number| look_up(dns, http).map(|()| number.to_string())),
            writes: repeat(move |number| {
                let key = format!("{name}/{number}");
                http.put(&format!("/v1/kv/{key}"), &json!(number)).map(|_| key)
            }),
        }
    }

    pub fn pause(&self) -> [MutexGuard<'_, Results>; 2] {
        [&self.writes, &self.lookups].map(|results| results.lock().unwrap())
    }
}

/// Checks the results of a paused client: no lookup has failed, and the server has every acknowledged write.
pub fn verify([writes, lookups]: &[MutexGuard<'_, Results>; 2], server: &Agent) {
    assert!(lookups.failed.is_empty(), "{:?}", lookups.failed);
    assert!(!lookups.succeeded.is_empty() && writes.succeeded.len() > writes.failed.len(), "{:?}", writes.failed);
    let stored = BTreeSet::from_iter(texts(&server.http().json("/v1/kv/?keys").unwrap(), ""));
    assert_eq!(writes.succeeded.difference(&stored).next(), None);
}

fn look_up(dns: dns::Client, http: http::Client) -> Result<(), String> {
    let ports = dns.ports("web.service.consul")?;
    let ids = texts(&http.json("/v1/health/service/web?passing")?, "/Service/ID");
    lictor_tests::wait::ensure(ports == [80] && ids == ["web"], || format!("DNS has {ports:?}, and HTTP {ids:?}"))
}

fn repeat(request: impl Fn(u64) -> Result<String, String> + Send + 'static) -> Arc<Mutex<Results>> {
    let results = Arc::new(Mutex::new(Results::default()));
    let weak = Arc::downgrade(&results);
    thread::spawn(move || {
        for number in 0.. {
            thread::sleep(PAUSE);
            let Some(results) = weak.upgrade() else { return };
            let Ok(mut results) = results.lock() else { return };
            match request(number) {
                Ok(name) => results.succeeded.extend([name]),
                Err(error) => results.failed.push(error),
            }
        }
    });
    results
}
