//! Which intentions match a call, and which of them decides. Names match without regard to letter case, as permissions do.

use std::{cmp::Reverse, collections::BTreeMap, fmt, sync::Arc};

use lictor_registry::{
    model::{ConfigEntry, DefaultPolicy, EntryKind, Key},
    state::State,
};

use crate::{Action, Source, Sources};

/// Stands for every service.
pub const WILDCARD: &str = "*";

/// One source of a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intention {
    pub source: Source,
    /// The entry of the destination.
    pub entry: Arc<ConfigEntry>,
}

impl Intention {
    pub fn all_of(entry: &Arc<ConfigEntry>) -> impl Iterator<Item = Self> {
        Sources::of(entry).sources.into_iter().map(|source| Self { source, entry: entry.clone() })
    }

    pub fn destination(&self) -> &str {
        &self.entry.id.name
    }

    /// Consul's numbers. The highest match decides, whether it allows or denies.
    pub fn precedence(&self) -> u8 {
        match (self.source.name == WILDCARD, self.destination() == WILDCARD) {
            (false, false) => 9,
            (true, false) => 8,
            (false, true) => 6,
            (true, true) => 5,
        }
    }

    fn matches_source(&self, service: &str) -> bool {
        self.source.name == WILDCARD || Key::compare(&self.source.name, service).is_eq()
    }
}

/// What decides about a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Intention(Intention),
    Default(DefaultPolicy),
}

impl Decision {
    pub fn is_allowed(&self) -> bool {
        match self {
            Self::Intention(intention) => intention.source.action == Action::Allow,
            Self::Default(policy) => policy.allows,
        }
    }
}

/// The reason, in the form that Consul's clients log.
impl fmt::Display for Decision {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let intention = match self {
            Self::Intention(intention) => intention,
            Self::Default(policy) if policy.is_explicit => return formatter.write_str("Default intention policy"),
            Self::Default(_) => return formatter.write_str("Default behavior configured by ACLs"),
        };

        let Source { name, action, legacy, .. } = &intention.source;
        write!(formatter, "Matched L4 intention: default/{name} => default/{} (", intention.destination())?;
        if let Some(legacy) = legacy {
            write!(formatter, "ID: {}, ", legacy.id)?;
        }
        write!(formatter, "Precedence: {}, Action: {})", intention.precedence(), action.as_str().to_uppercase())
    }
}

/// Whether `source` may call `destination`. `None` if the state has no mesh, and so knows no answer.
pub fn decide(state: &State, source: &str, destination: &str) -> Option<Decision> {
    let default_policy = state.mesh_ca()?.default_policy;
    let matching = unordered_to(state, destination).filter(|intention| intention.matches_source(source));
    Some(decide_among(matching, default_policy))
}

fn decide_among(matching: impl Iterator<Item = Intention>, default_policy: DefaultPolicy) -> Decision {
    matching.max_by_key(Intention::precedence).map_or(Decision::Default(default_policy), Decision::Intention)
}

/// The decisions about all callers of one service, for a proxy whose rules have no order. The default allows nobody.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Callers {
    pub allows_others: bool,
    /// The services with the opposite decision, in order.
    pub exceptions: Vec<Key>,
}

/// Decides once for each source that an intention names, and once for all others. `None` as for [`decide`].
pub fn callers(state: &State, destination: &str) -> Option<Callers> {
    let default_policy = state.mesh_ca()?.default_policy;
    let mut by_source: BTreeMap<Key, Vec<Intention>> = BTreeMap::new();
    for intention in unordered_to(state, destination) {
        by_source.entry(Key::new(&intention.source.name)).or_default().push(intention);
    }
    let for_everybody = by_source.remove(WILDCARD).unwrap_or_default();
    let allows =
        |own: &[Intention]| decide_among(own.iter().chain(&for_everybody).cloned(), default_policy).is_allowed();

    let allows_others = allows(&[]);
    by_source.retain(|_, own| allows(own) != allows_others);
    Some(Callers { allows_others, exceptions: by_source.into_keys().collect() })
}

/// All intentions, by precedence, source and destination. The other lists have the same order.
pub fn intentions(state: &State) -> Vec<Intention> {
    ordered(unordered(state))
}

/// The intentions that match calls to a service.
pub fn intentions_to(state: &State, destination: &str) -> Vec<Intention> {
    ordered(unordered_to(state, destination))
}

/// The intentions that match calls by a service.
pub fn intentions_from(state: &State, source: &str) -> Vec<Intention> {
    ordered(unordered(state).filter(|intention| intention.matches_source(source)))
}

fn unordered(state: &State) -> impl Iterator<Item = Intention> {
    state.config_entries(EntryKind::ServiceIntentions).flat_map(Intention::all_of)
}

fn unordered_to<'a>(state: &'a State, destination: &'a str) -> impl Iterator<Item = Intention> {
    let names = [destination].into_iter().chain((destination != WILDCARD).then_some(WILDCARD));
    names.filter_map(|name| state.config_entry(EntryKind::ServiceIntentions, name)).flat_map(Intention::all_of)
}

fn ordered(intentions: impl Iterator<Item = Intention>) -> Vec<Intention> {
    let mut list: Vec<_> = intentions.collect();
    list.sort_by_cached_key(|row| (Reverse(row.precedence()), Key::new(&row.source.name), row.entry.id.name.key()));
    list
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;
    use lictor_registry::{
        command::{Command, MeshCommand},
        model::{EntryId, Index, MeshCa},
        state::StateWithKeys,
    };
    use proptest::{collection::btree_map, prelude::*, sample::select};
    use serde_json::json;

    use super::*;

    const NAMES: [&str; 5] = ["*", "web.api", "web-api", "db", "é"];

    fn state(allows: bool, entries: impl IntoIterator<Item = (&'static str, String)>) -> StateWithKeys {
        let ca = Box::new(MeshCa { default_policy: DefaultPolicy { allows, is_explicit: true }, ..MeshCa::default() });
        let entries = entries.into_iter().map(|(name, content)| {
            let id = EntryId::new(EntryKind::ServiceIntentions, name);
            MeshCommand::SetEntry { id, content: Some(content.into()), expected: None }
        });

        let mut state = StateWithKeys::default();
        for command in entries.chain([MeshCommand::SetCa { ca, key: None, expected: Index(0) }]) {
            state.apply(Index(state.index().0 + 1), Time(1), &Command::Mesh(command));
        }
        state
    }

    fn content(sources: &BTreeMap<&str, bool>) -> String {
        let row =
            |(name, allows): (&&str, &bool)| json!({"Name": name, "Action": if *allows { "allow" } else { "deny" }});
        json!({"Sources": Vec::from_iter(sources.iter().map(row))}).to_string()
    }

    proptest! {
        #[test]
        fn the_most_exact_intention_decides(
            allows_by_default: bool,
            rules in btree_map(select(&NAMES[..]), btree_map(select(&NAMES[..]), any::<bool>(), 1..4), 0..4),
        ) {
            let state = state(allows_by_default, rules.iter().map(|(name, sources)| (*name, content(sources))));
            for source in &NAMES[1..] {
                for destination in &NAMES[1..] {
                    let pairs = [(*source, *destination), ("*", destination), (source, "*"), ("*", "*")];
                    let expected = pairs.iter().find_map(|(from, to)| rules.get(to)?.get(from).copied());
                    let decision = decide(&state, &source.to_uppercase(), &destination.to_uppercase()).unwrap();
                    prop_assert_eq!(decision.is_allowed(), expected.unwrap_or(allows_by_default));

                    let Callers { allows_others, exceptions } = callers(&state, destination).unwrap();
                    prop_assert_eq!(allows_others != exceptions.contains(&Key::new(source)), decision.is_allowed());

                    // A client that takes the first match of a list decides alike.
                    let to = intentions_to(&state, destination).into_iter().find(|row| row.matches_source(source));
                    let is_to = |row: &Intention| ["*", destination].contains(&row.destination());
                    prop_assert_eq!(&to, &intentions_from(&state, source).into_iter().find(is_to));
                    prop_assert_eq!(to.map(|row| row.source.action == Action::Allow), expected);
                }
            }
        }
    }

    #[test]
    fn nothing_is_allowed_without_a_mesh_or_by_an_unreadable_entry() {
        assert_eq!(decide(&State::default(), "web", "db"), None);
        let state = state(true, [("db", r#"{"Sources": [{"Name": "web"}]}"#.to_owned())]);
        assert!(!decide(&state, "web", "db").unwrap().is_allowed());
    }
}
