//! The one lookup behind DNS, HTTP, `lictor.v1`, xDS and the service proxy. An interface builds a [`Question`], and encodes the
//! [`Resolution`]. It gets that in one of three ways:
//!
//! - at once, from a [`Snapshot`]. A stream does that after each change of the view;
//! - after waiting for a copy or a server, from [`Reads::resolve`];
//! - from a [`Subscription`](crate::Subscription) to a service of another datacenter.
//!
//! All of them end in `select`. `names` turns a name into a question. `queries` decides who executes a prepared query, `order` sorts
//! its result, and `failover` asks other datacenters.

mod failover;
pub mod names;
mod order;
pub(crate) mod queries;
mod question;
mod resolution;
pub(crate) mod select;
mod snapshot;
#[cfg(test)]
mod tests;

use lictor_acl::{Credential, Resource, Rights};
use lictor_base::query::encode;
use lictor_net::limits::Claimant;
use lictor_registry::{
    model::Key,
    state::{State, Topic},
};

pub use self::{
    failover::FailoverRequest,
    order::{ASKER, OWN_NODE, forwarded_near},
    question::{Execution, Filter, Question, Target},
    resolution::{Candidate, Known, Missing, Resolution, Standing, Unknown, Unresolved},
    snapshot::{Host, Snapshot},
};
use crate::{Confirmed, Mode, Reads, ViewFault, lookup::ServerRequest, remote::rows::RemoteInstances, verdicts};

/// The origin of a question.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub token: &'a Credential,
    /// The party against whose share the requests to servers count.
    pub claimant: Claimant,
}

impl<'a> Caller<'a> {
    /// This agent, with a token.
    pub fn agent(token: &'a Credential) -> Self {
        Self { token, claimant: Claimant::AGENT }
    }
}

impl Reads {
    /// A state of the view for a caller with these permissions. [`Reads::check_view`] says whether it may answer.
    pub fn snapshot<'a>(&'a self, state: &'a State, rights: &'a Rights, mode: Mode) -> Snapshot<'a> {
        let rights = Some(rights).filter(|rights| !rights.sees_all_instances());
        // The other modes belong to answers that state their age, and leave the judgement to the client.
        let may_miss_names = mode == Mode::Recent && self.may_miss_names(rights);
        Snapshot { state, host: &self.settings.host, rights, may_miss_names }
    }

    /// Answers any question, and waits for what the view lacks. For a mode that needs a leader, call [`Reads::ensure`] first.
    /// The caller sets the time limit.
    pub async fn resolve(&self, question: &Question<'_>, caller: Caller<'_>) -> Resolution {
        let mut known = Box::pin(self.resolve_unlimited(question, caller)).await?;
        if question.execution.is_limited_by_caller {
            self.hide_unreadable(&mut known, caller).await?;
        }
        Ok(known)
    }

    async fn resolve_unlimited(&self, question: &Question<'_>, caller: Caller<'_>) -> Resolution {
        let view = self.check_view(&self.reader.load(), question.mode);
        if question.datacenter.is_some() || view == Err(ViewFault::Withheld) {
            return self.resolve_elsewhere(question, caller).await;
        }
        view?;

        let rights = self.authority.identify_for(caller.token, caller.claimant).await?.rights.clone();
        if let Some(resolution) = self.snapshot(&self.reader.load(), &rights, question.mode).resolve(question) {
            return resolution;
        }
        match &question.target {
            Target::Query(_) => self.resolve_query(question, caller, &rights).await,
            Target::Service(name) if question.wants_proxies => {
                self.resolve_proxies(name, question, caller, &rights).await
            }
            Target::Service(name) => {
                let state = self.backend.copy(&self.reader, &Topic::Service(Key::new(name))).await?;
                self.snapshot(&state, &rights, question.mode).select(question)
            }
        }
    }

    /// Copies the proxies of a service, and the service itself for its native instances. Without a mesh, a server answers.
    async fn resolve_proxies(
        &self,
        name: &str,
        question: &Question<'_>,
        caller: Caller<'_>,
        rights: &Rights,
    ) -> Resolution {
        let proxies = Topic::Proxies(Key::new(name));
        if self.reader.load().can_copy(&proxies) {
            self.backend.copy(&self.reader, &Topic::Service(Key::new(name))).await?;
            let state = self.backend.copy(&self.reader, &proxies).await?;
            if let Some(resolution) = self.snapshot(&state, rights, question.mode).resolve(question) {
                return resolution;
            }
        }
        self.resolve_elsewhere(question, caller).await
    }

    /// Answers without the view: from this node's copy of a remote service, or by a server, which applies the permissions.
    async fn resolve_elsewhere(&self, question: &Question<'_>, caller: Caller<'_>) -> Resolution {
        let Target::Service(name) = &question.target else { return self.ask_for_query(question, None, caller).await };
        let datacenter = question.datacenter.as_deref().unwrap_or_default();
        let copy = self.cached_service(datacenter, name).filter(|_| !question.wants_proxies);
        if let Some(copy) = copy
            && let Some(instances) = copy.read(caller.token, false).await
        {
            return Ok(instances.select(question, None, None));
        }

        let kind = if question.wants_proxies { "connect" } else { "service" };
        let target = format!("/v1/health/{kind}/{}?stale&{}", encode(name), verdicts::PARAMETER);
        let request = ServerRequest::new(target, datacenter, Some((Resource::Service, name)));
        let reply = self.ask_server(request, caller).await;
        if let Some(copy) = copy
            && reply.as_ref().is_err_and(|error| error.is_outage())
        {
            copy.recheck();
        }

        let Some(reply) = reply? else { return Ok(self.missing_there(question, Missing::Datacenter)) };
        let instances = RemoteInstances::decode(&reply, self.translates(datacenter))?;
        Ok(instances.select(question, None, datacenter.is_empty().then_some(&self.settings.host.requester)))
    }

    fn missing_there(&self, question: &Question<'_>, missing: Missing) -> Known {
        let confirmed = Some(Confirmed::now(self.backend.contact()));
        Known { datacenter: question.datacenter.clone(), confirmed, ..Known::missing(missing) }
    }

    async fn hide_unreadable(&self, known: &mut Known, caller: Caller<'_>) -> Result<(), Unresolved> {
        let local = self.authority.identify_for(caller.token, caller.claimant).await?;
        // A local token is unknown in another datacenter, so its rules of this one apply.
        let remote = known.datacenter.as_ref().and_then(|name| self.authority.identify_in(name, true, caller.token));
        let rights = &remote.unwrap_or(local).rights;
        for Candidate { instance, standing } in &mut known.instances {
            if !rights.sees_instance(&instance.node.name, &instance.service.name) {
                *standing = Standing::Hidden;
            }
        }
        Ok(())
    }
}
