//! Information about a running agent for operators: version, host, metrics and log.

use std::{
    path::Path,
    sync::{Arc, LazyLock},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderValue, header};
use lictor_acl::{Credential, OwnTokens, own_tokens};
use lictor_backend::Backend;
use lictor_base::{consul_version::Change, time::Time};
use lictor_gossip::{MemberStatus, Pool};
use lictor_net::limits;
use lictor_registry::{
    fields::{Fields, Strictness},
    model::mirror_report,
    state::State,
    view::Reader,
};
use lictor_sys::{host, process};
use lictor_telemetry::{
    metrics::{self, Series, as_f64},
    monitor::{self, Watch},
};
use serde_json::{Value, json};
use tokio::time::MissedTickBehavior;
use tracing_subscriber::fmt::{
    format::Writer,
    time::{FormatTime, SystemTime as Clock},
};
use uuid::Uuid;

use super::consul_metrics::ConsulMetrics;
use crate::{
    Context, Failure,
    answer::{Answer, encode},
    handlers::{acl, reports::kubernetes::count_silent_syncs},
    json,
    params::switch,
    read::Rows,
    route::{self, Request},
};

/// Interval between the objects of `/v1/agent/metrics/stream`.
const METRICS_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum age of a report of `lictor mirror`, in milliseconds. It reports every 5 seconds.
const MIRROR_REPORT_MAX_AGE_MS: u64 = 15_000;
/// Interval at which the token of a stream is checked again.
const TOKEN_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn version(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let versions = &context.settings.versions;
    let answer = json!({
        "SHA": "",
        "BuildDate": json::agent_self::BUILD_DATE,
        "HumanVersion": versions.consul.number(),
        "FIPS": "",
        "LictorVersion": versions.own,
    });
    Ok(request.json_answer(&answer))
}

pub(crate) async fn process(_: &Context, _: &Request) -> Result<Answer, Failure> {
    static ID: LazyLock<Uuid> = LazyLock::new(Uuid::new_v4);
    Ok(Answer::text(ID.to_string()))
}

pub(crate) async fn host(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let rows = Rows::for_request(request, None)?;
    let path = context.settings.data_dir.clone().unwrap_or_else(|| Path::new("/").into());
    // This may block on the disk.
    let collecting = tokio::task::spawn_blocking(move || {
        let disk = host::disk(&path);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now_ns = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        json::host::host(&host::memory(), &host::cpus(), &host::system(), &path, &disk, now_ns)
    });
    let answer =
        collecting.await.map_err(|error| Failure::Rejected(format!("Cannot read the host's data: {error}")))?;
    Ok(Answer::json(rows.value(&answer)))
}

pub(crate) async fn metrics(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let sources = MetricSources::of(context);
    match request.query.filled("format") {
        Some("prometheus") => {
            let kind = HeaderValue::from_static(metrics::CONTENT_TYPE);
            let mut all = sources.read_for_client();
            all.extend(sources.consul.for_prometheus(|| sources.read_consul(&all)));
            Ok(Answer::text(metrics::exposition(&all)).with_header(header::CONTENT_TYPE, kind))
        }
        _ => Ok(request.json_answer(&sources.summary())),
    }
}

/// Returns a function that reads the metrics under Consul's names.
pub fn metrics_reader(context: &Context) -> impl Fn() -> Vec<Series> + Send + use<> {
    let sources = MetricSources::of(context);
    move || sources.read_consul(&sources.read())
}

/// Streams the metrics as JSON objects, now and every [`METRICS_INTERVAL`].
pub(crate) async fn metrics_stream(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let mut ticks = tokio::time::interval(METRICS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let begin = (ticks, MetricSources::of(context), request.stopping.clone());
    let pieces = stream::unfold(begin, |(mut ticks, sources, stopping)| async move {
        stopping.run_until_cancelled(ticks.tick()).await?;
        let piece = [&encode(&sources.summary(), false)[..], b"\n"].concat();
        Some((Bytes::from(piece), (ticks, sources, stopping)))
    });
    Ok(Answer::stream(pieces.take_until(until_revoked(context, request))))
}

/// Streams log events, one per line, at the requested level (default `info`).
pub(crate) async fn monitor(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.query.filled("loglevel").unwrap_or("info");
    let level = monitor::level(name).ok_or_else(|| Failure::BadRequest(format!("Unknown log level: {name}")))?;
    let as_json = switch(&request.query, "logjson")?;
    let begin = Some((context.monitor.watch(level), request.stopping.clone()));
    let lines = stream::unfold(begin, move |state| async move {
        let (mut watch, stopping) = state?;
        let (line, is_last) = stopping.run_until_cancelled(next_line(&mut watch, as_json)).await?;
        Some((line, (!is_last).then_some((watch, stopping))))
    });
    Ok(Answer::stream(lines.take_until(until_revoked(context, request))))
}

/// Resolves when the caller's permissions have changed, because its token was deleted or modified.
pub(crate) fn until_revoked(context: &Context, request: &Request) -> impl Future<Output = ()> + Send + use<> {
    let authority = context.authority.clone();
    let token = request.token.clone();
    let known = request.caller.clone();
    async move {
        while authority.still_has(&token, &known.rights) {
            tokio::time::sleep(TOKEN_INTERVAL).await;
        }
    }
}

/// Returns the next line and whether it is the last one. If the client was too slow, the stream ends with a message.
async fn next_line(watch: &mut Watch, as_json: bool) -> (Bytes, bool) {
    match watch.next().await {
        Ok(record) if as_json => (record.json().into(), false),
        Ok(record) => (record.line().into(), false),
        Err(lost) => {
            let line = format!("{lost} log lines were lost because the client read too slowly; the log ends here\n");
            (line.into(), true)
        }
    }
}

/// Replaces a token of this node, with the body `{"Token": "..."}`; the path has its type. Stores it in
/// the data directory if that is enabled.
pub(crate) async fn token(context: &Context, request: &Request) -> Result<Answer, Failure> {
    acl::require_enabled(context)?;
    let body = lictor_consul_json::parse_unambiguous(&request.body)?;
    let mut fields = Fields::of(&body, Strictness::Body)?;
    let token = Credential::new(&fields.text("token")?);
    fields.finish()?;

    let mut own = OwnTokens::clone(&context.authority.own());
    let slot = match request.parameter.as_str() {
        "default" | "acl_token" => &mut own.default,
        "agent" | "acl_agent_token" => &mut own.agent,
        "agent_master" | "agent_recovery" | "recovery" | "acl_agent_master_token" => &mut own.recovery,
        "replication" | "acl_replication_token" => &mut own.replication,
        "dns" | "dns_token" => &mut own.dns,
        "config_file_service_registration" => &mut own.registration,
        kind => {
            let known = "default, agent, recovery, replication, dns and config_file_service_registration";
            return Err(Failure::NotFound(format!("Unknown token type {kind:?} (available: {known})")));
        }
    };
    *slot = token;

    if let Some(data_dir) = context.settings.token_dir.clone() {
        let tokens = own.clone();
        let stored = tokio::task::spawn_blocking(move || own_tokens::store(&data_dir, &tokens)).await;
        let stored = stored.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        stored.map_err(|error| Failure::Rejected(format!("Cannot store the tokens; they are unchanged: {error}")))?;
    }
    context.authority.set_own(own);
    tracing::info!(kind = request.parameter, "agent token changed");
    Ok(Answer::empty())
}

/// The sources of metrics that are computed on request.
struct MetricSources {
    reader: Reader,
    backend: Arc<dyn Backend>,
    members: Pool,
    version: String,
    is_server: bool,
    datacenter: String,
    consul: ConsulMetrics,
    /// Whether gauges in JSON have a second name, with that of the host.
    names_host: bool,
}

impl MetricSources {
    fn of(context: &Context) -> Self {
        Self {
            reader: context.reader.clone(),
            backend: context.backend.clone(),
            members: context.members.clone(),
            version: context.settings.versions.own.clone(),
            is_server: context.is_server(),
            datacenter: context.datacenter().to_owned(),
            consul: context.settings.consul_metrics.clone(),
            names_host: context.has(Change::GaugesNameTheHost),
        }
    }

    fn summary(&self) -> Value {
        let mut all = self.read_for_client();
        let consul = self.read_consul(&all);
        all.extend(if self.names_host { self.consul.with_host_names(consul) } else { consul });
        json::metrics::summary(&all, &timestamp(), process::current().uptime())
    }

    fn read_consul(&self, own: &[Series]) -> Vec<Series> {
        self.consul.read(own, &self.members.members(), &self.datacenter, &self.version)
    }

    /// Adds the metrics that read keys. Sinks poll all the time, and get only Consul's names, which need none of them.
    fn read_for_client(&self) -> Vec<Series> {
        let mut all = self.read();
        // A sidecar has no locks, so any value would be a guess.
        if self.is_server {
            let silent = self.reader.read_keys(count_silent_syncs);
            let help = "Kubernetes clusters whose instances no sync keeps current.";
            all.push(Series::gauge(metrics::SILENT_SYNCS, help, as_f64(silent as u64)));
        }
        all
    }

    fn read(&self) -> Vec<Series> {
        let mut all = metrics::read();
        all.extend(route::metrics::requests());
        all.extend(self.pool());
        all.extend(self.view());
        let build = Series::gauge(metrics::BUILD, "Version and role of this program; always 1.", 1.0);
        let role = if self.is_server { "server" } else { "sidecar" };
        all.push(build.with("version", self.version.clone()).with("role", role));

        let process = process::current();
        all.extend([
            Series::gauge(metrics::RESIDENT_BYTES, "Memory in RAM.", as_f64(process.resident_bytes)),
            Series::gauge(metrics::OPEN_FILES, "Open file descriptors.", as_f64(process.open_files as u64)),
            Series::gauge(
                metrics::MAX_OPEN_FILES,
                "Maximum number of open file descriptors.",
                as_f64(limits::open_files()),
            ),
            Series::gauge(
                metrics::START_SECONDS,
                "Start time of the process, in seconds since 1970.",
                process.started.as_secs_f64(),
            ),
            Series::counter(
                metrics::CPU_SECONDS,
                "CPU time of the process, in seconds.",
                process.processor.as_secs_f64(),
            ),
        ]);
        all
    }

    fn pool(&self) -> impl Iterator<Item = Series> {
        use MemberStatus::{Alive, Failed, Leaving, Left};
        let members = self.members.members();
        [Alive, Leaving, Left, Failed].into_iter().map(move |status| {
            let count = members.iter().filter(|member| member.status == status).count();
            Series::gauge(metrics::GOSSIP_MEMBERS, "Members of the LAN pool, by status.", as_f64(count as u64))
                .with("status", status.as_str())
        })
    }

    fn view(&self) -> impl Iterator<Item = Series> {
        let state = self.reader.load();
        let rows = [
            ("nodes", state.nodes().count()),
            ("services", state.services().count()),
            ("instances", state.all_instances().count()),
            ("checks", state.checks().count()),
        ];
        let contact = self.backend.contact();
        let knows = f64::from(u8::from(contact.known_leader));
        let rows = rows.map(|(kind, count)| {
            Series::gauge(
                metrics::VIEW_ROWS,
                "Nodes, services, instances and checks in this node's view.",
                as_f64(count as u64),
            )
            .with("kind", kind)
        });

        let others = [
            Series::gauge(metrics::VIEW_INDEX, "The index of this node's view.", as_f64(state.index().0)),
            Series::gauge(metrics::KNOWS_LEADER, "Whether a leader is known.", knows),
            Series::gauge(
                metrics::MIRROR_LAG,
                "How far a mirror of Consul is behind, in seconds.",
                mirror_lag(&state, Time::now()),
            ),
            Series::gauge(
                metrics::LAST_CONTACT,
                "Time since the view last had everything that the leader had committed, in seconds.",
                contact.age.reported().as_secs_f64(),
            ),
        ];
        rows.into_iter().chain(others)
    }
}

/// The lag in seconds that `lictor mirror` has reported in the metadata of its node or, if it
/// no longer reports, the age of the last report. 0 without a mirror.
fn mirror_lag(state: &State, now: Time) -> f64 {
    let Some(node) = state.node(mirror_report::NODE) else { return 0.0 };
    let milliseconds = |name| node.meta.get(name).and_then(|text| text.parse::<u64>().ok()).unwrap_or_default();
    let age_ms = match milliseconds(mirror_report::REPORTED_MS) {
        0 => 0,
        reported => now.0.saturating_sub(reported),
    };
    let lag_ms = if age_ms > MIRROR_REPORT_MAX_AGE_MS { age_ms } else { milliseconds(mirror_report::LAG_MS) };
    Duration::from_millis(lag_ms).as_secs_f64()
}

/// The current time in Consul's format: `2026-01-02 03:04:05 +0000 UTC`.
fn timestamp() -> String {
    let mut text = String::new();
    // Writing to a `String` cannot fail.
    let _ = Clock.format_time(&mut Writer::new(&mut text));
    let seconds = text.split(['.', 'Z']).next().unwrap_or_default();
    format!("{} +0000 UTC", seconds.replace('T', " "))
}
