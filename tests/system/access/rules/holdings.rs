//! Everything that a sidecar's host receives and stores. A new table, field or file must be classified here, and in
//! `SECURITY.md` if its class is new.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use lictor_acl::Credential;
use lictor_proto::{
    client::{Client as RpcClient, PROTOCOL_VERSION},
    decode_change, decode_part, decode_record,
    internal::{SubscribeRequest, Subscription, WatchRequest, watch_event::Event},
};
use lictor_registry::{
    model::{Index, Key},
    state::{AccessRow, Part, Record, Row, Topic},
};
use prost::Message;
use tokio_stream::StreamExt;

use super::*;

/// The fields that every host gets, by table.
const SHARED: [(&str, &str); 11] = [
    (
        "autopilot",
        "cleanup_dead_servers create_index disable_upgrade_migration last_contact_threshold max_trailing_logs \
         min_quorum modify_index redundancy_zone_tag server_stabilization_time upgrade_version_tag",
    ),
    (
        "check",
        "create_index definition id interval kind modify_index name node notes origin output service_id service_name \
         since status timeout",
    ),
    ("coordinate", "coordinate node"),
    ("history", "ClusterID Epochs Index Restored"),
    (
        "indexes",
        "access by_status checks coordinates mesh nodes nodes_gone queries queries_gone restored services \
         services_gone",
    ),
    ("node", "address create_index id meta modify_index name sent_empty tagged_addresses"),
    ("policy", "create_index datacenters description id modify_index name rules"),
    ("query", "create_index dns_ttl id modify_index name service session template"),
    ("role", "create_index description grants id modify_index name"),
    (
        "service",
        "address create_index enable_tag_override id mesh meta modify_index name node origin port sent_empty \
         tagged_addresses tags weights",
    ),
    (
        "token",
        "accessor accessor_capitals auth_method beyond_ms create_index created description expires grants invitee is_local \
         modify_index",
    ),
];
/// The fields with secrets. Hosts get a digest of the first, a placeholder for the second, and the third of their own checks.
const WITHHELD: [&str; 3] = ["token.secret", "query.token", "check.runs"];
/// The files of the data directory, with the secrets that each may have.
const FILES: [(&str, &str); 9] = [
    ("agent.json", "the key of this host's checks"),
    ("acl-tokens.json", "this agent's tokens"),
    ("registrations.journal", "this host's checks, and the tokens of its registrations"),
    ("last-good.state", "this host's checks"),
    ("last-used.state", "this host's checks"),
    ("gossip/lan.members", "none"),
    ("cluster-id", "none"),
    ("node-id", "none"),
    ("lock", "none"),
];
/// Each secret that no other host may have contains this.
const SECRET: &str = "5ec2e7ed";
/// The secret in the checks of the host under test.
const OWN: &str = "own-header";

/// The fields that the streams have had, as `table.field`, and their bytes.
#[derive(Default)]
struct Seen {
    fields: BTreeSet<String>,
    bytes: Vec<u8>,
}

impl Seen {
    fn add(&mut self, table: &str, row: Value) {
        match row {
            Value::Object(fields) => self.fields.extend(fields.keys().map(|field| format!("{table}.{field}"))),
            _ => _ = self.fields.insert(format!("{table}.value")),
        }
    }

    fn add_row(&mut self, row: Row) {
        match row {
            Row::Node(node) => self.add("node", json!(node)),
            Row::Service(service) => self.add("service", json!(service)),
            Row::Check(check) => self.add("check", json!(check)),
            Row::Coordinate(coordinate) => self.add("coordinate", json!(coordinate)),
            Row::Autopilot(autopilot) => self.add("autopilot", json!(autopilot)),
            Row::Query(query) => self.add("query", json!(query)),
            Row::Access(AccessRow::Token(token)) => self.add("token", json!(token)),
            Row::Access(AccessRow::Policy(policy)) => self.add("policy", json!(policy)),
            Row::Access(AccessRow::Role(role)) => self.add("role", json!(role)),
            Row::Access(
                AccessRow::Bootstrapped(_)
                | AccessRow::TokenGone(_)
                | AccessRow::PolicyGone(_)
                | AccessRow::RoleGone(_),
            )
            | Row::NodeGone(_)
            | Row::ServiceGone(..)
            | Row::CheckGone(..)
            | Row::CoordinateGone(_)
            | Row::QueryGone(_) => {}
            Row::Mesh(row) => self.add("mesh", json!(row)),
            Row::Access(other) => panic!("a sidecar must not get {other:?}"),
        }
    }

    fn add_record(&mut self, record: Record) {
        match record {
            Record::Node(node, _) => self.add_row(Row::Node(node)),
            Record::Service(service) => self.add_row(Row::Service(service)),
            Record::Check(check) => self.add_row(Row::Check(check)),
            Record::Coordinate(coordinate) => self.add_row(Row::Coordinate(coordinate)),
            Record::Autopilot(autopilot) => self.add_row(Row::Autopilot(autopilot)),
            Record::Query(query) => self.add_row(Row::Query(query)),
            Record::Access(row) => self.add_row(Row::Access(row)),
            Record::Mesh(row) => self.add_row(Row::Mesh(row)),
            Record::Lineage(lineage) => self.add("history", json!(lineage)),
            Record::Indexes(indexes) => self.add("indexes", json!(indexes)),
            Record::ServiceIndex(..) => {}
            other => panic!("a sidecar must not get {other:?}"),
        }
    }

    fn add_part(&mut self, part: Part) {
        match part {
            Part::Service(part) => part
                .instances
                .iter()
                .flat_map(|instance| instance.checks.iter())
                .for_each(|check| self.add("check", json!(check))),
            Part::Node(part) => part.checks.into_iter().for_each(|check| self.add_row(Row::Check(check))),
            // It has only names of services.
            Part::Proxies(_) => {}
            Part::Common(part) => part.rows.into_iter().for_each(|row| self.add_row(row)),
        }
    }
}

/// Writes a row of every table, with a secret wherever one can be. `round` is part of the names.
fn fill(server: &Agent, other: &Agent, round: &str) {
    let secret = format!("{SECRET}-0000-4000-8000-00000000000{round}");
    let name = format!("n{round}");
    let policy = json!([{"Name": "global-management"}]);
    put(server, "/v1/acl/token", &json!({"SecretID": secret, "Policies": policy}));
    put(server, "/v1/acl/role", &json!({"Name": name, "Policies": policy}));
    let config = json!({"Host": "http://127.0.0.1:1", "ServiceAccountJWT": format!("e30.e30.{SECRET}")});
    put(server, "/v1/acl/auth-method", &json!({"Name": name, "Type": "kubernetes", "Config": config}));
    put(
        server,
        "/v1/acl/binding-rule",
        &json!({"AuthMethod": name, "BindType": "role", "BindName": name, "Description": secret}),
    );
    create_query(server, &json!({"Name": name, "Token": secret, "Service": {"Service": "web"}}));
    put(server, &format!("/v1/kv/{secret}"), &json!(secret));
    put(server, "/v1/session/create", &json!({"Name": secret}));
    let coordinate = json!({"Vec": [0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0], "Error": 1.5, "Height": 0.001});
    put(server, "/v1/coordinate/update", &json!({"Node": "server", "Coord": coordinate}));
    register_check(other, &name, &secret);
}

fn register_check(agent: &Agent, id: &str, secret: &str) {
    let check =
        json!({"HTTP": "http://127.0.0.1:1/", "Interval": "1h", "Header": {"Authorization": [secret]}, "Body": secret});
    put(agent, "/v1/agent/service/register", &json!({"ID": id, "Name": "web", "Check": check}));
}

/// Opens both kinds of streams as `host`, and reads them until they have what `change` has written.
async fn follow(server: &Agent, change: impl FnOnce() -> u64) -> Seen {
    let address = server.address(server.ports.server).to_string();
    let mut seen = Seen::default();
    let client = RpcClient::new().of_node("host".into(), || Credential::new(MANAGEMENT));
    let begin = WatchRequest {
        node: "host".into(),
        datacenter: "dc1".into(),
        protocol_version: PROTOCOL_VERSION,
        ..WatchRequest::default()
    };
    let topics = [Topic::Service(Key::new("web")), Topic::Node(Key::new("host")), Topic::Node(Key::new("other"))];
    let subscribe = topics.iter().filter_map(|topic| Subscription::new(topic, Index(0))).collect();
    let first = SubscribeRequest { begin: Some(begin.clone()), subscribe, ..SubscribeRequest::default() };
    let mut parts = client.subscribe(&address, tokio_stream::once(first).chain(tokio_stream::pending())).await.unwrap();
    let mut whole = client.watch(&address, begin).await.unwrap();
    let mut change = Some(change);
    let mut last = u64::MAX;
    let mut reached = 0;
    while reached < last {
        let event = whole.message().await.unwrap().unwrap();
        seen.bytes.extend(event.encode_to_vec());
        match event.event.unwrap() {
            Event::Records(records) => {
                records.records.iter().for_each(|record| seen.add_record(decode_record(record).unwrap()))
            }
            Event::InitDone(_) => last = tokio::task::block_in_place(change.take().unwrap()),
            Event::Changes(changes) => {
                for change in changes.changes.iter().map(|change| decode_change(change).unwrap()) {
                    reached = change.position.index.0;
                    change.rows.into_iter().for_each(|row| seen.add_row(row));
                }
            }
            Event::InitBegin(_) | Event::Heartbeat(_) => {}
        }
    }
    reached = 0;
    while reached < last {
        let event = parts.message().await.unwrap().unwrap();
        seen.bytes.extend(event.encode_to_vec());
        event.parts.iter().for_each(|part| seen.add_part(decode_part(part).unwrap()));
        reached = reached.max(event.index);
    }
    seen
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

#[test]
fn a_host_holds_only_what_is_classified_and_no_secret_of_others() {
    let server = server();
    let other = sidecar("other", &server).started();
    let persists = "-hcl=acl { enable_token_persistence = true }";
    let mut hosts =
        [sidecar("host", &server).argument(persists).started(), sidecar("used", &server).argument(USED_MODE).started()];
    put(&hosts[0], "/v1/agent/token/dns", &json!({"Token": MANAGEMENT}));
    hosts.iter().for_each(|host| register_check(host, "own", &format!("{OWN}-{}.", host.name)));
    fill(&server, &other, "1");
    let change = || {
        fill(&server, &other, "2");
        server.http().get("/v1/catalog/service/web").unwrap().header("x-consul-index").unwrap().parse().unwrap()
    };
    let seen = tokio::runtime::Runtime::new().unwrap().block_on(follow(&server, change));
    let shared =
        SHARED.iter().flat_map(|(table, fields)| fields.split(' ').map(move |field| format!("{table}.{field}")));
    assert_eq!(seen.fields, shared.chain(WITHHELD.map(str::to_owned)).collect());
    let has = |text: &str| contains(&seen.bytes, text);
    assert!(!has(SECRET) && !has(MANAGEMENT) && has(&format!("{OWN}-host.")) && !has(&format!("{OWN}-used.")));

    for host in &mut hosts {
        wait_for_answer(host, Some(MANAGEMENT), "/v1/health/service/web?index=1&wait=1s", (200, "service:n2"));
        assert!(host.terminate().success());
        let mut stored = Vec::new();
        for file in files_in(&host.data_directory()) {
            let name = file.strip_prefix(host.data_directory()).unwrap().to_str().unwrap();
            assert!(FILES.iter().any(|(known, _)| *known == name), "{name} is not classified");
            stored.extend(fs::read(&file).unwrap());
        }
        assert!(contains(&stored, "service:n2") && !contains(&stored, SECRET));
        for name in ["host", "used"] {
            assert_eq!(contains(&stored, &format!("{OWN}-{name}.")), name == host.name);
        }
    }
}
