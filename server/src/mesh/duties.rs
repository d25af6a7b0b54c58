//! What the leader does for the mesh in each of its passes. Without the switch and without a root, that is nothing.

use lictor_base::time::{Time, moment};
use lictor_config::MeshSwitch;
use lictor_doctor::{Symptom, SymptomKind};
use lictor_mesh::ca::CaError;
use lictor_registry::{command::MeshCommand, model::MeshCa, state::State};

use super::{active_key, bootstrap, copy, distrust, roots};

/// The commands that a state needs, in order. `switch` is `None` at a server without the setting, and `primary` is empty in the primary
/// datacenter.
///
/// Each applies only if its row is still as in `state`, so the next pass can repeat it.
pub fn commands(
    state: &State,
    switch: Option<&MeshSwitch>,
    primary: &str,
    now: Time,
) -> Result<Vec<MeshCommand>, CaError> {
    let Some(present) = state.mesh_ca() else {
        let Some(switch) = switch.filter(|_| primary.is_empty()) else { return Ok(Vec::new()) };
        // The root comes last, so that no call is decided without these entries.
        let bootstrapped = bootstrap::remembered(state, Some(switch));
        let root = roots::first(&switch.ca, switch.default_policy, bootstrapped, now)?;
        return Ok(bootstrap::new_entries(state, Some(switch)).chain([root]).collect());
    };

    let mut ca = MeshCa { primary: primary.into(), ..MeshCa::clone(present) };
    if ca.is_copy() {
        ca.default_policy = copy::default_policy(switch.map(|switch| switch.default_policy), ca.default_policy);
        return Ok(Vec::from_iter((ca != **present).then(|| roots::command(ca, None))));
    }

    ca.default_policy = switch.map_or(ca.default_policy, |switch| switch.default_policy);
    ca.intermediate = None;
    distrust::drop_retired_roots(&mut ca);
    // A datacenter that has become the primary one has no key of a root either.
    if present.is_copy() || active_key(state).is_none() {
        return Ok(vec![roots::after_restore(&ca, switch.map(|switch| &switch.ca), state.level(), now)?]);
    }
    ca.retired.retain(|(_, until)| now < *until);

    // An entry is remembered only after it is written, so that a failure in between does not lose it.
    ca.bootstrapped = bootstrap::remembered(state, switch);
    let change = (ca != **present).then(|| roots::command(ca, None));
    Ok(bootstrap::new_entries(state, switch).chain(change).collect())
}

/// Whether the cluster has a mesh, or its leader is about to begin one.
pub fn is_on(state: &State, has_switch: bool) -> bool {
    state.mesh_ca().is_some() || has_switch
}

/// Fails if the settings have a key that cannot be used.
pub fn check_key(switch: Option<&MeshSwitch>) -> Result<(), CaError> {
    let Some(switch) = switch else { return Ok(()) };
    let within_setting = |error| CaError::Invalid(format!("connect.ca_config.private_key: {error}"));
    roots::given_key(&switch.ca).map(drop).map_err(within_setting)
}

/// What the leader finds about the mesh.
pub fn symptom(state: &State, now: Time) -> Option<Symptom> {
    // A tenth of the default life is a year.
    let root = &state.mesh_ca()?.active;
    let last_tenth = root.not_after.0 - root.not_after.0.saturating_sub(root.not_before.0) / 10;
    let remedy = "Run `lictor connect ca rotate`";
    let symptom = match now.0 {
        now if now >= root.not_after.0 => Symptom::error(SymptomKind::Mesh, "The mesh's root has expired", remedy),
        now if now >= last_tenth => Symptom::warning(SymptomKind::Mesh, "The mesh's root expires soon", remedy),
        _ => return None,
    };
    Some(symptom.with(moment(root.not_after)))
}

/// Finds a distrusted key in this server's files. A rebuilt cluster would not know that, and begin its mesh with it.
pub fn distrusted_key_symptom(state: &State, switch: Option<&MeshSwitch>) -> Option<Symptom> {
    let ca = state.mesh_ca().filter(|ca| !ca.distrusted.is_empty())?;
    let key = roots::given_key(&switch?.ca).ok()??;
    let summary = "The setting connect.ca_config.private_key has the key of a distrusted root";
    let remedy = "Remove it from the files of all servers, and restart them. A rebuilt cluster would trust it again";
    distrust::has_key(ca, &key).then(|| Symptom::warning(SymptomKind::Mesh, summary, remedy))
}

/// Finds the intentions of an archive of Consul that was restored before the mesh was on.
pub fn unadopted_symptom(state: &State) -> Option<Symptom> {
    state.mesh_ca()?;
    let destinations = lictor_archive::consul::mesh::unadopted_destinations(state);
    let detail = match &destinations[..] {
        [] => return None,
        [only] => format!("those to {only}"),
        [first, others @ ..] => format!("those to {first} and {} more services", others.len()),
    };
    let summary = "Intentions of Consul have no effect, because its snapshot was restored before the mesh was on";
    let remedy = "Restore a snapshot of Consul again, or write them with `lictor config write`";
    Some(Symptom::warning(SymptomKind::Mesh, summary, remedy).with(detail))
}
