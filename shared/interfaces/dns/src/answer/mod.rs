//! Answers a question from one snapshot. Pure, except that [`Order`] holds the caller's random generator.
//!
//! An answer names the data it depends on, for the response cache (`response_cache`). This module does not know about
//! packets: `truncate` handles the message size, `handler` the header flags and EDNS.

mod empty_names;
mod reverse;
pub(super) mod selection;

use std::{collections::HashSet, net::IpAddr, sync::Arc};

use hickory_proto::{
    op::{Query, ResponseCode},
    rr::{Name, Record, RecordType},
};
use lictor_acl::{Level, Resource, Rights};
use lictor_backend::prepared::{self, ExecutionOptions};
use lictor_config::dns::{Settings, seconds};
use lictor_reads::{Lookup, LookupSubject, explanation::Standing};
use lictor_registry::{
    model::{Index, Node, SERVER_SERVICE, Status},
    state::{Instance, State, Topic},
};
use rand::{Rng, seq::SliceRandom};
use smol_str::SmolStr;

use self::selection::Selection;
use super::{
    address::{self, Location},
    partial_view::{MissingData, needs_server},
    question::{self, Subject},
    records,
};

/// Limit on the length of an alias chain within our own domains.
const MAX_ALIASES: usize = 3;
/// Limit on the NS records of a response.
const MAX_NAME_SERVERS: usize = 3;
/// Limit on the SRV targets whose host names are looked up for one response.
const MAX_HOSTS: usize = 8;

/// The content of a response.
#[derive(Clone, Debug, PartialEq)]
pub struct DnsAnswer {
    /// The response code.
    pub code: ResponseCode,
    /// Whether the name is in our domains (AA).
    pub authoritative: bool,
    /// Whether recursion is available for the name (RA).
    pub recursion_available: bool,
    /// The answer section.
    pub answers: Vec<Record>,
    /// The authority section: SOA in negative answers, NS with SOA.
    pub authority: Vec<Record>,
    /// The additional section: addresses of targets, metadata of nodes.
    pub additional: Vec<Record>,
    /// The targets of an alias or of SRV records that this state cannot resolve.
    pub unresolved: Vec<Name>,
    /// The name is outside our domains, or it is the reverse name of an unknown address.
    pub is_elsewhere: bool,
    /// Set if another datacenter has to answer: the question for it.
    pub lookup: Option<Lookup>,
    /// Set if the state lacks data for the answer, which is then incomplete.
    pub missing: Option<MissingData>,
    /// The data that the answer depends on.
    pub basis: AnswerSource,
    /// The number of records in random order; below 2, the answer does not vary.
    pub ordered: usize,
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

/// The order of a service's instances, random for each answer.
pub(super) struct Order<R> {
    /// The random generator.
    pub random: R,
    /// The position of the first instance in the catalog's order, modulo their number; `None`: random.
    pub first: Option<usize>,
    /// The number of records that are useful, at least 1: one more than fits into the response.
    pub most: usize,
    /// The client's address according to the query's client subnet option (RFC 7871). Prepared
    /// queries can sort by distance from it.
    pub requester: Option<IpAddr>,
    /// The caller's permissions; `None`: no restriction.
    pub rights: Option<Arc<Rights>>,
    /// Whether the servers have the data for this datacenter's names, because this node has no view.
    pub asks_servers: bool,
    /// Whether the state has only the rows that a server has sent for the question, and so lacks the targets of aliases.
    pub has_only_subject: bool,
    /// Whether the query has the form of a C library's: see `empty_names`.
    pub is_stub: bool,
    /// Set by the answer: the service of this datacenter that the question is about, for counting.
    pub service: Option<SmolStr>,
}

impl<R: Rng> Order<R> {
    pub fn new(random: R, first: Option<usize>) -> Self {
        Self {
            random,
            first,
            most: usize::MAX,
            requester: None,
            rights: None,
            asks_servers: false,
            has_only_subject: false,
            is_stub: false,
            service: None,
        }
    }

    pub fn sees(&self, instance: &Instance) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.sees_instance(&instance.node.name, &instance.service.name))
    }

    pub fn sees_node(&self, node: &Node) -> bool {
        self.rights.as_ref().is_none_or(|rights| rights.allow(Resource::Node, Level::Read, &node.name))
    }

    fn arrange<T>(&mut self, things: &mut [T]) {
        match self.first {
            Some(first) if !things.is_empty() => {
                things.swap(0, first % things.len());
                things[1..].shuffle(&mut self.random);
            }
            _ => things.shuffle(&mut self.random),
        }
    }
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
            is_elsewhere: false,
            lookup: None,
            missing: None,
            basis: AnswerSource::State,
            ordered: 0,
            is_for_requester: false,
        }
    }

    pub(super) fn of(answers: Vec<Record>) -> Self {
        Self { answers, ..Self::with(ResponseCode::NoError) }
    }

    /// An answer that needs other data first.
    fn without(missing: MissingData) -> Self {
        Self { missing: Some(missing), ..Self::with(ResponseCode::ServFail) }
    }

    pub(super) fn not_ours(code: ResponseCode) -> Self {
        Self { authoritative: false, ..Self::with(code) }
    }
}

/// Answers a question for `name` and `record_type`.
pub fn answer(
    state: &State,
    settings: &Settings,
    name: &Name,
    record_type: RecordType,
    random: &mut impl Rng,
) -> DnsAnswer {
    answer_in(state, settings, name, record_type, &mut Order::new(random, None))
}

/// As [`answer`], with this order of instances.
pub(super) fn answer_in(
    state: &State,
    settings: &Settings,
    name: &Name,
    record_type: RecordType,
    order: &mut Order<impl Rng>,
) -> DnsAnswer {
    if matches!(record_type, RecordType::AXFR | RecordType::IXFR) {
        return DnsAnswer::with(ResponseCode::NotImp);
    }
    find(state, settings, name, record_type, MAX_ALIASES, order)
}

/// Answers with the result of a prepared query that a server has executed, whatever datacenter the question names.
pub(super) fn answer_query(
    state: &State,
    settings: &Settings,
    asked: &Query,
    query: &str,
    order: &mut Order<impl Rng>,
) -> DnsAnswer {
    let domain = question::parse(&asked.name, settings).domain;
    let search = Search::new(state, settings, (&asked.name, asked.query_type), domain, MAX_ALIASES, order);
    Search { keeps_order: true, ..search }.query(query)
}

fn find(
    state: &State,
    settings: &Settings,
    name: &Name,
    record_type: RecordType,
    aliases: usize,
    order: &mut Order<impl Rng>,
) -> DnsAnswer {
    let question = question::parse(name, settings);
    if aliases == MAX_ALIASES {
        order.service = service_of(&question.subject, state, settings);
    }
    if let Some(missing) = MissingData::of(state, &question.subject, settings, order.rights.as_deref()) {
        return DnsAnswer::without(missing);
    }
    let asks_servers = order.asks_servers;
    if asks_servers && let Some(missing) = MissingData::without_view(&question.subject, settings) {
        return DnsAnswer::without(missing);
    }
    let mut search = Search::new(state, settings, (name, record_type), question.domain, aliases, order);
    match question.subject {
        Subject::Elsewhere => DnsAnswer { is_elsewhere: true, ..DnsAnswer::not_ours(ResponseCode::Refused) },
        Subject::Reverse(addresses) => search.reverse(addresses),
        _ if record_type == RecordType::SOA => search.start_of_authority(),
        _ if record_type == RecordType::NS => search.name_servers(),
        Subject::Unknown => search.no_such_name(),
        Subject::NoAddress => DnsAnswer::with(ResponseCode::NoError),
        Subject::Address(ip) => search.address(ip),
        Subject::Parent { .. } if search.order.is_stub => search.no_such_name(),
        Subject::Parent { datacenter: Some(other) } if is_other(&other, settings) => {
            search.lookup(other, LookupSubject::Datacenter)
        }
        Subject::Parent { .. } => search.negative(ResponseCode::NoError),
        Subject::Service { datacenter: Some(other), name, .. } if is_other(&other, settings) => {
            search.lookup(other, LookupSubject::Service(name))
        }
        Subject::Node { datacenter: Some(other), name } if is_other(&other, settings) => {
            search.lookup(other, LookupSubject::Node(name))
        }
        Subject::Query { datacenter: Some(other), name } if is_other(&other, settings) => {
            search.lookup(other, LookupSubject::Query(name, None))
        }
        Subject::Connect { datacenter: Some(other), .. } if is_other(&other, settings) => search.no_such_name(),
        // The view is still empty, so it is unknown whether the name exists.
        Subject::Query { name, .. } if asks_servers => {
            search.lookup(SmolStr::default(), LookupSubject::Query(name, None))
        }
        _ if state.index() == Index(0) => DnsAnswer::with(ResponseCode::ServFail),
        Subject::Service { name, tag, port, is_short, .. } => {
            search.port = port;
            let found = search.service(&name, tag.as_deref());
            let has_records = !is_short || record_type == RecordType::SRV || found.code != ResponseCode::NoError;
            if has_records { found } else { search.negative(ResponseCode::NoError) }
        }
        Subject::Node { name, .. } => search.node(&name),
        Subject::Connect { name, .. } => search.connected(&name),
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
    datacenter.as_ref().is_none_or(|datacenter| !is_other(datacenter, settings)).then_some(name)
}

/// Whether recursors or local names may answer for a name outside our domains.
pub(super) fn may_resolve(settings: &Settings, name: &Name) -> bool {
    settings.has_other_names() || name.is_localhost()
}

pub(super) fn is_other(datacenter: &str, settings: &Settings) -> bool {
    !datacenter.eq_ignore_ascii_case(&settings.datacenter)
}

struct Search<'a, R> {
    state: &'a State,
    settings: &'a Settings,
    /// The queried name, which owns the records.
    name: &'a Name,
    record_type: RecordType,
    domain: &'a Name,
    aliases: usize,
    order: &'a mut Order<R>,
    /// Whether the answer includes records of another name in our domains.
    follows: bool,
    /// Whether the state has the result of a query that a server has executed, whose order may be by distance.
    keeps_order: bool,
    /// The name of the port that is asked for; `None`: the default one.
    port: Option<SmolStr>,
}

impl<'a, R: Rng> Search<'a, R> {
    fn new(
        state: &'a State,
        settings: &'a Settings,
        (name, record_type): (&'a Name, RecordType),
        domain: &'a Name,
        aliases: usize,
        order: &'a mut Order<R>,
    ) -> Self {
        Self {
            state,
            settings,
            name,
            record_type,
            domain,
            aliases,
            order,
            follows: false,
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
        if is_parent && !self.order.is_stub { self.negative(ResponseCode::NoError) } else { self.no_such_name() }
    }

    /// An answer from another datacenter. Until that responds, the name does not exist.
    fn lookup(&self, datacenter: SmolStr, subject: LookupSubject) -> DnsAnswer {
        DnsAnswer { lookup: Some(Lookup { datacenter, subject }), ..self.no_such_name() }
    }

    /// The answer with these records. Without any, the name exists but has no record of the queried type.
    fn found(&self, answers: Vec<Record>, additional: Vec<Record>) -> DnsAnswer {
        if answers.is_empty() && additional.is_empty() {
            return self.negative(ResponseCode::NoError);
        }
        DnsAnswer { answers, additional, ..DnsAnswer::with(ResponseCode::NoError) }
    }

    fn node_ttl(&self) -> u32 {
        seconds(&self.settings.node_ttl)
    }

    /// The instances of a service that the answer may have.
    fn served(&self, service: &str, tag: Option<&str>) -> Vec<&'a Arc<Instance>> {
        let selection = Selection { service, tag, port: self.port.as_deref(), rights: self.order.rights.as_deref() };
        let (standings, _) = selection.judge(self.state, self.settings);
        // An instance with an invalid address gets no record, but its name exists.
        let is_kept = |standing: Standing| standing.is_served() || standing == Standing::InvalidAddress;
        standings.into_iter().filter(|(_, standing)| is_kept(*standing)).map(|(instance, _)| instance).collect()
    }

    fn port_of(&self, instance: &Instance) -> Option<u16> {
        instance.service.port_named(self.port.as_deref())
    }

    fn service(&mut self, service: &str, tag: Option<&str>) -> DnsAnswer {
        let mut instances = self.served(service, tag);
        if instances.is_empty() {
            if tag.is_none() && service.starts_with('_') && !self.state.covers(&Topic::Services) {
                return DnsAnswer::without(MissingData::Rows(LookupSubject::Services));
            }
            return self.without_records(self.is_above_service(service, tag));
        }
        self.order.arrange(&mut instances);
        let found = self.instances(&instances, self.settings.service_ttl(service));
        let ordered = instances.len().max(found.ordered);
        // A negative answer contains the state's index, and an aliased name depends on more than these instances.
        let is_own = found.authority.is_empty() && !self.follows;
        let basis = if is_own { AnswerSource::Service(service.into()) } else { AnswerSource::State };
        DnsAnswer { ordered, basis, ..found }
    }

    /// The mesh proxies of a service, and its instances that need none.
    fn connected(&mut self, service: &str) -> DnsAnswer {
        let state = self.state;
        let worst = selection::worst_served(self.settings);
        let mut instances = state.connect_instances(service);
        instances.retain(|instance| instance.status() <= worst && self.order.sees(instance));
        if instances.is_empty() {
            return self.no_such_name();
        }
        self.order.arrange(&mut instances);
        let found = self.instances(&instances, self.settings.service_ttl(service));
        DnsAnswer { ordered: instances.len().max(found.ordered), ..found }
    }

    /// The answer for a prepared query. It depends on several tables, so it is valid for one snapshot only.
    fn query(&mut self, name: &str) -> DnsAnswer {
        let Ok(Some(query)) = self.state.find_query(name) else {
            return self.without_records(self.is_above_query(name));
        };
        let is_for_requester = prepared::depends_on_requester(&query);
        let subject = LookupSubject::Query(name.into(), self.order.requester.filter(|_| is_for_requester));
        let by_server = Lookup { datacenter: SmolStr::default(), subject };
        if needs_server(self.state, &query) {
            return DnsAnswer { is_for_requester, lookup: Some(by_server), ..self.no_such_name() };
        }
        let asked = ExecutionOptions {
            own_node: &self.settings.node_name,
            requester: self.order.requester,
            protection: self.settings.protection,
            rights: self.order.rights.as_deref(),
            ..ExecutionOptions::default()
        };
        let mut instances = prepared::execute(self.state, &query, &asked, &mut self.order.random);
        if self.keeps_order {
            instances.sort_by_key(|instance| instance.service.create_index);
        }
        if instances.is_empty() {
            // Another datacenter may have instances, or the query's own token, which only servers know, may see some.
            let may_see_more = self.order.rights.is_some() && !query.token.0.is_empty();
            let lookup = (query.service.failover.names_others() || may_see_more).then_some(by_server);
            return DnsAnswer { is_for_requester, lookup, ..self.without_records(self.is_above_query(name)) };
        }
        let ttl = prepared::dns_ttl(&query).as_ref().map(seconds);
        let ttl = ttl.unwrap_or_else(|| self.settings.service_ttl(&query.service.service));
        let found = self.instances(&instances, ttl);
        DnsAnswer { ordered: instances.len().max(found.ordered), is_for_requester, ..found }
    }

    fn instances(&mut self, instances: &[&Arc<Instance>], ttl: u32) -> DnsAnswer {
        if self.record_type == RecordType::SRV { self.servers(instances, ttl) } else { self.addresses(instances, ttl) }
    }

    fn addresses(&mut self, instances: &[&Arc<Instance>], ttl: u32) -> DnsAnswer {
        let mut seen = HashSet::new();
        let mut answers = Vec::new();
        let mut alias = None;
        for instance in instances {
            match address::of_instance(instance, self.record_type, self.name) {
                Some(Location::Node(ip) | Location::Address(ip))
                    if records::fits(self.record_type, ip) && seen.insert(ip) =>
                {
                    answers.push(records::address(self.name.clone(), ttl, ip));
                    if answers.len() == self.settings.a_record_limit || answers.len() >= self.order.most {
                        break;
                    }
                }
                Some(Location::Host(name)) => alias = alias.or(Some(name)),
                _ => {}
            }
        }
        // A CNAME excludes other records (RFC 1034, section 3.6.2), so it is returned only if there is no address.
        match alias {
            Some(target) if answers.is_empty() => self.alias(target, ttl),
            _ => self.found(answers, Vec::new()),
        }
    }

    /// Answers with a CNAME record, and with the target's records if the state has them.
    fn alias(&mut self, target: Name, ttl: u32) -> DnsAnswer {
        let mut answer = DnsAnswer::of(vec![records::alias(self.name.clone(), ttl, target.clone())]);
        self.follows = true;
        if self.aliases > 0 && self.record_type != RecordType::CNAME {
            let next = self.find_target(target, self.record_type);
            if let Some(missing) = next.missing {
                return DnsAnswer::without(missing);
            }
            answer.answers.extend(next.answers);
            answer.ordered = next.ordered;
            answer.unresolved = next.unresolved;
        }
        answer
    }

    /// The answer for a target, which counts as unresolved if it needs more than the state.
    fn find_target(&mut self, target: Name, record_type: RecordType) -> DnsAnswer {
        let mut found =
            find(self.state, self.settings, &target, record_type, self.aliases.saturating_sub(1), self.order);
        let needs_query = if found.is_elsewhere {
            may_resolve(self.settings, &target)
        } else {
            self.follows = true;
            found.lookup.is_some()
                || found.missing.is_some()
                || (self.order.has_only_subject && found.answers.is_empty())
        };
        found.unresolved.extend(needs_query.then_some(target));
        found
    }

    fn servers(&mut self, instances: &[&Arc<Instance>], ttl: u32) -> DnsAnswer {
        let mut answers = Vec::new();
        let mut additional = Vec::new();
        let mut seen = HashSet::new();
        let mut targets = HashSet::new();
        let mut nodes = HashSet::new();
        let mut hosts = 0;
        let mut unresolved = Vec::new();
        for instance in instances {
            if answers.len() >= self.order.most {
                break;
            }
            let Some(((target, ip), port)) = self.target(instance).zip(self.port_of(instance)) else { continue };
            if !seen.insert((target.clone(), port)) {
                continue;
            }
            if targets.insert(target.clone()) {
                match ip {
                    Some(ip) => additional.push(records::address(target.clone(), ttl, ip)),
                    None if hosts >= MAX_HOSTS => {}
                    None => {
                        hosts += 1;
                        let host = self.find_target(target.clone(), RecordType::ANY);
                        additional
                            .extend(host.answers.into_iter().filter(|record| record.record_type() != RecordType::TXT));
                        unresolved.extend(host.unresolved);
                    }
                }
            }
            answers.push(records::server(self.name.clone(), ttl, instance, port, target));
            let tell_meta = self.settings.node_meta_txt && nodes.insert(&instance.node.name);
            let named = || records::node_name(&instance.node, self.settings, self.domain);
            if let Some(name) = tell_meta.then(named).flatten() {
                additional.extend(records::meta(&name, ttl, &instance.node));
            }
        }
        DnsAnswer { unresolved, ..self.found(answers, additional) }
    }

    /// The target of an SRV record and its address. The target is the node's name if the instance
    /// uses the node's address, a name derived from the address otherwise, or the instance's host
    /// name, whose address is not known here.
    fn target(&self, instance: &Instance) -> Option<(Name, Option<IpAddr>)> {
        let (of_node, ip) = match address::of_instance(instance, RecordType::SRV, self.name)? {
            Location::Host(host) => return Some((host, None)),
            Location::Node(ip) => (records::node_name(&instance.node, self.settings, self.domain), ip),
            Location::Address(ip) => (None, ip),
        };
        let name = of_node.or_else(|| records::address_name(ip, self.settings, self.domain))?;
        Some((name, Some(ip)))
    }

    fn node(&mut self, name: &str) -> DnsAnswer {
        let node = self.state.node(name).filter(|node| self.order.sees_node(node));
        let Some(node) = node else {
            if !self.order.is_stub && !self.state.covers(&Topic::Nodes) && !name.contains('`') {
                return DnsAnswer::without(MissingData::Rows(LookupSubject::NodesBelow(name.into())));
            }
            return self.without_records(self.is_above_node(name));
        };
        let ttl = self.node_ttl();
        let address = address::of_node(node, self.record_type);
        let mut answer = match address.parse::<IpAddr>() {
            _ if self.record_type == RecordType::TXT => DnsAnswer::with(ResponseCode::NoError),
            Ok(ip) if records::fits(self.record_type, ip) => {
                let answers = vec![records::address(self.name.clone(), ttl, ip)];
                DnsAnswer::of(answers)
            }
            Ok(_) => DnsAnswer::with(ResponseCode::NoError),
            Err(_) => match records::host_name(address) {
                Some(target) => self.alias(target, ttl),
                None => DnsAnswer::with(ResponseCode::NoError),
            },
        };
        if answer.missing.is_some() {
            return answer;
        }
        let meta = records::meta(self.name, ttl, node);
        match self.record_type {
            RecordType::TXT | RecordType::ANY => answer.answers.extend(meta),
            RecordType::A | RecordType::AAAA if self.settings.node_meta_txt => answer.additional.extend(meta),
            _ => {}
        }
        let found = self.found(answer.answers, answer.additional);
        // See `service`.
        let is_own = found.authority.is_empty() && !self.follows;
        let basis = if is_own { AnswerSource::Node(node.name.as_str().into()) } else { AnswerSource::State };
        DnsAnswer { unresolved: answer.unresolved, ordered: answer.ordered, basis, ..found }
    }

    fn address(&self, ip: IpAddr) -> DnsAnswer {
        let fits = records::fits(self.record_type, ip);
        let answers = fits.then(|| records::address(self.name.clone(), self.node_ttl(), ip));
        self.found(answers.into_iter().collect(), Vec::new())
    }

    fn start_of_authority(&mut self) -> DnsAnswer {
        let servers = self.name_servers();
        let answers = vec![records::authority(self.settings, self.domain, self.state.index().0)];
        if servers.answers.is_empty() {
            return self.found(answers, Vec::new());
        }
        DnsAnswer { authority: servers.answers, ordered: servers.ordered, ..self.found(answers, servers.additional) }
    }

    fn name_servers(&mut self) -> DnsAnswer {
        let order = &*self.order;
        let alive = |instance: &&Arc<Instance>| instance.status() != Status::Critical && order.sees(instance);
        let mut servers: Vec<&'a Arc<Instance>> = self.state.instances(SERVER_SERVICE).filter(alive).collect();
        self.order.arrange(&mut servers);
        let ordered = servers.len();
        let ttl = self.node_ttl();
        let mut answers = Vec::new();
        let mut glue = Vec::new();
        let named = servers.into_iter().filter_map(|server| {
            let ip = server.address().parse::<IpAddr>().ok()?;
            Some((records::node_name(&server.node, self.settings, self.domain)?.to_lowercase(), ip))
        });
        for (target, ip) in named.take(MAX_NAME_SERVERS) {
            glue.push(records::address(target.clone(), ttl, ip));
            answers.push(records::name_server(self.domain, ttl, target));
        }
        DnsAnswer { ordered, ..self.found(answers, glue) }
    }
}
