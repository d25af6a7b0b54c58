//! Proves that a check in the registry was registered with this agent. Any client that may write a service can put a
//! definition there, for any node, and a restarted agent must not run it.
//!
//! The agent adds two HMACs to each definition that it runs: one with the key in its data directory, and one with its token.
//! They are entries of the definition's HTTP headers, which servers of every version keep, and are never sent by a check.
//!
//! | the agent's data directory | restored definitions |
//! |---|---|
//! | has a key | those with its HMAC |
//! | is new or not configured | no commands; others with the token's HMAC, or all if the agent has no token |
//! | is from a version without keys | all, until they are signed |

use std::sync::Arc;

use aws_lc_rs::hmac;
use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD as BASE64};
use lictor_acl::{Authority, Credential};
use lictor_registry::model::{Check, CheckDefinition};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use uuid::Uuid;

/// The header with the HMACs.
const PROOF: &str = "Lictor-Proof";
/// The header with the accessor ID of the token that has registered an alias check.
const REGISTRANT: &str = "Lictor-Registrant";

/// Which definitions are restored without the HMAC of the host's key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Leniency {
    /// None.
    #[default]
    Strict,
    /// The key is new, or missing.
    NewKey,
    /// Release 0.1.0 has used the data directory.
    Upgrade,
}

/// Signs and verifies definitions.
pub(super) struct Prover {
    authority: Arc<Authority>,
    host: Option<hmac::Key>,
    leniency: Leniency,
}

impl Prover {
    /// Creates the prover of an agent without a data directory.
    pub fn new(authority: Arc<Authority>) -> Self {
        Self { authority, host: None, leniency: Leniency::NewKey }
    }

    /// Uses the key of the data directory from now on.
    pub fn set_key(&mut self, key: &str, leniency: Leniency) {
        self.host = Some(hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()));
        self.leniency = leniency;
    }

    /// The token whose HMAC new proofs have.
    pub fn token(&self) -> Credential {
        let own = self.authority.own();
        own.agent.or(&own.default)
    }

    fn token_key(&self) -> Option<hmac::Key> {
        let token = Some(self.token()).filter(|token| !token.is_none())?;
        Some(hmac::Key::new(hmac::HMAC_SHA256, token.expose().as_bytes()))
    }

    /// Records the token that registers an alias check, in place of the client's own header.
    pub fn set_registrant(&self, definition: &mut CheckDefinition, token: &Credential) {
        definition.header.remove(REGISTRANT);
        let is_alias = !definition.alias_node.is_empty() || !definition.alias_service.is_empty();
        if is_alias && let Some(accessor) = self.authority.identify_locally(token).and_then(|caller| caller.accessor) {
            definition.header.insert(REGISTRANT.into(), vec![accessor.to_string().into()]);
        }
    }

    /// Replaces the proof of a check. Returns whether that changes it.
    pub fn sign(&self, check: &mut Check) -> bool {
        let Some(message) = message(check) else { return false };
        let keys = self.host.clone().into_iter().chain(self.token_key());
        let proof: Vec<_> = keys.map(|key| BASE64.encode(hmac::sign(&key, &message)).into()).collect();
        let Some(definition) = &mut check.runs else { return false };
        match proof.is_empty() {
            true => definition.header.remove(PROOF).is_some(),
            false => definition.header.insert(PROOF.into(), proof.clone()) != Some(proof),
        }
    }

    /// Whether this agent may run a check that it has found in the registry.
    pub fn verifies(&self, check: &Check) -> bool {
        let (Some(message), Some(definition)) = (message(check), &check.runs) else { return true };
        let tags =
            || definition.header.get(PROOF).into_iter().flatten().filter_map(|tag| BASE64.decode(tag.as_str()).ok());
        let is_signed_with = |key: &hmac::Key| tags().any(|tag| hmac::verify(key, &message, &tag).is_ok());
        self.host.as_ref().is_some_and(is_signed_with)
            || match self.leniency {
                Leniency::Strict => false,
                Leniency::NewKey => {
                    definition.script_args.is_empty() && self.token_key().as_ref().is_none_or(is_signed_with)
                }
                Leniency::Upgrade => true,
            }
    }
}

/// The definition as the client has registered it.
pub(super) fn without_proof(definition: &CheckDefinition) -> CheckDefinition {
    let mut plain = definition.clone();
    plain.header.retain(|name, _| name != PROOF && name != REGISTRANT);
    plain
}

/// Whether two checks have the same definition, apart from their proofs.
pub(super) fn same_definition(one: &Check, other: &Check) -> bool {
    one.runs.as_deref().map(without_proof) == other.runs.as_deref().map(without_proof)
}

/// The accessor ID of the token that has registered an alias check. Release 0.1.0 has not recorded it.
pub(super) fn registrant(definition: &CheckDefinition) -> Option<Uuid> {
    definition.header.get(REGISTRANT)?.first()?.parse().ok()
}

/// The bytes to sign. `None` for a check that runs nothing. Fields with their defaults are left out, so that a later
/// version with more fields gets the same bytes.
fn message(check: &Check) -> Option<Vec<u8>> {
    let mut definition = check.runs.as_deref().filter(|runs| !crate::check::is_reported(runs))?.clone();
    definition.header.remove(PROOF);
    let fields = |definition: &CheckDefinition| match serde_json::to_value(definition) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    };
    let mut given = fields(&definition);
    let defaults = fields(&CheckDefinition::default());
    given.retain(|name, value| defaults.get(name) != Some(value));
    given.sort_keys();
    Some(serde_json::json!([check.id.key(), check.service_id.key(), given]).to_string().into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Registries and journals have the HMACs of earlier releases.
    #[test]
    fn the_signed_bytes_keep_their_recorded_form() {
        let interval = std::time::Duration::from_secs(5);
        let runs = CheckDefinition { http: "http://web/".into(), interval, ..CheckDefinition::default() };
        let check =
            Check { id: "Alive".into(), service_id: "Web-1".into(), runs: Some(runs.into()), ..Check::default() };
        let recorded = r#"["alive","web-1",{"http":"http://web/","interval":{"nanos":0,"secs":5}}]"#;
        assert_eq!(String::from_utf8(message(&check).unwrap()).unwrap(), recorded);
    }
}
