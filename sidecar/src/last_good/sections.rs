//! The end of the file: sections with changes of the common tables, and then zeros, which are the room for further sections.
//!
//! A section is a length of 4 bytes, and frames with the magic `LICTMORE` and the [`SectionHeader`] in JSON.

use std::io;

use lictor_acl::ServerSettings;
use lictor_proto::{
    encode_part,
    frames::{Format, FrameError, FrameWriter, Frames},
};
use lictor_registry::{
    lineage::Position,
    state::{CommonPart, Part, Row},
};
use serde::{Deserialize, Serialize};

use super::read_parts;

const FORMAT: Format = Format { magic: *b"LICTMORE", version: 1 };
const LENGTH_BYTES: usize = size_of::<u32>();

/// Sections of 0.5.0 have none of these fields.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SectionHeader {
    /// The position of the view that had the changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// The servers' settings, if they have changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<ServerSettings>,
    /// As in the file's header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<Position>,
}

/// What all sections of a file contain.
#[derive(Debug, Default)]
pub(super) struct Sections {
    pub parts: Vec<Part>,
    /// The last value of each field.
    pub header: SectionHeader,
    pub bytes: usize,
    /// The size of an incomplete section after them.
    pub torn_bytes: usize,
}

pub(super) fn encode(header: &SectionHeader, rows: &[Row]) -> io::Result<Vec<u8>> {
    let mut frames = FrameWriter::begin(Vec::new(), FORMAT, &serde_json::to_vec(header)?)?;
    let part = Part::Common(CommonPart { is_whole: false, rows: rows.to_vec() });
    encode_part(&part).iter().try_for_each(|part| frames.push(part))?;
    frames.finish()?;

    let length = u32::try_from(frames.output().len()).map_err(io::Error::other)?;
    Ok([&length.to_le_bytes()[..], frames.output()].concat())
}

/// Reads everything after the state.
///
/// # Errors
/// Any damage, because the lost bytes may be a revocation. A write that has ended early is none: the view did not show its changes
/// yet, or the file has a mark.
pub(super) fn decode(end: &[u8]) -> Result<Sections, FrameError> {
    let written = end.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let mut sections = Sections::default();
    while sections.bytes < written {
        let (length, rest) = end[sections.bytes..].split_first_chunk().ok_or(FrameError::Truncated)?;
        let section = rest.get(..u32::from_le_bytes(*length) as usize).ok_or(FrameError::Truncated)?;
        if let Err(error) = sections.add(section) {
            let arrived = &rest[..(written - sections.bytes).saturating_sub(LENGTH_BYTES)];
            let ends_early = matches!(Sections::default().add(arrived), Err(FrameError::Truncated));
            if !ends_early || arrived.len() >= section.len() {
                return Err(error);
            }
            sections.torn_bytes = written - sections.bytes;
            break;
        }
    }
    Ok(sections)
}

impl Sections {
    /// An error changes nothing.
    fn add(&mut self, section: &[u8]) -> Result<(), FrameError> {
        let mut frames = Frames::open(section, FORMAT)?;
        let header: SectionHeader =
            serde_json::from_slice(frames.header()).map_err(|error| FrameError::Damaged(error.to_string()))?;
        self.parts.extend(read_parts(&mut frames)?);

        self.header.position = header.position.or(self.header.position);
        self.header.access = header.access.or(self.header.access.take());
        self.header.primary = header.primary.or(self.header.primary);
        self.bytes += LENGTH_BYTES + section.len();
        Ok(())
    }
}
