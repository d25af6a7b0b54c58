//! Refuses an archive that seems to be the wrong one, unless the registry has nothing to lose.
//!
//! That a restore removes what was written since its archive is no such sign: it is the purpose of a restore.

use lictor_archive::Manifest;
use lictor_backend::forward::AskError;
use lictor_base::{cluster::ClusterId, error_phrases::FORCE, text::beginning};
use lictor_registry::{
    model::{ANONYMOUS, AccessToken, ConfigEntry, MANAGEMENT_POLICY, Origin, SERVER_SERVICE, Service},
    state::{AccessRow, MeshRow, Record, State, StateWithKeys},
};

use super::{
    KeptAccess,
    warnings::{ArchiveSummary, MAX_NAME_CHARACTERS},
};

/// A sign of a wrong archive.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum WrongArchive {
    #[error("the snapshot is of the datacenter {theirs:?}, but this is {ours:?}")]
    Datacenter { theirs: String, ours: String },
    #[error("the snapshot is of the cluster {theirs}, but this is {ours}")]
    Cluster { theirs: ClusterId, ours: ClusterId },
    #[error("the snapshot is of the cluster {theirs}, but expected_cluster_id is {expected}")]
    Unexpected { theirs: ClusterId, expected: ClusterId },
    #[error("the snapshot is of a cluster that had none of the present servers")]
    Servers,
    #[error("the snapshot has none of the present tokens")]
    Tokens,
}

/// Checks an archive against the registry `present`, whose own archive would have the manifest `ours`.
///
/// # Errors
/// [`AskError::Harmful`] names all signs.
pub fn check(
    manifest: &Manifest,
    archived: &ArchiveSummary,
    ours: &Manifest,
    present: &StateWithKeys,
    kept_access: &KeptAccess,
) -> Result<(), AskError> {
    let signs = [
        other_datacenter(manifest, &ours.datacenter).or_else(|| other_cluster(manifest, ours)),
        archived.lacks_all_tokens_of(present).map(|_| WrongArchive::Tokens),
    ];
    let signs: Vec<_> = signs.iter().flatten().map(ToString::to_string).collect();

    let registry = Registry { present, archived, kept_access };
    if signs.is_empty() || present.saved_records().all(|record| registry.is_initial(&record)) {
        return Ok(());
    }
    Err(AskError::Harmful(format!("{}. The restore would replace this cluster's data: {FORCE}", signs.join("; "))))
}

/// Checks an archive for a cluster that waits for a restore. It has no data to lose, but the sidecars would lose their copies.
///
/// # Errors
/// [`AskError::Harmful`] names the sign.
pub fn check_awaited(manifest: &Manifest, ours: &Manifest) -> Result<(), AskError> {
    let ids = manifest.cluster.zip(ours.expected_cluster).filter(|_| !is_expected(manifest, ours));
    let unexpected = ids.map(|(theirs, expected)| WrongArchive::Unexpected { theirs, expected });
    match other_datacenter(manifest, &ours.datacenter).or(unexpected) {
        Some(sign) => Err(AskError::Harmful(format!("{sign}. The restore would replace the hosts' copies: {FORCE}"))),
        None => Ok(()),
    }
}

/// Whether the archive is of the cluster that `expected_cluster_id` names, or of one that was rebuilt in its place.
fn is_expected(manifest: &Manifest, ours: &Manifest) -> bool {
    ours.expected_cluster.is_some() && [manifest.cluster, manifest.expected_cluster].contains(&ours.expected_cluster)
}

pub fn other_datacenter(manifest: &Manifest, ours: &str) -> Option<WrongArchive> {
    let origin = manifest.origin().filter(|origin| !origin.eq_ignore_ascii_case(ours))?;
    Some(WrongArchive::Datacenter { theirs: beginning(origin, MAX_NAME_CHARACTERS).to_string(), ours: ours.into() })
}

pub fn other_cluster(manifest: &Manifest, ours: &Manifest) -> Option<WrongArchive> {
    if is_expected(manifest, ours) {
        return None;
    }
    if let (Some(theirs), Some(ours)) = (manifest.cluster, ours.cluster) {
        return (theirs != ours).then_some(WrongArchive::Cluster { theirs, ours });
    }

    // Consul's format, and that of releases up to 0.5.0, name only the servers.
    let theirs = &manifest.configuration.servers;
    let has_common_server = ours.configuration.servers.iter().any(|own| theirs.iter().any(|other| other.id == own.id));
    (!theirs.is_empty() && !has_common_server).then_some(WrongArchive::Servers)
}

/// The registry that an archive is about to replace.
struct Registry<'a> {
    present: &'a State,
    archived: &'a ArchiveSummary,
    kept_access: &'a KeptAccess,
}

impl Registry<'_> {
    /// Whether a new or rebuilt cluster has this record before anybody has used it.
    fn is_initial(&self, record: &Record) -> bool {
        match record {
            Record::Service(service) => *service.name == *SERVER_SERVICE || self.is_of_returned_agent(service),
            Record::Access(AccessRow::Token(token)) => self.is_initial_token(token),
            Record::Access(AccessRow::Policy(policy)) => {
                policy.id == MANAGEMENT_POLICY
                    || self.kept_access.is_replicated
                    || self.kept_access.keeps(policy.id, self.present)
            }
            Record::Access(AccessRow::Role(_)) => self.kept_access.is_replicated,
            Record::Mesh(MeshRow::Entry(entry)) => self.present.replicates_mesh() || self.is_from_files(entry),
            Record::Access(AccessRow::Bootstrapped(_))
            | Record::Mesh(MeshRow::Ca(_))
            | Record::Node(..)
            | Record::Check(_)
            | Record::Coordinate(_)
            | Record::Host(_)
            | Record::Revocation(_)
            | Record::Autopilot(_)
            | Record::KeyGone(..)
            | Record::ServiceIndex(..)
            | Record::CoordinationIndexes(_)
            | Record::Indexes(_) => true,
            _ => false,
        }
    }

    /// The agents of a lost cluster register their services in the rebuilt one, and do so again after the restore.
    fn is_of_returned_agent(&self, service: &Service) -> bool {
        let Some(node) = self.present.node(&service.node) else { return false };
        service.origin != Origin::Catalog && self.archived.nodes.get(&node.name.key()) == Some(&node.address)
    }

    /// Whether the leader has written it from `config_entries.bootstrap`, and nobody has changed it.
    fn is_from_files(&self, entry: &ConfigEntry) -> bool {
        let written = self.present.mesh_ca().and_then(|ca| ca.bootstrapped.as_ref());
        entry.create_index == entry.modify_index && written.is_some_and(|ids| ids.contains(&entry.id.key()))
    }

    fn is_initial_token(&self, token: &AccessToken) -> bool {
        token.accessor == ANONYMOUS
            || token.create_index == self.present.access_bootstrapped()
            || self.kept_access.initial_tokens.0.contains(&token.secret.digest())
            || token.grants.policies.iter().any(|policy| self.kept_access.keeps(*policy, self.present))
            || self.present.is_membership(token.accessor)
            || (self.kept_access.is_replicated && !token.is_local)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use lictor_archive::{Configuration, Entry, Server};
    use lictor_registry::{
        model::{Index, KeyValue, Node, Secret},
        state::Loader,
    };
    use uuid::Uuid;

    use super::*;

    fn manifest(datacenter: &str, cluster: Option<u128>, servers: &[&str]) -> Manifest {
        let servers = servers.iter().map(|id| Server { id: (*id).into(), ..Server::default() }).collect();
        Manifest {
            datacenter: datacenter.into(),
            cluster: cluster.map(|id| ClusterId(Uuid::from_u128(id))),
            configuration: Configuration { servers },
            ..Manifest::default()
        }
    }

    fn refusal(theirs: &Manifest, in_archive: Vec<Record>, present: Vec<Record>) -> Option<String> {
        let mut archived = ArchiveSummary::default();
        archived.add(&Entry { kind: "".into(), bytes: 0, records: in_archive });
        let mut loader = Loader::default();
        present.into_iter().for_each(|record| loader.push(record));
        let ours = manifest("dc1", Some(1), &["a", "b"]);
        let checked = check(theirs, &archived, &ours, &loader.finish(Index(9)), &KeptAccess::default());
        checked.err().map(|error| error.to_string())
    }

    fn key() -> Record {
        Record::Key(Arc::new(KeyValue { key: "kept".into(), ..KeyValue::default() }))
    }

    fn token(secret: &str, created: u64) -> Record {
        let token =
            AccessToken { create_index: Index(created), ..AccessToken::new(Uuid::new_v4(), Secret::new(secret)) };
        Record::Access(AccessRow::Token(Arc::new(token)))
    }

    fn node(address: &str) -> Record {
        Record::Node(Arc::new(Node { name: "app".into(), address: address.into(), ..Node::default() }), Index(1))
    }

    fn service(name: &str, origin: Origin) -> Record {
        let service = Service { node: "app".into(), id: name.into(), name: name.into(), origin, ..Service::default() };
        Record::Service(Arc::new(service))
    }

    #[test]
    fn an_archive_of_another_origin_replaces_no_data() {
        let of_consul = |name: &str| Manifest { nodes_datacenter: name.into(), ..manifest("", None, &["a"]) };
        for (theirs, expected) in [
            (manifest("DC1", Some(1), &["replaced"]), None),
            (manifest("dc1", None, &["b", "c"]), None),
            (manifest("", None, &[]), None),
            (of_consul("dc1"), None),
            (of_consul("dc2"), Some(r#"datacenter "dc2", but this is "dc1""#)),
            (manifest(&"x".repeat(100_000), Some(1), &["a"]), Some("of the datacenter")),
            (manifest("dc1", Some(2), &["a"]), Some("of the cluster")),
            (manifest("dc1", None, &["c"]), Some("none of the present servers")),
        ] {
            match (refusal(&theirs, Vec::new(), vec![key()]), expected) {
                (Some(text), Some(cause)) => assert!(text.contains(cause) && text.len() < 1024, "{text}"),
                (refused, expected) => assert_eq!(refused.as_deref(), expected),
            }
            assert_eq!(refusal(&theirs, Vec::new(), Vec::new()), None);
        }
    }

    #[test]
    fn a_waiting_cluster_takes_only_an_archive_of_the_expected_one() {
        let expecting = |id, manifest| Manifest { expected_cluster: Some(ClusterId(Uuid::from_u128(id))), ..manifest };
        let ours = expecting(1, manifest("dc1", Some(9), &["new"]));
        for (theirs, expected) in [
            (manifest("dc1", Some(1), &["a"]), None),
            (manifest("dc1", None, &["a"]), None),
            (expecting(1, manifest("dc1", Some(2), &["a"])), None),
            (expecting(2, manifest("dc1", Some(2), &["a"])), Some("but expected_cluster_id is")),
            (manifest("dc1", Some(2), &["a"]), Some("but expected_cluster_id is")),
            (manifest("staging", None, &["a"]), Some("of the datacenter")),
        ] {
            match (check_awaited(&theirs, &ours).err().map(|error| error.to_string()), expected) {
                (Some(text), Some(cause)) => assert!(text.contains(cause), "{text}"),
                (refused, expected) => assert_eq!(refused.as_deref(), expected),
            }
        }
    }

    #[test]
    fn an_own_archive_must_have_one_of_the_present_tokens() {
        let own = manifest("dc1", Some(1), &["a"]);
        let present = || vec![token("a", 3), token("b", 4)];
        assert_eq!(refusal(&own, vec![token("a", 3)], present()), None);
        assert!(refusal(&own, vec![token("c", 2)], present()).unwrap().contains("none of the present tokens"));
    }

    #[test]
    fn a_rebuilt_cluster_has_nothing_to_lose() {
        let bootstrapped = || Record::Access(AccessRow::Bootstrapped(Index(3)));
        for (case, present, is_refused) in [
            ("a server", vec![node("10.0.0.9"), service("consul", Origin::Catalog)], false),
            ("a sidecar of the lost cluster", vec![node("10.0.0.1"), service("web", Origin::File)], false),
            ("another host of that name", vec![node("10.0.0.9"), service("web", Origin::File)], true),
            ("an instance without an agent", vec![node("10.0.0.1"), service("web", Origin::Catalog)], true),
            ("the bootstrap token", vec![bootstrapped(), token("a", 3)], false),
            ("a further token", vec![bootstrapped(), token("a", 3), token("b", 4)], true),
        ] {
            let refused = refusal(&manifest("dc1", Some(2), &["c"]), vec![node("10.0.0.1")], present);
            assert_eq!(refused.is_some(), is_refused, "{case}");
        }
    }
}
