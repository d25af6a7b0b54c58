//! Encodes messages and compresses all names (RFC 1035, section 4.1.4).
//!
//! The encoder of `hickory-proto` remembers 64 names and compresses at most 120, so repeated names would make long
//! responses several times larger. It still encodes the record types that Lictor does not create itself.

use std::collections::HashMap;

use hickory_proto::{
    ProtoError,
    op::{Edns, Header, HeaderCounts, Metadata, Query},
    rr::{
        Name, RData, Record,
        rdata::{CNAME, NS, PTR},
    },
    serialize::binary::{BinEncodable, BinEncoder, NameEncoding},
};

use crate::wire::HEADER_BYTES;

/// The highest offset that a pointer can hold.
const MAX_POINTER: usize = 0x3fff;
/// The two highest bits of a pointer.
const POINTER: u16 = 0xc000;

pub(super) struct Parts<'r, I> {
    pub metadata: &'r Metadata,
    pub query: Option<&'r Query>,
    pub answers: &'r [Record],
    pub authority: &'r [Record],
    pub additional: I,
    pub edns: Option<&'r Edns>,
}

/// The result of writing a message.
pub(super) enum Written {
    Whole(Vec<u8>),
    /// The message exceeds its limit; this many records of the answer section fit.
    TooLong {
        answers: usize,
    },
}

/// Writes a message of at most `limit` bytes.
///
/// # Errors
/// A record has no wire format.
pub(super) fn write<'r>(
    parts: Parts<'r, impl Iterator<Item = &'r Record>>,
    limit: u16,
    compress: bool,
) -> Result<Written, ProtoError> {
    let names = compress.then(HashMap::new);
    let mut writer = Writer { message: Vec::with_capacity(512), limit: limit.into(), names };
    writer.message.resize(HEADER_BYTES, 0);
    let mut counts = HeaderCounts::default();
    if let Some(query) = parts.query {
        writer.name(&query.name, true);
        writer.number(query.query_type.into());
        writer.number(query.query_class.into());
        counts.queries = 1;
    }

    let sections: [(&mut u16, &mut dyn Iterator<Item = &'r Record>); 3] = [
        (&mut counts.answers, &mut parts.answers.iter()),
        (&mut counts.authorities, &mut parts.authority.iter()),
        (&mut counts.additionals, &mut { parts.additional }),
    ];
    let mut fits = true;
    for (count, records) in sections {
        for record in records {
            writer.record(record)?;
            fits = writer.fits();
            if !fits {
                break;
            }
            *count += 1;
        }
        if !fits {
            break;
        }
    }

    if let Some(edns) = parts.edns.filter(|_| fits) {
        let mut edns = edns.clone();
        edns.set_rcode_high(parts.metadata.response_code.high());
        writer.uncompressed(&Record::from(&edns))?;
        fits = writer.fits();
        counts.additionals += 1;
    }
    if !fits {
        return Ok(Written::TooLong { answers: counts.answers.into() });
    }

    let header = Header { metadata: *parts.metadata, counts }.to_bytes()?;
    writer.message[..HEADER_BYTES].copy_from_slice(&header);
    Ok(Written::Whole(writer.message))
}

struct Writer<'r> {
    message: Vec<u8>,
    limit: usize,
    /// Offsets of names, by their first label and the offset of the remaining labels (0 for the root). `None`: names
    /// are written in full.
    names: Option<HashMap<(u16, &'r [u8]), u16>>,
}

impl<'r> Writer<'r> {
    fn fits(&self) -> bool {
        self.message.len() <= self.limit
    }

    fn number(&mut self, number: u16) {
        self.message.extend(number.to_be_bytes());
    }

    /// Writes a name. With `may_point`, its longest known suffix is replaced with a pointer.
    fn name(&mut self, name: &'r Name, may_point: bool) {
        let mut suffix_labels = 0;
        let mut suffix_offset = 0;
        if let Some(names) = &self.names {
            for label in name.iter().rev() {
                let Some(offset) = names.get(&(suffix_offset, label)) else { break };
                suffix_labels += 1;
                suffix_offset = *offset;
            }
        }

        let new = name.iter().len() - suffix_labels;
        let start = self.message.len();
        let written = if may_point { new } else { name.iter().len() };
        for label in name.iter().take(written) {
            // A label has at most 63 bytes.
            self.message.push(u8::try_from(label.len()).unwrap_or_default());
            self.message.extend(label);
        }
        if may_point && suffix_labels > 0 {
            self.number(POINTER | suffix_offset);
        } else {
            self.message.push(0);
        }

        let Some(names) = &mut self.names else { return };
        let mut offset = start + name.iter().take(new).map(|label| 1 + label.len()).sum::<usize>();
        for label in name.iter().take(new).rev() {
            offset -= 1 + label.len();
            let Some(offset) = u16::try_from(offset).ok().filter(|offset| usize::from(*offset) <= MAX_POINTER) else {
                break;
            };
            names.insert((suffix_offset, label), offset);
            suffix_offset = offset;
        }
    }

    fn record(&mut self, record: &'r Record) -> Result<(), ProtoError> {
        self.name(&record.name, true);
        self.number(record.record_type().into());
        self.number(record.dns_class.into());
        self.message.extend(record.ttl.to_be_bytes());
        let start = self.message.len() + 2;
        self.number(0);
        self.data(&record.data)?;
        let length = u16::try_from(self.message.len() - start).map_err(|_| ProtoError::Message("record too long"))?;
        self.message[start - 2..start].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    fn data(&mut self, data: &'r RData) -> Result<(), ProtoError> {
        match data {
            RData::A(ip) => self.message.extend(ip.octets()),
            RData::AAAA(ip) => self.message.extend(ip.octets()),
            RData::CNAME(CNAME(name)) | RData::NS(NS(name)) | RData::PTR(PTR(name)) => self.name(name, true),
            RData::SOA(soa) => {
                self.name(&soa.mname, true);
                self.name(&soa.rname, true);
                self.message.extend(soa.serial.to_be_bytes());
                for time in [soa.refresh, soa.retry, soa.expire] {
                    self.message.extend(time.to_be_bytes());
                }
                self.message.extend(soa.minimum.to_be_bytes());
            }
            RData::SRV(srv) => {
                for number in [srv.priority, srv.weight, srv.port] {
                    self.number(number);
                }
                // RFC 2782: the target is not compressed. Later names may point to it.
                self.name(&srv.target, false);
            }
            data => self.uncompressed(data)?,
        }
        Ok(())
    }

    /// Writes record data that has no names to compress.
    fn uncompressed(&mut self, data: &impl BinEncodable) -> Result<(), ProtoError> {
        let mut bytes = Vec::new();
        let mut encoder = BinEncoder::new(&mut bytes);
        encoder.set_name_encoding(NameEncoding::Uncompressed);
        data.emit(&mut encoder)?;
        self.message.extend(bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::{
        op::{Message, MessageType, OpCode},
        rr::{
            RecordType,
            rdata::{A, MX, SOA, SRV, TXT},
        },
    };

    use super::*;

    fn name(text: &str) -> Name {
        Name::from_ascii(text).unwrap()
    }

    fn record(owner: &str, data: RData) -> Record {
        Record::from_rdata(name(owner), 7, data)
    }

    /// Writes a message with a question for `web.example.` and reads it back.
    fn written(answers: &[Record], compress: bool) -> (Message, usize) {
        let metadata = Message::new(1, MessageType::Response, OpCode::Query).metadata;
        let query = Query::query(name("web.example."), RecordType::A);
        let parts = Parts {
            metadata: &metadata,
            query: Some(&query),
            answers,
            authority: &[],
            additional: [].iter(),
            edns: None,
        };
        let Written::Whole(message) = write(parts, u16::MAX, compress).unwrap() else { panic!("cut") };
        let read = Message::from_vec(&message).unwrap();
        assert_eq!((read.queries.len(), read.queries[0].name.to_string().as_str()), (1, "web.example."));
        (read, message.len())
    }

    #[test]
    fn names_point_to_what_was_written_before() {
        // In addition to the header, the question (17 bytes) and the fixed 10 bytes of each record.
        let table: [(&str, RData, usize); 9] = [
            ("web.example.", RData::A(A([10, 0, 0, 1].into())), 2 + 4),
            ("a.web.example.", RData::A(A([10, 0, 0, 1].into())), 4 + 4),
            ("WEB.example.", RData::A(A([10, 0, 0, 1].into())), 6 + 4),
            ("web.example.", RData::CNAME(CNAME(name("b.example."))), 2 + 4),
            ("web.example.", RData::CNAME(CNAME(name("example.web."))), 2 + 13),
            ("web.example.", RData::SRV(SRV::new(1, 1, 80, name("b.example."))), 2 + 6 + 11),
            ("web.example.", RData::MX(MX::new(1, name("b.example."))), 2 + 2 + 11),
            ("example.", RData::TXT(TXT::try_new([&b"a=b"[..], b""].into_iter()).unwrap()), 2 + 5),
            (
                "example.",
                RData::SOA(SOA::new(name("ns.example."), name("x.ns.example."), 1, 2, 3, 4, 5)),
                2 + 5 + 4 + 20,
            ),
        ];
        for (owner, data, bytes) in table {
            let answers = [record(owner, data)];
            let (read, length) = written(&answers, true);
            assert!(read.answers[0].name.eq_case(&answers[0].name));
            assert_eq!(
                (&read.answers[..], length - 12 - 17 - 10),
                (&answers[..], bytes),
                "{owner} {}",
                answers[0].data
            );
            assert_eq!(written(&answers, false).0.answers, answers);
        }
    }

    #[test]
    fn names_far_behind_are_written_out_and_read_back() {
        let target = |number: u32| format!("host-{number}.node.dc1.example.");
        let server = |number| record("web.example.", RData::SRV(SRV::new(1, 1, 80, name(&target(number)))));
        let address = |number| record(&target(number), RData::A(A(number.into())));
        let answers: Vec<Record> = (0..700).map(server).chain((0..700).map(address)).collect();
        let (read, length) = written(&answers, true);
        assert_eq!(read.answers, answers);
        assert!(length > 2 * MAX_POINTER, "{length}");
    }
}
