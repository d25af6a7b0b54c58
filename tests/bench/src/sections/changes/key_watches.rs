//! What it costs to tell 100 watchers of a folder about one change, at two sizes of the folder, by turns with etcd.

use lictor_tests::{
    cluster::Cluster,
    large::{connection::Connection, keys},
};

use crate::{
    figure::{Figure, quantile},
    load::{etcd::Etcd, store::Store, streams::Streams},
    processor::Processes,
    sections::Effort,
    traffic,
};

const WATCHERS: usize = 100;
/// The numbers of keys in the folder, and their names in the results.
const SIZES: [(usize, &str); 2] = [(1000, "1,000"), (10_000, "10,000")];
/// The budget of a cost in the larger folder, as a multiple of that in the smaller one.
const MAX_GROWTH: f64 = 2.0;
/// The changes of one turn. Their CPU time is far above its resolution of 10 ms.
const CHANGES: usize = 500;
/// A prime, so that the changes are spread over the whole folder.
const STRIDE: usize = 7919;

/// A store with one folder and its watchers.
struct Site {
    processes: Processes,
    watchers: Streams,
    keys: usize,
    /// Gives the key with this number a new value of 100 bytes.
    write: Box<dyn FnMut(usize)>,
}

/// The cost of one change, for all processes of the store.
#[derive(Clone, Copy)]
struct Cost {
    bytes: f64,
    cpu_ms: f64,
}

/// The costs of one turn in the smaller and in the larger folder.
type Turn = [Cost; 2];

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let clusters = SIZES.map(|_| Cluster::start(3, 1));
    let peers = clusters.each_ref().map(|cluster| Etcd::start(cluster.servers[0].directory()));
    let mut own = [0, 1].map(|size| Site::of_lictor(&clusters[size], SIZES[size].0));
    let mut etcd = [0, 1].map(|size| Site::of_etcd(&peers[size], SIZES[size].0));

    let turn = |sites: &mut [Site; 2]| sites.each_mut().map(Site::measure);
    let (own, etcd): (Vec<Turn>, Vec<Turn>) =
        (0..effort.choose(3, 5)).map(|_| (turn(&mut own), turn(&mut etcd))).unzip();

    report("bytes", "bytes", |cost| cost.bytes, [&own, &etcd], give);
    report("CPU time", "CPU-ms", |cost| cost.cpu_ms, [&own, &etcd], give);
}

/// Gives the median cost at each size, and the median of the turns' ratios.
fn report(what: &str, unit: &str, value: fn(&Cost) -> f64, [own, etcd]: [&[Turn]; 2], give: &mut dyn FnMut(Figure)) {
    for (size, (_, keys)) in SIZES.into_iter().enumerate() {
        let median = |turns: &[Turn]| quantile(&Vec::from_iter(turns.iter().map(|turn| value(&turn[size]))), 0.5);
        let figure = Figure::new(format!("a change among {keys} keys: {what}"), median(own), unit);
        give(Figure { reference: Some(median(etcd)), ..figure });
    }

    let ratios = |turns: &[Turn]| Vec::from_iter(turns.iter().map(|[small, large]| value(large) / value(small)));
    let own = ratios(own);
    let figure = Figure::new(format!("ten times the keys: {what}"), quantile(&own, 0.5), "times");
    let figure = figure.at_most(MAX_GROWTH).noted(format!("{:.2} to {:.2}", quantile(&own, 0.0), quantile(&own, 1.0)));
    give(Figure { reference: Some(quantile(&ratios(etcd), 0.5)), ..figure });
}

impl Site {
    fn of_lictor(cluster: &Cluster, count: usize) -> Self {
        let leader = &cluster.servers[cluster.leader()];
        let address = leader.address(leader.ports.http);
        keys::fill(&[address], count).unwrap_or_else(|reason| panic!("{reason}"));

        let mut connection = Connection::new(address);
        let mut writes = 0;
        let write = move |number| {
            writes += 1;
            let path = format!("/v1/kv/large/{number:07}");
            let response = connection.send("PUT", &path, format!("{writes:0100}").as_bytes());
            let (status, body) = response.unwrap_or_else(|error| panic!("{path}: {error}"));
            assert_eq!(status, 200, "{path}: {}", String::from_utf8_lossy(&body));
        };
        let watchers = Streams::watch_keys(cluster.sidecars[0].ports.grpc, WATCHERS, "large/", count);
        Self { processes: Processes::of(cluster), watchers, keys: count, write: Box::new(write) }
    }

    fn of_etcd(etcd: &Etcd, count: usize) -> Self {
        etcd.fill(count);
        let watchers = Streams::watch_etcd(etcd.follower(), WATCHERS);
        Self { processes: etcd.processes(), watchers, keys: count, write: Box::new(etcd.writer()) }
    }

    /// Each change reaches all watchers before the next one, so that none are merged.
    fn measure(&mut self) -> Cost {
        self.processes.rest();
        let before = traffic::Sent::by(&self.processes);
        let work = self.processes.during(|| {
            for _ in 0..CHANGES {
                let delivered = self.watchers.changes();
                (self.write)(delivered / WATCHERS * STRIDE % self.keys);
                self.watchers.wait_for_changes(delivered + WATCHERS);
            }
            CHANGES as f64
        });
        let bytes = traffic::Sent::by(&self.processes).since(&before);
        Cost { bytes: bytes as f64 / work.done, cpu_ms: 1000.0 / work.per_cpu_second() }
    }
}
