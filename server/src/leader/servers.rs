//! Changes to the set of servers by an operator, and the removal of servers that have left or failed permanently.
//!
//! A single wrong command must not cost the cluster its quorum. A change is rejected if fewer voters would remain
//! alive than are needed for a majority. Only servers that have answered since the command arrived count as alive.
//! All functions are pure, except [`change`] and its helpers, which wait for answers and execute the change.

use std::time::{Duration, Instant};

use lictor_backend::{ServerName, ServerReport, ServersChange, ServersReport, forward::AskError};
use lictor_base::time::Time;
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_registry::model::{Autopilot, NodeName};
use uuid::Uuid;

use crate::raft::{MembershipError, RaftNode, ServerInfo, TransferError};

/// How long to wait for answers that confirm that a change is safe.
pub(super) const CONFIRM_LIMIT: Duration = Duration::from_secs(3);
const CONFIRM_PAUSE: Duration = Duration::from_millis(50);
/// A server that has answered the leader within this time has not failed.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// How long a server must have been gone before it is removed, if its removal does not improve
/// fault tolerance. Long enough for a host to restart, because its vote is still useful.
const DEAD_AFTER: Duration = Duration::from_mins(10);

/// Why a change is rejected before Raft receives it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum ChangeError {
    #[error("{0} was not found in the Raft configuration")]
    NotFound(ServerName),
    #[error("{0} is already the leader")]
    AlreadyLeader(NodeName),
    #[error("{0} is not a voter and cannot become the leader")]
    NotVoter(NodeName),
    #[error("{0} does not respond to the leader and cannot take over")]
    Unresponsive(NodeName),
    #[error("{0} is the leader: transfer the leadership to another server first")]
    RemovesLeader(NodeName),
    #[error(
        "without {name}, only {alive} of {voters} voters would be alive, but a quorum needs {}: start another server \
         first",
        quorum(*voters)
    )]
    LosesQuorum { name: NodeName, alive: usize, voters: usize },
}

impl From<ChangeError> for AskError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::LosesQuorum { .. } => Self::Harmful(error.to_string()),
            _ => Self::Rejected(error.to_string()),
        }
    }
}

/// Executes an operator's change if this server is the leader.
pub async fn change(raft: &RaftNode, change: &ServersChange) -> Result<(), AskError> {
    if !raft.is_leader() {
        return Err(not_leader(raft));
    }
    let servers = raft.servers();
    match change {
        ServersChange::TransferLeader(to) => {
            let to = to.as_ref().map(|name| find(&servers, name)).transpose()?;
            if let Some(to) = to {
                wait_until_safe(raft, |report, within| check_successor(to, report, within)).await?;
            }
            raft.transfer_and_await_election(to.map(|to| to.raft_id)).await.map_err(|error| match error {
                TransferError::NotLeader => not_leader(raft),
                TransferError::NoTarget => AskError::Rejected(error.to_string()),
                TransferError::TimedOut(_) | TransferError::Stopped(_) => AskError::Unknown(error.to_string()),
            })
        }
        ServersChange::Remove(name) => {
            let server = find(&servers, name)?;
            tracing::info!(server = %server.address.name, rpc = %server.address.rpc, "removing server at an \
                operator's request");
            remove(raft, server).await
        }
        ServersChange::CheckRemoval(name) => match find(&servers, name) {
            Ok(server) => allow_departure(raft, server.address.node_id).await,
            Err(_) => Ok(()),
        },
    }
}

/// Checks that the quorum needs neither this server nor those that are already leaving, and notes it as one of them.
async fn allow_departure(raft: &RaftNode, id: Uuid) -> Result<(), AskError> {
    let mut departures = raft.lock_departures().await;
    let leaving: Vec<Uuid> = departures.keys().copied().collect();
    wait_until_safe(raft, |report, within| check_departure(id, &leaving, report, within)).await?;

    // A failed server counts against the quorum until it is really removed.
    let servers = raft.report().map_or_default(|report| report.servers);
    if servers.iter().any(|server| server.node_id == id && is_alive(server, ANSWERS_WITHIN)) {
        departures.insert(id, Instant::now());
    }
    Ok(())
}

/// Removes a server that may still vote, if the others have a quorum without it. Raft would accept the removal anyway, and
/// not even the server's return could then restore the quorum.
pub(super) async fn remove(raft: &RaftNode, server: &ServerInfo) -> Result<(), AskError> {
    let failed = |error| match error {
        MembershipError::NotLeader { .. } => not_leader(raft),
        MembershipError::InProgress | MembershipError::Refused(_) => AskError::Rejected(error.to_string()),
        MembershipError::TimedOut(_) | MembershipError::Stopped(_) => AskError::Unknown(error.to_string()),
    };
    let membership = raft.lock_membership().await.map_err(failed)?;
    wait_until_safe(raft, |report, within| check_removable(server.address.node_id, report, within)).await?;
    membership.remove(server.raft_id).await.map_err(failed)
}

fn not_leader(raft: &RaftNode) -> AskError {
    AskError::NotLeader { leader: raft.leader().map(|(_, address)| address.rpc) }
}

/// Waits until servers that have answered since the call confirm that the change is safe.
async fn wait_until_safe(
    raft: &RaftNode,
    check: impl Fn(&ServersReport, Duration) -> Result<(), ChangeError>,
) -> Result<(), AskError> {
    let begun = Instant::now();
    let report = || raft.report().ok_or(AskError::NotLeader { leader: None });
    // Report immediately if the change would be unsafe even with all answers.
    check(&report()?, Duration::MAX)?;
    loop {
        let report = report()?;
        let Err(reason) = check(&report, begun.elapsed()) else { return Ok(()) };
        if begun.elapsed() >= CONFIRM_LIMIT {
            return Err(reason.into());
        }
        tokio::time::sleep(CONFIRM_PAUSE).await;
    }
}

fn find<'a>(servers: &'a [ServerInfo], name: &ServerName) -> Result<&'a ServerInfo, ChangeError> {
    let has_name = |server: &&ServerInfo| match name {
        ServerName::Id(id) => server.address.node_id.to_string() == *id,
        ServerName::Address(address) => server.address.rpc == *address,
    };
    servers.iter().find(has_name).ok_or_else(|| ChangeError::NotFound(name.clone()))
}

fn check_successor(server: &ServerInfo, report: &ServersReport, within: Duration) -> Result<(), ChangeError> {
    let name = &server.address.name;
    if server.leader {
        return Err(ChangeError::AlreadyLeader(name.clone()));
    }
    if !server.voter {
        return Err(ChangeError::NotVoter(name.clone()));
    }
    let found = report.servers.iter().find(|found| found.node_id == server.address.node_id);
    if found.is_some_and(|found| is_alive(found, within)) {
        Ok(())
    } else {
        Err(ChangeError::Unresponsive(name.clone()))
    }
}

fn check_removable(id: Uuid, report: &ServersReport, within: Duration) -> Result<(), ChangeError> {
    match report.servers.iter().find(|server| server.node_id == id && server.leader) {
        Some(leader) => Err(ChangeError::RemovesLeader(leader.name.clone())),
        None => check_quorum_without(id, report, within),
    }
}

fn check_departure(id: Uuid, leaving: &[Uuid], report: &ServersReport, within: Duration) -> Result<(), ChangeError> {
    let mut remaining = report.clone();
    remaining.servers.retain(|server| server.node_id == id || !leaving.contains(&server.node_id));
    // The last server is never removed, and has its quorum again when it returns.
    if remaining.servers.len() <= 1 {
        return Ok(());
    }
    check_quorum_without(id, &remaining, within)
}

/// Checks that the cluster keeps a majority without this server. Only servers that have answered within `within` count.
fn check_quorum_without(id: Uuid, report: &ServersReport, within: Duration) -> Result<(), ChangeError> {
    let Some(server) = report.servers.iter().find(|server| server.node_id == id && server.voter) else { return Ok(()) };
    let (alive, voters) = count_voters_without(id, report, within);
    if alive >= quorum(voters) {
        return Ok(());
    }
    Err(ChangeError::LosesQuorum { name: server.name.clone(), alive, voters })
}

/// The number of voters that are alive, and of all voters, without this server.
fn count_voters_without(id: Uuid, report: &ServersReport, within: Duration) -> (usize, usize) {
    let others = report.servers.iter().filter(|server| server.voter && server.node_id != id);
    (others.clone().filter(|server| is_alive(server, within)).count(), others.count())
}

fn is_alive(server: &ServerReport, within: Duration) -> bool {
    server.leader || server.last_contact.is_some_and(|contact| contact <= within)
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// The server to remove, if any. The pool must report it as failed, and the others must keep a
/// majority and at least [`Autopilot::min_quorum`] voters. In addition, the removal of all failed voters must improve fault
/// tolerance, or it must have been gone for ten minutes. A non-voter is removed after ten minutes.
pub fn dead(report: &ServersReport, members: &[Member], autopilot: &Autopilot, now: Time) -> Option<Uuid> {
    if !autopilot.cleanup_dead_servers {
        return None;
    }

    let failed = |server: &&ServerReport| {
        let member = tags::member_of(members, server.node_id, &server.name);
        // A server that is not in the pool, or is there under another ID, may still be joining.
        member.is_some_and(|member| member.status == MemberStatus::Failed) && !is_alive(server, ANSWERS_WITHIN)
    };
    let failed_voters = report.servers.iter().filter(failed).filter(|server| server.voter).count();
    let min_voters = autopilot.min_quorum as usize;
    let removable = |server: &&ServerReport| {
        let (alive, voters) = count_voters_without(server.node_id, report, ANSWERS_WITHIN);
        if !server.voter {
            return gone_for(server, now) >= DEAD_AFTER;
        }
        let fault_tolerance = |voters: usize| alive.checked_sub(quorum(voters));
        let keeps_quorum = fault_tolerance(voters).is_some() && voters >= min_voters;
        // Of five voters, only the second removal improves it.
        let remaining = (voters + 1 - failed_voters).max(min_voters);
        let improves = fault_tolerance(remaining) > fault_tolerance(voters + 1);
        keeps_quorum && (improves || gone_for(server, now) >= DEAD_AFTER)
    };

    report.servers.iter().filter(failed).find(removable).map(|server| server.node_id)
}

fn gone_for(server: &ServerReport, now: Time) -> Duration {
    Duration::from_millis(now.0.saturating_sub(server.stable_since.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time(1_700_000_000_000);

    /// Servers 1 (the leader), 2, ... and whether each answers.
    fn report(answers: &[bool]) -> ServersReport {
        let server = |(number, answers): (usize, &bool)| ServerReport {
            name: format!("s{}", number + 1).as_str().into(),
            node_id: Uuid::from_u128(number as u128 + 1),
            voter: true,
            leader: number == 0,
            last_contact: answers.then_some(Duration::ZERO),
            stable_since: NOW,
            ..ServerReport::default()
        };
        ServersReport { servers: answers.iter().enumerate().map(server).collect(), ..ServersReport::default() }
    }

    fn members(answers: &[bool]) -> Vec<Member> {
        let member = |(number, answers): (usize, &bool)| Member {
            name: format!("s{}", number + 1),
            address: ([127, 0, 0, 1], 8301).into(),
            tags: [("id".to_string(), Uuid::from_u128(number as u128 + 1).to_string())].into(),
            status: if *answers { MemberStatus::Alive } else { MemberStatus::Failed },
            incarnation: 1,
        };
        answers.iter().enumerate().map(member).collect()
    }

    #[test]
    fn no_server_goes_whose_vote_is_needed() {
        for (answers, gone, removable) in [
            (&[true, true, true][..], 2, Ok(())),
            (&[true, true, false], 3, Ok(())),
            (&[true, true, false], 2, Err("only 1 of 2 voters would be alive, but a quorum needs 2")),
            (&[true, false], 2, Ok(())),
            (&[true, true, true], 1, Err("is the leader")),
            (&[true], 1, Err("is the leader")),
            (&[true, true, false, false, true], 2, Err("only 2 of 4 voters would be alive, but a quorum needs 3")),
        ] {
            let found = check_removable(Uuid::from_u128(gone), &report(answers), Duration::ZERO);
            match removable {
                Ok(()) => assert_eq!(found, Ok(()), "{answers:?} without {gone}"),
                Err(reason) => assert!(found.unwrap_err().to_string().contains(reason), "{answers:?} without {gone}"),
            }
        }
    }

    #[test]
    fn the_leader_may_leave_if_the_others_have_a_quorum() {
        for (answers, may_leave) in [
            (&[true, true, true][..], true),
            (&[true, true], true),
            (&[true, true, false], false),
            (&[true, true, true, false], true),
            (&[true, true, true, false, false], false),
        ] {
            let checked = check_quorum_without(Uuid::from_u128(1), &report(answers), Duration::ZERO);
            assert_eq!(checked.is_ok(), may_leave, "{answers:?}");
        }
    }

    #[test]
    fn a_server_that_is_leaving_counts_as_gone() {
        for (answers, leaving, may_leave) in [
            (&[true, true, true][..], &[3][..], true),
            (&[true, true, true], &[1, 3], true),
            (&[true, true, true, false], &[2], true),
            (&[true, true, true, false], &[3], false),
            (&[true, true, true, false], &[1], false),
            (&[true, true, true, true, false], &[3], true),
        ] {
            let ids: Vec<_> = leaving.iter().copied().map(Uuid::from_u128).collect();
            let checked = check_departure(Uuid::from_u128(2), &ids, &report(answers), Duration::ZERO);
            assert_eq!(checked.is_ok(), may_leave, "{answers:?} without {leaving:?}");
        }
    }

    #[test]
    fn a_dead_server_is_removed_when_that_helps_or_it_is_gone_for_long() {
        let long = DEAD_AFTER;
        let keeps = Autopilot { cleanup_dead_servers: false, ..Autopilot::default() };
        let default = Autopilot::default();
        let wants_three = Autopilot { min_quorum: 3, ..Autopilot::default() };
        let wants_four = Autopilot { min_quorum: 4, ..Autopilot::default() };
        for (answers, autopilot, gone_for, removed) in [
            (&[true, true, false][..], &default, Duration::ZERO, None),
            (&[true, true, false], &default, long, Some(3)),
            (&[true, true, false], &wants_three, long, None),
            (&[true, true, false], &keeps, long, None),
            (&[true, true, true, false], &default, Duration::ZERO, Some(4)),
            (&[true, true, true, false], &wants_three, Duration::ZERO, Some(4)),
            (&[true, true, true, true, false], &default, Duration::ZERO, None),
            (&[true, true, true, false, false], &default, Duration::ZERO, Some(4)),
            (&[true, true, true, false, false], &wants_four, Duration::ZERO, None),
            (&[true, true, true, false, false], &wants_four, long, Some(4)),
            (&[true, false], &default, long, Some(2)),
            (&[true, true, true], &default, long, None),
        ] {
            let now = Time(NOW.0 + u64::try_from(gone_for.as_millis()).unwrap());
            let found = dead(&report(answers), &members(answers), autopilot, now);
            assert_eq!(found, removed.map(Uuid::from_u128), "{answers:?} {gone_for:?}");
        }
        let mut incomplete_pool = members(&[true, true, false]);
        incomplete_pool.pop();
        assert_eq!(dead(&report(&[true, true, false]), &incomplete_pool, &default, Time(u64::MAX)), None);
    }
}
