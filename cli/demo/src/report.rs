//! Prints the demo: numbered steps with their conditions and durations. Colours are used only on a terminal.

use std::{
    fmt,
    io::{self, IsTerminal, Stdout, Write},
    time::{Duration, Instant},
};

use super::{
    failure::Failure,
    plan::{Plan, SERVICE},
    process::Processes,
};

const GREEN: &str = "\x1b[32m";
const RED: &str = "\x1b[31m";
const BOLD: &str = "\x1b[1m";
const DIM: &str = "\x1b[2m";
const PLAIN: &str = "\x1b[0m";

/// Prints to stdout and flushes every line.
pub struct Report {
    out: Stdout,
    colours: bool,
    started: Instant,
    step: usize,
    step_started: Instant,
    summary: Vec<String>,
}

impl Report {
    /// Creates a report on stdout.
    pub fn new() -> Self {
        let out = io::stdout();
        let colours = out.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        let now = Instant::now();
        Self { out, colours, started: now, step: 0, step_started: now, summary: Vec::new() }
    }

    /// Starts a step.
    pub fn step(&mut self, title: &str) -> io::Result<()> {
        self.step += 1;
        self.step_started = Instant::now();
        let number = self.step;
        self.line(format_args!("\n{number:2}  {}", self.painted(BOLD, title)))
    }

    /// Prints the condition that the step waits for.
    pub fn waiting(&mut self, what: &str) -> io::Result<()> {
        self.line(format_args!("      {}", self.painted(DIM, &format!("waiting until {what}"))))
    }

    /// Prints text that belongs to the step.
    pub fn text(&mut self, text: &str) -> io::Result<()> {
        text.lines().try_for_each(|line| self.line(format_args!("      {line}")))
    }

    /// Marks the step, or a part of it, as done. Prints the time since its start.
    pub fn done(&mut self, what: &str) -> io::Result<()> {
        let elapsed = self.step_started.elapsed();
        self.line(format_args!("    {} {what} ({})", self.painted(GREEN, "✓"), seconds(elapsed)))
    }

    /// Stores a sentence for the summary.
    pub fn add_to_summary(&mut self, message: String) {
        self.summary.push(message);
    }

    /// Prints the summary after the last step.
    pub fn passed(&mut self, keep: bool) -> io::Result<()> {
        let steps = self.step;
        let took = seconds(self.started.elapsed());
        self.line(format_args!("\n{} in {took}.", self.painted(GREEN, &format!("All {steps} steps passed"))))?;
        let summary = std::mem::take(&mut self.summary);
        summary.iter().try_for_each(|message| self.line(format_args!("{message}")))?;
        if keep {
            return Ok(());
        }
        self.line(format_args!("\nTo keep the cluster running and try it: lictor demo --keep"))
    }

    /// Prints a failed step. `tail` is the name of a process and the end of its log.
    pub fn failed(&mut self, failure: Failure, tail: Option<(String, String)>) -> io::Result<()> {
        let failure = anyhow::Error::from(failure);
        let elapsed = seconds(self.step_started.elapsed());
        self.line(format_args!("    {} {failure:#} ({elapsed})", self.painted(RED, "✗")))?;
        let Some((process, log)) = tail else { return Ok(()) };
        if log.is_empty() {
            return self.line(format_args!("\nThe log of {process} is empty."));
        }
        self.line(format_args!("\nThe end of {process}'s log:"))?;
        log.lines().try_for_each(|line| self.line(format_args!("  {line}")))
    }

    /// Reports a signal before the last step was done.
    pub fn interrupted(&mut self) -> io::Result<()> {
        self.line(format_args!("\nInterrupted; stopping all processes."))
    }

    /// Prints the addresses and process IDs of all processes, and commands to try.
    pub fn addresses(&mut self, plan: &Plan, processes: &Processes) -> io::Result<()> {
        let id = |name: &str| processes.id(name).unwrap_or_default();
        self.line(format_args!("\nThe cluster runs until you press Ctrl-C:\n"))?;
        for host in plan.hosts() {
            let name = &host.name;
            let http = host.http_address();
            let dns = host.dns();
            self.line(format_args!("  {name:10} pid {:<7}  http {http}  dns {dns}", id(name)))?;
        }
        for instance in &plan.instances {
            let name = &instance.name;
            let address = instance.address;
            self.line(format_args!("  {name:10} pid {:<7}  tcp  {address}", id(name)))?;
        }

        let Some(sidecar) = plan.sidecars.first() else { return Ok(()) };
        let http = sidecar.http_address();
        let dns = sidecar.dns();
        self.line(format_args!("\nTry:\n"))?;
        self.line(format_args!("  lictor members -http-addr={http}"))?;
        self.line(format_args!("  dig @{} -p {} {SERVICE}.service.consul SRV", dns.ip(), dns.port()))?;
        self.line(format_args!("  curl 'http://{http}/v1/health/service/{SERVICE}?passing&pretty'\n"))
    }

    fn painted(&self, colour: &str, text: &str) -> String {
        if self.colours { format!("{colour}{text}{PLAIN}") } else { text.into() }
    }

    fn line(&self, line: fmt::Arguments<'_>) -> io::Result<()> {
        let mut out = self.out.lock();
        writeln!(out, "{line}")?;
        out.flush()
    }
}

/// Formats a duration: `1.24 s`.
pub fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}
