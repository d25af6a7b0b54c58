//! Summarizes an archive, and words what the operator must know after its restore, such as policies that do not work here.

use std::{collections::HashMap, sync::Arc};

use lictor_acl::{
    Rules, RulesError,
    login::{Method, MethodError},
};
use lictor_archive::{
    Entry,
    consul::mesh::{Imported, Loss},
};
use lictor_backend::PreviousArchive;
use lictor_base::{consul_version, text::beginning};
use lictor_registry::{
    model::{ANONYMOUS, AccessToken, Index, Key, SERVER_SERVICE, Service},
    state::{AccessRow, Loader, Record, Revoked, State, StateWithKeys, describes_membership},
};
use smol_str::SmolStr;

use super::removals::ArchivedRows;

/// The most characters of a name from the archive that a warning repeats. It has to fit into an HTTP header.
pub(super) const MAX_NAME_CHARACTERS: usize = 128;
/// The most characters of a warning about the mesh of Consul, for the same reason.
const MAX_LOSS_CHARACTERS: usize = 1024;
/// The most policies that a warning names, for the same reason.
const MAX_NAMED_POLICIES: usize = 32;
/// The most bytes of names in a [`listing`], for the same reason.
const MAX_LIST_BYTES: usize = 4096;

/// The tokens of an archive, except the anonymous one, its nodes, and the release of Consul that its servers report.
#[derive(Default)]
pub struct ArchiveSummary {
    pub tokens: Vec<Arc<AccessToken>>,
    /// The address of each node.
    pub nodes: HashMap<Key, SmolStr>,
    pub rows: ArchivedRows,
    pub has_mesh: bool,
    /// The mesh of an archive of Consul, if the restore converts it.
    pub consul_mesh: Option<Imported>,
    /// The names of the policies that cannot be parsed, with the reasons.
    pub unparsable_policies: Vec<(SmolStr, RulesError)>,
    policies: Loader,
    is_bootstrapped: bool,
    release: Option<(u32, u32)>,
}

impl ArchiveSummary {
    /// A state with the archive's policies.
    pub fn policies(self) -> StateWithKeys {
        self.policies.finish(Index(1))
    }

    /// The number of tokens in `present`, other than those of hosts, if there are any and the archive has none of their secrets.
    /// If it has one that was deleted here, they may all be successors.
    pub fn lacks_all_tokens_of(&self, present: &State) -> Option<usize> {
        let mut own =
            self.tokens.iter().filter(|token| token.invitee.is_none() && !describes_membership(&token.description));
        if own.any(|token| present.revoked_at(&Revoked::Token(token.secret.digest())).is_some()) {
            return None;
        }
        let tokens = present.access_tokens();
        let count =
            tokens.filter(|token| token.accessor != ANONYMOUS && !present.is_membership(token.accessor)).count();
        let mut shared = self.tokens.iter().filter_map(|token| present.access_token_by_secret(token.secret.digest()));
        (count > 0 && shared.all(|token| present.is_membership(token.accessor))).then_some(count)
    }

    pub fn add(&mut self, entry: &Entry) {
        for record in &entry.records {
            self.rows.add(record);
            match record {
                Record::Access(AccessRow::Token(token)) if token.accessor != ANONYMOUS => {
                    self.tokens.push(token.clone());
                }
                Record::Access(AccessRow::Policy(policy)) => {
                    self.policies.push(record.clone());
                    let error = Rules::of_stored(&policy.rules).err();
                    self.unparsable_policies.extend(error.map(|error| (policy.name.clone(), error)));
                }
                Record::Mesh(_) => self.has_mesh = true,
                Record::Node(node, ..) => _ = self.nodes.insert(node.name.key(), node.address.clone()),
                Record::Access(AccessRow::Bootstrapped(_)) => self.is_bootstrapped = true,
                Record::Service(service) => self.release = self.release.max(server_release(service)),
                _ => {}
            }
        }
    }
}

/// A warning with the first of these names, if there are any. The caller logs all of them.
pub fn listing(subject: &str, names: &[String], advice: &str) -> Option<String> {
    if names.is_empty() {
        return None;
    }

    let mut list = String::new();
    for (number, name) in names.iter().enumerate() {
        if number > 0 {
            list.push_str(", ");
        }
        if list.len() + name.len() > MAX_LIST_BYTES {
            list = format!("{list}and {} more in the leader's log", names.len() - number);
            break;
        }
        list.push_str(name);
    }
    Some(format!("{subject}: {list}. {advice}"))
}

pub fn token_name(token: &AccessToken) -> String {
    match beginning(&token.description, MAX_NAME_CHARACTERS) {
        "" => token.accessor.to_string(),
        description => format!("{} ({description:?})", token.accessor),
    }
}

pub fn call_name((source, destination): &(Key, Key)) -> String {
    format!("{source} => {destination}")
}

pub fn shortened(loss: &Loss) -> String {
    let whole = loss.to_string();
    if whole.chars().count() <= MAX_LOSS_CHARACTERS {
        return whole;
    }
    format!("{whole:.MAX_LOSS_CHARACTERS$}... (`lictor snapshot inspect` lists all)")
}

fn server_release(service: &Service) -> Option<(u32, u32)> {
    consul_version::release(service.meta.get("version").filter(|_| *service.name == *SERVER_SERVICE)?)
}

/// Advice if the archive is from a newer Consul than the servers in `present` behave like.
pub fn newer_consul(archived: &ArchiveSummary, present: &State) -> Option<String> {
    let ours = present.instances(SERVER_SERVICE).filter_map(|server| server_release(&server.service)).min()?;
    consul_version::advice(archived.release?, ours)
}

/// A warning if no secret that works in `present` works after the restore, other than those of hosts.
pub fn all_tokens_removed(archived: &ArchiveSummary, present: &State) -> Option<String> {
    let count = archived.lacks_all_tokens_of(present)?;
    let advice = if archived.is_bootstrapped {
        "Use a token of the snapshot, or that of acl.tokens.initial_management"
    } else {
        "In the primary datacenter, anybody can now run `lictor acl bootstrap`, unless acl.tokens.initial_management is \
         set: run it at once"
    };
    let others = archived.tokens.len();
    Some(format!(
        "the restore removes all tokens: the snapshot has {others}, and none of the present {count}. {advice}"
    ))
}

/// The names of the auth methods whose type or configuration Lictor does not support, each with the reason.
pub fn unusable_auth_methods(restored: &State) -> impl Iterator<Item = (&str, MethodError)> {
    let methods = restored.auth_methods();
    methods.filter_map(|method| Some((method.name.as_str(), Method::parse(&method.kind, &method.config).err()?)))
}

/// A warning that names the policies that cannot be parsed.
pub fn unparsable_policies(archived: &ArchiveSummary) -> Option<String> {
    let policies = &archived.unparsable_policies;
    let named = policies.iter().take(MAX_NAMED_POLICIES);
    let mut names: Vec<_> = named.map(|(name, _)| format!("{:?}", beginning(name, MAX_NAME_CHARACTERS))).collect();
    if policies.len() > names.len() {
        names.push(format!("and {} more", policies.len() - names.len()));
    }
    (!names.is_empty()).then(|| {
        format!(
            "these policies cannot be parsed, and deny their tokens everything: {}. `lictor doctor` says what to correct",
            names.join(", ")
        )
    })
}

/// Adds instructions for undoing the restore to a warning.
pub fn with_remedy(warning: &str, previous: Option<&PreviousArchive>) -> String {
    match previous {
        Some(previous) => format!("{warning}. To undo the restore, restore {previous}"),
        None => format!("{warning}. To undo the restore, restore a backup of this datacenter"),
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{
        model::{AuthMethod, Index, Policy, Secret},
        state::Loader,
    };
    use uuid::Uuid;

    use super::*;

    /// The anonymous token, and tokens with these secrets and new accessor IDs.
    fn records(secrets: &[&str]) -> Vec<Record> {
        let tokens = secrets.iter().map(|secret| (Uuid::new_v4(), *secret)).chain([(ANONYMOUS, "anonymous")]);
        let tokens = tokens.map(|(accessor, secret)| AccessToken::new(accessor, Secret::new(secret)));
        tokens.map(|token| Record::Access(AccessRow::Token(Arc::new(token)))).collect()
    }

    #[test]
    fn a_long_list_refers_to_the_log() {
        let text = listing("drains", &vec!["x".repeat(1000); 10], "").unwrap();
        assert!(text.contains("x, and 6 more in the leader's log"), "{text}");
    }

    #[test]
    fn tokens_cause_a_warning_only_if_no_secret_remains_valid() {
        let cases: [(&[&str], &[&str], Option<&str>); 5] = [
            (&[], &[], None),
            (&[], &["a"], None),
            (&["a", "b"], &["b", "c"], None),
            (&["a", "b"], &[], Some("has 0, and none of the present 2")),
            (&["a", "b"], &["c"], Some("has 1, and none of the present 2")),
        ];
        for (present, in_archive, expected) in cases {
            let mut loader = Loader::default();
            let mut archived = ArchiveSummary::default();
            records(present).into_iter().for_each(|record| loader.push(record));
            archived.add(&Entry { kind: "ACLToken".into(), bytes: 0, records: records(in_archive) });
            let warning = all_tokens_removed(&archived, &loader.finish(Index(9)));
            assert_eq!(warning.is_some(), expected.is_some(), "{present:?} {in_archive:?}");
            assert!(warning.zip(expected).is_none_or(|(warning, expected)| warning.contains(expected)));
        }
    }

    #[test]
    fn an_auth_method_with_an_unsupported_algorithm_is_reported() {
        let method = |name: &str| {
            let config = format!(r#"{{"JWKSURL": "https://issuer.test/keys", "JWTSupportedAlgs": ["{name}"]}}"#);
            let method =
                AuthMethod { name: name.into(), kind: "jwt".into(), config: config.into(), ..AuthMethod::default() };
            Record::Access(AccessRow::AuthMethod(Arc::new(method)))
        };
        let mut loader = Loader::default();
        ["ES256", "ES512"].into_iter().for_each(|name| loader.push(method(name)));
        let state = loader.finish(Index(1));
        assert_eq!(unusable_auth_methods(&state).map(|(name, _)| name).collect::<Vec<_>>(), ["ES512"]);
    }

    #[test]
    fn policies_that_cannot_be_parsed_are_named() {
        let warning = |rules: &[&str]| {
            let records = rules.iter().enumerate().map(|(number, rules)| {
                let policy = Policy { name: format!("p{number}").into(), rules: (*rules).into(), ..Policy::default() };
                Record::Access(AccessRow::Policy(Arc::new(policy)))
            });
            let mut archived = ArchiveSummary::default();
            archived.add(&Entry { kind: "ACLPolicy".into(), bytes: 0, records: records.collect() });
            unparsable_policies(&archived)
        };
        assert_eq!(warning(&["", r#"key "a" { policy = "Read" }"#]), None);
        assert!(warning(&["key", "", "node"]).unwrap().contains(r#": "p0", "p2". "#));
        assert!(warning(&["key"; 40]).unwrap().contains(r#""p31", and 8 more. "#));
    }
}
