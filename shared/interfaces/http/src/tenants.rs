//! Refuses requests for a part of a registry that Lictor does not have: another namespace or partition, a peer, a sameness group
//! or a network segment. They would read or change the data of this cluster. `Fields::finish` does the same for bodies.

use http::{HeaderMap, Method};
use lictor_base::{
    hcl,
    query::Query,
    tenancy::{self, OtherTenant},
};
use lictor_registry::fields::fold;

use crate::Failure;

/// Checks the parameters. Only a read may ask for all namespaces or partitions.
pub(crate) fn check_query(method: &Method, query: &Query) -> Result<(), Failure> {
    for (name, value) in query.pairs().filter(|(_, value)| !value.is_empty()) {
        let (noun, feature) = match name {
            "ns" | "namespace" | "partition" | "ap" => {
                let invalid = |other| Failure::BadRequest(format!("Invalid query parameter: {other}"));
                check_name(method, &format!("{name:?}"), value).map_err(invalid)?;
                continue;
            }
            "peer" => ("peer", "peering"),
            "sameness-group" => ("sameness group", "peering"),
            "segment" if value != "_all" => ("segment", "network segmentation"),
            _ => continue,
        };
        return Err(Failure::BadRequest(format!("Unknown {noun} {value:?}: {feature} is not supported; omit ?{name}")));
    }
    Ok(())
}

/// Checks the headers. It runs before cached responses too, where a scan is cheaper than two lookups.
pub(crate) fn check_headers(headers: &HeaderMap) -> Result<(), Failure> {
    for (name, value) in headers {
        if tenancy::HEADERS.contains(&name.as_str()) {
            let invalid = |other| Failure::BadRequest(format!("Invalid header: {other}"));
            tenancy::require_default_or_all(name.as_str(), &String::from_utf8_lossy(value.as_bytes()))
                .map_err(invalid)?;
        }
    }
    Ok(())
}

fn check_name(method: &Method, origin: &str, name: &str) -> Result<(), OtherTenant> {
    if method.is_safe() {
        tenancy::require_default_or_all(origin, name)
    } else {
        tenancy::require_default(origin, name)
    }
}

/// Refuses the rules of a new policy that has blocks for namespaces or partitions. Stored policies are read without these blocks,
/// so a denial in one would be lost.
pub(crate) fn check_rules(rules: &str) -> Result<(), Failure> {
    let blocks = hcl::parse_with_repeats(rules).or_else(|_| hcl::parse_leniently(rules)).unwrap_or_default();
    let is_tenant = |key: &&String| matches!(fold(key).trim_suffix("prefix"), "namespace" | "partition");
    match blocks.keys().find(is_tenant) {
        Some(key) => Err(Failure::BadRequest(format!(
            "Invalid ACL rules: namespaces and partitions are not supported, so the rules within {key} would have no effect \
             (move them out of that block, or remove it)"
        ))),
        None => Ok(()),
    }
}
