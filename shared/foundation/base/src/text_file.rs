//! Reads the text files that users write. Notepad may begin UTF-8 with a byte-order mark, and `>` of Windows PowerShell writes UTF-16.

use std::{fs, io, path::Path};

/// Converts UTF-16 to UTF-8, and removes a byte-order mark. Other content stays as it is, even if it is not UTF-8.
pub fn to_utf8(content: Vec<u8>) -> Vec<u8> {
    match content.as_slice() {
        [0xff, 0xfe, rest @ ..] => String::from_utf16le_lossy(rest).into_bytes(),
        [0xfe, 0xff, rest @ ..] => String::from_utf16be_lossy(rest).into_bytes(),
        [0xef, 0xbb, 0xbf, rest @ ..] => rest.to_vec(),
        _ => content,
    }
}

/// As `fs::read`, followed by [`to_utf8`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    fs::read(path).map(to_utf8)
}

/// As `fs::read`, followed by [`decode`].
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    decode(fs::read(path)?)
}

/// As [`to_utf8`], but fails for other encodings. The error does not contain the text, which may be a secret.
pub fn decode(content: Vec<u8>) -> io::Result<String> {
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidData, "the text is not in UTF-8 (save it as UTF-8)");
    String::from_utf8(to_utf8(content)).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encodings_of_notepad_are_read() {
        for content in
            [&b"\xc3\xa9\r\n"[..], b"\xef\xbb\xbf\xc3\xa9\r\n", b"\xff\xfe\xe9\0\r\0\n\0", b"\xfe\xff\0\xe9\0\r\0\n"]
        {
            assert_eq!(decode(content.into()).unwrap(), "é\r\n", "{content:?}");
        }
        assert_eq!(to_utf8(b"\xe9".into()), b"\xe9");
        assert!(decode(b"\xe9".into()).unwrap_err().to_string().contains("not in UTF-8"));
    }
}
