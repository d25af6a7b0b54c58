//! The results: a table on the terminal during the run, and a Markdown file.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a measurement prints its results")]

use std::{fmt::Write, fs, path::Path, process::Command, time::Instant};

use crate::{
    figure::{Budget, Figure},
    sections::{COUNTS, Effort, Section},
    summary::{missed_budgets, summary},
    supervise::program,
};

/// The results so far.
#[derive(Debug)]
pub struct Report {
    begun: Instant,
    machine: String,
    has_consul: bool,
    sections: Vec<Found>,
}

/// The results of one section.
#[derive(Debug)]
pub struct Found {
    pub section: &'static Section,
    pub figures: Vec<Figure>,
    pub failure: Option<String>,
}

/// Prints why the benchmark cannot run or write its results.
pub fn complain(problem: &str) {
    eprintln!("{problem}");
}

impl Report {
    /// Creates a report and prints the machine's description.
    pub fn begin(effort: Effort) -> Self {
        let machine = machine(effort);
        println!("{machine}");
        Self { begun: Instant::now(), machine, has_consul: effort.consul.is_some(), sections: Vec::new() }
    }

    /// Starts a section.
    pub fn section(&mut self, section: &'static Section) {
        println!("\n{}: {}", section.name, section.about.replace('`', ""));
        println!("  {:34} {:>10} {:12} {:>9} {:6} {:>10}  note", "what", "value", "unit", "budget", "", "reference");
        self.sections.push(Found { section, figures: Vec::new(), failure: None });
    }

    /// Adds a figure to the current section.
    pub fn figure(&mut self, figure: Figure) {
        let cells = Cells::of(&figure);
        let Cells { value, budget, verdict, reference } = &cells;
        let Figure { what, unit, note, .. } = &figure;
        println!("  {what:34} {value:>10} {unit:12} {budget:>9} {verdict:6} {reference:>10}  {note}");
        if let Some(found) = self.sections.last_mut() {
            found.figures.push(figure);
        }
    }

    /// Marks the current section as failed.
    pub fn failure(&mut self, problem: String) {
        println!("  FAILED: {problem}");
        if let Some(found) = self.sections.last_mut() {
            found.failure = Some(problem);
        }
    }

    /// Whether every section has completed, and the section [`COUNTS`] has kept its budgets.
    pub fn has_passed(&self) -> bool {
        self.sections.iter().all(|found| {
            let has_grown = found.section.name == COUNTS && found.figures.iter().any(Figure::misses_budget);
            found.failure.is_none() && !has_grown
        })
    }

    /// Writes all results to a Markdown file.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_markdown(&self, file: &Path) -> Result<(), String> {
        fs::write(file, self.markdown()).map_err(|error| format!("{}: {error}", file.display()))
    }

    fn markdown(&self) -> String {
        let mut text = format!(
            "# Results\n\n{}\nMade by `cargo run --profile dist -p lictor-bench -- {}--markdown FILE` in {:.0} s.\n",
            summary(&self.sections),
            if self.has_consul { "--consul PROGRAM " } else { "" },
            self.begun.elapsed().as_secs_f64()
        );
        let _ = writeln!(text, "{}.\n", self.machine);
        text.push_str(
            "An instance has one check. `/CPU-s` is per second of CPU time of all Lictor processes together; the \
             percentage of a process is its share. The reference for DNS, health and keys is a baseline: a process that sends a \
             constant response of the same length, with the same system calls or the same HTTP library. Budgets of \
             throughput there are parts of it, because machines differ. Every budget is a count, or a ratio within one run. A value \
             with the note \"measured with\" or \"measured at\" is calculated from that smaller size.\n",
        );
        for Found { section, figures, failure } in &self.sections {
            let _ = writeln!(text, "\n## {}: {}\n", section.name, section.about);
            text.push_str(
                "| what | value | unit | budget | | reference | ratio | note |\n|---|--:|---|--:|---|--:|--:|---|\n",
            );
            for figure in figures {
                let Cells { value, budget, verdict, reference } = Cells::of(figure);
                let Figure { what, unit, note, .. } = figure;
                let ratio = figure.reference.map(|reference| format!("{:.2}", figure.value / reference));
                let ratio = ratio.unwrap_or_default();
                let _ = writeln!(
                    text,
                    "| {what} | {value} | {unit} | {budget} | {verdict} | {reference} | {ratio} | {note} |"
                );
            }
            if !section.method.is_empty() {
                let _ = writeln!(text, "\n{}", section.method);
            }
            if let Some(problem) = failure {
                let _ = writeln!(text, "\nFailed: {problem}");
            }
        }
        text + &missed_budgets(&self.sections)
    }
}

/// A figure as text.
pub struct Cells {
    pub value: String,
    pub budget: String,
    verdict: &'static str,
    reference: String,
}

impl Cells {
    pub fn of(figure: &Figure) -> Self {
        let budget = match figure.budget {
            Some(Budget::AtLeast(least)) => format!("≥ {}", number(least)),
            Some(Budget::AtMost(most)) => format!("≤ {}", number(most)),
            None => String::new(),
        };
        let verdict = match figure.budget {
            Some(budget) if budget.holds(figure.value) => "pass",
            Some(_) => "MISS",
            None => "",
        };
        Self {
            value: number(figure.value),
            budget,
            verdict,
            reference: figure.reference.map(number).unwrap_or_default(),
        }
    }
}

/// Formats a number with its significant digits: thousands separators from 1,000 on, decimals below 100.
pub fn number(value: f64) -> String {
    if value >= 1000.0 {
        let digits = format!("{value:.0}");
        let apart = digits.as_bytes().rchunks(3).rev().map(|part| String::from_utf8_lossy(part).into_owned());
        return apart.collect::<Vec<_>>().join(",");
    }
    let decimals = if value >= 100.0 || value.fract() == 0.0 {
        0
    } else if value >= 10.0 {
        1
    } else if value >= 0.1 {
        2
    } else {
        3
    };
    format!("{value:.decimals$}")
}

/// The date, the machine, the commit and the program versions.
fn machine(effort: Effort) -> String {
    let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpuinfo.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or("unknown processor", |(_, model)| model);
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let memory =
        memory.lines().find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse::<f64>().ok());
    format!(
        "{}; {cores} cores of {model}, {:.0} GiB; Linux {}; Lictor {}, commit {}; {}{}",
        invoke("date", &["-u", "+%F"]),
        memory.unwrap_or_default() / 1024.0 / 1024.0,
        kernel.trim(),
        env!("CARGO_PKG_VERSION"),
        invoke("git", &["-C", env!("CARGO_MANIFEST_DIR"), "describe", "--always", "--dirty", "--exclude=*"]),
        versions(effort).join("; "),
        if effort.is_quick { "; quick" } else { "" }
    )
}

/// The versions of the compiler, and of the installed peers.
fn versions(effort: Effort) -> Vec<String> {
    let programs = [
        ("rustc", program("rustc"), "--version"),
        ("Consul", effort.consul.map(Path::to_owned), "version"),
        ("HAProxy", program("haproxy"), "-v"),
        ("Traefik", program("traefik"), "version"),
        ("Unbound", program("unbound"), "-V"),
        ("etcd", program("etcd"), "--version"),
    ];
    let versions = programs.into_iter().filter_map(|(name, path, flag)| {
        let printed = invoke(&path?.to_string_lossy(), &[flag]);
        let mut numbers = printed.split(|character: char| !character.is_ascii_digit() && character != '.');
        Some(format!("{name} {}", numbers.find(|number| number.contains('.'))?))
    });
    versions.collect()
}

/// A program's output, or an empty string if it cannot be run.
fn invoke(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missed_count_fails_the_run() {
        for (name, value, expected) in [(COUNTS, 110.0, true), (COUNTS, 111.0, false), ("dns", 111.0, true)] {
            let section = crate::sections::named(name).unwrap();
            let figures = vec![Figure::new("cost", value, "").at_most(110.0)];
            let sections = vec![Found { section, figures, failure: None }];
            let report = Report { begun: Instant::now(), machine: String::new(), has_consul: false, sections };
            assert_eq!(report.has_passed(), expected, "{name} {value}");
        }
    }

    #[test]
    fn numbers_have_significant_digits_only() {
        for (value, expected) in [
            (0.0, "0"),
            (0.0042, "0.004"),
            (0.456, "0.46"),
            (12.34, "12.3"),
            (50.0, "50"),
            (123.4, "123"),
            (1000.0, "1,000"),
            (12_345.6, "12,346"),
            (1_234_567.0, "1,234,567"),
        ] {
            assert_eq!(number(value), expected);
        }
    }
}
