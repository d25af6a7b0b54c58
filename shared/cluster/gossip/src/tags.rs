//! The tags of pool members: Consul's tags, and Lictor's own, which start with `_` and are hidden in all interfaces.

use std::{collections::BTreeMap, net::SocketAddr};

use lictor_base::{cluster::ClusterId, consul_version::ConsulVersion};
use uuid::Uuid;

use crate::Member;

/// The tag with the version of Consul that the member reports, and Lictor's.
pub const BUILD: &str = "build";
/// The tags with a server's gRPC ports, without and with TLS.
pub const GRPC_PORTS: [&str; 2] = ["grpc_port", "grpc_tls_port"];
/// The tag with the member's role.
const ROLE: &str = "role";
/// Consul's value for a server.
const SERVER: &str = "consul";
/// Consul's value for a client, here a sidecar.
const CLIENT: &str = "node";

/// The tag with the member's datacenter.
pub(crate) const DATACENTER: &str = "dc";
/// The tag with the ID of the member's cluster. Empty until the member knows it.
pub const CLUSTER: &str = "_cluster";
/// The tag that marks a server that is a member of a cluster.
pub const FORMED: &str = "_formed";
/// The tag with a server's `upgrade.hold`, for reports about a server that does not answer the leader.
pub const HOLD: &str = "_hold";

/// The tag with the digests of the member's failed instances, during an outage of the servers.
pub const FAILURES: &str = "_failures";
/// The tag with the digests of the roles that the member's instances have.
pub const ROLES: &str = "_roles";
/// The tag with the digests of the member's services that other members may not know, during an outage of the servers.
pub const NAMES: &str = "_names";
/// The tags that [`Pool::report`](crate::Pool::report) sets.
pub(crate) const REPORTS: [&str; 3] = [FAILURES, ROLES, NAMES];

/// The tag with a server's port in the WAN pool.
pub const WAN_PORT: &str = "wan_join_port";

/// The tag for access control: `0` is disabled, `1` enabled.
pub const ACCESS_CONTROL: &str = "acls";

/// The tags of a node with default settings. `server` has the RPC port and the WAN pool's port of a server.
pub fn own(datacenter: &str, id: Uuid, server: Option<(u16, u16)>) -> BTreeMap<String, String> {
    let role = if server.is_some() { SERVER } else { CLIENT };
    let build = build(ConsulVersion::default());
    let id = id.to_string();
    let all = [
        (ROLE, role),
        (ACCESS_CONTROL, "0"),
        (BUILD, &build),
        (DATACENTER, datacenter),
        ("id", &id),
        ("segment", ""),
        ("vsn", "2"),
        ("vsn_max", "3"),
        ("vsn_min", "2"),
    ];
    let mut tags: BTreeMap<String, String> = all.into_iter().map(|(k, v)| (k.into(), v.into())).collect();
    if let Some((rpc, wan)) = server {
        let more = [
            ("port", rpc.to_string()),
            ("raft_vsn", "3".into()),
            ("ft_fs", "1".into()),
            ("ft_si", "1".into()),
            (WAN_PORT, wan.to_string()),
        ];
        tags.extend(more.into_iter().map(|(k, v)| (k.to_string(), v)));
    }
    tags
}

/// The value of [`BUILD`].
pub fn build(version: ConsulVersion) -> String {
    format!("{}:lictor-{}", version.number(), env!("CARGO_PKG_VERSION"))
}

/// Whether the tag is internal to Lictor.
pub fn is_internal(tag: &str) -> bool {
    tag.starts_with('_')
}

/// Whether the member belongs to this datacenter.
pub fn is_of(member: &Member, datacenter: &str) -> bool {
    self::datacenter(member) == Some(datacenter)
}

/// The member's datacenter.
pub fn datacenter(member: &Member) -> Option<&str> {
    member.tags.get(DATACENTER).map(String::as_str)
}

/// Whether the member is a server.
pub fn is_server(member: &Member) -> bool {
    has_server_role(&member.tags)
}

/// Makes a copy of a member count as a sidecar.
pub fn demote(member: &mut Member) {
    member.tags.insert(ROLE.into(), CLIENT.into());
}

pub(crate) fn has_server_role(tags: &BTreeMap<String, String>) -> bool {
    tags.get(ROLE).map(String::as_str) == Some(SERVER)
}

/// The member's cluster, if it knows one.
pub fn cluster(member: &Member) -> Option<ClusterId> {
    member.tags.get(CLUSTER)?.parse().ok()
}

/// The value of [`HOLD`].
pub fn hold(member: &Member) -> Option<bool> {
    member.tags.get(HOLD)?.parse().ok()
}

/// The RPC address of a member, if it is a server of this datacenter.
pub fn server_address(member: &Member, datacenter: &str) -> Option<SocketAddr> {
    if !is_server(member) || !is_of(member, datacenter) {
        return None;
    }
    let port = member.tags.get("port")?.parse().ok()?;
    Some(SocketAddr::new(member.address.ip(), port))
}

/// The member's API level, which is its `build` tag without Lictor's version.
pub fn version(member: &Member) -> &str {
    member.tags.get(BUILD).map_or("", |build| build.split(':').next().unwrap_or(build))
}

/// Lictor's version on a member; empty if its `build` tag lacks it.
pub fn own_version(member: &Member) -> &str {
    member.tags.get(BUILD).and_then(|build| build.split_once(":lictor-")).map_or("", |(_, version)| version)
}

/// The node ID of a member.
pub fn id(member: &Member) -> Option<Uuid> {
    member.tags.get("id").and_then(|id| Uuid::parse_str(id).ok())
}

/// The member of the node with this ID. Any member can claim an ID, so the one with the node's name comes first.
pub fn member_of<'a>(members: &'a [Member], node_id: Uuid, name: &str) -> Option<&'a Member> {
    members.iter().filter(|member| id(member) == Some(node_id)).min_by_key(|member| member.name != name)
}
