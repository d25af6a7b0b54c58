//! The question that a request asks about the instances of a service. `lictor_reads` answers it.

use std::sync::Arc;

use http::HeaderName;
use lictor_acl::{Level, Resource};
use lictor_reads::{Candidate, Filter, Known, Mode, Question, Snapshot, Standing};
use lictor_registry::{
    model::{Key, Status},
    state::{Instance, State, Topic},
};

use crate::{
    Context, Failure,
    answer::Answer,
    params::{Near, NodeMeta, switch},
    read::{Read, Rows},
    route::Request,
};

/// The number of returned instances on vanished nodes.
const PROTECTED: HeaderName = HeaderName::from_static("x-lictor-protected");

/// The parameters that select and order instances.
pub(crate) struct InstanceRequest {
    /// Without `meta` and the filter.
    pub question: Question<'static>,
    pub meta: NodeMeta,
    near: Near,
}

impl InstanceRequest {
    /// Asks for all instances with the requested tags and metadata.
    pub fn of_catalog(context: &Context, request: &Request, wants_proxies: bool) -> Result<Self, Failure> {
        let question = Question {
            wants_proxies,
            tags: request.query.all("tag").map(Into::into).collect(),
            worst: Status::Critical,
            // Clients of Consul's API choose among the instances themselves, and expect all that pass.
            has_policies: false,
            ..Question::service(request.required_parameter("Missing service name")?)
        };
        Ok(Self { question, meta: NodeMeta::parse(&request.query), near: context.near(request) })
    }

    /// As [`Self::of_catalog`], with `?passing`.
    pub fn of_health(context: &Context, request: &Request, wants_proxies: bool) -> Result<Self, Failure> {
        let mut wanted = Self::of_catalog(context, request, wants_proxies)?;
        if switch(&request.query, "passing")? {
            wanted.question.worst = Status::Passing;
        }
        Ok(wanted)
    }

    /// The read, with `?filter=` on rows of this type.
    pub fn read(&self, schema: &'static lictor_filter::Schema) -> Read {
        let name = Key::new(self.question.name());
        let read = Read::about(Topic::Service(name.clone()), schema);
        let read = if self.question.wants_proxies { read.with_topic(Topic::Proxies(name)) } else { read };
        read.depends_on_if(!self.near.is_empty(), Topic::Coordinates)
    }

    /// Answers from a state that has the service. `passes_filter` applies `?filter=`, and `encode` makes the response.
    pub fn answer(
        &self,
        context: &Context,
        (state, rows): (&State, &Rows),
        passes_filter: impl Fn(&Instance) -> bool + Sync,
        encode: impl FnOnce(&Snapshot<'_>, &[&Arc<Instance>]) -> Answer,
    ) -> Answer {
        let passes = |instance: &Instance| self.meta.matches(&instance.node) && passes_filter(instance);
        let snapshot = context.reads.snapshot(state, rows.rights(), Mode::Stale(None));
        let known = match snapshot.select(&Question { filter: Some(Filter(&passes)), ..self.question.clone() }) {
            Ok(known) => known,
            Err(unknown) => return Failure::from(unknown).into(),
        };
        rows.record_visibility(!self.has_hidden(&known, rows));

        let served = self.near.sort(state, known.served().map(|own| &own.instance), |instance| &instance.node.name);
        with_protected(encode(&snapshot, &served), known.standings())
    }

    /// Whether the caller would get more instances with more permissions.
    fn has_hidden(&self, known: &Known, rows: &Rows) -> bool {
        let Question { tags, wants_proxies, .. } = &self.question;
        let is_hidden = |Candidate { instance, standing }: &Candidate| {
            *standing == Standing::Hidden
                && tags.iter().all(|tag| instance.has_tag(tag))
                && self.meta.matches(&instance.node)
        };
        known.candidates().iter().any(is_hidden)
            || (*wants_proxies && !rows.rights().allow(Resource::Service, Level::Read, &known.service))
    }
}

/// Adds the number of protected instances among those of a response.
pub(crate) fn with_protected(answer: Answer, served: impl Iterator<Item = Standing>) -> Answer {
    match served.filter(|standing| *standing == Standing::Protected).count() {
        0 => answer,
        protected => answer.with_header(PROTECTED, protected),
    }
}
