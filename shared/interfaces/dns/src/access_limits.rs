//! Access limits of the DNS interface: the clients' addresses, response rate limiting and recursion. This host itself is not limited.
//!
//! The source address of a UDP query may be forged, which directs the response to a victim. So the responses to each
//! network are limited (`dns_config.response_rate_limit`), as with BIND's response rate limiting. Above the limit,
//! every second query gets a truncated response (TC) that is no longer than the query, and the others get none. A real
//! client then retries over TCP, which is not limited because its source address cannot be forged.

use std::{
    net::IpAddr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Instant,
};

use hickory_proto::{
    op::{Edns, Message, MessageType, ResponseCode},
    rr::rdata::opt::EdnsOption,
};
use lictor_base::network::Network;
use lictor_config::dns::Settings;
use lictor_net::{
    limits::{Buckets, masked},
    sources::{Protection, Stranger},
};
use lictor_telemetry::metrics::ExceededLimit;

use crate::wire::{HEADER_BYTES, TYPE_AND_CLASS_BYTES, question_name_end};

/// Prefix lengths of the networks that share a limit. An attacker can usually forge any address of a network.
const V4_BITS: u32 = 24;
const V6_BITS: u32 = 56;
/// The EDNS option of an extended error, and its code for a client without permission.
const EXTENDED_ERROR: u16 = 15;
const PROHIBITED: u16 = 18;

/// The access limits. See the module documentation.
#[derive(Debug)]
pub(super) struct QueryLimiter {
    buckets: Option<Buckets>,
    /// Whether the last query above the limit got a truncated response.
    has_slipped: AtomicBool,
    networks: Vec<Network>,
}

/// How to handle a UDP query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueryAction {
    Answer,
    /// Send a truncated response, so that the client retries over TCP.
    Truncate,
    Drop,
}

impl QueryLimiter {
    pub fn new(settings: &Settings) -> Self {
        Self {
            buckets: settings.responses.map(Buckets::new),
            has_slipped: AtomicBool::new(false),
            networks: settings.recursion_networks.clone(),
        }
    }

    /// Whether the rate limit can apply to any client of a socket with this address.
    pub fn limits(&self, local: IpAddr) -> bool {
        self.buckets.is_some() && !local.to_canonical().is_loopback()
    }

    /// Decides how to handle a UDP query.
    pub fn datagram(&self, requester: IpAddr, now: Instant) -> QueryAction {
        let Some(buckets) = self.buckets.as_ref().filter(|_| !requester.to_canonical().is_loopback()) else {
            return QueryAction::Answer;
        };
        if buckets.take(&masked(requester, V4_BITS, V6_BITS), now).is_ok() {
            return QueryAction::Answer;
        }
        ExceededLimit::DnsResponses.report(Some(requester));
        if self.has_slipped.fetch_xor(true, Relaxed) { QueryAction::Drop } else { QueryAction::Truncate }
    }

    /// Whether recursion is allowed for this client. A client without an address is on this host.
    pub fn recurses_for(&self, requester: Option<IpAddr>) -> bool {
        requester.is_none_or(|requester| self.networks.iter().any(|network| network.contains(requester)))
    }
}

/// Writes a truncated response that contains only the header and the question. Writes nothing unless the packet has
/// exactly one question with an uncompressed name, which is what all clients send.
pub(super) fn write_truncated(packet: &[u8], answer: &mut Vec<u8>) {
    if let Some(question_end) = question_end(packet) {
        answer.extend_from_slice(&packet[..question_end]);
        // A truncated response (QR, TC) with the query's opcode and RD flag, no error, and no records.
        answer[2] = 0x80 | (packet[2] & 0x79) | 0x02;
        answer[3] = 0;
        answer[6..HEADER_BYTES].fill(0);
    }
}

/// Writes REFUSED for a client whose address gets no answers. With EDNS, it has the reason as an extended error (RFC 8914). That is
/// short, because the address may be forged.
pub(super) fn write_refusal(packet: &[u8], requester: IpAddr, answer: &mut Vec<u8>) {
    Stranger::report(requester, Protection::Unavailable);
    let Ok(query) = Message::from_vec(packet) else { return };
    if query.metadata.message_type == MessageType::Response || query.queries.len() != 1 {
        return;
    }

    let mut response = Message::error_msg(query.metadata.id, query.metadata.op_code, ResponseCode::Refused);
    response.metadata.recursion_desired = query.metadata.recursion_desired;
    response.queries = query.queries;
    if query.edns.is_some() {
        let reason = [&PROHIBITED.to_be_bytes(), &b"public address not in allowed_cidrs"[..]].concat();
        response.edns.insert(Edns::new()).options_mut().insert(EdnsOption::Unknown(EXTENDED_ERROR, reason));
    }
    answer.extend(response.to_vec().unwrap_or_default());
}

/// The end of a packet's only question.
fn question_end(packet: &[u8]) -> Option<usize> {
    let is_question = packet.get(2)? & 0x80 == 0 && packet.get(4..6)? == [0, 1];
    let end = question_name_end(packet)? + TYPE_AND_CLASS_BYTES;
    (is_question && end <= packet.len()).then_some(end)
}

#[cfg(test)]
mod tests {
    use hickory_proto::{
        op::Query,
        rr::{Name, RecordType},
    };
    use lictor_net::limits::Rate;

    use super::*;

    #[test]
    fn a_network_is_answered_so_often_and_then_asked_to_come_by_tcp() {
        let settings = Settings { responses: Rate::per_second(10.0, 10), ..Settings::default() };
        let limiter = QueryLimiter::new(&settings);
        let now = Instant::now();
        let ask = |text: &str| limiter.datagram(text.parse().unwrap(), now);
        let passes: Vec<QueryAction> = (0..14).map(|host| ask(&format!("192.0.2.{host}"))).collect();
        assert_eq!(passes[..10], [QueryAction::Answer; 10]);
        assert_eq!(passes[10..], [QueryAction::Truncate, QueryAction::Drop, QueryAction::Truncate, QueryAction::Drop]);
        assert_eq!(ask("198.51.100.1"), QueryAction::Answer, "another network");
        for _ in 0..100 {
            assert_eq!(
                (ask("127.0.0.1"), ask("::1"), ask("::ffff:127.0.0.1")),
                (QueryAction::Answer, QueryAction::Answer, QueryAction::Answer)
            );
        }
        assert!(limiter.limits([0, 0, 0, 0].into()) && !limiter.limits([127, 0, 0, 1].into()));
        assert!(!QueryLimiter::new(&Settings::default()).limits([0, 0, 0, 0].into()));
    }

    #[test]
    fn truncated_response_repeats_the_question() {
        let mut message = Message::query();
        message.add_query(Query::query(Name::from_ascii("web.service.consul.").unwrap(), RecordType::SRV));
        let packet = message.to_vec().unwrap();
        let mut answer = Vec::new();
        write_truncated(&packet, &mut answer);
        let read = Message::from_vec(&answer).unwrap();
        assert_eq!((read.metadata.message_type, read.metadata.truncation), (MessageType::Response, true));
        assert_eq!((read.queries, read.metadata.id), (message.queries, message.metadata.id));
        assert!(answer.len() <= packet.len());
        for broken in [&packet[..packet.len() - 1], &packet[..12], &answer, &[][..], &[0xff; 600][..]] {
            let mut nothing = Vec::new();
            write_truncated(broken, &mut nothing);
            assert!(nothing.is_empty());
        }
    }
}
