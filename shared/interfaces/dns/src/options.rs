//! The EDNS options that depend on the transport.

use hickory_proto::{
    op::{Header, Message, Query},
    rr::{Record, RecordType, rdata::opt::EdnsCode},
    serialize::binary::{BinDecodable, BinDecoder},
};

/// Padded responses have a multiple of this size in bytes (RFC 8467, section 4.1).
const BLOCK_BYTES: usize = 468;
/// The size of an option's code and length.
const OPTION_HEAD_BYTES: usize = 4;
/// The place of the data's length in an EDNS record: after the root name, type, class and TTL.
const LENGTH_AT: usize = 9;

/// Whether a query has this option.
pub(super) fn has(query: &[u8], code: EdnsCode) -> bool {
    Message::from_vec(query).is_ok_and(|query| query.edns.as_ref().is_some_and(|edns| edns.option(code).is_some()))
}

/// Adds padding to a response that ends with an EDNS record, so that its size does not reveal the name (RFC 7830).
pub(super) fn padded(mut response: Vec<u8>) -> Vec<u8> {
    let size = (response.len() + OPTION_HEAD_BYTES).next_multiple_of(BLOCK_BYTES).min(u16::MAX.into());
    let Some(record_start) = last_edns_record(&response) else { return response };
    let Some(padding) = size.checked_sub(response.len() + OPTION_HEAD_BYTES) else { return response };
    let length_at = record_start + LENGTH_AT;
    let Ok(padding) = u16::try_from(padding) else { return response };
    let Ok(data_length) = u16::try_from(size - (length_at + 2)) else { return response };

    response[length_at..length_at + 2].copy_from_slice(&data_length.to_be_bytes());
    response.extend([u16::from(EdnsCode::Padding), padding].into_iter().flat_map(u16::to_be_bytes));
    response.resize(size, 0);
    response
}

/// Where the last record begins, if it is an EDNS record.
fn last_edns_record(message: &[u8]) -> Option<usize> {
    let mut decoder = BinDecoder::new(message);
    let counts = Header::read(&mut decoder).ok()?.counts;
    (0..counts.queries).try_for_each(|_| Query::read(&mut decoder).map(drop)).ok()?;
    let mut last = None;
    for _ in 0..[counts.answers, counts.authorities, counts.additionals].map(usize::from).iter().sum() {
        let start = decoder.index();
        last = (Record::read(&mut decoder).ok()?.record_type() == RecordType::OPT).then_some(start);
    }
    last.filter(|start| message[*start] == 0 && decoder.is_empty())
}
