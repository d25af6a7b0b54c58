//! Converts a query packet to a response packet, using [`answer`](super::answer) for the content.
//!
//! Pure, except for the random order of records. Invalid packets never cause a panic, and the cost is bounded by the
//! packet's size: the counts in the header are not trusted.

use hickory_proto::{
    op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{
        DNSClass, RecordType,
        rdata::opt::{ClientSubnet, EdnsCode, EdnsOption},
    },
    serialize::binary::{BinDecodable, BinDecoder},
};
use lictor_config::dns::Settings;
use lictor_registry::state::State;
use rand::Rng;

use super::{
    answer::{AnswerSource, DnsAnswer, Pending, QueryContext, answer_question, may_resolve},
    follow::Follow,
    recursor::{ForwardedQuery, RecursorAnswer},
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
    /// A query that this agent makes for itself or for an alias: as TCP.
    Internal,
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
    pub source: Option<AnswerSource>,
    /// The number of records in random order.
    pub shuffled_records: usize,
    /// The recursor's cached response from which it was made, if nothing else can change it.
    pub forwarded: Option<RecursorAnswer>,
}

/// A query that needs another server.
#[derive(Debug)]
pub(super) enum Wait {
    /// Local names or recursors answer the whole query.
    Forward(Box<Forward>),
    /// The answer refers to names that need further queries.
    Follow(Box<Follow>),
    /// The snapshot lacks data for the answer.
    Data(Box<PendingQuery>),
}

/// A query that is answered again when its data has arrived.
#[derive(Debug)]
pub(super) struct PendingQuery {
    pub packet: Vec<u8>,
    pub pending: Pending,
    envelope: Envelope,
    /// The answer if the name does not exist.
    answer: DnsAnswer,
    limit: Limit,
}

/// A query for the recursors.
#[derive(Debug)]
pub(super) struct Forward {
    pub upstream_query: ForwardedQuery,
    /// The client's message size limit in bytes.
    pub limit: u16,
    envelope: Envelope,
    /// Whether the name exists whatever the recursors answer, because our domains have a name at or below it.
    exists: bool,
}

/// Answers a packet without recursors: a query that needs one fails, and records that only a recursor has are omitted.
/// Returns `None` if the packet must not be answered, because it is a response itself or shorter than a header.
pub fn answer_packet(
    packet: &[u8],
    transport: Transport,
    state: &State,
    settings: &Settings,
    random: &mut impl Rng,
) -> Option<Vec<u8>> {
    match evaluate_query(packet, transport, state, settings, &mut QueryContext::new(random, None))? {
        Step::Reply(reply) => Some(reply.message),
        Step::Wait(wait) => wait.give_up(),
    }
}

/// As [`answer_packet`], with this context. Also returns queries that need another server.
pub(super) fn evaluate_query(
    packet: &[u8],
    transport: Transport,
    state: &State,
    settings: &Settings,
    context: &mut QueryContext<impl Rng>,
) -> Option<Step> {
    let mut decoder = BinDecoder::new(packet);
    let header = Header::read(&mut decoder).ok()?;
    if header.metadata.message_type == MessageType::Response {
        return None;
    }

    let mut metadata = Metadata::response_from_request(&header.metadata);
    metadata.recursion_available = !settings.recursors.is_empty();
    let mut envelope = Envelope {
        metadata,
        query: None,
        edns: None,
        compress: !settings.disable_compression,
        marks_truncation: settings.enable_truncate,
    };
    if header.metadata.op_code != OpCode::Query {
        return envelope.refuse(ResponseCode::NotImp).map(Reply::uncached);
    }
    let Some((query, edns)) = read(&mut decoder, &header) else {
        return envelope.refuse(ResponseCode::FormErr).map(Reply::uncached);
    };

    let limit = limit(transport, edns.as_ref(), settings);
    context.max_records = limit.max_answers() + 1;
    let subnet = edns.as_ref().and_then(client_subnet);
    context.requester = subnet.map(|subnet| subnet.addr());
    let is_for_address = matches!(query.query_type, RecordType::A | RecordType::AAAA);
    context.is_stub = is_for_address && header.metadata.recursion_desired && edns.is_none();

    let evaluated = match &edns {
        Some(edns) if edns.version() > 0 => Err(ResponseCode::BADVERS),
        _ if !matches!(query.query_class, DNSClass::IN | DNSClass::ANY) => Err(ResponseCode::Refused),
        _ => Ok(answer_question(state, settings, &query.name, query.query_type, context)),
    };
    let is_forwarded = evaluated.as_ref().is_ok_and(|answer| answer.is_elsewhere && may_resolve(settings, &query.name));

    envelope.query = Some(query);
    let is_for_requester = evaluated.as_ref().is_ok_and(|answer| answer.is_for_requester);
    envelope.edns = edns.as_ref().map(|edns| response_edns(edns, subnet.filter(|_| is_for_requester)));

    match evaluated {
        Ok(answer) if is_forwarded => match ForwardedQuery::read(packet, &header.metadata, edns.as_ref()) {
            Some(upstream_query) => {
                let exists = answer.code == ResponseCode::NoError;
                let forward = Forward { upstream_query, limit: limit.bytes, envelope, exists };
                Some(Step::Wait(Wait::Forward(Box::new(forward))))
            }
            None => envelope.refuse(ResponseCode::FormErr).map(Reply::uncached),
        },
        Ok(answer) if !answer.unresolved.is_empty() => envelope.complete(answer, limit),
        Ok(mut answer) => {
            if let Some(pending) = answer.pending.take() {
                let query = PendingQuery { packet: packet.to_vec(), pending, envelope, answer, limit };
                return Some(Step::Wait(Wait::Data(Box::new(query))));
            }

            let message = envelope.send(&answer, limit)?;
            let is_cacheable = matches!(answer.code, ResponseCode::NoError | ResponseCode::NXDomain);
            let source = (is_cacheable && code(&message) == u16::from(answer.code)).then_some(answer.source);
            Some(Step::Reply(Reply { message, source, shuffled_records: answer.shuffled_records, forwarded: None }))
        }
        Err(code) => envelope.refuse(code).map(Reply::uncached),
    }
}

impl Reply {
    pub(super) fn uncached(message: Vec<u8>) -> Step {
        Step::Reply(Self { message, source: None, shuffled_records: 0, forwarded: None })
    }
}

/// The response code in a message's header (RFC 1035, section 4.1.1).
fn code(message: &[u8]) -> u16 {
    message.get(3).map_or(0, |flags| u16::from(flags & 0x0f))
}

impl Wait {
    /// The response if there are no recursors and no other datacenters.
    pub(super) fn give_up(self) -> Option<Vec<u8>> {
        match self {
            Self::Data(query) => query.give_up(),
            Self::Follow(follow) => follow.send(),
            other => other.fail(),
        }
    }

    /// The response if the query cannot wait.
    pub(super) fn fail(self) -> Option<Vec<u8>> {
        match self {
            Self::Forward(forward) => forward.fail(),
            Self::Follow(follow) => follow.fail(),
            Self::Data(query) => query.fail(),
        }
    }
}

impl Forward {
    pub(super) fn query(&self) -> Option<&Query> {
        self.envelope.query.as_ref()
    }

    /// The response for a client without recursion.
    pub(super) fn refuse(mut self) -> Option<Vec<u8>> {
        self.envelope.metadata.recursion_available = false;
        if self.exists {
            self.envelope.metadata.authoritative = true;
            return self.envelope.refuse(ResponseCode::NoError);
        }
        self.envelope.edns = None;
        self.envelope.refuse(ResponseCode::Refused)
    }

    /// Continues with the answer for a local name. As from a recursor, the client gets all records or a truncated response.
    pub(super) fn answer_locally(mut self, mut answer: DnsAnswer) -> Option<Step> {
        if self.exists && answer.code == ResponseCode::NXDomain {
            answer.code = ResponseCode::NoError;
        }
        // An alias of a large service gets a selection of its instances, as the service's own name does.
        self.envelope.marks_truncation |= answer.unresolved.is_empty();
        self.envelope.complete(answer, Limit { answers: usize::MAX, bytes: self.limit })
    }

    /// The response from the cache.
    pub(super) fn answer_with(&self, cached: RecursorAnswer) -> Step {
        let message = self.pass_on(cached.reply(&self.upstream_query, self.limit));
        // The catalog may get a reverse name at any time.
        let is_reverse = self
            .query()
            .and_then(|query| query.name.iter().next_back())
            .is_some_and(|last| last.eq_ignore_ascii_case(b"arpa"));
        Step::Reply(Reply { message, source: None, shuffled_records: 0, forwarded: (!is_reverse).then_some(cached) })
    }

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

impl PendingQuery {
    /// The response if the name does not exist.
    pub(super) fn give_up(self) -> Option<Vec<u8>> {
        self.envelope.send(&self.answer, self.limit)
    }

    /// A SERVFAIL response.
    pub(super) fn fail(self) -> Option<Vec<u8>> {
        self.envelope.refuse(ResponseCode::ServFail)
    }
}

/// Parses the question and the EDNS record. Returns `None` if the message is malformed or
/// does not have exactly one question.
fn read(decoder: &mut BinDecoder<'_>, header: &Header) -> Option<(Query, Option<Edns>)> {
    let counts = &header.counts;
    let operation = header.metadata.op_code;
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

/// The EDNS record of a response. With a `scope`, the answer is valid for that subnet only.
fn response_edns(of_query: &Edns, scope: Option<ClientSubnet>) -> Edns {
    let mut edns = Edns::new();
    // The DO bit is copied (RFC 3225, section 3).
    edns.set_max_payload(QUESTION_BYTES).set_dnssec_ok(of_query.flags().dnssec_ok);
    if let Some(subnet) = scope {
        let scoped = ClientSubnet::new(subnet.addr(), subnet.source_prefix(), subnet.source_prefix());
        edns.options_mut().insert(EdnsOption::Subnet(scoped));
    }
    edns
}

/// The client's subnet, if a resolver has sent it (RFC 7871).
fn client_subnet(edns: &Edns) -> Option<ClientSubnet> {
    match edns.option(EdnsCode::Subnet)? {
        EdnsOption::Subnet(subnet) if subnet.source_prefix() > 0 => Some(*subnet),
        _ => None,
    }
}

fn limit(transport: Transport, edns: Option<&Edns>, settings: &Settings) -> Limit {
    let payload_bytes = edns.map_or(UDP_BYTES, Edns::max_payload).clamp(UDP_BYTES, MAX_UDP_BYTES);
    match transport {
        Transport::Tcp | Transport::Encrypted | Transport::Internal => Limit { answers: usize::MAX, bytes: u16::MAX },
        Transport::Udp if payload_bytes == UDP_BYTES => {
            Limit { answers: settings.udp_answer_limit, bytes: payload_bytes }
        }
        Transport::Udp => Limit { answers: usize::MAX, bytes: payload_bytes },
    }
}

impl Envelope {
    /// The next step for an answer that is not cached.
    fn complete(self, answer: DnsAnswer, limit: Limit) -> Option<Step> {
        if answer.unresolved.is_empty() {
            return self.send(&answer, limit).map(Reply::uncached);
        }
        Some(Step::Wait(Wait::Follow(Box::new(Follow { envelope: self, answer, limit }))))
    }

    pub(super) fn send(mut self, answer: &DnsAnswer, limit: Limit) -> Option<Vec<u8>> {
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
                let question = self.query.as_ref().map_or_default(ToString::to_string);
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
