//! `lictor kubernetes unblock`: continues a rollout that waits for a quorum.
//!
//! Kubernetes replaces the next pod of a StatefulSet only when the last one is ready, and no server is ready alone. So without a quorum, a
//! corrected value would reach only one server.

use std::io;

use anyhow::Context;
use bytes::Bytes;
use hyper::{Method, StatusCode};
use lictor_base::query::encode;
use serde_json::{Value, json};

use crate::{arguments::ObjectFlags, source::api::Api};

#[derive(Debug)]
struct Pod {
    name: String,
    uid: String,
    is_outdated: bool,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Kubernetes is about to replace it.
    Ending,
    /// It waits for a node, an image or a volume, or it crashes.
    Stopped,
    /// It may answer lookups.
    Running,
    Ready,
}

impl Pod {
    fn new(pod: &Value, revision: &Value) -> Self {
        let metadata = &pod["metadata"];
        let containers = pod["status"]["containerStatuses"].as_array().map_or(&[][..], Vec::as_slice);
        let phase = if !metadata["deletionTimestamp"].is_null() {
            Phase::Ending
        } else if containers.is_empty() || containers.iter().any(|status| status["state"]["running"].is_null()) {
            Phase::Stopped
        } else if containers.iter().all(|status| status["ready"] == true) {
            Phase::Ready
        } else {
            Phase::Running
        };

        Self {
            name: metadata["name"].as_str().unwrap_or_default().into(),
            uid: metadata["uid"].as_str().unwrap_or_default().into(),
            is_outdated: metadata["labels"]["controller-revision-hash"] != *revision,
            phase,
        }
    }
}

pub async fn run(flags: ObjectFlags, out: &mut dyn io::Write) -> anyhow::Result<()> {
    let api = Api::open(&flags.api).await?;
    let name = &flags.name;
    let namespace = flags.namespace.as_ref().unwrap_or(&api.namespace);
    let pods_path = format!("/api/v1/namespaces/{}/pods", encode(namespace));

    let set_path = format!("/apis/apps/v1/namespaces/{}/statefulsets/{}", encode(namespace), encode(name));
    let set: Value =
        api.get(&set_path).await.with_context(|| format!("Cannot read the StatefulSet {namespace}/{name}"))?;
    // Until the controller has seen the last change, `updateRevision` is that of the one before.
    if set["status"]["observedGeneration"] != set["metadata"]["generation"] {
        return Ok(());
    }

    let mut pods = Vec::new();
    for number in 0..set["spec"]["replicas"].as_u64().unwrap_or_default() {
        let pod = get_if_present(&api, &format!("{pods_path}/{}-{number}", encode(name))).await;
        match pod.with_context(|| format!("Cannot read the pod {namespace}/{name}-{number}"))? {
            Some(pod) => pods.push(Pod::new(&pod, &set["status"]["updateRevision"])),
            // The controller is creating it.
            None => return Ok(()),
        }
    }

    for Pod { name, uid, .. } in to_replace(&pods) {
        let options = Bytes::from(json!({"preconditions": {"uid": uid}}).to_string());
        let deleted = api.send(Method::DELETE, &format!("{pods_path}/{}", encode(name)), options).await;
        deleted.with_context(|| format!("Cannot delete the pod {namespace}/{name}"))?;
        writeln!(out, "Deleted the outdated pod {namespace}/{name}")?;
    }
    Ok(())
}

async fn get_if_present(api: &Api, path: &str) -> anyhow::Result<Option<Value>> {
    match api.get(path).await {
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => Ok(None),
        found => Ok(Some(found?)),
    }
}

fn to_replace(pods: &[Pod]) -> Vec<&Pod> {
    let (outdated, current): (Vec<_>, Vec<_>) = pods.iter().partition(|pod| pod.is_outdated);
    let needs_no_help = pods.iter().any(|pod| matches!(pod.phase, Phase::Ready | Phase::Ending));
    // Otherwise the new values may be the wrong ones.
    let new_pods_run = current.iter().all(|pod| pod.phase == Phase::Running);
    if needs_no_help || !new_pods_run {
        return Vec::new();
    }

    let stopped: Vec<_> = outdated.iter().copied().filter(|pod| pod.phase == Phase::Stopped).collect();
    if stopped.is_empty() {
        // One at a time, so that the others keep answering lookups.
        outdated.last().copied().into_iter().collect()
    } else {
        stopped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(number: usize, description: &str) -> Pod {
        let (revision, phase) = description.split_once('-').unwrap();
        let state = if phase == "crashing" { "waiting" } else { "running" };
        let mut pod = json!({
            "metadata": {"name": number.to_string(), "labels": {"controller-revision-hash": revision}},
            "status": {"containerStatuses": [{"ready": phase == "ready", "state": {state: {}}}]},
        });
        match phase {
            "pending" => pod["status"] = json!({}),
            "ending" => pod["metadata"]["deletionTimestamp"] = json!("2027-01-01T00:00:00Z"),
            _ => {}
        }
        Pod::new(&pod, &json!("new"))
    }

    #[test]
    fn outdated_pods_go_only_if_none_is_ready_and_the_new_ones_run() {
        for (pods, expected) in [
            ("old-crashing old-pending new-running", "0 1"),
            ("old-crashing old-running new-running", "0"),
            ("old-running old-running new-running", "1"),
            ("old-running old-running old-running", "2"),
            ("old-running old-running new-crashing", ""),
            ("old-running new-pending new-running", ""),
            ("old-running old-ending new-running", ""),
            ("old-ready old-crashing new-running", ""),
            ("new-running new-running new-running", ""),
        ] {
            let found: Vec<_> = pods.split(' ').enumerate().map(|(number, text)| pod(number, text)).collect();
            let names: Vec<_> = to_replace(&found).iter().map(|pod| pod.name.as_str()).collect();
            assert_eq!(names.join(" "), expected, "{pods}");
        }
    }
}
