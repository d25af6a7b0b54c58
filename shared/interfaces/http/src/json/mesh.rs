//! The rows of the service mesh: roots, leaves, intentions and config entries.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_acl::{Level, Rights};
use lictor_base::{duration::show, time::moment};
use lictor_consul_json::{AccessControlled, schema::Moment};
use lictor_local_mesh::Leaf;
use lictor_mesh::{Intention, Legacy, Source, Sources, WILDCARD};
use lictor_registry::model::{ConfigEntry, EntryKind, MeshCa, Meta, Root, SecretDigest};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};
use smol_str::SmolStr;
use uuid::Uuid;

/// The roots that the mesh trusts.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Roots", rename_all = "PascalCase")]
pub struct RootsRow<'a> {
    #[serde(rename = "ActiveRootID")]
    active_root_id: &'a str,
    trust_domain: String,
    roots: Vec<RootRow<'a>>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename = "Root", rename_all = "PascalCase")]
struct RootRow<'a> {
    /// The SHA-1 digest of the certificate.
    #[serde(rename = "ID")]
    id: &'a str,
    name: &'a str,
    serial_number: u64,
    #[serde(rename = "SigningKeyID")]
    signing_key_id: &'a str,
    external_trust_domain: Uuid,
    #[schemars(with = "Moment")]
    not_before: String,
    #[schemars(with = "Moment")]
    not_after: String,
    /// PEM.
    root_cert: &'a str,
    /// This root, signed by the one before it.
    intermediate_certs: Option<[&'a str; 1]>,
    /// Whether it signs new leaves.
    active: bool,
    private_key_type: &'a str,
    private_key_bits: u32,
    create_index: u64,
    modify_index: u64,
}

impl<'a> RootsRow<'a> {
    pub fn new(ca: &'a MeshCa) -> Self {
        let row = |root: &'a Root| RootRow {
            id: &root.id,
            name: &root.name,
            serial_number: root.serial_number,
            signing_key_id: &root.key_id,
            external_trust_domain: ca.id,
            not_before: moment(root.not_before),
            not_after: moment(root.not_after),
            root_cert: &root.certificate,
            intermediate_certs: root.cross_signed.as_ref().map(|(certificate, _)| [certificate.as_str()]),
            active: root.id == ca.active.id,
            private_key_type: &root.key_type,
            private_key_bits: root.key_bits,
            create_index: ca.create_index.0,
            modify_index: ca.modify_index.0,
        };
        Self { active_root_id: &ca.active.id, trust_domain: ca.trust_domain(), roots: ca.roots().map(row).collect() }
    }
}

/// The configuration of the mesh's CA. It never has a key.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "CAConfiguration", rename_all = "PascalCase")]
pub struct CaConfigurationRow<'a> {
    provider: &'static str,
    config: LivesRow,
    state: Option<&'a Meta>,
    force_without_cross_signing: bool,
    create_index: u64,
    modify_index: u64,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename = "CertificateLives")]
struct LivesRow {
    #[serde(rename = "LeafCertTTL")]
    leaf: String,
    #[serde(rename = "IntermediateCertTTL")]
    intermediate: String,
    #[serde(rename = "RootCertTTL")]
    root: String,
}

impl<'a> CaConfigurationRow<'a> {
    pub fn new(ca: &'a MeshCa) -> Self {
        // Consul's defaults are written like this.
        let [leaf, intermediate, root] =
            [ca.lives.leaf, ca.lives.intermediate, ca.lives.root].map(|life| show(life).replace("h0m0s", "h"));
        Self {
            provider: "consul",
            config: LivesRow { leaf, intermediate, root },
            state: Some(&ca.provider_state).filter(|state| !state.is_empty()),
            force_without_cross_signing: false,
            create_index: ca.create_index.0,
            modify_index: ca.modify_index.0,
        }
    }
}

/// The result of a rotation.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Rotated")]
pub struct RotatedRow {
    #[serde(rename = "ActiveRootID")]
    pub active_root_id: SmolStr,
}

/// The certificate of a service, with its key.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Leaf", rename_all = "PascalCase")]
pub struct LeafRow<'a> {
    serial_number: &'a str,
    /// The leaf, and the certificates that lead to a root.
    #[serde(rename = "CertPEM")]
    certificate: &'a str,
    #[serde(rename = "PrivateKeyPEM")]
    private_key: &'a str,
    service: &'a str,
    #[serde(rename = "ServiceURI")]
    uri: &'a str,
    #[schemars(with = "Moment")]
    valid_after: String,
    #[schemars(with = "Moment")]
    valid_before: String,
    create_index: u64,
    modify_index: u64,
}

impl<'a> LeafRow<'a> {
    pub fn new(Leaf { service, private_key, certificate, index, .. }: &'a Leaf) -> Self {
        Self {
            serial_number: &certificate.serial_number,
            certificate: &certificate.chain,
            private_key,
            service,
            uri: &certificate.uri,
            valid_after: moment(certificate.valid_after),
            valid_before: moment(certificate.valid_before),
            create_index: index.0,
            modify_index: index.0,
        }
    }
}

/// Whether a source may call a destination.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Intention", rename_all = "PascalCase")]
pub struct IntentionRow<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<&'a str>,
    #[serde(rename = "SourceNS")]
    source_namespace: &'static str,
    source_name: &'a str,
    #[serde(rename = "DestinationNS")]
    destination_namespace: &'static str,
    destination_name: &'a str,
    source_type: &'static str,
    /// `allow` or `deny`.
    action: &'static str,
    /// Of the intentions that match a call, the one with the highest number decides.
    precedence: u8,
    /// An intention has this field and the next four if it was created with an ID.
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<Uuid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    meta: Option<&'a Meta>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    updated_at: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> IntentionRow<'a> {
    pub fn new(intention: &'a Intention) -> Self {
        let source = &intention.source;
        let legacy = source.legacy.as_ref();
        Self {
            description: Some(source.description.as_str()).filter(|text| !text.is_empty()),
            source_namespace: "default",
            source_name: &source.name,
            destination_namespace: "default",
            destination_name: intention.destination(),
            source_type: "consul",
            action: source.action.as_str(),
            precedence: intention.precedence(),
            id: legacy.map(|legacy| legacy.id),
            meta: legacy.map(|legacy| &legacy.meta).filter(|meta| !meta.is_empty()),
            created_at: legacy.map(|legacy| legacy.created_at.as_str()),
            updated_at: legacy.map(|legacy| legacy.updated_at.as_str()),
            hash: legacy.map(|_| BASE64_STANDARD.encode(SecretDigest::of(&json!(source).to_string()).0)),
            create_index: intention.entry.create_index.0,
            modify_index: intention.entry.modify_index.0,
        }
    }
}

impl AccessControlled for IntentionRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        sees_intention(rights, self.source_name, self.destination_name)
    }
}

/// The permission for either end suffices. A wildcard as the source does not count, or every caller would see that intention.
pub fn sees_intention(rights: &Rights, source: &str, destination: &str) -> bool {
    rights.allow_intentions(Level::Read, destination)
        || (source != WILDCARD && rights.allow_intentions(Level::Read, source))
}

/// The ID of a written intention.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "IntentionID")]
pub struct IntentionIdRow {
    #[serde(rename = "ID")]
    pub id: Uuid,
}

/// The decision about a client's certificate.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Authorized", rename_all = "PascalCase")]
pub struct AuthorizedRow {
    pub authorized: bool,
    pub reason: String,
}

/// The decision about a call.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "IntentionCheck", rename_all = "PascalCase")]
pub struct IntentionCheckRow<'a> {
    pub allowed: bool,
    /// Only with `?explain`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Only with `?explain`, if an intention decides and the caller may read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub intention: Option<IntentionRow<'a>>,
}

/// A config entry, in the form in which it can be written again.
pub fn entry_row(entry: &Arc<ConfigEntry>) -> Map<String, Value> {
    let mut row = Map::new();
    if entry.id.kind == EntryKind::ServiceIntentions {
        let Sources { sources, meta } = Sources::of(entry);
        let sources = sources.into_iter().map(|source| source_row(&Intention { source, entry: entry.clone() }));
        row.insert("Sources".into(), sources.collect());
        row.extend((!meta.is_empty()).then(|| ("Meta".into(), json!(meta))));
    } else {
        row = serde_json::from_str(&entry.content).unwrap_or_default();
    }

    row.insert("Kind".into(), entry.id.kind.as_str().into());
    row.insert("Name".into(), entry.id.name.as_str().into());
    row.insert("CreateIndex".into(), entry.create_index.0.into());
    row.insert("ModifyIndex".into(), entry.modify_index.0.into());
    row
}

fn source_row(intention: &Intention) -> Value {
    let Source { name, action, description, legacy } = &intention.source;
    let mut row = json!({"Name": name, "Action": action, "Precedence": intention.precedence(), "Type": "consul"});
    if !description.is_empty() {
        row["Description"] = json!(description);
    }
    if let Some(Legacy { id, meta, created_at, updated_at }) = legacy {
        row["LegacyID"] = json!(id);
        row["LegacyMeta"] = json!(meta);
        row["LegacyCreateTime"] = json!(created_at);
        row["LegacyUpdateTime"] = json!(updated_at);
    }
    row
}
