//! Reads an archive and verifies it completely: its structure, checksums, format and every record.

use std::io::{self, BufReader, Read};

use aws_lc_rs::digest::{Context, SHA256};
use flate2::bufread::GzDecoder;
use lictor_base::text::hex;
use lictor_proto::frames::Frames;
use lictor_registry::{
    model::Index,
    state::{MAX_SAVED_INDEX, Record},
};

use super::{
    ArchiveError, Entry, FORMAT, FORMAT_NAME, FORMAT_VERSION, META, Manifest, STATE, SUMS, consul, kind, tar_stream,
    write::sum_of,
};

/// Maximum size of `meta.json` and `SHA256SUMS`, in bytes.
const MAX_SMALL_FILE_BYTES: u64 = 1 << 20;
/// Maximum size of the state, in bytes. Its content has to fit into the memory of every server.
const MAX_STATE_BYTES: u64 = 16 << 30;
/// The first bytes of gzip data (RFC 1952).
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Reads an archive of Lictor or Consul and passes each record to `visit`. The records are valid only if this function
/// succeeds.
pub fn read(
    input: impl Read,
    mut visit: impl FnMut(Entry) -> Result<(), ArchiveError>,
) -> Result<Manifest, ArchiveError> {
    let mut input = BufReader::new(input);
    if io::BufRead::fill_buf(&mut input)?.first_chunk() != Some(&GZIP_MAGIC) {
        return Err(ArchiveError::Foreign("not in gzip format".into()));
    }

    let mut archive = GzDecoder::new(input);
    let meta = read_small_file(&mut archive, META)?;
    let mut manifest = parse_manifest(&meta)?;
    let state_sum = read_state(&mut archive, &mut manifest, &mut visit)?;
    let sums = read_small_file(&mut archive, SUMS)?;

    for (name, sum) in [(META, sum_of(&meta)), (STATE, state_sum)] {
        if !String::from_utf8_lossy(&sums).lines().any(|line| line == format!("{sum}  {name}")) {
            return Err(ArchiveError::Damaged(format!("the checksum of {name} differs from {SUMS}")));
        }
    }

    // Read to the end, because gzip verifies its own checksum there.
    io::copy(&mut archive, &mut io::sink())?;
    if archive.into_inner().read(&mut [0])? != 0 {
        return Err(ArchiveError::Damaged("data after the end".into()));
    }
    Ok(manifest)
}

/// Returns the size of the next file, which must have this name.
fn expect_file(archive: &mut impl Read, name: &str) -> Result<u64, ArchiveError> {
    match tar_stream::next(archive)? {
        Some((found, size)) if found == name => Ok(size),
        Some((found, _)) => Err(ArchiveError::Foreign(format!("found {found:?} instead of {name}"))),
        None => Err(ArchiveError::Foreign(format!("{name} is missing"))),
    }
}

fn read_small_file(archive: &mut impl Read, name: &str) -> Result<Vec<u8>, ArchiveError> {
    let size = expect_file(archive, name)?;
    if size > MAX_SMALL_FILE_BYTES {
        return Err(ArchiveError::Foreign(format!("{name} has {size} bytes")));
    }
    let mut bytes = Vec::new();
    archive.take(size).read_to_end(&mut bytes)?;
    if bytes.len() as u64 != size {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }
    tar_stream::skip_padding(archive, size)?;
    Ok(bytes)
}

fn parse_manifest(meta: &[u8]) -> Result<Manifest, ArchiveError> {
    let manifest: Manifest =
        serde_json::from_slice(meta).map_err(|error| ArchiveError::Foreign(format!("{META}: {error}")))?;
    if manifest.format != FORMAT_NAME && !manifest.is_consul() {
        return Err(ArchiveError::OfAnother(format!("{META} calls it {:?}", manifest.format)));
    }
    if manifest.format_version > FORMAT_VERSION {
        return Err(ArchiveError::TooNew { found: manifest.format_version });
    }
    if Index(manifest.index) > MAX_SAVED_INDEX {
        return Err(ArchiveError::Damaged(format!("{META}: invalid index {}", manifest.index)));
    }
    Ok(manifest)
}

/// Reads the state, completes the manifest from it, and returns its checksum.
fn read_state(
    archive: &mut impl Read,
    manifest: &mut Manifest,
    visit: &mut impl FnMut(Entry) -> Result<(), ArchiveError>,
) -> Result<String, ArchiveError> {
    let size = expect_file(archive, STATE)?;
    if size != manifest.size {
        return Err(ArchiveError::Damaged(format!("{META} does not match {STATE}")));
    }
    if size > MAX_STATE_BYTES {
        return Err(ArchiveError::Damaged(format!("{STATE} has {size} bytes, more than {MAX_STATE_BYTES}")));
    }

    let mut summed = ChecksumReader { input: (&mut *archive).take(size), sum: Context::new(&SHA256) };
    if manifest.is_consul() {
        manifest.nodes_datacenter = consul::read(BufReader::new(&mut summed), visit)?;
    } else {
        read_frames(&mut summed, manifest, visit)?;
    }
    if summed.input.limit() > 0 {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }

    let sum = hex(summed.sum.finish());
    tar_stream::skip_padding(archive, size)?;
    Ok(sum)
}

/// Reads a state in Lictor's format.
fn read_frames(
    input: impl Read,
    manifest: &Manifest,
    visit: &mut impl FnMut(Entry) -> Result<(), ArchiveError>,
) -> Result<(), ArchiveError> {
    let damaged = |error| ArchiveError::damaged(STATE, error);
    let mut frames = Frames::open(input, FORMAT).map_err(damaged)?;
    let index: Index = serde_json::from_slice(frames.header())
        .map_err(|error| ArchiveError::Damaged(format!("{STATE}: its header: {error}")))?;
    if index.0 != manifest.index {
        return Err(ArchiveError::Damaged(format!("{META} does not match {STATE}")));
    }

    while let Some((record, bytes)) = frames.next_sized().map_err(damaged)? {
        if matches!(
            record,
            Record::Restoring(..)
                | Record::Staged(_)
                | Record::LastWrite(_)
                | Record::WritesForgotten(_)
                | Record::TimelineHead(_)
                | Record::Timeline(_)
                | Record::Purge(..)
                | Record::Series(..)
        ) {
            return Err(ArchiveError::Damaged(format!("{STATE} contains invalid records")));
        }
        visit(Entry { kind: kind::of(&record), bytes, records: vec![record] })?;
    }
    Ok(())
}

/// Computes the checksum of the data read.
struct ChecksumReader<R> {
    input: R,
    sum: Context,
}

impl<R: Read> Read for ChecksumReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buffer)?;
        self.sum.update(&buffer[..read]);
        Ok(read)
    }
}
