//! The server's end of a connection.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt, stream::FuturesUnordered};
use lictor_base::error_phrases::NO_SUCH_METHOD;
use lictor_proto::connection::ConnectInfo;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::sleep,
};
use tokio_util::codec::Framed;
use tonic::{Code, transport::server::Connected};

use super::{HELLO, WELCOME, codec, frame, parse};
use crate::raft::network::{Method, service::Server};

/// The most requests of one connection in progress. Raft sends a few at a time.
const MAX_REQUESTS: usize = 64;
/// A connection without requests is closed after this time, because its peer may have disappeared. A leader sends
/// heartbeats much more often, and other peers connect again.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// Whether a connection with this first byte uses the protocol.
pub fn is_direct(first: u8) -> bool {
    first == HELLO[0]
}

/// Answers the requests of other servers.
#[derive(Clone)]
pub struct DirectService {
    pub(in crate::raft::network) server: Arc<Server>,
}

impl DirectService {
    /// Serves a connection until the peer closes it.
    ///
    /// # Errors
    /// The connection has failed, or the peer has violated the protocol.
    pub async fn serve(
        &self,
        mut connection: impl AsyncRead + AsyncWrite + Connected<ConnectInfo = ConnectInfo> + Unpin,
    ) -> io::Result<()> {
        let peer = connection.connect_info();
        let mut hello = [0; HELLO.len()];
        connection.read_exact(&mut hello).await?;
        if hello != HELLO {
            return Err(io::ErrorKind::InvalidData.into());
        }
        connection.write_all(&WELCOME).await?;
        connection.flush().await?;
        let mut frames = Framed::new(connection, codec());
        let mut responses = FuturesUnordered::new();
        loop {
            tokio::select! {
                // A fixed order lets a simulation repeat its run.
                biased;
                Some(response) = responses.next() => frames.send(response).await?,
                request = frames.next(), if responses.len() < MAX_REQUESTS => match request {
                    None => return Ok(()),
                    Some(request) => {
                        let (number, method, body) = parse(request?).ok_or(io::ErrorKind::InvalidData)?;
                        responses.push(self.answer(number, method, body, &peer));
                    }
                },
                () = sleep(IDLE_LIMIT), if responses.is_empty() => return Ok(()),
            }
        }
    }

    async fn answer(&self, number: u32, method: u8, body: Bytes, peer: &ConnectInfo) -> Bytes {
        let Some(method) = Method::ALL.into_iter().find(|known| *known as u8 == method) else {
            return frame(number, Code::Unimplemented as u8, NO_SUCH_METHOD.as_str().as_bytes());
        };
        match self.server.answer(method, &body, Some(peer)).await {
            Ok(body) => frame(number, Code::Ok as u8, &body),
            Err(status) => frame(number, status.code() as u8, status.message().as_bytes()),
        }
    }
}
