//! Answers a packet from any socket: immediately if it can, and otherwise after it has asked servers or recursors.

use std::{net::IpAddr, sync::Arc, time::Instant};

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use hickory_proto::rr::rdata::opt::EdnsCode;
use lictor_acl::{Denial, Rights};
use lictor_base::tasks::Tasks;
use lictor_config::service_proxy::ServiceProxy;
use lictor_net::limits::{Capacity, Lease};
use lictor_reads::{Reads, ViewFault};
use lictor_registry::state::State;
use lictor_telemetry::metrics::{DNS_SECONDS, ExceededLimit, count_dns, observe_dns};
use lictor_usage::Interface;

use crate::{
    DnsInterface,
    access_limits::write_refusal,
    answer::QueryContext,
    client::Client,
    freshness::check_view,
    handler::{Step, Transport, Wait, evaluate_query},
    options,
    setup::Setup,
};

/// Limit on the queries of one client that wait for servers. All together get twice as many.
const MAX_LOOKUPS: usize = 512;
/// Limit on the queries of one client that wait for the targets of their answers. All together get twice as many.
const MAX_FOLLOWING: usize = 4096;

/// A DNS interface with a catalog. The tasks and threads of all sockets share it.
pub struct Responder {
    pub(crate) interface: Arc<DnsInterface>,
    pub(crate) reads: Arc<Reads>,
    pub(crate) tasks: Tasks,
    pub(crate) proxy: ArcSwap<ServiceProxy>,
    /// An empty state, used when the view is too old.
    empty_state: State,
    lookups: Capacity,
    following: Capacity,
}

/// The response to a client.
pub(crate) enum Outcome {
    /// Ready to send; `None`: send nothing.
    Now(Option<Vec<u8>>),
    /// Another server has to be queried first.
    PendingReply(PendingReply),
}

/// A query that waits for another server.
pub(crate) struct PendingReply {
    response: BoxFuture<'static, Option<Vec<u8>>>,
    /// Whether the response gets padding.
    is_padded: bool,
}

impl PendingReply {
    /// Returns the response within the time limit, and counts it.
    pub async fn reply(self) -> Option<Vec<u8>> {
        let _timer = DNS_SECONDS.time();
        let reply = self.response.await.map(|reply| if self.is_padded { options::padded(reply) } else { reply });
        count_dns(reply.as_deref());
        reply
    }
}

impl Outcome {
    /// The response, which is not counted.
    fn response(self) -> BoxFuture<'static, Option<Vec<u8>>> {
        match self {
            Self::Now(reply) => Box::pin(std::future::ready(reply)),
            Self::PendingReply(pending) => pending.response,
        }
    }
}

impl Responder {
    pub(crate) fn new(interface: Arc<DnsInterface>, reads: Arc<Reads>, tasks: Tasks) -> Self {
        let capacity = |per_client| Capacity::new(ExceededLimit::DnsQueries, 2 * per_client, per_client);
        Self {
            tasks,
            interface,
            reads,
            proxy: ArcSwap::default(),
            empty_state: State::default(),
            lookups: capacity(MAX_LOOKUPS),
            following: capacity(MAX_FOLLOWING),
        }
    }

    /// Sets the settings of the service proxy that `lictor why` examines.
    pub fn set_proxy(&self, settings: &ServiceProxy) {
        self.proxy.store(Arc::new(settings.clone()));
    }

    /// Answers a packet that came by a connection from `requester`.
    pub(crate) fn answer_packet(self: &Arc<Self>, packet: &[u8], transport: Transport, requester: IpAddr) -> Outcome {
        let began = Instant::now();
        let mut outcome = if self.admits(transport, requester) {
            self.answer(packet, Client::new(transport, Some(requester)))
        } else {
            let mut refusal = Vec::new();
            write_refusal(packet, requester, &mut refusal);
            Outcome::Now(Some(refusal).filter(|refusal| !refusal.is_empty()))
        };
        if transport == Transport::Encrypted && options::has(packet, EdnsCode::Padding) {
            match &mut outcome {
                Outcome::Now(answer) => *answer = answer.take().map(options::padded),
                Outcome::PendingReply(pending) => pending.is_padded = true,
            }
        }
        if let Outcome::Now(answer) = &outcome {
            observe_dns(answer.as_deref(), began.elapsed());
            count_dns(answer.as_deref());
        }
        outcome
    }

    fn admits(&self, transport: Transport, requester: IpAddr) -> bool {
        let settings = &self.interface.setup.load().settings;
        settings.sources.admits(requester) || (transport == Transport::Encrypted && settings.verifies_clients)
    }

    /// Answers a query that did not come from a socket, and so is not in the metrics of questions.
    pub(crate) fn resolve(self: &Arc<Self>, packet: &[u8], client: Client) -> BoxFuture<'static, Option<Vec<u8>>> {
        self.answer(packet, client).response()
    }

    fn answer(self: &Arc<Self>, packet: &[u8], client: Client) -> Outcome {
        let setup = self.interface.setup.load();
        self.complete_step(self.first_step(packet, &setup, client), &setup, client)
    }

    /// The permissions of DNS clients; `None`: no restriction. DNS queries carry no token, so the node's own token applies.
    pub(crate) fn rights(&self) -> Result<Option<Arc<Rights>>, Denial> {
        let authority = &self.reads.authority;
        if !authority.is_enabled() {
            return Ok(None);
        }
        let caller = authority.dns_caller().ok_or(Denial::NotFound)?;
        Ok((!caller.rights.sees_all_instances()).then(|| caller.rights.clone()))
    }

    /// Handles a packet without the response cache, and counts its lookup unless the agent itself asks. A view that cannot be used counts
    /// as empty. If it is withheld, the servers are asked.
    pub(crate) fn first_step(&self, packet: &[u8], setup: &Setup, client: Client) -> Option<Step> {
        let mut context = QueryContext::new(rand::rng(), None);
        let view = self.reads.reader.load();
        let state = match (check_view(&self.reads, &view, &setup.settings), self.rights()) {
            (Ok(()), Ok(rights)) => {
                context.may_miss_names = self.reads.may_miss_names(rights.as_deref());
                context.rights = rights;
                &view
            }
            (fault, _) => {
                context.asks_servers = fault == Err(ViewFault::Withheld);
                &self.empty_state
            }
        };

        let step = evaluate_query(packet, client.transport, state, &setup.settings, &mut context);
        if let Some(service) = context.service.filter(|_| client.address.is_some()) {
            self.reads.usage.count(&service, Interface::Dns, None);
        }
        step
    }

    /// Continues after a step. A query that has to wait fails immediately if its client has too many of them.
    pub(crate) fn complete_step(self: &Arc<Self>, step: Option<Step>, setup: &Arc<Setup>, client: Client) -> Outcome {
        self.complete_advanced(step.and_then(|step| setup.advance(step, client)), setup, client)
    }

    /// Continues after a step that has already passed [`Setup::advance`].
    pub(crate) fn complete_advanced(
        self: &Arc<Self>,
        step: Option<Step>,
        setup: &Arc<Setup>,
        client: Client,
    ) -> Outcome {
        let wait = match step {
            None => return Outcome::Now(None),
            Some(Step::Reply(reply)) => return Outcome::Now(Some(reply.message)),
            Some(Step::Wait(wait)) => wait,
        };
        let Some(permit) = self.permit(&wait, setup, client) else { return Outcome::Now(wait.fail()) };
        let response = Box::pin(self.clone().wait(wait, permit, setup.clone(), client));
        Outcome::PendingReply(PendingReply { response, is_padded: false })
    }

    fn permit(&self, wait: &Wait, setup: &Setup, client: Client) -> Option<Lease> {
        match wait {
            Wait::Forward(forward) => setup.recursors.query_permit(&forward.upstream_query, client.claimant()),
            Wait::Follow(_) => self.following.take(client.claimant(), 1).ok(),
            Wait::Data(_) => self.lookups.take(client.claimant(), 1).ok(),
        }
    }

    async fn wait(self: Arc<Self>, wait: Wait, permit: Lease, setup: Arc<Setup>, client: Client) -> Option<Vec<u8>> {
        let Some(deeper) = client.deeper() else { return wait.fail() };
        // The lookups are boxed, so that forwarded queries need little memory.
        let next = match wait {
            Wait::Forward(forward) => return setup.forward(forward, client).await,
            Wait::Follow(follow) => {
                return follow.resolve(client, |packet, client| self.resolve(&packet, client)).await;
            }
            Wait::Data(query) => Box::pin(self.complete(*query, client.transport, &setup.settings)).await,
        };
        drop(permit);
        self.complete_step(next, &setup, deeper).response().await
    }
}
