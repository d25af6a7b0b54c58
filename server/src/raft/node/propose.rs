//! Proposes commands to Raft. Commands of one call are passed to openraft as one batch, in order.
//!
//! openraft's core receives a batch as one message, writes it with one sync and sends it to
//! each follower in one request, so an additional command costs little more than its bytes.

use futures_util::StreamExt;
use lictor_registry::command::{Command, Written};
use lictor_telemetry::{
    metrics::{RAFT_COMMIT_SECONDS, consul},
    traces::{Span, SpanKind},
};
use openraft::{
    errors::RaftError,
    raft::{WriteOption, WriteResponse, WriteResult},
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{ProposeError, RaftNode, errors, level::CatchUp};
use crate::raft::{
    AwaitedAt, MAX_PROPOSAL_BYTES, TypeConfig,
    command_metrics::CommandMetrics,
    environment,
    proposal::Proposal,
    room::{Need, ROOM_PAUSE},
};

/// The most KiB of commands in flight. Further callers wait, within their time limit.
pub(super) const IN_FLIGHT_KIB: usize = 64 << 10;
/// The minimum weight of a command in KiB. Limits the number of commands in flight to 4096.
const MIN_WEIGHT_KIB: usize = 16;
/// The minimum weight of a transaction for each of its operations, which may all change other pages of the database.
const OPERATION_WEIGHT_KIB: usize = 4;

type Outcome = Result<Written, ProposeError>;

impl RaftNode {
    /// Writes a command. Returns once it is committed, applied, and visible in this node's view.
    ///
    /// # Errors
    /// [`ProposeError`]. Its variant shows whether the command may have been applied.
    pub async fn propose(&self, command: Command) -> Result<Written, ProposeError> {
        let outcome = self.propose_all(vec![command], AwaitedAt::AnyServer).await.pop();
        outcome.unwrap_or_else(|| Err(ProposeError::Stopped("a command without an outcome".into())))
    }

    /// Writes several commands in order; other callers' commands may come between them. Returns
    /// once each has either failed or is committed, applied, and visible in this node's view. The
    /// outcomes are in the same order, and an error of one command does not affect the others.
    pub async fn propose_all(
        &self,
        commands: Vec<Command>,
        awaited_at: AwaitedAt,
    ) -> Vec<Result<Written, ProposeError>> {
        // A follower names the leader instead.
        let checks_room = self.inner.disk.is_tight() && self.is_leader();
        let now = environment::now();
        let began = Instant::now();
        let metrics = commands.iter().map(CommandMetrics::of).collect();

        // `None` stands for a proposed command, whose outcome follows below.
        let mut outcomes: Vec<Option<Outcome>> = Vec::with_capacity(commands.len());
        let mut proposals = Vec::with_capacity(commands.len());
        let mut kib = 0;
        let catch_up = CatchUp::new();
        for command in commands {
            let need = checks_room.then(|| Need::of(&command, Some(&self.inner.reader.load())));
            let least_kib = least_weight_kib(&command);
            // Other commands may change rows, which followers pass on to their sidecars.
            let is_urgent = awaited_at == AwaitedAt::AnyServer || !matches!(command.plain(), Command::Key(_));
            let mut proposal = match self.fit_to_level(now, command, &catch_up).await {
                Ok(proposal) => proposal,
                Err(error) => {
                    outcomes.push(Some(Err(error)));
                    continue;
                }
            };
            let bytes = proposal.encoded().len();
            if bytes > MAX_PROPOSAL_BYTES {
                outcomes.push(Some(Err(ProposeError::TooLarge(bytes))));
                continue;
            }
            if let Some(need) = need
                && let Err(error) = self.wait_for_room(need.with_size(bytes), began).await
            {
                outcomes.push(Some(Err(error)));
                continue;
            }
            kib += (bytes >> 10).max(least_kib);
            proposal.is_urgent = is_urgent;
            outcomes.push(None);
            proposals.push(proposal);
        }

        self.inner.disk.take(kib);
        let mut written = self.write(proposals, kib).await.into_iter();
        let missing = || Err(ProposeError::Stopped("fewer outcomes than commands".into()));
        let outcomes = outcomes.into_iter().map(|outcome| outcome.or_else(|| written.next()).unwrap_or_else(missing));
        let outcomes: Vec<Outcome> = outcomes.collect();
        measure(began, metrics, &outcomes);
        outcomes
    }

    async fn wait_for_room(&self, need: Need, began: Instant) -> Result<(), ProposeError> {
        let settings = &self.inner.settings;
        if need == Need::Deletion {
            // It only keeps pace with the commits, and may be what lets the next one fit.
            return self.inner.disk.wait(need, began, settings.lease()).await.or(Ok(()));
        }
        self.inner.disk.wait(need, began, settings.propose_limit).await
    }

    /// Writes the proposals, `kib` KiB in total, and returns one outcome for each.
    async fn write(&self, proposals: Vec<Proposal>, kib: usize) -> Vec<Outcome> {
        let count = proposals.len();
        let limit = self.inner.settings.propose_limit;
        if count == 0 {
            return Vec::new();
        }

        let _timer = RAFT_COMMIT_SECONDS.time();
        let mut span = Span::inside(SpanKind::Internal, "raft.commit");
        span.set("lictor.commands", count);
        let mut outcomes = Vec::with_capacity(count);
        let end = Instant::now() + limit;
        if timeout_at(end, self.write_into(proposals, kib, &mut outcomes)).await.is_err() {
            outcomes.resize(count, Err(ProposeError::TimedOut(limit)));
        }
        outcomes
    }

    async fn write_into(&self, proposals: Vec<Proposal>, kib: usize, outcomes: &mut Vec<Outcome>) {
        let count = proposals.len();
        let stopped = |error: &dyn std::fmt::Display| Err(ProposeError::Stopped(errors::stopped(error)));
        let permits = u32::try_from(kib.min(IN_FLIGHT_KIB)).unwrap_or(u32::MAX);
        let _permits = match self.inner.in_flight.acquire_many(permits).await {
            Ok(permits) => permits,
            Err(error) => return outcomes.resize(count, stopped(&error)),
        };

        while self.inner.log.is_full() {
            if !self.is_leader() {
                return outcomes.resize(count, Err(ProposeError::NotLeader { leader: None }));
            }
            sleep(ROOM_PAUSE).await;
        }

        let mut writes = match self.inner.raft.client_write_many(proposals, WriteOption::default()).await {
            Ok(writes) => writes,
            Err(error) => return outcomes.resize(count, stopped(&error)),
        };
        while let Some(write) = writes.next().await {
            match write {
                Ok(result) => outcomes.push(self.outcome(result)),
                Err(error) => outcomes.resize(count, stopped(&error)),
            }
        }
    }

    fn outcome(&self, result: WriteResult<TypeConfig>) -> Outcome {
        match result {
            Ok(WriteResponse { response, .. }) => Ok(response),
            Err(error) => Err(match RaftError::APIError(error).into() {
                ProposeError::NotLeader { leader } => ProposeError::NotLeader { leader: self.live_leader_hint(leader) },
                error => error,
            }),
        }
    }
}

fn least_weight_kib(command: &Command) -> usize {
    match command.plain() {
        Command::Transaction(operations) => MIN_WEIGHT_KIB.max(operations.len() * OPERATION_WEIGHT_KIB),
        _ => MIN_WEIGHT_KIB,
    }
}

/// Records the duration of the commands that succeeded.
fn measure(began: Instant, metrics: Vec<CommandMetrics>, outcomes: &[Outcome]) {
    let took = began.elapsed();
    for (metrics, _) in metrics.into_iter().zip(outcomes).filter(|(_, outcome)| outcome.is_ok()) {
        consul::RAFT_APPLY.increment();
        metrics.written.into_iter().flatten().for_each(|histogram| histogram.observe(took));
    }
}
