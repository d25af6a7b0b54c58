//! Keeps a marked copy of the table of instances. A change of the state costs only its own instances, and the others keep
//! their allocation, by which caches recognize them.

use std::{collections::HashSet, sync::Arc};

use imbl::{OrdMap, ordmap::DiffItem};

use super::{Hint, Hints};
use crate::{
    model::Key,
    state::{ChangedTopics, Instance, State, Topic},
};

/// Service name, node and service ID.
type InstanceKey = (Key, Key, Key);

/// The numbers of instances with a hint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HintCounts {
    pub doubted: usize,
    pub reachable: usize,
    /// Those whose only hint is [`Hint::Role`].
    pub other_roles: usize,
}

impl HintCounts {
    fn of(&mut self, hint: Hint) -> &mut usize {
        match hint {
            Hint::HostGone | Hint::Reported => &mut self.doubted,
            Hint::Reachable => &mut self.reachable,
            Hint::Role => &mut self.other_roles,
        }
    }
}

/// The hints of a view, and their effect. Without hints, it holds no rows.
#[derive(Default)]
pub(crate) struct Marks {
    hints: Hints,
    /// The instances of the last state.
    plain: OrdMap<InstanceKey, Arc<Instance>>,
    /// The same instances with their marks.
    marked: OrdMap<InstanceKey, Arc<Instance>>,
    counts: HintCounts,
}

impl Marks {
    pub fn hints(&self) -> &Hints {
        &self.hints
    }

    pub fn counts(&self) -> HintCounts {
        self.counts
    }

    /// Whether no instance has a mark.
    pub fn is_empty(&self) -> bool {
        self.counts == HintCounts::default()
    }

    /// Replaces the hints, and returns the topics that change. `visible` is the view's current state.
    pub fn set_hints(&mut self, hints: Hints, visible: &State) -> ChangedTopics {
        if hints == self.hints {
            return ChangedTopics::default();
        }
        if !self.hints.concerns_hosts() {
            self.plain = visible.instances.clone();
            self.marked = visible.instances.clone();
        }

        let former = std::mem::replace(&mut self.hints, hints);
        let is_changed = |node: &&Key| {
            former.outage_end != self.hints.outage_end
                || former.caught_up != self.hints.caught_up
                || former.hosts.get(*node) != self.hints.hosts.get(*node)
                || former.roles.get(*node) != self.hints.roles.get(*node)
        };
        let nodes = [&former, &self.hints].into_iter().flat_map(|hints| hints.hosts.keys().chain(hints.roles.keys()));
        let nodes: HashSet<Key> = nodes.filter(is_changed).cloned().collect();

        // A partial state has no index by node.
        let mut touched = ChangedTopics::default();
        for (key, plain) in self.plain.clone().iter().filter(|((_, node, _), _)| nodes.contains(node)) {
            let instance = self.mark(plain);
            if self.marked.get(key).is_some_and(|shown| *shown != instance) {
                touched.insert(Topic::Service(key.0.clone()));
                touched.extend(instance.service.proxied().map(Topic::Proxies));
                if self.put(key, Some(instance)) {
                    touched.insert(Topic::Services);
                }
            }
        }

        if !self.hints.concerns_hosts() {
            *self = Self { hints: std::mem::take(&mut self.hints), ..Self::default() };
        }
        touched
    }

    /// Marks the instances in which the next state differs from the last one. Returns whether that has changed tags which
    /// are not those of the rows.
    pub fn follow(&mut self, state: &State) -> bool {
        if !self.hints.concerns_hosts() {
            return false;
        }
        let former = std::mem::replace(&mut self.plain, state.instances.clone());
        let mut has_other_tags = false;
        for difference in former.diff(&state.instances) {
            has_other_tags |= match difference {
                DiffItem::Add(key, plain) | DiffItem::Update { new: (key, plain), .. } => {
                    self.put(key, Some(self.mark(plain)))
                }
                DiffItem::Remove(key, _) => self.put(key, None),
            };
        }
        has_other_tags
    }

    /// Puts the marks into the last state of [`Marks::follow`].
    pub fn show_in(&self, state: &mut State) {
        if !self.is_empty() {
            state.instances = self.marked.clone();
        }
    }

    fn mark(&self, plain: &Arc<Instance>) -> Arc<Instance> {
        self.hints.mark(plain).map_or_else(|| plain.clone(), Arc::new)
    }

    /// Returns whether the instance's tags have changed, and it has or had a mark.
    fn put(&mut self, key: &InstanceKey, instance: Option<Arc<Instance>>) -> bool {
        if let Some(hint) = instance.as_ref().and_then(|instance| instance.hint) {
            *self.counts.of(hint) += 1;
        }
        let former = match instance.clone() {
            Some(instance) => self.marked.insert(key.clone(), instance),
            None => self.marked.remove(key),
        };
        if let Some(hint) = former.as_ref().and_then(|instance| instance.hint) {
            *self.counts.of(hint) -= 1;
        }

        let Some((former, instance)) = former.zip(instance) else { return false };
        former.hint.or(instance.hint).is_some() && former.service.tags != instance.service.tags
    }
}
