//! Lets the commit index travel with the next entries, instead of in a request of its own.
//!
//! openraft sends each follower an empty request after every commit, which doubles the requests of consecutive writes. Such a *notice*
//! waits briefly for its successor, unless a node may be waiting for the commit at that follower. Heartbeats are never held.

use std::time::Duration;

use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::{EntryPayload, raft::AppendEntriesRequest};
use tokio::time::{Instant, timeout_at};

use crate::raft::{Entry, LogId, TypeConfig};

/// How long a notice waits. Stale reads and watches of keys at a follower lag by about this much more.
const HOLD: Duration = Duration::from_millis(2);

type Request = AppendEntriesRequest<TypeConfig>;

/// The requests to one follower, without the notices that their successors replace.
pub(super) fn merged(requests: impl Stream<Item = Request> + Send + Unpin + 'static) -> BoxStream<'static, Request> {
    Box::pin(stream::unfold((requests.fuse(), Sent::default()), |(mut requests, mut sent)| async move {
        let mut request = requests.next().await?;
        let mut deadline = None;
        while sent.may_hold(&request) {
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + HOLD);
            let Ok(Some(successor)) = timeout_at(deadline, requests.next()).await else { break };
            request = successor;
        }

        sent.add(&request);
        Some((request, (requests, sent)))
    }))
}

/// What a stream has told its follower.
#[derive(Default)]
struct Sent {
    committed: Option<LogId>,
    /// All entries before the stream count as urgent. `None` before the first request.
    last_urgent: Option<LogId>,
}

impl Sent {
    fn may_hold(&self, request: &Request) -> bool {
        request.entries.is_empty() && self.last_urgent.is_some() && self.last_urgent <= self.committed
    }

    fn add(&mut self, request: &Request) {
        let urgent = request.entries.iter().rfind(|entry| is_urgent(entry)).map(|entry| entry.log_id);
        self.last_urgent = urgent.or(self.last_urgent).or(request.prev_log_id);
        self.committed = request.leader_commit;
    }
}

fn is_urgent(entry: &Entry) -> bool {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.is_urgent,
        EntryPayload::Blank | EntryPayload::Membership(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;
    use lictor_registry::command::{Command, KeyCommand};
    use openraft::vote::RaftLeaderIdExt;

    use super::*;
    use crate::raft::{LeaderId, Vote, proposal::Proposal};

    fn id(index: u64) -> LogId {
        LogId::new(LeaderId::new_committed(1, 1), index)
    }

    fn notice(index: u64) -> Request {
        let last = Some(id(index));
        Request { vote: Vote::new_committed(1, 1), prev_log_id: last, entries: Vec::new(), leader_commit: last }
    }

    fn append(index: u64, is_urgent: bool) -> Request {
        let mut proposal = Proposal::new(Time(0), Command::Key(KeyCommand::Delete("a".into())));
        proposal.is_urgent = is_urgent;
        Request {
            entries: vec![Entry { log_id: id(index), payload: EntryPayload::Normal(proposal) }],
            ..notice(index - 1)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_notices_that_nobody_awaits_are_held() {
        // The expected requests: the number of entries, the commit index, and the time in milliseconds.
        let table = [
            (vec![notice(1)], vec![(0, 1, 0)]),
            (vec![append(2, false), notice(2), append(3, false), notice(3)], vec![(1, 1, 0), (1, 2, 0), (0, 3, 2)]),
            (vec![append(2, true), notice(2), append(3, false)], vec![(1, 1, 0), (0, 2, 0), (1, 2, 0)]),
            (vec![Request { leader_commit: Some(id(1)), ..append(3, false) }, notice(3)], vec![(1, 1, 0), (0, 3, 0)]),
        ];
        for (requests, expected) in table {
            let began = Instant::now();
            let sent =
                merged(stream::iter(requests).chain(stream::pending())).take_until(tokio::time::sleep(10 * HOLD));
            let sent =
                sent.map(|sent| (sent.entries.len(), sent.leader_commit.unwrap().index, began.elapsed().as_millis()));
            assert_eq!(sent.collect::<Vec<_>>().await, expected);
        }
    }
}
