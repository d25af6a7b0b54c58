//! The settings of the CA, and the interface of the code that makes certificates.

use std::{ops::RangeInclusive, time::Duration};

use lictor_base::{duration::show, time::Time};
use lictor_registry::{
    command::MeshCommand,
    fields::{DefinitionError, Fields},
    model::{Intermediate, Lives, Meta, Secret},
    state::State,
};
use serde::{Deserialize, Serialize};
use serde_json::Map;
use smol_str::SmolStr;
use uuid::Uuid;

const HOUR: Duration = Duration::from_hours(1);
const YEAR: Duration = Duration::from_hours(365 * 24);
/// Members of Consul's configuration that tune what Lictor does not have.
const WITHOUT_EFFECT: [&str; 5] =
    ["csrmaxpersecond", "csrmaxconcurrent", "rotationperiod", "disablecrosssigning", "skipvalidate"];

/// Makes certificates and changes of the CA, from the state of a server.
pub trait CertificateAuthority: Sync {
    /// Signs a leaf. The caller has checked the permission for the service.
    fn sign(&self, state: &State, datacenter: &str, request: &SignRequest) -> Result<SignedLeaf, CaError>;

    /// Signs the key with which another datacenter signs leaves. The caller has checked the permission.
    fn sign_intermediate(&self, state: &State, datacenter: &str, public_key: &[u8]) -> Result<Intermediate, CaError>;

    /// The command that applies settings and a rotation. A new key in the settings rotates, too.
    fn change(&self, state: &State, settings: &CaSettings, rotation: Option<Rotation>) -> Result<MeshCommand, CaError>;
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The CA cannot act in this state.
    #[error("{0}")]
    Unavailable(String),
}

impl From<DefinitionError> for CaError {
    fn from(error: DefinitionError) -> Self {
        Self::Invalid(error.explain())
    }
}

/// What becomes of the former roots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rotation {
    /// They stay trusted until their leaves have ended.
    Gradual,
    /// Their leaves are worthless immediately.
    Distrust,
}

/// Only the name and the key reach the certificate, so a caller cannot add another identity.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SignRequest {
    pub service: SmolStr,
    /// An uncompressed point on P-256.
    pub public_key: Vec<u8>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SignedLeaf {
    pub uri: String,
    /// In hex with colons.
    pub serial_number: String,
    /// PEM: the leaf, the intermediate of its datacenter, and the roots that their predecessors have signed.
    pub chain: String,
    pub valid_after: Time,
    pub valid_before: Time,
    pub root_id: SmolStr,
}

/// `connect.ca_config` in a file, or `Config` in a request. What is absent stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CaSettings {
    /// The first part of the trust domain.
    pub id: Option<Uuid>,
    /// PEM.
    pub private_key: Option<Secret>,
    pub leaf_life: Option<Duration>,
    pub intermediate_life: Option<Duration>,
    pub root_life: Option<Duration>,
    /// Consul's built-in provider returns it as its `State`.
    pub test_state: Meta,
}

impl CaSettings {
    /// Replaces the settings that these fields have.
    pub fn read(&mut self, mut fields: Fields<'_>) -> Result<(), DefinitionError> {
        let id = fields.text("clusterid")?;
        if !id.is_empty() {
            let invalid =
                |_| DefinitionError::invalid(format!("the cluster ID {id:?} is no UUID (give one, or remove it)"));
            self.id = Some(id.parse().map_err(invalid)?);
        }
        let key = fields.text("privatekey")?;
        if !key.is_empty() {
            self.private_key = Some(Secret::new(key));
        }

        for (name, life) in [
            ("leafcertttl", &mut self.leaf_life),
            ("intermediatecertttl", &mut self.intermediate_life),
            ("rootcertttl", &mut self.root_life),
        ] {
            *life = optional_life(&mut fields, name)?.or(*life);
        }
        self.test_state.extend(fields.map("teststate")?);

        if !fields.text("rootcert")?.is_empty() {
            return Err(DefinitionError::invalid("a given root certificate is not supported (give only its key)"));
        }
        // The type of a given key follows from the key.
        let key_type = fields.text("privatekeytype")?;
        let key_bits = fields.number::<u32>("privatekeybits")?.unwrap_or_default();
        if self.private_key.is_none() && !matches!((key_type.as_str(), key_bits), ("" | "ec", 0 | 256)) {
            return Err(DefinitionError::invalid(format!(
                "the CA makes only keys of the type \"ec\" with 256 bits, not {key_type:?} with {key_bits} (give a private key)"
            )));
        }
        fields.ignore(&WITHOUT_EFFECT);
        fields.finish()
    }

    /// The `present` lives with those of these settings.
    ///
    /// # Errors
    /// A life is out of range, or a certificate would hardly outlast those that it signs.
    pub fn lives(&self, present: Lives) -> Result<Lives, DefinitionError> {
        let lives = Lives {
            leaf: self.leaf_life.unwrap_or(present.leaf),
            intermediate: self.intermediate_life.unwrap_or(present.intermediate),
            root: self.root_life.unwrap_or(present.root),
        };
        check_lives(lives).map(|()| lives)
    }
}

/// Consul's client sends zero for a life that it does not set. `Fields` would read a negative one as zero, too.
fn optional_life(fields: &mut Fields<'_>, name: &str) -> Result<Option<Duration>, DefinitionError> {
    let Some((key, value)) = fields.take_one(name) else { return Ok(None) };
    if value.to_string().contains('-') {
        return Err(DefinitionError::invalid(format!("{key} is {value} (give a positive duration)")));
    }
    let single = Map::from_iter([(key.to_owned(), value.clone())]);
    Ok(Fields::of_map(&single, fields.strictness()).optional_duration(name)?.filter(|life| !life.is_zero()))
}

pub fn check_lives(lives: Lives) -> Result<(), DefinitionError> {
    check_life("LeafCertTTL", lives.leaf, shortest_leaf_life()..=YEAR)?;
    check_life("IntermediateCertTTL", lives.intermediate, lives.leaf * 3..=YEAR * 100)?;
    check_life("RootCertTTL", lives.root, lives.leaf * 3..=YEAR * 100)
}

/// Tests of renewals cannot wait for an hour. Only builds with debug assertions read the variable.
fn shortest_leaf_life() -> Duration {
    let is_test = cfg!(debug_assertions) && std::env::var_os("LICTOR_SHORT_LEAVES").is_some();
    if is_test { Duration::from_secs(5) } else { HOUR }
}

fn check_life(name: &str, life: Duration, allowed: RangeInclusive<Duration>) -> Result<(), DefinitionError> {
    if allowed.contains(&life) {
        return Ok(());
    }
    let [life, shortest, longest] = [life, *allowed.start(), *allowed.end()].map(show);
    Err(DefinitionError::invalid(format!("{name} is {life} (give {shortest} to {longest})")))
}

/// Refuses every provider but the built-in one.
pub fn check_provider(provider: &str) -> Result<(), DefinitionError> {
    if matches!(provider, "" | "consul") {
        return Ok(());
    }
    Err(DefinitionError::invalid(format!("the CA provider {provider:?} is not supported (use \"consul\")")))
}

#[cfg(test)]
mod tests {
    use lictor_registry::fields::Strictness;
    use serde_json::{Value, json};

    use super::*;

    fn leaf_hours(config: &Value) -> Result<u64, String> {
        let mut settings = CaSettings::default();
        let read = settings.read(Fields::of(config, Strictness::Body).unwrap());
        let lives = read.and_then(|()| settings.lives(Lives::default())).map_err(|error| error.to_string())?;
        Ok(lives.leaf.as_secs() / 3600)
    }

    #[test]
    fn settings_are_validated() {
        for (config, hours) in [
            (
                json!({"PrivateKey": "", "RootCert": "", "LeafCertTTL": 0, "PrivateKeyType": "ec", "RotationPeriod": "2160h"}),
                72,
            ),
            (json!({"leaf_cert_ttl": "96h"}), 96),
            (json!({"LeafCertTTL": 7_200_000_000_000_u64}), 2),
        ] {
            assert_eq!(leaf_hours(&config), Ok(hours));
        }
        for (config, reason) in [
            (json!({"LeafCertTTL": "59m"}), "LeafCertTTL is 59m"),
            (json!({"LeafCertTTL": "4000h"}), "IntermediateCertTTL is"),
            (json!({"RootCertTTL": "100h"}), "RootCertTTL is"),
            (json!({"PrivateKeyType": "rsa", "PrivateKeyBits": 2048}), "give a private key"),
            (json!({"RootCertTTL": "-1h"}), "positive"),
            (json!({"RootCert": "x"}), "only its key"),
            (json!({"LeafCertTL": "2h"}), "LeafCertTL"),
        ] {
            assert!(leaf_hours(&config).unwrap_err().contains(reason), "{config}");
        }
    }
}
