//! Sends a DNS query over UDP like `dig`: with recursion desired and an EDNS payload size of 1232 bytes.

use std::{io, net::SocketAddr, time::Duration};

use hickory_proto::{
    ProtoError,
    op::{Edns, Message, Query, ResponseCode},
    rr::{Name, RData, RecordType},
};
use tokio::{net::UdpSocket, time::timeout};

/// Timeout of a query.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum size of a response in bytes (DNS Flag Day 2020).
const PAYLOAD_BYTES: u16 = 1232;

/// Why a query has no usable response.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    #[error(transparent)]
    Encoding(#[from] ProtoError),
    #[error(transparent)]
    Transport(#[from] io::Error),
    #[error("no response within {} s", RESPONSE_TIMEOUT.as_secs())]
    Timeout,
    #[error("NOERROR without a record")]
    NoRecords,
    #[error("{0}")]
    Code(ResponseCode),
}

/// A client of one server.
pub struct DnsClient {
    socket: UdpSocket,
}

impl DnsClient {
    /// Creates a client. Sends nothing yet.
    pub async fn new(server: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        socket.connect(server).await?;
        Ok(Self { socket })
    }

    /// Sends a query. The response has at least one record.
    pub async fn query(&self, name: &str, kind: RecordType) -> Result<Message, QueryError> {
        let mut question = Message::query();
        let name = Name::from_ascii(name)?;
        question.add_query(Query::query(name, kind));
        question.metadata.recursion_desired = true;
        let mut edns = Edns::new();
        edns.set_max_payload(PAYLOAD_BYTES);
        question.set_edns(edns);
        let bytes = question.to_vec()?;

        let answer = timeout(RESPONSE_TIMEOUT, self.exchange(&bytes, question.metadata.id)).await;
        let answer = answer.map_err(|_| QueryError::Timeout)??;
        match answer.metadata.response_code {
            ResponseCode::NoError if answer.answers.is_empty() => Err(QueryError::NoRecords),
            ResponseCode::NoError => Ok(answer),
            code => Err(QueryError::Code(code)),
        }
    }

    /// Ignores late responses to earlier queries, which have another ID.
    async fn exchange(&self, question: &[u8], id: u16) -> io::Result<Message> {
        self.socket.send(question).await?;
        let mut buffer = vec![0; PAYLOAD_BYTES.into()];
        loop {
            let length = self.socket.recv(&mut buffer).await?;
            let answer = Message::from_vec(&buffer[..length]).map_err(io::Error::other)?;
            if answer.metadata.id == id {
                return Ok(answer);
            }
        }
    }
}

/// The ports of a response's SRV records, sorted.
pub fn srv_ports(answer: &Message) -> Vec<u16> {
    let mut ports: Vec<u16> = answer
        .answers
        .iter()
        .filter_map(|record| match &record.data {
            RData::SRV(service) => Some(service.port),
            _ => None,
        })
        .collect();
    ports.sort_unstable();
    ports
}

/// The records in the format of `dig`: answers, then additional addresses.
pub fn lines(answer: &Message) -> String {
    let records = answer.answers.iter().chain(&answer.additionals);
    let records = records.filter(|record| matches!(record.data, RData::A(_) | RData::SRV(_)));
    records.map(|record| format!("{record}\n")).collect()
}
