//! Converts a query packet to a response packet, using [`answer`](super::answer()) for the content.
//!
//! Pure, except for the random order of records. Invalid packets never cause a panic, and the cost is bounded by the
//! packet's size: the counts in the header are not trusted.

use std::net::IpAddr;

use hickory_proto::{
    op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{
        DNSClass, RecordType,
        rdata::opt::{ClientSubnet, EdnsCode, EdnsOption},
    },
    serialize::binary::{BinDecodable, BinDecoder},
};
use lictor_config::dns::Settings;
use lictor_consul_json::remote::RemoteRows;
use lictor_reads::{Lookup, LookupSubject};
use lictor_registry::state::State;
use rand::Rng;

use super::{
    answer::{AnswerSource, DnsAnswer, Order, answer_in, answer_query},
    partial_view::MissingData,
    recursor::ForwardedQuery,
    truncate::{Envelope, Limit, fit},
};

/// The UDP message size that every client accepts, in bytes (RFC 1035, section 4.2.1).
const UDP_BYTES: u16 = 512;
/// The maximum UDP payload over IPv4, in bytes.
const MAX_UDP_BYTES: u16 = 65_507;
/// The UDP message size that this server accepts, in bytes; announced to clients that use EDNS (RFC 6891).
pub(super) const QUESTION_BYTES: u16 = 4096;

/// The transport of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Transport {
    /// UDP: the client's payload size limits the response.
    Udp,
    /// TCP: the response may have up to 65535 bytes.
    Tcp,
    /// TLS, HTTPS or QUIC: as TCP, with padding on request.
    Encrypted,
}

/// The next step for a packet.
#[derive(Debug)]
pub(super) enum Step {
    /// Send this response.
    Reply(Reply),
    /// Query another server first.
    Wait(Wait),
}

/// A response, with the data that the response cache needs.
#[derive(Debug)]
pub(super) struct Reply {
    pub message: Vec<u8>,
    /// The data it depends on; `None`: do not cache it.
    pub basis: Option<AnswerSource>,
    /// The number of records in random order.
    pub ordered: usize,
}

/// A query that needs another server.
#[derive(Debug)]
pub(super) enum Wait {
    /// Recursors answer the whole query.
    Forward(Box<Forward>),
    /// Recursors resolve the names that the answer refers to.
    Follow(Box<Follow>),
    /// Another datacenter answers.
    RemoteQuery(Box<PendingRemoteQuery>),
    /// The view lacks data for the answer.
    MissingData(Box<IncompleteAnswer>),
}

/// A query that cannot be answered from the view alone.
#[derive(Debug)]
pub(super) struct IncompleteAnswer {
    pub packet: Vec<u8>,
    pub missing: MissingData,
    envelope: Envelope,
}

impl IncompleteAnswer {
    /// A SERVFAIL response.
    pub(super) fn fail(self) -> Option<Vec<u8>> {
        self.envelope.refuse(ResponseCode::ServFail)
    }
}

/// A query for another datacenter.
#[derive(Debug)]
pub(super) struct PendingRemoteQuery {
    pub lookup: Lookup,
    envelope: Envelope,
    /// The answer if the name does not exist there.
    answer: DnsAnswer,
    limit: Limit,
    asker: Option<IpAddr>,
}

/// A query for the recursors.
#[derive(Debug)]
pub(super) struct Forward {
    pub asked: ForwardedQuery,
    /// The client's message size limit in bytes.
    pub limit: u16,
    envelope: Envelope,
    /// Whether the name exists whatever the recursors answer, because our domains have a name at or below it.
    exists: bool,
}

/// An answer that refers to names outside our domains.
#[derive(Debug)]
pub(super) struct Follow {
    envelope: Envelope,
    answer: DnsAnswer,
    limit: Limit,
}

/// Answers a packet without recursors: a query that needs one fails, and records that only a recursor has are omitted.
/// Returns `None` if the packet must not be answered, because it is a response itself or shorter than a header.
#[must_use]
pub fn answer_packet(
    packet: &[u8],
    transport: Transport,
    state: &State,
    settings: &Settings,
    random: &mut impl Rng,
) -> Option<Vec<u8>> {
    match evaluate_query(packet, transport, state, settings, &mut Order::new(random, None))? {
        Step::Reply(reply) => Some(reply.message),
        Step::Wait(wait) => wait.give_up(),
    }
}

/// As [`answer_packet`], with this order of instances. Also returns queries that need another server.
pub(super) fn evaluate_query(
    packet: &[u8],
    transport: Transport,
    state: &State,
    settings: &Settings,
    order: &mut Order<impl Rng>,
) -> Option<Step> {
    let mut decoder = BinDecoder::new(packet);
    let header = Header::read(&mut decoder).ok()?;
    if header.metadata.message_type == MessageType::Response {
        return None;
    }
    let mut metadata = Metadata::response_from_request(&header.metadata);
    metadata.recursion_available = !settings.recursors.is_empty();
    let (compress, mark_cut) = (!settings.disable_compression, settings.enable_truncate);
    let mut envelope = Envelope { metadata, query: None, edns: None, compress, mark_cut };
    if header.metadata.op_code != OpCode::Query {
        return envelope.refuse(ResponseCode::NotImp).map(Reply::once);
    }
    let Some((query, edns)) = read(&mut decoder, &header) else {
        return envelope.refuse(ResponseCode::FormErr).map(Reply::once);
    };
    let limit = limit(transport, edns.as_ref(), settings);
    order.most = limit.most_answers() + 1;
    let subnet = edns.as_ref().and_then(client_subnet);
    order.asker = subnet.map(|subnet| subnet.addr());
    let evaluated = match &edns {
        Some(edns) if edns.version() > 0 => Err(ResponseCode::BADVERS),
        _ if !matches!(query.query_class, DNSClass::IN | DNSClass::ANY) => Err(ResponseCode::Refused),
        _ => Ok(answer_in(state, settings, &query.name, query.query_type, order)),
    };
    envelope.query = Some(query);
    envelope.edns = edns.as_ref().map(|asked| {
        let mut edns = Edns::new();
        // The DO bit is copied (RFC 3225, section 3).
        edns.set_max_payload(QUESTION_BYTES).set_dnssec_ok(asked.flags().dnssec_ok);
        edns
    });
    if let (Some(edns), Some(subnet), Ok(DnsAnswer { is_for_asker: true, .. })) =
        (&mut envelope.edns, subnet, &evaluated)
    {
        let answered = ClientSubnet::new(subnet.addr(), subnet.source_prefix(), subnet.source_prefix());
        edns.options_mut().insert(EdnsOption::Subnet(answered));
    }
    match evaluated {
        Ok(DnsAnswer { missing: Some(missing), .. }) => {
            let incomplete = IncompleteAnswer { packet: packet.to_vec(), missing, envelope };
            Some(Step::Wait(Wait::MissingData(Box::new(incomplete))))
        }
        Ok(answer) if answer.is_elsewhere && envelope.metadata.recursion_available => {
            match ForwardedQuery::read(packet, &header.metadata, edns.as_ref()) {
                Some(asked) => {
                    let exists = answer.code == ResponseCode::NoError;
                    let forward = Forward { asked, limit: limit.bytes, envelope, exists };
                    Some(Step::Wait(Wait::Forward(Box::new(forward))))
                }
                None => envelope.refuse(ResponseCode::FormErr).map(Reply::once),
            }
        }
        Ok(answer) if !answer.outside.is_empty() && envelope.metadata.recursion_available => {
            Some(Step::Wait(Wait::Follow(Box::new(Follow { envelope, answer, limit }))))
        }
        Ok(mut answer) => {
            if let Some(lookup) = answer.lookup.take() {
                let pending = PendingRemoteQuery { lookup, envelope, answer, limit, asker: order.asker };
                return Some(Step::Wait(Wait::RemoteQuery(Box::new(pending))));
            }
            let message = envelope.send(&answer, limit)?;
            let is_certain = matches!(answer.code, ResponseCode::NoError | ResponseCode::NXDomain);
            let basis = (is_certain && code(&message) == u16::from(answer.code)).then_some(answer.basis);
            Some(Step::Reply(Reply { message, basis, ordered: answer.ordered }))
        }
        Err(code) => envelope.refuse(code).map(Reply::once),
    }
}

impl Reply {
    /// A response that must not be cached.
    fn once(message: Vec<u8>) -> Step {
        Step::Reply(Self { message, basis: None, ordered: 0 })
    }
}

/// The response code in a message's header (RFC 1035, section 4.1.1).
fn code(message: &[u8]) -> u16 {
    message.get(3).map_or(0, |flags| u16::from(flags & 0x0f))
}

impl Wait {
    /// The response if no recursor is asked.
    pub(super) fn give_up(self) -> Option<Vec<u8>> {
        match self {
            Self::Forward(forward) => forward.fail(),
            Self::Follow(follow) => follow.finish(&[]),
            Self::RemoteQuery(question) => question.give_up(),
            Self::MissingData(incomplete) => incomplete.fail(),
        }
    }
}

impl Wait {
    /// The response for a client without recursion.
    pub(super) fn refuse(self) -> Option<Vec<u8>> {
        match self {
            Self::Forward(mut forward) => {
                forward.envelope.metadata.recursion_available = false;
                if forward.exists {
                    forward.envelope.metadata.authoritative = true;
                    return forward.envelope.refuse(ResponseCode::NoError);
                }
                forward.envelope.edns = None;
                forward.envelope.refuse(ResponseCode::Refused)
            }
            other => other.give_up(),
        }
    }
}

impl Forward {
    /// Adapts a recursor's response for the client.
    pub(super) fn pass_on(&self, mut message: Vec<u8>) -> Vec<u8> {
        if self.exists && code(&message) == u16::from(ResponseCode::NXDomain) {
            message[3] &= 0xf0;
        }
        message
    }

    /// A SERVFAIL response.
    pub(super) fn fail(self) -> Option<Vec<u8>> {
        self.envelope.refuse(ResponseCode::ServFail)
    }
}

impl PendingRemoteQuery {
    /// The response if the name does not exist.
    pub(super) fn give_up(self) -> Option<Vec<u8>> {
        self.envelope.send(&self.answer, self.limit)
    }

    /// A SERVFAIL response.
    pub(super) fn fail(self) -> Option<Vec<u8>> {
        self.envelope.refuse(ResponseCode::ServFail)
    }

    /// Builds the response from the other datacenter's data. Names in it belong to that datacenter.
    pub(super) fn finish(self, rows: &RemoteRows, settings: &Settings) -> Option<Vec<u8>> {
        let datacenter = if rows.datacenter.is_empty() { &self.lookup.datacenter } else { &rows.datacenter };
        let settings = settings.of_datacenter(datacenter);
        let Some(query) = self.envelope.query.as_ref() else { return self.fail() };
        let mut order = Order::new(rand::rng(), None);
        (order.most, order.asker) = (self.limit.most_answers() + 1, self.asker);
        let answer = match &self.lookup {
            // The queried name contains no datacenter, or a different one.
            Lookup { subject: LookupSubject::Query(name, _), .. } => {
                answer_query(&rows.state, &settings, query, name, &mut order)
            }
            _ => answer_in(&rows.state, &settings, &query.name, query.query_type, &mut order),
        };
        self.envelope.send(&answer, self.limit)
    }
}

impl Follow {
    /// The queries for the recursors. Clients that query SRV or ANY get addresses.
    pub(super) fn questions(&self) -> Vec<ForwardedQuery> {
        let asked = self.envelope.query.as_ref().map_or(RecordType::A, |query| query.query_type);
        let kind = if matches!(asked, RecordType::SRV | RecordType::ANY) { RecordType::A } else { asked };
        self.answer.outside.iter().map(|name| ForwardedQuery::ours(name, kind)).collect()
    }

    /// Adds the recursors' records to the response: after an alias in the answer section, for an
    /// SRV target in the additional section.
    pub(super) fn finish(mut self, evaluated: &[Vec<u8>]) -> Option<Vec<u8>> {
        let is_service = self.envelope.query.as_ref().is_some_and(|query| query.query_type == RecordType::SRV);
        let to = if is_service { &mut self.answer.additional } else { &mut self.answer.answers };
        let messages = evaluated.iter().filter_map(|message| Message::from_vec(message).ok());
        to.extend(messages.flat_map(|message| message.answers).filter(|record| record.dns_class == DNSClass::IN));
        self.envelope.send(&self.answer, self.limit)
    }
}

/// Parses the question and the EDNS record. Returns `None` if the message is malformed or
/// does not have exactly one question.
fn read(decoder: &mut BinDecoder<'_>, header: &Header) -> Option<(Query, Option<Edns>)> {
    let (counts, operation) = (&header.counts, header.metadata.op_code);
    if counts.queries != 1 {
        return None;
    }
    let query = Query::read(decoder).ok()?;
    let mut records =
        |count: u16, additional: bool| Message::read_records(decoder, usize::from(count), additional, operation).ok();
    records(counts.answers, false)?;
    records(counts.authorities, false)?;
    let (_, edns, _) = records(counts.additionals, true)?;
    Some((query, edns))
}

/// The client's subnet, if a resolver has sent it (RFC 7871).
fn client_subnet(edns: &Edns) -> Option<ClientSubnet> {
    match edns.option(EdnsCode::Subnet)? {
        EdnsOption::Subnet(subnet) if subnet.source_prefix() > 0 => Some(*subnet),
        _ => None,
    }
}

fn limit(transport: Transport, edns: Option<&Edns>, settings: &Settings) -> Limit {
    let takes = edns.map_or(UDP_BYTES, Edns::max_payload).clamp(UDP_BYTES, MAX_UDP_BYTES);
    match transport {
        Transport::Tcp | Transport::Encrypted => Limit { answers: usize::MAX, bytes: u16::MAX },
        Transport::Udp if takes == UDP_BYTES => Limit { answers: settings.udp_answer_limit, bytes: takes },
        Transport::Udp => Limit { answers: usize::MAX, bytes: takes },
    }
}

impl Envelope {
    fn send(mut self, answer: &DnsAnswer, limit: Limit) -> Option<Vec<u8>> {
        self.metadata.response_code = answer.code;
        self.metadata.authoritative = answer.authoritative;
        self.metadata.recursion_available |= answer.recursion_available;
        if answer.code == ResponseCode::Refused {
            // Omit EDNS from refusals.
            self.edns = None;
        }
        match fit(&self, answer, limit) {
            Ok(message) => Some(message),
            Err(error) => {
                let question = self.query.as_ref().map(ToString::to_string).unwrap_or_default();
                tracing::warn!(%error, question, "DNS: cannot encode response");
                self.metadata.authoritative = false;
                self.refuse(ResponseCode::ServFail)
            }
        }
    }

    fn refuse(mut self, code: ResponseCode) -> Option<Vec<u8>> {
        self.metadata.response_code = code;
        fit(&self, &DnsAnswer::not_ours(code), Limit { answers: 0, bytes: UDP_BYTES }).ok()
    }
}
