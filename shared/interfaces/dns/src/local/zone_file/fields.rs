//! Converts the fields of a record from words to the bytes of a message.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use data_encoding::{BASE64, Encoding, HEXLOWER_PERMISSIVE};
use hickory_proto::rr::Name;

use super::{
    Problem, location, parameters, types,
    words::{Word, Words},
};

const ALGORITHMS: &[(&str, u8)] = &[
    ("RSAMD5", 1),
    ("DH", 2),
    ("DSA", 3),
    ("RSASHA1", 5),
    ("NSEC3DSA", 6),
    ("NSEC3RSASHA1", 7),
    ("RSASHA256", 8),
    ("RSASHA512", 10),
    ("ECCGOST", 12),
    ("ECDSAP256SHA256", 13),
    ("ECDSA256", 13),
    ("ECDSAP384SHA384", 14),
    ("ECDSA384", 14),
    ("ED25519", 15),
    ("ED448", 16),
    ("INDIRECT", 252),
    ("PRIVATEDNS", 253),
    ("PRIVATEOID", 254),
];
const DIGESTS: &[(&str, u8)] = &[("SHA1", 1), ("SHA256", 2), ("GOST", 3), ("SHA384", 4)];
const CERTIFICATE_TYPES: &[(&str, u16)] = &[
    ("PKIX", 1),
    ("SPKI", 2),
    ("PGP", 3),
    ("IPKIX", 4),
    ("ISPKI", 5),
    ("IPGP", 6),
    ("ACPKIX", 7),
    ("IACPKIX", 8),
    ("URI", 253),
    ("OID", 254),
];

#[derive(Clone, Copy)]
pub(super) enum Field {
    U8,
    U16,
    U32,
    Seconds,
    Ipv4,
    Ipv6,
    Domain,
    /// Up to 255 bytes, after their length.
    Text,
    /// Without a length.
    LongText,
    Algorithm,
    Digest,
    CertificateType,
    /// This many hexadecimal bytes, with dashes between them.
    Eui(usize),

    // These take all remaining words.
    Texts,
    Hex,
    Base64,
    /// A set of types of records (RFC 4034, section 4.1.2).
    Types,
    Location,
    Parameters,
}

impl Field {
    /// Takes the field's words, and appends its bytes.
    pub fn encode(self, words: &mut Words<'_>, origin: &Name, wire: &mut Vec<u8>) -> Result<(), Problem> {
        match self {
            Self::U8 => wire.push(words.take()?.parse("a number up to 255")?),
            Self::U16 => wire.extend(words.take()?.parse::<u16>("a number up to 65535")?.to_be_bytes()),
            Self::U32 => wire.extend(words.take()?.parse::<u32>("a number up to 4294967295")?.to_be_bytes()),
            Self::Seconds => wire.extend(words.take()?.seconds()?.to_be_bytes()),
            Self::Ipv4 => wire.extend(words.take()?.parse::<Ipv4Addr>("an IPv4 address")?.octets()),
            Self::Ipv6 => wire.extend(words.take()?.parse::<Ipv6Addr>("an IPv6 address")?.octets()),
            Self::Domain => {
                words.take()?.name(origin)?.iter().try_for_each(|label| append_text(label, wire))?;
                wire.push(0);
            }
            Self::Text => append_text(&words.take()?.unescaped()?, wire)?,
            Self::LongText => wire.extend(words.take()?.unescaped()?),
            Self::Algorithm => wire.push(named_number(words.take()?, ALGORITHMS)?),
            Self::Digest => wire.push(named_number(words.take()?, DIGESTS)?),
            Self::CertificateType => wire.extend(named_number(words.take()?, CERTIFICATE_TYPES)?.to_be_bytes()),
            Self::Eui(length) => wire.extend(hardware_address(words.take()?, length)?),
            Self::Texts => {
                Self::Text.encode(words, origin, wire)?;
                words.take_all().iter().try_for_each(|word| append_text(&word.unescaped()?, wire))?;
            }
            Self::Hex => wire.extend(decode_all(words, &HEXLOWER_PERMISSIVE, "hexadecimal")?),
            Self::Base64 => wire.extend(decode_all(words, &BASE64, "Base64")?),
            Self::Types => append_types(words.take_all(), wire)?,
            Self::Location => location::encode(words, wire)?,
            Self::Parameters => parameters::encode(words, wire)?,
        }
        Ok(())
    }
}

fn append_text(text: &[u8], wire: &mut Vec<u8>) -> Result<(), Problem> {
    let too_long = |_| Word::plain(text).invalid("a text of at most 255 bytes (split it into several)");
    wire.push(text.len().try_into().map_err(too_long)?);
    wire.extend(text);
    Ok(())
}

fn named_number<T: Copy + FromStr>(word: Word<'_>, names: &[(&str, T)]) -> Result<T, Problem> {
    let text = word.text().replace('-', "");
    match names.iter().find(|(name, _)| text.eq_ignore_ascii_case(name)) {
        Some((_, number)) => Ok(*number),
        None => word.parse("a number, or a known name for one"),
    }
}

fn hardware_address(word: Word<'_>, length: usize) -> Result<Vec<u8>, Problem> {
    let bytes: Result<Vec<u8>, _> = word.text().split('-').map(|part| u8::from_str_radix(part, 16)).collect();
    bytes.ok().filter(|bytes| bytes.len() == length).ok_or_else(|| word.invalid("an address such as 00-00-5e-00-53-2a"))
}

fn decode_all(words: &mut Words<'_>, encoding: &Encoding, expected: &'static str) -> Result<Vec<u8>, Problem> {
    let joined: Vec<u8> = words.take_all().iter().flat_map(|word| word.bytes).copied().collect();
    encoding.decode(&joined).map_err(|_| Word::plain(&joined).invalid(expected))
}

fn append_types(words: &[Word<'_>], wire: &mut Vec<u8>) -> Result<(), Problem> {
    let mut windows = BTreeMap::<u8, Vec<u8>>::new();
    for word in words {
        let [window, bit] = u16::from(types::by_name(*word)?).to_be_bytes();
        let bitmap = windows.entry(window).or_default();
        let index = usize::from(bit / 8);
        bitmap.resize(bitmap.len().max(index + 1), 0);
        bitmap[index] |= 0x80 >> (bit % 8);
    }
    for (window, bitmap) in windows {
        wire.push(window);
        append_text(&bitmap, wire)?;
    }
    Ok(())
}
