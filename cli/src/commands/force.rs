//! Names the flag that overrides a refusal. The servers do not know whether their caller is a command.

use lictor_api_client::client::ClientError;
use lictor_base::error_phrases::FORCE;

pub fn name_flag(error: ClientError) -> anyhow::Error {
    if FORCE.is_in(&error.to_string()) { anyhow::anyhow!("{error} (-force)") } else { error.into() }
}
