//! A query to a recursor, with those parts of the client's packet that affect the response. Pure.

use hickory_proto::{
    op::{Edns, Metadata},
    rr::{Name, RecordType},
};

use crate::wire::{HEADER_BYTES, TYPE_AND_CLASS_BYTES, question_name_end};

/// The UDP payload size announced to recursors, in bytes. Packets of this size are not fragmented on
/// any usual path (DNS flag day 2020).
const PAYLOAD_BYTES: u16 = 1232;
/// The maximum length of an encoded name (RFC 1035, section 2.3.4).
const NAME_BYTES_MAX: usize = 255;

const RD: u16 = 1 << 8;
const AD: u16 = 1 << 5;
const CD: u16 = 1 << 4;
/// DNSSEC OK, in the flags of the EDNS record (RFC 3225).
const DO: u16 = 1 << 15;

/// A client's query, as it is sent to a recursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForwardedQuery {
    /// The ID of the client's message.
    pub(super) id: u16,
    /// Name, type and class, in the client's letter case.
    pub(super) question: Vec<u8>,
    /// RD, AD and CD.
    pub(super) flags: u16,
    /// The flags of the client's EDNS record, if any. EDNS options (client subnet, cookies) are not forwarded.
    edns: Option<u16>,
}

/// The cache key: the query without its ID and letter case.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Key {
    question: Vec<u8>,
    flags: u16,
    edns: Option<u16>,
}

impl ForwardedQuery {
    /// Reads the question from `packet`, whose header and EDNS record are already parsed.
    /// Returns `None` if the name is compressed.
    pub(crate) fn read(packet: &[u8], metadata: &Metadata, edns: Option<&Edns>) -> Option<Self> {
        let end = question_name_end(packet)? + TYPE_AND_CLASS_BYTES;
        let bit = |set: bool, bit: u16| if set { bit } else { 0 };
        Some(Self {
            id: metadata.id,
            question: packet.get(HEADER_BYTES..end)?.to_vec(),
            flags: bit(metadata.recursion_desired, RD)
                | bit(metadata.authentic_data, AD)
                | bit(metadata.checking_disabled, CD),
            edns: edns.map(|edns| bit(edns.flags().dnssec_ok, DO)),
        })
    }

    /// A query of this agent.
    pub(crate) fn ours(name: &Name, record_type: RecordType) -> Self {
        let mut question = Vec::with_capacity(NAME_BYTES_MAX + TYPE_AND_CLASS_BYTES);
        for label in name.iter() {
            // A label of a name has at most 63 bytes.
            question.push(u8::try_from(label.len()).unwrap_or(0));
            question.extend(label);
        }
        question.push(0);
        question.extend(u16::from(record_type).to_be_bytes());
        question.extend(1_u16.to_be_bytes());
        Self { id: 0, question, flags: RD, edns: None }
    }

    pub(super) fn key(&self) -> Key {
        let mut question = self.question.clone();
        let name = question.len() - TYPE_AND_CLASS_BYTES;
        // This does not affect the label lengths, which are below the code of any letter. Type and class are not text.
        question[..name].make_ascii_lowercase();
        Key { question, flags: self.flags, edns: self.edns }
    }

    fn labels(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.question[..];
        std::iter::from_fn(move || {
            let (&length, after) = rest.split_first().filter(|(length, _)| **length > 0)?;
            let label;
            (label, rest) = after.split_at_checked(length.into())?;
            Some(label)
        })
    }

    /// Whether the name is `domain` or below it.
    pub(super) fn is_in(&self, domain: &Name) -> bool {
        let Some(before) = self.labels().count().checked_sub(domain.iter().count()) else { return false };
        self.labels().skip(before).zip(domain.iter()).all(|(label, expected)| label.eq_ignore_ascii_case(expected))
    }

    /// The last two labels of the name, in lower case.
    pub(super) fn site(&self) -> Vec<u8> {
        let before = self.labels().count().saturating_sub(2);
        self.labels().skip(before).flatten().map(u8::to_ascii_lowercase).collect()
    }

    pub(super) fn has_edns(&self) -> bool {
        self.edns.is_some()
    }

    pub(super) fn without_edns(&self) -> Self {
        Self { edns: None, ..self.clone() }
    }

    pub(super) fn desires_recursion(&self) -> bool {
        self.flags & RD != 0
    }

    /// Encodes the message for a recursor.
    pub(crate) fn packet(&self, id: u16) -> Vec<u8> {
        let mut packet = Vec::with_capacity(HEADER_BYTES + self.question.len() + 11);
        let counts = [1, 0, 0, u16::from(self.has_edns())];
        for word in [id, self.flags].into_iter().chain(counts) {
            packet.extend(word.to_be_bytes());
        }
        packet.extend(&self.question);
        if let Some(flags) = self.edns {
            // RFC 6891, section 6.1.2: the root's name, OPT, our payload size, code and version 0, flags, no options.
            packet.push(0);
            for word in [41, PAYLOAD_BYTES, 0, flags, 0] {
                packet.extend(word.to_be_bytes());
            }
        }
        packet
    }

    /// Whether `message` is a response with this ID and this question, in any letter case.
    pub(super) fn matches_response(&self, id: u16, message: &[u8]) -> bool {
        let name = self.question.len() - TYPE_AND_CLASS_BYTES;
        let Some(repeated) = message.get(HEADER_BYTES..HEADER_BYTES + self.question.len()) else { return false };
        // One question, QR set, opcode QUERY.
        message[..2] == id.to_be_bytes()
            && message[2] & 0xf8 == 0x80
            && message[4..6] == [0, 1]
            && repeated[..name].eq_ignore_ascii_case(&self.question[..name])
            && repeated[name..] == self.question[name..]
    }
}

impl Key {
    /// Heap memory in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.question.capacity()
    }
}
