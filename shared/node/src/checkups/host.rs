//! The symptoms of the host's disk and resolver. Reading them may block.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
};

use lictor_base::reason::system_reason;
use lictor_config::{Config, dns};
use lictor_doctor::{Symptom, SymptomKind};
use lictor_net::resolve::{DNS_PORT, RESOLVER_FILE, listed_servers, read_text};
use lictor_sys::{files::check_writable_directory, host, timed_files};
use lictor_telemetry::metrics::{RAFT_DISK_FREE, RAFT_DISK_SIZE};

/// A disk with this many free bytes is never reported.
const ENOUGH_BYTES: u64 = 5 << 30;

pub(super) fn symptoms(config: &Config, dns: &dns::Settings, journal_error: Option<Arc<io::Error>>) -> Vec<Symptom> {
    let mut symptoms = Vec::from_iter(resolver(config, dns));
    if let Some(directory) = &config.data_dir {
        symptoms.extend(disk(directory, config.is_server()));
        symptoms.extend(unwritable(directory, journal_error));
    }
    symptoms
}

fn unwritable(directory: &Path, journal_error: Option<Arc<io::Error>>) -> Option<Symptom> {
    let error = timed_files::access(directory, check_writable_directory).err().map(Arc::new).or(journal_error)?;
    let remedy = "Remove the cause. Until then, changes of registrations may fail, or be undone by a restart";
    let symptom = Symptom::error(SymptomKind::Disk, "Data directories cannot be written", remedy);
    Some(symptom.with(format!("{}: {}", directory.display(), system_reason(&error))))
}

fn resolver(config: &Config, dns: &dns::Settings) -> Option<Symptom> {
    let has_recursor = dns.recursors.iter().any(|recursor| recursor.domain.is_root());
    if has_recursor || !config.listen.dns.iter().any(|address| address.port() == DNS_PORT) {
        return None;
    }

    let file = read_text(RESOLVER_FILE.as_ref()).ok()?;
    let summary = "Hosts resolve only the registry's names: resolv.conf names only the agent, which has no recursor";
    let remedy = "Set `recursors` to the DNS servers of your network";
    names_only(&file, &config.listen.dns).then(|| Symptom::warning(SymptomKind::Resolver, summary, remedy))
}

fn disk(directory: &Path, is_server: bool) -> Option<Symptom> {
    let disk = timed_files::access(directory, host::disk).ok()?;
    RAFT_DISK_FREE.reach(disk.free);
    RAFT_DISK_SIZE.reach(disk.total);

    // A server's files grow faster, and the warning must come well before it refuses writes.
    let enough = ENOUGH_BYTES.min(disk.total / if is_server { 5 } else { 10 });
    let percent = (disk.free * 100).checked_div(disk.total).filter(|_| disk.free < enough)?;

    let symptom = Symptom::warning(
        SymptomKind::Disk,
        "Disks are nearly full",
        "Free some space. A server first refuses to write keys, and stops when its disk is full",
    );
    Some(symptom.urgent_if(disk.free < enough / 10).with(format!("{}: {percent} % free", directory.display())))
}

/// Whether the text of a `resolv.conf` names servers, and only these.
fn names_only(file: &str, own: &[SocketAddr]) -> bool {
    let is_own = |server: &IpAddr| {
        let serves = |own: &SocketAddr| own.ip() == *server || (own.ip().is_unspecified() && server.is_loopback());
        own.iter().filter(|own| own.port() == DNS_PORT).any(serves)
    };
    let servers = listed_servers(file);
    !servers.is_empty() && servers.iter().all(|server| is_own(&server.address.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolver_files() {
        for (file, own, expected) in [
            ("nameserver 127.0.0.1\r\n# nameserver 10.0.0.1\nsearch x", "127.0.0.1:53", true),
            ("nameserver\t127.0.0.2 # the agent", "0.0.0.0:53", true),
            ("nameserver 127.0.0.1\nnameserver 10.0.0.1", "0.0.0.0:53", false),
            ("nameserver 127.0.0.1", "127.0.0.1:8600", false),
            ("search x", "127.0.0.1:53", false),
        ] {
            assert_eq!(names_only(file, &[own.parse().unwrap()]), expected, "{file}");
        }
    }
}
