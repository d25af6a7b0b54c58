//! Decides who executes a prepared query that one snapshot cannot answer.
//!
//! A server has everything: the query's own token, the coordinates, the mesh proxies and the other datacenters. A sidecar asks one.
//! If none answers, it returns what the caller may read in its view, or else in its copies of other datacenters.
//!
//! Local instances that all have a hint against them come last: they are returned only if the failover finds no trusted one.

use std::{sync::Arc, time::Duration};

use lictor_acl::{Credential, Resource, Rights};
use lictor_backend::BackendError;
use lictor_base::query::encode;
use lictor_consul_json::{remote, translate::translate_of_others};
use lictor_registry::{
    model::{Key, PreparedQuery, Status},
    state::Topic,
};
use tokio::time::timeout;

use super::{
    failover::Servers,
    snapshot::{has_trusted, may_fail_over},
};
use crate::{
    Caller, Candidate, Confirmed, Known, LookupError, Missing, Mode, Question, Reads, Reply, Resolution, Standing,
    Unresolved, forwarded_near, lookup::ServerRequest,
};

/// How long a DNS client waits for a server if the view has a result. The server may have vanished a moment ago.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long the failover may take if the view has doubted instances. A DNS query fails a second later.
const FAILOVER_PATIENCE: Duration = Duration::from_secs(2);
/// Further lookups get the view's result immediately, so that a silent server does not use up the DNS queries that may wait.
pub(crate) const MAX_PATIENT: usize = 256;

impl Reads {
    pub(super) async fn resolve_query(
        &self,
        question: &Question<'_>,
        caller: Caller<'_>,
        rights: &Rights,
    ) -> Resolution {
        let Ok(Some(query)) = self.reader.load().find_query(question.name()) else {
            return Ok(Known::missing(Missing::Query));
        };
        if !self.settings.is_server {
            return self.execute_at_sidecar(&query, question, caller, rights).await;
        }

        let own = match self.own_token(&query) {
            Some(token) => Some(self.authority.identify_for(&token, caller.claimant).await?),
            None => None,
        };
        let rights = own.as_ref().map_or(rights, |own| &own.rights);
        let local = self.snapshot(&self.reader.load(), rights, question.mode).execute(&query, question);
        if has_trusted(&local) || !may_fail_over(&query.service, question) {
            return local;
        }

        let failover = async {
            let Some(reply) = self.fail_over(&query, question, caller).await? else { return Ok(None) };
            Ok(Some(self.executed(reply)?))
        };
        match local {
            Ok(doubted) if doubted.is_doubted => {
                Ok(self.trusted(async { failover.await.ok().flatten() }).await.unwrap_or(doubted))
            }
            _ => failover.await.transpose().unwrap_or(local),
        }
    }

    /// The result of a failover, if it finds a trusted instance in time.
    async fn trusted(&self, failover: impl Future<Output = Option<Known>>) -> Option<Known> {
        let _permit = self.patient_lookups.try_acquire().ok()?;
        timeout(FAILOVER_PATIENCE, failover).await.ok()?.filter(Known::has_trusted)
    }

    /// The query's token, if it has one and access control is on. At a sidecar its secret is `<hidden>`.
    fn own_token(&self, query: &PreparedQuery) -> Option<Credential> {
        (!query.token.0.is_empty() && self.authority.is_enabled()).then(|| Credential::new(&query.token.0))
    }

    async fn execute_at_sidecar(
        &self,
        query: &PreparedQuery,
        question: &Question<'_>,
        caller: Caller<'_>,
        rights: &Rights,
    ) -> Resolution {
        let contact = self.backend.contact();
        let lacks_tables =
            self.snapshot(&self.reader.load(), rights, question.mode).lacks_tables(&query.service, question);
        let needs_server = lacks_tables || self.own_token(query).is_some();
        let prefers_server = needs_server && contact.has_server;
        let ask_server = self.ask_for_query(question, Some(query), caller);

        let local = self.execute_in_view(query, question, rights, prefers_server).await;
        if has_trusted(&local) || (local.is_ok() && !may_fail_over(&query.service, question)) {
            return if prefers_server { self.unless_silent(ask_server, local?, question.mode).await } else { local };
        }
        if local.as_ref().is_err_and(Unresolved::is_outage) {
            return if needs_server { ask_server.await } else { local };
        }

        // The servers are probably unreachable, and the client does not wait long.
        let tries_copies_first = !contact.known_leader && !prefers_server;
        let failover = self.fail_over_at_sidecar(query, question, caller, tries_copies_first);
        match local {
            Ok(doubted) if doubted.is_doubted => {
                Ok(self.trusted(async { failover.await.ok() }).await.unwrap_or(doubted))
            }
            _ => failover.await,
        }
    }

    /// Asks a server, or else the copies of other datacenters.
    async fn fail_over_at_sidecar(
        &self,
        query: &PreparedQuery,
        question: &Question<'_>,
        caller: Caller<'_>,
        tries_copies_first: bool,
    ) -> Resolution {
        if tries_copies_first
            && let Some(reply) = self.fail_over_to_copies(query, question, caller, Servers::NotAsked).await
        {
            return Ok(self.executed(reply)?);
        }

        let answer = self.ask_for_query(question, Some(query), caller).await;
        let servers = match &answer {
            Ok(known) if !known.has_trusted() && known.missing.is_none() => Servers::FoundNone,
            Err(error) if error.is_outage() => Servers::Failed,
            _ => return answer,
        };
        match self.fail_over_to_copies(query, question, caller, servers).await {
            Some(reply) => Ok(self.executed(reply)?),
            None => answer,
        }
    }

    /// The server's result, or else that of the view.
    async fn unless_silent(
        &self,
        ask_server: impl Future<Output = Resolution>,
        local: Known,
        mode: Mode,
    ) -> Resolution {
        let answer = if mode == Mode::Recent {
            let Ok(_permit) = self.patient_lookups.try_acquire() else { return Ok(local) };
            timeout(PATIENCE, ask_server).await.unwrap_or(Err(BackendError::NoServers.into()))
        } else {
            ask_server.await
        };
        match answer {
            Err(error) if error.is_outage() => Ok(local),
            Ok(mut known) if known.datacenter.is_none() => {
                // A server omits the other instances, but the proxy must know which of them are only drained.
                known.instances.extend(local.instances.into_iter().filter(|own| !own.standing.is_served()));
                Ok(known)
            }
            answer => answer,
        }
    }

    /// The local result with the caller's permissions, possibly in another order than at a server.
    async fn execute_in_view(
        &self,
        query: &PreparedQuery,
        question: &Question<'_>,
        rights: &Rights,
        prefers_server: bool,
    ) -> Resolution {
        let mut state = self.reader.load_full();
        let service = &query.service.service;
        if state.is_partial() && (query.service.connect || question.wants_proxies) {
            return Err(BackendError::NoServers.into());
        }
        if !self.snapshot(&state, rights, question.mode).has_rows(service, false) {
            let topic = Topic::Service(Key::new(service));
            if prefers_server {
                // The copy lets the view answer if the servers become unreachable.
                self.reader.request_copy_later(&topic);
                return Err(BackendError::NoServers.into());
            }
            state = self.backend.copy(&self.reader, &topic).await?;
        }

        let known = self.snapshot(&state, rights, question.mode).execute(query, question)?;
        if known.is_empty() && self.own_token(query).is_some() {
            return Err(Unresolved::incomplete(known));
        }
        Ok(known)
    }

    /// Lets a server of the question's datacenter execute it. `query` is the definition, if this node has it.
    pub(super) async fn ask_for_query(
        &self,
        question: &Question<'_>,
        query: Option<&PreparedQuery>,
        caller: Caller<'_>,
    ) -> Resolution {
        let execution = &question.execution;
        let near = query.map_or(&*execution.near, |query| execution.near(&query.service));
        let near = forwarded_near(near, &self.settings.node_name, execution.client);
        let near = near.as_deref().unwrap_or(&execution.near);

        let mut parameters = vec![question.mode.parameter()];
        parameters.extend((!near.is_empty()).then(|| format!("near={}", encode(near))));
        parameters.extend(execution.limit.map(|limit| format!("limit={limit}")));
        parameters.extend((question.worst == Status::Passing).then(|| "passing".into()));
        parameters.extend(question.wants_proxies.then(|| "connect".into()));
        let target = format!("/v1/query/{}/execute?{}", encode(question.name()), parameters.join("&"));

        let datacenter = question.datacenter.as_deref().unwrap_or_default();
        let mut request = ServerRequest::new(target, datacenter, Some((Resource::Query, question.name())));
        request.accepts_any_age = question.mode != Mode::Recent;
        let Some(reply) = self.ask_server(request, caller).await? else {
            return Ok(self.missing_there(question, Missing::Query));
        };
        let mut known = self.executed(reply)?;
        known.is_by_distance =
            known.datacenter.is_none() && query.is_some_and(|own| execution.is_by_distance(&own.service));
        Ok(known)
    }

    /// The result of a query that another node has executed. That node has selected the instances.
    fn executed(&self, mut reply: Reply) -> Result<Known, LookupError> {
        if self.settings.translates_wan {
            reply.body = translate_of_others(reply.body, &self.settings.datacenter);
        }
        let result = remote::execution(&reply.body, |datacenter| self.translates(datacenter))?;
        let candidate = |instance| Candidate { instance: Arc::new(instance), standing: Standing::Served };
        Ok(Known {
            service: result.service,
            datacenter: Some(result.datacenter).filter(|name| !self.is_local(name)),
            confirmed: Some(Confirmed::now(result.contact)),
            dns_ttl: result.dns_ttl,
            is_doubted: result.is_doubted,
            instances: result.instances.into_iter().map(candidate).collect(),
            reply: Some(reply),
            ..Known::default()
        })
    }
}
