//! No way leads back to the key of a distrusted root.

use super::*;

fn new_key() -> CaSettings {
    with_key(KeyPair::generate().unwrap().serialize_pem())
}

impl Cluster {
    fn remembering(ca: CaSettings) -> Self {
        Self::at_level(ClusterLevel::V6, ca, "")
    }

    fn distrust(&mut self) {
        self.change(&CaSettings::default(), Some(Rotation::Distrust));
    }

    fn accepts(&self, leaf: &SignedLeaf) -> bool {
        self.roots().iter().any(|root| verify(leaf, root).is_some())
    }

    #[track_caller]
    fn assert_refuses(&self, key: &CaSettings) {
        for rotation in [None, Some(Rotation::Gradual), Some(Rotation::Distrust)] {
            let refusal = BuiltInCa.change(&self.state, key, rotation).unwrap_err();
            assert!(refusal.to_string().contains("distrusted root"), "{refusal}");
        }
    }
}

#[test]
fn the_keys_of_all_roots_are_refused_in_any_text() {
    let retired = new_key();
    let active = KeyPair::generate().unwrap().serialize_pem();
    let mut cluster = Cluster::remembering(retired.clone());
    cluster.change(&with_key(active.as_str()), None);
    let before = MeshCa::clone(cluster.state.mesh_ca().unwrap());
    assert!(duties::distrusted_key_symptom(&cluster.state, Some(&cluster.switch)).is_none());
    cluster.distrust();
    cluster.distrust();

    cluster.assert_refuses(&retired);
    cluster.assert_refuses(&with_key(active.replace('\n', "\r\n")));
    assert!(duties::distrusted_key_symptom(&cluster.state, Some(&cluster.switch)).is_some());
    let present = MeshCa::clone(cluster.state.mesh_ca().unwrap());
    for ca in [MeshCa { distrusted: Vec::new(), ..present.clone() }, MeshCa { active: before.active, ..present }] {
        assert!(screening::check(&cluster.state, &Command::Mesh(roots::command(ca, None))).is_err());
    }
    cluster.change(&new_key(), None);
}

#[test]
fn the_oldest_keys_make_room() {
    let key = new_key();
    let mut cluster = Cluster::remembering(key.clone());
    let distrusted = (0..1024).map(|number| format!("{number:064}").into()).collect();
    let full = MeshCa { distrusted, ..MeshCa::clone(cluster.state.mesh_ca().unwrap()) };
    cluster.apply(&Command::Mesh(roots::command(full.clone(), None)));
    cluster.distrust();
    cluster.assert_refuses(&key);
    assert_eq!(cluster.state.mesh_ca().unwrap().distrusted[..1023], full.distrusted[1..]);
}

#[test]
fn a_restore_of_any_mesh_brings_no_root_with_such_a_key() {
    let key = new_key();
    let mut cluster = Cluster::remembering(key.clone());
    let own = Cluster { state: cluster.state.clone(), switch: MeshSwitch::default(), primary: "" };
    let active_there = Cluster::remembering(key.clone());
    let mut retired_there = Cluster::remembering(key.clone());
    let stolen = [&own, &active_there, &retired_there].map(|mesh| mesh.sign("web").unwrap());
    retired_there.change(&CaSettings::default(), Some(Rotation::Gradual));
    cluster.distrust();

    for archive in [&own, &active_there, &retired_there, &own] {
        cluster.restore(&archive.state);
        assert!(stolen.iter().all(|leaf| !cluster.accepts(leaf)));
        assert!(cluster.accepts(&cluster.sign("web").unwrap()));
        assert!(cluster.state.mesh_ca().unwrap().continues(archive.state.mesh_ca().unwrap()));
        cluster.assert_refuses(&key);
    }
}

#[test]
fn a_later_snapshot_repeats_its_distrust_in_a_rebuilt_cluster() {
    let key = new_key();
    let mut lost = Cluster::remembering(key.clone());
    let earlier = lost.state.clone();
    let stolen = lost.sign("web").unwrap();
    lost.distrust();

    for settings in [key.clone(), CaSettings::default()] {
        let mut rebuilt = Cluster::remembering(settings);
        rebuilt.restore(&earlier);
        assert!(rebuilt.accepts(&stolen));
        rebuilt.restore(&lost.state);
        assert!(!rebuilt.accepts(&stolen) && rebuilt.accepts(&rebuilt.sign("web").unwrap()));
        rebuilt.assert_refuses(&key);
    }
}

#[test]
fn a_further_datacenter_takes_such_a_root_from_no_snapshot_and_no_primary() {
    let key = new_key();
    let mut lost = Cluster::remembering(key.clone());
    let earlier = lost.state.clone();
    let stolen = lost.sign("web").unwrap();
    lost.distrust();
    let mut further = Cluster::at_level(ClusterLevel::V6, CaSettings::default(), "dc1");
    further.follow(&lost, Time::now());

    for archive in [&earlier, &Cluster::remembering(key.clone()).state] {
        further.restore(archive);
        assert_eq!(further.roots(), lost.roots());
    }
    for settings in [key, CaSettings::default()] {
        let mut rebuilt = Cluster::remembering(settings);
        rebuilt.restore(&earlier);
        further.follow(&rebuilt, Time::now());
        assert!(!further.accepts(&stolen) && further.accepts(&further.sign("web").unwrap()));
    }
}

#[test]
fn a_cluster_that_can_roll_back_stores_no_key() {
    let mut held = Cluster::new(CaSettings::default());
    held.distrust();
    let mut primary = Cluster::remembering(CaSettings::default());
    primary.distrust();
    let mut further = Cluster::at_level(ClusterLevel::V5, CaSettings::default(), "dc1");
    further.follow(&primary, Time::now());
    assert_eq!([held, further, primary].map(|cluster| cluster.state.mesh_ca().unwrap().distrusted.len()), [0, 0, 1]);
}
