//! The entries of the servers' files, after deletions, restores and an upgrade.

use super::*;
use crate::mesh::bootstrap::Absence;

impl Cluster {
    fn with_memory() -> Self {
        Self::at_level(ClusterLevel::V6, CaSettings::default(), "")
    }

    fn add_to_file(&mut self, name: &str) {
        let id = EntryId::new(EntryKind::ServiceDefaults, name);
        self.switch.entries.push(NewEntry { id, content: "{}".into() });
        self.pass(Time::now());
    }

    fn delete(&mut self, name: &str) {
        let id = self.state.all_config_entries().find(|entry| *entry.id.name == *name).unwrap().id.clone();
        self.apply(&Command::Mesh(MeshCommand::SetEntry { id, content: None, expected: None }));
    }

    /// The names of all entries after a pass of the leader.
    fn names(&mut self) -> String {
        self.pass(Time::now());
        assert_eq!(self.pass(Time::now()), 0);
        Vec::from_iter(self.state.all_config_entries().map(|entry| entry.id.name.as_str())).join(" ")
    }
}

#[test]
fn an_entry_is_written_once() {
    let mut cluster = Cluster::with_memory();
    cluster.add_to_file("a");
    assert_eq!(cluster.names(), "* a");
    cluster.delete("*");
    cluster.delete("a");
    cluster.add_to_file("b");
    assert_eq!(cluster.names(), "b");

    // A leader with other files, a rotation and another letter case change nothing.
    let entries = std::mem::take(&mut cluster.switch.entries);
    cluster.pass(Time::now());
    cluster.change(&CaSettings::default(), Some(Rotation::Distrust));
    cluster.switch.entries = entries;
    cluster.add_to_file("A");
    assert_eq!(cluster.names(), "b");
}

#[test]
fn a_restore_keeps_the_deletions_of_both_states() {
    let mut cluster = Cluster::with_memory();
    cluster.delete("*");
    let archive = cluster.state.clone();
    cluster.add_to_file("deleted");
    cluster.add_to_file("new");
    cluster.delete("deleted");
    cluster.restore(&archive);
    assert_eq!(cluster.names(), "new");

    let mut rebuilt = Cluster::with_memory();
    rebuilt.add_to_file("new");
    rebuilt.restore(&archive);
    assert_eq!(rebuilt.names(), "new");
}

#[test]
fn an_upgrade_brings_no_entry_back() {
    let mut cluster = Cluster::new(CaSettings::default());
    cluster.delete("*");
    assert_eq!(cluster.names(), "");
    assert_eq!(cluster.state.mesh_ca().unwrap().bootstrapped, None);
    assert_eq!(Absence::of(&cluster.state, None), Absence::Unknown);
    let archive = cluster.state.clone();

    cluster.apply(&Command::RaiseLevel(LevelRise::without_archive(ClusterLevel::V6).into()));
    assert_eq!(cluster.names(), "");
    cluster.add_to_file("new");
    assert_eq!(cluster.names(), "new");
    assert_eq!(Absence::of(&cluster.state, None), Absence::Deleted);

    // The archive cannot tell whether it has deleted an entry.
    let last_restore = cluster.state.restored();
    cluster.restore(&archive);
    assert_eq!(cluster.names(), "");
    assert_eq!(Absence::of(&cluster.state, Some(last_restore)), Absence::Unknown);

    let mut rebuilt = Cluster::with_memory();
    assert_eq!(rebuilt.names(), "*");
    rebuilt.restore(&archive);
    assert_eq!(rebuilt.names(), "");
}
