//! The parameters of SVCB and HTTPS records (RFC 9460), such as `alpn="h2,h3" port=8443`.

use std::collections::{BTreeMap, BTreeSet};

use hickory_proto::rr::Name;

use super::{
    Problem,
    fields::Field,
    values::split_unescaped,
    words::{Word, Words},
};

/// The place of a name is its number.
const KEYS: [&str; 9] =
    ["mandatory", "alpn", "no-default-alpn", "port", "ipv4hint", "ech", "ipv6hint", "dohpath", "ohttp"];

pub(super) fn encode(words: &mut Words<'_>, wire: &mut Vec<u8>) -> Result<(), Problem> {
    let mut parameters = BTreeMap::new();
    while let Ok(word) = words.take() {
        let mut parts = word.bytes.splitn(2, |byte| *byte == b'=');
        let [key, mut value] = [(); 2].map(|()| Word::plain(parts.next().unwrap_or_default()));
        // A quote begins a new word.
        if value.bytes.is_empty() {
            value = words.take_if(|next| next.is_quoted).unwrap_or(value);
        }

        let value = encode_value(key, value.unescaped()?)?;
        let length = u16::try_from(value.len()).map_err(|_| word.invalid("shorter than 64 KiB"))?;
        if parameters.insert(number(key)?, (length, value)).is_some() {
            return Err(key.invalid("unique in its record"));
        }
    }

    for (key, (length, value)) in parameters {
        wire.extend(key.to_be_bytes());
        wire.extend(length.to_be_bytes());
        wire.extend(value);
    }
    Ok(())
}

fn number(key: Word<'_>) -> Result<u16, Problem> {
    let named = KEYS.iter().zip(0..).find(|(name, _)| key.is(name)).map(|(_, number)| number);
    let number = named.or_else(|| key.text().strip_prefix("key")?.parse().ok());
    number.ok_or_else(|| key.invalid("a parameter, such as alpn, port or key65280"))
}

fn encode_value(key: Word<'_>, value: Vec<u8>) -> Result<Vec<u8>, Problem> {
    let items: Vec<Word<'_>> = split_unescaped(&value, b',').into_iter().map(Word::plain).collect();
    let field = match key.text().to_ascii_lowercase().as_str() {
        "mandatory" => {
            let keys: BTreeSet<u16> = items.into_iter().map(number).collect::<Result<_, _>>()?;
            return Ok(keys.into_iter().flat_map(u16::to_be_bytes).collect());
        }
        "alpn" => Field::Text,
        "port" => Field::U16,
        "ipv4hint" => Field::Ipv4,
        "ech" => Field::Base64,
        "ipv6hint" => Field::Ipv6,
        _ => return Ok(value),
    };

    let mut wire = Vec::new();
    let mut items = Words(&items);
    while !items.is_empty() {
        field.encode(&mut items, &Name::root(), &mut wire)?;
    }
    Ok(wire)
}
