//! The parameters in paths and query strings.

use serde_json::{Value, json};

use self::Syntax::{Flag, Number, Switch, Text, Texts, Uuid};

#[derive(Clone, Copy)]
enum Syntax {
    Text,
    /// A parameter that may be repeated.
    Texts,
    Number,
    Uuid,
    /// Set if it is present, whatever its value.
    Flag,
    /// A flag that can also be `true` or `false`.
    Switch,
}

impl Syntax {
    fn schema(self) -> Value {
        match self {
            Text => json!({"type": "string"}),
            Texts => json!({"type": "array", "items": {"type": "string"}}),
            Number => json!({"type": "integer", "minimum": 0}),
            Uuid => json!({"type": "string", "format": "uuid"}),
            Flag => json!({"type": "string", "enum": [""]}),
            Switch => json!({"type": "string", "enum": ["", "true", "false"]}),
        }
    }
}

/// All parameters, named `path.NAME` and `query.NAME`.
pub(super) fn all() -> Value {
    let in_path = PATH.iter().map(|(name, syntax, text)| {
        let parameter = json!({
            "name": name, "in": "path", "required": true, "description": text, "schema": syntax.schema(),
        });
        (format!("path.{name}"), parameter)
    });
    let in_query = QUERY.iter().map(|(key, syntax, text)| {
        let parameter = json!({
            "name": key.rsplit('.').next(), "in": "query", "description": text, "schema": syntax.schema(),
            "allowEmptyValue": matches!(syntax, Flag | Switch),
        });
        (format!("query.{key}"), parameter)
    });
    in_path.chain(in_query).collect()
}

/// The path parameters: name, type and description.
const PATH: &[(&str, Syntax, &str)] = &[
    ("accessor", Uuid, "The accessor ID of a token."),
    ("address", Text, "An address, with or without a port."),
    ("check-id", Text, "The ID of a check."),
    ("config-entry", Text, "A kind of config entry, optionally followed by a slash and a name."),
    ("event", Text, "The name of an event."),
    ("file", Text, "The path of a file or a view of the web UI."),
    ("key", Text, "A key or a key prefix."),
    ("go-profile", Text, "The name of a profile of the Go runtime."),
    ("intention", Uuid, "The ID of an intention."),
    ("legacy-id", Text, "The secret of a token."),
    ("mesh", Text, "The rest of the path."),
    ("method", Text, "The name of an auth method."),
    ("name", Text, "The name of a service, or a DNS name."),
    ("node", Text, "The name of a node."),
    ("policy-id", Uuid, "The ID of a policy."),
    ("policy-name", Text, "The name of a policy."),
    ("query", Uuid, "The ID of a prepared query."),
    ("query-name", Text, "The ID of a prepared query, or a name that it matches."),
    ("role-id", Uuid, "The ID of a role."),
    ("role-name", Text, "The name of a role."),
    ("rule", Uuid, "The ID of a binding rule."),
    ("service", Text, "The name of a service."),
    ("service-id", Text, "The ID of a service."),
    ("session", Uuid, "The ID of a session."),
    ("state", Text, "`passing`, `warning`, `critical` or `any`."),
    ("template", Text, "The name of a policy template, such as `builtin/dns`."),
    ("token-kind", Text, "`default`, `agent`, `recovery`, `replication` or `dns`."),
];

/// The query parameters: name, type and description. A parameter with several meanings has one row for each, with a
/// prefix and a dot.
const QUERY: &[(&str, Syntax, &str)] = &[
    ("acquire", Text, "Locks the key for this session."),
    ("after", Text, "Continues after this key, which is `Next` of the previous page."),
    ("at", Text, "The point: an index, a time in RFC 3339, or a duration before now such as `10m` or `2d`."),
    ("authmethod", Text, "Only objects that belong to this auth method."),
    ("before", Text, "Continues with older entries. The value is `Next` of the previous page."),
    ("below", Text, "Takes each segment as a prefix, and asks about `any` or `all` of the names with it."),
    ("by", Text, "`destination` or `source`."),
    ("cached", Flag, "Accepts data that may be outdated, like a response from a cache."),
    ("cas", Number, "Only if the object still has this index. 0: only if it does not exist."),
    ("checks.node", Text, "Only the checks on this node."),
    ("checks.service", Text, "Only the checks of this service, and of the nodes of its instances."),
    ("connect", Switch, "Only mesh proxies."),
    ("consistent", Flag, "Answers with the leader's state, after the leader has verified its leadership."),
    ("dc", Text, "The datacenter that answers the request. Defaults to this one. Can also be written as `datacenter`."),
    ("destination", Text, "The service that is called, or `*`."),
    ("diff.to", Text, "The later point: an index, a time or a duration. Defaults to now."),
    ("distrust", Switch, "Ends the trust in all former roots and their leaves immediately."),
    ("drain.id", Text, "Only the instances with this ID."),
    (
        "drain.last",
        Switch,
        "Returns what a drain with `node` and `id` would leave without an instance. Needs `service:write`.",
    ),
    ("drain.node", Text, "Only the instances on this node."),
    ("dry-run", Switch, "Only reports what would be written."),
    ("enable", Text, "`true` enables maintenance mode, `false` disables it."),
    ("event.name", Text, "Only events with this name."),
    ("event.node", Text, "Only nodes whose name matches this regular expression."),
    ("event.service", Text, "Only nodes with a service whose name matches this regular expression."),
    ("event.tag", Text, "Only nodes whose service has a tag that matches this regular expression."),
    ("expanded", Flag, "Includes the policies and roles in full."),
    ("explain", Switch, "Adds the reason, and the intention that decides."),
    ("filter", Text, "Only entries that match this filter expression."),
    ("flags", Number, "A number to store with the key."),
    ("for", Text, "How long the drain lasts. Defaults to `30m`."),
    ("force", Switch, "Overrides a refusal whose text says that the request can be forced."),
    ("format", Text, "`text`, or `prometheus`, in place of JSON; `consul` for a snapshot that Consul can restore."),
    ("from", Text, "The earlier point: an index, a time or a duration."),
    ("hash", Text, "Waits until the content has another hash."),
    ("health.since", Text, "The beginning of the period: a time or a duration. Defaults to `24h`."),
    ("history.kind", Texts, "Only events of this kind."),
    ("history.node", Text, "Only events on this node."),
    ("history.recurse", Switch, "Applies to all keys with this prefix."),
    ("history.service", Text, "Only events of this service, and changes in the health of its nodes."),
    ("history.since", Text, "Only entries after this point: an index, a time or a duration."),
    (
        "index",
        Number,
        "Waits for a change after this index, which is from the header `X-Consul-Index` of an earlier response.",
    ),
    ("instances", Flag, "Includes the number of instances with each status."),
    ("hosts.all", Flag, "Also lists the hosts that were removed or replaced."),
    ("hosts.invitation", Uuid, "Only the hosts that this invitation has admitted."),
    ("invitation.description", Text, "A note for operators."),
    ("invitation.node", Text, "The only node that may use it. By default, any number of new nodes may."),
    ("invitation.ttl", Text, "How long it is valid. Defaults to `1h`."),
    ("keys", Flag, "Returns only the names of the keys."),
    ("limit", Text, "The maximum number of results."),
    ("local-only", Switch, "Only the keys of this agent."),
    ("logjson", Switch, "Writes each line as JSON."),
    ("loglevel", Text, "The minimum level: `trace`, `debug`, `info`, `warn` or `error`."),
    ("map.service", Text, "Only the edges from and to this service."),
    ("match.name", Texts, "The name of a service."),
    ("max_stale", Text, "Accepts data that is outdated by at most this duration."),
    ("near", Text, "Sorts the results by the network distance to this node. `_agent` means this agent's node."),
    ("node-meta", Texts, "Only nodes with this metadata, `KEY:VALUE`."),
    ("note", Text, "A message that is stored as the check's output."),
    ("passing", Switch, "Only instances whose checks are all passing."),
    ("pem", Switch, "Returns only the certificates, in PEM."),
    ("policy", Text, "Only objects with the policy of this ID."),
    ("pretty", Flag, "Returns indented JSON."),
    ("prune", Flag, "Also removes the member from the list."),
    ("raft.address", Text, "The server at this address."),
    ("raft.id", Text, "The server with this ID."),
    ("raw", Flag, "Returns only the value."),
    ("reason", Text, "The reason, for display."),
    ("recurse", Flag, "Applies to all keys with this prefix."),
    ("relay-factor", Number, "Has no effect."),
    ("release", Text, "Releases the lock that this session holds on the key."),
    ("replace-existing-checks", Switch, "Removes checks of the service that are not in the request."),
    (
        "restore.plan",
        Text,
        "Instead of `to`: `Index` and `ToIndex` of a dry run, as in `40-52`. Makes only its writes.",
    ),
    ("restore.to", Text, "The point to go back to: an index, a time or a duration."),
    ("role", Text, "Only tokens with the role of this ID."),
    ("seconds", Number, "The duration in seconds, 1 to 300. Defaults to 30."),
    ("separator", Text, "Returns names only up to the next separator after the prefix."),
    ("servicename", Text, "Only tokens with the identity of this service."),
    ("since", Flag, "Includes the time of each check's last status change, if it is known."),
    ("source", Text, "The service that calls, or `*`."),
    ("stale", Flag, "Accepts data that may be outdated."),
    ("summary", Flag, "Returns only the number of services and checks."),
    (
        "synced",
        Flag,
        "Also requires a current view, gossip with a server, and accepted registrations. The response is then `synced`.",
    ),
    ("tag", Texts, "Only instances with this tag."),
    ("uncounted", Flag, "Does not count the caller as a consumer of the service."),
    ("undo-revocations", Switch, "Also restores the tokens and calls that were revoked since the snapshot."),
    ("usage.since", Text, "Only lookups within this duration count, such as `24h`."),
    ("verbatim", Switch, "Accepts unknown rules and repeated keys, for the copy of a stored policy."),
    ("wait", Text, "The maximum waiting time, such as `30s`. Defaults to `5m`, and is at most `10m`."),
    ("wan", Text, "If not empty, applies to the WAN pool between datacenters."),
    ("weight", Number, "Gives the instances this weight, instead of taking them out of traffic."),
];
