//! Fits a response into the client's limits on records and bytes.
//!
//! Records are removed from the end of the answer section, whose order is random, together with the additional records
//! that only they need. TC is set only if the operator enabled that, or if no record fits. Aliases do not count as such a record: a C library
//! does not follow them.

use std::{collections::HashSet, ops::Range};

use hickory_proto::{
    ProtoError,
    op::{Edns, Metadata, Query},
    rr::{Name, RData, Record, RecordType},
};

use super::{
    answer::DnsAnswer,
    message::{Parts, Written, write},
};

/// The size in bytes of an A record with a compressed name.
const ADDRESS_BYTES: usize = 16;
/// Attempts near the estimate before the search continues by bisection.
const GUESSES: u32 = 3;

/// The limits of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limit {
    /// Number of records in the answer section.
    pub answers: usize,
    /// Size in bytes.
    pub bytes: u16,
}

impl Limit {
    /// An upper bound for the number of address or SRV records in a message: no such
    /// record is shorter than an A record.
    pub fn max_answers(&self) -> usize {
        self.answers.max(1).min(usize::from(self.bytes) / ADDRESS_BYTES)
    }
}

/// The parts of a message other than its records.
#[derive(Debug)]
pub(super) struct Envelope {
    pub metadata: Metadata,
    pub query: Option<Query>,
    pub edns: Option<Edns>,
    pub compress: bool,
    /// Whether to set TC if records of the answer section were removed.
    pub marks_truncation: bool,
}

/// Writes the message within the limits.
///
/// # Errors
/// A record cannot be encoded.
pub(super) fn fit(envelope: &Envelope, answer: &DnsAnswer, limit: Limit) -> Result<Vec<u8>, ProtoError> {
    let is_alias = |record: &&Record| matches!(record.record_type(), RecordType::CNAME | RecordType::DNAME);
    let aliases = answer.answers.iter().take_while(is_alias).count();
    let least = answer.answers.len().min(aliases + 1);
    let most = answer.answers.len().min(limit.answers).max(least);
    let written = match envelope.attempt(answer, most, limit.bytes)? {
        Written::Whole(message) => return Ok(message),
        Written::TooLong { answers } => answers,
    };
    if let Some(message) = largest_fitting(envelope, answer, limit, least..most, written)? {
        return Ok(message);
    }

    let bare = DnsAnswer { additional: Vec::new(), ..answer.clone() };
    match envelope.attempt(&bare, least, limit.bytes)? {
        Written::Whole(message) => Ok(message),
        Written::TooLong { .. } => envelope.without_records(limit.bytes),
    }
}

/// The message with the most answer records that fits, if their number is in `counts`. `written` records have fitted
/// without their additional records.
fn largest_fitting(
    envelope: &Envelope,
    answer: &DnsAnswer,
    limit: Limit,
    counts: Range<usize>,
    written: usize,
) -> Result<Option<Vec<u8>>, ProtoError> {
    // At most `written` records fit, and fewer if they need additional records, which are usually addresses. This
    // estimate needs few attempts, however many answers there are.
    let additional = ADDRESS_BYTES * answer.additional.len() / answer.answers.len().max(1);
    let guess = usize::from(limit.bytes) / (usize::from(limit.bytes) / written.max(1) + additional).max(1);

    let mut fits = counts.start.saturating_sub(1);
    let mut fails = counts.end.min(written + 1);
    let mut best = None;
    let mut next = guess;
    for attempt in 1.. {
        if fits + 1 >= fails {
            break;
        }
        let count = next.clamp(fits + 1, fails - 1);
        match envelope.attempt(answer, count, limit.bytes)? {
            Written::Whole(message) => {
                best = Some(message);
                fits = count;
                next = count + 1;
            }
            Written::TooLong { .. } => {
                fails = count;
                next = count - 1;
            }
        }
        if attempt >= GUESSES {
            next = fits + (fails - fits) / 2;
        }
    }
    Ok(best)
}

impl Envelope {
    /// Writes a message with the first `count` records of the answer section, unless it is too long.
    fn attempt(&self, answer: &DnsAnswer, count: usize, bytes: u16) -> Result<Written, ProtoError> {
        let is_truncated = count < answer.answers.len();
        let answers = &answer.answers[..count];
        let authority = if is_truncated { &[][..] } else { &answer.authority };
        let needed = if is_truncated { targets(answers, &answer.additional) } else { HashSet::new() };
        let additional = answer.additional.iter().filter(|record| !is_truncated || needed.contains(&record.name));
        let mut written = self.write(answers, authority, additional, bytes)?;
        if let Written::Whole(message) = &mut written
            && is_truncated
            && self.marks_truncation
        {
            set_truncated(message);
        }
        Ok(written)
    }

    /// Writes a message without records and with TC set, so that the client retries over TCP.
    fn without_records(&self, bytes: u16) -> Result<Vec<u8>, ProtoError> {
        match self.write(&[], &[], [].iter(), bytes)? {
            Written::Whole(mut message) => {
                set_truncated(&mut message);
                Ok(message)
            }
            Written::TooLong { .. } => Err(ProtoError::MaxBufferSizeExceeded(bytes.into())),
        }
    }

    fn write<'r>(
        &'r self,
        answers: &'r [Record],
        authority: &'r [Record],
        additional: impl Iterator<Item = &'r Record>,
        bytes: u16,
    ) -> Result<Written, ProtoError> {
        let query = self.query.as_ref();
        let edns = self.edns.as_ref();
        write(Parts { metadata: &self.metadata, query, answers, authority, additional, edns }, bytes, self.compress)
    }
}

/// Sets TC: the second bit of the third byte (RFC 1035, section 4.1.1).
fn set_truncated(message: &mut [u8]) {
    if let Some(flags) = message.get_mut(2) {
        *flags |= 0b10;
    }
}

/// The names that the records refer to, also through the aliases among the additional records.
fn targets<'r>(records: &'r [Record], additional: &'r [Record]) -> HashSet<&'r Name> {
    let target = |record: &'r Record| match &record.data {
        RData::SRV(data) => Some(&data.target),
        RData::NS(data) => Some(&data.0),
        _ => None,
    };
    let mut names: HashSet<&Name> = records.iter().filter_map(target).collect();
    for record in additional {
        if let RData::CNAME(alias) = &record.data
            && names.contains(&record.name)
        {
            names.insert(&alias.0);
        }
    }
    names
}
