//! Reads the queries of a connection on which each is preceded by its length. An idle connection has memory for one
//! query, a busy one for many.

use std::{io, mem, time::Duration};

use futures_util::FutureExt;
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::timeout,
};

use super::streams::MESSAGE_TIMEOUT;
use crate::handler::QUESTION_BYTES;

/// The memory of an idle connection, in bytes.
const IDLE_BYTES: usize = 128;
/// Added when queries arrive faster than they are read.
const BUSY_BYTES: usize = 1024;
/// The size of the length.
const LENGTH_BYTES: usize = 2;

/// The queries that have arrived.
pub(super) struct QueryReader<R> {
    from: R,
    bytes: Vec<u8>,
    /// The end of the last returned query.
    start: usize,
}

impl<R: AsyncRead + Unpin> QueryReader<R> {
    pub fn new(from: R) -> Self {
        Self { from, bytes: Vec::with_capacity(IDLE_BYTES), start: 0 }
    }

    /// Waits for the next query.
    ///
    /// # Errors
    /// The connection has ended, nothing arrived for the time `idle`, or the query is too long or incomplete.
    pub async fn next(&mut self, idle: Duration) -> io::Result<&[u8]> {
        let length = loop {
            match self.length() {
                Some(length) => break length,
                None => timeout(idle, self.read()).await??,
            }
        };
        if length > usize::from(QUESTION_BYTES) {
            return Err(io::Error::other(format!("a question of {length} bytes")));
        }
        if !self.has_query() {
            let rest = async {
                while !self.has_query() {
                    self.read().await?;
                }
                io::Result::Ok(())
            };
            timeout(MESSAGE_TIMEOUT, rest).await??;
        }
        let begin = self.start + LENGTH_BYTES;
        self.start = begin + length;
        Ok(&self.bytes[begin..self.start])
    }

    /// Whether the next query has arrived completely.
    pub fn has_query(&self) -> bool {
        self.length().is_some_and(|length| self.bytes.len() >= self.start + LENGTH_BYTES + length)
    }

    /// The length of the next query.
    fn length(&self) -> Option<usize> {
        self.bytes[self.start..].first_chunk().map(|length| usize::from(u16::from_be_bytes(*length)))
    }

    async fn read(&mut self) -> io::Result<()> {
        self.bytes.drain(..mem::take(&mut self.start));
        let mut read = None;
        if self.bytes.is_empty() && self.bytes.capacity() > IDLE_BYTES {
            read = self.from.read_buf(&mut self.bytes).now_or_never();
            if read.is_none() {
                self.bytes = Vec::with_capacity(IDLE_BYTES);
            }
        }
        let read = match read {
            Some(read) => read,
            None => self.from.read_buf(&mut self.bytes).await,
        };
        if read? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if self.bytes.len() == self.bytes.capacity() {
            self.bytes.reserve_exact(BUSY_BYTES);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    const IDLE: Duration = Duration::from_secs(1);

    #[tokio::test]
    async fn queries_arrive_whole_however_they_are_sent() {
        let queries: Vec<Vec<u8>> = (0..40).map(|number| vec![number; usize::from(number) * 12]).collect();
        let mut sent = Vec::new();
        for query in &queries {
            sent.extend_from_slice(&(query.len() as u16).to_be_bytes());
            sent.extend_from_slice(query);
        }
        for piece in [1, 2, 50, 128, 1000, sent.len()] {
            let (mut client, server) = tokio::io::duplex(sent.len());
            let mut received = QueryReader::new(server);
            let pieces = sent.chunks(piece).map(<[u8]>::to_vec).collect::<Vec<_>>();
            let sending = tokio::spawn(async move {
                for piece in pieces {
                    client.write_all(&piece).await.unwrap();
                    tokio::task::yield_now().await;
                }
                client
            });
            for query in &queries {
                assert_eq!(received.next(IDLE).await.unwrap(), query, "pieces of {piece} bytes");
            }
            assert!(!received.has_query());
            let _client = sending.await.unwrap();
            let waiting = timeout(Duration::from_millis(10), received.next(IDLE)).await;
            assert!(waiting.is_err() && received.bytes.capacity() <= IDLE_BYTES, "pieces of {piece} bytes");
        }
    }
}
