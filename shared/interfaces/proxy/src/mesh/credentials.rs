//! Follows the leaf of a service and the roots. Both stay in use while the agent cannot be asked, until the leaf ends.
//!
//! A distrust, or the agent's refusal of the leaf, ends *all* connections of the service. Verifying their certificates again would not
//! do: a connection outlasts its leaves and even their root, and a later distrust must still end it.

use std::{future::pending, mem, sync::Arc, time::Duration};

use lictor_base::{
    path_names::target_of,
    time::{Time, moment},
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{
    api::Reply,
    documents::{Leaf, Roots},
    problems::ProblemKind,
    service::{Service, publish},
    tls::Tls,
};

/// How often the end of the leaf is compared with the clock, which may jump.
const EXPIRY_INTERVAL: Duration = Duration::from_mins(1);

/// Keeps `service.tls` current. Never returns.
pub(super) async fn follow(service: &Service) {
    let leaf = watch::Sender::new(None);
    let roots = watch::Sender::new(None);
    tokio::join!(
        follow_leaf(service, &leaf),
        follow_roots(service, &roots),
        combine(service, leaf.subscribe(), roots.subscribe())
    );
}

/// `Some(None)` stands for a leaf that the agent refuses.
async fn follow_leaf(service: &Service, leaf: &watch::Sender<Option<Option<Leaf>>>) {
    let mut follower = service.follower(&target_of("/v1/agent/connect/ca/leaf/", &service.name), "its certificate");
    loop {
        match follower.next(Reply::parse).await {
            Ok(new) => publish(leaf, Some(new)),
            // The identity ends with its token. The first denial may only concern the former token of a blocked query.
            Err(error) if error.is_denial() && follower.failures() > 1 => publish(leaf, None),
            Err(_) => {}
        }
    }
}

async fn follow_roots(service: &Service, roots: &watch::Sender<Option<Roots>>) {
    let mut follower = service.follower("/v1/agent/connect/ca/roots", "the roots");
    loop {
        if let Ok(new) = follower.next(Reply::parse).await {
            publish(roots, new);
        }
    }
}

async fn combine(
    service: &Service,
    mut leaf: watch::Receiver<Option<Option<Leaf>>>,
    mut roots: watch::Receiver<Option<Roots>>,
) {
    let reporter = service.reporter("no connection is possible");
    let mut revocation = CancellationToken::new();
    let mut former_roots = None;
    loop {
        let leaf_now = leaf.borrow_and_update().clone();
        let roots_now = roots.borrow_and_update().clone();
        let is_refused = matches!(leaf_now, Some(None));
        let is_distrust = roots_now.as_ref().zip(former_roots.as_ref()).is_some_and(|(new, old)| !new.continues(old));
        if is_refused || is_distrust {
            mem::take(&mut revocation).cancel();
        }
        former_roots.clone_from(&roots_now);

        let built = match (&leaf_now, &roots_now) {
            (Some(Some(leaf)), Some(roots)) => {
                let tls = Tls::new(leaf, roots, revocation.clone());
                Some(tls.map_err(|error| format!("its certificate or a root is invalid: {error}")))
            }
            (Some(None), _) => Some(Err("its token may not get a certificate (it needs service:write)".into())),
            _ => None,
        };

        let until_changed = async {
            let reason = match built {
                Some(Ok(tls)) => {
                    let tls = Arc::new(tls);
                    if !tls.has_expired() {
                        reporter.clear();
                        service.tls.send_replace(Some(tls.clone()));
                    }
                    expiry(&tls).await;
                    format!("its certificate has expired at {}", moment(tls.valid_before))
                }
                Some(Err(reason)) => reason,
                None => pending().await,
            };
            service.tls.send_replace(None);
            reporter.set(ProblemKind::Certificate, reason);
            pending().await
        };
        tokio::select! {
            () = until_changed => {}
            _ = leaf.changed() => {}
            _ = roots.changed() => {}
        }
    }
}

async fn expiry(tls: &Tls) {
    while !tls.has_expired() {
        let left = Duration::from_millis(tls.valid_before.0.saturating_sub(Time::now().0));
        sleep(left.min(EXPIRY_INTERVAL)).await;
    }
}
