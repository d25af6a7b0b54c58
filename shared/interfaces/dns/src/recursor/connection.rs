//! The connection to one recursor, which all queries over TCP, TLS or HTTPS share.
//!
//! A recursor may answer the queries of a connection in order, as dnsmasq does, so slow names hold back all later ones. A query that has
//! waited for some time is therefore sent again:
//!
//! | its connection | the query goes |
//! |---|---|
//! | answers other queries, in their order | to a connection of its own |
//! | answers other queries, in any order | nowhere: its name is slow |
//! | is silent, and has kept the order so far | to a new shared connection, and from there to one of its own |
//! | is silent, and has not kept the order | to a new shared connection, only in case the first one is dead |

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{
    FutureExt, TryFutureExt,
    future::{BoxFuture, select_ok},
};
use lictor_config::dns::Recursor;
use lictor_net::outbound::system_roots;
use lictor_telemetry::log_interval::LogInterval;
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{
    net::TcpStream,
    sync::{Mutex, Notify, OnceCell, Semaphore},
    time::{Instant, sleep, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::either::Either;

use super::{https::HttpsClient, pipeline::Pipeline, question::ForwardedQuery, response::RawResponse};

/// A connection that is idle for longer is closed, because a firewall may forget it.
const IDLE_TIME: Duration = Duration::from_secs(30);
/// Other queries wait for a new connection, also if `recursor_timeout` is long.
const OPEN_LIMIT: Duration = Duration::from_secs(5);
/// The most connections that may break under a query. A recursor may close a connection that is idle or has carried many queries.
const MAX_BROKEN: u8 = 4;
/// A connection without any response for this time is silent. A short `recursor_timeout` lowers it, and a distant recursor raises it.
const PATIENCE: Duration = Duration::from_millis(500);
/// The most silent connections that a query shares with others.
const MAX_SILENT: u8 = 2;
/// The most connections for single queries. dnsmasq serves 20 in all.
const MAX_SINGLE: usize = 12;

pub(super) type Socket = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// Why a query on a connection has no result.
#[derive(Debug)]
pub(super) enum QueryError {
    /// Another connection may work.
    Connection(io::Error),
    /// The recursor has refused the query, or its response is invalid.
    Response(io::Error),
}

impl From<QueryError> for io::Error {
    fn from((QueryError::Connection(error) | QueryError::Response(error)): QueryError) -> Self {
        error
    }
}

/// Connects when it is needed, and again after a failure.
pub(super) struct Connection {
    shared: Mutex<Option<Arc<Established>>>,
    single: Semaphore,
    /// Whether the last attempt to connect by TLS has failed.
    is_failing: AtomicBool,
}

impl Default for Connection {
    fn default() -> Self {
        Self { shared: Mutex::default(), single: Semaphore::new(MAX_SINGLE), is_failing: AtomicBool::new(false) }
    }
}

/// A query, with the numbers of the connections that have failed it so far.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    recursor: &'a Recursor,
    query: &'a ForwardedQuery,
    patience: Duration,
    broken: u8,
    silent: u8,
    /// Whether it waits for its response, however long that takes.
    is_last: bool,
}

/// Why a query may have no response yet.
enum Delay {
    /// No query gets one.
    Silence,
    /// It waits behind others.
    Queue,
}

impl Connection {
    /// Sends a query. Takes at most `limit`.
    pub async fn ask(&self, recursor: &Recursor, query: &ForwardedQuery, limit: Duration) -> io::Result<RawResponse> {
        let first =
            Attempt { recursor, query, patience: PATIENCE.min(limit / 4), broken: 0, silent: 0, is_last: false };
        timeout(limit, self.send(first)).await?
    }

    fn send<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, io::Result<RawResponse>> {
        if attempt.silent < MAX_SILENT { self.send_shared(attempt).boxed() } else { self.send_alone(attempt).boxed() }
    }

    async fn send_shared(&self, attempt: Attempt<'_>) -> io::Result<RawResponse> {
        let established = self.shared(attempt.recursor).await?;
        let is_first = !established.is_used.swap(true, Relaxed);
        let mut response = established.ask(attempt.query).boxed();

        let result = tokio::select! {
            result = &mut response => result,
            delay = established.delay(attempt.patience), if !attempt.is_last => {
                // Nothing holds back the first query of a connection. Any other may still get its response here.
                if !is_first {
                    let repeated = self.repeat(attempt, &established, delay).boxed();
                    return Ok(select_ok([response.err_into().boxed(), repeated]).await?.0);
                }
                response.await
            }
        };

        let broken = attempt.broken + 1;
        match result {
            Err(QueryError::Connection(_)) if broken < MAX_BROKEN => self.send(Attempt { broken, ..attempt }).await,
            result => Ok(result?),
        }
    }

    async fn repeat(&self, attempt: Attempt<'_>, former: &Arc<Established>, delay: Delay) -> io::Result<RawResponse> {
        static REPORTS: LogInterval = LogInterval::seconds(3600);

        if let Delay::Silence = delay {
            return self.send(Attempt { silent: attempt.silent + 1, is_last: former.is_concurrent(), ..attempt }).await;
        }
        if REPORTS.is_over() {
            tracing::info!(recursor = %attempt.recursor.address, "DNS: recursor answers in order; using further connections");
        }
        // The recursor still works on the queries that have moved, so new ones must not queue behind them.
        self.shared.lock().await.take_if(|shared| Arc::ptr_eq(shared, former));
        self.send_alone(attempt).await
    }

    async fn send_alone(&self, attempt: Attempt<'_>) -> io::Result<RawResponse> {
        let _permit = self.single.acquire().await.map_err(io::Error::other)?;
        Ok(Established::open(attempt.recursor).await?.ask(attempt.query).await?)
    }

    async fn shared(&self, recursor: &Recursor) -> io::Result<Arc<Established>> {
        let mut shared = self.shared.lock().await;
        shared.take_if(|established| established.is_unusable.load(Relaxed));
        if let Some(established) = &*shared {
            return Ok(established.clone());
        }

        let opened = Established::open(recursor).await;
        if recursor.tls_name.is_some()
            && !self.is_failing.swap(opened.is_err(), Relaxed)
            && let Err(error) = &opened
        {
            tracing::warn!(recursor = %recursor.address, %error, "DNS: cannot connect to recursor by TLS");
        }
        Ok(shared.insert(Arc::new(opened?)).clone())
    }
}

struct Established {
    protocol: Protocol,
    /// How long it took to open.
    open_time: Duration,
    activity: Arc<Notify>,
    responses: AtomicUsize,
    is_used: AtomicBool,
    /// Whether it is broken, or silent at the moment.
    is_unusable: AtomicBool,
}

enum Protocol {
    Dns(Pipeline),
    Https(HttpsClient),
}

impl Established {
    /// Starts the task of a connection, which ends when that is dropped, closed or idle.
    async fn open(recursor: &Recursor) -> io::Result<Self> {
        let started = Instant::now();
        let (protocol, driver) = timeout(OPEN_LIMIT, connect(recursor)).await??;

        let activity = Arc::new(Notify::new());
        let notified = activity.clone();
        let idle = async move { while timeout(IDLE_TIME, notified.notified()).await.is_ok() {} };
        tokio::spawn(async move {
            tokio::select! {
                () = driver => {}
                () = idle => {}
            }
        });
        Ok(Self {
            protocol,
            open_time: started.elapsed(),
            activity,
            responses: AtomicUsize::new(0),
            is_used: AtomicBool::new(false),
            is_unusable: AtomicBool::new(false),
        })
    }

    async fn ask(&self, query: &ForwardedQuery) -> Result<RawResponse, QueryError> {
        self.activity.notify_one();
        let result = match &self.protocol {
            Protocol::Dns(pipeline) => pipeline.ask(query).await,
            Protocol::Https(client) => client.ask(query).await,
        };
        self.responses.fetch_add(1, Relaxed);
        self.is_unusable.store(matches!(result, Err(QueryError::Connection(_))), Relaxed);
        result
    }

    /// Whether the recursor is known to work on several queries at once.
    fn is_concurrent(&self) -> bool {
        match &self.protocol {
            Protocol::Dns(pipeline) => pipeline.has_changed_order(),
            Protocol::Https(_) => true,
        }
    }

    /// Returns when a query may be held back. After a silence, further queries avoid the connection until a response arrives.
    async fn delay(&self, patience: Duration) -> Delay {
        // Opening takes at least one round trip.
        let patience = patience + self.open_time.min(2 * patience);
        loop {
            let responses = self.responses.load(Relaxed);
            sleep(patience).await;
            if self.responses.load(Relaxed) == responses {
                self.is_unusable.store(true, Relaxed);
                return Delay::Silence;
            } else if !self.is_concurrent() {
                return Delay::Queue;
            }
        }
    }
}

async fn connect(recursor: &Recursor) -> io::Result<(Protocol, BoxFuture<'static, ()>)> {
    let pipeline = |socket| {
        let (pipeline, driver) = Pipeline::new(socket, recursor.address);
        Ok((Protocol::Dns(pipeline), driver))
    };
    let socket = TcpStream::connect(recursor.destination()?).await?;
    socket.set_nodelay(true)?;
    let Some(host) = &recursor.tls_name else { return pipeline(Either::Left(socket)) };

    let mut tls = tls_config().await.map_err(io::Error::other)?.clone();
    if recursor.https_path.is_some() {
        tls.alpn_protocols = vec![b"h2".to_vec()];
    }
    let name = ServerName::try_from(host.to_string()).map_err(io::Error::other)?;
    let socket = Either::Right(Box::new(TlsConnector::from(Arc::new(tls)).connect(name, socket).await?));
    let Some(path) = &recursor.https_path else { return pipeline(socket) };

    let authority = match recursor.address.port() {
        443 => host.to_string(),
        port => format!("{host}:{port}"),
    };
    let (client, driver) = HttpsClient::new(socket, &authority, path).await?;
    Ok((Protocol::Https(client), driver))
}

/// Verifies certificates with the system's CAs.
async fn tls_config() -> Result<&'static ClientConfig, rustls::Error> {
    static CONFIG: OnceCell<ClientConfig> = OnceCell::const_new();

    let build = || async {
        let builder = ClientConfig::builder_with_provider(lictor_net::tls::provider());
        let roots = system_roots().await.map_err(|error| rustls::Error::General(error.to_string()))?;
        let builder = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots);
        Ok(builder.with_no_client_auth())
    };
    CONFIG.get_or_try_init(build).await
}
