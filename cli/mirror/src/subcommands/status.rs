//! `lictor mirror status`: how far the mirror is, and what still depends on Consul.
//!
//! Exit code 0: hosts and clients can change over, or with `-can-stop`, Consul can be stopped; 1: not now; 2: an error.

use std::{io, process::ExitCode, time::Duration};

use anyhow::bail;
use lictor_base::time::Time;
use lictor_terminal::{format::json, table::lines};
use serde::{Serialize, Serializer};

use crate::{
    arguments::{self, StatusFlags},
    catalog,
    keys::Keys,
    memory::lineage,
    node::{self, Comparison, Remaining, State},
    registry::Registry,
    run::REPORT_EVERY,
    side::Side,
};

/// Maximum lag at which the registries count as equal.
const LAG_MAX: Duration = Duration::from_secs(2);
/// Maximum age of the last report of a running mirror.
const REPORT_MAX_AGE: Duration = REPORT_EVERY.saturating_mul(3);

/// The printed state.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Status {
    from: String,
    both_ways: bool,
    lag_seconds: f64,
    problems: Vec<String>,
    /// The hosts whose agents are members in Consul.
    hosts_in_consul: Vec<String>,
    /// The locks that clients can acquire in Consul only.
    locks_in_consul: Vec<String>,
    /// The prepared queries that are bound to sessions in Consul, and therefore not mirrored.
    queries_in_consul: Vec<String>,
    /// Whether the mirror has compared the current state of this cluster with Consul. The lists are complete only then.
    compared: bool,
    can_change_over: Verdict,
    can_stop_consul: Verdict,
}

/// Whether a step of the move is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Yes,
    No,
    /// The mirror has not compared the registries. This is printed as no, and the problems give the reason.
    Unknown,
}

impl Verdict {
    /// The verdict with a further condition.
    fn and(self, holds: bool) -> Self {
        if holds { self } else { Self::No }
    }

    fn is_yes(self) -> bool {
        self == Self::Yes
    }
}

impl Serialize for Verdict {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bool(self.is_yes())
    }
}

/// Prints the state.
pub async fn run(flags: StatusFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let registry = arguments::registry(Side::Lictor, &flags.http)?;
    let status = read(&registry).await?;
    let text = if flags.format.is_json() { json(&status)? } else { table(&status) };
    write!(out, "{text}")?;
    let verdict = if flags.can_stop { status.can_stop_consul } else { status.can_change_over };
    Ok(if verdict.is_yes() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn read(registry: &Registry) -> anyhow::Result<Status> {
    // The order matters. The mirror reports a host or a lock until the registry shows it, and the lineage reveals a restore
    // between the reads.
    let state = node::state(registry).await?.unwrap_or_default();
    let mut hosts = catalog::mirrored_members(registry).await?;
    let mut locks = locks(registry).await?;
    let lineage = registry.lineage().await?;

    let compared = match &state.comparison {
        Comparison::Unknown => false,
        Comparison::Since(all) => all.iter().all(|since| lineage::is_uninterrupted(Some(*since), lineage.as_ref())),
    };
    let problems = problems(&state, compared);

    let mut queries = Vec::new();
    for remaining in state.remaining {
        match remaining {
            Remaining::Host(name) => hosts.push(name),
            Remaining::Lock(name) => locks.push(name),
            Remaining::Query(name) => queries.push(name),
        }
    }
    for names in [&mut hosts, &mut locks] {
        names.sort_unstable();
        names.dedup();
    }

    let can_change_over = if compared { Verdict::Yes.and(problems.is_empty()) } else { Verdict::Unknown };
    Ok(Status {
        can_stop_consul: can_change_over.and(hosts.is_empty() && locks.is_empty() && queries.is_empty()),
        from: state.from,
        both_ways: state.both_ways,
        lag_seconds: state.lag.as_secs_f64(),
        problems,
        hosts_in_consul: hosts,
        locks_in_consul: locks,
        queries_in_consul: queries,
        compared,
        can_change_over,
    })
}

/// The problems that the mirror has reported, or else those of its report.
fn problems(state: &State, compared: bool) -> Vec<String> {
    if !state.problems.is_empty() {
        state.problems.clone()
    } else if let Err(error) = check_report(state) {
        vec![error.to_string()]
    } else if !compared {
        vec!["the mirror has not compared the registries since the last restore or election".into()]
    } else if state.lag > LAG_MAX {
        vec![format!("the mirror is {} s behind", state.lag.as_secs())]
    } else {
        Vec::new()
    }
}

/// Checks whether the state is that of a running mirror.
///
/// # Errors
/// No mirror has reported it recently.
pub fn check_report(state: &State) -> anyhow::Result<()> {
    let age = Duration::from_millis(Time::now().0.saturating_sub(state.reported_ms));
    if state.reported_ms == 0 {
        bail!("no mirror has reported its state to this cluster");
    }
    if age > REPORT_MAX_AGE {
        bail!("the mirror has not reported its state for {} s", age.as_secs());
    }
    Ok(())
}

/// The keys whose locks clients can acquire in Consul only.
async fn locks(registry: &Registry) -> anyhow::Result<Vec<String>> {
    Ok(Keys::locked_by_mirror(registry).await?.into_keys().collect())
}

/// The hosts and locks that are still in Consul.
pub async fn remaining(registry: &Registry) -> anyhow::Result<Vec<String>> {
    let hosts = catalog::mirrored_members(registry).await?.into_iter().map(|host| format!("host {host}"));
    Ok(hosts.chain(locks(registry).await?.into_iter().map(|lock| format!("lock {lock}"))).collect())
}

fn table(status: &Status) -> String {
    let yes_or_no = |verdict: Verdict| if verdict.is_yes() { "yes" } else { "no" }.to_owned();
    let list = |list: &[String]| if list.is_empty() { "none".to_owned() } else { list.join(", ") };
    let remaining =
        |names: &[String]| if names.is_empty() && !status.compared { "unknown".into() } else { list(names) };
    let direction = if status.both_ways { " and back" } else { "" };

    let mut rows = vec![
        ("Mirrors", format!("{}{direction}", status.from)),
        ("Lag", format!("{:.1} s", status.lag_seconds)),
        ("Problems", list(&status.problems)),
        ("Hosts still in Consul", remaining(&status.hosts_in_consul)),
        ("Locks still in Consul", remaining(&status.locks_in_consul)),
    ];
    if !status.queries_in_consul.is_empty() {
        rows.push(("Queries still in Consul", list(&status.queries_in_consul)));
    }
    rows.push(("Hosts can change over", yes_or_no(status.can_change_over)));
    rows.push(("Consul can be stopped", yes_or_no(status.can_stop_consul)));
    let rows: Vec<_> = rows.into_iter().map(|(name, value)| vec![name.to_owned(), value]).collect();
    lines(&rows, "  ")
}
