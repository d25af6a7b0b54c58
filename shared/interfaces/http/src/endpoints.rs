//! All endpoints. One entry defines an endpoint: its method, path, handler, required permission and description.
//!
//! ```text
//! METHOD "PATH" "{PARAMETER}" => HANDLER, GUARD,
//!     KIND "SUMMARY" right "RIGHT" query "QUERY" body(TYPE) => [STATUS: TYPE, ...];
//! ```
//!
//! - `PARAMETER`, if any, is the rest of the request's path. It is decoded, may be empty, and may contain slashes.
//! - `GUARD` is the required permission ([`Guard`]).
//! - `KIND` names who answers, which determines the common parameters and statuses ([`openapi::EndpointKind`]).
//! - `right`: the required permission, if the guard does not determine it.
//! - `query`: the parameters (`openapi::parameters`) in addition to those of its kind.
//! - `body`: the type of the request body, followed by `optional` if it may be missing.
//! - Each response has a status and the type of its JSON, or a type of `openapi::media`. Without a type, a status above
//!   399 has an error message as its body, and any other has no body. The common statuses of the kind are omitted.
//!
//! An endpoint that treats some parameters specially (`{query}/execute`) describes these too, after a comma. They are
//! documentation only (`/v1/openapi.json`).

use futures_util::future::BoxFuture;
use http::Method;
use lictor_acl::{
    Level::{Read, Write},
    Resource::{Acl, Event, Keyring, Operator, Service},
};
use lictor_consul_json::{
    acl::{
        AuthorizationRow, ExpandedTokenRow, FirstTokenRow, PolicyListRow, PolicyRow, ReplicationRow, RoleRow,
        TemplateRow, TokenRow,
    },
    coordinate::{DatacenterRow, NodeCoordinateRow},
    kv::KeyRow,
    login::{AuthMethodListRow, AuthMethodRow, BindingRuleRow},
    prepared::{ExecutionRow, ExplanationRow, QueryRow},
    rows::{CheckRow, InstanceRow, NodeRow, NodeServiceListRow, NodeServicesRow, ServiceOnNodeRow},
    schema::Object,
    session::{Created, SessionRow},
    usage::UsageRow,
};
use lictor_usage::{
    Receipt,
    consumers::{Consumers, Map as UsageMap, Missing, Unused},
    top::Top,
};
use schemars::SchemaGenerator;
use serde_json::Value;

use super::{
    Context, Failure,
    admission::Guard::{self, CheckedByHandler, Filtered, Member, Needs, Open, OwnAgent, OwnNode, Parameter, Written},
    answer::Answer,
    json::{
        agent::{AgentHealthRow, AgentServiceRow, MemberRow},
        backups::BackupListRow,
        event::EventRow,
        history::{Changes, DifferenceRow, HealthHistory, KeyChangeRow, Keys, RestoredRow, TimelineRow},
        mesh::{
            AuthorizedRow, CaConfigurationRow, IntentionCheckRow, IntentionIdRow, IntentionRow, LeafRow, RootsRow,
            RotatedRow,
        },
        operator::{AutopilotRow, HealthRow, RaftConfigurationRow, StateRow},
        outage::OutageRow,
        txn::{ReadTransactionRow, TransactionRow},
        ui::{NodeDumpRow, NodeSummaryRow, Overview, ServiceSummaryRow},
        upgrade::UpgradeRow,
        why::WhyRow,
    },
    openapi::{
        self, Body,
        EndpointKind::{Local, Plain, Server, ServerRead, View},
        Operation,
        media::{Css, Empty, Gzip, Html, Octets, Script, Svg, Text},
        objects::{self, Map, True},
    },
    route::Request,
};
use crate::handlers::{
    acl,
    agent::{self, description, diagnostics, maintenance, profile},
    agentless, catalog, coordinate, drains, event, health, history, hosts, kv, login, mesh,
    operator::{self, keyring, snapshot, upgrade},
    outage,
    page::{self, changes, internal},
    prepared, ready,
    reports::{doctor, usage},
    session, status, txn, why,
};

/// Responds to a request.
pub(super) type Handler = for<'a> fn(&'a Context, &'a Request) -> BoxFuture<'a, Result<Answer, Failure>>;

/// An entry of the table. Requests, metrics and caches refer to it by its index in [`ENDPOINTS`].
pub(super) struct Endpoint {
    pub method: Method,
    /// A final `*` stands for the parameter.
    pub path: &'static str,
    pub guard: Guard,
    pub handler: Handler,
}

/// The guard of endpoints that return tokens and policies.
pub(super) const READS_ACL: Guard = Needs(Acl, Read);

/// Expands the table into [`ENDPOINTS`] for routing and [`OPERATIONS`] for the OpenAPI description.
macro_rules! endpoints {
    ($($method:ident $path:literal $($parameter:literal)? => $handler:path, $guard:expr,
        $kind:ident $summary:literal
        $(right $right:literal)? $(query $query:literal)? $(body $body:tt)? => $responses:tt
        $(, $special:literal $special_kind:ident $special_summary:literal
            $(right $special_right:literal)? $(query $special_query:literal)? $(body $special_body:tt)?
            => $special_responses:tt)*;)*) => {
        // As a constant, it would be compiled with all handlers in every crate whose code refers to it.
        pub(super) static ENDPOINTS: &[Endpoint] = &[$(Endpoint {
            method: Method::$method,
            path: concat!($path $(, wildcard!($parameter))?),
            guard: $guard,
            handler: |context, request| Box::pin($handler(context, request)),
        }),*];

        /// The descriptions of all endpoints.
        pub(super) static OPERATIONS: &[Operation] = &[$(
            Operation {
                method: stringify!($method),
                path: concat!($path $(, $parameter)?),
                kind: $kind,
                summary: $summary,
                right: concat!($($right)?),
                query: concat!($($query)?),
                body: body!($($body)?),
                responses: responses!$responses,
            },
            $(Operation {
                method: stringify!($method),
                path: concat!($path, $special),
                kind: $special_kind,
                summary: $special_summary,
                right: concat!($($special_right)?),
                query: concat!($($special_query)?),
                body: body!($($special_body)?),
                responses: responses!$special_responses,
            },)*
        )*];
    };
}

macro_rules! body {
    () => {
        None
    };
    (($type:ty)) => {
        Some(Body { schema: SchemaGenerator::subschema_for::<$type>, is_required: true })
    };
    (($type:ty, optional)) => {
        Some(Body { schema: SchemaGenerator::subschema_for::<$type>, is_required: false })
    };
}

macro_rules! responses {
    ($($status:literal $(: $type:ty)?),*) => { &[$(($status, &[$(SchemaGenerator::subschema_for::<$type>)?])),*] };
}

macro_rules! wildcard {
    ($parameter:literal) => {
        "*"
    };
}

endpoints! {
    // Catalog
    PUT "/v1/catalog/register" => catalog::register, Written,
        Server "Registers a node, optionally with a service and checks, without an agent."
        right "node:write service:write" body(objects::Registration) => [200: True];
    PUT "/v1/catalog/deregister" => catalog::deregister, Written,
        Server "Removes a check, a service with its checks, or a node with its services and checks."
        right "node:write service:write" body(objects::Deregistration) => [200: True];
    GET "/v1/catalog/datacenters" => catalog::datacenters, Open,
        Server "The known datacenters, nearest first." => [200: Vec<String>];
    GET "/v1/catalog/nodes" => catalog::nodes, Filtered,
        View "All nodes." right "node:read" query "filter near node-meta" => [200: Vec<NodeRow>];
    GET "/v1/catalog/services" => catalog::services, Filtered,
        View "The names of all services, with their tags."
        right "node:read service:read" query "filter node-meta" => [200: Map<Vec<String>>];
    GET "/v1/catalog/service/" "{service}" => catalog::service, Filtered,
        View "The instances of a service."
        right "node:read service:read" query "filter near node-meta tag uncounted" => [200: Vec<ServiceOnNodeRow>];
    GET "/v1/catalog/connect/" "{service}" => catalog::connect, Filtered,
        View "The mesh proxies of a service, and its instances that need no proxy."
        right "node:read service:read" => [200: Vec<ServiceOnNodeRow>];
    GET "/v1/catalog/node/" "{node}" => catalog::node, Filtered,
        View "A node with its services by ID; null if the node does not exist."
        right "node:read service:read" query "filter" => [200: Option<NodeServicesRow>];
    GET "/v1/catalog/node-services/" "{node}" => catalog::node_services, Filtered,
        View "A node with a list of its services."
        right "node:read service:read" query "filter" => [200: NodeServiceListRow];

    // Health
    GET "/v1/health/node/" "{node}" => health::node, Filtered,
        View "The checks of a node and its services."
        right "node:read service:read" query "filter since" => [200: Vec<CheckRow>];
    GET "/v1/health/checks/" "{service}" => health::checks, Filtered,
        View "The checks of a service's instances."
        right "node:read service:read" query "filter near node-meta since" => [200: Vec<CheckRow>];
    GET "/v1/health/service/" "{service}" => health::service, Filtered,
        View "The instances of a service with their nodes and checks."
        right "node:read service:read" query "filter near node-meta tag passing since uncounted"
        => [200: Vec<InstanceRow>];
    GET "/v1/health/connect/" "{service}" => health::connect, Filtered,
        View "The mesh proxies of a service, and its instances that need no proxy, with their nodes and checks."
        right "node:read service:read" => [200: Vec<InstanceRow>];
    GET "/v1/health/state/" "{state}" => health::state, Filtered,
        View "All checks with a status."
        right "node:read service:read" query "filter near node-meta since" => [200: Vec<CheckRow>];

    // This agent
    GET "/v1/agent/self" => description::describe_self, OwnAgent(Read),
        Local "This agent: its configuration, gossip member and statistics." => [200: objects::Agent];
    GET "/v1/agent/members" => agent::members, Filtered,
        Local "The members of the gossip pool, as seen by this agent."
        right "node:read" query "wan filter" => [200: Vec<MemberRow>, 500];
    GET "/v1/agent/services" => agent::services, Filtered,
        Local "The services registered at this agent, by ID."
        right "service:read" query "filter" => [200: Map<AgentServiceRow>, 500];
    GET "/v1/agent/service/" "{service-id}" => agent::service, CheckedByHandler,
        Local "A service registered at this agent. With `hash`, waits until its content changes."
        right "service:read" query "hash wait" => [200: AgentServiceRow, 404];
    GET "/v1/agent/checks" => agent::checks, Filtered,
        Local "The checks registered at this agent, by ID."
        right "node:read service:read" query "filter" => [200: Map<CheckRow>, 500];
    GET "/v1/agent/health/service/name/" "{service}" => agent::health::by_name, Parameter(Service, Read),
        Local "The health of this agent's instances of a service: 200 passing, 429 warning, 503 critical."
        query "format"
        => [200: Vec<AgentHealthRow>, 200: Text, 404: Vec<AgentHealthRow>, 404,
            429: Vec<AgentHealthRow>, 503: Vec<AgentHealthRow>, 503];
    GET "/v1/agent/health/service/id/" "{service-id}" => agent::health::by_id, CheckedByHandler,
        Local "The health of a service of this agent: 200 passing, 429 warning, 503 critical."
        right "service:read" query "format"
        => [200: AgentHealthRow, 200: Text, 404: AgentHealthRow, 404, 429: AgentHealthRow, 503: AgentHealthRow, 503];
    GET "/v1/agent/host" => diagnostics::host, Needs(Operator, Read),
        Local "The host: its memory, CPUs, operating system and disk." => [200: objects::Host, 500];
    GET "/v1/agent/version" => diagnostics::version, Member,
        Local "The version of Consul whose interface the agent implements, and Lictor's version."
        => [200: objects::Version];
    GET "/v1/agent/metrics" => diagnostics::metrics, OwnAgent(Read),
        Local "All metrics, as JSON or in the Prometheus format." query "format" => [200: objects::Metrics, 200: Text];
    GET "/v1/agent/metrics/stream" => diagnostics::metrics_stream, OwnAgent(Read),
        Plain "Streams the metrics as a JSON object every ten seconds until the client disconnects."
        => [200: Text];
    GET "/v1/agent/monitor" => diagnostics::monitor, Needs(Operator, Read),
        Plain "Streams new lines of the log until the client disconnects."
        query "loglevel logjson" => [200: Text];
    PUT "/v1/agent/token/" "{token-kind}" => diagnostics::token, OwnAgent(Write),
        Local "Changes one of the tokens that this agent uses." body(objects::OwnToken) => [200, 401, 404, 500];
    PUT "/v1/agent/service/register" => agent::register_service, CheckedByHandler,
        Local "Registers a service at this agent, which runs its checks and keeps the registry up to date."
        right "service:write" query "replace-existing-checks" body(objects::ServiceDefinition) => [200, 500, 503];
    PUT "/v1/agent/service/deregister/" "{service-id}" => agent::deregister_service, CheckedByHandler,
        Local "Removes a service from this agent." right "service:write" => [200, 404, 500, 503];
    PUT "/v1/agent/service/maintenance/" "{service-id}" => maintenance::service, CheckedByHandler,
        Local "Enables or disables maintenance mode for a service of this agent, which excludes it from lookups."
        right "service:write" query "enable reason" => [200, 404, 500, 503];
    PUT "/v1/agent/maintenance" => maintenance::node, OwnNode(Write),
        Local "Enables or disables maintenance mode for this agent's node, which excludes all its \
            services from lookups."
        query "enable reason" => [200, 500, 503];
    PUT "/v1/agent/check/register" => agent::register_check, CheckedByHandler,
        Local "Registers a check for this agent's node or one of its services."
        right "node:write service:write" body(objects::CheckDefinition) => [200, 404, 500, 503];
    PUT "/v1/agent/check/deregister/" "{check-id}" => agent::deregister_check, CheckedByHandler,
        Local "Removes a check from this agent." right "node:write service:write" => [200, 404, 500, 503];
    PUT "/v1/agent/check/pass/" "{check-id}" => agent::pass, CheckedByHandler,
        Local "Sets a TTL check to passing until its TTL expires."
        right "node:write service:write" query "note" => [200, 404, 500];
    PUT "/v1/agent/check/warn/" "{check-id}" => agent::warn, CheckedByHandler,
        Local "Sets a TTL check to warning until its TTL expires."
        right "node:write service:write" query "note" => [200, 404, 500];
    PUT "/v1/agent/check/fail/" "{check-id}" => agent::fail, CheckedByHandler,
        Local "Sets a TTL check to critical." right "node:write service:write" query "note" => [200, 404, 500];
    PUT "/v1/agent/check/update/" "{check-id}" => agent::update, CheckedByHandler,
        Local "Sets a TTL check to the status in the body until its TTL expires."
        right "node:write service:write" body(objects::CheckReport) => [200, 404, 500];
    PUT "/v1/agent/join/" "{address}" => agent::join, OwnAgent(Write),
        Local "Joins the gossip pool of the member at this address." query "wan" => [200, 500];
    PUT "/v1/agent/leave" => agent::leaving::leave, OwnAgent(Write),
        Local "Leaves the gossip pool and stops the agent." query "force" => [200, 409: Text, 500];
    PUT "/v1/agent/force-leave/" "{node}" => agent::leaving::force_leave, Needs(Operator, Write),
        Local "Changes the status of a failed member to left." query "wan prune" => [200, 409: Text, 500];
    PUT "/v1/agent/reload" => agent::reload, OwnAgent(Write),
        Local "Reloads the configuration and applies the settings that do not require a restart." => [200, 500];
    PUT "/v1/lictor/dns/flush" => agent::flush_dns, OwnAgent(Write),
        Local "Empties the agent's cache of the recursors' responses." => [200, 500];

    // The web UI and the OpenAPI description
    GET "/" => page::root, Open,
        Plain "Redirects to the web UI, or reports that it is disabled." => [200: Text, 301];
    GET "/ui" => page::root, Open,
        Plain "Redirects to the web UI, or reports that it is disabled." => [200: Text, 301, 404];
    GET "/ui/" "{file}" => page::file, Open,
        Plain "The files of the web UI." => [200: Html, 200: Css, 200: Script, 200: Svg, 302, 404: Text];
    GET "/v1/openapi.json" => openapi::describe, Open,
        Local "This description." => [200: Object];
    GET "/v1/internal/ui/agent" => internal::agent, Member,
        Local "Information about this agent for the web UI." => [200: objects::PageAgent, 500];
    GET "/v1/internal/ui/changes" => changes::changes, Filtered,
        Plain "Streams a line of JSON for each change until the client disconnects."
        right "node:read service:read" query "dc" => [200: Text];
    GET "/v1/internal/ui/overview" => internal::overview, Filtered,
        View "The number of services, instances, nodes and checks with each status."
        right "node:read service:read" => [200: Overview];
    GET "/v1/internal/ui/nodes" => internal::nodes, Filtered,
        View "All nodes with their services and checks, or only the number of these (`summary`)."
        right "node:read service:read" query "filter summary since"
        => [200: Vec<NodeDumpRow>, 200: Vec<NodeSummaryRow>];
    GET "/v1/internal/ui/node/" "{node}" => internal::node, Filtered,
        View "A node with its services and checks."
        right "node:read service:read" query "since" => [200: NodeDumpRow, 404: Empty];
    GET "/v1/internal/ui/services" => internal::services, Filtered,
        View "A summary of each service." right "node:read service:read" query "filter instances"
        => [200: Vec<ServiceSummaryRow>];

    // Keys
    GET "/v1/kv/" "{key}" => kv::get, CheckedByHandler,
        View "A key, all keys with this prefix (`recurse`), or only their names (`keys`). The empty \
            prefix matches all keys."
        right "key:read" query "recurse keys separator raw"
        => [200: Vec<KeyRow>, 200: Vec<String>, 200: Text, 404: Empty];
    PUT "/v1/kv/" "{key}" => kv::put, Written,
        Server "Writes a key. Returns false if a condition (`cas`, `acquire`, `release`) is not met."
        right "key:write" query "flags cas acquire release" body(Octets) => [200: bool];
    DELETE "/v1/kv/" "{key}" => kv::delete, Written,
        Server "Removes a key, or all keys with this prefix (`recurse`). Returns false if the condition \
            (`cas`) is not met."
        right "key:write" query "recurse cas" => [200: bool];

    // History
    GET "/v1/lictor/history/keys/" "{key}" => history::keys::changes, CheckedByHandler,
        ServerRead "The changes of a key, or of all keys with this prefix (`recurse`), the newest first."
        right "key:read; key:write for former values" query "history.recurse history.since before limit"
        => [200: Changes<KeyChangeRow>, 409: Text];
    DELETE "/v1/lictor/history/keys/" "{key}" => history::keys::purge, Written,
        Server "Removes a key, or all keys with this prefix (`recurse`), together with all former values."
        right "key:write" query "history.recurse" => [200: True, 409: Text];
    GET "/v1/lictor/history/values/" "{key}" => history::keys::values, CheckedByHandler,
        ServerRead "A key, or all keys with this prefix (`recurse`), at an earlier point."
        right "key:write" query "history.recurse at after limit" => [200: Keys<KeyRow>, 409: Text];
    GET "/v1/lictor/history/diff/" "{key}" => history::keys::differences, CheckedByHandler,
        ServerRead "The keys whose value or flags differ between two points."
        right "key:write" query "history.recurse from diff.to after limit"
        => [200: Keys<DifferenceRow>, 409: Text];
    POST "/v1/lictor/history/restore/" "{key}" => history::restore::restore, CheckedByHandler,
        Server "Brings a key, or a page of the keys with this prefix (`recurse`), back to an earlier point."
        right "key:write" query "history.recurse restore.to restore.plan dry-run after limit" => [200: Keys<RestoredRow>, 409: Text];
    GET "/v1/lictor/history/events" => history::events::events, Filtered,
        View "The timeline of the catalog, of access control and of the cluster, the newest event first."
        right "that to read the subject of each event"
        query "history.service history.node history.kind history.since before limit"
        => [200: Changes<TimelineRow>, 409: Text];
    GET "/v1/lictor/history/health/" "{service}" => history::events::health, Filtered,
        ServerRead "The health of a service's instances over time."
        right "node:read service:read" query "health.since" => [200: HealthHistory, 409: Text];

    // Diagnosis and upgrades
    GET "/v1/lictor/ready" => ready::ready, Open,
        Local "Whether this agent is ready: a server has caught up with a leader, and a sidecar can answer lookups."
        query "synced" => [200: Text, 503: Text];
    GET "/v1/lictor/process" => diagnostics::process, Open,
        Local "A random ID of this agent's process. It shows whether two addresses lead to the same agent." => [200: Text];
    GET "/v1/lictor/outage" => outage::describe, Filtered,
        Local "The servers that this agent misses in an outage, and where its gossip contradicts its catalog."
        right "node:read service:read" query "dc" => [200: OutageRow];
    GET "/v1/lictor/why/" "{name}" => why::explain, CheckedByHandler,
        Local "Why this agent's DNS serves each instance of a service, or not."
        right "service:read, or that to read the node or the query" => [200: WhyRow, 404, 500];
    GET "/v1/lictor/agentless/checks" => agentless::checks, Filtered,
        Server "Who runs each check of the nodes without an agent, or why nobody does."
        right "node:read service:read" query "checks.node checks.service" => [200: Vec<agentless::AgentlessCheckRow>];
    GET "/v1/lictor/doctor" => doctor::diagnose, Needs(Operator, Read),
        Server "What is wrong with the datacenter, and what to do." => [200: lictor_doctor::Diagnosis];
    POST "/v1/lictor/doctor/checkup" => doctor::checkup, Open,
        Server "Takes what an agent has found about itself. Only agents call it, with a token that may \
            write their node."
        body(Value) => [200: lictor_doctor::Receipt, 403, 409: Text];
    GET "/v1/lictor/upgrade" => upgrade::status, Needs(Operator, Read),
        Server "The cluster's level, the agents' versions, and whether servers can return to the previous release."
        query "stale" => [200: UpgradeRow];
    POST "/v1/lictor/upgrade/finish" => upgrade::finish, Needs(Operator, Write),
        Server "Raises the cluster's level despite `upgrade.hold`. Servers can then no longer return to \
            the previous release."
        => [200: UpgradeRow, 409: Text];

    // Backups
    GET "/v1/lictor/backups" => snapshot::list_backups, Needs(Operator, Read),
        Server "The backups on all servers and in their bucket, the oldest first. It needs no leader."
        => [200: BackupListRow];

    // Drains
    GET "/v1/lictor/drains/" "{service}" => drains::list, Filtered,
        ServerRead "The drains of a service, or of all services." right "service:read" query "drain.last drain.node drain.id"
        => [200: Vec<drains::DrainRow>, 200: drains::LastInstancesRow];
    PUT "/v1/lictor/drains/" "{service}" => drains::begin, Written,
        Server "Takes instances of a service out of traffic for some time, or changes their weight."
        right "service:write" query "drain.node drain.id for reason weight force" => [200: True, 409: Text];
    DELETE "/v1/lictor/drains/" "{service}" => drains::end, Written,
        Server "Ends the drains within these selectors." right "service:write" query "drain.node drain.id"
        => [200: True, 409: Text];

    // Invitations
    GET "/v1/lictor/invitations" => acl::invitations::list, READS_ACL,
        View "The invitations that have not expired." => [200: Vec<acl::invitations::InvitationRow>, 401];
    PUT "/v1/lictor/invitations" => acl::invitations::create, Needs(Acl, Write),
        Server "Creates an invitation, with which new hosts join." query "invitation.node invitation.ttl invitation.description"
        => [200: acl::invitations::InvitationRow, 401, 409: Text];
    DELETE "/v1/lictor/invitations/" "{accessor}" => acl::invitations::revoke, Needs(Acl, Write),
        Server "Revokes an invitation. Hosts that have joined with it stay." => [200: True, 401, 409: Text];

    // Hosts
    GET "/v1/lictor/hosts" => hosts::list, READS_ACL,
        Server "The hosts that invitations and introductions have admitted." query "hosts.all hosts.invitation"
        => [200: Vec<hosts::HostRow>, 401];
    GET "/v1/lictor/hosts/" "{node}" => hosts::show, CheckedByHandler,
        Server "The latest host with this name." right "acl:read or operator:write" => [200: hosts::HostRow, 401, 409: Text];
    DELETE "/v1/lictor/hosts/" "{node}" => hosts::remove, Needs(Acl, Write),
        Server "Excludes a host: ends its tokens, its node and the invitations for its name."
        => [200: hosts::Removal, 401, 409: Text];

    // Usage
    GET "/v1/lictor/usage/consumers/" "{service}" => usage::consumers, Needs(Operator, Read),
        Server "Who looks up a service." => [200: Consumers, 409: Text];
    GET "/v1/lictor/usage/unused" => usage::unused, Needs(Operator, Read),
        Server "The services that nobody looks up." query "usage.since" => [200: Unused, 409: Text];
    GET "/v1/lictor/usage/missing" => usage::missing, Needs(Operator, Read),
        Server "The names that are looked up and do not exist." query "usage.since" => [200: Missing, 409: Text];
    GET "/v1/lictor/usage/map" => usage::map, Needs(Operator, Read),
        Server "Who looks up whom." query "map.service limit" => [200: UsageMap, 409: Text];
    GET "/v1/lictor/usage/top" => usage::top, Needs(Operator, Read),
        Server "The hosts, tokens and key prefixes that cost the servers most." query "limit" => [200: Top, 409: Text];
    POST "/v1/lictor/usage/report" => usage::report, Open,
        Server "Takes an agent's counters. Only agents call it, with a token that may write their node." body(Value)
        => [200: Receipt, 403, 409: Text];

    // Transactions and sessions
    PUT "/v1/txn" => txn::transact, CheckedByHandler,
        Server "Executes several operations atomically. Transactions that only read support the consistency modes."
        right "that of each operation" query "stale consistent cached max_stale"
        body(Vec<objects::TransactionOperation>)
        => [200: TransactionRow, 200: ReadTransactionRow, 409: TransactionRow, 409: ReadTransactionRow];
    PUT "/v1/session/create" => session::create, Written,
        Server "Creates a session, which can hold locks."
        right "session:write" body(objects::SessionDefinition, optional) => [200: Created];
    PUT "/v1/session/destroy/" "{session}" => session::destroy, Written,
        Server "Ends a session." right "session:write" => [200: True];
    PUT "/v1/session/renew/" "{session}" => session::renew, CheckedByHandler,
        Server "Renews the TTL of a session." right "session:write" => [200: Vec<SessionRow>, 404];
    GET "/v1/session/info/" "{session}" => session::info, Filtered,
        View "A list with the session, or an empty list if it does not exist."
        right "session:read" => [200: Vec<SessionRow>];
    GET "/v1/session/node/" "{node}" => session::node, Filtered,
        View "The sessions of a node." right "session:read" => [200: Vec<SessionRow>];
    GET "/v1/session/list" => session::all, Filtered,
        View "All sessions." right "session:read" => [200: Vec<SessionRow>];

    // Prepared queries
    GET "/v1/query" => prepared::all, Filtered,
        View "All prepared queries." right "query:read" => [200: Vec<QueryRow>];
    POST "/v1/query" => prepared::create, Written,
        Server "Creates a prepared query." right "query:write" body(objects::QueryDefinition) => [200: Created];
    GET "/v1/query/" "{query}" => prepared::get, CheckedByHandler,
        View "A list with the prepared query." right "query:read" => [200: Vec<QueryRow>, 404],
        "{query-name}/execute" View "The result of a prepared query: instances of a service."
        right "node:read service:read" query "near limit passing connect" => [200: ExecutionRow, 404],
        "{query-name}/explain" View "The prepared query that matches a name, with its template filled in."
        right "query:read" => [200: ExplanationRow, 404];
    PUT "/v1/query/" "{query}" => prepared::update, Written,
        Server "Changes a prepared query." right "query:write" body(objects::QueryDefinition) => [200];
    DELETE "/v1/query/" "{query}" => prepared::delete, Written,
        Server "Removes a prepared query." right "query:write" => [200];

    // User events and network coordinates
    PUT "/v1/event/fire/" "{event}" => event::fire, Parameter(Event, Write),
        Local "Sends a user event to the nodes, with the body as its payload."
        query "dc event.node event.service event.tag" body(Octets, optional) => [200: EventRow, 500];
    GET "/v1/event/list" => event::list, Filtered,
        Local "The last user events that this agent has received."
        right "event:read" query "event.name index wait" => [200: Vec<EventRow>];
    GET "/v1/coordinate/datacenters" => coordinate::datacenters, Open,
        Server "The servers of each datacenter with their network coordinates." => [200: Vec<DatacenterRow>];
    GET "/v1/coordinate/nodes" => coordinate::nodes, Filtered,
        View "All nodes with their network coordinates." right "node:read" => [200: Vec<NodeCoordinateRow>];
    GET "/v1/coordinate/node/" "{node}" => coordinate::node, Filtered,
        View "A node with its network coordinate." right "node:read" => [200: Vec<NodeCoordinateRow>, 404: Empty];
    PUT "/v1/coordinate/update" => coordinate::update, Written,
        Server "Sets the network coordinate of a node." right "node:write" body(objects::CoordinateUpdate) => [200];

    // Operators
    GET "/v1/snapshot" => snapshot::save, Needs(Acl, Write),
        Server "The whole registry as a file." query "stale format" => [200: Gzip];
    PUT "/v1/snapshot" => snapshot::restore, Needs(Acl, Write),
        Server "Replaces the whole registry with that of a snapshot." query "force undo-revocations" body(Gzip)
        => [200, 409: Text];
    GET "/v1/operator/raft/configuration" => operator::raft_configuration, Needs(Operator, Read),
        Server "The servers of the Raft cluster." query "stale" => [200: RaftConfigurationRow];
    POST "/v1/operator/raft/transfer-leader" => operator::transfer_leader, Needs(Operator, Write),
        Server "Transfers the leadership to another server." query "raft.id" => [200: objects::Success];
    DELETE "/v1/operator/raft/peer" => operator::remove_peer, Needs(Operator, Write),
        Server "Removes a permanently lost server from the Raft cluster." query "raft.id raft.address"
        => [200, 409: Text];
    POST "/v1/operator/rotate-secret" => operator::rotate_secret, Needs(Acl, Write),
        Server "Replaces the secret that the servers share, and the CA that issues the certificates of sidecars."
        => [200: bool];
    GET "/v1/operator/autopilot/configuration" => operator::autopilot_configuration, Needs(Operator, Read),
        Server "The autopilot configuration, which controls how the set of servers is managed." => [200: AutopilotRow];
    PUT "/v1/operator/autopilot/configuration" => operator::set_autopilot_configuration, Needs(Operator, Write),
        Server "Changes the autopilot configuration. Returns false if the condition (`cas`) is not met."
        query "cas" body(objects::AutopilotDefinition) => [200: bool];
    GET "/v1/operator/autopilot/health" => operator::autopilot_health, Needs(Operator, Read),
        Server "The health of the servers, with status 429 while a server is unhealthy."
        => [200: HealthRow, 429: HealthRow];
    GET "/v1/operator/autopilot/state" => operator::autopilot_state, Needs(Operator, Read),
        Server "The health of the servers, and the role of each server." => [200: StateRow];
    GET "/v1/operator/usage" => operator::usage, Needs(Operator, Read),
        View "The number of registered nodes, services and instances." => [200: UsageRow];
    GET "/v1/operator/keyring" => keyring::keyring, Needs(Keyring, Read),
        Server "The gossip encryption keys, and the number of members that have each key."
        query "local-only relay-factor" => [200: Vec<keyring::KeyringRow>];
    POST "/v1/operator/keyring" => keyring::keyring, Needs(Keyring, Write),
        Server "Installs a gossip encryption key on all members." query "relay-factor" body(objects::GossipKey)
        => [200];
    PUT "/v1/operator/keyring" => keyring::keyring, Needs(Keyring, Write),
        Server "Makes all members encrypt with an installed key." query "relay-factor" body(objects::GossipKey)
        => [200];
    DELETE "/v1/operator/keyring" => keyring::keyring, Needs(Keyring, Write),
        Server "Removes a gossip encryption key from all members." query "relay-factor" body(objects::GossipKey)
        => [200];

    // Tokens, policies and roles
    PUT "/v1/acl/bootstrap" => acl::bootstrap, Open,
        Server "Creates the first token, which has full access. This works only once."
        body(objects::Bootstrap, optional) => [200: FirstTokenRow, 401];
    GET "/v1/acl/replication" => acl::replication, READS_ACL,
        Server "The status of replicating policies, roles and tokens from the primary datacenter."
        => [200: ReplicationRow, 401];
    GET "/v1/acl/tokens" => acl::tokens, READS_ACL,
        View "All tokens. Only callers that may write tokens get the secrets."
        query "policy role authmethod servicename" => [200: Vec<TokenRow>, 401];
    PUT "/v1/acl/token" => acl::create_token, Needs(Acl, Write),
        Server "Creates a token." body(objects::TokenDefinition) => [200: TokenRow, 401];
    GET "/v1/acl/token/self" => acl::own_token, CheckedByHandler,
        View "The token of the request." right "any token" query "expanded"
        => [200: TokenRow, 200: ExpandedTokenRow, 401];
    GET "/v1/acl/token/" "{accessor}" => acl::token, READS_ACL,
        View "A token. Only callers that may write tokens get its secret."
        query "expanded" => [200: TokenRow, 200: ExpandedTokenRow, 401];
    PUT "/v1/acl/token/" "{accessor}" => acl::change_token, Needs(Acl, Write),
        Server "Changes a token." query "force" body(objects::TokenDefinition) => [200: TokenRow, 401, 409: Text],
        "{accessor}/clone" Server "Creates a token with the same permissions."
        body(objects::TokenDefinition, optional) => [200: TokenRow, 401];
    DELETE "/v1/acl/token/" "{accessor}" => acl::delete_token, Needs(Acl, Write),
        Server "Removes a token." query "force" => [200: True, 401, 404, 409: Text];
    GET "/v1/acl/policies" => acl::policies, READS_ACL,
        View "All policies, without their rules." => [200: Vec<PolicyListRow>, 401];
    PUT "/v1/acl/policy" => acl::create_policy, Needs(Acl, Write),
        Server "Creates a policy." query "verbatim" body(objects::PolicyDefinition) => [200: PolicyRow, 401];
    GET "/v1/acl/policy/name/" "{policy-name}" => acl::policy_named, READS_ACL,
        View "The policy with a name." => [200: PolicyRow, 401, 404];
    GET "/v1/acl/policy/" "{policy-id}" => acl::policy, READS_ACL,
        View "A policy." => [200: PolicyRow, 401, 404];
    PUT "/v1/acl/policy/" "{policy-id}" => acl::change_policy, Needs(Acl, Write),
        Server "Changes a policy." query "force verbatim" body(objects::PolicyDefinition) => [200: PolicyRow, 401, 409: Text];
    DELETE "/v1/acl/policy/" "{policy-id}" => acl::delete_policy, Needs(Acl, Write),
        Server "Removes a policy." query "force" => [200: True, 401, 404, 409: Text];
    GET "/v1/acl/templated-policies" => acl::templates, READS_ACL,
        Server "The built-in policy templates, by name." => [200: Map<TemplateRow>, 401];
    GET "/v1/acl/templated-policy/name/" "{template}" => acl::template, READS_ACL,
        Server "A policy template." => [200: TemplateRow, 401];
    POST "/v1/acl/templated-policy/preview/" "{template}" => acl::preview, READS_ACL,
        Server "The policy that a template stands for with these variables."
        body(objects::TemplateValues, optional) => [200: PolicyRow, 401];
    GET "/v1/acl/roles" => acl::roles, READS_ACL,
        View "All roles." query "policy" => [200: Vec<RoleRow>, 401];
    PUT "/v1/acl/role" => acl::create_role, Needs(Acl, Write),
        Server "Creates a role." body(objects::RoleDefinition) => [200: RoleRow, 401];
    GET "/v1/acl/role/name/" "{role-name}" => acl::role_named, READS_ACL,
        View "The role with a name." => [200: RoleRow, 401, 404];
    GET "/v1/acl/role/" "{role-id}" => acl::role, READS_ACL,
        View "A role." => [200: RoleRow, 401, 404];
    PUT "/v1/acl/role/" "{role-id}" => acl::change_role, Needs(Acl, Write),
        Server "Changes a role." query "force" body(objects::RoleDefinition) => [200: RoleRow, 401, 409: Text];
    DELETE "/v1/acl/role/" "{role-id}" => acl::delete_role, Needs(Acl, Write),
        Server "Removes a role." query "force" => [200: True, 401, 404, 409: Text];

    // Logins
    GET "/v1/acl/auth-methods" => login::methods, READS_ACL,
        View "All auth methods, without their configuration." => [200: Vec<AuthMethodListRow>, 401];
    PUT "/v1/acl/auth-method" => login::put_method, Needs(Acl, Write),
        Server "Creates or changes an auth method." body(objects::AuthMethodDefinition) => [200: AuthMethodRow, 401];
    GET "/v1/acl/auth-method/" "{method}" => login::method, READS_ACL,
        View "An auth method." => [200: AuthMethodRow, 401, 404];
    PUT "/v1/acl/auth-method/" "{method}" => login::put_method, Needs(Acl, Write),
        Server "Creates or changes an auth method." body(objects::AuthMethodDefinition) => [200: AuthMethodRow, 401];
    DELETE "/v1/acl/auth-method/" "{method}" => login::delete_method, Needs(Acl, Write),
        Server "Removes an auth method and the tokens that it created." => [200: True, 401, 404];
    GET "/v1/acl/binding-rules" => login::rules, READS_ACL,
        View "All binding rules." query "authmethod" => [200: Vec<BindingRuleRow>, 401];
    PUT "/v1/acl/binding-rule" => login::create_rule, Needs(Acl, Write),
        Server "Creates a binding rule." body(objects::BindingRuleDefinition) => [200: BindingRuleRow, 401];
    GET "/v1/acl/binding-rule/" "{rule}" => login::rule, READS_ACL,
        View "A binding rule." => [200: BindingRuleRow, 401, 404];
    PUT "/v1/acl/binding-rule/" "{rule}" => login::change_rule, Needs(Acl, Write),
        Server "Changes a binding rule." body(objects::BindingRuleDefinition) => [200: BindingRuleRow, 401];
    DELETE "/v1/acl/binding-rule/" "{rule}" => login::delete_rule, Needs(Acl, Write),
        Server "Removes a binding rule." => [200: True, 401, 404];
    POST "/v1/acl/login" => login::login, Open,
        Server "Creates a token for a user that an auth method has authenticated." body(objects::Login)
        => [200: TokenRow, 401];
    POST "/v1/acl/logout" => login::logout, CheckedByHandler,
        Server "Deletes the token of the request, which must come from a login." right "any token" => [200: True, 401];

    // The legacy ACL system
    PUT "/v1/acl/create" => acl::removed, Open,
        Plain "Removed: create a policy and a token instead." => [401, 404, 410];
    PUT "/v1/acl/update" => acl::removed, Open,
        Plain "Removed: change the token or its policies instead." => [401, 404, 410];
    PUT "/v1/acl/destroy/" "{legacy-id}" => acl::removed, Open,
        Plain "Removed: use `DELETE /v1/acl/token/{accessor}`." => [401, 404, 410];
    GET "/v1/acl/info/" "{legacy-id}" => acl::removed, Open,
        Plain "Removed: use `GET /v1/acl/token/{accessor}`." => [401, 404, 410];
    PUT "/v1/acl/clone/" "{legacy-id}" => acl::removed, Open,
        Plain "Removed: use `PUT /v1/acl/token/{accessor}/clone`." => [401, 404, 410];
    GET "/v1/acl/list" => acl::removed, Open,
        Plain "Removed: use `GET /v1/acl/tokens`." => [401, 404, 410];
    POST "/v1/acl/rules/translate" => acl::removed, Open,
        Plain "Removed: write rules in the current syntax." => [401, 404, 410];
    GET "/v1/acl/rules/translate/" "{legacy-id}" => acl::removed, Open,
        Plain "Removed: write rules in the current syntax." => [401, 404, 410];

    // The caller's permissions
    POST "/v1/internal/acl/authorize" => acl::authorize, CheckedByHandler,
        Local "Whether the token of the request has each of these permissions."
        right "any token" query "below" body(Vec<objects::Authorization>) => [200: Vec<AuthorizationRow>, 401];

    // Profiles
    GET "/debug/pprof/profile" => profile::profile, Needs(Operator, Read),
        Plain "Records a CPU profile of this process for some seconds. Returns it in the pprof format."
        query "seconds" => [200: Octets, 500, 501, 503];
    GET "/debug/pprof/" "{go-profile}" => profile::other, Open,
        Plain "Not supported: profiles of the Go runtime, such as `heap`, `goroutine` and `trace`." => [501];

    // The service mesh. While it is off, everything below `connect/` answers 500.
    GET "/v1/agent/connect/ca/roots" => mesh::ca::roots, Open,
        View "The roots that the mesh trusts." => [200: RootsRow];
    GET "/v1/agent/connect/ca/leaf/" "{service}" => mesh::leaf::get, Parameter(Service, Write),
        Local "The certificate and the key of a service, which need not exist. The agent renews them for its readers."
        query "index wait" => [200: LeafRow, 500];
    POST "/v1/agent/connect/authorize" => mesh::decisions::authorize, CheckedByHandler,
        Local "Whether the service of a client's certificate may call the target." right "service:write"
        body(objects::ClientCertificate) => [200: AuthorizedRow, 500];
    GET "/v1/connect/ca/roots" => mesh::ca::roots, Open,
        View "The roots that the mesh trusts." query "pem" => [200: RootsRow, 200: Text];
    GET "/v1/connect/ca/configuration" => mesh::ca::configuration, Needs(Operator, Write),
        View "The configuration of the mesh's CA, without its key." => [200: CaConfigurationRow];
    PUT "/v1/connect/ca/configuration" => mesh::ca::set_configuration, Needs(Operator, Write),
        Server "Changes the lives of certificates. Another private key rotates the root."
        body(objects::CADefinition) => [200, 409];
    POST "/v1/connect/ca/rotate" => mesh::ca::rotate, Needs(Operator, Write),
        Server "Makes a new root with a new key." query "distrust" => [200: RotatedRow, 409];
    GET "/v1/connect/intentions" => mesh::intentions::list, CheckedByHandler,
        View "All intentions, by precedence." right "intention:read" query "filter" => [200: Vec<IntentionRow>];
    GET "/v1/connect/intentions/match" => mesh::intentions::matching, CheckedByHandler,
        View "The intentions that match the calls to or by each service, by precedence." right "intention:read"
        query "by match.name" => [200: Map<Vec<IntentionRow>>];
    GET "/v1/connect/intentions/check" => mesh::decisions::check, CheckedByHandler,
        View "Whether a source may call a destination." right "service:read" query "source destination explain"
        => [200: IntentionCheckRow];
    GET "/v1/connect/intentions/exact" => mesh::intentions::exact, CheckedByHandler,
        View "The intention with these two names." right "intention:read" query "source destination"
        => [200: IntentionRow, 404];
    PUT "/v1/connect/intentions/exact" => mesh::intention_writes::put, CheckedByHandler,
        Server "Creates or replaces the intention with these two names." right "intention:write"
        query "source destination" body(objects::IntentionDefinition) => [200: True, 409];
    DELETE "/v1/connect/intentions/exact" => mesh::intention_writes::delete, CheckedByHandler,
        Server "Deletes the intention with these two names." right "intention:write" query "source destination"
        => [200: True, 409];
    POST "/v1/connect/intentions" => mesh::intention_writes::create, CheckedByHandler,
        Server "Creates an intention with an ID, unless there is one with its two names." right "intention:write"
        body(objects::IntentionDefinition) => [200: IntentionIdRow, 409];
    GET "/v1/connect/intentions/" "{intention}" => mesh::intentions::by_id, CheckedByHandler,
        View "The intention with this ID." right "intention:read" => [200: IntentionRow, 404];
    PUT "/v1/connect/intentions/" "{intention}" => mesh::intention_writes::update_by_id, CheckedByHandler,
        Server "Replaces the intention with this ID. Its destination stays." right "intention:write"
        body(objects::IntentionDefinition) => [200: IntentionIdRow, 404, 409];
    DELETE "/v1/connect/intentions/" "{intention}" => mesh::intention_writes::delete_by_id, CheckedByHandler,
        Server "Deletes the intention with this ID." right "intention:write" => [200: True, 404, 409];
    PUT "/v1/config" => mesh::entries::put, Open,
        Server "Writes a config entry. Needs `intention:write`, `service:write` or `mesh:write`, by its kind. \
        Returns false if the condition (`cas`) is not met."
        query "cas" body(Object) => [200: bool, 403];
    GET "/v1/config/" "{config-entry}" => mesh::entries::get, CheckedByHandler,
        View "The config entries of a kind, or one of them." right "intention:read service:read" query "filter"
        => [200: Vec<Object>, 200: Object, 404];
    DELETE "/v1/config/" "{config-entry}" => mesh::entries::delete, Open,
        Server "Deletes a config entry, with the permission to write it. With `cas`, returns whether that condition is met."
        query "cas" => [200: Object, 200: bool, 403];

    // The parts of Consul's mesh that Lictor does not have
    GET "/v1/agent/connect/" "{mesh}" => mesh::unknown, Open,
        Local "Not supported: other endpoints of the service mesh." => [404, 500];
    POST "/v1/agent/connect/" "{mesh}" => mesh::unknown, Open,
        Local "Not supported: other endpoints of the service mesh." => [404, 500];
    GET "/v1/connect/" "{mesh}" => mesh::unknown, Open,
        Local "Not supported: other endpoints of the service mesh." => [404, 500];
    POST "/v1/connect/" "{mesh}" => mesh::unknown, Open,
        Local "Not supported: other endpoints of the service mesh." => [404, 500];
    PUT "/v1/connect/" "{mesh}" => mesh::unknown, Open,
        Local "Not supported: other endpoints of the service mesh." => [404, 500];
    DELETE "/v1/connect/" "{mesh}" => mesh::unknown, Open,
        Local "Not supported: other endpoints of the service mesh." => [404, 500];
    GET "/v1/discovery-chain/" "{service}" => mesh::discovery_chain, Open,
        Local "Not supported: the discovery chain of a service in the service mesh." => [500];
    POST "/v1/discovery-chain/" "{service}" => mesh::discovery_chain, Open,
        Local "Not supported: the discovery chain of a service in the service mesh." => [500];
    GET "/v1/health/ingress/" "{service}" => mesh::absent::ingress, Filtered,
        View "The ingress gateways of a service. Always empty." right "node:read service:read"
        => [200: Vec<InstanceRow>];
    GET "/v1/catalog/gateway-services/" "{service}" => mesh::absent::gateway_services, Filtered,
        View "The services of a gateway. Always null." right "service:read" => [200: Option<Vec<Value>>];
    GET "/v1/internal/ui/gateway-services-nodes/" "{service}" => mesh::absent::gateway_nodes, Filtered,
        View "The services of a gateway, for a web page. Always empty." right "service:read" => [200: Vec<Value>];
    GET "/v1/peerings" => mesh::absent::peerings, Filtered,
        View "The peerings with other clusters. Always empty." right "service:read" => [200: Vec<Value>];
    GET "/v1/exported-services" => mesh::absent::peerings, Filtered,
        View "The services that are exported to peers. Always empty." right "service:read" => [200: Vec<Value>];

    // Status
    GET "/v1/status/cluster" => status::cluster, Member,
        Server "The ID of the cluster and the epochs of its log, which show whether the registry \
            continues an earlier state."
        query "stale consistent" => [200: objects::ClusterHistory];
    GET "/v1/status/leader" => status::leader, Open,
        Server "The address of the leader, or an empty string if no leader is known." => [200: String];
    GET "/v1/status/peers" => status::peers, Open,
        Server "The addresses of the servers." => [200: Vec<String>];
}
