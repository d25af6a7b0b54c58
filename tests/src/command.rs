//! Runs a command to its end, and returns its output.

use std::process::Command;

/// Runs the command and returns its stdout.
///
/// # Errors
/// The command cannot be started, or it fails. The message contains its exit status, stdout and stderr.
pub fn attempt(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if !output.status.success() {
        return Err(format!(
            "{command:?}: {}: {printed}\n{}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        ));
    }
    Ok(printed)
}

/// Runs a command that must succeed and returns its stdout.
///
/// # Panics
/// The command fails.
pub fn succeeded(command: &mut Command) -> String {
    attempt(command).unwrap_or_else(|error| panic!("{error}"))
}
