//! The first and the last table of the results: the main figures in plain words, and the missed budgets.

use std::fmt::Write;

use crate::{
    figure::Figure,
    report::{Cells, Found, number},
};

/// A figure of the summary: its description there, its section, and its name in that section.
type Headline = (&'static str, &'static str, &'static str);

/// The reference of these figures is Consul.
const BESIDE_CONSUL: &[Headline] = &[
    ("DNS answers with 10 instances", "consul", "DNS, SRV, 10 inst."),
    ("cached reads of a service's health", "consul", "health, cached, 10 inst."),
    ("writes of keys", "consul", "writes of keys"),
    ("registrations", "consul", "registrations"),
    ("memory (RSS) of a host's agent after that load", "consul", "RSS of the host's agent afterwards"),
    ("CPU of one of 100 idle hosts", "fleet", "100 hosts: a host"),
    ("traffic of such a host", "fleet", "100 hosts: traffic for a host"),
    ("CPU of their three servers", "fleet", "100 hosts: three servers"),
];
const ALONE: &[Headline] = &[
    ("a registration until DNS on another host returns it, p50", "propagation", "p50"),
    ("writes resume after the leader's process is killed", "failover", "killed until writes work"),
    ("writes resume after the leader freezes", "stalls", "the leader is stopped with SIGSTOP"),
    ("without servers, a failed check leaves the DNS of 100 hosts", "outage", "a failed check leaves DNS"),
    ("requests through the service proxy", "proxy", "Lictor"),
    ("anonymous memory of a sidecar with 10,000 instances", "memory", "lictor agent, 10,000 instances"),
    ("anonymous memory of a server with 10,000,000 keys", "ten-million", "largest server"),
];

pub fn summary(sections: &[Found]) -> String {
    let mut text = String::from("## Summary\n\n| what | Lictor | Consul | unit | section |\n|---|--:|--:|---|---|\n");
    for (headlines, shows_reference) in [(BESIDE_CONSUL, true), (ALONE, false)] {
        for (label, section, what) in headlines {
            let Some(found) = sections.iter().find(|found| found.section.name == *section) else { continue };
            let Some(figure) = found.figures.iter().find(|figure| figure.what == *what) else {
                let _ = writeln!(text, "| {label} | not measured | | | `{section}` |");
                continue;
            };
            let consul = figure.reference.filter(|_| shows_reference).map(number).unwrap_or_default();
            let _ = writeln!(text, "| {label} | {} | {consul} | {} | `{section}` |", number(figure.value), figure.unit);
        }
    }

    let budgets = figures(sections).filter(|(_, figure)| figure.budget.is_some()).count();
    let _ = match figures(sections).filter(|(_, figure)| figure.misses_budget()).count() {
        0 => writeln!(text, "\nThe run keeps all of its {budgets} budgets."),
        missed => writeln!(text, "\nThe run [misses](#missed-budgets) {missed} of its {budgets} budgets."),
    };
    text
}

/// Empty if the run keeps all budgets.
pub fn missed_budgets(sections: &[Found]) -> String {
    let mut rows = String::new();
    for (section, figure) in figures(sections).filter(|(_, figure)| figure.misses_budget()) {
        let Cells { value, budget, .. } = Cells::of(figure);
        let _ = writeln!(rows, "| `{section}` | {} | {value} | {budget} | |", figure.what);
    }
    if rows.is_empty() {
        return rows;
    }
    format!(
        "\n## Missed budgets\n\nThe reasons are added after the run; the command writes everything else.\n\n\
         | section | what | value | budget | reason |\n|---|---|--:|--:|---|\n{rows}"
    )
}

fn figures(sections: &[Found]) -> impl Iterator<Item = (&str, &Figure)> {
    sections.iter().flat_map(|found| found.figures.iter().map(|figure| (found.section.name, figure)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sections::named;

    #[test]
    fn every_headline_names_a_section() {
        for (_, section, _) in BESIDE_CONSUL.iter().chain(ALONE) {
            assert!(named(section).is_ok(), "{section}");
        }
    }

    #[test]
    fn the_tables_show_what_the_run_has_measured_and_missed() {
        let host = Figure { reference: Some(0.4), ..Figure::new("100 hosts: a host", 0.35, "%").at_most(0.3) };
        let figures = vec![host, Figure::new("other", 1.0, "").at_most(2.0)];
        let sections = [Found { section: named("fleet").unwrap(), figures, failure: None }];

        let summary = summary(&sections);
        for line in [
            "| CPU of one of 100 idle hosts | 0.35 | 0.40 | % | `fleet` |",
            "| traffic of such a host | not measured | | | `fleet` |",
            "The run [misses](#missed-budgets) 1 of its 2 budgets.",
        ] {
            assert!(summary.lines().any(|own| own == line), "{line}\n{summary}");
        }
        assert!(!summary.contains("`consul`"), "{summary}");
        assert!(missed_budgets(&sections).ends_with("|---|\n| `fleet` | 100 hosts: a host | 0.35 | ≤ 0.30 | |\n"));
        assert_eq!(missed_budgets(&[]), "");
    }
}
