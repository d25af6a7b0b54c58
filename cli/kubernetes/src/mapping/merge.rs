//! Combines the instances of Services that have the same name and share an address.
//!
//! Those with the same address and port become one instance, so that the pod gets no more traffic than others. It is healthy if it is
//! ready in any Service, and has only what those Services give it: a tag never leads to a pod that is not ready for it.

use std::collections::{BTreeMap, BTreeSet};

use lictor_registry::command::sizes::{PAIRS, PORTS};

use super::{
    instances::{self, Instance, Instances},
    rows::NamedPort,
    template::Template,
};

/// An instance as one Service wants it.
struct Member<'a> {
    template: &'a Template,
    instance: Instance,
}

#[derive(Default)]
pub struct Merged {
    pub instances: Instances,
    /// A message for each value that an instance cannot have.
    pub conflicts: BTreeSet<String>,
}

/// Takes the instances of each Service with one name.
pub fn merge<'a>(services: impl Iterator<Item = (&'a Template, Instances)>) -> Merged {
    let mut by_id: BTreeMap<String, Vec<Member<'_>>> = BTreeMap::new();
    for (template, instances) in services {
        for (id, instance) in instances {
            by_id.entry(id).or_default().push(Member { template, instance });
        }
    }

    let mut merged = Merged::default();
    for mut members in by_id.into_values() {
        // The first member keeps the ID. Readiness is no part of this order, so it changes no ID.
        members.sort_by(|a, b| (&a.instance.check_id, &a.instance.row).cmp(&(&b.instance.check_id, &b.instance.row)));
        let mut is_first = true;
        while let Some(Member { instance: Instance { row, .. }, .. }) = members.first() {
            let target = (row.address.clone(), row.port);
            let same_target = members.extract_if(.., |Member { instance: Instance { row, .. }, .. }| {
                row.address == target.0 && row.port == target.1
            });
            if let Some(Member { template, mut instance }) = combine(same_target.collect(), &mut merged.conflicts) {
                if !is_first {
                    instances::rename_as_further(&mut instance, template);
                }
                merged.instances.insert(instance.row.id.clone(), instance);
            }
            is_first = false;
        }
    }
    merged
}

/// Of two different values, that of the earlier member counts.
fn combine<'a>(members: Vec<Member<'a>>, conflicts: &mut BTreeSet<String>) -> Option<Member<'a>> {
    let best = members.iter().map(|member| member.instance.status).min()?;
    let mut members = members.into_iter().filter(|member| member.instance.status == best);
    let mut first = members.next()?;

    let mut weight = first.template.weight;
    for other in members {
        let mut lost = absorb(&mut first.instance, &other);
        match (weight, other.template.weight) {
            (None, given) => weight = given,
            (Some(kept), Some(given)) if kept != given => lost.push("the weight".into()),
            (Some(_), _) => {}
        }

        if !lost.is_empty() {
            conflicts.insert(format!(
                "Service {}: instances that it shares with {} do not get {} (give both the same values, or different names)",
                other.template.source,
                first.template.source,
                lost.join(", "),
            ));
        }
    }
    if let Some(weight) = weight {
        first.instance.row.weights.passing = weight;
    }
    Some(first)
}

/// Adds the tags, metadata and ports of a member. Returns those that differ or have no room.
fn absorb(Instance { row, .. }: &mut Instance, other: &Member<'_>) -> Vec<String> {
    let mut lost = Vec::new();
    for tag in &other.instance.row.tags {
        if !row.tags.contains(tag) {
            row.tags.push(tag.clone());
        }
    }

    for (key, value) in &other.instance.row.meta {
        if row.meta.len() < PAIRS {
            row.meta.entry(key.clone()).or_insert_with(|| value.clone());
        }
        // The other keys describe the origin, which always differs.
        if row.meta.get(key) != Some(value) && other.template.annotated_keys.contains(key) {
            lost.push(format!("the metadata {key:?}"));
        }
    }

    for port in &other.instance.row.ports {
        match row.ports.iter().find(|own| own.name == port.name) {
            Some(own) if own.port == port.port => {}
            None if row.ports.len() < PORTS => {
                let default = port.default && !row.ports.iter().any(|own| own.default);
                row.ports.push(NamedPort { default, ..port.clone() });
            }
            Some(_) | None => lost.push(format!("the port {:?}", port.name)),
        }
    }
    lost
}
