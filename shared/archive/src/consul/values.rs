//! Splits a stream into MessagePack values without decoding them.

use std::io::{self, BufRead, Read};

use rmp::Marker;

/// Maximum size of a value, in bytes. Consul's largest records are keys, which are limited to 512 KiB by default.
pub const MAX_VALUE_BYTES: usize = 16 << 20;

/// Why a value cannot be read.
#[derive(Debug)]
pub enum ValueError {
    /// The stream cannot be read, or ends within the value.
    Io(io::Error),
    /// It is not valid MessagePack.
    Malformed,
    /// It is larger than [`MAX_VALUE_BYTES`].
    TooLong,
}

impl From<io::Error> for ValueError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Reads one value after the other into the same buffer.
pub struct Values<R> {
    input: R,
    value: Vec<u8>,
}

impl<R: BufRead> Values<R> {
    pub fn new(input: R) -> Self {
        Self { input, value: Vec::new() }
    }

    /// Returns the byte before the next value, or `None` at the end.
    pub fn next_kind(&mut self) -> io::Result<Option<u8>> {
        let next = self.input.fill_buf()?.first().copied();
        self.input.consume(usize::from(next.is_some()));
        Ok(next)
    }

    /// Returns the next value. The slice is valid until the next call.
    pub fn next_value(&mut self) -> Result<&[u8], ValueError> {
        self.value.clear();
        // Nested values are counted without recursion, so their depth does not matter.
        let mut remaining: u64 = 1;
        while remaining > 0 {
            let (length, nested) = self.next_marker()?;
            remaining = remaining - 1 + nested;
            self.take(length)?;
        }
        Ok(&self.value)
    }

    /// Reads the next marker. Returns the number of bytes and of values that belong to it.
    fn next_marker(&mut self) -> Result<(u64, u64), ValueError> {
        self.take(1)?;
        let marker = self.value.last().map_or(Marker::Reserved, |byte| Marker::from_u8(*byte));
        Ok(match marker {
            Marker::FixPos(_) | Marker::FixNeg(_) | Marker::Null | Marker::True | Marker::False => (0, 0),
            Marker::U8 | Marker::I8 => (1, 0),
            Marker::U16 | Marker::I16 => (2, 0),
            Marker::U32 | Marker::I32 | Marker::F32 => (4, 0),
            Marker::U64 | Marker::I64 | Marker::F64 => (8, 0),
            Marker::FixStr(length) => (length.into(), 0),
            Marker::Str8 | Marker::Bin8 => (self.length(1)?, 0),
            Marker::Str16 | Marker::Bin16 => (self.length(2)?, 0),
            Marker::Str32 | Marker::Bin32 => (self.length(4)?, 0),
            Marker::FixArray(values) => (0, values.into()),
            Marker::Array16 => (0, self.length(2)?),
            Marker::Array32 => (0, self.length(4)?),
            Marker::FixMap(pairs) => (0, 2 * u64::from(pairs)),
            Marker::Map16 => (0, 2 * self.length(2)?),
            Marker::Map32 => (0, 2 * self.length(4)?),
            // One more byte for the type of the extension.
            Marker::FixExt1 => (2, 0),
            Marker::FixExt2 => (3, 0),
            Marker::FixExt4 => (5, 0),
            Marker::FixExt8 => (9, 0),
            Marker::FixExt16 => (17, 0),
            Marker::Ext8 => (self.length(1)? + 1, 0),
            Marker::Ext16 => (self.length(2)? + 1, 0),
            Marker::Ext32 => (self.length(4)? + 1, 0),
            Marker::Reserved => return Err(ValueError::Malformed),
        })
    }

    /// Reads a length that has this many bytes.
    fn length(&mut self, bytes: usize) -> Result<u64, ValueError> {
        let begin = self.value.len();
        self.take(bytes as u64)?;
        Ok(self.value[begin..].iter().fold(0, |length, byte| length << 8 | u64::from(*byte)))
    }

    fn take(&mut self, bytes: u64) -> Result<(), ValueError> {
        if self.value.len() as u64 + bytes > MAX_VALUE_BYTES as u64 {
            return Err(ValueError::TooLong);
        }
        let read = (&mut self.input).take(bytes).read_to_end(&mut self.value)?;
        if read as u64 == bytes { Ok(()) } else { Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_end_where_they_end() {
        let value = (7_u8, Some("text"), vec![(-1_i64, 0.5_f64); 40], [200_u64, 70_000, 1 << 40]);
        let mut stream = rmp_serde::to_vec(&value).unwrap();
        let length = stream.len();
        stream.extend([0xd6, 1, 2, 3, 4, 5, 0xc0]);
        let mut values = Values::new(stream.as_slice());
        assert_eq!(values.next_value().unwrap().len(), length);
        assert_eq!(values.next_value().unwrap(), [0xd6, 1, 2, 3, 4, 5]);
        assert_eq!(values.next_kind().unwrap(), Some(0xc0));
        assert_eq!(values.next_kind().unwrap(), None);
        for end in 0..length {
            let error = Values::new(&stream[..end]).next_value().map(<[u8]>::len).unwrap_err();
            assert!(matches!(error, ValueError::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof), "{end}");
        }
    }

    #[test]
    fn a_length_alone_takes_no_memory() {
        for (stream, too_long) in [
            (&[0xdb, 0xff, 0xff, 0xff, 0xff][..], true),
            (&[0xdf, 0xff, 0xff, 0xff, 0xff], false),
            (&[0xdd, 0xff, 0xff, 0xff, 0xff, 0xc0], false),
        ] {
            let mut values = Values::new(stream);
            let error = values.next_value().map(<[u8]>::len).unwrap_err();
            assert_eq!(matches!(error, ValueError::TooLong), too_long, "{stream:?}");
            assert!(values.value.capacity() < 100);
        }
        assert!(matches!(Values::new(&[0xc1][..]).next_value(), Err(ValueError::Malformed)));
        // Endlessly nested arrays end at the size limit.
        let nested = io::repeat(0x91).take(u64::MAX);
        assert!(matches!(Values::new(io::BufReader::new(nested)).next_value(), Err(ValueError::TooLong)));
    }
}
