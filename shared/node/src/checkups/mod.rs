//! This agent examines itself, and tells the leader the result (`lictor doctor`).

mod host;
mod ports;
mod settings;

use std::{sync::Arc, time::Duration};

use lictor_base::{
    backoff::Backoff,
    tasks::{Tasks, detached},
    time::{Time, moment},
};
use lictor_config::Config;
use lictor_dns::LoopFinder;
use lictor_doctor::{CHECKUP_PATH, Checkup, Kind, Notices, REPEAT, Receipt, Symptom};
use lictor_http::Context;
use lictor_net::tls::Tls;
use tokio::time::{Instant, sleep};

use super::leader_link::LeaderLink;

/// The time between two examinations. Only a changed result is sent at once.
const INTERVAL: Duration = Duration::from_secs(2);
/// A clock may differ from the leader's by this many seconds. Tokens, invitations and drains end by the clock.
const SKEW_MAX_S: u64 = 5;

/// The parts of a node that an examination needs.
pub(super) struct Examiner {
    pub config: Arc<Config>,
    pub context: Arc<Context>,
    pub tls: Arc<Tls>,
    pub loops: LoopFinder,
    pub notices: Notices,
    pub link: LeaderLink,
}

impl Examiner {
    pub fn start(self, tasks: &Tasks) {
        tasks.spawn_loop("checkups", self.run());
    }

    async fn run(mut self) {
        let (mut last, mut due, mut failures) = (None, Instant::now(), 0);
        loop {
            let checkup = self.examine().await;
            self.context.checkups.take(checkup.clone(), Instant::now().into_std());
            let current = self.link.backend.leader().map(|leader| (leader, checkup));
            if let Some((_, checkup)) = current.as_ref().filter(|_| current != last || Instant::now() >= due) {
                failures = if self.send(checkup).await { 0 } else { failures + 1 };
                due = Instant::now()
                    + if failures == 0 { REPEAT } else { Backoff::new(INTERVAL / 8, REPEAT / 4).after(failures) };
            }
            last = current;
            // With jitter, so that a new leader does not get all checkups at once.
            sleep(INTERVAL.mul_f64(rand::random_range(0.5..1.0))).await;
        }
    }

    /// Returns whether the leader has it.
    async fn send(&self, checkup: &Checkup) -> bool {
        let before = Time::now();
        let receipt = self.link.post::<Receipt>(CHECKUP_PATH, checkup).await;
        if let Ok(receipt) = &receipt {
            self.notices.set(Kind::Clock, clock(before, Time(receipt.time_ms), Time::now()));
        }
        receipt.inspect_err(|error| tracing::debug!(error, "cannot report the checkup")).is_ok()
    }

    async fn examine(&mut self) -> Checkup {
        let config = self.config.clone();
        let mut symptoms = detached("checkup", move || host::symptoms(&config)).await.unwrap_or_default();
        let (config, context) = (&self.config, &self.context);
        symptoms.extend(ports::symptoms(config, context, &self.tls));
        symptoms.extend(certificates(&self.tls));
        symptoms.extend(refused(&context.agent.rejections()));
        if config.is_server() && config.backup.is_none() {
            let remedy = r#"Add backup { interval = "1h" } to their files, and restart them"#;
            symptoms.push(Symptom::warning(Kind::Backup, "Servers take no backups", remedy));
        }
        let looping = self.loops.find().await;
        if !looping.is_empty() {
            let remedy = "Set `recursors` to servers that do not forward to this agent, such as those of your network";
            let symptom = Symptom::error(Kind::Loop, "Recursors send queries back to the agent", remedy);
            symptoms.push(symptom.with(list(&looping)));
        }
        symptoms.extend(self.notices.all());
        Checkup { node: config.node_name.clone(), symptoms, settings: settings::compared(config), token: None }
            .bounded()
    }
}

/// Compares the leader's time with this agent's before the request and after the response.
fn clock(before: Time, leader: Time, after: Time) -> Option<Symptom> {
    let (ahead, behind) = (before.0.saturating_sub(leader.0) / 1000, leader.0.saturating_sub(after.0) / 1000);
    let detail = if ahead > 0 { format!("{ahead} s ahead") } else { format!("{behind} s behind") };
    let remedy = "Synchronize the clocks by NTP. If all other agents are named, the leader's clock is wrong";
    (ahead.max(behind) >= SKEW_MAX_S)
        .then(|| Symptom::warning(Kind::Clock, "Clocks differ from the leader's", remedy).with(detail))
}

fn certificates(tls: &Tls) -> Option<Symptom> {
    let expiring = tls.expiring();
    let has_expired = *expiring.values().min()? <= Time::now();
    let summary = if has_expired { "Certificates have expired" } else { "Certificates expire soon" };
    let symptom =
        Symptom::warning(Kind::Certificate, summary, "Replace the files. The agent reads them within a minute");
    let files: Vec<_> = expiring.iter().map(|(path, end)| format!("{} ({})", path.display(), moment(*end))).collect();
    Some(symptom.urgent_if(has_expired).with(list(&files)))
}

fn refused(rejections: &[(String, String)]) -> Option<Symptom> {
    let ((id, reason), others) = rejections.split_first()?;
    let id = if id.is_empty() { "the node" } else { id };
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let remedy = "Do what the reason says. Until then, lookups lack the registration or its changes";
    Some(
        Symptom::error(Kind::Refused, "The servers refuse registrations", remedy).with(format!("{id}{more}: {reason}")),
    )
}

fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_response_is_no_skew() {
        for (before, leader, after, expected) in [
            (100, 130, 160, None),
            (104, 100, 104, None),
            (107, 100, 130, Some("7 s ahead")),
            (100, 190, 130, Some("60 s behind")),
        ] {
            let found = clock(Time(before * 1000), Time(leader * 1000), Time(after * 1000));
            assert_eq!(found.map(|symptom| symptom.detail).as_deref(), expected);
        }
    }
}
