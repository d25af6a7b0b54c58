//! The responses about past changes (`/v1/lictor/history/`).

use lictor_acl::{Level, Resource, Rights};
use lictor_base::time::{Time, precise_moment};
use lictor_consul_json::kv::KeyRow;
use lictor_registry::{
    model::{
        Status,
        timeline::{Action, Cause, Event, EventKind, Mark, Past, Scope, Stamp, Version},
    },
    state::{Gap, GapReason, InstanceHealth, KeyDifference, Slot},
};
use schemars::JsonSchema;
use serde::Serialize;
use uuid::Uuid;

/// A time in RFC 3339, with milliseconds.
pub fn time(time: Time) -> String {
    precise_moment(time, 0)
}

/// A page of changes, the newest first.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "{T}Page")]
pub struct Changes<'a, T> {
    pub entries: Vec<T>,
    /// The value of `before` for the next page; empty on the last page.
    pub next: String,
    /// The index of the registry.
    pub index: u64,
    /// Earlier changes are not kept.
    pub complete_since: MarkRow,
    /// Keys whose changes are missing. Only on the first page.
    pub gaps: Vec<GapRow<'a>>,
}

/// A page of results for keys, in their order.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "{T}List")]
pub struct Keys<'a, T> {
    pub entries: Vec<T>,
    /// The value of `after` for the next page; empty on the last page.
    pub next: &'a str,
    /// The index of the requested point. Use it for the next page.
    pub index: u64,
    /// Of differences: the index of the later point. Of a restore: the index at which it was planned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_index: Option<u64>,
    /// Keys that are left out.
    pub gaps: Vec<GapRow<'a>>,
}

/// The index and the time of a change.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Mark", rename_all = "PascalCase")]
pub struct MarkRow {
    index: u64,
    time: String,
}

impl From<Mark> for MarkRow {
    fn from(mark: Mark) -> Self {
        Self { index: mark.index.0, time: time(mark.time) }
    }
}

/// Keys that a response leaves out.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Gap", rename_all = "PascalCase")]
pub struct GapRow<'a> {
    key: &'a str,
    /// Whether all keys with this prefix are meant.
    recurse: bool,
    /// `excluded`, `purged`, `restored`, `locked`, or for a restore also `conflict`.
    reason: &'static str,
    /// The reason as a phrase.
    summary: String,
}

impl<'a> GapRow<'a> {
    /// A key that a restore does not write.
    pub fn skipped(key: &'a str, reason: &'static str, summary: &str) -> Self {
        Self { key, recurse: false, reason, summary: summary.into() }
    }
}

impl<'a> From<&'a Gap> for GapRow<'a> {
    fn from(Gap { scope: Scope { key, is_prefix }, reason }: &'a Gap) -> Self {
        let name = match reason {
            GapReason::Excluded => "excluded",
            GapReason::Purged(_) => "purged",
            GapReason::Restored(_) => "restored",
            GapReason::Locked => "locked",
        };
        Self { key, recurse: *is_prefix, reason: name, summary: reason.to_string() }
    }
}

/// Who has made a change. All but `Cause` are empty unless the caller may write the object, or has `acl:read`.
#[derive(Default, Serialize, JsonSchema)]
#[serde(rename = "Author", rename_all = "PascalCase")]
pub struct AuthorRow<'a> {
    /// `request`, `agent`, `leader`, `gossip`, `reconnect-timeout`, `replication` or `kv-restore`.
    cause: &'static str,
    #[serde(rename = "AccessorID")]
    accessor_id: Option<Uuid>,
    /// The description that the token had then.
    description: &'a str,
    /// The agent that has received the request, if the caller may read its node.
    node: &'a str,
    /// The client's address.
    address: String,
}

impl<'a> AuthorRow<'a> {
    pub(crate) fn new(Stamp { author, description, .. }: &'a Stamp, may_write: bool, rights: &Rights) -> Self {
        let cause = author.cause.as_str();
        if !may_write && !rights.allow(Resource::Acl, Level::Read, "") {
            return Self { cause, ..Self::default() };
        }
        let node = author.sender.node.as_str();
        let node = if rights.allow(Resource::Node, Level::Read, node) { node } else { "" };
        let address = author.sender.address.map_or_default(|address| address.to_string());
        Self { cause, accessor_id: author.token, description, node, address }
    }
}

/// A change of a key.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "KeyChange", rename_all = "PascalCase")]
pub struct KeyChangeRow<'a> {
    #[serde(flatten)]
    at: MarkRow,
    key: &'a str,
    /// `create`, `update`, `delete`, `delete-tree`, `lock`, `unlock`, `purge` or `purge-tree`.
    operation: &'static str,
    author: AuthorRow<'a>,
    /// The key before the change, if `FormerState` is `present`.
    former: Option<KeyRow<'a>>,
    /// `present`, `absent`, `locked` (a session held it), `purged`, or `hidden` (the caller may not write the key).
    former_state: &'static str,
}

impl<'a> KeyChangeRow<'a> {
    pub fn new(stamp: &'a Stamp, version: &'a Version, rights: &Rights) -> Self {
        let may_write = rights.allow(Resource::Key, Level::Write, &version.key);
        let (former, former_state) = match &version.former {
            _ if version.is_purge() => (None, "purged"),
            Past::Row(row) if may_write => (Some(KeyRow::new(row)), "present"),
            Past::Row(_) => (None, "hidden"),
            Past::Absent => (None, "absent"),
            Past::Locked => (None, "locked"),
        };
        let operation = version.operation.as_str();
        let author = AuthorRow::new(stamp, may_write, rights);
        Self { at: stamp.at.into(), key: &version.key, operation, author, former, former_state }
    }
}

/// A key at two points. Null: it did not exist.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "KeyDifference", rename_all = "PascalCase")]
pub struct DifferenceRow<'a> {
    key: &'a str,
    before: Option<KeyRow<'a>>,
    after: Option<KeyRow<'a>>,
}

impl<'a> From<&'a KeyDifference> for DifferenceRow<'a> {
    fn from(KeyDifference { key, before, after }: &'a KeyDifference) -> Self {
        Self { key, before: before.as_deref().map(KeyRow::new), after: after.as_deref().map(KeyRow::new) }
    }
}

/// A write of a restore.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "KeyRestore", rename_all = "PascalCase")]
pub struct RestoredRow<'a> {
    key: &'a str,
    /// `create`, `update` or `delete`.
    operation: &'static str,
}

impl<'a> From<&'a KeyDifference> for RestoredRow<'a> {
    fn from(difference: &'a KeyDifference) -> Self {
        let operation = match (&difference.before, &difference.after) {
            (None, _) => "delete",
            (_, None) => "create",
            _ => "update",
        };
        Self { key: &difference.key, operation }
    }
}

/// An event of the timeline. Fields that do not apply are empty.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "TimelineEvent", rename_all = "PascalCase")]
pub struct TimelineRow<'a> {
    #[serde(flatten)]
    at: MarkRow,
    /// `node`, `service`, `health`, `maintenance`, `token`, `policy`, `role`, `auth-method`, `binding-rule`, `leader` or `restore`.
    kind: &'static str,
    /// `added`, `changed` or `removed`.
    action: &'static str,
    /// The event as a phrase.
    summary: String,
    node: &'a str,
    service: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    /// The ID of a check, a policy, a role or a binding rule, or the accessor ID of a token.
    #[serde(rename = "ID")]
    id: &'a str,
    /// The name of the same, or a token's description.
    name: &'a str,
    /// The status of a check before the change.
    was: &'static str,
    /// Its status afterwards.
    is: &'static str,
    /// A check's output, the former rules or grants, or what else explains the change.
    detail: &'a str,
    /// The number of changes of a flapping check, of which this is the last; otherwise 1.
    count: u32,
    /// The first of these changes.
    first: MarkRow,
    author: AuthorRow<'a>,
}

/// The resource whose permission protects events of a kind. Those of a node may also be about a service on it.
pub fn subject_of(kind: EventKind) -> Resource {
    match kind {
        EventKind::Node | EventKind::Service | EventKind::Health | EventKind::Maintenance | EventKind::Leader => {
            Resource::Node
        }
        EventKind::Token | EventKind::Policy | EventKind::Role | EventKind::AuthMethod | EventKind::BindingRule => {
            Resource::Acl
        }
        EventKind::Restore | EventKind::Mesh => Resource::Operator,
        EventKind::Intentions => Resource::Intention,
    }
}

/// Whether the caller has this level of access to the subject of an event.
pub fn allows(rights: &Rights, level: Level, event: &Event) -> bool {
    match subject_of(event.kind) {
        Resource::Node if event.service.is_empty() => rights.allow(Resource::Node, level, &event.node),
        Resource::Node => {
            rights.allow(Resource::Node, Level::Read, &event.node)
                && rights.allow(Resource::Service, level, &event.service)
        }
        Resource::Intention => rights.allow_intentions(level, &event.name),
        resource => rights.allow(resource, level, ""),
    }
}

impl<'a> TimelineRow<'a> {
    pub fn new(stamp: &'a Stamp, event: &'a Event, rights: &Rights) -> Self {
        let flapping = event.series.filter(|series| series.is_flapping());
        let mut summary = summary(event, stamp.author.cause);
        if let Some(series) = flapping {
            summary += &format!(" (flapping: {} changes)", series.count);
        }
        Self {
            at: stamp.at.into(),
            kind: event.kind.as_str(),
            action: event.action.as_str(),
            summary,
            node: &event.node,
            service: &event.service,
            service_id: &event.service_id,
            id: &event.id,
            name: &event.name,
            was: event.was.map_or("", Status::as_str),
            is: event.is.map_or("", Status::as_str),
            detail: &event.detail,
            count: flapping.map_or(1, |series| series.count),
            first: flapping.map_or(stamp.at, |series| series.since).into(),
            author: AuthorRow::new(stamp, allows(rights, Level::Write, event), rights),
        }
    }
}

fn summary(event: &Event, cause: Cause) -> String {
    let Event { node, service, service_id, name, .. } = event;
    let subject = match service_id.as_str() {
        "" => format!("node {node}"),
        id if id == service.as_str() => format!("{service} on {node}"),
        id => format!("{service} ({id}) on {node}"),
    };
    match (event.kind, event.action, event.is) {
        (EventKind::Node, _, Some(Status::Passing)) => format!("{subject} is alive again"),
        (EventKind::Node, _, Some(_)) => format!("{subject} failed"),
        (EventKind::Node, Action::Removed, _) if !event.id.is_empty() => {
            format!("{subject} did not recover before its removal")
        }
        (EventKind::Node, Action::Added, _) if cause == Cause::Gossip => format!("{subject} joined"),
        (EventKind::Node, Action::Removed, _) if cause == Cause::Gossip => format!("{subject} left"),
        (EventKind::Node | EventKind::Service, Action::Added, _) => format!("{subject} registered"),
        (EventKind::Node | EventKind::Service, action, _) => format!("{subject} {}", action.as_str()),
        (EventKind::Health, _, Some(status)) => format!("{subject}: check {name:?} is {status}"),
        (EventKind::Health, _, None) => format!("{subject}: check {name:?} removed"),
        (EventKind::Maintenance, _, Some(_)) => format!("{subject}: maintenance began"),
        (EventKind::Maintenance, _, None) => format!("{subject}: maintenance ended"),
        (EventKind::Token, action, _) => format!("token {} {name:?} {}", event.id, action.as_str()),
        (EventKind::BindingRule, action, _) => format!("binding rule {} of {name} {}", event.id, action.as_str()),
        (EventKind::Policy | EventKind::Role | EventKind::AuthMethod, action, _) => {
            format!("{} {name} {}", event.kind.as_str(), action.as_str())
        }
        (EventKind::Intentions, action, _) => format!("intentions of {name} {}", action.as_str()),
        (EventKind::Mesh, action, _) => format!("{name} {}", action.as_str()),
        (EventKind::Leader, ..) => format!("{node} became the leader"),
        (EventKind::Restore, ..) => "a snapshot was restored".into(),
    }
}

/// The health of a service's instances over a period.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "HealthHistory", rename_all = "PascalCase")]
pub struct HealthHistory<'a> {
    pub start: String,
    pub end: String,
    pub instances: Vec<InstanceHealthRow<'a>>,
}

/// The health of an instance over a period.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "InstanceHealth", rename_all = "PascalCase")]
pub struct InstanceHealthRow<'a> {
    node: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    /// A letter for each equal part of the period, the oldest first, with the worst state in it: `p` passing, `w` warning,
    /// `c` critical, `-` not registered, `?` unknown.
    slots: String,
    /// The positions in `Slots`, from 0, at which it was critical only during a drain or maintenance mode.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    drained_slots: Vec<usize>,
}

impl<'a> InstanceHealthRow<'a> {
    pub fn new(InstanceHealth { instance, slots }: &'a InstanceHealth, drained_slots: Vec<usize>) -> Self {
        let letter = |slot: &Slot| match slot {
            Slot::Unknown => '?',
            Slot::Unregistered => '-',
            Slot::Registered(Status::Passing) => 'p',
            Slot::Registered(Status::Warning) => 'w',
            Slot::Registered(Status::Critical) => 'c',
        };
        Self {
            node: &instance.node.name,
            service_id: &instance.service.id,
            slots: slots.iter().map(letter).collect(),
            drained_slots,
        }
    }
}
