//! Types of the fields in Consul's records: Go's encoding of strings, empty lists, durations and times.

use std::{collections::BTreeMap, fmt, ops::Deref, time::Duration};

use lictor_base::time::Time;
use lictor_registry::model::{Index, SentEmpty};
use rmp_serde::decode::Error;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Error as _, Visitor},
};
use smol_str::SmolStr;
use uuid::Uuid;

/// Maximum nesting depth of values. Consul's own records have fewer than ten levels.
const MAX_DEPTH: usize = 64;
/// Seconds from Go's zero time (the first day of the year 1) to the Unix epoch.
const UNIX_EPOCH_S: i64 = 62_135_596_800;
const NANOSECONDS_IN_MS: u32 = 1_000_000;

/// A list of strings. Go encodes a nil slice as null.
pub type Texts = Option<Vec<Text>>;
/// A map of strings. Go encodes a nil map as null.
pub type Pairs = Option<BTreeMap<Text, Text>>;

/// Decodes a record.
pub fn decode<'a, T: Deserialize<'a>>(value: &'a [u8]) -> Result<T, Error> {
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(value);
    deserializer.set_max_depth(MAX_DEPTH);
    T::deserialize(&mut deserializer)
}

/// A string. Go's strings may contain any bytes; invalid UTF-8 is replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Text(pub SmolStr);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;
        impl Visitor<'_> for TextVisitor {
            type Value = Text;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a text")
            }

            fn visit_str<E>(self, text: &str) -> Result<Text, E> {
                Ok(Text(text.into()))
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Text, E> {
                Ok(Text(String::from_utf8_lossy(bytes).into()))
            }

            fn visit_unit<E>(self) -> Result<Text, E> {
                Ok(Text::default())
            }
        }
        deserializer.deserialize_any(TextVisitor)
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl From<Uuid> for Text {
    fn from(id: Uuid) -> Self {
        Self(id.to_string().into())
    }
}

impl Text {
    /// Parses it as a UUID. Returns `None` if it is empty or invalid.
    pub fn id(&self) -> Option<Uuid> {
        Uuid::try_parse(&self.0).ok()
    }
}

/// The strings of a list.
pub fn texts<T: From<SmolStr>>(list: Texts) -> Vec<T> {
    list.into_iter().flatten().map(|text| text.0.into()).collect()
}

/// The list in Go's form: null if it is empty and was not sent as an empty list.
pub fn list<T: Deref<Target = str>>(texts: &[T], sent_empty: bool) -> Texts {
    (sent_empty || !texts.is_empty()).then(|| texts.iter().map(|text| Text::from(&**text)).collect())
}

/// The map in Go's form: null if it is empty and was not sent as an empty map.
pub fn map(pairs: &BTreeMap<SmolStr, SmolStr>, sent_empty: bool) -> Pairs {
    (sent_empty || !pairs.is_empty())
        .then(|| pairs.iter().map(|(key, value)| (Text(key.clone()), Text(value.clone()))).collect())
}

/// The map in the form that the registry stores.
pub fn pairs(pairs: Pairs) -> BTreeMap<SmolStr, SmolStr> {
    pairs.into_iter().flatten().map(|(key, value)| (key.0, value.0)).collect()
}

/// Which of these lists and maps are present, but empty.
pub fn sent_empty<const N: usize>(fields: [(Option<bool>, SentEmpty); N]) -> SentEmpty {
    SentEmpty(fields.iter().filter(|(is_empty, _)| *is_empty == Some(true)).fold(0, |bits, (_, field)| bits | field.0))
}

/// Converts nanoseconds to a duration. Consul treats negative durations as zero.
pub fn span(nanoseconds: i64) -> Duration {
    Duration::from_nanos(nanoseconds.try_into().unwrap_or_default())
}

/// Converts a duration to nanoseconds.
pub fn nanoseconds(span: Duration) -> i64 {
    span.as_nanos().try_into().unwrap_or(i64::MAX)
}

/// A type of the registry that Go encodes in its own way. Fields use it with `#[serde(with = "go")]`.
pub trait GoValue {
    /// The type with Go's encoding.
    type Encoded: Serialize + DeserializeOwned;

    fn to_go(&self) -> Self::Encoded;
    fn from_go(value: Self::Encoded) -> Self;
}

impl GoValue for SmolStr {
    type Encoded = Text;

    fn to_go(&self) -> Text {
        Text(self.clone())
    }

    fn from_go(value: Text) -> Self {
        value.0
    }
}

impl GoValue for Vec<SmolStr> {
    type Encoded = Texts;

    fn to_go(&self) -> Texts {
        list(self, false)
    }

    fn from_go(value: Texts) -> Self {
        texts(value)
    }
}

/// The headers of a request.
impl GoValue for BTreeMap<SmolStr, Vec<SmolStr>> {
    type Encoded = Option<BTreeMap<Text, Texts>>;

    fn to_go(&self) -> Self::Encoded {
        let header = self.iter().map(|(name, values)| (Text(name.clone()), list(values, true)));
        (!self.is_empty()).then(|| header.collect())
    }

    fn from_go(value: Self::Encoded) -> Self {
        value.into_iter().flatten().map(|(name, values)| (name.0, texts(values))).collect()
    }
}

impl GoValue for Duration {
    type Encoded = i64;

    fn to_go(&self) -> i64 {
        nanoseconds(*self)
    }

    fn from_go(value: i64) -> Self {
        span(value)
    }
}

/// Functions for serde's attribute `with`.
pub mod go {
    use super::{Deserialize, Deserializer, GoValue, Serialize, Serializer};

    pub fn serialize<T: GoValue, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        value.to_go().serialize(serializer)
    }

    pub fn deserialize<'de, T: GoValue, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        T::Encoded::deserialize(deserializer).map(T::from_go)
    }
}

/// The index of a row. Old versions did not store it, and used the archive's index after a restore.
pub fn index(written: u64, archive: Index) -> Index {
    if written == 0 { archive } else { Index(written) }
}

/// Whether a row belongs to the datacenter itself, not to another namespace or partition (Consul Enterprise) or to a
/// peer.
pub fn is_local(namespace: &Text, partition: &Text, peer: &Text) -> bool {
    let is_default = |name: &Text| name.0.is_empty() || name.0 == "default";
    is_default(namespace) && is_default(partition) && peer.0.is_empty()
}

/// A time in the encoding of Go's `time.Time`. `None` before 1970, which includes Go's zero time. The number has the
/// nanoseconds beyond the millisecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment(pub Option<(Time, u32)>);

impl Moment {
    fn new(seconds: i64, nanoseconds: u32) -> Self {
        let milliseconds = u64::try_from(seconds).ok().and_then(|seconds| seconds.checked_mul(1000));
        Self(milliseconds.map(|milliseconds| {
            (Time(milliseconds + u64::from(nanoseconds / NANOSECONDS_IN_MS)), nanoseconds % NANOSECONDS_IN_MS)
        }))
    }

    /// Version, seconds, nanoseconds and time zone offset. The offset does not affect the point in time.
    fn of_go(bytes: &[u8]) -> Option<Self> {
        let ([1 | 2, rest @ ..], 15 | 16) = (bytes, bytes.len()) else { return None };
        let seconds = i64::from_be_bytes(*rest.first_chunk()?);
        let nanoseconds = u32::from_be_bytes(*rest.get(8..)?.first_chunk()?);
        (nanoseconds < 1_000_000_000).then(|| Self::new(seconds.saturating_sub(UNIX_EPOCH_S), nanoseconds))
    }

    /// Decodes MessagePack's extension -1.
    fn of_message_pack(bytes: &[u8]) -> Option<Self> {
        let number = |bytes: &[u8]| bytes.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
        let (seconds, nanoseconds) = match bytes.len() {
            4 => (number(bytes).cast_signed(), 0),
            8 => ((number(bytes) & ((1 << 34) - 1)).cast_signed(), number(bytes) >> 34),
            12 => (number(&bytes[4..]).cast_signed(), number(&bytes[..4])),
            _ => return None,
        };
        let nanoseconds = u32::try_from(nanoseconds).ok().filter(|nanoseconds| *nanoseconds < 1_000_000_000)?;
        Some(Self::new(seconds, nanoseconds))
    }
}

impl<'de> Deserialize<'de> for Moment {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct MomentVisitor;
        impl<'de> Visitor<'de> for MomentVisitor {
            type Value = Moment;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a time")
            }

            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Moment, E> {
                Moment::of_go(bytes).ok_or_else(|| E::custom("a time of an unknown form"))
            }

            // Bytes that are valid UTF-8.
            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Moment, E> {
                self.visit_bytes(text.as_bytes())
            }

            fn visit_unit<E>(self) -> Result<Moment, E> {
                Ok(Moment(None))
            }

            fn visit_newtype_struct<D: Deserializer<'de>>(self, extension: D) -> Result<Moment, D::Error> {
                let (kind, bytes) = <(i8, bytes::Bytes)>::deserialize(extension)?;
                let moment = Moment::of_message_pack(&bytes).filter(|_| kind == -1);
                moment.ok_or_else(|| D::Error::custom("a time of an unknown form"))
            }
        }
        deserializer.deserialize_any(MomentVisitor)
    }
}

impl Serialize for Moment {
    /// Encodes version 1 of Go's format, in UTC.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some((Time(milliseconds), beyond_ns)) = self.0 else { return serializer.serialize_none() };
        let seconds = (milliseconds / 1000).saturating_add(UNIX_EPOCH_S.cast_unsigned());
        let nanoseconds = u32::try_from(milliseconds % 1000).unwrap_or_default() * NANOSECONDS_IN_MS + beyond_ns;
        let mut bytes = [0xff; 15];
        bytes[0] = 1;
        bytes[1..9].copy_from_slice(&seconds.to_be_bytes());
        bytes[9..13].copy_from_slice(&nanoseconds.to_be_bytes());
        serializer.serialize_bytes(&bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_all_forms() {
        let go = |version: u8, seconds: i64, nanoseconds: u32, zone: &[u8]| {
            let mut time = vec![0xa0 | u8::try_from(13 + zone.len()).unwrap(), version];
            time.extend(seconds.to_be_bytes());
            time.extend(nanoseconds.to_be_bytes());
            time.extend(zone);
            time
        };
        let of_1970 = Moment(Some((Time(1_002), 3)));
        for (value, expected) in [
            (go(1, UNIX_EPOCH_S + 1, 2_000_003, &[0xff, 0xff]), of_1970),
            (go(1, UNIX_EPOCH_S + 1, 2_000_003, &[0, 60]), of_1970),
            (go(2, UNIX_EPOCH_S + 1, 2_000_003, &[0, 60, 1]), of_1970),
            (go(1, 0, 0, &[0xff, 0xff]), Moment(None)),
            (vec![0xc0], Moment(None)),
            (vec![0xd6, 0xff, 0, 0, 0, 9], Moment(Some((Time(9_000), 0)))),
            ([&[0xd7, 0xff][..], &(2_000_003_u64 << 34 | 1).to_be_bytes()].concat(), of_1970),
            ([&[0xc7, 12, 0xff][..], &2_000_003_u32.to_be_bytes(), &1_i64.to_be_bytes()].concat(), of_1970),
        ] {
            assert_eq!(decode::<Moment>(&value).unwrap(), expected, "{value:?}");
            assert_eq!(decode::<Moment>(&rmp_serde::to_vec(&expected).unwrap()).unwrap(), expected);
        }
        for value in [&[0xa1, 1][..], &[0x01], &[0xd6, 5, 0, 0, 0, 9], &go(1, 1, 1_000_000_000, &[0, 0])] {
            assert!(decode::<Moment>(value).is_err(), "{value:?}");
        }
    }

    #[test]
    fn texts_of_any_bytes() {
        for (value, expected) in [(&[0xa2, b'a', b'b'][..], "ab"), (&[0xa2, b'a', 0xff], "a\u{fffd}"), (&[0xc0], "")] {
            assert_eq!(decode::<Text>(value).unwrap().0, expected);
        }
        assert!(decode::<Text>(&[0x07]).is_err());
    }

    #[test]
    fn nesting_depth_is_limited() {
        let nested = [vec![0x91; 100_000], vec![0xc0]].concat();
        assert!(matches!(decode::<serde::de::IgnoredAny>(&nested), Err(Error::DepthLimitExceeded)));
    }
}
