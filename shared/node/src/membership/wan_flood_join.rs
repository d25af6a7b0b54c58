//! Joins all servers of this datacenter to the WAN pool: each server joins the others that it sees in the LAN pool.
//!
//! So joining one server of a datacenter joins all of them, and a server that restarts without a join address
//! returns to the pool. Each server advertises its WAN port in the LAN pool ([`tags::WAN_PORT`]). The others use it
//! with the LAN address, as in Consul.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use lictor_base::{backoff::Backoff, tasks::Tasks};
use lictor_gossip::{Member, MemberStatus, Pool, tags};
use tokio::time::{Instant, sleep};

use super::join::one_line;

/// Minimum interval between two rounds, however often the pools change.
const SHORTEST_PAUSE: Duration = Duration::from_millis(200);
/// Pause before retrying a server that could not be joined. It doubles with each attempt, up to the longest one.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// How long a server may be in the WAN pool but not in the LAN pool. One pool receives the news later than the other.
const DIFFERENCE_LIMIT: Duration = Duration::from_secs(10);

/// Starts the task, on a server that is in both pools.
pub(crate) fn start(datacenter: String, lan: Pool, wan: Pool, tasks: &Tasks) {
    let stopping = tasks.stopping();
    let mut flood = FloodJoin { datacenter, lan, wan, reported: BTreeSet::new(), wan_only: BTreeMap::new() };
    tasks.spawn("WAN flooding", async move {
        let mut lan = flood.lan.changes();
        let mut wan = flood.wan.changes();
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            lan.borrow_and_update();
            wan.borrow_and_update();
            let Some(complete) = stopping.run_until_cancelled(flood.round()).await else {
                return Ok::<(), !>(());
            };

            if complete {
                backoff.reset();
            }
            let pause = if complete { LONGEST_PAUSE } else { backoff.pause() };
            tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                () = sleep(SHORTEST_PAUSE) => {}
            }
            tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                () = sleep(pause) => {}
                changed = lan.changed() => if changed.is_err() { return Ok(()) },
                changed = wan.changed() => if changed.is_err() { return Ok(()) },
            }
        }
    });
}

struct FloodJoin {
    datacenter: String,
    lan: Pool,
    wan: Pool,
    /// Servers whose failure was already logged.
    reported: BTreeSet<String>,
    /// Members of the WAN pool that claim this datacenter's name but are not in its LAN pool, with the time
    /// since then; `None` once this was logged.
    wan_only: BTreeMap<String, Option<Instant>>,
}

impl FloodJoin {
    /// Joins the missing servers. Returns whether none are missing any more.
    async fn round(&mut self) -> bool {
        let lan = self.lan.members();
        let wan = self.wan.members();
        self.report_wan_only_members(&lan, &wan);

        let missing = missing(&lan, &wan, &self.datacenter);
        self.reported.retain(|name| missing.contains_key(name));
        let mut complete = true;
        for (server, address) in missing {
            let Err(error) = self.wan.join(&[address]).await else { continue };
            complete = false;
            let error = one_line(&error);
            if self.reported.insert(server.clone()) {
                tracing::warn!(server, %error, "server of this datacenter cannot join the WAN pool; retrying");
            }
        }
        complete
    }

    fn report_wan_only_members(&mut self, lan: &[Member], wan: &[Member]) {
        let found = wan_only(lan, wan, &self.datacenter);
        self.wan_only.retain(|name, _| found.contains_key(name.as_str()));
        for (name, address) in found {
            let since = self.wan_only.entry(name.to_owned()).or_insert_with(|| Some(Instant::now()));
            if since.is_some_and(|since| since.elapsed() >= DIFFERENCE_LIMIT) {
                *since = None;
                let datacenter = &self.datacenter;
                tracing::warn!(
                    member = name, %address, datacenter,
                    "WAN member claims this datacenter, but is not in its LAN pool: let it join the LAN pool, or \
                     rename one datacenter (-datacenter)"
                );
            }
        }
    }
}

/// The servers in the LAN pool that are missing in the WAN pool, with their WAN addresses.
fn missing(lan: &[Member], wan: &[Member], datacenter: &str) -> BTreeMap<String, SocketAddr> {
    let alive = |member: &&Member| member.status == MemberStatus::Alive;
    let in_wan: BTreeSet<&str> = wan.iter().filter(alive).map(|member| member.name.as_str()).collect();
    let servers = lan.iter().filter(alive).filter_map(|member| {
        tags::server_address(member, datacenter)?;
        let port: u16 = member.tags.get(tags::WAN_PORT)?.parse().ok().filter(|port| *port > 0)?;
        Some((format!("{}.{datacenter}", member.name), SocketAddr::new(member.address.ip(), port)))
    });
    servers.filter(|(name, _)| !in_wan.contains(name.as_str())).collect()
}

fn wan_only<'m>(lan: &[Member], wan: &'m [Member], datacenter: &str) -> BTreeMap<&'m str, SocketAddr> {
    let known: BTreeSet<String> = lan.iter().map(|member| format!("{}.{datacenter}", member.name)).collect();
    let ours = wan.iter().filter(|member| member.status == MemberStatus::Alive && tags::is_of(member, datacenter));
    let wan_only = ours.filter(|member| !known.contains(&member.name));
    wan_only.map(|member| (member.name.as_str(), member.address)).collect()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn member(name: &str, tags: BTreeMap<String, String>, status: MemberStatus) -> Member {
        Member { name: name.into(), address: "10.0.0.1:8301".parse().unwrap(), tags, status, incarnation: 1 }
    }

    fn server(wan_port: u16) -> BTreeMap<String, String> {
        tags::own("dc1", Uuid::nil(), Some((8300, wan_port)))
    }

    #[test]
    fn living_servers_that_are_in_the_wan_pool_are_missing_in_it() {
        let alive = MemberStatus::Alive;
        let lan = [
            member("there", server(8302), alive),
            member("missing", server(8402), alive),
            member("failed-there", server(8302), alive),
            member("without-wan", server(0), alive),
            member("gone", server(8302), MemberStatus::Failed),
            member("sidecar", tags::own("dc1", Uuid::nil(), None), alive),
        ];
        let wan = [
            member("there.dc1", server(8302), alive),
            member("failed-there.dc1", server(8302), MemberStatus::Failed),
            member("missing.dc2", tags::own("dc2", Uuid::nil(), Some((8300, 8302))), alive),
        ];
        let missing: Vec<(String, u16)> =
            missing(&lan, &wan, "dc1").into_iter().map(|(name, address)| (name, address.port())).collect();
        assert_eq!(missing, [("failed-there.dc1".to_owned(), 8302), ("missing.dc1".to_owned(), 8402)]);
    }

    #[test]
    fn foreign_server_with_our_name_is_ignored() {
        let lan = [member("ours", server(8302), MemberStatus::Alive)];
        let wan = [
            member("ours.dc1", server(8302), MemberStatus::Alive),
            member("theirs.dc1", server(8302), MemberStatus::Alive),
            member("left.dc1", server(8302), MemberStatus::Left),
            member("far.dc2", tags::own("dc2", Uuid::nil(), Some((8300, 8302))), MemberStatus::Alive),
        ];
        assert_eq!(wan_only(&lan, &wan, "dc1").into_keys().collect::<Vec<_>>(), ["theirs.dc1"]);
    }
}
