//! Reads the text files that users write. Notepad may begin UTF-8 with a byte-order mark, and `>` of Windows PowerShell writes UTF-16.

use std::{
    fs,
    io::{self, Read},
    path::Path,
};

use encoding_rs_io::DecodeReaderBytesBuilder;

/// Converts UTF-16 to UTF-8, and removes a byte-order mark. Other bytes stay as they are: in a zone file, they are data.
pub fn to_utf8(content: Vec<u8>) -> io::Result<Vec<u8>> {
    let mut text = Vec::with_capacity(content.len());
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(&content[..]).read_to_end(&mut text)?;
    Ok(text)
}

/// As `fs::read`, followed by [`to_utf8`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    to_utf8(fs::read(path)?)
}

/// As `fs::read`, followed by [`decode`].
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    decode(fs::read(path)?)
}

/// As [`to_utf8`], but fails for other encodings. The error does not contain the text, which may be a secret.
pub fn decode(content: Vec<u8>) -> io::Result<String> {
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidData, "the text is not in UTF-8 (save it as UTF-8)");
    String::from_utf8(to_utf8(content)?).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encodings_of_notepad_are_read() {
        for text in ["", "a", "é\r\n", &"é€𝄞\n".repeat(5000)] {
            let marked = format!("\u{feff}{text}");
            let little_endian = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big_endian = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for content in [text.into(), marked.into(), little_endian, big_endian] {
                assert_eq!(decode(content).unwrap(), text);
            }
        }
    }

    #[test]
    fn other_bytes_are_kept_or_refused() {
        for content in [&b"\xe9"[..], b"\xef\xbb\xbf\xe9"] {
            assert_eq!(to_utf8(content.into()).unwrap(), b"\xe9");
            assert!(decode(content.into()).unwrap_err().to_string().contains("not in UTF-8"));
        }
    }
}
