//! Prepared queries and their results in Consul's JSON, and the body that writes a query.

use std::fmt::Display;

use lictor_acl::{Level, Resource, Rights};
use lictor_base::duration;
use lictor_registry::{
    fields::{DefinitionError, Fields, Strictness},
    model::{CheckId, Failover, FailoverTarget, Index, PreparedQuery, SentEmpty, ServiceQuery, Template, Token},
    state::{Instance, MAX_QUERY_NAME_BYTES, check_template},
    view::Contact,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    parse_unambiguous,
    rows::{InstanceRow, Texts, filled},
};
use crate::{AccessControlled, BodyError};

/// Maximum size of a body, in bytes. It is small because every node stores all queries.
const MAX_BODY_BYTES: usize = 8 << 10;
/// The only type of template.
const TEMPLATE_TYPE: &str = "name_prefix_match";

/// A list, or `None` if it is empty and the client did not send it.
fn listed<T>(list: &[T], was_sent: bool) -> Option<&[T]> {
    (was_sent || !list.is_empty()).then_some(list)
}

/// A failover target; it has one of these fields.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "QueryTarget", rename_all = "PascalCase")]
pub struct TargetRow<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    peer: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    datacenter: &'a str,
}

/// The other datacenters to query if there is no matching instance.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "QueryFailover", rename_all = "PascalCase")]
struct FailoverRow<'a> {
    nearest_n: u32,
    datacenters: Option<&'a [SmolStr]>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    targets: Vec<TargetRow<'a>>,
}

/// The service and the conditions for its instances.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "QueriedService", rename_all = "PascalCase")]
struct ServiceQueryRow<'a> {
    service: &'a str,
    failover: FailoverRow<'a>,
    only_passing: bool,
    #[serde(rename = "IgnoreCheckIDs")]
    #[schemars(with = "Option<Vec<String>>")]
    ignored_checks: Option<&'a [CheckId]>,
    near: &'a str,
    tags: Option<&'a [SmolStr]>,
    node_meta: Texts<'a>,
    service_meta: Texts<'a>,
    connect: bool,
}

impl<'a> ServiceQueryRow<'a> {
    fn new(service: &'a ServiceQuery) -> Self {
        let Failover { nearest, datacenters, targets } = &service.failover;
        let target = |target: &'a FailoverTarget| TargetRow { peer: &target.peer, datacenter: &target.datacenter };
        let targets = targets.iter().map(target).collect();
        let sent = |field| service.sent_empty.has(field);
        let datacenters = listed(datacenters, sent(SentEmpty::DATACENTERS));
        Self {
            service: &service.service,
            failover: FailoverRow { nearest_n: *nearest, datacenters, targets },
            only_passing: service.only_passing,
            ignored_checks: listed(&service.ignored_checks, sent(SentEmpty::IGNORED_CHECKS)),
            near: &service.near,
            tags: listed(&service.tags, sent(SentEmpty::TAGS)),
            node_meta: filled(&service.node_meta, sent(SentEmpty::META)),
            service_meta: filled(&service.service_meta, sent(SentEmpty::SERVICE_META)),
            connect: service.connect,
        }
    }
}

/// The names that a query template matches.
#[derive(Default, Serialize, JsonSchema)]
#[serde(rename = "QueryTemplate", rename_all = "PascalCase")]
struct TemplateRow<'a> {
    #[serde(rename = "Type")]
    kind: &'static str,
    regexp: &'a str,
    remove_empty_tags: bool,
}

/// The TTL of the query's DNS answers.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "QueryDNS")]
pub struct DnsRow<'a> {
    #[serde(rename = "TTL")]
    ttl: &'a str,
}

/// A prepared query. Its token is `<hidden>` for callers without `acl:write`.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Query", rename_all = "PascalCase")]
pub struct QueryRow<'a> {
    #[serde(rename = "ID")]
    id: Uuid,
    name: &'a str,
    session: String,
    token: &'a str,
    template: TemplateRow<'a>,
    service: ServiceQueryRow<'a>,
    #[serde(rename = "DNS")]
    dns: DnsRow<'a>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> QueryRow<'a> {
    /// Creates the row of a query. If `shows_token` is false, a placeholder replaces its token.
    pub fn new(query: &'a PreparedQuery, shows_token: bool) -> Self {
        let template = query.template.as_ref().map(|template| TemplateRow {
            kind: TEMPLATE_TYPE,
            regexp: &template.regexp,
            remove_empty_tags: template.remove_empty_tags,
        });
        Self {
            id: query.id,
            name: &query.name,
            session: query.session.map_or_default(|session| session.to_string()),
            token: if shows_token { &query.token.0 } else { query.token.redacted() },
            template: template.unwrap_or(TemplateRow {
                remove_empty_tags: query.service.sent_empty.has(SentEmpty::REMOVES_EMPTY_TAGS),
                ..TemplateRow::default()
            }),
            service: ServiceQueryRow::new(&query.service),
            dns: DnsRow { ttl: &query.dns_ttl },
            create_index: query.create_index.0,
            modify_index: query.modify_index.0,
        }
    }
}

/// How current the data of a response is. Other responses have this in their headers.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct FreshnessRow {
    backend: u8,
    consistency_level: &'static str,
    index: u64,
    known_leader: bool,
    /// In nanoseconds.
    last_contact: u64,
    not_modified: bool,
}

impl FreshnessRow {
    /// Creates the object for a response at `index`. `contact` is this node's last contact with a leader.
    pub fn new(index: Index, contact: Contact, consistency_level: &'static str) -> Self {
        let last_contact = u64::try_from(contact.age.reported().as_nanos()).unwrap_or(u64::MAX);
        let known_leader = contact.known_leader;
        Self { backend: 0, consistency_level, index: index.0, known_leader, last_contact, not_modified: false }
    }
}

/// The result of a query.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "QueryAnswer", rename_all = "PascalCase")]
pub struct ExecutionRow<'a> {
    service: &'a str,
    nodes: Vec<InstanceRow<'a>>,
    #[serde(rename = "DNS")]
    dns: DnsRow<'a>,
    datacenter: &'a str,
    failovers: u32,
    /// Present only without a leader, if gossip has all these instances as failed and no others were found.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    doubted: bool,
    #[serde(flatten)]
    freshness: FreshnessRow,
}

impl<'a> ExecutionRow<'a> {
    /// Creates the result of a query in this datacenter.
    pub fn new(
        service: &'a str,
        dns_ttl: &'a str,
        instances: impl Iterator<Item = &'a Instance>,
        datacenter: &'a str,
        freshness: FreshnessRow,
    ) -> Self {
        Self {
            service,
            nodes: instances.map(|instance| InstanceRow::new(instance, datacenter).with_null()).collect(),
            dns: DnsRow { ttl: dns_ttl },
            datacenter,
            // Counted by the datacenter that queries others.
            failovers: 0,
            doubted: false,
            freshness,
        }
    }

    #[must_use]
    pub fn doubted(self, doubted: bool) -> Self {
        Self { doubted, ..self }
    }
}

/// A prepared query with its template filled in.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "QueryExplanation", rename_all = "PascalCase")]
pub struct ExplanationRow<'a> {
    /// The query. For a template, it is rendered for the name.
    pub query: QueryRow<'a>,
    /// How current the query is.
    #[serde(flatten)]
    pub freshness: FreshnessRow,
}

/// Decodes the body that writes a query. Also returns the ID in the body. The caller sets the query's own ID.
pub fn query(body: &[u8]) -> Result<(PreparedQuery, SmolStr), BodyError> {
    if body.len() > MAX_BODY_BYTES {
        return Err(BodyError::TooLarge(MAX_BODY_BYTES));
    }

    let body = parse_unambiguous(body)?;
    let mut fields = Fields::of(&body, Strictness::Body)?;
    let id = fields.text("id")?;
    let session = fields.text("session")?;
    let (template, is_template) = fields.fields("template")?.map(template).transpose()?.unwrap_or_default();
    let has_unused_flag = !is_template && template.remove_empty_tags;
    let mut query = PreparedQuery {
        name: fields.text("name")?,
        session: None,
        template: is_template.then_some(template),
        token: Token(fields.text("token")?),
        service: fields.fields("service")?.map(service).transpose()?.unwrap_or_default(),
        dns_ttl: fields.fields("dns")?.map(dns_ttl).transpose()?.unwrap_or_default(),
        ..PreparedQuery::default()
    };
    fields.finish()?;
    if has_unused_flag {
        query.service.sent_empty.0 |= SentEmpty::REMOVES_EMPTY_TAGS.0;
    }

    validate_query(&query, session.is_empty())?;
    let no_session = |_| BodyError::Rejected(format!("raft apply failed: invalid session {:?}", session.as_str()));
    let session = if session.is_empty() { None } else { Some(Uuid::try_parse(&session).map_err(no_session)?) };
    Ok((PreparedQuery { session, ..query }, id))
}

/// Also returns whether the query is a template.
fn template(mut fields: Fields<'_>) -> Result<(Template, bool), BodyError> {
    let kind = fields.text("type")?;
    let template = Template { regexp: fields.text("regexp")?, remove_empty_tags: fields.flag("removeemptytags")? };
    fields.finish()?;
    match kind.as_str() {
        "" | TEMPLATE_TYPE => Ok((template, !kind.is_empty())),
        other => Err(invalid(&format!("Bad Template.Type '{other}' (must be {TEMPLATE_TYPE})"))),
    }
}

fn dns_ttl(mut fields: Fields<'_>) -> Result<SmolStr, DefinitionError> {
    let ttl = fields.text("ttl")?;
    fields.finish().map(|()| ttl)
}

fn service(mut fields: Fields<'_>) -> Result<ServiceQuery, BodyError> {
    let mut sent_empty = fields.sent_empty([
        ("ignorecheckids", SentEmpty::IGNORED_CHECKS),
        ("tags", SentEmpty::TAGS),
        ("nodemeta", SentEmpty::META),
        ("servicemeta", SentEmpty::SERVICE_META),
    ]);
    let failover_fields = fields.fields("failover")?;
    if let Some(failover) = &failover_fields {
        sent_empty.0 |= failover.sent_empty([("datacenters", SentEmpty::DATACENTERS)]).0;
    }

    let service = ServiceQuery {
        sent_empty,
        service: fields.text("service")?,
        failover: failover_fields.map(failover).transpose()?.unwrap_or_default(),
        only_passing: fields.flag("onlypassing")?,
        ignored_checks: fields.texts("ignorecheckids")?.into_iter().map(CheckId).collect(),
        near: fields.text("near")?,
        tags: fields.texts("tags")?,
        node_meta: fields.map("nodemeta")?,
        service_meta: fields.map("servicemeta")?,
        connect: fields.flag("connect")?,
    };

    // Newer Consul versions can also find services of other clusters.
    for name in ["peer", "samenessgroup"] {
        if !fields.text(name)?.is_empty() {
            return Err(invalid(&format!("{name}: peering is not supported")));
        }
    }
    fields.finish()?;
    Ok(service)
}

fn failover(mut fields: Fields<'_>) -> Result<Failover, BodyError> {
    let nearest: i64 = fields.number("nearestn")?.unwrap_or_default();
    let nearest = u32::try_from(nearest).map_err(|_| invalid(&format!("Bad NearestN '{nearest}', must be >= 0")))?;
    let target = |value: &Value| -> Result<FailoverTarget, BodyError> {
        let mut fields = Fields::of(value, Strictness::Body)?;
        let target = FailoverTarget { datacenter: fields.text("datacenter")?, peer: fields.text("peer")? };
        fields.finish()?;
        Ok(target)
    };
    let targets = fields.list("targets")?.iter().map(target).collect::<Result<_, _>>()?;
    let datacenters = fields.texts("datacenters")?;
    fields.finish()?;
    Ok(Failover { nearest, datacenters, targets })
}

fn validate_query(query: &PreparedQuery, has_no_session: bool) -> Result<(), BodyError> {
    if query.name.len() > MAX_QUERY_NAME_BYTES {
        return Err(invalid(&format!("Name has {} bytes, the maximum is {MAX_QUERY_NAME_BYTES}", query.name.len())));
    }
    if query.name.is_empty() && query.template.is_none() && has_no_session {
        return Err(invalid(&"Must be bound to a session"));
    }
    if query.token.0 == Token::HIDDEN {
        let problem =
            format!("Bad Token '{}', the placeholder of a hidden token (give the token itself)", Token::HIDDEN);
        return Err(invalid(&problem));
    }
    if query.service.service.is_empty() {
        return Err(invalid(&"Must provide a Service name to query"));
    }
    if !query.dns_ttl.is_empty() {
        let failed = |problem: &dyn Display| invalid(&format!("Bad DNS TTL '{}': {problem}", query.dns_ttl));
        let positive = query.dns_ttl.trim_prefix('-');
        let ttl = duration::parse(positive).map_err(|error| failed(&error))?;
        if positive.len() < query.dns_ttl.len() && !ttl.is_zero() {
            return Err(failed(&"must be >= 0"));
        }
    }
    check_template(query).map_err(|error| invalid(&error))
}

fn invalid(problem: &dyn Display) -> BodyError {
    BodyError::Rejected(format!("Invalid prepared query: {problem}"))
}

impl AccessControlled for QueryRow<'_> {
    /// A query without a name that is not a template for all names is visible only to clients with `acl:write`.
    fn is_visible(&self, rights: &Rights) -> bool {
        match self.name.is_empty() && self.template.kind.is_empty() {
            true => rights.allow(Resource::Acl, Level::Write, ""),
            false => rights.allow(Resource::Query, Level::Read, self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_read_whole_and_shown_as_it_was() {
        let body = serde_json::json!({
            "ID": "x", "Name": "n", "Session": "", "Token": "secret",
            "Template": {"Type": "name_prefix_match", "Regexp": "^n(.*)$", "RemoveEmptyTags": true},
            "Service": {
                "Service": "s", "OnlyPassing": true, "Near": "_agent", "Tags": ["a", "!b"], "Connect": true,
                "IgnoreCheckIDs": ["c"], "NodeMeta": {"k": "v"}, "ServiceMeta": {"l": "w"},
                "Failover": {"NearestN": 3, "Datacenters": ["dc2"], "Targets": [{"Datacenter": "dc3"}, {"Peer": "p"}]},
            },
            "DNS": {"TTL": "10s"},
        });
        let (query, id) = query(body.to_string().as_bytes()).unwrap();
        assert_eq!((id.as_str(), query.token.0.as_str()), ("x", "secret"));
        let mut shown = serde_json::to_value(QueryRow::new(&query, false)).unwrap();
        let mut wanted = body;
        wanted["ID"] = Uuid::nil().to_string().into();
        wanted["Token"] = "<hidden>".into();
        for name in ["CreateIndex", "ModifyIndex"] {
            assert_eq!(shown.as_object_mut().unwrap().remove(name), Some(0.into()));
        }
        assert_eq!(shown, wanted);
    }

    #[test]
    fn invalid_requests_are_rejected() {
        let long = "x".repeat(MAX_QUERY_NAME_BYTES + 1);
        let service = |rest: &str| format!(r#"{{"Name": "n", "Service": {{"Service": "s"}}{rest}}}"#);
        for (body, sentence) in [
            (service(""), ""),
            (service(r#", "DNS": {"TTL": "-0s"}"#), ""),
            (service(r#", "Template": {"Regexp": "("}"#), ""),
            (r#"{"Name": "n"}"#.into(), "Must provide a Service name"),
            (r#"{"Service": {"Service": "s"}}"#.into(), "Must be bound to a session"),
            (r#"{"Template": {"Type": "name_prefix_match"}, "Service": {"Service": "s"}}"#.into(), ""),
            (format!(r#"{{"Name": "{long}", "Service": {{"Service": "s"}}}}"#), "Name has 513 bytes"),
            (service(r#", "DNS": {"TTL": "10"}"#), "Bad DNS TTL '10': time: missing unit"),
            (service(r#", "DNS": {"TTL": "-10s"}"#), "Bad DNS TTL '-10s': must be >= 0"),
            (service(r#", "Template": {"Type": "x"}"#), "Bad Template.Type 'x'"),
            (service(r#", "Template": {"Type": "name_prefix_match", "Regexp": "("}"#), "Bad Template.Regexp '('"),
            (service(r#", "Token": "<hidden>""#), "Bad Token"),
            (service(r#", "Session": "x""#), "invalid session \"x\""),
            (r#"{"Name": "n", "Service": {"Failover": {"NearestN": -1}}}"#.into(), "Bad NearestN '-1'"),
            (r#"{"Name": "n", "Service": {"Tags": "a"}}"#.into(), "Tags: expected a list"),
            (service(r#", "Service": {"Service": "t"}"#), "with another value"),
            (service(&format!(r#", "x": "{}""#, "x".repeat(MAX_BODY_BYTES))), "max size is 8192 bytes"),
        ] {
            match query(body.as_bytes()) {
                Ok(_) => assert_eq!(sentence, "", "{body}"),
                Err(failure) => {
                    assert!(!sentence.is_empty() && failure.to_string().contains(sentence), "{body}: {failure}");
                }
            }
        }
    }
}
