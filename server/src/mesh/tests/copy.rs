//! A further datacenter, with the commands that its leader makes from the answers of the primary.

use lictor_mesh::{decide, replication::MeshCopy};
use lictor_registry::state::Topic;
use serde_json::json;

use super::*;
use crate::mesh::copy::{OtherMesh, Round, default_policy, signing_root};

impl Cluster {
    fn further() -> Self {
        Self::at_level(ClusterLevel::V5, CaSettings::default(), "dc1")
    }

    fn commands_from(&self, primary: &Self, now: Time) -> Result<Vec<MeshCommand>, OtherMesh> {
        let round = Round::new(&self.state, Some(&self.switch), self.primary).unwrap();
        let request = round.request("dc2", Index(0), now);
        let ca = MeshCa::clone(primary.state.mesh_ca().unwrap());
        let sign = || BuiltInCa.sign_intermediate(&primary.state, "dc2", &request.public_key).unwrap();
        let intermediate = (request.root_id != ca.active.id).then(sign);
        let entries = primary.state.all_config_entries().cloned().collect();
        round.commands(&MeshCopy { index: primary.state.index_of(&Topic::Mesh), ca, entries, intermediate })
    }

    /// Returns the number of commands.
    pub(super) fn follow(&mut self, primary: &Self, now: Time) -> usize {
        let commands = self.commands_from(primary, now).unwrap();
        commands.iter().for_each(|command| self.apply(&Command::Mesh(command.clone())));
        commands.len()
    }

    /// Gives the destination one source, with a description of this length.
    fn intend(&mut self, source: &str, destination: &str, action: &str, padding: usize) {
        let source = json!({"Name": source, "Action": action, "Description": "x".repeat(padding)});
        let content = Some(json!({"Sources": [source]}).to_string().into());
        let id = EntryId::new(EntryKind::ServiceIntentions, destination);
        self.apply(&Command::Mesh(MeshCommand::SetEntry { id, content, expected: None }));
    }

    fn allows(&self, source: &str, destination: &str) -> Option<bool> {
        decide(&self.state, source, destination).map(|decision| decision.is_allowed())
    }
}

#[test]
fn it_signs_with_an_intermediate_of_the_active_root() {
    let mut primary = Cluster::new(CaSettings::default());
    let mut further = Cluster::further();
    assert!(further.state.mesh_ca().is_none() && further.state.all_config_entries().next().is_none());
    assert_eq!(
        [further.follow(&primary, Time::now()), further.follow(&primary, Time::now()), further.pass(Time::now())],
        [1, 0, 0]
    );
    assert!(verify(&further.sign("web").unwrap(), &primary.roots()[0]).is_some());

    let after = |days: u64| Time(Time::now().0 + days * DAY_MS);
    assert_eq!([180, 185].map(|days| signing_root(&further.state, after(days)).is_some()), [true, false]);
    assert_eq!(further.follow(&primary, after(185)), 1);

    primary.change(&CaSettings::default(), Some(Rotation::Gradual));
    further.follow(&primary, Time::now());
    assert_eq!(further.roots(), primary.roots());
    assert!(primary.roots().iter().all(|root| verify(&further.sign("web").unwrap(), root).is_some()));

    assert!(BuiltInCa.change(&further.state, &CaSettings::default(), Some(Rotation::Distrust)).is_err());
    assert!(BuiltInCa.sign_intermediate(&further.state, "dc3", &[4; 65]).is_err());
    let write =
        MeshCommand::SetEntry { id: EntryId::new(EntryKind::ServiceIntentions, "*"), content: None, expected: None };
    assert!(screening::check(&further.state, &Command::Mesh(write)).is_err());
    let copy = MeshCommand::Copy { rows: Vec::new(), key: None, restored: Index(0) };
    assert!(screening::check(&primary.state, &Command::Mesh(copy)).is_err());
}

#[test]
fn no_state_during_a_large_copy_allows_what_is_denied_before_and_after() {
    let destinations: Vec<_> = (0..50).map(|number| format!("db-{number}")).collect();
    let mut primary = Cluster::new(CaSettings::default());
    primary.intend("web", "*", "allow", 0);
    destinations.iter().for_each(|name| primary.intend("web", name, "deny", 200_000));

    let mut further = Cluster::further();
    let mut follow_in_steps = |primary: &Cluster| {
        let commands = further.commands_from(primary, Time::now()).unwrap();
        assert!(commands.len() > 2);
        for command in commands {
            further.apply(&Command::Mesh(command));
            assert!(destinations.iter().all(|name| further.allows("web", name) != Some(true)));
        }
        assert!(further.state.all_config_entries().eq(primary.state.all_config_entries()));
    };
    follow_in_steps(&primary);

    // The denial moves to the wildcard, and back.
    primary.intend("web", "*", "deny", 0);
    destinations.iter().for_each(|name| primary.intend("cron", name, "allow", 200_000));
    follow_in_steps(&primary);
    primary.intend("web", "*", "allow", 0);
    destinations.iter().for_each(|name| primary.intend("web", name, "deny", 200_000));
    follow_in_steps(&primary);
}

#[test]
fn a_rebuilt_primary_is_followed_only_after_its_restore_or_by_its_name() {
    let lost = Cluster::new(CaSettings::default());
    let mut further = Cluster::further();
    further.follow(&lost, Time::now());

    let mut rebuilt = Cluster::new(CaSettings { id: lost.state.mesh_ca().map(|ca| ca.id), ..CaSettings::default() });
    assert!(further.commands_from(&rebuilt, Time::now()).is_err());
    rebuilt.restore(&lost.state);
    further.follow(&rebuilt, Time::now());
    assert!(verify(&further.sign("web").unwrap(), &rebuilt.roots()[1]).is_some());

    let other = Cluster::new(CaSettings::default());
    assert!(further.commands_from(&other, Time::now()).is_err());
    further.switch.replace_with = other.state.mesh_ca().map(|ca| ca.origin.clone());
    further.follow(&other, Time::now());
    assert_eq!(further.roots(), other.roots());
}

#[test]
fn a_restore_keeps_the_copy_and_ends_a_round() {
    let mut primary = Cluster::new(CaSettings::default());
    primary.intend("*", "db", "allow", 0);
    let mut further = Cluster::further();
    further.follow(&primary, Time::now());
    let earlier = further.state.clone();
    primary.intend("web", "db", "deny", 0);
    further.follow(&primary, Time::now());

    primary.intend("web", "db", "allow", 0);
    let outdated = Command::Mesh(further.commands_from(&primary, Time::now()).unwrap().remove(0));
    for archive in [&earlier, &StateWithKeys::default()] {
        further.restore(archive);
        assert_eq!(further.allows("web", "db"), Some(false));
        further.sign("web").unwrap();
    }
    assert!(!further.state.apply(Index(further.state.index().0 + 1), Time::now(), &outdated).outcome.is_done());
}

#[test]
fn a_datacenter_that_becomes_the_primary_makes_a_root() {
    let mut further = Cluster::further();
    further.follow(&Cluster::new(CaSettings::default()), Time::now());
    further.primary = "";
    further.pass(Time::now());
    assert!(verify(&further.sign("web").unwrap(), &further.roots()[1]).is_some());
}

#[test]
fn the_default_denies_unless_both_allow_or_it_is_set_here() {
    let policy = |allows, is_explicit| DefaultPolicy { allows, is_explicit };
    for (own, of_primary, allows) in [
        (policy(true, false), policy(true, false), true),
        (policy(true, false), policy(false, true), false),
        (policy(false, false), policy(true, true), false),
        (policy(true, true), policy(false, true), true),
    ] {
        assert_eq!(default_policy(Some(own), of_primary).allows, allows, "{own:?} {of_primary:?}");
    }
}
