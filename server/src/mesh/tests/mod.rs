//! The CA through its life, with certificates that a TLS library verifies.

mod bootstrap;
mod copy;
mod distrust;

use std::time::Duration;

use lictor_config::MeshSwitch;
use lictor_mesh::entries::NewEntry;
use lictor_registry::{
    command::{Command, RestoreCommand},
    level::{ClusterLevel, LevelRise},
    model::{DefaultPolicy, EntryId, EntryKind, Index, Root, Secret},
    state::StateWithKeys,
};
use rcgen::{KeyPair, PublicKeyData};
use rustls_pki_types::{CertificateDer, UnixTime, pem::PemObject};
use uuid::Uuid;

use super::*;

const DAY_MS: u64 = 24 * 3_600_000;

struct Cluster {
    state: StateWithKeys,
    switch: MeshSwitch,
    /// Empty in the primary datacenter.
    primary: &'static str,
}

impl Cluster {
    fn at_level(level: ClusterLevel, ca: CaSettings, primary: &'static str) -> Self {
        let id = EntryId::new(EntryKind::ServiceIntentions, "*");
        let entries = vec![NewEntry { id, content: r#"{"Sources":[{"Name":"*","Action":"deny"}]}"#.into() }];
        let switch = MeshSwitch { ca, entries, ..MeshSwitch::default() };
        let mut cluster = Self { state: StateWithKeys::default(), switch, primary };
        cluster.apply(&Command::RaiseLevel(LevelRise::without_archive(level).into()));
        cluster.pass(Time::now());
        cluster
    }

    fn new(ca: CaSettings) -> Self {
        Self::at_level(ClusterLevel::V5, ca, "")
    }

    fn apply(&mut self, command: &Command) {
        assert!(self.state.apply(Index(self.state.index().0 + 1), Time::now(), command).outcome.is_done());
    }

    fn pass(&mut self, now: Time) -> usize {
        let commands = duties::commands(&self.state, Some(&self.switch), self.primary, now).unwrap();
        commands.iter().for_each(|command| self.apply(&Command::Mesh(command.clone())));
        commands.len()
    }

    fn change(&mut self, settings: &CaSettings, rotation: Option<Rotation>) {
        let command = Command::Mesh(BuiltInCa.change(&self.state, settings, rotation).unwrap());
        screening::check(&self.state, &command).unwrap();
        self.apply(&command);
    }

    fn restore(&mut self, archive: &StateWithKeys) {
        let id = Uuid::nil();
        let records = super::distrust::screen_records(archive.saved_records().collect(), &self.state, &mut Vec::new());
        for step in [
            RestoreCommand::Begin(id),
            RestoreCommand::Records { id, number: 0, records },
            RestoreCommand::Commit { id, parts: 1, saved: archive.index(), compared: None },
        ] {
            self.apply(&Command::Restore(step));
        }
        self.pass(Time::now());
    }

    fn sign(&self, service: &str) -> Result<SignedLeaf, CaError> {
        let public_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().der_bytes().to_vec();
        BuiltInCa.sign(&self.state, "dc1", &SignRequest { service: service.into(), public_key })
    }

    fn roots(&self) -> Vec<Root> {
        self.state.mesh_ca().unwrap().roots().cloned().collect()
    }
}

/// The URIs of a leaf, if it is valid under this root alone.
fn verify(leaf: &SignedLeaf, root: &Root) -> Option<Vec<String>> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(leaf.chain.as_bytes()).map(Result::unwrap).collect();
    let root = CertificateDer::from_pem_slice(root.certificate.as_bytes()).unwrap();
    let anchors = [webpki::anchor_from_trusted_cert(&root).unwrap()];
    let algorithms = lictor_net::tls::provider().signature_verification_algorithms.all;
    let certificate = webpki::EndEntityCert::try_from(&chain[0]).unwrap();
    for usage in [webpki::KeyUsage::client_auth(), webpki::KeyUsage::server_auth()] {
        certificate.verify_for_usage(algorithms, &anchors, &chain[1..], UnixTime::now(), usage, None, None).ok()?;
    }
    assert_eq!(certificate.valid_dns_names().count(), 0);
    Some(certificate.valid_uri_names().map(String::from).collect())
}

fn with_key(pem: impl Into<smol_str::SmolStr>) -> CaSettings {
    CaSettings { private_key: Some(Secret::new(pem)), ..CaSettings::default() }
}

#[test]
fn the_first_root_follows_the_entries() {
    let mut cluster = Cluster::new(CaSettings::default());
    let entry = cluster.state.config_entry(EntryKind::ServiceIntentions, "*").unwrap();
    assert!(entry.modify_index < cluster.state.mesh_ca().unwrap().create_index);
    assert_eq!(cluster.pass(Time::now()), 0);
    let severity =
        |days| duties::symptom(&cluster.state, Time(Time::now().0 + days * DAY_MS)).map(|found| found.summary);
    assert_eq!(severity(3000), None);
    assert_eq!(severity(3300).unwrap(), "The mesh's root expires soon");
}

#[test]
fn a_leaf_has_only_the_requested_identity() {
    let cluster = Cluster::new(CaSettings { id: Some(Uuid::nil()), ..CaSettings::default() });
    let uri = format!("spiffe://{}.consul/ns/default/dc/dc1/svc/a%2F..%2Fdb%2CURI:x", Uuid::nil());
    assert_eq!(verify(&cluster.sign("a/../db,URI:x").unwrap(), &cluster.roots()[0]), Some(vec![uri]));
    assert!(matches!(cluster.sign("*"), Err(CaError::Invalid(_))));
    let request = SignRequest { service: "web".into(), public_key: vec![4; 3] };
    assert!(matches!(BuiltInCa.sign(&cluster.state, "dc1", &request), Err(CaError::Invalid(_))));
}

#[test]
fn a_root_may_repeat_an_attribute_of_its_name() {
    let key = KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    parameters.distinguished_name.push(rcgen::DnType::OrganizationalUnitName, "one");
    parameters.distinguished_name.push(rcgen::DnType::CustomDnType(vec![2, 5, 4, 11]), "two");
    let certificate = parameters.self_signed(&key).unwrap().pem().into();
    let root = Root { id: "given".into(), certificate, not_after: Time(Time::now().0 + DAY_MS), ..Root::default() };

    let mut cluster = Cluster::new(CaSettings::default());
    let ca = MeshCa { active: root.clone(), ..MeshCa::clone(cluster.state.mesh_ca().unwrap()) };
    let key = SigningKey::parse(&Secret::new(key.serialize_pem())).unwrap();
    cluster.apply(&Command::Mesh(roots::command(ca, Some(&key))));
    assert!(verify(&cluster.sign("web").unwrap(), &root).is_some());
    cluster.change(&CaSettings::default(), Some(Rotation::Gradual));
    assert!(verify(&cluster.sign("web").unwrap(), &root).is_some());
}

#[test]
fn a_rotation_keeps_both_roots_for_two_lives_unless_it_distrusts() {
    let mut cluster = Cluster::new(CaSettings::default());
    let given = with_key(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap().serialize_pem());
    cluster.change(&given, None);
    cluster.change(&given, None);
    cluster.change(&CaSettings { leaf_life: Some(Duration::from_secs(3600)), ..CaSettings::default() }, None);

    let roots = cluster.roots();
    assert_eq!(Vec::from_iter(roots.iter().map(|root| root.key_bits)), [256, 384]);
    assert!(roots.iter().all(|root| verify(&cluster.sign("web").unwrap(), root).is_some()));
    assert_eq!([5, 7].map(|days| cluster.pass(Time(Time::now().0 + days * DAY_MS))), [0, 1]);
    assert_eq!(cluster.roots(), roots[1..]);

    cluster.change(&CaSettings::default(), Some(Rotation::Distrust));
    assert_eq!(cluster.roots().len(), 1);
    assert_eq!(verify(&cluster.sign("web").unwrap(), &roots[1]), None);
    assert!(matches!(BuiltInCa.change(&cluster.state, &with_key("none"), None), Err(CaError::Invalid(_))));
}

#[test]
fn a_given_key_has_a_kind_that_every_release_can_sign_with() {
    for (algorithm, expected) in [
        (&rcgen::PKCS_ECDSA_P256_SHA256, Some(("ec", 256))),
        (&rcgen::PKCS_ECDSA_P384_SHA384, Some(("ec", 384))),
        (&rcgen::PKCS_RSA_SHA256, Some(("rsa", 2048))),
        (&rcgen::PKCS_ECDSA_P521_SHA512, None),
        (&rcgen::PKCS_ED25519, None),
    ] {
        let key = SigningKey::parse(&Secret::new(KeyPair::generate_for(algorithm).unwrap().serialize_pem()));
        assert_eq!(key.ok().map(|key| (key.kind, key.bits)), expected, "{algorithm:?}");
    }

    // SEC 1 on P-256, as `openssl ec -no_public` writes it.
    let curve = [0xa0, 10, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
    let without_public = [&[0x30, 49, 2, 1, 1, 4, 32][..], &[7; 32], &curve].concat();
    let without_public = pem::encode(&pem::Pem::new("EC PRIVATE KEY", without_public));
    assert!(KeyPair::from_pem(&without_public).is_ok());
    assert!(SigningKey::parse(&Secret::new(without_public)).is_err());
}

#[test]
fn no_root_ends_before_its_leaves_and_a_peer_may_miss_two_rotations() {
    let mut cluster = Cluster::new(CaSettings::default());
    cluster.change(&CaSettings { leaf_life: Some(Duration::from_secs(3600)), ..CaSettings::default() }, None);
    for _ in 0..2 {
        cluster.change(&CaSettings::default(), Some(Rotation::Gradual));
    }
    assert!(cluster.roots().iter().all(|root| verify(&cluster.sign("web").unwrap(), root).is_some()));
    assert_eq!([2, 4].map(|days| cluster.pass(Time(Time::now().0 + days * DAY_MS))), [0, 1]);
}

#[test]
fn a_restored_mesh_continues_with_its_key_or_with_a_new_root() {
    let key = with_key(KeyPair::generate().unwrap().serialize_pem());
    let lost = Cluster::new(key.clone());
    let same_domain = CaSettings { id: lost.state.mesh_ca().map(|ca| ca.id), ..CaSettings::default() };
    for (settings, roots) in [(key, 1), (CaSettings::default(), 2), (same_domain, 2)] {
        let mut cluster = Cluster::new(settings);
        cluster.restore(&lost.state);

        let restored = cluster.roots();
        assert_eq!((restored.len(), &restored[0]), (roots, &lost.roots()[0]));
        assert_eq!(
            verify(&cluster.sign("web").unwrap(), &restored[roots - 1]),
            Some(vec![lost.sign("web").unwrap().uri])
        );
    }
}

#[test]
fn a_client_cannot_turn_the_mesh_on_or_change_its_default() {
    let cluster = Cluster::new(CaSettings::default());
    let present = MeshCa::clone(cluster.state.mesh_ca().unwrap());
    let check = |state: &State, ca: &MeshCa| screening::check(state, &Command::Mesh(roots::command(ca.clone(), None)));
    assert!(check(&cluster.state, &present).is_ok() && check(&State::default(), &present).is_err());
    let open = MeshCa { default_policy: DefaultPolicy { allows: true, is_explicit: true }, ..present };
    assert!(check(&cluster.state, &open).is_err());
}
