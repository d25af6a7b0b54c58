//! Writes an archive. The state is encoded twice: a tar header contains the length of the file that follows, and the
//! encoded state is too large to keep in memory.

use std::io::{self, Write};

use aws_lc_rs::digest::{Context, SHA256};
use flate2::{Compression, write::GzEncoder};
use lictor_base::{text::hex, time::Time};
use lictor_proto::frames;
use lictor_registry::{level::Feature, state::StateWithKeys};

use super::{FORMAT, FORMAT_NAME, FORMAT_VERSION, META, Manifest, STATE, SUMS, consul, tar_stream};

/// Writes the archive of a state, in Consul's format if `for_consul` is set. Fills in the fields of the manifest that
/// depend on the state.
pub fn write(output: impl Write, manifest: Manifest, state: &StateWithKeys, for_consul: bool) -> io::Result<()> {
    let time = Time::now().0;
    let index = state.index().0;
    let datacenter = for_consul.then(|| manifest.datacenter.clone());
    let write_state = |output: &mut dyn Write| {
        let output = io::BufWriter::new(output);
        match &datacenter {
            Some(datacenter) => consul::write(output, state, datacenter),
            None => write_frames(output, state),
        }
    };

    // The first pass only measures the state.
    let mut measured = ChecksumWriter { sum: Context::new(&SHA256), bytes: 0 };
    write_state(&mut measured)?;
    let manifest = Manifest {
        version: 1,
        id: format!("{}-{index}-{time}", manifest.term),
        index,
        size: measured.bytes,
        has_revocations: !for_consul && state.level().has(Feature::Revocations),
        ..if for_consul {
            Manifest {
                datacenter: String::new(),
                cluster: None,
                expected_cluster: None,
                initial_tokens: None,
                ..manifest
            }
        } else {
            Manifest { format: FORMAT_NAME.into(), format_version: FORMAT_VERSION, ..manifest }
        }
    };
    let meta = serde_json::to_vec(&manifest)?;
    let sums = format!("{}  {META}\n{}  {STATE}\n", sum_of(&meta), hex(measured.sum.finish()));

    let mut output = GzEncoder::new(output, Compression::fast());
    let seconds = time / 1000;
    write_file(&mut output, META, &meta, seconds)?;
    tar_stream::begin(&mut output, STATE, measured.bytes, seconds)?;
    write_state(&mut output)?;
    tar_stream::pad(&mut output, measured.bytes)?;
    write_file(&mut output, SUMS, sums.as_bytes(), seconds)?;
    tar_stream::end(&mut output)?;
    output.finish()?.flush()
}

fn write_file(mut output: impl Write, name: &str, bytes: &[u8], seconds: u64) -> io::Result<()> {
    let size = bytes.len() as u64;
    tar_stream::begin(&mut output, name, size, seconds)?;
    output.write_all(bytes)?;
    tar_stream::pad(output, size)
}

fn write_frames(output: impl Write, state: &StateWithKeys) -> io::Result<()> {
    let header = serde_json::to_vec(&state.index())?;
    frames::write(output, FORMAT, &header, state.saved_records())
}

/// Discards the data, but computes its size and checksum.
struct ChecksumWriter {
    sum: Context,
    bytes: u64,
}

impl Write for ChecksumWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.sum.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn sum_of(bytes: &[u8]) -> String {
    let mut sum = Context::new(&SHA256);
    sum.update(bytes);
    hex(sum.finish())
}
