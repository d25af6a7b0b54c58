//! Finds out why a name has an answer or not (`lictor why`).
//!
//! Whether it has one is the result of real queries, which take the path of those from clients. The standing of each instance
//! comes from the same question that an answer asks.

use std::{collections::HashMap, sync::Arc};

use async_trait::async_trait;
use hickory_proto::{
    op::{Message, Query, ResponseCode},
    rr::{Name, RecordType},
};
use lictor_acl::{Credential, Denial, Level, Resource, Rights};
use lictor_base::suggestion::similar;
use lictor_config::dns::{self, Settings};
use lictor_reads::{
    Caller, Candidate, Known, Lookup, LookupSubject, Missing, Mode, Question, Standing, Unknown, Unresolved, ViewFault,
    explanation::{Explainer, Explanation, Finding},
};
use lictor_registry::{
    model::Key,
    state::{Policies, State, Topic},
};
use smol_str::SmolStr;

use super::{
    client::Client,
    destinations::subject_of_host,
    pending::in_time,
    question::{self, Subject, about_instances},
    responder::Responder,
};

/// Creates the explainer of a DNS interface.
pub fn explainer(responder: Arc<Responder>) -> Arc<dyn Explainer> {
    Arc::new(DnsExplainer(responder))
}

struct DnsExplainer(Arc<Responder>);

/// Collects the facts of one explanation.
struct Inquiry<'a> {
    responder: &'a Arc<Responder>,
    settings: &'a Settings,
    /// The caller's token.
    token: &'a Credential,
    rights: &'a Rights,
    facts: Explanation,
}

#[async_trait]
impl Explainer for DnsExplainer {
    async fn explain(&self, text: &str, token: &Credential, rights: &Rights) -> Result<Explanation, Denial> {
        let settings = self.0.interface.settings();
        let facts = Explanation { name: text.into(), only_passing: settings.only_passing, ..Explanation::default() };
        let mut inquiry = Inquiry { responder: &self.0, settings: &settings, token, rights, facts };
        if let Some(name) = inquiry.dns_name(text).await {
            inquiry.examine(&name).await?;
        }
        Ok(inquiry.facts)
    }
}

impl Inquiry<'_> {
    /// The DNS name that a text stands for. Otherwise adds a finding and returns `None`.
    async fn dns_name(&mut self, text: &str) -> Option<Name> {
        let settings = self.settings;
        let domain = settings.domain.to_string();
        let subject = |name: &Name| question::parse(name, settings).subject;
        let as_domain = dns::domain(text).ok();
        // A single label is a service, even if the domain has the same name.
        if text.contains('.') && as_domain.as_ref().is_some_and(|name| subject(name) != Subject::Elsewhere) {
            return as_domain;
        }

        let of_service = dns::domain(&format!("{text}.service.{domain}")).ok().filter(
            |name| matches!(subject(name), Subject::Service { name, tag: None, .. } if name.eq_ignore_ascii_case(text)),
        );
        if of_service.is_none() {
            let may_read = self.rights.allow(Resource::Service, Level::Read, text);
            let known = if may_read { self.resolve(Question::service(text), self.token).await.ok() } else { None };
            self.facts.findings.push(match as_domain {
                _ if known.is_some_and(|known| visible(&known).next().is_some()) => Finding::UnspeakableName,
                Some(_) => Finding::Elsewhere(domain),
                None => Finding::InvalidName,
            });
        }
        of_service
    }

    async fn examine(&mut self, name: &Name) -> Result<(), Denial> {
        let settings = self.settings;
        let rights = self.rights;
        let subject = question::parse(name, settings).subject;
        self.facts.name = name.to_string().trim_end_matches('.').into();

        let (resource, subject_name, datacenter) = match &subject {
            Subject::Service { name, datacenter, .. } | Subject::Connect { name, datacenter } => {
                (Resource::Service, name, datacenter)
            }
            Subject::Node { name, datacenter } => (Resource::Node, name, datacenter),
            Subject::Query { name, datacenter } => (Resource::Query, name, datacenter),
            Subject::Address(_) | Subject::Reverse(_) => {
                // The answer to a reverse name may be any node or service.
                self.require_all_instances()?;
                (self.facts.code, self.facts.has_answer) = self.ask(name).await;
                return Ok(());
            }
            Subject::Parent { .. } | Subject::NoAddress | Subject::Unknown | Subject::Elsewhere => {
                self.facts.findings.push(Finding::NoSuchForm(settings.domain.to_string()));
                return Ok(());
            }
        };
        rights.require(resource, Level::Read, subject_name)?;

        self.facts.datacenter.clone_from(datacenter);
        self.facts.sees_all = self.sees_all(resource, subject_name);
        (self.facts.code, self.facts.has_answer) = self.ask(name).await;
        self.examine_agent(resource, subject_name).await;

        let examined = match (&subject, about_instances(&subject, settings)) {
            (Subject::Service { tag, port, .. }, Some(question)) => {
                self.facts.service = subject_name.clone();
                self.facts.tag = tag.clone();
                self.facts.port = port.clone();
                if let Some(datacenter) = self.facts.datacenter.clone() {
                    self.examine_copy(datacenter, subject_name).await;
                }
                self.service(question).await
            }
            (Subject::Node { .. }, _) => self.node(subject_name).await,
            (Subject::Query { .. }, Some(question)) => {
                self.require_all_instances()?;
                self.examine_failover(&question).await;
                self.query(subject_name)
            }
            _ => self.require_all_instances().map(|()| Err(Finding::Mesh(subject_name.clone())))?,
        };
        let has_state = !self.facts.findings.contains(&Finding::View(ViewFault::Unfilled));
        self.facts.findings.extend(examined.err().filter(|_| has_state));
        if has_state {
            self.examine_proxy(&subject).await;
        }

        // The code would reveal instances that the caller may not see.
        let may_hide = !(self.facts.sees_all && rights.sees_all_instances());
        if !self.facts.has_answer && may_hide && matches!(self.facts.code, "NOERROR" | "NXDOMAIN") {
            self.facts.code = "";
        }
        Ok(())
    }

    /// Whether the caller may read the subject of a name, and every node, in the name's datacenter.
    fn sees_all(&self, resource: Resource, name: &str) -> bool {
        let sees_all = |rights: &Rights| {
            rights.allow(resource, Level::Read, name) && rights.allow_all_below(Resource::Node, Level::Read, "")
        };
        let Some(datacenter) = &self.facts.datacenter else { return sees_all(self.rights) };
        let caller = self.responder.reads.authority.identify_in(datacenter, true, self.token);
        caller.is_some_and(|caller| sees_all(&caller.rights))
    }

    /// For names whose answer is not traced to its instances.
    fn require_all_instances(&self) -> Result<(), Denial> {
        let lacking = [Resource::Service, Resource::Node]
            .into_iter()
            .find(|own| !self.rights.allow_all_below(*own, Level::Read, ""));
        lacking.map_or(Ok(()), |resource| Err(Denial::missing(resource, Level::Read, "")))
    }

    /// The response code, and whether the name has records of any type.
    async fn ask(&self, name: &Name) -> (&'static str, bool) {
        for record_type in [RecordType::A, RecordType::AAAA, RecordType::SRV, RecordType::PTR] {
            let mut query = Message::query();
            query.metadata.recursion_desired = true;
            query.add_query(Query::query(name.clone(), record_type));
            let response = self.responder.resolve(&query.to_vec().unwrap_or_default(), Client::AGENT).await;
            let Some(response) = response.and_then(|response| Message::from_vec(&response).ok()) else {
                return ("SERVFAIL", false);
            };
            match response.metadata.response_code {
                ResponseCode::NoError if response.answers.is_empty() => {}
                ResponseCode::NoError => return ("NOERROR", true),
                ResponseCode::NXDomain => return ("NXDOMAIN", false),
                ResponseCode::Refused => return ("REFUSED", false),
                _ => return ("SERVFAIL", false),
            }
        }
        ("NOERROR", false)
    }

    /// Finds what keeps this agent from answering, whatever the catalog has.
    async fn examine_agent(&mut self, resource: Resource, name: &SmolStr) {
        let reads = &self.responder.reads;
        let findings = &mut self.facts.findings;
        let fault = reads.check_view(&reads.reader.load(), Mode::Recent).err();
        findings.extend(fault.map(Finding::View));
        if fault == Some(ViewFault::Unfilled) {
            return;
        }

        match reads.authority.identify(&reads.authority.dns_credential()).await {
            Err(Denial::NotFound) => findings.push(Finding::UnknownDnsToken),
            // Another datacenter has its own rules, and a query needs no permission.
            Ok(dns) if self.facts.datacenter.is_none() && resource != Resource::Query => {
                let is_denied = !dns.rights.allow(resource, Level::Read, name);
                findings.extend(is_denied.then(|| Finding::DnsTokenLacks(resource.as_str(), name.clone())));
            }
            _ => {}
        }
    }

    /// Finds a copy of another datacenter's service that answers without being updated.
    async fn examine_copy(&mut self, datacenter: SmolStr, service: &str) {
        let reads = &self.responder.reads;
        if let Some(cached) = reads.cached_service(&datacenter, service)
            && let Some(copy) = cached.read(&reads.authority.dns_credential(), false).await
            && !copy.contact().known_leader
        {
            self.facts.findings.push(Finding::StaleCopy(datacenter, copy.contact().age));
        }
    }

    /// Finds out whether a prepared query needs servers that do not answer.
    async fn examine_failover(&mut self, question: &Question<'_>) {
        let reads = &self.responder.reads;
        let token = reads.authority.dns_credential();
        match in_time(reads.resolve(question, Caller::agent(&token))).await {
            Ok(Known { datacenter: Some(datacenter), service, .. }) => self.examine_copy(datacenter, &service).await,
            // A fault of the view has its own finding.
            Err(error) if self.facts.code == "SERVFAIL" && !matches!(error, Unresolved::Unknown(Unknown::View(_))) => {
                self.facts.findings.push(Finding::Unavailable(error.to_string()));
            }
            _ => {}
        }
    }

    /// Adds what keeps the service proxy from calling the name, to the findings about DNS.
    async fn examine_proxy(&mut self, subject: &Subject) {
        let proxy = self.responder.proxy.load_full();
        let findings = &self.facts.findings;
        let service = match (subject, findings.last()) {
            (_, Some(Finding::Unknown(..) | Finding::NoDatacenter(_))) => {
                let leads_here =
                    |host| subject_of_host(host, self.settings).is_some_and(|own| is_same_target(&own, subject));
                let ports = proxy.forwarded().filter(|(_, host)| leads_here(host));
                return self.facts.findings.extend(ports.map(|(address, _)| Finding::ForwardedPort(address)));
            }
            (_, Some(Finding::Query(service))) | (Subject::Service { name: service, .. }, _) => service.clone(),
            _ => return,
        };
        if proxy.ports.is_empty() || proxy.token.is_none() {
            return;
        }

        let authority = &self.responder.reads.authority;
        let caller = match (authority.identify(&proxy.token).await, &self.facts.datacenter) {
            (Err(Denial::NotFound), _) => return self.facts.findings.push(Finding::UnknownProxyToken),
            (Err(_), _) => None,
            (Ok(caller), None) => Some(caller),
            (Ok(_), Some(datacenter)) => authority.identify_in(datacenter, true, &proxy.token),
        };
        let Some(caller) = caller else { return };
        let nodes = self.facts.instances.iter().map(|own| (Resource::Node, own.instance.node.name.as_str()));
        let mut needed = std::iter::once((Resource::Service, service.as_str())).chain(nodes);
        if let Some((resource, name)) =
            needed.find(|(resource, name)| !caller.rights.allow(*resource, Level::Read, name))
        {
            self.facts.findings.push(Finding::ProxyTokenLacks(resource.as_str(), name.into()));
        }
    }

    /// The instances for a token, also from a view that is too old or incomplete.
    async fn resolve(&self, question: Question<'_>, token: &Credential) -> Result<Known, Finding> {
        let question = Question { mode: Mode::Stale(None), ..question };
        match self.responder.reads.resolve(&question, Caller::agent(token)).await {
            Ok(Known { missing: Some(Missing::Datacenter), .. }) => {
                Err(Finding::NoDatacenter(question.datacenter.unwrap_or_default()))
            }
            Ok(known) => Ok(known),
            Err(Unresolved::Unknown(Unknown::Incomplete(known))) => Ok(*known),
            Err(Unresolved::Denied(_)) => Ok(Known::default()),
            Err(unknown) => Err(Finding::Unavailable(unknown.to_string())),
        }
    }

    /// A state with these rows. From a server, it has only what the caller may read.
    async fn rows(&self, subject: LookupSubject) -> Result<Arc<State>, Finding> {
        let datacenter = self.facts.datacenter.clone().unwrap_or_else(|| self.settings.datacenter.clone());
        match self.responder.reads.look_up(&Lookup { datacenter: datacenter.clone(), subject }, self.token).await {
            Ok(rows) => rows.ok_or(Finding::NoDatacenter(datacenter)),
            Err(error) => Err(Finding::Unavailable(error.to_string())),
        }
    }

    fn uses_view(&self) -> bool {
        self.facts.datacenter.is_none() && !self.responder.reads.reader.is_withheld()
    }

    fn sees_any(&self, state: &State, service: &str) -> bool {
        state.instances(service).any(|instance| self.rights.sees_instance(&instance.node.name, service))
    }

    async fn service(&mut self, question: Question<'_>) -> Result<(), Finding> {
        let service = self.facts.service.clone();
        let had_answer = self.facts.has_answer;
        // Until the instances are known, the answer could reveal those that the caller may not see.
        self.facts.has_answer &= self.facts.sees_all;
        let for_caller = self.resolve(question.clone(), self.token).await?;
        let is_readable = |own: &&Candidate| self.rights.sees_instance(&own.instance.node.name, &service);
        let mut instances: Vec<_> = visible(&for_caller).filter(is_readable).cloned().collect();
        if instances.is_empty() {
            let view = self.responder.reads.reader.load_full();
            if self.uses_view() && (view.is_uncertain(&Topic::Service(Key::new(&service))) || view.may_lack_any_name())
            {
                return Err(Finding::Unavailable(Unresolved::incomplete(for_caller).to_string()));
            }
            let all = self.rows(LookupSubject::Services).await.unwrap_or_default();
            let names = all.services().map(|own| own.name.as_str()).filter(|own| self.sees_any(&all, own));
            self.facts.similar = similar(&service, names).into_iter().map(String::from).collect();
            return Err(Finding::Unknown("service", service));
        }

        let for_dns = self.resolve(question, &self.responder.reads.authority.dns_credential()).await?;
        let standings = for_dns.candidates().iter().map(|own| (own.instance.node_and_id(), own.standing));
        let standings: HashMap<_, _> = standings.collect();
        for Candidate { instance, standing } in &mut instances {
            *standing = standings.get(&instance.node_and_id()).copied().unwrap_or(Standing::Hidden);
        }

        self.facts.has_answer = had_answer && instances.iter().any(|own| own.standing.is_served());
        let is_visible = |(key, value): &(&str, SmolStr)| {
            instances.iter().any(|own| own.instance.service.meta.get(*key) == Some(value))
        };
        self.facts.policies = Policies { invalid: for_dns.policies.invalid.filter(is_visible), ..for_dns.policies };
        self.facts.instances = instances;
        Ok(())
    }

    async fn node(&mut self, name: &SmolStr) -> Result<(), Finding> {
        if self.rows(LookupSubject::Node(name.clone())).await?.node(name).is_some() {
            return Ok(());
        }
        if self.uses_view() {
            let state = self.responder.reads.reader.load_full();
            let names = state.nodes().map(|node| node.name.as_str());
            let names = names.filter(|name| self.rights.allow(Resource::Node, Level::Read, name));
            self.facts.similar = similar(name, names).into_iter().map(String::from).collect();
        }
        Err(Finding::Unknown("node", name.clone()))
    }

    fn query(&mut self, name: &SmolStr) -> Result<(), Finding> {
        let state = self.responder.reads.reader.load_full();
        match state.find_query(name) {
            _ if !self.uses_view() => Ok(()),
            Ok(Some(query)) => Err(Finding::Query(query.service.service.clone())),
            _ => {
                let names = state.queries().map(|query| query.name.as_str());
                let names = names.filter(|name| self.rights.allow(Resource::Query, Level::Read, name));
                self.facts.similar = similar(name, names).into_iter().map(String::from).collect();
                Err(Finding::Unknown("prepared query", name.clone()))
            }
        }
    }
}

fn visible(known: &Known) -> impl Iterator<Item = &Candidate> {
    known.candidates().iter().filter(|candidate| candidate.standing != Standing::Hidden)
}

/// Whether two names have the same service or query, whatever their tags and ports.
fn is_same_target(one: &Subject, other: &Subject) -> bool {
    match (one, other) {
        (
            Subject::Service { name, datacenter, .. },
            Subject::Service { name: other_name, datacenter: other_datacenter, .. },
        ) => name.eq_ignore_ascii_case(other_name) && datacenter == other_datacenter,
        _ => one == other,
    }
}
