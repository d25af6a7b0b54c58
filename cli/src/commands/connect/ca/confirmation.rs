//! After a distrust, asks every known datacenter whether it has dropped the former roots. One that has the new root has done so.

use std::{io, process::ExitCode, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use lictor_api_client::{client::Agent, query::Query, target::HttpFlags};
use lictor_base::{duration, text::shell_word};
use lictor_terminal::text::one_line;
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout_at};

use crate::commands::mesh;

const ROOTS: &str = "/v1/connect/ca/roots";
const UNCONFIRMED: u8 = 2;
const PAUSE: Duration = Duration::from_millis(200);
/// Even without a wait, each datacenter has this time for one answer.
const SHORTEST_WAIT: Duration = Duration::from_secs(1);
/// Keeps the deadline within the range of the clock.
const LONGEST_WAIT: Duration = Duration::from_hours(24);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Roots {
    trust_domain: String,
    roots: Vec<Root>,
}

#[derive(Deserialize)]
struct Root {
    #[serde(rename = "ID")]
    id: String,
}

/// The state of a datacenter.
enum Status {
    Dropped,
    WithoutMesh,
    /// It has this other trust domain, and so never had the former roots.
    OtherMesh(String),
    /// With the reason.
    Unconfirmed(String),
}

/// The new root, and how long the datacenters may need for it.
struct Expectation<'a> {
    agent: &'a Agent,
    root_id: &'a str,
    /// `None` if it could not be read.
    trust_domain: Option<String>,
    deadline: Instant,
}

/// Prints each datacenter as it confirms, and then those that have not.
pub async fn wait(
    agent: &Agent,
    http: &HttpFlags,
    root_id: &str,
    limit: Duration,
    out: &mut impl io::Write,
) -> anyhow::Result<ExitCode> {
    out.flush()?;
    let limit = limit.clamp(SHORTEST_WAIT, LONGEST_WAIT);
    // The list has failed datacenters too.
    let names: Vec<String> = match agent.get(Query::new("/v1/catalog/datacenters").in_datacenter(http).as_str()).await {
        Ok(names) => names,
        Err(error) => {
            writeln!(out, "NOT CONFIRMED: the datacenters cannot be listed: {}", one_line(&error.to_string()))?;
            return explain_unconfirmed(agent, http, "DATACENTER", out);
        }
    };
    if names.len() > 1 {
        writeln!(out, "Waiting up to {} for {} datacenters", duration::show(limit), names.len())?;
        out.flush()?;
    }

    let deadline = Instant::now() + limit;
    let own = timeout_at(deadline, agent.get::<Roots>(Query::new(ROOTS).in_datacenter(http).as_str())).await;
    let trust_domain = own.ok().and_then(Result::ok).map(|roots| roots.trust_domain);
    let expectation = &Expectation { agent, root_id, trust_domain, deadline };
    let mut answers: FuturesUnordered<_> =
        names.iter().map(|name| async move { (name, expectation.follow(name).await) }).collect();

    let mut unconfirmed = None;
    while let Some((name, status)) = answers.next().await {
        let line = match status {
            Status::Dropped => format!("{name} has dropped the former roots"),
            Status::WithoutMesh => format!("{name} has no mesh"),
            Status::OtherMesh(domain) => format!("{name} keeps the roots of another mesh, {domain}"),
            Status::Unconfirmed(reason) => {
                unconfirmed = Some(name);
                format!("NOT CONFIRMED by {name}: {reason}")
            }
        };
        writeln!(out, "{}", one_line(&line))?;
        out.flush()?;
    }

    if let Some(name) = unconfirmed {
        return explain_unconfirmed(agent, http, name, out);
    }
    writeln!(out, "The former roots are no longer trusted. Calls fail until both ends have new certificates.")?;
    Ok(ExitCode::SUCCESS)
}

fn explain_unconfirmed(
    agent: &Agent,
    http: &HttpFlags,
    datacenter: &str,
    out: &mut impl io::Write,
) -> anyhow::Result<ExitCode> {
    let url = agent.url(Query::new(ROOTS).pair("dc", datacenter).as_str());
    let doctor = HttpFlags { datacenter: Some(datacenter.into()), ..http.clone() }.command_line("doctor");
    writeln!(
        out,
        "\nA datacenter that has not confirmed may still accept the former certificates, and sign more of them.\n\
         It drops the former roots by itself when it reaches the primary one, so do not rotate again.\n\
         It has done so when its roots include the new one:\n  curl {}\nFor the cause:\n  {}",
        one_line(&shell_word(&url)),
        one_line(&doctor)
    )?;
    Ok(ExitCode::from(UNCONFIRMED))
}

impl Expectation<'_> {
    /// Asks a datacenter until it confirms, or the time is up.
    async fn follow(&self, datacenter: &str) -> Status {
        let mut last = Status::Unconfirmed("it has not answered".into());
        while let Ok(status) = timeout_at(self.deadline, self.ask(datacenter)).await {
            if !matches!(status, Status::Unconfirmed(_)) {
                return status;
            }
            last = status;
            sleep(PAUSE).await;
        }
        last
    }

    async fn ask(&self, datacenter: &str) -> Status {
        match self.agent.get::<Roots>(Query::new(ROOTS).pair("dc", datacenter).as_str()).await {
            Ok(found) if found.roots.iter().any(|root| root.id == self.root_id) => Status::Dropped,
            Ok(found) if self.trust_domain.as_ref().is_some_and(|own| *own != found.trust_domain) => {
                Status::OtherMesh(found.trust_domain)
            }
            Ok(_) => Status::Unconfirmed("it lacks the new root".into()),
            Err(error) if mesh::is_off(&error) => Status::WithoutMesh,
            Err(error) => Status::Unconfirmed(error.to_string()),
        }
    }
}
