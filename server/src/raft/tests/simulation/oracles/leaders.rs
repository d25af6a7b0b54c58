//! Invariant: a majority durably remembers its vote for the leader.
//!
//! A server "leads" while a majority has confirmed it within its lease. A replaced leader may still do so for a moment, which
//! `linearizability` shows to be harmless.
//!
//! A vote counts only once it is durable. When a server becomes the leader, the check determines which vote each
//! disk would contain after a power loss at that moment: a majority must have voted for this leader or a later one.

use crate::raft::Vote;

/// Checks leaders and votes.
pub(crate) struct Leaders {
    /// The term in which each server was last seen to lead, if it leads.
    leading: Vec<Option<u64>>,
}

impl Leaders {
    pub fn new(servers: usize) -> Self {
        Self { leading: vec![None; servers] }
    }

    /// Records the term in which a server leads, if any. Returns whether this leadership has just begun.
    pub fn seen(&mut self, server: usize, term: Option<u64>) -> bool {
        std::mem::replace(&mut self.leading[server], term) != term && term.is_some()
    }

    /// The leader with the latest term.
    pub fn leader(&self) -> Option<usize> {
        self.leading.iter().position(|term| term.is_some() && Some(term) == self.leading.iter().max())
    }

    /// Checks the durable votes of all servers when a server becomes the leader.
    pub fn remembered(server: usize, leader: &Vote, votes: &[Option<Vote>]) -> Result<(), String> {
        let of = |vote: &Vote| (vote.leader_id.term, vote.leader_id.node_id);
        let remember = votes.iter().flatten().filter(|vote| of(vote) >= of(leader)).count();
        if remember > votes.len() / 2 {
            return Ok(());
        }
        Err(format!("server {server} leads, and only {remember} of {} disks remember the vote", votes.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_leader_and_forgotten_votes_are_found() {
        let mut leaders = Leaders::new(3);
        let begun =
            [(0, Some(1)), (0, Some(1)), (1, None), (1, Some(2))].map(|(server, term)| leaders.seen(server, term));
        assert_eq!((begun, leaders.leader()), ([true, false, false, true], Some(1)));
        let vote = |term| Some(Vote::new(term, 7));
        Leaders::remembered(0, &Vote::new(3, 7), &[vote(3), vote(4), None]).unwrap();
        assert!(Leaders::remembered(0, &Vote::new(3, 7), &[vote(3), vote(2), None]).is_err());
    }
}
