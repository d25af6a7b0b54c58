//! Runs a schedule in a child process with separate namespaces, so that several runs can share a machine and none
//! leaves a process or a mount behind.

use std::{
    env,
    fs::{self, File},
    io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use lictor_tests::namespaces::{Entered, enter};
use rustix::process::{Pid, Signal, kill_current_process_group, kill_process_group};

use crate::{
    installation::{LIMIT, node::write},
    programs::Programs,
    run::{self, Verdict},
    schedule::Schedule,
};

/// Files in the directory of a run.
pub const SCHEDULE_FILE: &str = "schedule";
pub const LOG_FILE: &str = "run.log";
const PROGRAMS_FILE: &str = "programs.json";
const VERDICT_FILE: &str = "verdict.json";

pub struct Runner {
    pub programs: Programs,
    /// Has a directory for each run that has failed.
    pub output: PathBuf,
    /// Number of runs at the same time.
    pub jobs: usize,
}

impl Runner {
    /// Runs a schedule in `directory`, which is removed again if the run passes. An error is a fault of the campaign.
    pub fn run(&self, schedule: &Schedule, directory: &Path) -> Result<Verdict, String> {
        let failed = |error: io::Error| format!("{}: {error}", directory.display());
        fs::create_dir_all(directory).map_err(failed)?;
        write(&directory.join(SCHEDULE_FILE), schedule.to_string())?;
        write(
            &directory.join(PROGRAMS_FILE),
            serde_json::to_string(&self.programs).map_err(|error| error.to_string())?,
        )?;
        let log = File::create(directory.join(LOG_FILE)).map_err(failed)?;
        let mut command = Command::new(env::current_exe().map_err(failed)?);
        command.arg("execute").arg(directory).process_group(0);
        command.stdin(Stdio::piped()).stdout(log.try_clone().map_err(failed)?).stderr(log);
        let mut child = command.spawn().map_err(failed)?;

        let pauses: Duration = schedule.steps.iter().map(|step| step.pause + 3 * LIMIT).sum();
        let deadline = Instant::now() + pauses + 6 * LIMIT;
        while child.try_wait().map_err(failed)?.is_none() {
            if Instant::now() > deadline {
                kill_process_group(Pid::from_child(&child), Signal::KILL).map_err(|error| failed(error.into()))?;
            }
            thread::sleep(Duration::from_millis(50));
        }
        let verdict = fs::read(directory.join(VERDICT_FILE)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let verdict: Verdict = verdict.ok_or_else(|| {
            let log = fs::read_to_string(directory.join(LOG_FILE)).unwrap_or_default();
            format!("the run has no verdict; {} has:\n{log}", directory.join(LOG_FILE).display())
        })?;
        if verdict.violations.is_empty() {
            fs::remove_dir_all(directory).map_err(failed)?;
        }
        Ok(verdict)
    }

    /// Calls `work` for every item, on as many threads as there are jobs.
    pub fn in_parallel<T>(&self, items: impl Iterator<Item = T> + Send, work: impl Fn(T) + Sync) {
        let items = Mutex::new(items);
        let next = || items.lock().ok()?.next();
        thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(|| std::iter::from_fn(next).for_each(&work));
            }
        });
    }
}

/// The child process: runs the schedule in `directory`, and writes the verdict there.
pub fn execute(directory: &Path) -> Result<(), String> {
    let read = |name: &str| fs::read_to_string(directory.join(name)).map_err(|error| format!("{name}: {error}"));
    match enter(env::args_os().skip(1)) {
        Entered::Inside => {}
        Entered::Ran(_) => return Ok(()),
        Entered::Impossible(reason) => return Err(reason),
    }
    // The parent holds the other end of the input. When it is interrupted or killed, everything here ends, too.
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        kill_current_process_group(Signal::KILL)
    });
    // A panic of a client would otherwise go unnoticed.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        let _ = kill_current_process_group(Signal::KILL);
    }));
    let programs = serde_json::from_str(&read(PROGRAMS_FILE)?).map_err(|error| format!("{PROGRAMS_FILE}: {error}"))?;
    let verdict = run::run(&read(SCHEDULE_FILE)?.parse()?, programs, directory);
    write(&directory.join(VERDICT_FILE), serde_json::to_string(&verdict).map_err(|error| error.to_string())?)
}
