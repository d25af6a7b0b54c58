//! Reads archives written by Consul 1.8.7 and 1.10.12, which contain every kind of row, and checks that an archive
//! written for Consul has the same content.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use lictor_base::time::Time;
use lictor_registry::{
    command::{Command, Registration},
    model::{Check, Index, Node, SERF_HEALTH, Session, Status},
    state::{Loader, Record, StateWithKeys},
};
use uuid::Uuid;

use super::{fit, omissions};
use crate::{
    ArchiveError, META, Manifest, SUMS, UnusedRecords, read,
    tests::{of, packed, unpacked},
    write,
    write::sum_of,
};

pub const CONSUL_1_8: &[u8] = include_bytes!("consul-1.8.7.snap");
pub const CONSUL_1_10: &[u8] = include_bytes!("consul-1.10.12.snap");

fn load(archive: &[u8]) -> Result<(StateWithKeys, UnusedRecords), ArchiveError> {
    let mut loader = Loader::default();
    let mut unused = UnusedRecords::default();
    let manifest = read(archive, |entry| {
        unused.add(&entry);
        entry.records.into_iter().for_each(|record| loader.push(record));
        Ok(())
    })?;
    Ok((loader.finish(Index(manifest.index)), unused))
}

/// Creates an archive of a state in Consul's format, with checksums.
fn around(state: &[u8]) -> Vec<u8> {
    let meta = format!(r#"{{"Version":1,"ID":"2-9-1","Index":9,"Term":2,"Size":{}}}"#, state.len());
    let sums = format!("{}  {META}\n{}  state.bin\n", sum_of(meta.as_bytes()), sum_of(state));
    of(&[(META, meta.as_bytes()), ("state.bin", state), (SUMS, sums.as_bytes())])
}

/// Returns the `state.bin` of an archive.
fn state_of(archive: &[u8]) -> Vec<u8> {
    let plain = unpacked(archive);
    let size = read(archive, |_| Ok(())).unwrap().size;
    // It follows the header and the only block of meta.json, and its own header.
    plain[1536..1536 + usize::try_from(size).unwrap()].to_vec()
}

#[test]
fn all_rows_are_read() {
    let (state, unused) = load(CONSUL_1_10).unwrap();
    assert_eq!((state.nodes().count(), state.all_instances().count(), state.keys_below("").count()), (22, 22, 61));
    let locked = state.keys_below("").filter(|key| key.session.is_some()).count();
    assert_eq!((state.sessions().count(), locked), (1, 1));
    assert_eq!((state.access_tokens().count(), state.access_policies().count(), state.queries().count()), (4, 2, 2));
    let token = state.access_token(Uuid::from_u128(0x0000_0001_aaaa_0000_0000_0000_0000_0001)).unwrap();
    assert_eq!(token.secret.text(), Some("00000001-bbbb-0000-0000-000000000001"));
    assert_eq!(token.beyond_ms.created_ns, 224_117);
    assert_eq!(state.access_bootstrapped(), Index(5));
    assert_eq!(
        unused.to_string(),
        "2 ConfigEntry, 1 ConnectCA, 1 ConnectCAConfig, 1 ConnectCAProviderState, 1 FederationState, 1 SystemMetadata"
    );

    let (state, unused) = load(CONSUL_1_8).unwrap();
    assert_eq!((state.auth_methods().count(), state.binding_rules().count()), (1, 1));
    assert!(state.auth_method("jwt").unwrap().config.contains(r#""BoundIssuer":"me""#));
    let place = state.coordinate("ext").unwrap().coordinate;
    assert_eq!(place.height.to_bits(), 0.001_f64.to_bits());
    assert_eq!(state.autopilot().unwrap().min_quorum, 2);
    // The sidecar proxy is a normal service here, and its complete record is stored.
    let proxy = &state.node_service("ext", "w1-proxy").unwrap().mesh.proxy;
    assert!(proxy.contains(r#""DestinationServiceID":"#) || proxy.contains(r#""LocalServicePort":"#), "{proxy}");
    assert!(unused.to_string().ends_with("1 Intention, 1 Register"), "{unused}");
}

#[test]
fn consul_archive_round_trip() {
    for archive in [CONSUL_1_8, CONSUL_1_10] {
        let (state, unused) = load(archive).unwrap();
        let mut written = Vec::new();
        write(&mut written, Manifest { datacenter: "dc1".into(), ..Manifest::default() }, &state, true).unwrap();
        let (again, unused_again) = load(&written).unwrap();
        for (one, other) in state.records().zip(again.records()) {
            let expected = match one {
                Record::Node(node, index) if state.node_check(&node.name, SERF_HEALTH).is_some() => {
                    Record::Node(Node { id: None, ..Node::clone(&node) }.into(), index)
                }
                record => record,
            };
            assert_eq!(expected, other);
        }
        assert_eq!(state.records().count(), again.records().count());
        assert_eq!(unused_again, unused);
        assert_eq!(omissions(&state), []);
    }
}

#[test]
fn the_records_of_consul_name_its_datacenter() {
    for archive in [CONSUL_1_8, CONSUL_1_10] {
        assert_eq!(read(archive, |_| Ok(())).unwrap().origin(), Some("dc1"));
    }
}

#[test]
fn consul_records_are_archived_without_secrets() {
    let (state, _) = load(CONSUL_1_10).unwrap();
    let mut written = Vec::new();
    write(&mut written, Manifest::default(), &state, false).unwrap();
    let (_, unused) = load(&written).unwrap();
    assert_eq!(unused.to_string(), "2 ConfigEntry, 1 ConnectCA, 1 FederationState, 1 SystemMetadata");
    assert_eq!(state.consul_records().count(), 7);
}

#[test]
fn a_part_of_an_archive_is_refused() {
    for length in (0..CONSUL_1_10.len()).step_by(101) {
        assert!(load(&CONSUL_1_10[..length]).is_err(), "cut at {length}");
    }
    let plain = unpacked(CONSUL_1_10);
    for length in (0..plain.len() - 1024).step_by(503) {
        let error = load(&packed(&plain[..length])).unwrap_err().to_string();
        assert!(error.contains("damaged"), "cut at {length}: {error}");
    }
    // The checksum is correct, so only the records reveal the truncation.
    let state = state_of(CONSUL_1_10);
    let whole = load(&around(&state)).unwrap().0.records().count();
    for length in (0..state.len()).step_by(307) {
        match load(&around(&state[..length])) {
            Ok((part, _)) => assert!(part.records().count() < whole),
            Err(error) => assert!(error.to_string().contains("state.bin: unexpected end in "), "{length}: {error}"),
        }
    }
}

#[test]
fn an_altered_archive_is_refused() {
    let plain = unpacked(CONSUL_1_10);
    for position in (600..plain.len() - 2048).step_by(997) {
        let mut altered = plain.clone();
        altered[position] ^= 0x01;
        assert!(load(&packed(&altered)).is_err() || plain[position] == 0, "altered at {position}");
    }
}

#[test]
fn types_that_are_not_known_are_named_and_kept() {
    let mut state = state_of(CONSUL_1_10);
    let known = load(&around(&state)).unwrap();
    state.extend([99, 0x81, 0xa1, b'a', 7]);
    let (found, unused) = load(&around(&state)).unwrap();
    assert_eq!(unused.to_string(), format!("{}, 1 Unknown(99)", known.1));
    let last = found.consul_records().last().unwrap();
    assert_eq!((last.kind, &last.value[..]), (99, &[0x81, 0xa1, b'a', 7][..]));
}

#[test]
fn foreign_state_is_rejected() {
    let header = [&[0x81, 0xa9][..], b"LastIndex", &[9]].concat();
    for (state, expected) in [
        // The beginning of a Nomad server's archive.
        (vec![0x80, 0], "is not a snapshot of Lictor or Consul"),
        (b"abc".to_vec(), "is not a snapshot of Lictor or Consul"),
        (vec![0xc1], "invalid MessagePack in its header"),
        ([&header[..], &[2, 0x81, 0xa3, b'K', b'e', b'y', 0x80]].concat(), "record 1 (KVS) has an invalid format"),
        ([&header[..], &[2, 0xc6, 0xff, 0xff, 0xff, 0xff]].concat(), "more than 16777216 bytes in record 1 (KVS)"),
    ] {
        let error = load(&around(&state)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_member_keeps_its_id_and_its_health() {
    let old = Uuid::from_u128(1);
    let new = Uuid::from_u128(2);
    let node = |id| Node { name: "host".into(), id: Some(id), address: "192.0.2.1".into(), ..Node::default() };
    let health = |status| Check { node: "host".into(), id: SERF_HEALTH.into(), status, ..Check::default() };
    for (present, expected) in [(Status::Passing, new), (Status::Critical, old)] {
        let mut registry = StateWithKeys::default();
        let registration =
            Registration { node: node(new), skip_node_update: false, service: None, checks: vec![health(present)] };
        registry.apply(Index(1), Time(1), &Command::Register(Box::new(registration)));
        let restored = fit(Record::Node(node(old).into(), Index(5)), &registry);
        assert_eq!(restored, Record::Node(node(expected).into(), Index(5)));
        let restored = fit(Record::Check(health(Status::Critical).into()), &registry);
        assert_eq!(restored, Record::Check(health(present).into()));
        let session = Record::Session(Session::default().into());
        assert_eq!(fit(session.clone(), &registry), session);
    }
}
