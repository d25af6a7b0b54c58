//! The connections to one recursor, over TCP (RFC 7766) or TLS (RFC 7858). A connection carries one query at a time, so
//! that a slow name delays no other, and is then kept for the next query.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use lictor_config::dns::Recursor;
use lictor_net::outbound::{Outbound, Protocol, Stream, Trust};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, timeout},
};

use super::{question::ForwardedQuery, response::Received};

/// Limit on the idle connections to a recursor.
const IDLE_MAX: usize = 16;
/// A connection that was idle for longer is not used again, because a firewall may have forgotten it.
const IDLE_TIME: Duration = Duration::from_secs(30);

pub(super) struct Connections {
    outbound: Arc<Outbound>,
    /// With the time of their last response, oldest first.
    idle: Mutex<VecDeque<(Box<dyn Stream>, Instant)>>,
    /// Whether the last attempt to connect by TLS has failed.
    is_failing: AtomicBool,
}

impl Connections {
    pub fn new(outbound: Arc<Outbound>) -> Self {
        Self { outbound, idle: Mutex::default(), is_failing: AtomicBool::new(false) }
    }

    /// Sends a query on an idle connection, or else on a new one. Takes at most `limit`.
    pub async fn ask(&self, recursor: &Recursor, asked: &ForwardedQuery, limit: Duration) -> io::Result<Received> {
        // The recursor may have closed an idle connection.
        let attempts = async {
            if let Some(stream) = self.take_idle()
                && let Ok(received) = self.exchange(stream, asked).await
            {
                return Ok(received);
            }
            self.exchange(self.open(recursor).await?, asked).await
        };
        // After a silent connection, the other idle ones are probably lost, too.
        timeout(limit, attempts).await.inspect_err(|_| self.idle.lock().clear())?
    }

    fn take_idle(&self) -> Option<Box<dyn Stream>> {
        let mut idle = self.idle.lock();
        idle.retain(|(_, since)| since.elapsed() < IDLE_TIME);
        idle.pop_back().map(|(stream, _)| stream)
    }

    async fn open(&self, recursor: &Recursor) -> io::Result<Box<dyn Stream>> {
        let Recursor { address, tls_name, .. } = recursor;
        let trust = Trust { name: tls_name.as_deref().unwrap_or_default(), accept_any: false };
        let protocol = tls_name.as_ref().map(|_| Protocol::Any);
        let opened = self.outbound.open(&address.ip().to_string(), address.port(), protocol, trust).await;
        if tls_name.is_some()
            && !self.is_failing.swap(opened.is_err(), Relaxed)
            && let Err(error) = &opened
        {
            tracing::warn!(recursor = %address, %error, "DNS: cannot connect to recursor by TLS");
        }
        opened.map_err(io::Error::other)
    }

    /// Keeps the connection if its response matches the query (RFC 1035, section 4.2.2).
    async fn exchange(&self, mut stream: Box<dyn Stream>, asked: &ForwardedQuery) -> io::Result<Received> {
        let id = rand::random();
        let packet = asked.packet(id);
        let length = u16::try_from(packet.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes()[..], &packet].concat()).await?;
        stream.flush().await?;
        let mut answer = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut answer).await?;
        let received = asked.is_asked_in(id, &answer).then(|| Received::read(answer, asked)).flatten();
        let received = received.ok_or_else(|| io::Error::other("the response does not match the query"))?;
        let mut idle = self.idle.lock();
        if idle.len() == IDLE_MAX {
            idle.pop_front();
        }
        idle.push_back((stream, Instant::now()));
        Ok(received)
    }
}
