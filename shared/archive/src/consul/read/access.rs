//! Tokens, policies, roles, auth methods and binding rules.

use std::sync::Arc;

use lictor_registry::{
    model::{
        AccessToken, AuthMethod, Bind, BindingRule, Capitals, Grants, Index, MANAGEMENT_POLICY, NodeIdentity, Policy,
        Role, Secret, ServiceIdentity, SubMillisecondNanos, TemplatedPolicy,
    },
    state::{AccessRow, Record},
};
use uuid::Uuid;

use super::{
    super::{
        fields::{Text, decode, index, is_local, texts},
        rows::access::{Link, MethodRow, NodeRow, PolicyRow, RoleRow, RuleRow, ServiceRow, TemplatedRow, TokenRow},
    },
    ConvertedRecords,
};

/// Returns the row of a token, or `None` for a legacy token with its own rules (before Consul 1.4), which Lictor does
/// not support.
pub fn token(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: TokenRow = decode(value)?;
    let is_supported =
        is_default_namespace(&row.namespace, &row.partition) && row.rules.0.is_empty() && !row.secret.0.is_empty();
    let Some(accessor) = row.accessor.id().filter(|_| is_supported) else { return Ok(None) };

    let mut grants =
        grants(row.policies, row.service_identities, row.node_identities, row.templated_policies, row.roles);
    if row.kind.0 == "management" && grants == Grants::default() {
        grants.policies.push(MANAGEMENT_POLICY);
    }

    let (created, created_ns) = row.create_time.0.unwrap_or_default();
    let expires = row.expiration_time.0;
    let token = AccessToken {
        accessor_capitals: Capitals::of(&row.accessor.0),
        invitee: None,
        description: row.description.0,
        grants,
        is_local: row.local,
        auth_method: row.auth_method.0,
        expires: expires.map(|(time, _)| time),
        created,
        beyond_ms: SubMillisecondNanos { created_ns, expires_ns: expires.map_or(0, |(_, nanoseconds)| nanoseconds) },
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
        ..AccessToken::new(accessor, Secret::new(row.secret.0))
    };
    access(AccessRow::Token(Arc::new(token)))
}

/// Returns the row of a policy.
pub fn policy(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: PolicyRow = decode(value)?;
    let Some(id) = row.id.id().filter(|_| is_default_namespace(&row.namespace, &row.partition)) else {
        return Ok(None);
    };
    access(AccessRow::Policy(Arc::new(Policy {
        id,
        name: row.name.0,
        description: row.description.0,
        rules: row.rules.0,
        datacenters: texts(row.datacenters),
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
    })))
}

/// Returns the row of a role.
pub fn role(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: RoleRow = decode(value)?;
    let Some(id) = row.id.id().filter(|_| is_default_namespace(&row.namespace, &row.partition)) else {
        return Ok(None);
    };
    access(AccessRow::Role(Arc::new(Role {
        id,
        name: row.name.0,
        description: row.description.0,
        grants: grants(row.policies, row.service_identities, row.node_identities, row.templated_policies, None),
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
    })))
}

/// Returns the row of an auth method, even if Lictor does not support logins with its type.
pub fn auth_method(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: MethodRow = decode(value)?;
    if !is_default_namespace(&row.namespace, &row.partition) {
        return Ok(None);
    }
    access(AccessRow::AuthMethod(Arc::new(AuthMethod {
        name: row.name.0,
        kind: row.kind.0,
        display_name: row.display_name.0,
        description: row.description.0,
        max_token_ttl_ns: row.max_token_ttl.try_into().unwrap_or_default(),
        makes_global_tokens: row.token_locality.0 == "global",
        names_locality: !row.token_locality.0.is_empty(),
        config: row.config.to_string().into(),
        primary_create_index: Index(0),
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
    })))
}

/// Returns the row of a binding rule, or `None` if its bind type is unknown here.
pub fn binding_rule(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: RuleRow = decode(value)?;
    let bind = Bind::parse(&row.bind_type.0);
    let Some((id, bind)) = row.id.id().zip(bind).filter(|_| is_default_namespace(&row.namespace, &row.partition))
    else {
        return Ok(None);
    };
    access(AccessRow::BindingRule(Arc::new(BindingRule {
        id,
        description: row.description.0,
        auth_method: row.auth_method.0,
        selector: row.selector.0,
        bind,
        bind_name: row.bind_name.0,
        template_variable: row.bind_vars.map_or_default(|variables| variables.name.0),
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
    })))
}

fn access(row: AccessRow) -> ConvertedRecords {
    Ok(Some(vec![Record::Access(row)]))
}

fn is_default_namespace(namespace: &Text, partition: &Text) -> bool {
    is_local(namespace, partition, &Text::default())
}

fn grants(
    policies: Option<Vec<Link>>,
    services: Option<Vec<ServiceRow>>,
    nodes: Option<Vec<NodeRow>>,
    templated: Option<Vec<TemplatedRow>>,
    roles: Option<Vec<Link>>,
) -> Grants {
    let ids = |links: Option<Vec<Link>>| -> Vec<Uuid> {
        links.into_iter().flatten().filter_map(|link| link.id.id()).collect()
    };
    let service =
        |row: ServiceRow| ServiceIdentity { service: row.service_name.0, datacenters: texts(row.datacenters) };
    let node = |row: NodeRow| NodeIdentity { node: row.node_name.0, datacenter: row.datacenter.0 };
    let template = |row: TemplatedRow| TemplatedPolicy {
        template: row.template_name.0,
        name: row.template_variables.unwrap_or_default().name.0,
        datacenters: texts(row.datacenters),
    };
    Grants {
        policies: ids(policies),
        roles: ids(roles),
        services: services.into_iter().flatten().map(service).collect(),
        nodes: nodes.into_iter().flatten().map(node).collect(),
        templated: templated.into_iter().flatten().map(template).collect(),
    }
}
