//! The types of records, and the conversion of their data.

use hickory_proto::{
    rr::{Name, RData, RecordType, rdata::NULL},
    serialize::binary::{BinDecoder, Restrict},
};

use super::{
    Problem,
    fields::Field::{self, *},
    words::{Word, Words},
};

/// The names, numbers and fields. A type without fields can be served only from the generic form (RFC 3597, section 5).
const TYPES: &[(&str, u16, &[Field])] = &[
    ("A", 1, &[Ipv4]),
    ("NS", 2, &[Domain]),
    ("MD", 3, &[Domain]),
    ("MF", 4, &[Domain]),
    ("CNAME", 5, &[Domain]),
    ("SOA", 6, &[Domain, Domain, U32, Seconds, Seconds, Seconds, Seconds]),
    ("MB", 7, &[Domain]),
    ("MG", 8, &[Domain]),
    ("MR", 9, &[Domain]),
    ("NULL", 10, &[]),
    ("WKS", 11, &[]),
    ("PTR", 12, &[Domain]),
    ("HINFO", 13, &[Text, Text]),
    ("MINFO", 14, &[Domain, Domain]),
    ("MX", 15, &[U16, Domain]),
    ("TXT", 16, &[Texts]),
    ("RP", 17, &[Domain, Domain]),
    ("AFSDB", 18, &[U16, Domain]),
    ("X25", 19, &[Text]),
    ("ISDN", 20, &[Texts]),
    ("RT", 21, &[U16, Domain]),
    ("NSAP", 22, &[]),
    ("NSAP-PTR", 23, &[Domain]),
    ("SIG", 24, &[]),
    ("KEY", 25, &[U16, U8, Algorithm, Base64]),
    ("PX", 26, &[U16, Domain, Domain]),
    ("GPOS", 27, &[Text, Text, Text]),
    ("AAAA", 28, &[Ipv6]),
    ("LOC", 29, &[Location]),
    ("NXT", 30, &[]),
    ("EID", 31, &[Hex]),
    ("NIMLOC", 32, &[Hex]),
    ("SRV", 33, &[U16, U16, U16, Domain]),
    ("ATMA", 34, &[]),
    ("NAPTR", 35, &[U16, U16, Text, Text, Text, Domain]),
    ("KX", 36, &[U16, Domain]),
    ("CERT", 37, &[CertificateType, U16, Algorithm, Base64]),
    ("A6", 38, &[]),
    ("DNAME", 39, &[Domain]),
    ("SINK", 40, &[U8, U8, U8, Base64]),
    ("APL", 42, &[]),
    ("DS", 43, &[U16, Algorithm, Digest, Hex]),
    ("SSHFP", 44, &[U8, U8, Hex]),
    ("IPSECKEY", 45, &[]),
    ("RRSIG", 46, &[]),
    ("NSEC", 47, &[]),
    ("DNSKEY", 48, &[U16, U8, Algorithm, Base64]),
    ("DHCID", 49, &[Base64]),
    ("NSEC3", 50, &[]),
    ("NSEC3PARAM", 51, &[]),
    ("TLSA", 52, &[U8, U8, U8, Hex]),
    ("SMIMEA", 53, &[U8, U8, U8, Hex]),
    ("HIP", 55, &[]),
    ("NINFO", 56, &[Texts]),
    ("RKEY", 57, &[U16, U8, Algorithm, Base64]),
    ("TALINK", 58, &[Domain, Domain]),
    ("CDS", 59, &[U16, Algorithm, Digest, Hex]),
    ("CDNSKEY", 60, &[U16, U8, Algorithm, Base64]),
    ("OPENPGPKEY", 61, &[Base64]),
    ("CSYNC", 62, &[U32, U16, Types]),
    ("ZONEMD", 63, &[U32, U8, U8, Hex]),
    ("SVCB", 64, &[U16, Domain, Parameters]),
    ("HTTPS", 65, &[U16, Domain, Parameters]),
    ("DSYNC", 66, &[]),
    ("HHIT", 67, &[Base64]),
    ("BRID", 68, &[Base64]),
    ("SPF", 99, &[Texts]),
    ("UINFO", 100, &[]),
    ("UID", 101, &[]),
    ("GID", 102, &[]),
    ("UNSPEC", 103, &[]),
    ("NID", 104, &[]),
    ("L32", 105, &[U16, Ipv4]),
    ("L64", 106, &[]),
    ("LP", 107, &[U16, Domain]),
    ("EUI48", 108, &[Eui(6)]),
    ("EUI64", 109, &[Eui(8)]),
    ("URI", 256, &[U16, U16, LongText]),
    ("CAA", 257, &[U8, Text, LongText]),
    ("AVC", 258, &[Texts]),
    ("DOA", 259, &[]),
    ("AMTRELAY", 260, &[]),
    ("RESINFO", 261, &[Texts]),
    ("WALLET", 262, &[Texts]),
    ("TA", 32768, &[U16, Algorithm, Digest, Hex]),
    ("DLV", 32769, &[U16, Algorithm, Digest, Hex]),
    ("ANAME", 65305, &[Domain]),
    ("KEYDATA", 65533, &[]),
];

pub(super) fn by_name(word: Word<'_>) -> Result<RecordType, Problem> {
    let number = match TYPES.iter().find(|(name, ..)| word.is(name)) {
        Some((_, number, _)) => Some(*number),
        None => word.text().to_ascii_uppercase().strip_prefix("TYPE").and_then(|digits| digits.parse().ok()),
    };
    match number {
        // These numbers occur only in messages (RFC 6895, section 3.1).
        None | Some(0 | 41 | 128..=255) => Err(word.invalid("a type of record (write NAME [TTL] [IN] TYPE DATA)")),
        Some(number) => Ok(number.into()),
    }
}

/// Returns `None` if the data may be valid, but cannot be read here.
pub(super) fn read_data(record_type: RecordType, words: Words<'_>, origin: &Name) -> Result<Option<RData>, Problem> {
    use RecordType::{ANAME, CDNSKEY, DNSKEY, KEY};

    match read_known_form(record_type, words, origin) {
        // BIND has further spellings for the flags of keys, and takes any data for the private number of ANAME.
        Err(_) if matches!(record_type, KEY | DNSKEY | CDNSKEY | ANAME) => Ok(None),
        result => result,
    }
}

fn read_known_form(record_type: RecordType, mut words: Words<'_>, origin: &Name) -> Result<Option<RData>, Problem> {
    let mut wire = Vec::new();
    if matches!(words.0, [mark, length, ..] if mark.is(r"\#") && !mark.is_quoted && length.begins_with_digit()) {
        words.take()?;
        let length = words.take()?;
        Hex.encode(&mut words, origin, &mut wire)?;
        if length.parse::<usize>("a number")? != wire.len() {
            return Err(length.invalid("the number of the bytes after it"));
        }
    } else {
        let row = TYPES.iter().find(|(_, number, _)| *number == u16::from(record_type));
        let Some((_, _, fields @ [_, ..])) = row else { return Ok(None) };
        fields.iter().try_for_each(|field| field.encode(&mut words, origin, &mut wire))?;
        words.finish()?;
    }
    decode(record_type, wire).map(Some).ok_or(Problem::Data(record_type))
}

/// Decodes the types whose content affects an answer. All others are served byte for byte.
fn decode(record_type: RecordType, wire: Vec<u8>) -> Option<RData> {
    use RecordType::{A, AAAA, ANAME, CNAME, MX, NS, PTR, SOA, SRV, TXT};

    let length = u16::try_from(wire.len()).ok()?;
    if matches!(record_type, A | AAAA | ANAME | CNAME | MX | NS | PTR | SOA | SRV | TXT) {
        return RData::read(&mut BinDecoder::new(&wire), record_type, Restrict::new(length)).ok();
    }
    let rdata = if wire.is_empty() { NULL::new() } else { NULL::with(wire) };
    Some(RData::Unknown { code: record_type, rdata })
}
