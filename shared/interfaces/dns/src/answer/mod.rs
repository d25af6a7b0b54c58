//! Answers a question from one snapshot. Pure, except that [`QueryContext`] holds the caller's random generator.
//!
//! An answer names the data it depends on, for the response cache (`response_cache`). This module does not know about
//! packets: `truncate` handles the message size, `handler` the header flags and EDNS.
//!
//! [`find`] parses the name, and calls the method of [`Search`] for its kind. The submodules have these methods.

mod aliases;
mod authority;
mod context;
mod empty_names;
mod instances;
mod nodes;
mod reverse;
pub(super) mod selection;
mod services;

use hickory_proto::{
    op::{Query, ResponseCode},
    rr::{Name, Record, RecordType},
};
use lictor_config::dns::{Settings, seconds};
use lictor_reads::{Lookup, LookupSubject};
use lictor_registry::{model::Index, state::State};
use rand::Rng;
use smol_str::SmolStr;

pub(super) use self::context::QueryContext;
use super::{
    partial_view::MissingData,
    question::{self, Subject},
    records,
};

/// Limit on the length of an alias chain within our own domains.
const MAX_ALIASES: usize = 3;
/// The content of a response.
#[derive(Clone, Debug, PartialEq)]
pub struct DnsAnswer {
    pub code: ResponseCode,
    /// Whether the name is in our domains (AA).
    pub authoritative: bool,
    /// Whether recursion is available for the name (RA).
    pub recursion_available: bool,
    pub answers: Vec<Record>,
    /// The authority section: SOA in negative answers, NS with SOA.
    pub authority: Vec<Record>,
    /// The additional section: addresses of targets, metadata of nodes.
    pub additional: Vec<Record>,
    /// The targets of an alias or of SRV records that this state cannot resolve.
    pub unresolved: Vec<Name>,
    /// Whether a denial for the target becomes that of this answer, as within a zone (RFC 6604).
    pub inherits_denial: bool,
    /// The name is outside our domains, or it is the reverse name of an unknown address.
    pub is_elsewhere: bool,
    /// Set if another datacenter has to answer: the question for it.
    pub lookup: Option<Lookup>,
    /// Set if the state lacks data for the answer, which is then incomplete.
    pub missing: Option<MissingData>,
    /// The data that the answer depends on.
    pub source: AnswerSource,
    /// The number of records in random order; below 2, the answer does not vary.
    pub shuffled_records: usize,
    /// Whether the answer is valid for the client's subnet only (RFC 7871).
    pub is_for_requester: bool,
}

/// The data that an answer depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnswerSource {
    /// The instances of this service.
    Service(SmolStr),
    /// The row of this node.
    Node(SmolStr),
    /// Anything in the state, including its index.
    State,
}

impl DnsAnswer {
    pub(super) fn with(code: ResponseCode) -> Self {
        Self {
            code,
            authoritative: true,
            recursion_available: false,
            answers: Vec::new(),
            authority: Vec::new(),
            additional: Vec::new(),
            unresolved: Vec::new(),
            inherits_denial: false,
            is_elsewhere: false,
            lookup: None,
            missing: None,
            source: AnswerSource::State,
            shuffled_records: 0,
            is_for_requester: false,
        }
    }

    pub(super) fn of(answers: Vec<Record>) -> Self {
        Self { answers, ..Self::with(ResponseCode::NoError) }
    }

    /// An answer that needs other data first.
    fn incomplete(missing: MissingData) -> Self {
        Self { missing: Some(missing), ..Self::with(ResponseCode::ServFail) }
    }

    pub(super) fn not_ours(code: ResponseCode) -> Self {
        Self { authoritative: false, ..Self::with(code) }
    }
}

/// Answers a question for `name` and `record_type`.
pub(super) fn answer_question(
    state: &State,
    settings: &Settings,
    name: &Name,
    record_type: RecordType,
    context: &mut QueryContext<impl Rng>,
) -> DnsAnswer {
    if matches!(record_type, RecordType::AXFR | RecordType::IXFR) {
        return DnsAnswer::with(ResponseCode::NotImp);
    }
    let answer = find(state, settings, name, record_type, MAX_ALIASES, context);
    // Recursors, and a query with its own token, do not depend on the permissions of DNS.
    let is_final = answer.lookup.is_none() && !answer.is_elsewhere;
    if context.may_miss_names && is_final && answer.code == ResponseCode::NXDomain {
        return DnsAnswer::with(ResponseCode::ServFail);
    }
    answer
}

/// Answers with the result of a prepared query that a server has executed, whatever datacenter the question names.
pub(super) fn answer_executed_query(
    state: &State,
    settings: &Settings,
    asked: &Query,
    query: &str,
    context: &mut QueryContext<impl Rng>,
) -> DnsAnswer {
    let domain = question::parse(&asked.name, settings).domain;
    let search = Search::new(state, settings, &asked.name, asked.query_type, domain, MAX_ALIASES, context);
    Search { keeps_order: true, ..search }.query(query)
}

/// Answers the question itself, or looks up the target of an alias.
fn find(
    state: &State,
    settings: &Settings,
    name: &Name,
    record_type: RecordType,
    aliases_left: usize,
    context: &mut QueryContext<impl Rng>,
) -> DnsAnswer {
    let question = question::parse(name, settings);
    if aliases_left == MAX_ALIASES {
        context.service = service_of(&question.subject, state, settings);
    }

    if let Some(missing) = MissingData::of(state, &question.subject, settings, context.rights.as_deref()) {
        return DnsAnswer::incomplete(missing);
    }
    let asks_servers = context.asks_servers;
    if asks_servers && let Some(missing) = MissingData::without_view(&question.subject, settings) {
        return DnsAnswer::incomplete(missing);
    }

    let mut search = Search::new(state, settings, name, record_type, question.domain, aliases_left, context);
    match question.subject {
        Subject::Elsewhere => DnsAnswer { is_elsewhere: true, ..DnsAnswer::not_ours(ResponseCode::Refused) },
        Subject::Reverse(addresses) => search.reverse(addresses),
        _ if record_type == RecordType::SOA && name == question.domain => search.start_of_authority(),
        _ if record_type == RecordType::NS && name == question.domain => search.name_servers(),
        Subject::Unknown => search.no_such_name(),
        Subject::NoAddress => DnsAnswer::with(ResponseCode::NoError),
        Subject::Address(ip) => search.address(ip),
        Subject::Parent { .. } if search.context.is_stub => search.no_such_name(),
        Subject::Parent { datacenter: Some(other) } if is_other_datacenter(&other, settings) => {
            search.remote(other, LookupSubject::Datacenter)
        }
        Subject::Parent { .. } => search.negative(ResponseCode::NoError),
        Subject::Service { datacenter: Some(other), name, .. } if is_other_datacenter(&other, settings) => {
            search.remote(other, LookupSubject::Service(name))
        }
        Subject::Node { datacenter: Some(other), name } if is_other_datacenter(&other, settings) => {
            search.remote(other, LookupSubject::Node(name))
        }
        Subject::Query { datacenter: Some(other), name } if is_other_datacenter(&other, settings) => {
            search.remote(other, LookupSubject::Query(name, None))
        }
        Subject::Connect { datacenter: Some(other), .. } if is_other_datacenter(&other, settings) => {
            search.no_such_name()
        }
        Subject::Query { name, .. } if asks_servers => {
            search.remote(SmolStr::default(), LookupSubject::Query(name, None))
        }
        // The view is still empty, so it is unknown whether the name exists.
        _ if state.index() == Index(0) => DnsAnswer::with(ResponseCode::ServFail),
        Subject::Service { name, tag, port, is_short, .. } => {
            search.port = port;
            let found = search.service(&name, tag.as_deref());
            let has_records = !is_short || record_type == RecordType::SRV || found.code != ResponseCode::NoError;
            if has_records { found } else { search.negative(ResponseCode::NoError) }
        }
        Subject::Node { name, .. } => search.node(&name),
        Subject::Connect { name, .. } => search.mesh_service(&name),
        Subject::Query { name, .. } => search.query(&name),
    }
}

/// The service of this datacenter that a question is about.
fn service_of(subject: &Subject, state: &State, settings: &Settings) -> Option<SmolStr> {
    let (name, datacenter) = match subject {
        Subject::Service { name, datacenter, .. } | Subject::Connect { name, datacenter } => (name.clone(), datacenter),
        Subject::Query { name, datacenter } => (state.find_query(name).ok()??.service.service.clone(), datacenter),
        _ => return None,
    };
    datacenter.as_ref().is_none_or(|datacenter| !is_other_datacenter(datacenter, settings)).then_some(name)
}

/// Whether recursors or local names may answer for a name outside our domains.
pub(super) fn may_resolve(settings: &Settings, name: &Name) -> bool {
    settings.has_other_names() || name.is_localhost()
}

pub(super) fn is_other_datacenter(datacenter: &str, settings: &Settings) -> bool {
    !datacenter.eq_ignore_ascii_case(&settings.datacenter)
}

/// The search for the records of one name.
struct Search<'a, R> {
    state: &'a State,
    settings: &'a Settings,
    /// The queried name, which owns the records.
    name: &'a Name,
    record_type: RecordType,
    domain: &'a Name,
    /// How many more aliases may be followed.
    aliases_left: usize,
    context: &'a mut QueryContext<R>,
    /// Whether the answer includes records of another name in our domains.
    has_followed_alias: bool,
    /// Whether the state has the result of a query that a server has executed, whose order may be by distance.
    keeps_order: bool,
    /// The name of the port that is asked for; `None`: the default one.
    port: Option<SmolStr>,
}

impl<'a, R: Rng> Search<'a, R> {
    fn new(
        state: &'a State,
        settings: &'a Settings,
        name: &'a Name,
        record_type: RecordType,
        domain: &'a Name,
        aliases_left: usize,
        context: &'a mut QueryContext<R>,
    ) -> Self {
        Self {
            state,
            settings,
            name,
            record_type,
            domain,
            aliases_left,
            context,
            has_followed_alias: false,
            keeps_order: false,
            port: None,
        }
    }

    fn negative(&self, code: ResponseCode) -> DnsAnswer {
        let authority = vec![records::authority(self.settings, self.domain, self.state.index().0)];
        DnsAnswer { authority, ..DnsAnswer::with(code) }
    }

    fn no_such_name(&self) -> DnsAnswer {
        self.negative(ResponseCode::NXDomain)
    }

    /// The answer for a name without records. The name exists if there are names below it.
    fn without_records(&self, is_parent: bool) -> DnsAnswer {
        if is_parent && !self.context.is_stub { self.negative(ResponseCode::NoError) } else { self.no_such_name() }
    }

    /// An answer from another datacenter. Until that responds, the name does not exist.
    fn remote(&self, datacenter: SmolStr, subject: LookupSubject) -> DnsAnswer {
        DnsAnswer { lookup: Some(Lookup { datacenter, subject }), ..self.no_such_name() }
    }

    /// The answer with these records. Without any, the name exists but has no record of the queried type.
    fn found(&self, answers: Vec<Record>, additional: Vec<Record>) -> DnsAnswer {
        if answers.is_empty() && additional.is_empty() {
            return self.negative(ResponseCode::NoError);
        }
        DnsAnswer { answers, additional, ..DnsAnswer::with(ResponseCode::NoError) }
    }

    /// The source of an answer made from `rows`. A negative answer also contains the state's index, and an alias
    /// depends on the rows of its target.
    fn source_of(&self, answer: &DnsAnswer, rows: AnswerSource) -> AnswerSource {
        if answer.authority.is_empty() && !self.has_followed_alias { rows } else { AnswerSource::State }
    }

    fn node_ttl(&self) -> u32 {
        seconds(&self.settings.node_ttl)
    }
}
