//! Finds the tokens that Lictor has issued to itself: those of hosts, invitations, and the servers' token for DNS.
//!
//! They have no use in Consul, whose older releases refuse their permissions.

use std::collections::HashSet;

use lictor_api_client::query::Query;
use lictor_registry::{model::INITIAL_DNS_DESCRIPTION, state::describes_membership};
use serde_json::{Map, Value};

use crate::{item::text, registry::Registry};

/// Returns their accessor IDs. `tokens` are all of Lictor's tokens.
pub(super) async fn accessors(lictor: &Registry, tokens: &[Map<String, Value>]) -> anyhow::Result<HashSet<String>> {
    let hosts: Vec<Value> = lictor.rows(Query::new("/v1/lictor/hosts")).await?;
    let invitations: Vec<Value> = lictor.rows(Query::new("/v1/lictor/invitations")).await?;

    let of_hosts = hosts.iter().filter_map(|host| host["Tokens"].as_array()).flatten();
    let mut accessors: Vec<&str> = of_hosts.filter_map(|token| token["AccessorID"].as_str()).collect();
    accessors.extend(invitations.iter().filter_map(|invitation| invitation["ID"].as_str()));

    // A host may have ended since the tokens were read.
    for token in tokens {
        let description = text(token, "Description");
        if description == INITIAL_DNS_DESCRIPTION || describes_membership(description) {
            accessors.push(text(token, "AccessorID"));
        }
    }
    Ok(accessors.into_iter().map(str::to_owned).collect())
}
