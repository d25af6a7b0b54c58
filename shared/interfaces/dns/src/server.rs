//! Binds the sockets, starts the tasks that serve them, and answers a packet from any of them.
//!
//! `datagrams` serves UDP, `connections` accepts all connections, `streams` serves DNS over TCP and TLS, `https`
//! serves DNS over HTTPS, and `quic` DNS over QUIC.

use std::{
    io::ErrorKind,
    net::{IpAddr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Instant,
};

use futures_util::future::join_all;
use hickory_proto::rr::rdata::opt::EdnsCode;
use lictor_acl::{Authority, Credential, Denial, Rights};
use lictor_base::tasks::Tasks;
use lictor_config::dns::Settings;
use lictor_net::{limits::Claimant, listeners::Listeners, tls::Tls};
use lictor_reads::Reads;
use lictor_registry::{state::State, view::Reader};
use lictor_telemetry::metrics::{DNS_SECONDS, Timer, count_dns, observe_dns};
use lictor_usage::Interface;
use smol_str::SmolStr;
use tokio::net::TcpListener;

use super::{
    Error, LoopFinder,
    access_limits::QueryLimiter,
    answer::Order,
    connections::{self, ConnectionLimits, Protocol},
    datagrams,
    handler::{IncompleteAnswer, PendingRemoteQuery, Step, Transport, Wait, evaluate_query},
    options,
    other_datacenters::{LookupPermit, RemoteLookups},
    quic,
    recursor::Recursors,
};

/// Limit on the pieces of missing data for one answer, such as the targets of aliases.
const MAX_MISSING: usize = 8;
/// Attempts to find a port that is free for both protocols, if the port is 0.
const PORT_ATTEMPTS: usize = 16;

/// Bound sockets, which are not served yet.
#[derive(Debug)]
pub struct Bound {
    sockets: Sockets,
    address: SocketAddr,
}

#[derive(Debug)]
enum Sockets {
    Plain(UdpSocket, TcpListener),
    Encrypted(TcpListener, Protocol),
    Quic(UdpSocket, Arc<Tls>),
}

impl Bound {
    /// The address of the sockets.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Binds UDP and TCP to the same address. Port 0 selects a port that is free for both.
pub async fn bind(address: SocketAddr, listeners: &mut Listeners) -> Result<Bound, Error> {
    let mut attempts = if address.port() == 0 { PORT_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        match bind_both(address, listeners).await {
            Err(Error::Bind { reason, .. }) if attempts > 0 && reason.kind() == ErrorKind::AddrInUse => {}
            bound => return bound,
        }
    }
}

async fn bind_both(address: SocketAddr, listeners: &mut Listeners) -> Result<Bound, Error> {
    let failed =
        |address, protocol| move |reason| Error::Bind { address, protocol, reason, setting: "-dns-port or ports.dns" };
    let tcp = listeners.tcp(address).await.map_err(failed(address, "TCP"))?;
    let address = tcp.local_addr().map_err(failed(address, "TCP"))?;
    let udp = datagrams::bind(address, listeners).await.map_err(failed(address, "UDP"))?;
    Ok(Bound { sockets: Sockets::Plain(udp, tcp), address })
}

/// Binds an address for DNS over TLS (RFC 7858).
pub async fn bind_tls(address: SocketAddr, tls: Arc<Tls>, listeners: &mut Listeners) -> Result<Bound, Error> {
    bind_encrypted(address, Protocol::Tls(tls), "ports.dns_tls", listeners).await
}

/// Binds an address for DNS over HTTPS (RFC 8484).
pub async fn bind_https(address: SocketAddr, tls: Arc<Tls>, listeners: &mut Listeners) -> Result<Bound, Error> {
    bind_encrypted(address, Protocol::Https(tls), "ports.dns_https", listeners).await
}

async fn bind_encrypted(
    address: SocketAddr,
    protocol: Protocol,
    setting: &'static str,
    listeners: &mut Listeners,
) -> Result<Bound, Error> {
    let failed = |reason| Error::Bind { address, protocol: "TCP", reason, setting };
    let tcp = listeners.tcp(address).await.map_err(failed)?;
    let address = tcp.local_addr().map_err(failed)?;
    Ok(Bound { sockets: Sockets::Encrypted(tcp, protocol), address })
}

/// Binds an address for DNS over QUIC (RFC 9250).
pub async fn bind_quic(address: SocketAddr, tls: Arc<Tls>, listeners: &mut Listeners) -> Result<Bound, Error> {
    if !cfg!(feature = "quic") {
        return Err(Error::WithoutQuic);
    }
    let failed = |reason| Error::Bind { address, protocol: "UDP", reason, setting: "ports.dns_quic" };
    let udp = listeners.udp(address).await.map_err(failed)?;
    let address = udp.local_addr().map_err(failed)?;
    Ok(Bound { sockets: Sockets::Quic(udp, tls), address })
}

/// Starts the tasks that answer queries, and returns immediately. If a socket fails, its task ends, which stops
/// the process (see [`Tasks::spawn`]).
pub fn serve(sockets: Vec<Bound>, settings: Settings, reads: Arc<Reads>, tasks: &Tasks) -> LoopFinder {
    let responder = Responder { recursors: Recursors::new(&settings, tasks), ..Responder::new(settings, reads, tasks) };
    let limits = Arc::new(ConnectionLimits::new());
    for bound in sockets {
        responder.serve(bound, &limits, tasks);
    }
    LoopFinder::new(responder.recursors)
}

/// The data shared by the tasks and threads of all sockets.
#[derive(Clone)]
pub(super) struct Responder {
    pub settings: Arc<Settings>,
    pub gate: Arc<QueryLimiter>,
    pub reader: Reader,
    pub reads: Arc<Reads>,
    /// An empty state, used when the view is too old.
    nothing: Arc<State>,
    authority: Arc<Authority>,
    recursors: Option<Arc<Recursors>>,
    lookups: RemoteLookups,
    pub tasks: Tasks,
}

/// A query that waits for another server.
pub(super) struct PendingReply {
    whom: UpstreamServer,
    timer: Timer,
    /// Whether the response gets padding.
    is_padded: bool,
}

/// The server that answers it.
enum UpstreamServer {
    Recursors(Arc<Recursors>, Wait, Transport, Claimant),
    RemoteQuery(LookupPermit, Box<PendingRemoteQuery>, Arc<Settings>, Credential),
    /// A server of this datacenter, for data that this node does not have. With the client's address.
    MissingData(LookupPermit, Box<IncompleteAnswer>, Responder, Transport, Option<IpAddr>),
}

impl PendingReply {
    /// Returns the response, within the time limit.
    pub async fn reply(self) -> Option<Vec<u8>> {
        let Self { whom, timer, is_padded } = self;
        let reply = whom.reply().await.map(|reply| if is_padded { options::padded(reply) } else { reply });
        drop(timer);
        count_dns(reply.as_deref());
        reply
    }
}

impl UpstreamServer {
    async fn reply(self) -> Option<Vec<u8>> {
        match self {
            Self::Recursors(recursors, wait, transport, claimant) => {
                Self::ask(&recursors, wait, transport, claimant).await
            }
            Self::RemoteQuery(asking, question, settings, by) => asking.reply(*question, &settings, by).await,
            Self::MissingData(asking, incomplete, responder, transport, asker) => {
                responder.complete_data(&asking, *incomplete, transport, asker).await
            }
        }
    }

    async fn ask(recursors: &Arc<Recursors>, wait: Wait, transport: Transport, claimant: Claimant) -> Option<Vec<u8>> {
        let Some(_place) = recursors.query_permit(claimant) else { return wait.give_up() };
        match wait {
            Wait::Forward(forward) => match recursors.resolve(&forward.asked, transport, claimant).await {
                Some(kept) => Some(forward.pass_on(kept.reply(&forward.asked, forward.limit))),
                None => forward.fail(),
            },
            Wait::Follow(follow) => {
                let questions = follow.questions();
                let responses = questions.iter().map(async |asked| {
                    let kept = recursors.resolve(asked, transport, claimant).await?;
                    Some(kept.reply(asked, u16::MAX))
                });
                let responses: Vec<Vec<u8>> = join_all(responses).await.into_iter().flatten().collect();
                follow.finish(&responses)
            }
            Wait::RemoteQuery(_) | Wait::MissingData(_) => wait.give_up(),
        }
    }
}

/// The response to a client.
pub(super) enum Outcome {
    /// Ready to send; `None`: send nothing.
    Now(Option<Vec<u8>>),
    /// Another server has to be queried first.
    PendingReply(PendingReply),
}

impl Responder {
    /// Creates a responder without recursors.
    pub fn new(settings: Settings, reads: Arc<Reads>, tasks: &Tasks) -> Self {
        let (lookups, reader, authority) =
            (RemoteLookups::new(reads.clone()), reads.reader.clone(), reads.authority.clone());
        let gate = Arc::new(QueryLimiter::new(&settings));
        let (settings, nothing) = (Arc::new(settings), Arc::default());
        Self { settings, gate, reader, reads, nothing, authority, recursors: None, lookups, tasks: tasks.clone() }
    }

    fn serve(&self, bound: Bound, limits: &Arc<ConnectionLimits>, tasks: &Tasks) {
        let Bound { sockets, address } = bound;
        let (responder, limits) = (self.clone(), limits.clone());
        let (tcp, protocol) = match sockets {
            Sockets::Plain(udp, tcp) => {
                datagrams::serve(udp, address, self, tasks);
                (tcp, Protocol::Tcp)
            }
            Sockets::Encrypted(tcp, protocol) => (tcp, protocol),
            Sockets::Quic(udp, tls) => {
                // `bind_quic` has checked this. The condition lets the linker omit QUIC.
                if cfg!(feature = "quic") {
                    tasks.spawn(
                        "DNS over QUIC",
                        async move { quic::serve(udp, address, &tls, &limits, &responder).await },
                    );
                }
                return;
            }
        };
        tasks.spawn_loop("DNS connections", async move {
            connections::accept_all(&tcp, &protocol, &limits, &responder).await
        });
    }

    /// Answers a packet that came by a connection from `asker`.
    pub fn answer_packet(&self, packet: &[u8], transport: Transport, asker: IpAddr) -> Outcome {
        let began = Instant::now();
        let mut outcome = self.complete_step(self.first_step(packet, transport), transport, || Some(asker));
        if transport == Transport::Encrypted && options::has(packet, EdnsCode::Padding) {
            match &mut outcome {
                Outcome::Now(answer) => *answer = answer.take().map(options::padded),
                Outcome::PendingReply(later) => later.is_padded = true,
            }
        }
        if let Outcome::Now(answer) = &outcome {
            observe_dns(answer.as_deref(), began.elapsed());
            count_dns(answer.as_deref());
        }
        outcome
    }

    /// Whether the view may answer: the servers send it, and the permissions of DNS clients are known.
    pub fn can_use_view(&self) -> bool {
        !self.reader.is_withheld() && (!self.authority.is_enabled() || self.authority.dns_caller().is_some())
    }

    /// Handles a packet without the response cache, and counts its lookup.
    pub fn first_step(&self, packet: &[u8], transport: Transport) -> Option<Step> {
        let (step, service) = self.uncounted_step(packet, transport);
        service.inspect(|service| self.reads.usage.count(service, Interface::Dns, None));
        step
    }

    /// Also returns the service that the packet is about. A view that cannot be used counts as empty. If it is withheld, the
    /// servers are asked.
    fn uncounted_step(&self, packet: &[u8], transport: Transport) -> (Option<Step>, Option<SmolStr>) {
        let (mut order, view) = (Order::new(rand::rng(), None), self.reader.load());
        let state = if self.reads.is_too_old() || !self.can_use_view() {
            order.asks_servers = self.reader.is_withheld();
            &self.nothing
        } else {
            order.rights = self.rights();
            &*view
        };
        (evaluate_query(packet, transport, state, &self.settings, &mut order), order.service)
    }

    /// The response that a client on this host would get by TCP. Nothing is counted.
    pub async fn rehearse(&self, packet: &[u8]) -> Option<Vec<u8>> {
        let (step, _) = self.uncounted_step(packet, Transport::Tcp);
        match self.complete_step(step, Transport::Tcp, || None) {
            Outcome::Now(reply) => reply,
            Outcome::PendingReply(later) => later.whom.reply().await,
        }
    }

    fn evaluate_query(&self, packet: &[u8], transport: Transport, state: &State) -> Option<Step> {
        let mut order = Order::new(rand::rng(), None);
        order.rights = self.rights();
        evaluate_query(packet, transport, state, &self.settings, &mut order)
    }

    /// The permissions of DNS clients; `None`: no restriction. DNS queries carry no
    /// token, so the node's own token applies.
    pub fn rights(&self) -> Option<Arc<Rights>> {
        if !self.authority.is_enabled() {
            return None;
        }
        let caller = self.authority.dns_caller().unwrap_or_else(|| self.authority.nobody());
        (!caller.rights.sees_all_instances()).then(|| caller.rights.clone())
    }

    /// Continues after the first step. A later response is counted when it is complete.
    pub fn complete_step(
        &self,
        step: Option<Step>,
        transport: Transport,
        asker: impl FnOnce() -> Option<IpAddr>,
    ) -> Outcome {
        let wait = match step {
            None => return Outcome::Now(None),
            Some(Step::Reply(reply)) => return Outcome::Now(Some(reply.message)),
            Some(Step::Wait(Wait::RemoteQuery(question))) => return self.query_datacenter(question, asker()),
            Some(Step::Wait(Wait::MissingData(incomplete))) => {
                return self.query_server(incomplete, transport, asker());
            }
            Some(Step::Wait(wait)) => wait,
        };
        let Some(recursors) = &self.recursors else { return Outcome::Now(wait.give_up()) };
        let asker = asker();
        let has_no_recursor = matches!(&wait, Wait::Forward(forward) if !recursors.covers(&forward.asked));
        if has_no_recursor || !self.gate.recurses_for(asker) {
            return Outcome::Now(wait.refuse());
        }
        if let Wait::Forward(forward) = &wait
            && let Some(kept) = recursors.known(&forward.asked)
        {
            return Outcome::Now(Some(forward.pass_on(kept.reply(&forward.asked, forward.limit))));
        }
        let whom = UpstreamServer::Recursors(recursors.clone(), wait, transport, Claimant::client(asker));
        Outcome::PendingReply(PendingReply { whom, timer: DNS_SECONDS.time(), is_padded: false })
    }

    fn query_datacenter(&self, question: Box<PendingRemoteQuery>, asker: Option<IpAddr>) -> Outcome {
        let Some(asking) = self.lookups.query_permit(Claimant::client(asker)) else {
            return Outcome::Now(question.fail());
        };
        let whom =
            UpstreamServer::RemoteQuery(asking, question, self.settings.clone(), self.authority.dns_credential());
        Outcome::PendingReply(PendingReply { whom, timer: DNS_SECONDS.time(), is_padded: false })
    }

    fn query_server(&self, incomplete: Box<IncompleteAnswer>, transport: Transport, asker: Option<IpAddr>) -> Outcome {
        let Some(asking) = self.lookups.query_permit(Claimant::client(asker)) else {
            return Outcome::Now(incomplete.fail());
        };
        let whom = UpstreamServer::MissingData(asking, incomplete, self.clone(), transport, asker);
        Outcome::PendingReply(PendingReply { whom, timer: DNS_SECONDS.time(), is_padded: false })
    }

    /// Gets the missing data and answers again, until nothing is missing.
    async fn complete_data(
        &self,
        asking: &LookupPermit,
        mut incomplete: IncompleteAnswer,
        transport: Transport,
        asker: Option<IpAddr>,
    ) -> Option<Vec<u8>> {
        for _ in 0..MAX_MISSING {
            let missing = incomplete.missing.clone();
            let by = self.authority.dns_credential();
            let Some(state) = missing.get(asking, &by, self.recursors.is_some()).await else { break };
            // Without the permissions, every name would seem not to exist.
            if self.authority.dns_caller().is_none()
                && matches!(self.authority.identify(&by).await, Err(Denial::Unknown(_)))
            {
                break;
            }
            match self.evaluate_query(&incomplete.packet, transport, &state) {
                Some(Step::Wait(Wait::MissingData(next))) => incomplete = *next,
                step => {
                    return match self.complete_step(step, transport, || asker) {
                        Outcome::Now(reply) => reply,
                        Outcome::PendingReply(later) => Box::pin(later.whom.reply()).await,
                    };
                }
            }
        }
        incomplete.fail()
    }
}
