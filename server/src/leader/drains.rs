//! The leader ends drains whose time is over.

use std::time::Duration;

use lictor_base::{tasks::Tasks, ticks::next_tick, time::Time};
use lictor_registry::{
    command::{Command, DrainCommand},
    view::Reader,
};

use crate::raft::RaftNode;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub fn start(raft: RaftNode, reader: Reader, tasks: &Tasks) {
    tasks.spawn_loop("expiry of drains", async move {
        loop {
            next_tick(CHECK_INTERVAL).await;
            let now = Time::now();
            if raft.is_leader()
                && reader.base().drains().any(|drain| drain.until <= now)
                && let Err(error) = raft.propose(Command::Drain(DrainCommand::Expire)).await
            {
                tracing::debug!(%error, "cannot end drains; retrying");
            }
        }
    });
}
