//! The cluster's level.

use std::sync::Arc;

use lictor_backend::upgrade::LevelSupport;
use lictor_registry::level::{ClusterLevel, LevelRise};

use super::DecodeError;
use crate::internal;

impl From<&LevelRise> for internal::LevelRise {
    fn from(rise: &LevelRise) -> Self {
        Self { level: rise.level.0, server: rise.server.to_string(), archive: rise.archive.to_string() }
    }
}

impl From<internal::LevelRise> for LevelRise {
    fn from(rise: internal::LevelRise) -> Self {
        Self { level: ClusterLevel(rise.level), server: rise.server.into(), archive: rise.archive.into() }
    }
}

/// Decodes a command or a record. A server must not get past a rise to an unknown level: it would drop the new fields.
pub(super) fn supported_rise(rise: internal::LevelRise) -> Result<Arc<LevelRise>, DecodeError> {
    let rise = LevelRise::from(rise);
    if rise.level > ClusterLevel::SUPPORTED { Err(DecodeError::Level(rise.level)) } else { Ok(Arc::new(rise)) }
}

impl From<LevelSupport> for internal::LevelSupport {
    fn from(support: LevelSupport) -> Self {
        Self { program: support.program.0, data: support.data.0, holds: support.holds }
    }
}

impl From<internal::LevelSupport> for LevelSupport {
    fn from(support: internal::LevelSupport) -> Self {
        Self { program: ClusterLevel(support.program), data: ClusterLevel(support.data), holds: support.holds }
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{command::Command, state::Record};

    use super::*;
    use crate::{decode_command, decode_record, encode_command, encode_record};

    #[test]
    fn only_a_rise_to_a_supported_level_is_decoded() {
        let next = ClusterLevel(ClusterLevel::SUPPORTED.0 + 1);
        for (level, expected) in [(ClusterLevel::SUPPORTED, Ok(())), (next, Err(DecodeError::Level(next)))] {
            let rise = Arc::new(LevelRise { level, server: "a".into(), archive: "/data/1.snap".into() });
            let command = Command::RaiseLevel(rise.clone());
            assert_eq!(decode_command(&encode_command(&command)), expected.clone().map(|()| command));
            let record = Record::Level(rise);
            assert_eq!(decode_record(&encode_record(&record)), expected.map(|()| record));
        }
    }
}
