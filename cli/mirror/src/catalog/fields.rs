//! Decides which fields of nodes, services and checks the mirror compares and writes.
//!
//! A registration replaces the whole row, and both registries refuse most fields that they do not know. So only the fields
//! that both store are compared. Each side keeps its other fields, also those that this module does not list.

use std::time::Duration;

use lictor_base::duration;
use serde_json::{Map, Value};

use self::Support::{Accepted, Compared, Derived, Nested};
use crate::{
    item::{Item, without_unset},
    side::Side,
};

/// The major and the minor number of a release of Consul.
pub(super) type Release = (u32, u32);
type Row = Map<String, Value>;

const ALWAYS: Release = (0, 0);
const NEVER: Release = (u32::MAX, 0);

/// How Consul treats a field. A release is the first one that has the field in all its patches.
#[derive(Clone, Copy)]
enum Support {
    /// Consul stores it since this release.
    Compared(Release),
    /// The same, but Consul skips a write that changes nothing else, or omits it from its list of nodes. So a difference could last for ever.
    Accepted(Release),
    /// It is in the item's name, or the registry fills it in.
    Derived,
    Nested(&'static Layout),
}

/// The known fields of a kind of row.
pub(super) struct Layout {
    fields: &'static [(Support, &'static [&'static str])],
    /// Whether Consul ignores a field that it lacks, instead of refusing the row.
    is_lenient: bool,
}

pub(super) const NODE: Layout = Layout {
    fields: &[(Compared(ALWAYS), &["Address", "TaggedAddresses", "Meta"]), (Accepted((1, 17)), &["Locality"])],
    is_lenient: false,
};

const PORTS_SINCE: Release = (1, 22);

pub(super) const SERVICE: Layout = Layout {
    fields: &[
        (Derived, &["ID", "RegisteredWeights", "CreateIndex", "ModifyIndex"]),
        (Compared(ALWAYS), &["Service", "Tags", "Address", "TaggedAddresses", "Meta", "Port", "Weights"]),
        (Compared(ALWAYS), &["EnableTagOverride", "Kind", "Connect"]),
        (Nested(&PROXY), &["Proxy"]),
        (Accepted((1, 10)), &["SocketPath"]),
        (Accepted((1, 17)), &["Locality"]),
        (Compared(PORTS_SINCE), &["Ports"]),
    ],
    is_lenient: false,
};

const PROXY: Layout = Layout {
    fields: &[
        (Compared(ALWAYS), &["DestinationServiceName", "DestinationServiceID"]),
        (Compared(ALWAYS), &["LocalServiceAddress", "LocalServicePort", "Config", "MeshGateway", "Expose"]),
        // They stay whole: without its peer or partition, an upstream would name another service.
        (Compared(ALWAYS), &["Upstreams"]),
        (Compared((1, 10)), &["LocalServiceSocketPath", "Mode", "TransparentProxy"]),
        (Compared((1, 15)), &["AccessLogs", "EnvoyExtensions"]),
        (Compared((1, 16)), &["MutualTLSMode"]),
    ],
    is_lenient: false,
};

pub(super) const CHECK: Layout = Layout {
    fields: &[
        (Derived, &["Node", "CheckID", "ServiceName", "ServiceTags", "CreateIndex", "ModifyIndex"]),
        (Compared(ALWAYS), &["Name", "Status", "Notes", "Output", "ServiceID"]),
        (Accepted((1, 7)), &["Type"]),
        (Accepted((1, 11)), &["Interval", "Timeout"]),
        (Nested(&DEFINITION), &["Definition"]),
    ],
    is_lenient: false,
};

const DEFINITION: Layout = Layout {
    fields: &[
        (Compared(ALWAYS), &["HTTP", "Header", "Method", "TCP", "TLSSkipVerify"]),
        (Compared(ALWAYS), &["Interval", "Timeout", "DeregisterCriticalServiceAfter"]),
        (Compared((1, 7)), &["Body", "OutputMaxSize", "GRPC", "GRPCUseTLS", "TTL"]),
        (Compared((1, 7)), &["ScriptArgs", "DockerContainerID", "Shell", "AliasNode", "AliasService"]),
        (Compared((1, 10)), &["TLSServerName", "H2PING"]),
        (Compared((1, 11)), &["H2PingUseTLS"]),
        (Compared((1, 12)), &["DisableRedirects"]),
        (Compared((1, 13)), &["UDP"]),
        (Compared((1, 14)), &["OSService"]),
        (Compared((1, 17)), &["TCPUseTLS"]),
        (Compared((1, 22)), &["SessionName"]),
        (Compared(NEVER), &["SuccessBeforePassing", "FailuresBeforeWarning", "FailuresBeforeCritical"]),
    ],
    is_lenient: true,
};

impl Layout {
    fn support(&self, name: &str) -> Option<Support> {
        self.fields.iter().find(|(_, names)| names.contains(&name)).map(|(support, _)| *support)
    }

    pub fn item(&self, row: Row, release: Release) -> Item {
        let (compared, others) = self.split(row, release);
        Item { uncompared: without_unset(&others.into()), ..Item::new(&compared.into()) }
    }

    /// Returns the compared fields, and the others that a write must keep.
    fn split(&self, row: Row, release: Release) -> (Row, Row) {
        let mut compared = Row::new();
        let mut others = Row::new();
        for (name, value) in row {
            match (self.support(&name), value) {
                (Some(Derived), _) => {}
                (Some(Nested(layout)), Value::Object(fields)) => {
                    let (inner, inner_others) = layout.split(fields, release);
                    compared.insert(name.clone(), inner.into());
                    others.insert(name, inner_others.into());
                }
                (Some(Compared(since)), value) if release >= since => _ = compared.insert(name, value),
                (_, value) => _ = others.insert(name, value),
            }
        }
        (compared, others)
    }

    /// The row that replaces `present` by `wanted`.
    pub fn written(&self, wanted: &Item, present: Option<&Item>, target: Target) -> Row {
        let mut row = wanted.fields();
        if let Some(Value::Object(own)) = present.and_then(|item| item.uncompared.as_ref()) {
            self.extend(&mut row, own, &|_, _| true);
        }
        if let Some(Value::Object(others)) = &wanted.uncompared {
            self.extend(&mut row, others, &|layout, name| layout.is_accepted(name, target));
        }
        row
    }

    fn is_accepted(&self, name: &str, target: Target) -> bool {
        let Some(Compared(since) | Accepted(since)) = self.support(name) else { return false };
        target.side == Side::Lictor || self.is_lenient || target.release >= since
    }

    fn extend(&self, row: &mut Row, fields: &Row, is_selected: &impl Fn(&Self, &str) -> bool) {
        for (name, value) in fields {
            if let (Some(Nested(layout)), Value::Object(inner)) = (self.support(name), value) {
                if let Value::Object(row) = row.entry(name).or_insert_with(|| Row::new().into()) {
                    layout.extend(row, inner, is_selected);
                }
            } else if is_selected(self, name) {
                row.insert(name.clone(), value.clone());
            }
        }
    }
}

/// The registry that a row is written to.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub side: Side,
    /// The release of Consul's servers.
    pub release: Release,
}

pub(super) fn service_item(mut service: Row, release: Release) -> Item {
    if let Some(weights) = service.get("RegisteredWeights").cloned() {
        service.insert("Weights".into(), weights);
    }
    if release >= PORTS_SINCE && service.get("Ports").is_some_and(|ports| ports.get(0).is_some()) {
        // Consul refuses both together.
        service.remove("Port");
    }
    SERVICE.item(service, release)
}

pub(super) fn check_item(mut check: Row, release: Release) -> Item {
    if check.contains_key("Tagging") {
        // consul-esm would run it as a check of the health. The tag is copied with the service.
        check.remove("Definition");
    }
    if let Some(Value::Object(definition)) = check.get_mut("Definition") {
        // Consul returns this one duration in nanoseconds.
        if let Some(nanoseconds) = definition.get("TTL").and_then(Value::as_u64) {
            definition.insert("TTL".into(), duration::show(Duration::from_nanos(nanoseconds)).into());
        }
        definition.retain(|name, value| name == "Body" || value != "0s");

        // Only Consul returns null for a header without values.
        if let Some(Value::Object(header)) = definition.get_mut("Header") {
            header.values_mut().filter(|values| values.is_null()).for_each(|values| *values = Value::Array(Vec::new()));
        }
    }
    CHECK.item(check, release)
}

#[cfg(test)]
mod tests {
    use lictor_registry::{fields::fold, model::CheckDefinition};
    use serde_json::json;

    use super::*;

    fn row(value: Value) -> Row {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn every_field_of_a_definition_is_listed() {
        let listed: Vec<_> = DEFINITION.fields.iter().flat_map(|(_, names)| *names).map(|name| fold(name)).collect();
        for name in row(json!(CheckDefinition::default())).keys() {
            assert!(listed.contains(&fold(name)), "{name}");
        }
    }

    #[test]
    fn a_check_with_a_tag_is_copied_without_its_definition() {
        let check = json!({"Status": "passing", "Tagging": {"Tag": "a"}, "Definition": {"TCP": "db:1", "Tag": "a"}});
        assert_eq!(check_item(row(check), (1, 21)).content, r#"{"Status":"passing"}"#);
    }

    #[test]
    fn newer_fields_are_compared_if_consul_stores_them() {
        let service = json!({"ID": "a", "Port": 80, "Ports": [{"Name": "a", "Port": 80}], "Locality": {"Zone": "z"}});
        for (release, expected) in [
            ((1, 10), r#"{"Port":80}"#),
            ((1, 21), r#"{"Port":80}"#),
            ((2, 0), r#"{"Ports":[{"Name":"a","Port":80}]}"#),
        ] {
            assert_eq!(service_item(row(service.clone()), release).content, expected);
        }
    }

    #[test]
    fn each_side_keeps_its_own_fields_and_gets_none_that_it_refuses() {
        let release = (1, 7);
        let consul = json!({"Future": 1, "Definition": {"TTL": 1_000_000_000, "Future": 2}});
        let consul = check_item(row(consul), release);
        let lictor = json!({"Interval": "5s", "Definition": {"TTL": "1s", "UDP": "a:1"}});
        let lictor_item = check_item(row(lictor.clone()), release);
        assert_eq!(consul.digest, lictor_item.digest);

        let written = CHECK.written(&consul, Some(&lictor_item), Target { side: Side::Lictor, release });
        assert_eq!(written, row(lictor));
        let written = CHECK.written(&lictor_item, Some(&consul), Target { side: Side::Consul, release });
        assert_eq!(written, row(json!({"Future": 1, "Definition": {"TTL": "1s", "UDP": "a:1", "Future": 2}})));
    }

    #[test]
    fn a_locality_is_written_but_makes_no_difference() {
        let release = (1, 21);
        let placed = row(json!({"Address": "a", "Locality": {"Zone": "z"}}));
        for layout in [NODE, SERVICE] {
            let lictor = layout.item(placed.clone(), release);
            let consul = layout.item(row(json!({"Address": "a"})), release);
            assert_eq!(lictor.digest, consul.digest);
            assert_eq!(layout.written(&lictor, None, Target { side: Side::Consul, release }), placed);
            assert_eq!(layout.written(&consul, Some(&lictor), Target { side: Side::Lictor, release }), placed);
        }
    }

    #[test]
    fn consul_gets_only_the_fields_of_a_proxy_that_it_knows() {
        let whole = json!({"Proxy": {"Config": {"a": ""}, "Mode": "direct", "MutualTLSMode": "strict"}});
        for (release, expected) in [
            ((1, 7), json!({"Proxy": {"Config": {"a": ""}}})),
            ((1, 10), json!({"Proxy": {"Config": {"a": ""}, "Mode": "direct"}})),
            ((1, 21), whole.clone()),
        ] {
            let lictor = service_item(row(whole.clone()), release);
            let copy = SERVICE.written(&lictor, None, Target { side: Side::Consul, release });
            assert_eq!(copy, row(expected));

            let consul = service_item(copy, release);
            assert_eq!(consul.digest, lictor.digest);
            let written = SERVICE.written(&consul, Some(&lictor), Target { side: Side::Lictor, release });
            assert_eq!(written, row(whole.clone()));
        }
    }
}
