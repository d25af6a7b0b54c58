//! The number of registered services and nodes, in the format of `/operator/usage`.

use std::collections::BTreeMap;

use lictor_registry::{
    model::{Index, SERVER_SERVICE},
    state::State,
};
use schemars::JsonSchema;
use serde::Serialize;

/// The kinds of mesh instances that are counted separately.
const CONNECT_KINDS: [&str; 6] =
    ["api-gateway", "connect-native", "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway"];

/// The number of registered objects, by datacenter.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Usage", rename_all = "PascalCase")]
pub struct UsageRow<'a> {
    usage: BTreeMap<&'a str, DatacenterUsage<'a>>,
    index: u64,
    /// In nanoseconds.
    last_contact: u64,
    known_leader: bool,
    consistency_level: &'static str,
    not_modified: bool,
    backend: u8,
    #[serde(rename = "ResultsFilteredByACLs")]
    results_filtered_by_acls: bool,
}

/// The number of registered objects.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "UsageCounts", rename_all = "PascalCase")]
struct DatacenterUsage<'a> {
    services: usize,
    service_instances: usize,
    connect_service_instances: BTreeMap<&'a str, usize>,
    /// Instances that are not proxies, gateways or Lictor servers.
    billable_service_instances: usize,
    nodes: usize,
}

impl<'a> UsageRow<'a> {
    /// Creates the response for one datacenter at `index`.
    pub fn new(datacenter: &'a str, state: &'a State, index: Index, known_leader: bool, level: &'static str) -> Self {
        let service_instances = state.services().map(|service| service.instances).sum::<usize>();
        let server_instances =
            state.instances(SERVER_SERVICE).filter(|instance| instance.service.mesh.kind.is_empty()).count();

        let mut in_mesh = BTreeMap::from(CONNECT_KINDS.map(|kind| (kind, 0)));
        let mut without_kind = 0;
        for mesh in state.all_instances().map(|instance| &*instance.service.mesh) {
            let kind = if mesh.is_native { "connect-native" } else { mesh.kind.as_str() };
            in_mesh.entry(kind).and_modify(|count| *count += 1);
            without_kind += usize::from(mesh.kind.is_empty());
        }

        let usage = DatacenterUsage {
            services: state.services().count(),
            service_instances,
            connect_service_instances: in_mesh,
            billable_service_instances: without_kind - server_instances,
            nodes: state.nodes().count(),
        };
        Self {
            usage: [(datacenter, usage)].into(),
            index: index.0.max(1),
            last_contact: 0,
            known_leader,
            consistency_level: level,
            not_modified: false,
            backend: 0,
            results_filtered_by_acls: false,
        }
    }
}
