//! wrk: sends HTTP requests over persistent connections. A short Lua script defines the requests.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
};

use super::{command, output};

/// Prints the results in a form that is easy to parse.
const SUMMARY: &str = r#"
done = function(summary, latency, requests)
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.status + errors.timeout
  io.write(string.format("summary %d %d %d %d\n", summary.requests, failed,
    latency:percentile(50), latency:percentile(99)))
end
"#;

/// The requests to send.
#[derive(Clone, Copy, Debug)]
pub struct Requests<'a> {
    /// Path and query.
    pub path: &'a str,
    /// A header line, `Name: value`, or empty.
    pub header: &'a str,
    /// Lua code for requests other than a GET of the path, or empty.
    pub script: &'a str,
    /// Number of connections, each with one request in flight.
    pub callers: usize,
}

/// The results.
#[derive(Clone, Copy, Debug)]
pub struct Answers {
    /// Number of responses.
    pub count: f64,
    /// Median latency.
    pub p50_ms: f64,
    /// 99th percentile of the latency.
    pub p99_ms: f64,
}

/// Sends requests to the agent at this port of loopback for `seconds`.
///
/// # Panics
/// A request fails.
pub fn run(port: u16, requests: Requests<'_>, seconds: u64, directory: &Path) -> Answers {
    run_at((Ipv4Addr::LOCALHOST, port).into(), requests, seconds, directory)
}

/// As [`run`], for an agent with its own address.
pub fn run_at(address: SocketAddr, requests: Requests<'_>, seconds: u64, directory: &Path) -> Answers {
    let script = directory.join("requests.lua");
    let written = fs::write(&script, format!("{}{SUMMARY}", requests.script));
    written.unwrap_or_else(|error| panic!("{}: {error}", script.display()));
    let mut wrk = command("wrk");
    wrk.args(["-t", "1", "-c", &requests.callers.to_string(), "-d", &format!("{seconds}s"), "-s"]).arg(&script);
    if !requests.header.is_empty() {
        wrk.args(["-H", requests.header]);
    }
    wrk.arg(format!("http://{address}{}", requests.path));
    let text = output(&mut wrk);
    let summary = text.lines().find_map(|line| line.strip_prefix("summary "));
    let numbers: Vec<f64> = summary
        .unwrap_or_default()
        .split(' ')
        .filter_map(|number| number.parse::<u64>().ok())
        .map(|n| n as f64)
        .collect();
    let [count, failed, p50_us, p99_us] = numbers[..] else { panic!("wrk gave no summary: {text}") };
    assert!(failed == 0.0 && count > 0.0, "{requests:?}: {failed} of {count} failed: {text}");
    Answers { count, p50_ms: p50_us / 1000.0, p99_ms: p99_us / 1000.0 }
}
