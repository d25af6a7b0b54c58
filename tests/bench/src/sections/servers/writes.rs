//! Writes per second through a sidecar, durable on three servers:
//! registrations, keys and transactions. Each write changes something.

use lictor_tests::cluster::Cluster;

use crate::{
    figure::Figure,
    load::wrk::Requests,
    processor::Processes,
    sections::{Effort, asked, files, throughput},
};

/// The clients need more connections than one address may have by default.
pub(super) const LIMITS: &str = "-hcl=limits { http_max_conns_per_client = 1000 }";
/// Long enough for a few hundred fsyncs.
const SECONDS: u64 = 2;
/// A counter with a different start in each run, so that each run writes different data.
pub const COUNT: &str = "local count = os.time() % 1000 * 7\n";
/// Registers one of a thousand instances on a hundred hosts, with a new port each time.
pub const REGISTRATION: &str = r#"
request = function()
  count = count + 1
  local id = count % 1000
  local body = string.format(
    '{"Node":"host-%d","Address":"10.9.0.%d","Service":{"ID":"web-%d","Service":"web-%d","Port":%d}}',
    id % 100, id % 100 + 1, id, id % 50, count % 60000 + 1)
  return wrk.format("PUT", "/v1/catalog/register", nil, body)
end
"#;
/// Writes a hundred bytes to one of a thousand keys.
pub const PUT: &str = r#"
request = function()
  count = count + 1
  return wrk.format("PUT", "/v1/kv/bench/" .. count % 1000, nil, string.rep("v", 90) .. string.format("%010d", count))
end
"#;
/// Writes eight such keys in one transaction.
const TRANSACTION: &str = r#"
request = function()
  local operations = {}
  for place = 1, 8 do
    count = count + 1
    operations[place] = string.format(
      '{"KV":{"Verb":"set","Key":"bench/%d","Value":"%s"}}', count % 1000, string.rep("dmFs", 33))
  end
  return wrk.format("PUT", "/v1/txn", nil, "[" .. table.concat(operations, ",") .. "]")
end
"#;
/// The kind of write, its Lua code, and the number of clients.
const LOADS: [(&str, &str, usize); 7] = [
    ("registrations", REGISTRATION, 64),
    ("registrations", REGISTRATION, 1),
    ("keys of 100 bytes", PUT, 64),
    ("keys of 100 bytes", PUT, 256),
    ("keys of 100 bytes", PUT, 1),
    ("transactions of 8 keys", TRANSACTION, 64),
    ("transactions of 8 keys", TRANSACTION, 1),
];

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let cluster = Cluster::start_with(3, 2, |agent| agent.argument(LIMITS));
    let directory = files(&cluster);
    let processes = Processes::of(&cluster);
    let port = asked(&cluster).ports.http;
    for (what, lines, callers) in LOADS {
        let script = format!("{COUNT}{lines}");
        let requests = Requests { path: "/", header: "", script: &script, callers };
        let (work, note) = throughput(effort, &processes, port, requests, SECONDS, &directory);
        let name = if callers == 1 { "one caller".to_owned() } else { format!("{callers} callers") };
        let figure = Figure::new(format!("{what}, {name}"), work.per_cpu_second(), "/CPU-s");
        give(figure.noted(note));
    }
}
