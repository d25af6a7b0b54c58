//! `lictor doctor`: reports the problems of a cluster, with their remedies.

use std::{io, process::ExitCode, time::Duration};

use clap::Args;
use lictor_api_client::{
    client::ClientError,
    own_endpoints::explain,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_base::error_phrases::NO_LEADER;
use lictor_doctor::{Cluster, Diagnosis, Finding, Severity, SymptomKind, diagnose};
use lictor_terminal::{
    format::{self, FormatFlags},
    text::one_line,
};
use tokio::time::{Instant, sleep};

const EXAMPLES: &str = "\
It examines all agents of a datacenter, and needs operator:read.
It exits with 0 if nothing is wrong, with 2 for warnings, with 3 for errors, and with 1 if the agent cannot be asked.

Examples:
  This datacenter:
    lictor doctor
  Another one, for a script:
    lictor doctor -datacenter=dc2 -format=json";

const EXIT_WARNINGS: u8 = 2;
const EXIT_ERRORS: u8 = 3;
/// How long it waits for agents that have just started, or have a new leader.
const SETTLING_TIME: Duration = Duration::from_secs(6);
/// The findings that end by themselves soon after that.
const TRANSIENT: [SymptomKind; 5] =
    [SymptomKind::Silent, SymptomKind::Connection, SymptomKind::Write, SymptomKind::Lookup, SymptomKind::RemoteLookup];
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Flags of `doctor`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct DoctorFlags {
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

/// Prints the findings.
pub async fn run(flags: DoctorFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let agent = target::agent(&flags.http)?;
    let deadline = Instant::now() + SETTLING_TIME;
    let query = Query::new("/v1/lictor/doctor").maybe("dc", flags.http.datacenter.as_deref());

    let diagnosis = loop {
        let found: Diagnosis = match agent.get(query.as_str()).await {
            Ok(found) => found,
            // Before its first leader, an agent cannot check the token, and shows nothing.
            Err(ClientError::Status { reason, .. }) if NO_LEADER.begins(&reason) => diagnose(&Cluster::default()),
            Err(error) => return Err(explain(error)),
        };
        if Instant::now() >= deadline || found.findings.iter().all(|finding| !TRANSIENT.contains(&finding.kind)) {
            break found;
        }
        sleep(POLL_INTERVAL).await;
    };

    let text = if flags.format.is_json() { format::json(&diagnosis)? } else { text(&diagnosis) };
    // A closed output must not change the exit code.
    let _ = write!(out, "{text}");
    Ok(match diagnosis.findings.iter().map(|finding| finding.severity).min() {
        None => ExitCode::SUCCESS,
        Some(Severity::Warning) => EXIT_WARNINGS.into(),
        Some(Severity::Error) => EXIT_ERRORS.into(),
    })
}

fn text(diagnosis: &Diagnosis) -> String {
    let Diagnosis { datacenter, agents, examined, findings } = diagnosis;
    let count = |severity, name| match findings.iter().filter(|finding| finding.severity == severity).count() {
        0 => None,
        1 => Some(format!("1 {name}")),
        many => Some(format!("{many} {name}s")),
    };
    let counts: Vec<_> =
        [count(Severity::Error, "error"), count(Severity::Warning, "warning")].into_iter().flatten().collect();
    let verdict = if counts.is_empty() { "nothing is wrong".into() } else { counts.join(", ") };
    let last = match agents {
        0 => format!("No agent could be examined: {verdict}."),
        _ => format!("Examined {examined} of {agents} agents in {datacenter}: {verdict}."),
    };
    findings.iter().flat_map(describe).chain([last]).map(|line| one_line(&line) + "\n").collect()
}

fn describe(finding: &Finding) -> Vec<String> {
    let label = match finding.severity {
        Severity::Error => "ERROR  ",
        Severity::Warning => "WARNING",
    };
    let mut lines = vec![format!("{label}  {}", finding.summary)];
    for affected in &finding.nodes {
        let separator = if affected.detail.is_empty() { "" } else { ": " };
        lines.push(format!("    {}{separator}{}", affected.node, affected.detail));
    }
    let unnamed = finding.count.saturating_sub(finding.nodes.len());
    lines.extend((unnamed > 0).then(|| format!("    and {unnamed} more")));
    lines.extend([format!("  -> {}", finding.remedy), String::new()]);
    lines
}
