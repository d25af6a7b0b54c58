//! The permissions of a token: the rules of all its policies, compiled for fast checks.
//!
//! An exact rule for a name takes precedence, then the rule with the longest matching prefix, then the default
//! policy. If several policies have a rule for the same name, a denial wins, then the highest level. Names of
//! nodes, services and queries are compared without regard to letter case, as everywhere in the registry; names of
//! keys and events are case-sensitive.

use std::{collections::BTreeMap, ops::Bound};

use aws_lc_rs::digest;
use lictor_base::text::beginning;
use lictor_registry::{
    model::{EntryId, EntryKind, timeline::Scope},
    state::{Topic, common_prefix},
};
use smol_str::SmolStr;

use super::{Denial, Level, Resource, Rules, rules::add};

/// The length of a fingerprint in bytes.
const FINGERPRINT_BYTES: usize = 16;
/// The most bytes of a name in the description of a permission.
const MAX_DESCRIBED_BYTES: usize = 128;

/// The rules for one type of resource.
#[derive(Debug, Default)]
struct NameRules {
    exact: BTreeMap<SmolStr, Level>,
    prefix: BTreeMap<SmolStr, Level>,
    /// The level for names without a rule.
    default_level: Level,
    /// The common level of all names, if there is one.
    uniform: Option<Level>,
}

impl NameRules {
    fn level(&self, name: &str) -> Level {
        self.exact.get(name).copied().unwrap_or_else(|| self.prefix_level(name))
    }

    /// The level of the rule with the longest matching prefix.
    fn prefix_level(&self, name: &str) -> Level {
        // In sorted order, all prefixes of a text come at or before it, the longer ones later. An entry in between that
        // is not a prefix limits the length of the next candidate.
        let mut upper = name;
        loop {
            let range = (Bound::Unbounded, Bound::Included(upper));
            let Some((prefix, level)) = self.prefix.range::<str, _>(range).next_back() else {
                return self.default_level;
            };
            if name.starts_with(prefix.as_str()) {
                return *level;
            }
            upper = common_prefix(name, prefix);
        }
    }

    /// The lowest level of all names with this prefix.
    fn lowest_level(&self, start: &str) -> Level {
        self.levels_below(start).min().unwrap_or_default()
    }

    /// The levels that names with this prefix have.
    fn levels_below(&self, start: &str) -> impl Iterator<Item = Level> {
        let rules = within(&self.exact, start).chain(within(&self.prefix, start));
        rules.map(|(_, level)| *level).chain([self.prefix_level(start)])
    }

    fn finish(&mut self) {
        let default = self.prefix.get("").copied().unwrap_or(self.default_level);
        let same = |map: &BTreeMap<SmolStr, Level>| map.values().all(|level| *level == default);
        self.uniform = (same(&self.exact) && same(&self.prefix)).then_some(default);
    }
}

/// The rules whose names have this prefix.
fn within<'a>(rules: &'a BTreeMap<SmolStr, Level>, start: &str) -> impl Iterator<Item = (&'a SmolStr, &'a Level)> {
    let rest = rules.range::<str, _>((Bound::Included(start), Bound::Unbounded));
    rest.take_while(move |(name, _)| name.starts_with(start))
}

fn suffices(has: Level, needed: Level) -> bool {
    has != Level::Deny && has >= needed
}

/// The permissions of a caller.
#[derive(Debug)]
pub struct Rights {
    names: [NameRules; Resource::NAMED.len()],
    single: BTreeMap<Resource, Level>,
    fingerprint: [u8; FINGERPRINT_BYTES],
}

impl Rights {
    /// Compiles rules. `allows_by_default` is the default policy for names without a rule.
    pub fn new<'a>(rules: impl IntoIterator<Item = &'a Rules>, allows_by_default: bool) -> Self {
        let default_level = if allows_by_default { Level::Write } else { Level::Deny };
        let mut names: [NameRules; Resource::NAMED.len()] =
            std::array::from_fn(|_| NameRules { default_level, ..NameRules::default() });
        // The default policy never allows access control operations, or reveals the definitions of checks.
        let mut single = BTreeMap::from([(Resource::Keyring, default_level), (Resource::Operator, default_level)]);

        let mut levels = BTreeMap::new();
        for rules in rules {
            for ((resource, name), level) in &rules.exact {
                add(&mut names[resource_index(*resource)].exact, folded(*resource, name), *level);
            }
            for ((resource, name), level) in &rules.prefix {
                add(&mut names[resource_index(*resource)].prefix, folded(*resource, name), *level);
            }
            for (resource, level) in &rules.single {
                add(&mut levels, *resource, *level);
            }
        }
        single.extend(levels);

        // These two follow other rules, unless they have their own.
        let operator = single[&Resource::Operator];
        single.entry(Resource::Mesh).or_insert(operator);
        derive_intentions(&mut names);

        names.iter_mut().for_each(NameRules::finish);
        let fingerprint = fingerprint(&names, &single);
        Self { names, single, fingerprint }
    }

    /// Allows everything.
    pub fn all() -> Self {
        Self::new([&Rules::management()], true)
    }

    /// Allows nothing.
    pub fn none() -> Self {
        Self::new([], false)
    }

    /// Identifies the permissions: equal ones have the same fingerprint, different ones do not.
    pub fn fingerprint(&self) -> &[u8] {
        &self.fingerprint
    }

    /// Describes one permission that `other` lacks, if there is any.
    pub fn beyond(&self, other: &Self) -> Option<String> {
        for resource in Resource::SINGLE {
            let level = self.level(resource, "");
            if level > other.level(resource, "") {
                return Some(format!("{resource}:{level}"));
            }
        }

        // Levels change only at the names of rules. Intentions come last, because they follow from the rules for services.
        let mut resources = Resource::NAMED;
        resources.sort_by_key(|resource| *resource == Resource::Intention);
        for resource in resources {
            let [ours, theirs] = [self, other].map(|rights| &rights.names[resource_index(resource)]);
            let mut prefixes =
                [""].into_iter().chain(ours.prefix.keys().chain(theirs.prefix.keys()).map(SmolStr::as_str));
            if let Some(prefix) = prefixes.find(|prefix| ours.prefix_level(prefix) > theirs.prefix_level(prefix)) {
                let level = ours.prefix_level(prefix);
                return Some(format!("{resource}:{level} on the prefix {:?}", beginning(prefix, MAX_DESCRIBED_BYTES)));
            }
            let mut names = ours.exact.keys().chain(theirs.exact.keys());
            if let Some(name) = names.find(|name| ours.level(name) > theirs.level(name)) {
                return Some(format!("{resource}:{} on {:?}", ours.level(name), beginning(name, MAX_DESCRIBED_BYTES)));
            }
        }
        None
    }

    fn level(&self, resource: Resource, name: &str) -> Level {
        let Some(resource_index) = Resource::NAMED.iter().position(|named| *named == resource) else {
            return self.single.get(&resource).copied().unwrap_or_default();
        };
        let names = &self.names[resource_index];
        match names.uniform {
            Some(level) => level,
            None => names.level(&folded(resource, name)),
        }
    }

    /// Whether this level is allowed for a name, which is empty for resources without names.
    pub fn allow(&self, resource: Resource, level: Level, name: &str) -> bool {
        let has = self.level(resource, name);
        suffices(has, level)
    }

    /// Whether this level is allowed for all names with this prefix.
    pub fn allow_all_below(&self, resource: Resource, level: Level, start: &str) -> bool {
        let has = self.names[resource_index(resource)].lowest_level(&folded(resource, start));
        suffices(has, level)
    }

    /// Whether this level is allowed for any name with this prefix.
    pub fn allow_any_below(&self, resource: Resource, level: Level, start: &str) -> bool {
        self.names[resource_index(resource)].levels_below(&folded(resource, start)).any(|has| suffices(has, level))
    }

    /// The scope if this level is allowed for it, or else its largest parts for which a rule allows it. So the result
    /// has no name that the caller may not know.
    pub fn granted_keys(&self, level: Level, scope: &Scope) -> Vec<Scope> {
        let keys = &self.names[resource_index(Resource::Key)];
        let has = if scope.is_prefix { keys.prefix_level(&scope.key) } else { keys.level(&scope.key) };
        if suffices(has, level) {
            return vec![scope.clone()];
        }

        let prefixes = within(&keys.prefix, &scope.key).map(|(name, has)| (Scope::prefix(name.clone()), *has));
        let exact = within(&keys.exact, &scope.key).map(|(name, has)| (Scope::key(name.clone()), *has));
        let granted = prefixes.chain(exact).filter(|(part, has)| suffices(*has, level) && scope.covers(part));
        let mut parts: Vec<Scope> = granted.map(|(part, _)| part).collect();
        // The sort is stable, so a prefix stays before the key with the same name.
        parts.sort_by(|one, other| one.key.cmp(&other.key));
        parts.dedup_by(|later, earlier| earlier.covers(later));
        parts
    }

    /// As [`Rights::allow`], but returns an error if the permission is missing.
    pub fn require(&self, resource: Resource, level: Level, name: &str) -> Result<(), Denial> {
        if self.allow(resource, level, name) { Ok(()) } else { Err(Denial::missing(resource, level, name)) }
    }

    /// Whether this level is allowed for the intentions of a service. For `*`, reading needs it for any service, and writing for all.
    pub fn allow_intentions(&self, level: Level, service: &str) -> bool {
        match (service, level) {
            ("*", Level::Write) => self.allow_all_below(Resource::Intention, level, ""),
            ("*", _) => self.allow_any_below(Resource::Intention, level, ""),
            _ => self.allow(Resource::Intention, level, service),
        }
    }

    /// Checks the permission to read or to write a config entry.
    pub fn require_entry(&self, level: Level, id: &EntryId) -> Result<(), Denial> {
        match id.kind {
            EntryKind::ServiceIntentions if self.allow_intentions(level, &id.name) => Ok(()),
            EntryKind::ServiceIntentions => Err(Denial::missing(Resource::Intention, level, &id.name)),
            EntryKind::ServiceDefaults => self.require(Resource::Service, level, &id.name),
            // Every proxy needs these.
            EntryKind::ProxyDefaults | EntryKind::Mesh if level == Level::Read => Ok(()),
            EntryKind::ProxyDefaults | EntryKind::Mesh => self.require(Resource::Mesh, level, ""),
        }
    }

    /// Whether the caller may see a service on a node.
    pub fn sees_instance(&self, node: &str, service: &str) -> bool {
        self.allow(Resource::Node, Level::Read, node) && self.allow(Resource::Service, Level::Read, service)
    }

    /// Whether the caller may see a check of a node or, if `service` is not empty, of a service on it.
    pub fn sees_check(&self, node: &str, service: &str) -> bool {
        self.allow(Resource::Node, Level::Read, node)
            && (service.is_empty() || self.allow(Resource::Service, Level::Read, service))
    }

    /// Whether the caller may see the service or the node that a topic is about. True for all other topics.
    pub fn sees_topic(&self, topic: &Topic) -> bool {
        match topic {
            Topic::Service(name) | Topic::Proxies(name) => self.allow(Resource::Service, Level::Read, name.as_str()),
            Topic::Node(name) => self.allow(Resource::Node, Level::Read, name.as_str()),
            _ => true,
        }
    }

    /// Whether there is a name under which the caller may see a service.
    pub fn sees_any_service(&self) -> bool {
        let names = &self.names[resource_index(Resource::Service)];
        names.uniform != Some(Level::Deny)
    }

    /// Whether there is a name under which the caller may see a node.
    pub fn sees_any_node(&self) -> bool {
        self.names[resource_index(Resource::Node)].uniform != Some(Level::Deny)
    }

    /// Whether the caller may see all nodes and all services.
    pub fn sees_all_instances(&self) -> bool {
        let sees = |resource| self.names[resource_index(resource)].uniform.is_some_and(|level| level >= Level::Read);
        sees(Resource::Node) && sees(Resource::Service)
    }
}

/// A rule for services that says nothing about intentions allows reading them, unless it is a denial.
fn derive_intentions(names: &mut [NameRules]) {
    let indexes = [Resource::Service, Resource::Intention].map(resource_index);
    let Ok([services, intentions]) = names.get_disjoint_mut(indexes) else { return };
    for (given, derived) in [(&services.exact, &mut intentions.exact), (&services.prefix, &mut intentions.prefix)] {
        for (name, level) in given {
            derived.entry(name.clone()).or_insert((*level).min(Level::Read));
        }
    }
}

fn resource_index(resource: Resource) -> usize {
    // Never called for resources without names.
    Resource::NAMED.iter().position(|named| *named == resource).unwrap_or_default()
}

/// The name in the form used for comparison.
fn folded(resource: Resource, name: &str) -> SmolStr {
    let is_folded = matches!(resource, Resource::Key | Resource::Event)
        || !name.bytes().any(|b| b.is_ascii_uppercase() || !b.is_ascii());
    if is_folded { name.into() } else { name.to_lowercase().into() }
}

fn fingerprint(names: &[NameRules], single: &BTreeMap<Resource, Level>) -> [u8; FINGERPRINT_BYTES] {
    let mut context = digest::Context::new(&digest::SHA256);
    let mut push = |text: &str, level: Level| {
        context.update(&text.len().to_le_bytes());
        context.update(text.as_bytes());
        context.update(&[level as u8]);
    };

    for names in names {
        // Include the lengths, so that a rule cannot be mistaken for the end of a list.
        push(&format!("{} {}", names.exact.len(), names.prefix.len()), names.default_level);
        names.exact.iter().for_each(|(name, level)| push(name, *level));
        names.prefix.iter().for_each(|(name, level)| push(name, *level));
    }
    single.iter().for_each(|(resource, level)| push(resource.as_str(), *level));

    let mut fingerprint = [0; FINGERPRINT_BYTES];
    fingerprint.copy_from_slice(&context.finish().as_ref()[..FINGERPRINT_BYTES]);
    fingerprint
}
