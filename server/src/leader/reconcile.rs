//! Computes the commands that make the catalog match the LAN gossip pool. Pure functions; the
//! leader's task proposes them.
//!
//! An alive member is a node with a passing `serfHealth` check; a server is also an instance of the
//! service `consul`. A failed member's check is critical. A member that has left is removed with
//! everything registered on it. A node with a `serfHealth` check may be missing from the pool, because a
//! new leader has not discovered it yet or the pool has pruned it. It turns critical only after `MissingMembers`
//! has waited for it, and is removed after a further time, for which the pool remembers a failed member.
//!
//! A host that returns under another name is recognised by its node ID. Its entry is renamed together with
//! everything registered on it, because services registered through the agent's HTTP API are stored nowhere else.
//!
//! Gossip proves nothing but the gossip key. So with access control, a member that is not trusted changes neither the address,
//! the ID nor the name of an existing node. Its agent does that with its token (for a name: `grpc::renaming`).
//! Nor does gossip give a sidecar the name of an admitted host, or bring back a host that was removed.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use lictor_base::{cluster::ClusterId, time::Time};
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_node::reports_role;
use lictor_registry::{
    command::{CatalogRow, Command, Deregistration, Operation, Registration},
    model::{AGENTLESS_NODE, Check, Key, Node, NodeName, SERF_HEALTH, SERVER_SERVICE, Service, Status},
    state::State,
};
use smol_str::SmolStr;
use uuid::Uuid;

/// How long the leader waits for a node that is in the catalog but not in the pool.
const DISCOVERY_GRACE: Duration = Duration::from_secs(15);
/// The same in a cluster that has replaced the expected one. Its hosts first need new certificates, and ask for them every 30 seconds.
const SUCCESSION_GRACE: Duration = Duration::from_mins(1);

/// The rows of a renamed node that one command moves. The size of a command is limited to 8
/// MiB, and few nodes have this many rows.
const MAX_ROWS_PER_COMMAND: usize = 1024;

/// Whether a member's gossip is enough to change the node with this name.
pub type GossipPermission<'a> = &'a dyn Fn(&Member, &str) -> bool;

/// The nodes that would turn critical according to the pool: failed members, and `missing` nodes
/// from [`MissingMembers`]. `watch_streams` may still confirm that they are alive.
pub fn failing(
    members: &[Member],
    state: &State,
    datacenter: &str,
    missing: &[NodeName],
    may_change: GossipPermission<'_>,
) -> Vec<NodeName> {
    let members = DatacenterMembers::new(members, state, datacenter, may_change);
    let failed = members.gone.iter().filter(|member| member.status == MemberStatus::Failed);
    let names = failed.map(|member| member.name.as_str()).chain(missing.iter().map(NodeName::as_str));
    names.filter_map(|name| not_yet_critical(name, state)).map(|check| check.node.clone()).collect()
}

/// The commands that make the catalog match the pool. `missing` is the result of [`MissingMembers::update`].
/// Only nodes for which `may_fail` returns true turn critical.
pub fn commands(
    members: &[Member],
    state: &State,
    datacenter: &str,
    missing: &[NodeName],
    may_fail: &dyn Fn(&str) -> bool,
    may_change: GossipPermission<'_>,
) -> Vec<Command> {
    let DatacenterMembers { running, gone, former } = DatacenterMembers::new(members, state, datacenter, may_change);
    let running = running.into_iter().filter_map(|member| {
        if conflicting_nodes(member, state).any(|node| !may_change(member, &node.name)) {
            return mark_critical(&member.name, state);
        }
        let former = former.get(&Key::new(&member.name)).copied();
        register_alive(member, former, state, datacenter)
    });
    let gone = gone.into_iter().filter_map(|member| match member.status {
        MemberStatus::Left => deregister_left(member, state),
        _ => may_fail(&member.name).then(|| mark_critical(&member.name, state)).flatten(),
    });
    let missing = missing.iter().filter(|node| may_fail(node.as_str())).filter_map(|node| mark_critical(node, state));
    running.chain(gone).chain(missing).collect()
}

/// Removes `missing` nodes that have been critical for longer than the pool remembers a failed member.
pub fn forget(missing: &[NodeName], state: &State, now: Time, after: Duration) -> Vec<Command> {
    let checks = missing.iter().filter_map(|node| state.node_check(node, SERF_HEALTH));
    let is_expired = |check: &&Arc<Check>| Duration::from_millis(now.0.saturating_sub(check.since.0)) >= after;
    let gone = checks.filter(|check| check.status == Status::Critical).filter(is_expired);
    gone.map(|check| Command::Deregister(Deregistration::Node(check.node.clone()))).collect()
}

/// The members of one datacenter, without duplicate names.
struct DatacenterMembers<'a> {
    running: Vec<&'a Member>,
    /// The members that have failed or left, except those whose host is present under another name.
    gone: Vec<&'a Member>,
    /// The current catalog entries of renamed hosts, by the new name.
    former: HashMap<Key, &'a Arc<Node>>,
}

impl<'a> DatacenterMembers<'a> {
    fn new(members: &'a [Member], state: &'a State, datacenter: &str, may_change: GossipPermission<'_>) -> Self {
        let ours = members.iter().filter(|member| tags::is_of(member, datacenter));
        let ours = ours.filter(|member| !member.name.eq_ignore_ascii_case(AGENTLESS_NODE));
        let (mut running, mut gone): (Vec<&Member>, Vec<&Member>) = ours.partition(|member| member.status.is_running());
        // Names that differ only in case are two members in the pool but one node in the
        // catalog. A present member takes precedence.
        let mut names: HashSet<Key> = HashSet::new();
        running.retain(|member| names.insert(Key::new(&member.name)));

        let former = running.iter().filter_map(|member| {
            let entry = state.node_by_id(tags::id(member)?)?;
            (!names.contains(&entry.name.key()) && may_change(member, &entry.name))
                .then(|| (Key::new(&member.name), entry))
        });
        let former: HashMap<Key, &Arc<Node>> = former.collect();

        names.extend(former.values().map(|entry| entry.name.key()));
        gone.retain(|member| names.insert(Key::new(&member.name)));
        Self { running, gone, former }
    }
}

/// The nodes of the catalog that have the member's name or ID, but another name, address or ID than the member.
fn conflicting_nodes<'a>(member: &'a Member, state: &'a State) -> impl Iterator<Item = &'a Arc<Node>> {
    let id = tags::id(member);
    let by_name = state.node(&member.name).filter(|node| {
        node.address.parse() != Ok(member.address.ip())
            || node.id.zip(id).is_some_and(|(registered, id)| registered != id)
    });
    let by_id = id.and_then(|id| state.node_by_id(id)).filter(|node| node.name.key() != Key::new(&member.name));
    by_name.into_iter().chain(by_id)
}

/// The next command that gives the node with this ID a new name. `None` if it has that name.
pub fn rename_step(name: &str, id: Uuid, state: &State) -> Option<Command> {
    let former = state.node_by_id(id).filter(|former| former.name.key() != Key::new(name))?;
    if let Some(gone) = state.node(name).filter(|node| node.id.is_some()) {
        return Some(Command::Deregister(Deregistration::Node(gone.name.clone())));
    }
    // The leader makes it passing when the node has the member's address.
    let check = serf_health(Status::Critical, "Agent not live or unreachable");
    Some(rename(Node { name: name.into(), ..Node::clone(former) }, former, None, check, state))
}

/// The next command that registers a running member, if any is needed. `former` is its node under an earlier name.
fn register_alive(member: &Member, former: Option<&Arc<Node>>, state: &State, datacenter: &str) -> Option<Command> {
    let address = member.address.ip().to_string();
    let existing = state.node(&member.name);
    let id = tags::id(member);
    let service = tags::server_address(member, datacenter).map(|rpc| server_service(member, rpc));
    if existing.is_none() && service.is_none() && !state.admits_member(&member.name, id) {
        return None;
    }
    if service.is_none() && state.check_node_id(&member.name, id).is_err() {
        // The node is that of its successor.
        return None;
    }
    let passes = state.node_check(&member.name, SERF_HEALTH).is_some_and(|check| check.status == Status::Passing);
    let same_address = existing.is_some_and(|node| node.address == address.as_str());
    let same_service = service.as_ref().is_none_or(|wanted| {
        let found = state.node_service(&member.name, &wanted.id);
        found.is_some_and(|found| found.port == wanted.port && found.meta == wanted.meta)
    });
    // Names are unique in the pool, so if the catalog has this name with another ID, that host is gone.
    let former_host = existing.filter(|node| node.id.zip(id).is_some_and(|(registered, id)| registered != id));
    let check = serf_health(Status::Passing, "Agent alive and reachable");

    if let Some(former) = former {
        if let Some(gone) = former_host {
            return Some(Command::Deregister(Deregistration::Node(gone.name.clone())));
        }
        let node = Node { name: member.name.as_str().into(), ..with_address(former, member.address.ip()) };
        return Some(rename(node, former, service, check, state));
    }
    if passes && former_host.is_some() {
        // A name can only be taken over from a node that is not alive.
        return mark_critical(&member.name, state);
    }
    if passes && same_address && same_service {
        return None;
    }

    // A node's entry belongs to its agent, which also sets the metadata; the leader only
    // updates the address. The agent may have written the entry since this state was read.
    let skip_node_update = existing.is_none_or(|node| same_address && (id.is_none() || node.id == id));
    let node = match existing {
        Some(node) => Node { id: id.or(node.id), ..with_address(node, member.address.ip()) },
        None => Node { name: member.name.as_str().into(), id, address: address.into(), ..Node::default() },
    };
    let checks = [former_roles(member, state), vec![check]].concat();
    Some(Command::Register(Box::new(Registration { node, skip_node_update, service, checks })))
}

/// The checks that have given a role before their node failed, without that result, unless the returning member still reports the
/// role. Until the node returns, it stays for `discovery_protection`.
fn former_roles(member: &Member, state: &State) -> Vec<Check> {
    let failure = state.node_check(&member.name, SERF_HEALTH).filter(|check| check.status == Status::Critical);
    let Some((node, failure)) = state.node(&member.name).zip(failure) else { return Vec::new() };
    let is_former = |check: &&Arc<Check>| {
        let role = state.node_service(&node.name, &check.service_id).zip(check.own_role());
        let is_reported = role.is_some_and(|(service, tag)| reports_role(member, node, service, &tag.name));
        check.modify_index < failure.modify_index && !is_reported
    };
    let without_result = |check: &Arc<Check>| {
        let mut check = Check { output: SmolStr::default(), ..Check::clone(check) };
        check.set_result(Status::Critical);
        check
    };
    state.role_checks(&node.name).filter(is_former).map(without_result).collect()
}

/// The node with another address, which also replaces the old one in its tagged addresses: DNS prefers those.
fn with_address(node: &Node, to: IpAddr) -> Node {
    let address: SmolStr = to.to_string().into();
    let mut tagged_addresses = node.tagged_addresses.clone();
    tagged_addresses.retain(|network, tagged| {
        if *tagged != node.address {
            return true;
        }
        tagged.clone_from(&address);
        !network.ends_with(if to.is_ipv4() { "_ipv6" } else { "_ipv4" })
    });
    Node { address, tagged_addresses, ..Node::clone(node) }
}

/// Moves everything registered on `former` to `node`. The command that sets the node's ID also
/// removes the former entry. If the rows need several commands, that is the last one.
fn rename(node: Node, former: &Node, service: Option<Service>, check: Check, state: &State) -> Command {
    let name = node.name.clone();
    let services = state.node_services(&former.name).filter(|row| state.node_service(&name, &row.id).is_none());
    let services = services.map(|row| Service { node: name.clone(), ..Service::clone(row) });
    let checks = state.node_checks(&former.name).filter(|row| row.id.as_str() != SERF_HEALTH);
    let checks = checks.filter(|row| state.node_check(&name, &row.id).is_none());
    let checks = checks.map(|row| Check { node: name.clone(), ..Check::clone(row) });
    let service_rows = services.map(|row| CatalogRow::Service(Box::new(row)));
    let mut moved = service_rows.chain(checks.map(|row| CatalogRow::Check(Box::new(row))));

    let mut rows: Vec<CatalogRow> = moved.by_ref().take(MAX_ROWS_PER_COMMAND).collect();
    let is_last = moved.next().is_none();
    if is_last {
        rows.extend(service.map(|service| CatalogRow::Service(Box::new(Service { node: name.clone(), ..service }))));
        rows.push(CatalogRow::Check(Box::new(Check { node: name.clone(), ..check })));
    }

    let node = Node { id: node.id.filter(|_| is_last), ..node };
    rows.insert(0, CatalogRow::Node(Box::new(node)));
    Command::Transaction(rows.into_iter().map(|row| Operation::Put(row, None)).collect())
}

fn not_yet_critical<'a>(name: &str, state: &'a State) -> Option<&'a Arc<Check>> {
    state.node_check(name, SERF_HEALTH).filter(|check| check.status != Status::Critical)
}

/// A transaction adds a check only to an existing node, so a node removed or renamed in the meantime does not return.
fn mark_critical(name: &str, state: &State) -> Option<Command> {
    let node = not_yet_critical(name, state)?.node.clone();
    let check = Check { node, ..serf_health(Status::Critical, "Agent not live or unreachable") };
    Some(Command::Transaction(vec![Operation::Put(CatalogRow::Check(Box::new(check)), None)]))
}

fn deregister_left(member: &Member, state: &State) -> Option<Command> {
    // A node without the check does not belong to the pool: it was registered manually under a former member's name.
    let check = state.node_check(&member.name, SERF_HEALTH)?;
    Some(Command::Deregister(Deregistration::Node(check.node.clone())))
}

fn serf_health(status: Status, output: &str) -> Check {
    let name = "Serf Health Status".into();
    Check { id: SERF_HEALTH.into(), name, status, output: output.into(), ..Check::default() }
}

fn server_service(member: &Member, rpc: SocketAddr) -> Service {
    let meta = [
        ("non_voter", "false"),
        ("raft_version", "3"),
        ("read_replica", "false"),
        ("serf_protocol_current", "2"),
        ("serf_protocol_max", "5"),
        ("serf_protocol_min", "1"),
        ("version", tags::version(member)),
    ];
    let ports = tags::GRPC_PORTS.into_iter().filter_map(|tag| Some((tag, member.tags.get(tag)?.as_str())));
    Service {
        id: SERVER_SERVICE.into(),
        name: SERVER_SERVICE.into(),
        port: rpc.port(),
        meta: meta.into_iter().chain(ports).map(|(key, value)| (key.into(), value.into())).collect::<BTreeMap<_, _>>(),
        ..Service::default()
    }
}

/// The nodes of the catalog that are missing from the pool, and since when this leader has missed them.
#[derive(Debug, Default)]
pub struct MissingMembers {
    since: HashMap<Key, (NodeName, Instant)>,
    expected_cluster: Option<ClusterId>,
}

impl MissingMembers {
    pub fn new(expected_cluster: Option<ClusterId>) -> Self {
        Self { expected_cluster, ..Self::default() }
    }

    /// Updates the list and returns the nodes that have been missing for too long.
    pub fn update(&mut self, members: &[Member], state: &State, now: Instant) -> Vec<NodeName> {
        let in_pool: HashSet<Key> = members.iter().map(|member| Key::new(&member.name)).collect();
        let is_of_node = |check: &Arc<Check>| check.service_id.is_empty();
        let gossiping = state.nodes().filter(|node| state.node_check(&node.name, SERF_HEALTH).is_some_and(is_of_node));
        let absent: HashMap<Key, NodeName> = gossiping
            .map(|node| (node.name.key(), node.name.clone()))
            .filter(|(key, _)| !in_pool.contains(key))
            .collect();

        self.since.retain(|key, _| absent.contains_key(key));
        for (key, name) in absent {
            self.since.entry(key).or_insert((name, now));
        }

        let grace = match self.expected_cluster {
            Some(expected) if state.cluster() != Some(expected) => SUCCESSION_GRACE,
            _ => DISCOVERY_GRACE,
        };
        let too_long = self.since.values().filter(|(_, since)| now.duration_since(*since) >= grace);
        too_long.map(|(name, _)| name.clone()).collect()
    }

    /// Forgets everything, because observations from an earlier term do not count.
    pub fn clear(&mut self) {
        self.since.clear();
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::model::{Index, Origin};
    use lictor_registry::state::StateWithKeys;

    use super::*;
    use crate::leader::test_members::{member, server};

    const DC: &str = "dc1";

    fn settle(state: &mut StateWithKeys, members: &[Member]) -> usize {
        let commands = commands(members, state, DC, &[], &|_| true, &|_, _| true);
        for command in &commands {
            state.apply(Index(state.index().0 + 1), Time(0), command);
        }
        commands.len()
    }

    fn health(state: &StateWithKeys, node: &str) -> Option<Status> {
        state.node_check(node, SERF_HEALTH).map(|check| check.status)
    }

    #[test]
    fn members_come_fail_return_and_leave() {
        let mut state = StateWithKeys::default();
        let table = [
            (MemberStatus::Alive, 1, Some(Status::Passing)),
            (MemberStatus::Alive, 0, Some(Status::Passing)),
            (MemberStatus::Leaving, 0, Some(Status::Passing)),
            (MemberStatus::Failed, 1, Some(Status::Critical)),
            (MemberStatus::Failed, 0, Some(Status::Critical)),
            (MemberStatus::Alive, 1, Some(Status::Passing)),
            (MemberStatus::Left, 1, None),
            (MemberStatus::Left, 0, None),
        ];
        for (status, commands, expected) in table {
            assert_eq!(settle(&mut state, &[member("n1", status)]), commands, "{status:?}");
            assert_eq!(health(&state, "n1"), expected, "{status:?}");
        }
        assert!(state.node("n1").is_none());
    }

    #[test]
    fn node_with_a_watch_stream_does_not_turn_critical() {
        let mut state = StateWithKeys::default();
        settle(&mut state, &[member("n1", MemberStatus::Alive), member("n2", MemberStatus::Alive)]);
        let members = [member("n1", MemberStatus::Failed), member("n2", MemberStatus::Failed)];
        assert_eq!(failing(&members, &state, DC, &[], &|_, _| true), [NodeName::from("n1"), "n2".into()]);
        for command in commands(&members, &state, DC, &[], &|name| name == "n2", &|_, _| true) {
            state.apply(Index(9), Time(0), &command);
        }
        assert_eq!((health(&state, "n1"), health(&state, "n2")), (Some(Status::Passing), Some(Status::Critical)));
        assert_eq!(failing(&members, &state, DC, &[], &|_, _| true), [NodeName::from("n1")], "it stays in doubt");
    }

    #[test]
    fn a_server_is_an_instance_of_the_service_consul() {
        let mut state = StateWithKeys::default();
        settle(&mut state, &[server(7, 1, &[])]);
        let found = state.instances("consul").next().unwrap();
        assert_eq!((found.service.port, found.address()), (8300, "127.0.0.1"));
        assert_eq!(found.service.meta["version"], "1.10.12");
    }

    #[test]
    fn early_agent_registration_is_preserved() {
        let mut state = StateWithKeys::default();
        let members = [member("n1", MemberStatus::Alive)];
        let from_leader = commands(&members, &state, DC, &[], &|_| true, &|_, _| true);
        let node = Node { name: "n1".into(), meta: [("rack".into(), "r1".into())].into(), ..Node::default() };
        let own = Registration { node, ..Registration::default() };
        for command in [Command::Register(Box::new(own))].iter().chain(&from_leader) {
            state.apply(Index(state.index().0 + 1), Time(0), command);
        }
        assert_eq!((&*state.node("n1").unwrap().meta["rack"], health(&state, "n1")), ("r1", Some(Status::Passing)));
    }

    #[test]
    fn node_fields_of_the_agent_are_preserved() {
        let mut state = StateWithKeys::default();
        let member = member("n1", MemberStatus::Alive);
        settle(&mut state, std::slice::from_ref(&member));
        let node = Node { meta: [("rack".into(), "r1".into())].into(), ..Node::clone(state.node("n1").unwrap()) };
        let registration = Registration { node, checks: vec![serf_health(Status::Critical, "")], ..Default::default() };
        state.apply(Index(9), Time(0), &Command::Register(Box::new(registration)));
        settle(&mut state, &[member]);
        assert_eq!(state.node("n1").unwrap().meta["rack"], "r1");
        assert_eq!(health(&state, "n1"), Some(Status::Passing));
    }

    #[test]
    fn a_host_with_another_address_has_it_on_all_its_networks() {
        type Tagged<'a> = &'a [(&'a str, &'a str)];
        let old: Tagged =
            &[("lan", "10.0.0.1"), ("lan_ipv4", "10.0.0.1"), ("lan_ipv6", "fd00::1"), ("wan", "192.0.2.1")];
        let table: [(&str, Tagged); 2] = [
            (
                "10.0.0.2",
                &[("lan", "10.0.0.2"), ("lan_ipv4", "10.0.0.2"), ("lan_ipv6", "fd00::1"), ("wan", "192.0.2.1")],
            ),
            ("fd00::2", &[("lan", "fd00::2"), ("lan_ipv6", "fd00::1"), ("wan", "192.0.2.1")]),
        ];
        let tagged = |pairs: Tagged| pairs.iter().map(|&(network, address)| (network.into(), address.into())).collect();
        for (address, expected) in table {
            let mut state = StateWithKeys::default();
            let name = "n1".into();
            let node = Node { name, address: "10.0.0.1".into(), tagged_addresses: tagged(old), ..Node::default() };
            let registration = Registration { node, ..Registration::default() };
            state.apply(Index(1), Time(0), &Command::Register(Box::new(registration)));
            let address = SocketAddr::new(address.parse().unwrap(), 8301);
            settle(&mut state, &[Member { address, ..member("n1", MemberStatus::Alive) }]);
            assert_eq!(state.node("n1").unwrap().tagged_addresses, tagged(expected));
        }
    }

    #[test]
    fn nodes_registered_from_outside_and_members_elsewhere_are_left_alone() {
        let mut state = StateWithKeys::default();
        let external = Node { name: "ext".into(), address: "10.0.0.9".into(), ..Node::default() };
        let registration = Registration { node: external, ..Registration::default() };
        state.apply(Index(1), Time(0), &Command::Register(Box::new(registration)));
        let mut elsewhere = member("far", MemberStatus::Alive);
        elsewhere.tags.insert("dc".into(), "dc2".into());
        let gone = member("ext", MemberStatus::Left);
        assert_eq!(settle(&mut state, &[elsewhere, gone]), 0);
        assert!(state.node("ext").is_some());
    }

    #[test]
    fn reinstalled_host_reclaims_its_name() {
        let mut state = StateWithKeys::default();
        let mut member = member("n1", MemberStatus::Alive);
        settle(&mut state, std::slice::from_ref(&member));
        let new = uuid::Uuid::from_u128(7);
        member.tags.insert("id".into(), new.to_string());
        for (commands, expected) in [(1, Status::Critical), (1, Status::Passing), (0, Status::Passing)] {
            assert_eq!(settle(&mut state, std::slice::from_ref(&member)), commands);
            assert_eq!(health(&state, "n1"), Some(expected));
        }
        assert_eq!(state.node("n1").unwrap().id, Some(new));
    }

    /// A member with services and checks registered through its agent.
    fn settled_with_services(state: &mut StateWithKeys, member: &Member, count: u64) {
        settle(state, std::slice::from_ref(member));
        let node =
            Node { meta: [("rack".into(), "r1".into())].into(), ..Node::clone(state.node(&member.name).unwrap()) };
        for number in 0..count {
            let id = format!("s{number}");
            let service =
                Service { id: id.as_str().into(), name: "web".into(), origin: Origin::Agent, ..Default::default() };
            let check = Check { service_id: id.as_str().into(), status: Status::Warning, ..Default::default() };
            let checks = vec![Check { id: id.as_str().into(), ..check }];
            let registration =
                Registration { node: node.clone(), skip_node_update: false, service: Some(service), checks };
            state.apply(Index(state.index().0 + 1), Time(0), &Command::Register(Box::new(registration)));
        }
    }

    #[test]
    fn renamed_host_keeps_its_registrations() {
        for (services, passes) in [(3, 1), (700, 2)] {
            for former in [MemberStatus::Failed, MemberStatus::Left] {
                let mut state = StateWithKeys::default();
                let old = member("old", MemberStatus::Alive);
                settled_with_services(&mut state, &old, services);
                let new = Member { name: "new".into(), address: "127.0.0.2:8301".parse().unwrap(), ..old.clone() };
                let members = [new, Member { status: former, ..old }];
                assert_eq!(failing(&members, &state, DC, &[], &|_, _| true), [], "the host is there");
                for _ in 0..passes {
                    assert_eq!(settle(&mut state, &members), 1);
                }
                assert_eq!(settle(&mut state, &members), 0);
                assert!(state.node("old").is_none());
                let node = state.node("new").unwrap();
                assert_eq!((node.address.as_str(), &*node.meta["rack"]), ("127.0.0.2", "r1"));
                assert_eq!(health(&state, "new"), Some(Status::Passing));
                let instances = state.instances("web").filter(|found| found.status() == Status::Warning);
                assert_eq!(instances.count() as u64, services);
            }
        }
    }

    #[test]
    fn a_renamed_host_takes_the_name_of_one_that_is_gone() {
        let mut state = StateWithKeys::default();
        let old = member("old", MemberStatus::Alive);
        let gone = member("new", MemberStatus::Alive);
        settled_with_services(&mut state, &gone, 2);
        settled_with_services(&mut state, &old, 1);
        let new = Member { name: "new".into(), ..old.clone() };
        let members = [new, Member { status: MemberStatus::Failed, ..old }];
        assert_eq!([(); 3].map(|()| settle(&mut state, &members)), [1, 1, 0]);
        assert_eq!((state.nodes().count(), state.instances("web").count()), (1, 1));
        assert_eq!(health(&state, "new"), Some(Status::Passing));
    }

    #[test]
    fn a_node_that_returns_has_only_the_roles_that_it_has_reported_since_its_failure() {
        let claim = |state: &mut StateWithKeys, id: &str| {
            let service = Service { id: id.into(), name: "db".into(), origin: Origin::Agent, ..Default::default() };
            let tag = lictor_registry::model::CheckTag { name: "primary".into(), result: Some(Status::Passing) };
            let check = Check { id: id.into(), service_id: id.into(), status: Status::Passing, ..Default::default() };
            let checks = vec![Check { tag: Some(Box::new(tag)), origin: Origin::Agent, ..check }];
            let node = Node::clone(state.node("n1").unwrap());
            let registration = Registration { node, skip_node_update: true, service: Some(service), checks };
            state.apply(Index(state.index().0 + 1), Time(0), &Command::Register(Box::new(registration)));
        };
        let holders = |state: &State| -> Vec<String> {
            let holders = state.instances("db").filter(|instance| instance.has_tag("primary"));
            holders.map(|instance| instance.service.id.to_string()).collect()
        };

        let mut state = StateWithKeys::default();
        let alive = member("n1", MemberStatus::Alive);
        settle(&mut state, std::slice::from_ref(&alive));
        claim(&mut state, "before");
        settle(&mut state, &[Member { status: MemberStatus::Failed, ..alive.clone() }]);
        claim(&mut state, "since");
        assert_eq!(holders(&state), ["before", "since"]);

        assert_eq!(settle(&mut state, &[alive]), 1);
        assert_eq!(holders(&state), ["since"]);
    }

    #[test]
    fn removed_node_is_not_recreated_as_critical() {
        let mut state = StateWithKeys::default();
        settle(&mut state, &[member("n1", MemberStatus::Alive)]);
        let late = commands(&[member("n1", MemberStatus::Failed)], &state, DC, &[], &|_| true, &|_, _| true);
        assert_eq!(late.len(), 1);
        state.apply(Index(8), Time(0), &Command::Deregister(Deregistration::Node("n1".into())));
        state.apply(Index(9), Time(0), &late[0]);
        assert!(state.node("n1").is_none());
    }

    #[test]
    fn a_name_in_another_letter_case_is_the_same_node() {
        for former in [MemberStatus::Failed, MemberStatus::Left, MemberStatus::Alive] {
            let mut state = StateWithKeys::default();
            let members = [member("N1", former), member("n1", MemberStatus::Alive)];
            settle(&mut state, &members);
            assert_eq!(settle(&mut state, &members), 0, "{former:?}");
            assert_eq!(health(&state, "n1"), Some(Status::Passing), "{former:?}");
        }
    }

    #[test]
    fn node_missing_in_the_pool_turns_critical() {
        let mut state = StateWithKeys::default();
        settle(&mut state, &[member("n1", MemberStatus::Alive), member("n2", MemberStatus::Alive)]);
        let mut absent = MissingMembers::default();
        let start = Instant::now();
        let in_pool = [member("n1", MemberStatus::Alive)];
        assert_eq!(absent.update(&in_pool, &state, start), []);
        let mut in_successor = MissingMembers::new(Some(ClusterId::random()));
        let counts = [Duration::ZERO, DISCOVERY_GRACE, SUCCESSION_GRACE]
            .map(|waited| in_successor.update(&in_pool, &state, start + waited).len());
        assert_eq!(counts, [0, 0, 1]);

        let missing = absent.update(&in_pool, &state, start + DISCOVERY_GRACE);
        assert_eq!(missing, [NodeName::from("n2")]);
        let commands = commands(&in_pool, &state, DC, &missing, &|_| true, &|_, _| true);
        assert_eq!(commands.len(), 1);
        state.apply(Index(9), Time(0), &commands[0]);
        assert_eq!(health(&state, "n2"), Some(Status::Critical));
        let forgotten = |after| forget(&missing, &state, Time(60_000), Duration::from_secs(after));
        assert_eq!(forgotten(61), []);
        assert_eq!(forgotten(60), [Command::Deregister(Deregistration::Node("n2".into()))]);
        let back = [in_pool[0].clone(), member("n2", MemberStatus::Alive)];
        assert_eq!(absent.update(&back, &state, start + DISCOVERY_GRACE * 2), []);
    }
}
