//! Both ends of a request for tokens. No answer takes a node back behind an earlier one.
//!
//! A server of a secondary datacenter passes on what the primary one has told it. So a sidecar there names the position of
//! the primary that it has seen, and a server whose answer would be older asks the primary first.

use futures_util::future::try_join_all;
use lictor_net::limits::Claimant;
use lictor_registry::{lineage::Position, state::Topic};

use super::{
    Authority, SeenPosition, TokenRows, TokenSourceError, own_token,
    remote_tokens::{has_global_tokens, upstream},
};
use crate::{Credential, Denial};

/// How often tokens are requested, if newer answers keep overtaking the answer.
const MAX_ATTEMPTS: usize = 3;

/// The answer to a request for tokens.
#[derive(Clone, Debug, Default)]
pub struct TokenAnswer {
    /// The results of [`Authority::rows_for`], in the order of the request.
    pub rows: Vec<Option<TokenRows>>,
    pub positions: AccessPositions,
}

/// The last changes of access control that an answer includes, as far as it names them.
#[derive(Clone, Copy, Debug, Default)]
pub struct AccessPositions {
    /// In the datacenter of the node that has asked.
    pub local: Option<Position>,
    /// In the primary datacenter, if that is another one.
    pub primary: Option<Position>,
}

/// The latest [`AccessPositions`] of all answers.
#[derive(Clone, Copy, Default)]
pub(super) struct SeenPositions {
    local: SeenPosition,
    primary: SeenPosition,
}

impl Authority {
    /// Asks the servers or the primary datacenter. The answer includes the position `wanted` of the primary. It is empty at
    /// a server that has all tokens.
    pub(super) async fn look_up(
        &self,
        secrets: &[Credential],
        wanted: Position,
        claimant: Claimant,
    ) -> Result<TokenAnswer, TokenSourceError> {
        let settings = self.settings.load_full();
        let Some((source, datacenter)) = self.source.get().zip(upstream(&settings)) else {
            return Ok(TokenAnswer::default());
        };

        for _ in 0..MAX_ATTEMPTS {
            let sent = *self.seen.lock();
            let knows_more = !settings.is_sidecar && self.knows_deletions_without_position();
            let primary = if knows_more { SeenPosition::CONFIRMED } else { sent.primary.at_least(wanted) };
            let answer = source.look_up(datacenter, secrets, primary, claimant).await?;

            let mut seen = self.seen.lock();
            let has_latest_local = seen.local.advance(sent.local, answer.positions.local);
            let has_latest_primary = seen.primary.advance(sent.primary, answer.positions.primary);
            let has_moved = seen.primary.get() != sent.primary.get();
            drop(seen);

            if has_moved && answer.rows.iter().any(Option::is_none) {
                // A sidecar stores the position of a refusal.
                self.reader.wake(Topic::Access);
            }
            if has_latest_local && has_latest_primary {
                return Ok(answer);
            }
        }
        Err(TokenSourceError::Overtaken)
    }

    /// The primary datacenter's last change of access control that this node has seen. `None` in that datacenter.
    pub fn primary_position(&self) -> Option<Position> {
        Some(self.seen.lock().primary.get()).filter(|position| *position != Position::default())
    }

    /// Continues with the [`Self::primary_position`] of an earlier process.
    pub fn set_primary_position(&self, position: Position) {
        self.seen.lock().primary.advance(SeenPosition::default(), Some(position));
    }

    /// Whether this server may have refused the token, and has no position that would make an older server of another
    /// datacenter refuse it too. That datacenter must then answer from a [confirmed](SeenPosition::CONFIRMED) state.
    pub fn may_have_refused(&self, credential: &Credential) -> bool {
        !credential.is_none() && self.identify_locally(credential).is_none() && self.knows_deletions_without_position()
    }

    /// A server learns of deletions from its own state, if that has the global tokens. Otherwise it may have learned of them
    /// before its start, until an answer names a position.
    fn knows_deletions_without_position(&self) -> bool {
        self.primary_position().is_none() || has_global_tokens(&self.reader.load(), &self.settings())
    }

    /// Answers a node that has seen the position `wanted` of the primary datacenter. `is_remote` is as in
    /// [`Self::rows_for`].
    pub async fn answer_lookup(
        &self,
        secrets: &[Credential],
        wanted: Position,
        is_remote: bool,
        claimant: Claimant,
    ) -> Result<TokenAnswer, Denial> {
        let outdated = self.known_only_before(wanted, secrets);
        if !outdated.is_empty() {
            self.update(&outdated, wanted, claimant).await.map_err(|error| Denial::Unknown(error.to_string()))?;
        }
        let rows = try_join_all(secrets.iter().map(|secret| self.rows_for(secret, is_remote, claimant))).await?;

        // A lower position would replace the node's, which is right only if the primary has just confirmed it.
        let own = self.seen.lock().primary.get();
        let primary = (own.index >= wanted.index || !outdated.is_empty()).then_some(own);
        Ok(TokenAnswer { rows, positions: AccessPositions { local: None, primary } })
    }

    /// The secrets for which this server may answer from a state of the primary datacenter before `position`.
    fn known_only_before(&self, position: Position, secrets: &[Credential]) -> Vec<Credential> {
        let settings = self.settings();
        let state = self.reader.load();
        let own = self.seen.lock().primary.get();
        let is_outdated = |secret: &&Credential| {
            let known = self.remote.positions(secret).primary.unwrap_or(own);
            // A sidecar asks so only for the mesh's root, and must be served without the primary too.
            let is_confirmed = position == SeenPosition::CONFIRMED && self.is_confirmed(secret);
            known.index < position.index && !is_confirmed && own_token(&state, secret, &settings).is_none()
        };
        secrets.iter().filter(is_outdated).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::VecDeque, sync::Arc, time::Duration};

    use async_trait::async_trait;
    use lictor_registry::{
        model::{AccessToken, Index, Secret},
        state::Loader,
        view::{self, Contact, Writer},
    };
    use parking_lot::Mutex;
    use tokio::time::sleep;
    use uuid::Uuid;

    use super::*;
    use crate::{OwnTokens, Settings, TokenSource};

    const SECRET: &str = "00000000-aaaa-bbbb-cccc-000000000001";
    /// The index at which the token was created.
    const CREATED: u64 = 10;
    const SECOND: Duration = Duration::from_secs(1);

    /// Servers without a leader. Each answer has its delay. After the last one, they cannot be reached.
    #[derive(Default)]
    struct Scripted {
        answers: Mutex<VecDeque<(Duration, TokenAnswer)>>,
        /// The positions of the primary datacenter that the requests have named.
        wanted: Mutex<Vec<Position>>,
    }

    #[async_trait]
    impl TokenSource for Scripted {
        fn contact(&self) -> Contact {
            Contact::new(false, Duration::ZERO)
        }

        async fn catch_up(&self) -> Result<(), TokenSourceError> {
            Err(TokenSourceError::Failed("no leader".into()))
        }

        async fn look_up(
            &self,
            _: &str,
            _: &[Credential],
            primary: Position,
            _: Claimant,
        ) -> Result<TokenAnswer, TokenSourceError> {
            self.wanted.lock().push(primary);
            let next = self.answers.lock().pop_front();
            let (delay, answer) = next.ok_or_else(|| TokenSourceError::Failed("no server".into()))?;
            sleep(delay).await;
            Ok(answer)
        }
    }

    fn at(index: u64) -> Position {
        Position { epoch: None, index: Index(index) }
    }

    fn answer(exists: bool, local: Option<u64>, primary: Option<u64>) -> TokenAnswer {
        let token = AccessToken { create_index: Index(CREATED), ..AccessToken::new(Uuid::max(), Secret::new(SECRET)) };
        let rows = exists.then(|| TokenRows::of(&token, &Loader::default().finish(Index(1))));
        TokenAnswer { rows: vec![rows], positions: AccessPositions { local: local.map(at), primary: primary.map(at) } }
    }

    fn node(settings: Settings, answers: Vec<(Duration, TokenAnswer)>) -> (Writer, Authority, Arc<Scripted>) {
        let (writer, reader) = view::new();
        let authority = Authority::new(Settings { enabled: true, ..settings }, OwnTokens::default(), reader);
        let source = Arc::new(Scripted { answers: Mutex::new(answers.into()), ..Scripted::default() });
        authority.connect(source.clone());
        (writer, authority, source)
    }

    fn sidecar() -> Settings {
        Settings { is_sidecar: true, ..Settings::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_view_that_lacks_a_token_overrules_an_answer_that_is_not_newer() {
        let credential = Credential::new(SECRET);
        for (case, answered_at, view, is_valid) in [
            ("the view lags", Some(CREATED), CREATED - 1, true),
            ("the view has applied the deletion", Some(CREATED), CREATED + 1, false),
            ("a restore has brought it back", Some(CREATED + 2), CREATED + 1, true),
            ("the view lags behind a server that names no position", None, CREATED - 1, true),
            ("such a server is older than the view", None, CREATED + 1, false),
        ] {
            let (mut writer, authority, _) = node(sidecar(), vec![(2 * SECOND, answer(true, answered_at, None))]);
            let while_in_flight = async {
                sleep(SECOND).await;
                writer.replace(Loader::default().finish(Index(view)));
            };
            let (caller, ()) = tokio::join!(authority.identify(&credential), while_in_flight);
            assert_eq!(caller.is_ok(), is_valid, "{case}");
            assert_eq!(authority.identify_locally(&credential).is_some(), is_valid, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_a_refusal_has_overtaken_is_not_taken() {
        let deleted = || (Duration::ZERO, answer(false, Some(CREATED + 1), None));
        let (_writer, authority, _) =
            node(sidecar(), vec![(SECOND, answer(true, Some(CREATED), None)), deleted(), deleted()]);
        let credential = Credential::new(SECRET);
        let (slow, quick) = tokio::join!(authority.identify(&credential), authority.identify(&credential));
        assert_eq!([slow.err(), quick.err()], [Some(Denial::NotFound), Some(Denial::NotFound)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_secondary_server_answers_from_its_cache_only_a_node_that_has_seen_no_more() {
        let settings = Settings { datacenter: "dc2".into(), primary_datacenter: "dc1".into(), ..Settings::default() };
        let (_writer, authority, source) = node(settings, vec![(Duration::ZERO, answer(true, None, Some(CREATED)))]);
        let secrets = [Credential::new(SECRET)];
        let ask = async |seen| authority.answer_lookup(&secrets, at(seen), false, Claimant::AGENT).await;

        for seen in [0, CREATED] {
            let found = ask(seen).await.unwrap();
            assert_eq!((found.rows[0].is_some(), found.positions.primary), (true, Some(at(CREATED))));
        }
        assert!(matches!(ask(CREATED + 1).await, Err(Denial::Unknown(_))));
        assert_eq!(*source.wanted.lock(), [SeenPosition::CONFIRMED, at(CREATED + 1)]);

        // The primary datacenter has lost the end of its log.
        source.answers.lock().push_back((Duration::ZERO, answer(true, None, Some(CREATED))));
        assert_eq!(ask(CREATED + 1).await.unwrap().positions.primary, Some(at(CREATED)));
    }
}
