//! Sends a DNS query over UDP like `dig`: with recursion desired and an EDNS payload size of 1232 bytes.

use std::{io, net::SocketAddr, time::Duration};

use hickory_proto::{
    op::{Edns, Message, Query, ResponseCode},
    rr::{Name, RData, RecordType},
};
use tokio::{net::UdpSocket, time::timeout};

/// Timeout of a query.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// Maximum size of a response in bytes (DNS Flag Day 2020).
const PAYLOAD_BYTES: u16 = 1232;

/// A client of one server.
pub struct DnsClient {
    socket: UdpSocket,
}

impl DnsClient {
    /// Creates a client. Sends nothing yet.
    ///
    /// # Errors
    /// The socket cannot be created.
    pub async fn new(server: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        socket.connect(server).await?;
        Ok(Self { socket })
    }

    /// Sends a query. The response has at least one record.
    ///
    /// # Errors
    /// No response within [`ANSWER_LIMIT`], an error response, or one without records, as a message.
    pub async fn ask(&self, name: &str, kind: RecordType) -> Result<Message, String> {
        let mut question = Message::query();
        let name = Name::from_ascii(name).map_err(|error| error.to_string())?;
        question.add_query(Query::query(name, kind));
        question.metadata.recursion_desired = true;
        let mut edns = Edns::new();
        edns.set_max_payload(PAYLOAD_BYTES);
        question.set_edns(edns);
        let bytes = question.to_vec().map_err(|error| error.to_string())?;
        let answer = timeout(ANSWER_LIMIT, self.exchange(&bytes, question.metadata.id)).await;
        let answer = answer.map_err(|_| format!("no response within {} s", ANSWER_LIMIT.as_secs()))?;
        let answer = answer.map_err(|error| error.to_string())?;
        match answer.metadata.response_code {
            ResponseCode::NoError if answer.answers.is_empty() => Err("NOERROR without a record".into()),
            ResponseCode::NoError => Ok(answer),
            code => Err(code.to_string()),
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
