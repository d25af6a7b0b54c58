//! Script checks: a run starts a command. Exit code 0 passes, 1 warns, any other is critical.

use std::{io, process::ExitStatus, time::Duration};

use futures_util::future::BoxFuture;
use lictor_base::duration;
use lictor_net::shortages;
use lictor_process::{ProcessError, ProcessInput, Running};
use lictor_registry::model::{CheckDefinition, Origin, Status};
use smol_str::SmolStr;

use super::{CheckKind, UnsupportedCheck, output, runner::Runner};

/// Which commands this agent may run as checks: `enable_script_checks` and `enable_local_script_checks`.
/// A client that may register such a check can run any command as the agent's user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ScriptChecks {
    /// No commands.
    #[default]
    Off,
    /// Commands in the agent's configuration files.
    FromFiles,
    /// Commands in those files and in HTTP requests.
    Everywhere,
}

impl ScriptChecks {
    /// Whether a command from `origin` may be run.
    #[must_use]
    pub fn allows(self, origin: Origin) -> bool {
        match self {
            Self::Off => false,
            Self::FromFiles => origin == Origin::File,
            Self::Everywhere => true,
        }
    }

    /// Fails with Consul's message if a command from `origin` may not be run.
    pub(super) fn ensure_allowed(self, origin: Origin) -> Result<(), UnsupportedCheck> {
        if self.allows(origin) { Ok(()) } else { Err(UnsupportedCheck::ScriptsDisabled) }
    }
}

/// Runs a command.
pub(super) struct Script;

impl CheckKind for Script {
    fn name(&self) -> &'static str {
        "script"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.script_args.is_empty()
    }

    fn ensure_runnable(
        &self,
        _: &CheckDefinition,
        origin: Origin,
        scripts: ScriptChecks,
    ) -> Result<(), UnsupportedCheck> {
        scripts.ensure_allowed(origin)
    }

    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()> {
        Box::pin(runner.repeat_command(probe))
    }
}

/// Why a command has no exit status. `Display` is the check's output.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// This run has exceeded its timeout, or an earlier one has and could not be killed.
    #[error("{output}")]
    TimedOut { output: String },
}

/// A run whose processes could not be killed at the timeout, for example because they wait for a disk.
pub(super) struct UnkilledCommand {
    running: Running,
    output: String,
}

/// Runs the command of `definition`, without a shell. While a process of an earlier run is `stuck`,
/// it returns that run's result and starts nothing, so that such processes do not accumulate.
async fn probe(definition: &CheckDefinition, limit: Duration, stuck: &mut Option<UnkilledCommand>) -> (Status, String) {
    match run(&definition.script_args, definition, limit, stuck).await {
        Ok((status, output)) => match status.code() {
            Some(code) => (status_of(i64::from(code)), output),
            None => (Status::Critical, format!("{output}\n{status}").trim_start().to_string()),
        },
        Err(error) => (Status::Critical, error.to_string()),
    }
}

/// Runs a command and kills it after `limit`. Returns its exit status and output.
pub(super) async fn run(
    command: &[SmolStr],
    definition: &CheckDefinition,
    limit: Duration,
    stuck: &mut Option<UnkilledCommand>,
) -> Result<(ExitStatus, String), CommandError> {
    if let Some(stuck) = stuck
        && !stuck.running.is_gone()
    {
        return Err(CommandError::TimedOut { output: stuck.output.clone() });
    }
    *stuck = None;

    let started = Running::start(command, ProcessInput::default(), output::captured(definition));
    let mut running = started.inspect_err(note_shortage)?;
    if let Ok(status) = shortages::timeout(limit, running.ended()).await {
        return Ok((status?, running.output()));
    }

    let is_gone = running.kill().await;
    let output = timed_out(limit, &running.output());
    if !is_gone {
        *stuck = Some(UnkilledCommand { running, output: output.clone() });
    }
    Err(CommandError::TimedOut { output })
}

fn note_shortage(error: &ProcessError) {
    match error {
        // The limit on processes is reached.
        ProcessError::System { cause, .. } if cause.kind() == io::ErrorKind::WouldBlock => {
            shortages::note_refusal(cause)
        }
        ProcessError::System { cause, .. } => shortages::note(cause),
        ProcessError::NoCommand | ProcessError::NotInPath(_) => {}
    }
}

/// Consul's message for a command that exceeded its timeout, with its output until then.
pub(super) fn timed_out(limit: Duration, output: &str) -> String {
    let separator = if output.is_empty() { "" } else { "\n\n" };
    format!("Timed out ({}) running check{separator}{output}", duration::show(limit))
}

/// Maps an exit code to a status.
pub(super) fn status_of(code: i64) -> Status {
    match code {
        0 => Status::Passing,
        1 => Status::Warning,
        _ => Status::Critical,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn nothing_is_started_beside_a_process_that_is_stuck() {
        let definition = CheckDefinition { script_args: vec!["true".into()], ..CheckDefinition::default() };
        let mut running = Running::start(&["sleep", "1000"], ProcessInput::default(), 1).unwrap();
        let mut stuck = Some(UnkilledCommand { running, output: "it hangs".into() });
        let limit = Duration::from_secs(30);
        assert_eq!(probe(&definition, limit, &mut stuck).await, (Status::Critical, "it hangs".into()));
        running = stuck.take().unwrap().running;
        assert!(running.kill().await);
        stuck = Some(UnkilledCommand { running, output: "it hangs".into() });
        assert_eq!(probe(&definition, limit, &mut stuck).await, (Status::Passing, String::new()));
        assert!(stuck.is_none());
    }
}
