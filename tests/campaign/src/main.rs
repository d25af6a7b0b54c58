//! `campaign` finds the faults between Lictor's features. A seed selects an installation, clients, faults and operations;
//! real agents run them in network namespaces, and the same oracles judge every run.
//!
//! - [`schedule`]: what a run consists of, as a file or derived from a seed;
//! - [`installation`], [`actions`], [`clients`]: the agents, what happens to them, and who uses them;
//! - [`timeline`]: the times of all faults, which tell [`oracles`] when a request had to succeed;
//! - [`run`]: one run; [`runner`]: its process; [`report`] and [`shrink`]: many runs, and their failures.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it is a command")]

mod actions;
mod clients;
mod installation;
mod oracles;
mod programs;
mod report;
mod run;
mod runner;
mod schedule;
mod shrink;
mod timeline;

use std::{
    fs,
    num::NonZero,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::{Args, Parser, ValueEnum};
use lictor_tests::{binary, former, namespaces};

use crate::{
    oracles::Oracle,
    programs::Programs,
    runner::Runner,
    schedule::{Action, Feature, Schedule, name},
};

const STEPS: &str = "Steps:
  ACTION DATACENTER TARGET PAUSE, such as `freeze dc1 leader 2500ms`, or ACTION alone. The pause follows the action.
  Targets are leader, follower, server-N, sidecar-N, servers and agents. Numbers beyond the last agent wrap around.
  A step that is impossible in its place is skipped. `campaign show 1` prints a whole schedule.
";

/// Finds faults between Lictor's features: runs real agents under random faults and operations, and judges them
///
/// Needs root, or a kernel that allows user namespaces. The exit code is 0 if every run passed, 1 if one failed, and 2 if
/// the campaign itself could not run.
#[derive(Parser)]
#[command(name = "campaign")]
enum Command {
    /// Run the schedules of consecutive seeds
    Run {
        /// The first seed [default: random]
        #[arg(long)]
        seed: Option<u64>,
        /// Number of runs [default: 1, or as many as --minutes allows]
        #[arg(long)]
        runs: Option<NonZero<usize>>,
        /// Start runs for this long
        #[arg(long)]
        minutes: Option<NonZero<u32>>,
        #[command(flatten)]
        options: Options,
    },
    /// Run schedules from files
    Replay {
        /// Schedules, or directories with files *.schedule
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Run each this many times
        #[arg(long, default_value = "1")]
        times: NonZero<usize>,
        #[command(flatten)]
        options: Options,
    },
    /// Print the schedule of a seed
    Show { seed: u64 },
    /// List the features, clients, actions and oracles, and explain the steps
    List,
    #[command(hide = true)]
    Execute { directory: PathBuf },
}

#[derive(Args)]
struct Options {
    /// The program under test [default: built from this source]
    #[arg(long)]
    program: Option<PathBuf>,
    /// The previous release [default: built from the history]
    #[arg(long)]
    previous: Option<PathBuf>,
    /// Number of runs at the same time [default: 8, but at most two for each core]
    #[arg(long)]
    jobs: Option<NonZero<usize>>,
    /// Look for a smaller failing schedule for this many minutes after each failure
    #[arg(long, default_value_t = 10, value_name = "MINUTES")]
    shrink: u32,
    /// Directory for the logs and schedules of failed runs
    #[arg(long, default_value_os_t = binary::target().join("tmp/campaign"))]
    output: PathBuf,
}

fn main() -> ExitCode {
    match dispatch(Command::parse()) {
        Ok(has_passed) => ExitCode::from(u8::from(!has_passed)),
        Err(error) => {
            eprintln!("campaign: {error}");
            ExitCode::from(2)
        }
    }
}

fn dispatch(command: Command) -> Result<bool, String> {
    match command {
        Command::Run { seed, runs, minutes, options } => {
            let first = seed.unwrap_or_else(|| rand::random::<u32>().into());
            let count = runs.map_or(if minutes.is_some() { usize::MAX } else { 1 }, NonZero::get);
            let schedules =
                (first..=u64::MAX).take(count).map(|seed| (format!("seed-{seed}"), Schedule::generate(seed)));
            // Some seeds have each feature, so the search ends soon.
            let runner = options.runner(|feature| schedules.clone().any(|(_, schedule)| schedule.has(feature)))?;
            let deadline = minutes.map(|minutes| Instant::now() + in_minutes(minutes.get()));
            let schedules = schedules.take_while(|_| deadline.is_none_or(|deadline| Instant::now() < deadline));
            return report::run_all(&runner, schedules, in_minutes(options.shrink));
        }
        Command::Replay { files, times, options } => {
            let schedules = read_schedules(&files)?;
            let runner = options.runner(|feature| schedules.iter().any(|(_, schedule)| schedule.has(feature)))?;
            let numbered =
                |time| schedules.iter().map(move |(name, schedule)| (format!("{name}-{time}"), schedule.clone()));
            return report::run_all(&runner, (1..=times.get()).flat_map(numbered), in_minutes(options.shrink));
        }
        Command::Show { seed } => print!("{}", Schedule::generate(seed)),
        Command::List => {
            let help =
                |value: clap::builder::PossibleValue| value.get_help().map(ToString::to_string).unwrap_or_default();
            list::<Feature>("Features", |feature| feature.to_possible_value().map(help));
            list::<clients::Kind>("Clients", |kind| kind.to_possible_value().map(help));
            list::<Action>("Actions", |action| action.to_possible_value().map(help));
            list::<Oracle>("Oracles", |oracle| Some(oracle.sentence().into()));
            print!("{STEPS}");
        }
        Command::Execute { directory } => runner::execute(&directory)?,
    }
    Ok(true)
}

fn in_minutes(minutes: u32) -> Duration {
    Duration::from_secs(60) * minutes
}

fn list<T: ValueEnum>(title: &str, describe: impl Fn(&T) -> Option<String>) {
    println!("{title}:");
    T::value_variants()
        .iter()
        .for_each(|value| println!("  {:20}{}", name(value), describe(value).unwrap_or_default()));
}

impl Options {
    fn runner(&self, is_used: impl Fn(Feature) -> bool) -> Result<Runner, String> {
        namespaces::possible()?;
        if is_used(Feature::FakeClocks) || is_used(Feature::InitFiles) {
            lictor_tests::installed::fake_time_library()?;
        }
        if self.program.is_none() {
            binary::build();
        }
        let tested = self.program.as_deref().map_or_else(|| Ok(binary::path("lictor")), programs::checked)?;
        let previous = match &self.previous {
            Some(program) => Some(programs::checked(program)?),
            None => is_used(Feature::PreviousRelease).then(former::build).transpose()?,
        };
        let output = fs::create_dir_all(&self.output).and_then(|()| fs::canonicalize(&self.output));
        let output = output.map_err(|error| format!("{}: {error}", self.output.display()))?;
        // Other campaigns may have results there, or run at the same time.
        let output = output.join(format!("{}-{}", timeline::now().as_secs(), std::process::id()));
        // Agents that wait for a core miss the times that the oracles demand.
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let jobs = self.jobs.map_or((2 * cores).min(8), NonZero::get);
        Ok(Runner { programs: Programs { tested, previous }, output, jobs })
    }
}

/// Reads files and directories. Each schedule is named after its file.
fn read_schedules(paths: &[PathBuf]) -> Result<Vec<(String, Schedule)>, String> {
    let mut files = Vec::new();
    for path in paths {
        let Ok(entries) = fs::read_dir(path) else {
            files.push(path.clone());
            continue;
        };
        let before = files.len();
        files.extend(
            entries
                .flatten()
                .map(|entry| entry.path())
                .filter(|file| file.extension().is_some_and(|end| end == "schedule")),
        );
        if files.len() == before {
            return Err(format!("{} has no file *.schedule", path.display()));
        }
        files[before..].sort();
    }
    let mut schedules: Vec<(String, Schedule)> = Vec::new();
    for file in files {
        let schedule = fs::read_to_string(&file).map_err(|error| error.to_string()).and_then(|text| text.parse());
        let mut name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        if schedules.iter().any(|(other, _)| *other == name) {
            name += &format!("-{}", schedules.len() + 1);
        }
        schedules.push((name, schedule.map_err(|error| format!("{}: {error}", file.display()))?));
    }
    Ok(schedules)
}
