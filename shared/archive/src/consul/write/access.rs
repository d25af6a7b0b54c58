//! Tokens, policies, roles, auth methods and binding rules.

use std::io::{self, Write};

use lictor_registry::{
    model::{ANONYMOUS, ANONYMOUS_SECRET, AccessToken, AuthMethod, BindingRule, Grants, Policy, Role},
    state::State,
};
use uuid::Uuid;

use super::{
    super::{
        fields::{Moment, Text, list},
        kinds,
        rows::access::{
            Link, MethodRow, NodeRow, PolicyRow, RoleRow, RuleRow, ServiceRow, TemplatedRow, TokenRow, VariablesRow,
        },
    },
    Output,
};

pub fn write(output: &mut Output<impl Write>, state: &State) -> io::Result<()> {
    for token in state.access_tokens() {
        if let Some(secret) = secret(token) {
            output.record(kinds::TOKEN, &token_row(token, secret, state))?;
        }
    }
    for policy in state.access_policies() {
        output.record(kinds::POLICY, &policy_row(policy))?;
    }
    for role in state.access_roles() {
        output.record(kinds::ROLE, &role_row(role, state))?;
    }
    for rule in state.binding_rules() {
        output.record(kinds::BINDING_RULE, &rule_row(rule))?;
    }
    for method in state.auth_methods() {
        output.record(kinds::AUTH_METHOD, &method_row(method))?;
    }
    Ok(())
}

/// The secret of a token, if known. That of the anonymous token is a constant, so a restore cannot lose it.
pub fn secret(token: &AccessToken) -> Option<&str> {
    token.secret.text().or((token.accessor == ANONYMOUS).then_some(ANONYMOUS_SECRET))
}

fn token_row(token: &AccessToken, secret: &str, state: &State) -> TokenRow {
    let roles = token.grants.roles.iter().filter_map(|id| state.access_role(*id));
    let roles = roles.map(|role| Link { id: role.id.into(), name: Text(role.name.clone()) }).collect();
    let GrantRows { policies, services, nodes, templated } = GrantRows::new(&token.grants, state);
    TokenRow {
        accessor: token.accessor_capitals.spell(token.accessor).as_str().into(),
        secret: secret.into(),
        description: Text(token.description.clone()),
        policies,
        roles: Some(roles),
        service_identities: services,
        node_identities: nodes,
        templated_policies: templated,
        local: token.is_local,
        auth_method: Text(token.auth_method.clone()),
        expiration_time: Moment(token.expires.map(|time| (time, token.beyond_ms.expires_ns))),
        create_time: Moment(Some((token.created, token.beyond_ms.created_ns)).filter(|(time, _)| time.0 > 0)),
        create_index: token.create_index.0,
        modify_index: token.modify_index.0,
        ..TokenRow::default()
    }
}

/// The common fields of tokens and roles.
struct GrantRows {
    policies: Option<Vec<Link>>,
    services: Option<Vec<ServiceRow>>,
    nodes: Option<Vec<NodeRow>>,
    templated: Option<Vec<TemplatedRow>>,
}

impl GrantRows {
    /// Omits deleted policies, because Consul rejects links to them.
    fn new(grants: &Grants, state: &State) -> Self {
        let policy = |id: &Uuid| {
            let policy = state.access_policy(*id)?;
            Some(Link { id: policy.id.into(), name: Text(policy.name.clone()) })
        };
        let services = grants.services.iter().map(|service| ServiceRow {
            service_name: Text(service.service.clone()),
            datacenters: list(&service.datacenters, false),
        });
        let nodes = grants
            .nodes
            .iter()
            .map(|node| NodeRow { node_name: Text(node.node.clone()), datacenter: Text(node.datacenter.clone()) });
        let templated = grants.templated.iter().map(|policy| TemplatedRow {
            template_name: Text(policy.template.clone()),
            template_variables: (!policy.name.is_empty()).then(|| VariablesRow { name: Text(policy.name.clone()) }),
            datacenters: list(&policy.datacenters, false),
        });
        Self {
            policies: Some(grants.policies.iter().filter_map(policy).collect()),
            services: (!grants.services.is_empty()).then(|| services.collect()),
            nodes: (!grants.nodes.is_empty()).then(|| nodes.collect()),
            templated: (!grants.templated.is_empty()).then(|| templated.collect()),
        }
    }
}

fn policy_row(policy: &Policy) -> PolicyRow {
    PolicyRow {
        id: policy.id.into(),
        name: Text(policy.name.clone()),
        description: Text(policy.description.clone()),
        rules: Text(policy.rules.clone()),
        datacenters: list(&policy.datacenters, false),
        create_index: policy.create_index.0,
        modify_index: policy.modify_index.0,
        ..PolicyRow::default()
    }
}

fn role_row(role: &Role, state: &State) -> RoleRow {
    let GrantRows { policies, services, nodes, templated } = GrantRows::new(&role.grants, state);
    RoleRow {
        id: role.id.into(),
        name: Text(role.name.clone()),
        description: Text(role.description.clone()),
        policies,
        service_identities: services,
        node_identities: nodes,
        templated_policies: templated,
        create_index: role.create_index.0,
        modify_index: role.modify_index.0,
        ..RoleRow::default()
    }
}

fn rule_row(rule: &BindingRule) -> RuleRow {
    RuleRow {
        id: rule.id.into(),
        description: Text(rule.description.clone()),
        auth_method: Text(rule.auth_method.clone()),
        selector: Text(rule.selector.clone()),
        bind_type: rule.bind.name().into(),
        bind_name: Text(rule.bind_name.clone()),
        bind_vars: (!rule.template_variable.is_empty())
            .then(|| VariablesRow { name: Text(rule.template_variable.clone()) }),
        create_index: rule.create_index.0,
        modify_index: rule.modify_index.0,
        ..RuleRow::default()
    }
}

fn method_row(method: &AuthMethod) -> MethodRow {
    MethodRow {
        name: Text(method.name.clone()),
        kind: Text(method.kind.clone()),
        display_name: Text(method.display_name.clone()),
        description: Text(method.description.clone()),
        max_token_ttl: method.max_token_ttl_ns.try_into().unwrap_or(i64::MAX),
        token_locality: method.token_locality().unwrap_or_default().into(),
        config: serde_json::from_str(&method.config).unwrap_or_default(),
        create_index: method.create_index.0,
        modify_index: method.modify_index.0,
        ..MethodRow::default()
    }
}
