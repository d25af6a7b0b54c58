//! The metrics of this agent under Consul's names. `lictor_telemetry` translates Lictor's own metrics; those of the
//! endpoints and of the gossip pool are computed here.

use lictor_base::time::Time;
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_telemetry::metrics::{Reading, Series, as_f64, consul::Naming};

use crate::route;

/// The settings for metrics with Consul's names.
#[derive(Clone, Debug, Default)]
pub struct ConsulMetrics {
    pub naming: Naming,
    /// Whether the metrics for Prometheus include them.
    pub in_prometheus: bool,
}

impl ConsulMetrics {
    /// The metrics under Consul's names. `own` are Lictor's metrics.
    pub(crate) fn read(&self, own: &[Series], members: &[Member], datacenter: &str, version: &str) -> Vec<Series> {
        let is_server = |member: &&Member| tags::server_address(member, datacenter).is_some();
        let alive: Vec<&Member> = members.iter().filter(|member| member.status == MemberStatus::Alive).collect();
        let servers = alive.iter().copied().filter(is_server).count();
        let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();

        let mut computed = vec![
            Series::gauge("members.servers", "Servers in the LAN pool.", as_f64(servers as u64)),
            Series::gauge("members.clients", "Sidecars in the LAN pool.", as_f64((alive.len() - servers) as u64)),
            Series::gauge("runtime.num_goroutines", "Tasks of this process.", as_f64(tasks as u64)),
            Series::gauge("version", "The version of this agent; always 1.", 1.0).with("version", version.to_owned()),
        ];
        computed.push(Series::gauge("memberlist.size.local", "Members of the LAN pool.", as_f64(members.len() as u64)));
        computed.extend(certificate_expiry(own));

        for (name, path) in [
            ("catalog.service.not-found", "/v1/catalog/service/*"),
            ("health.service.not-found", "/v1/health/service/*"),
        ] {
            let count = as_f64(route::metrics::empty_lists(path));
            computed.push(Series::counter(name, "Lookups of services that returned no instance.", count));
        }

        for (endpoint, durations) in route::metrics::durations() {
            let series = |name: String| Series {
                name: name.into(),
                help: "Time to answer a request, by method and path.",
                labels: Vec::new(),
                reading: Reading::Histogram(durations.clone()),
            };
            let method = endpoint.method.as_str();
            let path = path_label(endpoint.path);
            // The name since Consul 1.9, and the former one.
            computed.push(series("api.http".into()).with("method", method.to_owned()).with("path", path.clone()));
            computed.push(series(format!("http.{method}.{path}")));
        }
        self.naming.translate(own, computed)
    }

    /// Consul's metrics for Prometheus, if they are enabled. Gauges have a second name with the host's name.
    pub(crate) fn for_prometheus(&self, read: impl FnOnce() -> Vec<Series>) -> Vec<Series> {
        if self.in_prometheus { self.with_host_names(read()) } else { Vec::new() }
    }

    /// Repeats each gauge under the name with that of the host.
    pub(crate) fn with_host_names(&self, mut all: Vec<Series>) -> Vec<Series> {
        let hosted = all.iter().filter_map(|series| {
            let name = self.naming.with_host(series)?;
            Some(Series { name: name.into(), ..series.clone() })
        });
        let hosted: Vec<Series> = hosted.collect();
        all.extend(hosted);
        all
    }
}

/// The time until the first of this agent's own certificates expires.
fn certificate_expiry(own: &[Series]) -> Option<Series> {
    let is_own = |series: &&Series| series.labels.iter().any(|(name, value)| *name == "kind" && value == "own");
    let certificates =
        own.iter().filter(|series| series.name == "lictor_tls_certificate_expires_seconds").filter(is_own);
    let times =
        certificates.filter_map(|series| if let Reading::Gauge(time) = series.reading { Some(time) } else { None });
    let left = times.reduce(f64::min)? - as_f64(Time::now().0 / 1000);
    Some(Series::gauge("agent.tls.cert.expiry", "Seconds until this agent's certificate expires.", left))
}

/// A path in Consul's notation: `v1.kv._` for `/v1/kv/*`.
fn path_label(path: &str) -> String {
    path.trim_start_matches('/').replace('/', ".").replace('*', "_")
}
