//! Join targets with a cloud provider, such as `provider=aws tag_key=role tag_value=server`.
//!
//! Consul starts with an entry that its provider cannot use, and so does this agent: it logs a warning and ignores the
//! entry. Warnings contain no values, because these may be secrets.

use lictor_cloud_join::Source;

use crate::{host::Host, layer::Partial};

/// The entries with a provider that can be used.
pub fn sources(entries: &[String], host: Host) -> Vec<Source> {
    let entries = entries.iter().filter(|entry| Source::is_source(entry));
    entries.filter_map(|entry| Source::parse(entry, &host.variable).ok()).map(|(source, _)| source).collect()
}

/// Warnings about entries that are ignored, and about keys that have no effect.
pub fn warnings(given: &Partial, host: Host) -> impl Iterator<Item = String> {
    let once = [("start_join", &given.start_join), ("start_join_wan", &given.start_join_wan)];
    let once = once.into_iter().flat_map(|(setting, entries)| {
        let entries = entries.iter().filter(|entry| Source::is_source(entry));
        entries.map(move |_| format!("{setting}: an entry with provider= is ignored (move it to retry_join)"))
    });
    let retried = [
        ("retry_join", &given.retry_join),
        ("retry_join_wan", &given.retry_join_wan),
        ("auto_config.server_addresses", &given.enrollment_servers),
    ];
    let retried = retried.into_iter().flat_map(move |(setting, entries)| {
        let entries = entries.iter().filter(|entry| Source::is_source(entry));
        entries.flat_map(move |entry| match Source::parse(entry, &host.variable) {
            Ok((source, warnings)) => {
                warnings.into_iter().map(|warning| format!("{setting}: {source:?}: {warning}")).collect()
            }
            Err(error) => vec![format!("{setting}: {error}")],
        })
    });
    once.chain(retried)
}
