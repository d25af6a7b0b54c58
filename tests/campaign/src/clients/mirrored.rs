//! Keys that are written in the other registry of a mirror stay there, whatever happens to Lictor, and arrive in Lictor.

use std::{collections::BTreeSet, sync::Mutex};

use lictor_tests::agent::texts;
use serde_json::Value;

use super::{Workload, caller::Caller, locked};
use crate::{
    installation::Installation,
    oracles::{Oracle, Violation, read_at_leader},
};

const LISTING: &str = "/v1/kv/mirrored/?recurse";

#[derive(Default)]
pub struct Mirrored {
    acknowledged: Mutex<BTreeSet<String>>,
}

impl Workload for Mirrored {
    fn write(&self, caller: &mut Caller) {
        let key = format!("mirrored/{}", caller.unique());
        caller.sent += 1;
        if caller
            .shared
            .mirrored
            .get()
            .is_some_and(|registry| registry.put(&format!("/v1/kv/{key}"), &true.into()).is_ok())
        {
            locked(&self.acknowledged).insert(key);
        }
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        let acknowledged = locked(&self.acknowledged);
        let Some(mirror) = installation.mirror.as_ref().filter(|_| !acknowledged.is_empty()) else { return Ok(()) };
        let missing =
            |rows: &Value| acknowledged.difference(&texts(rows, "/Key").into_iter().collect()).next().cloned();
        if let Some(key) =
            missing(&serde_json::from_slice(&mirror.registry.http().get(LISTING)?.body).unwrap_or_default())
        {
            return Err(Oracle::Durability.violated(format!("the mirror has deleted {key} in the other registry")));
        }
        match missing(&read_at_leader(installation, 0, LISTING)?.into()) {
            Some(key) => Err(Oracle::Agreement.violated(format!("the mirror has not copied {key}"))),
            None => Ok(()),
        }
    }
}
