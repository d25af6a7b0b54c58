//! `lictor debug`: captures the state of an agent and its cluster over some time in one archive.
//!
//! | file | content |
//! |---|---|
//! | `index.json` | the captured data and times, and refused requests with the reasons ([`bundle`]) |
//! | `logs.txt` | the agent's log at level debug during the capture |
//! | `metrics.json` | all metrics, one line per interval |
//! | `profile.prof` | a CPU profile over the whole capture, in pprof's format |
//! | `agent.json`, `host.json`, `members.json`, ... | state at the start ([`capture`]) without secrets ([`secrets`]) |
//!
//! Data is written to a directory, which is packed into the archive at the end.
//! Ctrl-C ends the capture early and keeps the data so far, except the profile,
//! which the agent sends only at the end. Refused requests are reported and skipped.

mod bundle;
mod capture;
mod secrets;

use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, anyhow, bail};
use clap::Args;
use lictor_api_client::{
    client::{Agent, ClientError},
    target::{self, HttpFlags},
};
use lictor_base::duration;
use lictor_terminal::text::field;
use tokio::time::{MissedTickBehavior, interval, timeout};

use self::{
    bundle::{Bundle, Head, Recording},
    capture::{Capture, CapturedRequest, LOGS, METRICS, PROFILE},
};
use crate::arguments::positive_duration;

/// Timeout for a response. An agent that is slower has a problem that the capture then shows.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum duration of a profile, in seconds.
const PROFILE_MAX_SECONDS: u64 = 300;
/// Additional time for a profile: the agent resolves symbols after sampling.
const SYMBOLIZATION_TIME: Duration = Duration::from_mins(1);

const EXAMPLES: &str = "\
profile.prof covers the whole capture, but at most five minutes; open it with `go tool pprof` or speedscope. Profiles
require operator:read, or enable_debug = true if access control is disabled.

Tokens, keys and passwords are removed from the responses, but not from the log, which contains the output of watch
handlers. Names, addresses and node metadata remain: check the archive before you share it. Most captures require
operator:read, the others agent:read; denied ones are omitted.

Examples:
  Two minutes of this host's agent:
    lictor debug
  Ten minutes, only the log and the metrics:
    lictor debug -duration=10m -interval=10s -capture=logs,metrics -output=/tmp/slow-writes";

/// Flags of `debug`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct DebugFlags {
    /// Duration of the capture
    #[arg(long, value_name = "TIME", value_parser = positive_duration, default_value = "2m")]
    duration: Duration,
    /// Capture only the present state, because agents keep no log or metrics of the past
    #[arg(long, value_name = "TIME", value_parser = positive_duration)]
    since: Option<Duration>,
    /// Interval between readings of the metrics
    #[arg(long, value_name = "TIME", value_parser = positive_duration, default_value = "30s")]
    interval: Duration,
    /// What to capture; may be repeated [default: all]
    #[arg(long, value_enum, value_name = "WHAT", value_delimiter = ',')]
    capture: Vec<Capture>,
    /// Name of the archive, without .tar.gz [default: lictor-debug-SECONDS]
    #[arg(long, value_name = "PATH")]
    output: Option<String>,
    /// Create an archive instead of a directory
    #[arg(long, default_value = "true")]
    archive: bool,
    #[command(flatten)]
    http: HttpFlags,
}

/// Runs the capture.
///
/// # Errors
/// The agent cannot be reached or refuses everything, or a file cannot be written.
pub async fn run(mut flags: DebugFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    if flags.since.is_some() {
        writeln!(out, "Agents keep no log or metrics of the past; capturing the present state.")?;
        flags.duration = Duration::from_secs(1);
    }

    let agent = target::single_agent(&flags.http).await?.with_timeout(RESPONSE_TIMEOUT);
    let captures = Capture::chosen(&flags.capture);
    let mut head = Head {
        version: env!("CARGO_PKG_VERSION"),
        interval: duration::show(flags.interval),
        duration: duration::show(flags.duration),
        targets: captures.iter().map(|capture| capture.name()).collect(),
        agent: agent.url(""),
        begun: bundle::now(),
        interrupted: false,
    };
    let mut bundle = Bundle::create(&output(flags.output.as_deref())?)?;
    let targets = head.targets.join(", ");
    writeln!(out, "Capturing from {} for {}, metrics every {}: {targets}", head.agent, head.duration, head.interval)?;

    let begin = |request: CapturedRequest, parameters: &str, capture| -> anyhow::Result<Option<Recording>> {
        let path = request.path(&flags.http) + parameters;
        captures.contains(&capture).then(|| bundle.begin(capture, path, request.file)).transpose()
    };
    let mut logs = begin(LOGS, "", Capture::Logs)?;
    let mut metrics = begin(METRICS, "", Capture::Metrics)?;
    // Agents accept whole seconds, up to a maximum.
    let span = Duration::from_secs(flags.duration.as_secs().clamp(1, PROFILE_MAX_SECONDS));
    let mut profile = begin(PROFILE, &format!("?seconds={}", span.as_secs()), Capture::Pprof)?;

    let capture = async {
        capture_state(&agent, &flags, &captures, &mut bundle, out).await?;
        let follow = async {
            tokio::try_join!(
                follow_log(&agent, logs.as_mut()),
                sample_metrics(&agent, metrics.as_mut(), flags.interval, out)
            )
        };
        let follow = async { timeout(flags.duration, follow).await.map_or(Ok(()), |result| result.map(|_| ())) };
        let ((), line) = tokio::try_join!(follow, take_profile(&agent, profile.as_mut(), span))?;
        line.map_or(Ok(()), |line| Ok(writeln!(out, "  {}", field(&line))?))
    };
    let result = tokio::select! {
        result = capture => result.map(|()| false),
        stopped = tokio::signal::ctrl_c() => stopped.map(|()| true).map_err(anyhow::Error::from),
    };

    for recording in [metrics, logs, profile].into_iter().flatten() {
        bundle.add(recording)?;
    }
    match result {
        Ok(interrupted) => head.interrupted = interrupted,
        Err(error) => return Err(bundle.abandon(Some(error)).context("Error capturing")),
    }
    finish(bundle, &head, flags.archive, out)
}

fn finish(bundle: Bundle, head: &Head, archived: bool, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    if bundle.is_empty() {
        return Err(bundle.abandon(None).context("Error capturing"));
    }
    if head.interrupted {
        writeln!(out, "Interrupted. The data captured so far is kept.")?;
    }
    let failure_count = bundle.failure_count();
    let saved = bundle.finish(head, archived)?;
    if failure_count > 0 {
        writeln!(out, "{failure_count} captures were denied or are incomplete; see index.json.")?;
    }
    writeln!(out, "Saved {}", saved.display())?;
    Ok(ExitCode::SUCCESS)
}

/// The directory: the given name without the archive's extension.
fn output(named: Option<&str>) -> anyhow::Result<PathBuf> {
    let Some(named) = named else {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).context("the clock is before 1970")?;
        return Ok(format!("lictor-debug-{}", now.as_secs()).into());
    };
    let path = Path::new(named.trim_suffix(".tar.gz"));
    match path.file_name() {
        Some(name) if name.len() <= bundle::NAME_MAX_BYTES => Ok(path.into()),
        Some(_) => bail!("-output: the file name has more than {} bytes", bundle::NAME_MAX_BYTES),
        None => bail!("-output: {named:?} is not a file name"),
    }
}

/// Sends the requests for data that is captured once. Stops if the agent does not respond at all.
async fn capture_state(
    agent: &Agent,
    flags: &DebugFlags,
    captures: &[Capture],
    bundle: &mut Bundle,
    out: &mut impl io::Write,
) -> anyhow::Result<()> {
    for capture in captures {
        for request in capture.initial_requests() {
            let path = request.path(&flags.http);
            let error = match agent.get_response(&path).await {
                Ok(answer) => {
                    let mut recording = bundle.begin(*capture, path, request.file)?;
                    recording.write(&secrets::redact(&answer.body))?;
                    bundle.add(recording)?;
                    writeln!(out, "  {}", request.file)?;
                    continue;
                }
                Err(error) => error,
            };
            if matches!(error, ClientError::NoResponse { .. }) && bundle.is_empty() {
                return Err(error.into());
            }
            writeln!(out, "  {}: {}", request.file, field(&error.to_string()))?;
            bundle.refuse(*capture, path, error);
        }
    }
    Ok(())
}

/// Writes the log to its file until the log ends.
async fn follow_log(agent: &Agent, recording: Option<&mut Recording>) -> anyhow::Result<()> {
    let Some(recording) = recording else { return Ok(()) };
    let mut log = match agent.stream(recording.path()).await {
        Ok(log) => log,
        Err(error) => {
            recording.mark_incomplete(error);
            return Ok(());
        }
    };
    recording.mark_accepted();
    loop {
        match log.next().await {
            Ok(Some(lines)) => recording.write(&lines)?,
            Ok(None) => {
                recording.mark_incomplete(anyhow!("the agent closed the connection"));
                return Ok(());
            }
            Err(reason) => {
                recording.mark_incomplete(anyhow!("interrupted: {reason}"));
                return Ok(());
            }
        }
    }
}

/// Requests a profile over `span`. Returns a line that reports the result.
async fn take_profile(
    agent: &Agent,
    recording: Option<&mut Recording>,
    span: Duration,
) -> anyhow::Result<Option<String>> {
    let Some(recording) = recording else { return Ok(None) };
    Ok(Some(match agent.clone().with_timeout(span + SYMBOLIZATION_TIME).get_response(recording.path()).await {
        Ok(answer) => {
            recording.write(&answer.body)?;
            PROFILE.file.into()
        }
        Err(error) => {
            let line = format!("{}: {error}", PROFILE.file);
            recording.mark_incomplete(error);
            line
        }
    }))
}

/// Captures the metrics once per interval, one line each, until the agent refuses.
async fn sample_metrics(
    agent: &Agent,
    recording: Option<&mut Recording>,
    every: Duration,
    out: &mut impl io::Write,
) -> anyhow::Result<()> {
    let Some(recording) = recording else { return Ok(()) };
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    for time in 1.. {
        ticks.tick().await;
        match agent.get_response(recording.path()).await {
            Ok(answer) => {
                recording.write(&[answer.body.trim_ascii(), b"\n"].concat())?;
                writeln!(out, "  {}: {time}", METRICS.file)?;
            }
            Err(error) => {
                let is_refused = matches!(error, ClientError::Status { .. });
                writeln!(out, "  {}: {}", METRICS.file, field(&error.to_string()))?;
                recording.mark_incomplete(error);
                if is_refused {
                    break;
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_is_a_name_that_an_archive_can_have() {
        for (named, expected) in
            [("a", Some("a")), ("/tmp/a.tar.gz", Some("/tmp/a")), ("..", None), ("/", None), (&"a".repeat(73), None)]
        {
            assert_eq!(output(Some(named)).ok(), expected.map(PathBuf::from), "{named}");
        }
        assert!(output(None).unwrap().display().to_string().starts_with("lictor-debug-1"));
    }

    #[test]
    fn times_are_more_than_nothing() {
        assert_eq!(positive_duration("1m"), Ok(Duration::from_secs(60)));
        for (text, part) in [("0s", "greater than 0"), ("10", "try \"10s\""), ("2w", "h, d)")] {
            assert!(positive_duration(text).unwrap_err().contains(part), "{text}");
        }
    }
}
