//! Names the flag that overrides a refusal. The servers do not know whether their caller is a command.

use lictor_base::error_phrases::{FORCE, FORCE_EMPTY_DRAIN};

pub fn name_flag(error: impl Into<anyhow::Error>) -> anyhow::Error {
    let error = error.into();
    let can_be_forced = [FORCE, FORCE_EMPTY_DRAIN].iter().any(|remedy| remedy.is_in(&error.to_string()));
    if can_be_forced { anyhow::anyhow!("{error} (-force)") } else { error }
}
