//! This agent examines itself, and tells the leader the result (`lictor doctor`).

mod clock;
mod duplicates;
mod host;
mod leaves;
mod next_start;
mod other_clusters;
mod ports;
mod probes;
mod settings;

use std::{fmt::Display, ops::Deref, sync::Arc, time::Duration};

use lictor_backend::json_call::CHECKUP;
use lictor_base::{
    backoff::Backoff,
    tasks::{DetachedThread, Tasks},
    ticks::sleep_about,
    time::{Time, moment},
};
use lictor_config::Config;
use lictor_dns::{DnsInterface, FileEffect, RecursorFault};
use lictor_doctor::{Checkup, Notices, REPEAT, Receipt, Symptom, SymptomKind};
use lictor_http::Context;
use lictor_net::tls::Tls;
use lictor_reads::destination::Resolver;
use lictor_registry::view::Contact;
use tokio::{sync::watch, time::Instant};

pub(crate) use self::next_start::NextStart;
pub use self::probes::ConnectionProbe;
use self::probes::Probes;
use super::{leader_link::LeaderLink, leaderless::lags_for_long, logging::Logger};

/// The time between two examinations. Only a changed result is sent immediately.
const INTERVAL: Duration = Duration::from_secs(2);
/// The same for the host's files, whose reading wakes two more threads.
const HOST_INTERVAL: Duration = Duration::from_secs(4);

/// The parts of a node that an examination needs.
pub(super) struct Examiner {
    pub config: Arc<Config>,
    pub context: Arc<Context>,
    pub tls: Arc<Tls>,
    pub dns: Arc<DnsInterface>,
    pub notices: Notices,
    pub link: LeaderLink,
    pub logger: Logger,
}

impl Examiner {
    pub fn start(
        self,
        connect: ConnectionProbe,
        resolver: Arc<dyn Resolver>,
        reloaded: watch::Receiver<Arc<Config>>,
        tasks: &Tasks,
    ) {
        let (announced, datacenters) = watch::channel(Vec::new());
        let probes = Probes {
            config: self.config.clone(),
            context: self.context.clone(),
            backend: self.link.backend.clone(),
            tls: self.tls.clone(),
            reloaded,
            connect,
            resolver,
            datacenters,
            notices: self.notices.clone(),
        };
        tasks.spawn_loop("probes", probes.run());
        tasks.spawn_loop("checkups", self.run(announced));
    }

    async fn run(self, datacenters: watch::Sender<Vec<String>>) {
        let mut last = None;
        let mut due = Instant::now();
        let mut failures = 0;
        let mut of_host = Vec::new();
        let mut host_due = Instant::now();
        let mut thread = DetachedThread::new("checkup");
        loop {
            if Instant::now() >= host_due {
                of_host = self.examine_host(&mut thread).await;
                host_due = Instant::now() + HOST_INTERVAL;
            }
            let checkup = self.examine(of_host.clone());
            self.context.checkups.record(checkup.clone(), Instant::now().into_std());

            let current = self.link.backend.leader().map(|leader| (leader, checkup));
            if let Some((_, checkup)) = current.as_ref().filter(|_| current != last || Instant::now() >= due) {
                let repeat = probes::interval(self.context.members.member_count()).min(REPEAT);
                let checkup = Checkup { repeat_s: Some(repeat.as_secs()), ..checkup.clone() };
                if let Some(receipt) = self.send(&checkup).await {
                    datacenters.send_replace(receipt.datacenters);
                    failures = 0;
                    due = Instant::now() + repeat;
                } else {
                    failures += 1;
                    due = Instant::now() + Backoff::new(INTERVAL / 8, repeat / 4).after(failures);
                }
            }
            last = current;
            // With jitter, so that a new leader does not get all checkups at the same time.
            sleep_about(INTERVAL.mul_f64(rand::random_range(0.5..1.0))).await;
        }
    }

    /// Sends the checkup to the leader, and compares the clocks. Returns `None` if the request fails.
    async fn send(&self, checkup: &Checkup) -> Option<Receipt> {
        let before = Time::now();
        let receipt = self.link.post(CHECKUP, checkup).await;
        if let Ok(receipt) = &receipt {
            self.notices.set(SymptomKind::Clock, clock::symptom(before, Time(receipt.time_ms), Time::now()));
        }
        receipt.inspect_err(|error| tracing::debug!(%error, "cannot report the checkup")).ok()
    }

    async fn examine_host(&self, thread: &mut DetachedThread) -> Vec<Symptom> {
        let config = self.config.clone();
        let dns = self.dns.settings();
        let journal_error = self.context.agent.journal_error();
        thread.run(move || host::symptoms(&config, &dns, journal_error)).await.unwrap_or_default()
    }

    /// Adds all other symptoms to those of the host.
    fn examine(&self, mut symptoms: Vec<Symptom>) -> Checkup {
        let config = &self.config;
        let context = &self.context;
        symptoms.extend(ports::symptoms(config, context, &self.tls));
        let notices = self.notices.all();
        // By such a clock, valid certificates seem to have expired.
        if !notices.iter().any(clock::is_far_off) {
            symptoms.extend(certificates(&self.tls));
        }

        symptoms.extend(other_clusters::symptom(context));
        symptoms.extend(duplicates::symptom(&context.members));
        symptoms.extend(lag(self.link.backend.contact()));
        symptoms.extend(refused_registrations(&context.agent.rejections()));
        symptoms.extend(context.agentless.denial().map(refused_checker));
        if config.is_server() && config.backup.is_none() {
            let remedy = r#"Add backup { interval = "1h" } to their files, and restart them"#;
            symptoms.push(Symptom::warning(SymptomKind::Backup, "Servers take no backups", remedy));
        }
        symptoms.extend(leaves::symptoms(&context.leaves));
        symptoms.extend(recursors(&self.dns));
        symptoms.extend(dns_files(&self.dns));
        symptoms.extend(stalled_logs(&self.logger));
        symptoms.extend(blocked_udp(context));
        symptoms.extend(notices);

        let settings = settings::compared(config, &self.dns.settings());
        Checkup { node: config.node_name.clone(), symptoms, settings, ..Checkup::default() }.bounded()
    }
}

fn lag(contact: Contact) -> Option<Symptom> {
    let remedy = "Check their links to the servers, and the disks of servers. Until then, their lookups may return failed instances";
    lags_for_long(contact).then(|| Symptom::error(SymptomKind::Lag, "Agents lag behind the leader", remedy))
}

fn stalled_logs(logger: &Logger) -> Option<Symptom> {
    let stalled = logger.stalled_outputs();
    let remedy = "Repair the log collector or the disk. Until then, the agents drop their oldest lines; `lictor monitor` has all";
    (!stalled.is_empty()).then(|| Symptom::warning(SymptomKind::Log, "Logs take no lines", remedy).with(list(&stalled)))
}

fn blocked_udp(context: &Context) -> Option<Symptom> {
    let pools = context.wan.iter().chain([&context.members]);
    let members: Vec<_> = pools.flat_map(|pool| pool.members_without_udp()).collect();
    let remedy = "Open the gossip ports for UDP too, in both directions. Until then, news of members and failures spreads slowly";
    let symptom = Symptom::warning(SymptomKind::Gossip, "Members answer gossip over TCP, but not over UDP", remedy);
    (!members.is_empty()).then(|| symptom.with(list(&members)))
}

fn recursors(dns: &DnsInterface) -> impl Iterator<Item = Symptom> {
    let remedy = "Set `recursors` to servers that do not forward to this agent, such as those of your network";
    let looping = Symptom::error(SymptomKind::Loop, "Recursors send queries back to the agent", remedy);
    let remedy = "Check that they run and accept this host, or change `recursors` and reload";
    let failing = Symptom::warning(SymptomKind::Recursor, "Recursors do not answer", remedy);

    [(RecursorFault::Loop, looping), (RecursorFault::NoAnswer, failing)].into_iter().filter_map(|(fault, symptom)| {
        let addresses = dns.recursors_with(fault);
        (!addresses.is_empty()).then(|| symptom.with(list(&addresses)))
    })
}

fn dns_files(dns: &DnsInterface) -> Vec<Symptom> {
    let remedy = "Correct them. The agents serve the former content, but not after their next start";
    let unusable = Symptom::error(SymptomKind::Resolver, "Files of the resolver cannot be used", remedy);
    let remedy = "Correct or remove these lines, and reload for a zone. All other lines are served";
    let skipped = Symptom::warning(SymptomKind::Resolver, "The resolver skips lines of its files", remedy);

    let files = dns.files();
    let mut symptoms = Vec::new();
    for (effect, symptom) in [(FileEffect::FormerContent, unusable), (FileEffect::SkippedLines, skipped)] {
        let problems = files.problems().filter(|problem| problem.effect == effect);
        let messages: Vec<_> = problems.map(|problem| &problem.message).collect();
        if !messages.is_empty() {
            symptoms.push(symptom.with(list(&messages)));
        }
    }
    if let Some(path) = dns.empty_recursors_file() {
        let summary = "The file of recursors is missing, or names no server but the agent";
        let remedy = "Set `dns_config.recursors_file` to the file that DHCP writes";
        symptoms.push(Symptom::warning(SymptomKind::Resolver, summary, remedy).with(path.display().to_string()));
    }
    symptoms
}

fn certificates(tls: &Tls) -> Option<Symptom> {
    let expiring = tls.expiring();
    let has_expired = *expiring.values().min()? <= Time::now();
    let summary = if has_expired { "Certificates have expired" } else { "Certificates expire soon" };
    let symptom =
        Symptom::warning(SymptomKind::Certificate, summary, "Replace the files. The agent reads them within a minute");
    let files: Vec<_> = expiring.iter().map(|(path, end)| format!("{} ({})", path.display(), moment(*end))).collect();
    Some(symptom.urgent_if(has_expired).with(list(&files)))
}

fn refused_registrations(rejections: &[(String, String)]) -> Option<Symptom> {
    let remedy = "Do what the reason says. Until then, lookups lack the registration or its changes";
    Some(
        Symptom::error(SymptomKind::Refused, "The servers refuse registrations", remedy)
            .with(first_registration(rejections)?),
    )
}

fn refused_checker(reason: String) -> Symptom {
    let remedy = "Set `agentless.token` to a token with the templated policy builtin/agentless, and reload";
    Symptom::warning(SymptomKind::Token, "Agents may not run agentless checks", remedy).with(reason)
}

/// Names the first of some IDs with its reason, and counts the others.
fn first_registration(all: &[(impl Deref<Target = str>, impl Display)]) -> Option<String> {
    let ((id, reason), others) = all.split_first()?;
    let id = if id.is_empty() { "the node" } else { id };
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    Some(format!("{id}{more}: {reason}"))
}

fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
