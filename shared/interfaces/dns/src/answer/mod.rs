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
mod selection;
mod services;

use hickory_proto::{
    op::ResponseCode,
    rr::{Name, Record, RecordType},
};
use lictor_config::dns::{Settings, seconds};
use lictor_reads::{Lookup, LookupSubject, Question, Source};
use lictor_registry::state::State;
use rand::Rng;
use smol_str::SmolStr;

pub(super) use self::{context::QueryContext, selection::Selection};
use super::{
    question::{self, Subject},
    records,
};

/// Limit on the length of an alias chain within our own domains.
const MAX_ALIASES: usize = 3;
/// The content of a response.
#[derive(Clone, Debug)]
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
    /// Set if the answer has to wait. Until then, the name does not exist.
    pub pending: Option<Pending>,
    /// The data that the answer depends on.
    pub source: AnswerSource,
    /// The number of records in random order; below 2, the answer does not vary.
    pub shuffled_records: usize,
    /// Whether the answer is valid for the client's subnet only (RFC 7871).
    pub is_for_requester: bool,
}

/// What an answer waits for.
#[derive(Clone, Debug)]
pub enum Pending {
    /// Instances that the snapshot does not have.
    Instances(Box<Question<'static>>),
    /// Other rows that the snapshot does not have.
    Rows(Lookup),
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
            pending: None,
            source: AnswerSource::State,
            shuffled_records: 0,
            is_for_requester: false,
        }
    }

    pub(super) fn of(answers: Vec<Record>) -> Self {
        Self { answers, ..Self::with(ResponseCode::NoError) }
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
    // Recursors and servers do not depend on the permissions of DNS.
    let is_final = answer.pending.is_none() && !answer.is_elsewhere;
    if context.may_miss_names && is_final && answer.code == ResponseCode::NXDomain {
        return DnsAnswer::with(ResponseCode::ServFail);
    }
    answer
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
        context.service = service_of(&question.subject, state);
    }

    let mut search = Search::new(state, settings, name, record_type, question.domain, aliases_left, context);
    match question.subject {
        Subject::Elsewhere => DnsAnswer { is_elsewhere: true, ..DnsAnswer::not_ours(ResponseCode::Refused) },
        Subject::Reverse(addresses) => match addresses.and_then(|network| network.single()).map(LookupSubject::Address)
        {
            Some(rows) if search.lacks(&rows) => search.wait_for(None, rows),
            _ => search.reverse(addresses),
        },
        _ if record_type == RecordType::SOA && name == question.domain => search.start_of_authority(),
        _ if record_type == RecordType::NS && name == question.domain => search.name_servers(),
        Subject::Unknown => search.no_such_name(),
        Subject::NoAddress => DnsAnswer::with(ResponseCode::NoError),
        Subject::Address(ip) => search.address(ip),
        Subject::Parent { .. } if search.context.is_stub => search.no_such_name(),
        Subject::Parent { datacenter: other @ Some(_) } => search.wait_for(other, LookupSubject::Datacenter),
        Subject::Parent { .. } => search.negative(ResponseCode::NoError),
        Subject::Node { name, datacenter }
            if datacenter.is_some() || search.lacks(&LookupSubject::Node(name.clone())) =>
        {
            search.wait_for(datacenter, LookupSubject::Node(name))
        }
        Subject::Node { name, .. } => search.node(&name),
        Subject::Connect { datacenter: Some(_), .. } => search.no_such_name(),
        Subject::Service { is_short: true, .. } if record_type != RecordType::SRV => {
            let found = search.resolve(&question.subject);
            if found.code == ResponseCode::NoError { search.negative(ResponseCode::NoError) } else { found }
        }
        Subject::Service { .. } | Subject::Connect { .. } | Subject::Query { .. } => search.resolve(&question.subject),
    }
}

/// The service of this datacenter that a question is about.
fn service_of(subject: &Subject, state: &State) -> Option<SmolStr> {
    match subject {
        Subject::Service { name, datacenter: None, .. } | Subject::Connect { name, datacenter: None } => {
            Some(name.clone())
        }
        Subject::Query { name, datacenter: None } => Some(state.find_query(name).ok()??.service.service.clone()),
        _ => None,
    }
}

/// Whether recursors or local names may answer for a name outside our domains.
pub(super) fn may_resolve(settings: &Settings, name: &Name) -> bool {
    settings.has_other_names() || name.is_localhost()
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

    /// Whether the state lacks these rows of this datacenter. Marks a node as used. Rows that the caller may not read are not needed.
    fn lacks(&self, rows: &LookupSubject) -> bool {
        let source = Source::of(self.state, &[rows.topic()], self.context.rights.as_deref());
        self.context.asks_servers || matches!(source, Source::Copy | Source::Server)
    }

    /// An answer that needs these rows of a datacenter, or else of this one.
    fn wait_for(&self, datacenter: Option<SmolStr>, subject: LookupSubject) -> DnsAnswer {
        let datacenter = datacenter.unwrap_or_else(|| self.settings.datacenter.clone());
        DnsAnswer { pending: Some(Pending::Rows(Lookup { datacenter, subject })), ..self.no_such_name() }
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
