//! Selects the token for a round, so that no revocation depends on the revoked token.
//!
//! A new datacenter creates its own with the setup token. It does so only once, because an operator may delete it on purpose. The
//! setup token then stands in for it, as it does when it has lost its permissions, or the primary datacenter has restored an earlier snapshot.
//! If neither works, this datacenter at least ends its copies of both.

use lictor_acl::Credential;
use lictor_base::error_phrases::ACL_NOT_FOUND;
use lictor_doctor::{Symptom, SymptomKind};
use lictor_registry::{
    command::{AccessCommand, Command},
    model::{ANONYMOUS, ANONYMOUS_SECRET, MANAGEMENT_POLICY, SecretDigest, timeline::Cause},
    state::AccessRow,
};
use serde_json::json;

use super::{
    Replicator,
    primary::PrimaryError,
    round::RoundError,
    rows::{RowId, RowKind},
};
use crate::leader::catch_up;

/// The beginning of the names of the replication tokens' policies.
const POLICY: &str = "lictor-replication";
const RULES: &str = r#"acl = "write""#;

impl Replicator {
    /// Returns this datacenter's `own` token, which it may create, or the setup token.
    pub(super) async fn obtain_token(&self, own: Credential) -> Result<Credential, RoundError> {
        if own.is_none() {
            return Ok(own);
        }
        let Some(refusal) = self.refusal_of(&own).await? else { return Ok(own) };
        let exists = !ACL_NOT_FOUND.is_in(&refusal);
        catch_up(&self.raft, &self.reader).await?;

        let setup = &self.setup_token;
        if setup.is_none() || self.refusal_of(setup).await?.is_some() {
            self.end_copies([&own, setup]).await?;
            return Err(if exists { PrimaryError::Denied(refusal).into() } else { RoundError::UnknownToken });
        }
        // The copies show that the token has existed. After the loss of this datacenter's data, its policy still does.
        let policy = self.policy_of(&own);
        if exists || self.has_copies() || self.primary_has_policy(&policy).await? {
            return Ok(setup.clone());
        }
        self.create_token(&own, &policy).await?;
        Ok(own)
    }

    /// The reason if the primary datacenter does not let this token replicate.
    async fn refusal_of(&self, token: &Credential) -> Result<Option<String>, PrimaryError> {
        match self.primary(token).check_token().await {
            Err(PrimaryError::Denied(reason)) => Ok(Some(reason)),
            checked => checked.map(|()| None),
        }
    }

    pub(super) fn has_copies(&self) -> bool {
        RowKind::ALL.iter().any(|kind| !kind.copies(&self.reader.base()).is_empty())
    }

    /// Returns when the operator has set another token.
    pub(super) async fn next_token(&self, former: &Credential) {
        let changes = self.authority.changes();
        loop {
            let next = changes.next();
            if self.authority.own().replication != *former {
                return;
            }
            next.await;
        }
    }

    /// The name of the policy that only the token with this secret has.
    fn policy_of(&self, secret: &Credential) -> String {
        let [a, b, c, d, ..] = SecretDigest::of(secret.expose()).0;
        format!("{POLICY}-{}-{:08x}", self.authority.settings().datacenter, u32::from_be_bytes([a, b, c, d]))
    }

    async fn primary_has_policy(&self, name: &str) -> Result<bool, RoundError> {
        let (policies, _) = self.primary(&self.setup_token).list(RowKind::Policy).await?;
        Ok(policies.iter().any(|policy| policy["Name"] == name))
    }

    async fn create_token(&self, secret: &Credential, policy: &str) -> Result<(), RoundError> {
        let primary = self.primary(&self.setup_token);
        let description = "Lets a datacenter replicate. While this policy exists, its token is not created again";
        primary.create(RowKind::Policy, &json!({"Name": policy, "Description": description, "Rules": RULES})).await?;

        let description = format!("Replication to {}", self.authority.settings().datacenter);
        let token = json!({"SecretID": secret.expose(), "Description": description, "Policies": [{"Name": policy}]});
        primary.create(RowKind::Token, &token).await?;
        tracing::info!("replication token created in the primary datacenter");
        Ok(())
    }

    /// Deletes the copies of tokens that the primary datacenter refuses. They would keep their former permissions here.
    async fn end_copies(&self, refused: [&Credential; 2]) -> Result<(), RoundError> {
        let state = self.reader.base();
        let copies = refused.iter().filter_map(|token| state.access_token_by_secret(SecretDigest::of(token.expose())));
        let rows: Vec<_> =
            copies.filter(|copy| !copy.is_local).map(|copy| AccessRow::TokenGone(copy.accessor)).collect();
        if rows.is_empty() {
            return Ok(());
        }

        // A rebuilt primary has deleted nothing. It has another anonymous token, which any caller may read.
        let anonymous = self.primary(&Credential::new(ANONYMOUS_SECRET)).own_token().await?;
        if anonymous.is_some_and(|row| !RowId::Token(ANONYMOUS).is_replaced(&row, &state)) {
            let command = Command::Access(AccessCommand::Replicate(rows)).by(Cause::Replication);
            self.raft.propose(command).await.map_err(RoundError::Write)?;
        }
        Ok(())
    }

    /// Advice if `token` is a management token, which people use too, and may have to delete.
    pub(super) fn shared_token_symptom(&self, token: &Credential) -> Option<Symptom> {
        let state = self.reader.load();
        let copy = state.access_token_by_secret(SecretDigest::of(token.expose()))?;
        let mut roles = copy.grants.roles.iter().filter_map(|role| state.access_role(*role));
        let is_management = copy.grants.policies.contains(&MANAGEMENT_POLICY)
            || roles.any(|role| role.grants.policies.contains(&MANAGEMENT_POLICY));
        if *token != self.setup_token && !is_management {
            return None;
        }

        let mut commands = format!("`lictor acl token create -policy-name={POLICY}`");
        if state.access_policy_named(POLICY).is_none() {
            commands = format!("`lictor acl policy create -name={POLICY} -rules='{RULES}'` and {commands}");
        }
        let summary = "This datacenter replicates with a management token. Replication stops if that is deleted";
        let remedy =
            format!("Run {commands}. Put the secret into acl.tokens.replication of its servers, and reload them");
        Some(Symptom::warning(SymptomKind::Replication, summary, &remedy).with(format!("token {}", copy.accessor)))
    }
}
