//! Slow followers and clients get all keys, and keep no old version of the database, which would grow with every write.

use std::{
    io::{ErrorKind, Read, Write},
    net::TcpStream,
    time::Duration,
};

use lictor_proto::v1::{
    WatchKeysRequest, registry_client::RegistryClient, watch_keys_request::Subject, watch_keys_response::Event,
};
use lictor_tests::{
    agent::Agent,
    binary,
    cluster::Cluster,
    namespaces::{self, tc},
    wait,
};
use serde_json::Value;
use tokio::{runtime::Runtime, time::timeout};

use super::{LIMIT, narrow_links_to};

/// Together they exceed the buffers of a connection, and need a minute on a narrow link.
const KEYS: usize = 40;
const VALUE_BYTES: usize = 400_000;
const OLDEST_READER: &str = "lictor_raft_oldest_reader_seconds";

/// A cluster whose servers commit their databases often, and keep a short log.
fn cluster(servers: usize, sidecars: usize) -> Cluster {
    Cluster::init_with(&binary::path("lictor"), servers, sidecars, |agent| {
        agent.argument("-hcl=raft_snapshot_threshold = 4 raft_trailing_logs = 4")
    })
}

fn write_keys(server: &Agent) {
    // An archive must not shrink it.
    let value: Vec<u8> = (0..VALUE_BYTES).map(|_| rand::random()).collect();
    for number in 0..KEYS {
        server.http().require("PUT", &format!("/v1/kv/large/{number}"), &value).unwrap();
    }
    // The last commit has all of them.
    (0..16).for_each(|_| write_small_key(server).unwrap());
}

fn write_small_key(server: &Agent) -> Result<(), String> {
    server.http().require("PUT", "/v1/kv/small", b"1").map(drop)
}

/// Writes until the server reads no version from before the call.
fn wait_for_release(server: &Agent) {
    // The gauge counts whole seconds between commits.
    wait::hold("writes succeed", Duration::from_secs(4), || write_small_key(server));
    wait::until("no old version is read", LIMIT, || {
        write_small_key(server)?;
        server.has_gauge(OLDEST_READER, 0)
    });
}

#[test]
fn a_slow_follower_keeps_no_version_and_needs_one_snapshot() {
    if !namespaces::enter_test() {
        return;
    }
    let mut cluster = cluster(3, 0);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    cluster.servers[follower].kill();
    write_keys(&cluster.servers[leader]);

    narrow_links_to(&[&cluster.servers[follower]]);
    cluster.servers[follower].start();
    let leader = &cluster.servers[leader];
    let follower = &cluster.servers[follower];
    wait::until("the transfer has begun", LIMIT, || {
        let log = leader.log();
        wait::ensure(log.contains("replication to server works again"), || log)
    });
    let last_written = leader.gauge("lictor_raft_last_log_index").unwrap();
    wait_for_release(leader);
    let applied = wait::until("it has metrics", LIMIT, || follower.gauge("lictor_raft_applied_index"));
    assert!(applied < last_written - KEYS as u64, "the transfer has ended first");

    tc("qdisc del dev lo root");
    let written = leader.gauge("lictor_raft_last_log_index").unwrap();
    wait::until("it has caught up", LIMIT, || {
        write_small_key(leader)?;
        let applied = follower.gauge("lictor_raft_applied_index")?;
        wait::ensure(applied >= written, || format!("{applied} of {written}"))
    });
    assert!(!leader.log().contains("server needs another snapshot"), "{}", leader.log());
}

/// Returns when the response has begun. With HTTP/1.0, its body has no chunks.
fn begin_download(server: &Agent, path: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.address(server.ports.http)).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let token = server.token().unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\nX-Consul-Token: {token}\r\n\r\n").unwrap();
    stream.peek(&mut [0]).unwrap();
    stream
}

fn finish_download(mut stream: TcpStream) -> Vec<u8> {
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let head_bytes = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap() + 4;
    response.split_off(head_bytes)
}

#[test]
fn slow_downloads_keep_no_version_and_are_complete() {
    let cluster = cluster(1, 0);
    let server = &cluster.servers[0];
    write_keys(server);

    let snapshot = begin_download(server, "/v1/snapshot");
    let listing = begin_download(server, "/v1/kv/large/?recurse");
    server.http().require("DELETE", "/v1/kv/large/?recurse", b"").unwrap();
    wait_for_release(server);

    let listing = finish_download(listing);
    let snapshot = finish_download(snapshot);
    assert_eq!(serde_json::from_slice::<Vec<Value>>(&listing).unwrap().len(), KEYS);
    server.http().with_time_out(LIMIT).require("PUT", "/v1/snapshot", &snapshot).unwrap();
    assert_eq!(server.http().json("/v1/kv/large/?keys").unwrap().as_array().unwrap().len(), KEYS);
}

#[test]
fn a_cut_download_does_not_look_complete() {
    let mut cluster = cluster(1, 0);
    let server = &mut cluster.servers[0];
    write_keys(server);

    let mut snapshot = begin_download(server, "/v1/snapshot");
    server.terminate();
    let ended = snapshot.read_to_end(&mut Vec::new());
    assert_eq!(ended.map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
}

#[test]
fn a_watcher_on_a_narrow_link_keeps_no_version() {
    if !namespaces::enter_test() {
        return;
    }
    let cluster = cluster(1, 1);
    let server = &cluster.servers[0];
    let host = &cluster.sidecars[0];
    write_keys(server);

    narrow_links_to(&[host]);
    let address = format!("http://{}", host.address(host.ports.grpc));
    let subject = Some(Subject::Prefix("large/".into()));
    let mut request = tonic::Request::new(WatchKeysRequest { subject, ..Default::default() });
    request.metadata_mut().insert("x-consul-token", server.token().unwrap().parse().unwrap());
    let runtime = Runtime::new().unwrap();
    let watcher = runtime.spawn(async {
        let mut client = RegistryClient::connect(address).await.unwrap();
        let mut events = client.watch_keys(request).await.unwrap().into_inner();
        let mut keys = 0;
        while keys < KEYS {
            keys += match events.message().await.unwrap().unwrap().event.unwrap() {
                Event::Whole(whole) => whole.keys.len(),
                Event::Delta(delta) => delta.upserted.len(),
                Event::Resumed(_) | Event::Heartbeat(_) => 0,
            };
        }
    });
    wait_for_release(server);
    assert!(!watcher.is_finished(), "the watch has ended first");

    tc("qdisc del dev lo root");
    runtime.block_on(async { timeout(LIMIT, watcher).await }).unwrap().unwrap();
}
