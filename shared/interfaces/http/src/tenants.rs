//! Refuses requests for a part of a registry that Lictor does not have: another namespace or partition, a peer, a sameness group
//! or a network segment. They would read or change the data of this cluster. `Fields::finish` does the same for bodies.

use http::{HeaderMap, Method};
use lictor_base::{
    query::Query,
    tenancy::{self, OtherTenant},
};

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
