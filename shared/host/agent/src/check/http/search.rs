//! The search for the `ExpectBody` of a check. Its limit is on work and not on time, so its result depends only on the expression
//! and the body.
//!
//! Searches take turns in slices of a few milliseconds. One that needs many continues in a second queue, which delays no ordinary
//! search and uses at most a fifth of a core.

use std::sync::OnceLock;

use lictor_filter::Automaton;
use lictor_sys::blocking::blocking;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};

/// The steps of one turn. Most expressions take one to five for each byte.
const SLICE_STEPS: usize = 1 << 20;
/// The slices that a search gets in the first queue.
const ORDINARY_SLICES: usize = 4;
/// The limit of a search: 768 steps for each byte of the longest body.
const MAX_SLICES: usize = 192;
/// After a slice, the second queue pauses this many times as long.
const PAUSE_FACTOR: u32 = 4;

static ORDINARY_TURN: Mutex<()> = Mutex::const_new(());
static COSTLY_TURN: Mutex<()> = Mutex::const_new(());

/// A search has reached its limit.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooCostly;

/// Searches the bodies of one check, and keeps its compiled expression between runs.
pub(in crate::check) struct BodySearch {
    automaton: OnceLock<Option<Automaton>>,
    slice_steps: usize,
}

impl Default for BodySearch {
    fn default() -> Self {
        Self { automaton: OnceLock::new(), slice_steps: SLICE_STEPS }
    }
}

impl BodySearch {
    /// `^OK$` also matches a body with a byte order mark or a final line break, which its author may not know of.
    pub(super) async fn matches(&self, expression: &str, body: &str) -> Result<bool, TooCostly> {
        let text = body.trim_start_matches('\u{feff}');
        let trimmed = text.trim_end_matches(['\r', '\n']);
        if self.search(expression, trimmed).await? {
            return Ok(true);
        }
        if trimmed == text { Ok(false) } else { self.search(expression, text).await }
    }

    async fn search(&self, expression: &str, text: &str) -> Result<bool, TooCostly> {
        let Some(automaton) = self.compiled(expression).await else { return Ok(false) };
        let mut search = automaton.search(text);
        for slice in 0..MAX_SLICES {
            let is_costly = slice >= ORDINARY_SLICES;
            let _turn = if is_costly { &COSTLY_TURN } else { &ORDINARY_TURN }.lock().await;

            let start = Instant::now();
            let found = blocking(|| search.advance(self.slice_steps));
            if is_costly {
                sleep(start.elapsed() * PAUSE_FACTOR).await;
            }
            if let Some(found) = found {
                return Ok(found);
            }
        }
        Err(TooCostly)
    }

    async fn compiled(&self, expression: &str) -> Option<&Automaton> {
        if self.automaton.get().is_none() {
            let _turn = ORDINARY_TURN.lock().await;
            blocking(|| self.automaton.get_or_init(|| Automaton::new(expression)));
        }
        self.automaton.get()?.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::{super::expectations::SEARCHED_BYTES, *};

    /// Bodies and limits are smaller by this factor, so that the tests are quick.
    const SCALE: usize = 32;
    const COSTLY: &str = "[ab]*a[ab]{2000}c";

    /// The tests share the turns, and one of them holds a turn for hours of its own clock.
    static ALONE: Mutex<()> = Mutex::const_new(());

    async fn matches(expression: &str, repeated: &str, end: &str) -> Result<bool, TooCostly> {
        let body = repeated.repeat(SEARCHED_BYTES / SCALE / repeated.len()) + end;
        BodySearch { slice_steps: SLICE_STEPS / SCALE, ..BodySearch::default() }.matches(expression, &body).await
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_expression_with_very_many_partial_matches_exceeds_the_limit() {
        let _alone = ALONE.lock().await;
        let page = r#"{"name": "Zürich 東京 déjà", "status": "DOWN", "id": "0123456789abcdef"}, "#;
        let words: Vec<_> = (0..100).map(|number| format!("state-{number}")).collect();
        for (expression, end) in [
            (r#""status":\s*"UP""#, r#""status": "UP""#),
            (r"(?i)\b(healthy|läuft)\b", "LÄUFT"),
            (r"\b\p{Lu}\p{L}+\b: \d+%", "Überlast: 12%"),
            (r"(?s)^.*name.*status.*UP.*$", "UP"),
            (r"[0-9a-f]{64}", &"a".repeat(64)),
            (r".{0,200}UP", "UP"),
            (&format!("(?i){}", words.join("|")), "STATE-99"),
        ] {
            assert_eq!(matches(expression, page, end).await, Ok(true), "{expression}");
            assert_eq!(matches(expression, page, "").await, Ok(false), "{expression}");
        }
        assert_eq!(matches(COSTLY, "ab", "").await, Err(TooCostly));
    }

    #[tokio::test]
    async fn an_ordinary_search_does_not_wait_for_costly_ones() {
        let _alone = ALONE.lock().await;
        let _turn = COSTLY_TURN.lock().await;
        let searches = async {
            tokio::select! {
                biased;
                costly = matches(COSTLY, "ab", "") => panic!("{costly:?} without its turn"),
                ordinary = matches("UP", ".", "UP") => ordinary,
            }
        };
        assert_eq!(timeout(Duration::from_secs(60), searches).await, Ok(Ok(true)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_a_turn_is_no_result() {
        let _alone = ALONE.lock().await;
        let turn = COSTLY_TURN.lock().await;
        let mut search = Box::pin(matches(".{0,20}UP", ".", "UP"));
        assert!(timeout(Duration::from_hours(5), &mut search).await.is_err());
        drop(turn);
        assert_eq!(search.await, Ok(true));
    }
}
