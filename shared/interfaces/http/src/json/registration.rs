//! Decodes and validates the bodies of `/catalog/register` and `/catalog/deregister` into commands.
//!
//! What Consul rejects with status 500 is rejected with the same message ([`Failure::Rejected`]).
//! Other errors, such as a port out of range or an unknown status, have status 400.

use lictor_agent::{
    check::{RemoteCheck, kind_name},
    definition::{catalog_weights, check_definition, tagged_addresses, validate_service_address, validate_tag},
};
use lictor_base::{
    consul_version::{Change, ConsulVersion},
    duration,
};
use lictor_consul_json::parse;
use lictor_registry::{
    command::{Command, Deregistration, Registration},
    fields::{DefinitionError, Fields, Strictness, mesh, placement},
    model::{Check, CheckDefinition, Node, NodeName, Origin, SESSION, SentEmpty, Service, Status},
};
use serde_json::Value;
use smol_str::SmolStr;
use uuid::Uuid;

use crate::Failure;

/// Fields of a registration or deregistration without effect. For example, the token is taken from the request instead.
const REQUEST_FIELDS: [&str; 3] = ["token", "writerequest", "address"];
/// Fields of a service without effect: only responses have them.
const SERVICE_FIELDS: [&str; 2] = ["contenthash", "datacenter"];
/// Fields of a check without effect.
const CHECK_FIELDS: [&str; 5] = ["servicename", "servicetags", "exposedport", "since", "tagging"];

/// A write and its datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addressed<T> {
    /// The datacenter; empty: this one.
    pub datacenter: SmolStr,
    /// The write, or the error that it has in any datacenter.
    pub write: T,
}

/// Decodes the body of a registration.
///
/// # Errors
/// Status 400 if the body cannot be decoded. `write` has the
/// errors that Consul finds after it has found the datacenter.
pub fn register(body: &[u8], version: ConsulVersion) -> Result<Addressed<Result<Command, Failure>>, Failure> {
    let body = parse(body)?;
    let mut fields = Fields::of(&body, Strictness::Body)?;
    let datacenter = fields.text("datacenter")?;
    let parts = Parts {
        node: node(&mut fields)?,
        node_id: fields.text("id")?,
        skip_node_update: fields.flag("skipnodeupdate")?,
        service: fields.fields("service")?.map(service).transpose().map_err(|error| error.within("Service"))?,
        checks: checks(&mut fields)?,
    };
    finish(fields, &REQUEST_FIELDS)?;
    Ok(Addressed { datacenter, write: parts.into_command(version) })
}

/// Decodes the body of a deregistration.
///
/// # Errors
/// Status 400 if the body cannot be decoded. `write` has the
/// errors that Consul finds after it has found the datacenter.
pub fn deregister(body: &[u8]) -> Result<Addressed<Result<Command, Failure>>, Failure> {
    let body = parse(body)?;
    let mut fields = Fields::of(&body, Strictness::Body)?;
    let datacenter = fields.text("datacenter")?;
    let node = fields.text("node")?;
    let service = fields.text("serviceid")?;
    let check = fields.text("checkid")?;
    finish(fields, &REQUEST_FIELDS)?;
    let what = match (node.is_empty(), service.is_empty(), check.is_empty()) {
        (true, _, _) => Err(Failure::Rejected("Must provide node".into())),
        (_, false, _) => Ok(Deregistration::Service(node.into(), service.into())),
        (_, _, false) => Ok(Deregistration::Check(node.into(), check.into())),
        _ => Ok(Deregistration::Node(node.into())),
    };
    Ok(Addressed { datacenter, write: what.map(Command::Deregister) })
}

/// Rejects unknown fields, except those in `without_effect`. Also rejects
/// the name of a peer: a write for another cluster must not change this one.
pub(super) fn finish(mut fields: Fields<'_>, without_effect: &[&str]) -> Result<(), DefinitionError> {
    let peer = fields.text("peername")?;
    if !peer.is_empty() {
        return Err(DefinitionError::invalid(format!("PeerName: unknown peer {peer:?}; peering is not supported")));
    }
    fields.ignore(without_effect);
    fields.finish()
}

struct Parts {
    node: Node,
    node_id: SmolStr,
    skip_node_update: bool,
    service: Option<Service>,
    checks: Vec<Check>,
}

impl Parts {
    fn into_command(mut self, version: ConsulVersion) -> Result<Command, Failure> {
        if self.node.name.is_empty() {
            return Err(Failure::Rejected("Must provide node".into()));
        }
        if !self.node_id.is_empty() {
            let id = Uuid::try_parse(&self.node_id);
            self.node.id = Some(id.map_err(|error| Failure::Rejected(format!("Bad node ID: {error}")))?);
        }
        if self.node.address.is_empty() && !self.skip_node_update {
            return Err(Failure::Rejected("Must provide address if SkipNodeUpdate is not set".into()));
        }

        match self.service.as_ref().filter(|service| service.name.is_empty()) {
            Some(service) if !service.id.is_empty() => {
                return Err(Failure::Rejected(
                    "Must provide service name (Service.Service) when ID is provided".into(),
                ));
            }
            Some(_) if version.has(Change::RefusesIgnoredParts) => {
                return Err(Failure::Rejected("Must provide service name (Service.Service)".into()));
            }
            _ => {}
        }
        if let Some(service) = &self.service {
            validate_service(service).map_err(|error| Failure::Rejected(error.to_string()))?;
        }

        for check in &mut self.checks {
            complete_check(check, &self.node.name)?;
            if check.kind.is_empty() {
                check.kind = check_type(&check.definition).into();
            }
        }

        // A service without a name and ID cannot be looked up, so only the node is registered.
        let service = self.service.filter(|service| !service.name.is_empty());
        let registration =
            Registration { node: self.node, skip_node_update: self.skip_node_update, service, checks: self.checks };
        Ok(Command::Register(Box::new(registration)))
    }
}

fn complete_check(check: &mut Check, node: &NodeName) -> Result<(), Failure> {
    if !check.node.is_empty() && check.node.key() != node.key() {
        return Err(Failure::Rejected(format!(
            "check {:?} is of node {:?}, but the registration is of node {:?}",
            check.id.as_str(),
            check.node.as_str(),
            node.as_str()
        )));
    }
    check.node = node.clone();
    if check.id.is_empty() {
        check.id = check.name.clone().into();
    }
    if check.id.is_empty() {
        return Err(Failure::Rejected("Must provide check ID (CheckID) or name (Name)".into()));
    }
    Ok(())
}

/// Consul's type for a check's definition; empty if the definition lacks a field that its type needs.
fn check_type(definition: &CheckDefinition) -> &'static str {
    match kind_name(definition) {
        _ if !definition.session_name.is_empty() => SESSION,
        kind @ ("alias" | "script") => kind,
        "ttl" if definition.ttl.is_zero() => "",
        kind if kind != "ttl" && definition.interval.is_zero() => "",
        kind => kind,
    }
}

fn node(fields: &mut Fields<'_>) -> Result<Node, DefinitionError> {
    Ok(Node {
        sent_empty: fields
            .sent_empty([("nodemeta", SentEmpty::META), ("taggedaddresses", SentEmpty::TAGGED_ADDRESSES)]),
        name: fields.text("node")?.into(),
        address: fields.text("address")?,
        tagged_addresses: fields.map("taggedaddresses")?,
        meta: fields.map("nodemeta")?,
        locality: placement::locality(fields)?,
        ..Node::default()
    })
}

pub(super) fn service(mut fields: Fields<'_>) -> Result<Service, DefinitionError> {
    let id = fields.text("id")?;
    let name = fields.text("service")?;
    // Only agents register the proxy in `SidecarService`.
    let (mesh, _) = mesh::read(&mut fields)?;
    let (port, ports) = placement::ports(&mut fields)?;
    let service = Service {
        sent_empty: fields.sent_empty([("meta", SentEmpty::META)]),
        id: if id.is_empty() { name.clone().into() } else { id.into() },
        name: name.into(),
        tags: fields.texts("tags")?,
        address: fields.text("address")?,
        port,
        ports,
        locality: placement::locality(&mut fields)?,
        meta: fields.map("meta")?,
        tagged_addresses: tagged_addresses(&mut fields)?,
        weights: catalog_weights(&mut fields)?,
        enable_tag_override: fields.flag("enabletagoverride")?,
        mesh: mesh.into(),
        origin: Origin::Catalog,
        ..Service::default()
    };
    finish(fields, &SERVICE_FIELDS).map(|()| service)
}

/// Checks whether a service may be registered in the catalog.
pub(super) fn validate_service(service: &Service) -> Result<(), DefinitionError> {
    validate_service_address(&service.address)?;
    mesh::validate(&service.mesh, service.port)
}

fn checks(fields: &mut Fields<'_>) -> Result<Vec<Check>, DefinitionError> {
    let one = fields.take("check").map(|(_, check)| ("Check".to_string(), check));
    let many = fields.list("checks")?.iter().enumerate().map(|(n, check)| (format!("Checks[{n}]"), check));
    let read = |(place, value): (String, &Value)| {
        Fields::of(value, Strictness::Body).and_then(check).map_err(|error| error.within(place))
    };
    many.chain(one).map(read).collect()
}

pub(super) fn check(mut fields: Fields<'_>) -> Result<Check, DefinitionError> {
    let formatted = |span: Option<std::time::Duration>| span.map_or_default(duration::show).into();
    let check = Check {
        node: fields.text("node")?.into(),
        id: fields.text("checkid")?.into(),
        name: fields.text("name")?,
        status: match fields.text("status")? {
            text if text.is_empty() => Status::default(),
            text => status(&text)?,
        },
        notes: fields.text("notes")?,
        output: fields.text("output")?,
        service_id: fields.text("serviceid")?.into(),
        kind: fields.text("type")?,
        interval: formatted(fields.optional_duration("interval")?),
        timeout: formatted(fields.optional_duration("timeout")?),
        definition: fields.fields("definition")?.map(definition).transpose()?.unwrap_or_default().into(),
        origin: Origin::Catalog,
        ..Check::default()
    };
    finish(fields, &CHECK_FIELDS)?;

    let definition = &*check.definition;
    validate_tag(definition, &check.service_id)?;
    if !definition.tag.is_empty() && RemoteCheck::of(definition).is_none() && definition.session_name.is_empty() {
        return Err(DefinitionError::invalid(format!(
            "Invalid check: nothing would run it, so it cannot decide about the Tag {:?} (use an http, tcp, udp, grpc or \
             h2ping check, or write the tag to the service)",
            definition.tag.as_str()
        )));
    }
    Ok(check.with_defined_tag())
}

/// Parses a status.
///
/// # Errors
/// The text is empty or not a status.
pub fn status(text: &str) -> Result<Status, DefinitionError> {
    Status::parse(text).ok_or_else(|| DefinitionError::invalid(format!("Invalid check status: '{text}'")))
}

fn definition(mut fields: Fields<'_>) -> Result<CheckDefinition, DefinitionError> {
    let mut definition =
        CheckDefinition { session_name: fields.text("sessionname")?, ..check_definition(&mut fields)? };
    // Clients may send the durations with these longer names as well, in nanoseconds.
    for (span, name) in [
        (&mut definition.interval, "intervalduration"),
        (&mut definition.timeout, "timeoutduration"),
        (&mut definition.deregister_critical_service_after, "deregistercriticalserviceafterduration"),
    ] {
        if span.is_zero() {
            *span = fields.duration(name)?;
        }
        fields.ignore(&[name]);
    }
    fields.finish().map(|()| definition)
}

#[cfg(test)]
mod tests {
    use lictor_consul_json::rows::NodeRow;
    use lictor_registry::model::Weights;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn registration(body: &str) -> Result<Registration, Failure> {
        match register(body.as_bytes(), ConsulVersion::V1_10)?.write? {
            Command::Register(registration) => Ok(*registration),
            other => panic!("not a registration: {other:?}"),
        }
    }

    #[test]
    fn a_service_takes_its_name_as_id_and_a_check_its_node() {
        let body = r#"{"node": "N", "address": "10.0.0.1", "service": {"service": "web", "PORT": 80},
            "check": {"name": "alive", "status": "Passing", "definition": {"Interval": "5s", "TimeoutDuration": 1000000000}}}"#;
        let registration = registration(body).unwrap();
        let service = registration.service.unwrap();
        assert_eq!((service.id.as_str(), service.port, service.weights), ("web", 80, Weights::default()));
        let check = &registration.checks[0];
        assert_eq!((check.id.as_str(), check.node.as_str(), check.status), ("alive", "N", Status::Passing));
        assert_eq!(duration::show(check.definition.timeout), "1s");
    }

    #[test]
    fn maps_of_a_node_that_were_sent_empty_are_shown_so() {
        for (sent, formatted) in [
            ("", [Value::Null, Value::Null]),
            (r#", "NodeMeta": null, "TaggedAddresses": null"#, [Value::Null, Value::Null]),
            (r#", "NodeMeta": {}"#, [json!({}), Value::Null]),
            (r#", "TaggedAddresses": {}"#, [Value::Null, json!({})]),
        ] {
            let node = registration(&format!(r#"{{"Node": "n", "Address": "10.0.0.1"{sent}}}"#)).unwrap().node;
            let row = serde_json::to_value(NodeRow::new(&node, "dc1")).unwrap();
            assert_eq!([&row["Meta"], &row["TaggedAddresses"]], [&formatted[0], &formatted[1]], "{sent}");
        }
    }

    #[test]
    fn refusals() {
        let node = |rest: &str| format!(r#"{{"Node": "n", "Address": "10.0.0.1"{rest}}}"#);
        for (body, status, sentence) in [
            ("{}".to_string(), 500, "Must provide node"),
            (r#"{"Node": "n"}"#.to_string(), 500, "Must provide address if SkipNodeUpdate is not set"),
            (node(r#", "ID": "x""#), 500, "Bad node ID: "),
            (node(r#", "Service": {"ID": "a"}"#), 500, "Must provide service name (Service.Service)"),
            (node(r#", "Service": {"Service": "a", "Port": 65536}"#), 400, "Request decode failed: Service: Port: "),
            (node(r#", "Service": {"Service": "a", "Port": -1}"#), 400, "Request decode failed: Service: Port: "),
            (node(r#", "Check": {"Name": "c", "Status": "fine"}"#), 400, "Invalid check status: 'fine'"),
            (node(r#", "Check": {}"#), 500, "Must provide check ID"),
            (node(r#", "Check": {"Name": "c", "Node": "m"}"#), 500, "check \"\" is of node \"m\""),
            (node(r#", "Service": {"Service": "a", "Address": "0.0.0.0"}"#), 500, "Invalid service address"),
            (node(r#", "Service": {"Service": "a", "Address": "[::]"}"#), 500, "Invalid service address"),
            (
                node(r#", "Servce": {"Service": "a"}"#),
                400,
                "Request decode failed: unknown field \"Servce\" (did you mean",
            ),
            (
                node(r#", "Service": {"Service": "a", "Prot": 1}"#),
                400,
                "Request decode failed: Service: unknown field \"Prot\"",
            ),
            (
                node(r#", "Checks": [{"Name": "a", "Stats": "passing"}]"#),
                400,
                "Request decode failed: Checks[0]: unknown field",
            ),
            (
                node(r#", "Check": {"Name": "a", "Definition": {"HTPP": "x"}}"#),
                400,
                "Request decode failed: Check: unknown field",
            ),
            (node(r#", "PeerName": "east""#), 400, "PeerName: "),
            ("null".to_string(), 400, "Request decode failed: "),
        ] {
            let failure = registration(&body).unwrap_err();
            assert_eq!(failure.status().as_u16(), status, "{body}");
            assert!(failure.to_string().starts_with(sentence), "{body}: {failure}");
        }
    }

    #[test]
    fn fields_that_later_versions_send_are_taken() {
        for rest in [
            r#""Partition": "", "Locality": null, "PeerName": "", "Token": "t", "WriteRequest": {"Token": "t"}"#,
            r#""Service": {"Service": "a", "Namespace": "", "Locality": {"Region": "r"}, "Ports": [], "ContentHash": "",
                "Kind": "", "Proxy": null, "Connect": {}, "SocketPath": "", "CreateIndex": 0, "ModifyIndex": 7}"#,
            r#""Checks": [{"Name": "c", "ServiceName": "", "ServiceTags": null, "ExposedPort": 0, "CreateIndex": 0,
                "Definition": {"TCP": "x:1", "TCPUseTLS": false, "IntervalDuration": 0, "Interval": "1s"}}]"#,
        ] {
            let body = format!(r#"{{"Node": "n", "Address": "10.0.0.1", {rest}}}"#);
            assert!(registration(&body).is_ok(), "{rest}");
        }
    }

    #[test]
    fn weights_that_an_agent_refuses_are_1_and_1() {
        for (weights, passing, warning) in [
            ("null", 1, 1),
            ("{}", 1, 1),
            (r#"{"Passing": 0, "Warning": 0}"#, 1, 1),
            (r#"{"Passing": 0, "Warning": 2}"#, 1, 1),
            (r#"{"Warning": 3}"#, 1, 1),
            (r#"{"Passing": -1, "Warning": 2}"#, 1, 1),
            (r#"{"Passing": 70000, "Warning": 2}"#, 1, 1),
            (r#"{"Passing": 3}"#, 3, 0),
            (r#"{"Passing": 3, "Warning": 2}"#, 3, 2),
        ] {
            let service = format!(r#""Service": {{"Service": "s", "Weights": {weights}}}"#);
            let registration = registration(&format!(r#"{{"Node": "n", "Address": "10.0.0.1", {service}}}"#)).unwrap();
            assert_eq!(registration.service.unwrap().weights, Weights { passing, warning }, "{weights}");
        }
    }

    #[test]
    fn the_type_of_a_check_follows_from_its_definition() {
        for (check, kind) in [
            (r#""Definition": {"TCP": "10.0.0.1:80", "Interval": "10s"}"#, "tcp"),
            (r#""Definition": {"HTTP": "http://x/", "IntervalDuration": 1000000000}"#, "http"),
            (r#""Definition": {"HTTP": "http://x/"}"#, ""),
            (r#""Definition": {"TTL": "10s"}"#, "ttl"),
            (r#""Definition": {}"#, ""),
            (r#""Type": "own", "Definition": {"TCP": "10.0.0.1:80", "Interval": "10s"}"#, "own"),
        ] {
            let body = format!(r#"{{"Node": "n", "Address": "10.0.0.1", "Check": {{"CheckID": "c", {check}}}}}"#);
            assert_eq!(registration(&body).unwrap().checks[0].kind, kind, "{check}");
        }
    }

    #[test]
    fn a_service_without_a_name_leaves_the_node_alone() {
        let registration = registration(r#"{"Node": "x", "Address": "10.0.0.1", "Service": {"Port": 1}}"#).unwrap();
        assert_eq!(registration.service, None);
    }

    #[test]
    fn deregistrations_name_the_smallest_thing() {
        for (body, what) in [
            (r#"{"Node": "n"}"#, Deregistration::Node("n".into())),
            (r#"{"Node": "n", "ServiceID": "s", "CheckID": "c"}"#, Deregistration::Service("n".into(), "s".into())),
            (r#"{"Node": "n", "CheckID": "c"}"#, Deregistration::Check("n".into(), "c".into())),
        ] {
            assert_eq!(deregister(body.as_bytes()).unwrap().write, Ok(Command::Deregister(what)));
        }
        let nothing = deregister(b"{}").unwrap().write.unwrap_err();
        assert_eq!(nothing, Failure::Rejected("Must provide node".into()));
    }

    /// JSON with the keys of a registration and random values.
    fn any_body() -> impl Strategy<Value = Value> {
        let key = prop::sample::select(vec![
            "Node",
            "Address",
            "ID",
            "Service",
            "Service",
            "Check",
            "Checks",
            "Port",
            "Weights",
            "Passing",
            "Meta",
            "TaggedAddresses",
            "Definition",
            "Interval",
            "Status",
            "Name",
            "CheckID",
            "SkipNodeUpdate",
            "Tags",
        ]);
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            "\\PC{0,8}".prop_map(Value::from),
            Just("passing".into()),
        ];
        leaf.prop_recursive(4, 32, 6, move |inner| {
            let object = prop::collection::btree_map(key.clone(), inner.clone(), 0..6);
            prop_oneof![
                prop::collection::vec(inner, 0..3).prop_map(Value::from),
                object.prop_map(|map| map.into_iter().map(|(key, value)| (key.to_string(), value)).collect()),
            ]
        })
    }

    proptest! {
        #[test]
        fn no_body_panics(body in any_body(), bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            for body in [body.to_string().into_bytes(), bytes] {
                for result in [register(&body, ConsulVersion::V1_21), deregister(&body)] {
                    if let Err(failure) = result {
                        prop_assert_eq!(failure.status().as_u16(), 400);
                    }
                }
            }
        }
    }
}
