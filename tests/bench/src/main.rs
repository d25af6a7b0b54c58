//! `cargo run --profile dist -p lictor-bench` measures Lictor against its budgets and prints a table.
//!
//! It runs real processes on loopback, started by the harness of the system tests: three servers,
//! one sidecar with the `lictor` binary and one with the slim binary. dnsperf, wrk and the
//! benchmark's own clients generate the load. Throughput is counted per second of CPU time of
//! all Lictor processes together, which makes figures meaningful on a shared machine; load
//! generators are separate processes and not counted. A figure is the median of several short runs.
//!
//! - [`sections`] contains the benchmarks, one per file; [`load`]
//!   the load generators; [`registry`] the registered services;
//! - [`processor`], [`footprint`] and [`traffic`] measure processes, [`figure`] is one result with its budget;
//! - [`floor`] measures this machine's limits for comparison;
//! - [`supervise`] runs each section in a separate process and cleans up after it; [`report`] and [`summary`] write the tables.
//!
//! A slow machine is no failure: a missed budget fails the run only in the section `counts`, which `tests/run release` runs.

mod disk;
mod figure;
mod floor;
mod footprint;
mod load;
mod processor;
mod registry;
mod report;
mod sections;
mod summary;
mod supervise;
mod traffic;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Parser;
#[cfg(test)]
use lictor_features as _;
use lictor_tests::binary;

use crate::{
    report::Report,
    sections::{BESIDE_CONSUL, COUNTS, Effort, SECTIONS, Section},
};

/// Measures Lictor against its budgets
#[derive(Parser)]
struct Arguments {
    /// Run only these sections, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "SECTION", value_parser = sections::named)]
    only: Vec<&'static Section>,
    /// Fewer and shorter runs, which show only large changes
    #[arg(long)]
    quick: bool,
    /// Also measure this Consul program, as the reference of the sections `consul`, `fleet` and `mesh`
    #[arg(long, value_name = "PROGRAM", value_parser = existing_program)]
    consul: Option<&'static Path>,
    /// Run this `lictor` in the section `counts`, instead of building the release
    #[arg(long, value_name = "PROGRAM", value_parser = existing_program)]
    counted: Option<&'static Path>,
    /// Also write the results to this file, as Markdown
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    /// Run one section in this process and print its figures as lines of JSON
    #[arg(long, hide = true, value_name = "SECTION", value_parser = sections::named)]
    section: Option<&'static Section>,
    /// Run as a reference server for comparison, until killed
    #[arg(long, hide = true, value_name = "PLACE")]
    floor: Option<floor::Place>,
}

fn existing_program(name: &str) -> Result<&'static Path, &'static str> {
    let path = Path::new(name).canonicalize().ok().filter(|path| path.is_file()).or_else(|| supervise::program(name));
    Ok(Box::leak(path.ok_or("it is neither a file nor a program in PATH")?.into_boxed_path()))
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let effort = Effort { is_quick: arguments.quick, consul: arguments.consul, counted: arguments.counted };
    if let Some(place) = arguments.floor {
        return match floor::run(place) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                report::complain(&format!("floor: {error}"));
                ExitCode::FAILURE
            }
        };
    }
    if let Some(section) = arguments.section {
        supervise::run_supervised(section, effort);
        return ExitCode::SUCCESS;
    }
    let usual = SECTIONS.iter().filter(|section| !(effort.is_quick && section.is_slow));
    let usual = usual.filter(|section| effort.consul.is_some() || section.name != BESIDE_CONSUL);
    let chosen = if arguments.only.is_empty() { usual.collect() } else { arguments.only };
    if let Err(problem) = supervise::can_run(&chosen) {
        report::complain(&problem);
        return ExitCode::FAILURE;
    }

    // A build takes longer than the time limit of a section.
    if chosen.iter().any(|section| section.name != COUNTS) {
        binary::build();
    }
    if effort.counted.is_none() && chosen.iter().any(|section| section.name == COUNTS) {
        binary::build_release();
    }
    if chosen.iter().any(|section| section.needs_slim) {
        binary::build_slim();
    }

    let mut report = Report::begin(effort);
    for section in chosen {
        report.section(section);
        let ended = supervise::run(section, effort, |figure| report.figure(figure));
        if let Err(problem) = ended {
            report.failure(problem);
        }
    }
    match arguments.markdown.map_or(Ok(()), |file| report.write_markdown(&file)) {
        Ok(()) if report.has_passed() => ExitCode::SUCCESS,
        Ok(()) => ExitCode::FAILURE,
        Err(problem) => {
            report::complain(&problem);
            ExitCode::FAILURE
        }
    }
}
