//! Runs the watches of an agent. Each is a task that runs while its definition is in the configuration.
//!
//! Failures are logged as warnings and the watch continues; a failing handler never stops the agent.

use std::sync::Arc;

use lictor_base::tasks::Tasks;
use lictor_net::outbound::Outbound;
use tokio_util::sync::DropGuard;

use super::{
    changes::{Changes, Source},
    definition::Definition,
};

/// The watches of one agent.
pub struct Watches<S> {
    source: Arc<S>,
    outbound: Arc<Outbound>,
    tasks: Tasks,
    /// The running watches. Dropping a guard stops its watch.
    running: Vec<(Definition, DropGuard)>,
}

impl<S: Source + 'static> Watches<S> {
    /// Creates an empty set of watches.
    pub fn new(source: S, outbound: Arc<Outbound>, tasks: Tasks) -> Self {
        Self { source: Arc::new(source), outbound, tasks, running: Vec::new() }
    }

    /// Replaces the set of watches. New ones start, missing ones stop together with their running
    /// program, and unchanged ones continue.
    pub fn set(&mut self, definitions: &[Definition]) {
        let mut before = std::mem::take(&mut self.running);
        for definition in definitions {
            let known = before.iter().position(|(running, _)| running == definition);
            let running = known.map(|at| before.swap_remove(at)).unwrap_or_else(|| self.start(definition.clone()));
            self.running.push(running);
        }
    }

    fn start(&self, definition: Definition) -> (Definition, DropGuard) {
        let cancelled = self.tasks.stopping().child_token();
        let running = run(self.source.clone(), self.outbound.clone(), definition.clone());
        let guard = cancelled.clone().drop_guard();
        self.tasks.spawn_short(async move {
            cancelled.run_until_cancelled(running).await;
        });
        (definition, guard)
    }
}

async fn run<S: Source>(source: Arc<S>, outbound: Arc<Outbound>, definition: Definition) {
    let kind = definition.subject.kind.clone();
    let mut changes = Changes::new(source, definition.subject);
    loop {
        let change = changes.next(|failure| tracing::warn!(%failure, "watch query failed")).await;
        if let Err(error) = definition.handler.handle(&change, &outbound).await {
            tracing::warn!(%error, watch = kind, index = change.index, "watch handler failed");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;
    use tokio::{sync::watch, time::Instant};

    use super::*;
    use crate::{QueryError, QueryResponse};

    /// Responds with the current index. If the query already has that index, waits for the next one.
    struct Counter(watch::Receiver<u64>);

    impl Source for Counter {
        async fn get(&self, path: &str) -> Result<QueryResponse, QueryError> {
            let known = path.split("index=").nth(1).and_then(|rest| rest.split('&').next()?.parse().ok());
            let mut number = self.0.clone();
            let changed = number
                .wait_for(|number| Some(*number) != known)
                .await
                .map_err(|error| QueryError::Request(error.into()))?;
            Ok(QueryResponse { found: true, index: Some(*changed), body: format!("[{}]", *changed).into() })
        }
    }

    async fn until_holds(path: &std::path::Path, wanted: &str) {
        let end = Instant::now() + Duration::from_secs(20);
        loop {
            let found = std::fs::read_to_string(path).unwrap_or_default();
            if found == wanted {
                return;
            }
            assert!(Instant::now() < end, "{found:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    #[tokio::test]
    async fn watches_follow_the_configuration() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| directory.path().join(name);
        let writing = |name: &str| {
            let line = format!("(echo $CONSUL_INDEX; cat) >> {}; exit 1", file(name).display());
            Definition::from_file(&json!({"type": "nodes", "args": ["sh", "-c", line]})).unwrap()
        };
        let (number, receiver) = watch::channel(7);
        let tasks = Tasks::new();
        let mut watches = Watches::new(Counter(receiver), Arc::new(Outbound::default()), tasks.clone());
        watches.set(&[writing("a"), writing("b")]);
        until_holds(&file("a"), "7\n[7]\n").await;
        until_holds(&file("b"), "7\n[7]\n").await;

        watches.set(&[writing("c"), writing("b")]);
        until_holds(&file("c"), "7\n[7]\n").await;
        number.send_replace(8);
        until_holds(&file("b"), "7\n[7]\n8\n[8]\n").await;
        until_holds(&file("c"), "7\n[7]\n8\n[8]\n").await;
        until_holds(&file("a"), "7\n[7]\n").await;
        assert!(tasks.shutdown(Duration::from_secs(5)).await);
    }
}
