//! Consul's names for the metrics of an agent (developer.hashicorp.com/consul/docs/reference/agent/telemetry), for its
//! dashboards and for statsd. Durations are in milliseconds, as in Consul.

mod table;

pub use self::table::*;
use super::series::{Distribution, Reading, Series};

/// The names in `telemetry`: the prefix, the host's name, and the filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Naming {
    /// The first part of every name (`metrics_prefix`).
    pub prefix: String,
    /// The host's name, which gauges have after the prefix; `None` with `disable_hostname`.
    pub host: Option<String>,
    /// Prefixes of complete names, and whether these metrics are reported (`prefix_filter`).
    pub rules: Vec<(String, bool)>,
    /// Whether the other metrics are reported (`filter_default`).
    pub others: bool,
}

impl Default for Naming {
    fn default() -> Self {
        Self { prefix: "consul".into(), host: None, rules: Vec::new(), others: true }
    }
}

impl Naming {
    /// The metrics under Consul's names, without the host's name. `series` are Lictor's own metrics, and `computed` has
    /// further ones under Consul's names without the prefix.
    pub fn translate(&self, series: &[Series], computed: Vec<Series>) -> Vec<Series> {
        let is_server = series.iter().any(|series| is_labelled(series, &[("role", "server")]));
        let is_leader = series.iter().any(|series| series.name == "lictor_raft_leader" && value(series) > 0.0);
        let is_reported = |role: Role| match role {
            Role::Any => true,
            Role::Server => is_server,
            Role::Leader => is_server && is_leader,
            Role::Sidecar => !is_server,
        };

        let equivalents = EQUIVALENTS.iter().filter_map(|row| Some((row.role, row.read(series)?)));
        let all = equivalents.chain(measured()).filter(|(role, _)| is_reported(*role)).map(|(_, series)| series);
        all.chain(computed).filter_map(|series| self.named(series)).collect()
    }

    /// Adds the prefix, and converts durations to milliseconds. `None`: the filter excludes the metric.
    fn named(&self, series: Series) -> Option<Series> {
        let name = format!("{}.{}", self.prefix, series.name);
        let reading = match series.reading {
            Reading::Histogram(seconds) => Reading::Summary(seconds.scaled(1000.0)),
            other => other,
        };
        self.reports(&name).then(|| Series { name: name.into(), reading, ..series })
    }

    /// Applies the filter. The longest matching prefix counts; in a tie, exclusion wins.
    fn reports(&self, name: &str) -> bool {
        let matching = self.rules.iter().filter(|(prefix, _)| name.starts_with(prefix));
        matching
            .max_by_key(|(prefix, reported)| (prefix.len(), !reported))
            .map_or(self.others, |(_, reported)| *reported)
    }

    /// The name of a gauge with the host's name, which Consul inserts after the prefix; `None` for other metrics, and
    /// with `disable_hostname`.
    pub fn with_host(&self, series: &Series) -> Option<String> {
        let host = self.host.as_ref().filter(|_| matches!(series.reading, Reading::Gauge(_)))?;
        Some(format!("{}.{host}{}", self.prefix, series.name.strip_prefix(&*self.prefix)?))
    }
}

impl Equivalent {
    /// Adds up the matching series. Without any, a counter is 0, and other metrics are `None`.
    fn read(&self, series: &[Series]) -> Option<Series> {
        let matching = series.iter().filter(|series| series.name == self.lictor);
        let matching: Vec<&Series> = matching.filter(|series| is_labelled(series, self.labels)).collect();
        let Some(first) = matching.first() else {
            let is_counter = self.lictor.ends_with("_total");
            return is_counter.then(|| Series::counter(self.consul, "The total of matching events.", 0.0));
        };
        let reading = match &first.reading {
            Reading::Counter(_) => Reading::Counter(matching.iter().map(|series| value(series)).sum()),
            Reading::Gauge(_) => Reading::Gauge(matching.iter().map(|series| value(series)).sum()),
            distribution => distribution.clone(),
        };
        Some(Series { name: self.consul.into(), help: first.help, labels: Vec::new(), reading })
    }
}

fn is_labelled(series: &Series, labels: &[(&str, &str)]) -> bool {
    labels.iter().all(|(name, value)| series.labels.iter().any(|(own, is)| own == name && is == value))
}

/// The value of a counter or gauge.
fn value(series: &Series) -> f64 {
    match &series.reading {
        Reading::Counter(value) | Reading::Gauge(value) => *value,
        Reading::Histogram(Distribution { sum, .. }) | Reading::Summary(Distribution { sum, .. }) => *sum,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::metrics;

    fn role(role: &'static str) -> Series {
        Series::gauge(metrics::BUILD, "Build.", 1.0).with("role", role)
    }

    fn names(naming: &Naming, series: &[Series]) -> BTreeSet<String> {
        naming.translate(series, Vec::new()).into_iter().map(|series| series.name.into_owned()).collect()
    }

    #[test]
    fn roles_report_what_consul_does() {
        let rows = |kind| Series::gauge(metrics::VIEW_ROWS, "Rows.", 3.0).with("kind", kind);
        let series = |role_name, is_leader| {
            [role(role_name), rows("nodes"), rows("services"), Series::gauge("lictor_raft_leader", "Leads.", is_leader)]
        };
        for (role, is_leader, server, leader, sidecar) in [
            ("server", 1.0, true, true, false),
            ("server", 0.0, true, false, false),
            ("sidecar", 0.0, false, false, true),
        ] {
            let names = names(&Naming::default(), &series(role, is_leader));
            let has = |name: &str| names.contains(name);
            assert!(has("consul.dns.stale_queries") && has("consul.catalog.service.query"), "{names:?}");
            assert_eq!([has("consul.state.nodes"), has("consul.raft.apply"), has("consul.kvs.apply")], [server; 3]);
            assert_eq!([has("consul.autopilot.healthy"), has("consul.client.rpc")], [leader, sidecar]);
        }
    }

    #[test]
    fn series_are_selected_and_added_up() {
        let requests = |path, status, count| {
            let series = Series::counter(metrics::HTTP_REQUESTS, "Requests.", count).with("method", "GET");
            series.with("path", path).with("status", status)
        };
        let series = [
            requests("/v1/catalog/service/*", "2xx", 2.0),
            requests("/v1/catalog/service/*", "4xx", 5.0),
            requests("/v1/kv/*", "2xx", 7.0),
            Series::counter("lictor_leaderless_answers_total", "Answers.", 4.0).with("interface", "dns"),
        ];
        let translated = Naming::default().translate(&series, vec![Series::gauge("computed", "Computed.", 9.0)]);
        let reading = |name: &str| &translated.iter().find(|series| series.name == name).unwrap().reading;
        assert_eq!(reading("consul.catalog.service.query"), &Reading::Counter(2.0));
        assert_eq!(reading("consul.health.service.query"), &Reading::Counter(0.0));
        assert_eq!(reading("consul.dns.stale_queries"), &Reading::Counter(4.0));
        assert_eq!(reading("consul.computed"), &Reading::Gauge(9.0));
    }

    #[test]
    fn durations_are_in_milliseconds() {
        let naming = Naming::default();
        let seconds = Distribution { count: 1, sum: 0.25, recent: vec![0.25], ..Distribution::default() };
        let series = Series { name: "a.b".into(), help: "H.", labels: vec![], reading: Reading::Histogram(seconds) };
        let Reading::Summary(all) = naming.named(series).unwrap().reading else { panic!() };
        assert_eq!((all.count, all.sum, all.recent), (1, 250.0, vec![250.0]));
    }

    #[test]
    fn the_most_specific_rule_of_the_filter_counts() {
        let rules = |rules: &[(&str, bool)], others| Naming {
            rules: rules.iter().map(|(prefix, reported)| ((*prefix).to_owned(), *reported)).collect(),
            others,
            ..Naming::default()
        };
        // The example of Consul's documentation.
        let documented = rules(&[("consul.raft.apply", true), ("consul.http", false), ("consul.http.GET", true)], true);
        let contradicting = rules(&[("consul.raft", false), ("consul.raft", true)], true);
        for (naming, name, reported) in [
            (&documented, "consul.raft.apply", true),
            (&documented, "consul.http.PUT.v1.kv._", false),
            (&documented, "consul.http.GET.v1.kv._", true),
            (&documented, "consul.dns.domain_query", true),
            (&contradicting, "consul.raft.apply", false),
            (&rules(&[("consul.raft", true)], false), "consul.raft.apply", true),
            (&rules(&[("consul.raft", true)], false), "consul.kvs.apply", false),
            (&rules(&[], false), "consul.kvs.apply", false),
        ] {
            assert_eq!(naming.reports(name), reported, "{name}: {naming:?}");
        }
    }

    #[test]
    fn only_gauges_have_the_hosts_name() {
        let naming = Naming { prefix: "my.dc".into(), host: Some("web-1".into()), ..Naming::default() };
        let gauge = naming.named(Series::gauge("runtime.alloc_bytes", "H.", 1.0)).unwrap();
        assert_eq!(gauge.name, "my.dc.runtime.alloc_bytes");
        assert_eq!(naming.with_host(&gauge).as_deref(), Some("my.dc.web-1.runtime.alloc_bytes"));
        assert_eq!(naming.with_host(&naming.named(Series::counter("raft.apply", "H.", 1.0)).unwrap()), None);
        assert_eq!(Naming { host: None, ..naming }.with_host(&gauge), None);
    }

    #[test]
    fn dashboards_find_their_metrics() {
        // Of Grafana's dashboards 13396 ("Consul Server Monitoring") and 10642 ("Consul Monitoring"), without the metrics
        // that lictor-http computes and those of Go's runtime.
        const DASHBOARDS: [&str; 30] = [
            "acl.ResolveToken",
            "acl.apply",
            "autopilot.healthy",
            "catalog.deregister",
            "catalog.register",
            "dns.domain_query",
            "dns.ptr_query",
            "kvs.apply",
            "memberlist.gossip",
            "memberlist.health.score",
            "memberlist.tcp.accept",
            "memberlist.tcp.connect",
            "memberlist.tcp.sent",
            "memberlist.udp.received",
            "memberlist.udp.sent",
            "raft.apply",
            "raft.commitTime",
            "raft.leader.dispatchLog",
            "raft.leader.lastContact",
            "raft.replication.appendEntries.rpc",
            "raft.replication.heartbeat",
            "raft.state.candidate",
            "raft.state.leader",
            "rpc.query",
            "runtime.alloc_bytes",
            "serf.coordinate.adjustment-ms",
            "serf.member.join",
            "serf.member.left",
            "serf.member.update",
            "txn.apply",
        ];
        let equivalents = EQUIVALENTS.iter().map(|row| row.consul.to_owned());
        let names: BTreeSet<String> =
            equivalents.chain(measured().map(|(_, series)| series.name.into_owned())).collect();
        let missing: Vec<_> = DASHBOARDS.iter().filter(|name| !names.contains(**name)).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn every_equivalent_is_a_metric() {
        const TABLE: &str = include_str!("../table.rs");
        for Equivalent { lictor, consul, .. } in EQUIVALENTS {
            assert!(TABLE.contains(&format!("\"{lictor}\"")), "{consul}: there is no metric {lictor}");
        }
    }
}
