//! Files in a tar archive, one after the other. The state is written by its encoder, and `tar::Builder` only takes
//! readers.

use std::io::{self, Read, Write};

use tar::Header;

const BLOCK: usize = 512;
/// An archive ends with two empty blocks.
const END: [u8; 2 * BLOCK] = [0; 2 * BLOCK];

/// Writes the header of a file. The caller then writes `size` bytes and calls [`pad`]. `time` is in seconds since the
/// Unix epoch.
pub fn begin(mut output: impl Write, name: &str, size: u64, time: u64) -> io::Result<()> {
    let mut header = Header::new_ustar();
    header.set_path(name)?;
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(size);
    header.set_mtime(time);
    header.set_cksum();
    output.write_all(header.as_bytes())
}

/// Writes the padding after a file of `size` bytes.
pub fn pad(mut output: impl Write, size: u64) -> io::Result<()> {
    output.write_all(&END[..padding(size)])
}

/// Writes the end of the archive, after the last file.
pub fn end(mut output: impl Write) -> io::Result<()> {
    output.write_all(&END)
}

/// Returns the name and size of the next file, or `None` at the end.
pub fn next(mut input: impl Read) -> io::Result<Option<(String, u64)>> {
    let mut header = Header::new_old();
    input.read_exact(header.as_mut_bytes())?;
    if header.as_bytes() == &END[..BLOCK] {
        return Ok(None);
    }
    let wrong = |what: &str| io::Error::new(io::ErrorKind::InvalidData, format!("invalid tar header: {what}"));
    let stored = header.cksum().ok();
    header.set_cksum();
    if stored != header.cksum().ok() {
        return Err(wrong("a wrong checksum"));
    }
    if !header.entry_type().is_file() {
        return Err(wrong("not a regular file"));
    }
    let name = String::from_utf8(header.path_bytes().into_owned()).map_err(|_| wrong("invalid file name"))?;
    let size = header.entry_size().map_err(|_| wrong("no size"))?;
    Ok(Some((name.trim_start_matches("./").to_owned(), size)))
}

/// Skips the padding after a file of `size` bytes.
pub fn skip_padding(mut input: impl Read, size: u64) -> io::Result<()> {
    let mut ignored = [0; BLOCK];
    input.read_exact(&mut ignored[..padding(size)])
}

fn padding(size: u64) -> usize {
    let over = usize::try_from(size % BLOCK as u64).unwrap_or_default();
    (BLOCK - over) % BLOCK
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_may_exceed_eleven_octal_digits() {
        for size in [0, (8 << 30) - 1, 16 << 30] {
            let mut header = Vec::new();
            begin(&mut header, "state.bin", size, 0).unwrap();
            assert_eq!(next(&header[..]).unwrap(), Some(("state.bin".into(), size)));
        }
    }
}
