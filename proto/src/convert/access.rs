//! Tokens, policies, roles, auth methods and their writes.

use std::sync::Arc;

use lictor_base::time::Time;
use lictor_registry::{
    command::{AccessCommand, Named, Presence},
    model::{
        AccessToken, AuthMethod, Bind, BindingRule, Capitals, Grants, Index, Invitee, NodeIdentity, Policy, Role,
        Secret, SecretDigest, ServiceIdentity, SubMillisecondNanos, TemplatedPolicy,
    },
    state::AccessRow,
};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    DecodeError,
    ids::{decode_id, encode_id},
    model::strings,
    required,
};
use crate::internal::{self, access_command, access_row};

fn decode_ids(encoded: &[bytes::Bytes], field: &'static str) -> Result<Vec<Uuid>, DecodeError> {
    encoded.iter().map(|one| decode_id(one, field)).collect()
}

fn names(texts: Vec<String>) -> Vec<SmolStr> {
    texts.into_iter().map(Into::into).collect()
}

impl From<&Grants> for internal::Grants {
    fn from(grants: &Grants) -> Self {
        let service = |identity: &ServiceIdentity| internal::ServiceIdentity {
            service: identity.service.to_string(),
            datacenters: strings(&identity.datacenters),
        };
        let node = |identity: &NodeIdentity| internal::NodeIdentity {
            node: identity.node.to_string(),
            datacenter: identity.datacenter.to_string(),
        };
        let templated = |policy: &TemplatedPolicy| internal::TemplatedPolicy {
            template: policy.template.to_string(),
            name: policy.name.to_string(),
            datacenters: strings(&policy.datacenters),
        };
        Self {
            policies: grants.policies.iter().map(|policy| encode_id(*policy)).collect(),
            roles: grants.roles.iter().map(|role| encode_id(*role)).collect(),
            services: grants.services.iter().map(service).collect(),
            nodes: grants.nodes.iter().map(node).collect(),
            templated: grants.templated.iter().map(templated).collect(),
        }
    }
}

impl TryFrom<internal::Grants> for Grants {
    type Error = DecodeError;

    fn try_from(grants: internal::Grants) -> Result<Self, DecodeError> {
        let service = |identity: internal::ServiceIdentity| ServiceIdentity {
            service: identity.service.into(),
            datacenters: names(identity.datacenters),
        };
        let node = |identity: internal::NodeIdentity| NodeIdentity {
            node: identity.node.into(),
            datacenter: identity.datacenter.into(),
        };
        let templated = |policy: internal::TemplatedPolicy| TemplatedPolicy {
            template: policy.template.into(),
            name: policy.name.into(),
            datacenters: names(policy.datacenters),
        };
        Ok(Self {
            policies: decode_ids(&grants.policies, "Grants.policies")?,
            roles: decode_ids(&grants.roles, "Grants.roles")?,
            services: grants.services.into_iter().map(service).collect(),
            nodes: grants.nodes.into_iter().map(node).collect(),
            templated: grants.templated.into_iter().map(templated).collect(),
        })
    }
}

impl From<&AccessToken> for internal::AccessToken {
    fn from(token: &AccessToken) -> Self {
        let secret = token.secret.text();
        Self {
            accessor: encode_id(token.accessor),
            accessor_capitals: token.accessor_capitals.0,
            secret: secret.unwrap_or_default().into(),
            secret_digest: match secret {
                Some(_) => bytes::Bytes::new(),
                None => token.secret.digest().0.to_vec().into(),
            },
            description: token.description.to_string(),
            grants: Some((&token.grants).into()),
            local: token.is_local,
            auth_method: token.auth_method.to_string(),
            invitee: token.invitee.as_ref().map(|invitee| invitee.node().map_or_default(ToString::to_string)),
            expires_ms: token.expires.map(|time| time.0),
            created_ms: token.created.0,
            created_ns: token.beyond_ms.created_ns,
            expires_ns: token.beyond_ms.expires_ns,
            create_index: token.create_index.0,
            modify_index: token.modify_index.0,
        }
    }
}

impl TryFrom<internal::AccessToken> for AccessToken {
    type Error = DecodeError;

    fn try_from(token: internal::AccessToken) -> Result<Self, DecodeError> {
        let digest = || {
            let missing = |_| DecodeError::Missing { field: "AccessToken.secret" };
            <[u8; 32]>::try_from(&token.secret_digest[..]).map(SecretDigest).map_err(missing)
        };
        let secret =
            if token.secret.is_empty() { Secret::digested(digest()?) } else { Secret::new(token.secret.as_str()) };
        Ok(Self {
            accessor: decode_id(&token.accessor, "AccessToken.accessor")?,
            accessor_capitals: Capitals(token.accessor_capitals),
            secret,
            description: token.description.into(),
            invitee: token
                .invitee
                .map(|node| if node.is_empty() { Invitee::AnyNewNode } else { Invitee::Node(node.into()) }),
            grants: token.grants.unwrap_or_default().try_into()?,
            is_local: token.local,
            auth_method: token.auth_method.into(),
            expires: token.expires_ms.map(Time),
            created: Time(token.created_ms),
            beyond_ms: SubMillisecondNanos { created_ns: token.created_ns, expires_ns: token.expires_ns },
            create_index: Index(token.create_index),
            modify_index: Index(token.modify_index),
        })
    }
}

impl From<&Policy> for internal::AccessPolicy {
    fn from(policy: &Policy) -> Self {
        Self {
            id: encode_id(policy.id),
            name: policy.name.to_string(),
            description: policy.description.to_string(),
            rules: policy.rules.to_string(),
            datacenters: strings(&policy.datacenters),
            create_index: policy.create_index.0,
            modify_index: policy.modify_index.0,
        }
    }
}

impl TryFrom<internal::AccessPolicy> for Policy {
    type Error = DecodeError;

    fn try_from(policy: internal::AccessPolicy) -> Result<Self, DecodeError> {
        Ok(Self {
            id: decode_id(&policy.id, "AccessPolicy.id")?,
            name: policy.name.into(),
            description: policy.description.into(),
            rules: policy.rules.into(),
            datacenters: names(policy.datacenters),
            create_index: Index(policy.create_index),
            modify_index: Index(policy.modify_index),
        })
    }
}

impl From<&Role> for internal::AccessRole {
    fn from(role: &Role) -> Self {
        Self {
            id: encode_id(role.id),
            name: role.name.to_string(),
            description: role.description.to_string(),
            grants: Some((&role.grants).into()),
            create_index: role.create_index.0,
            modify_index: role.modify_index.0,
        }
    }
}

impl TryFrom<internal::AccessRole> for Role {
    type Error = DecodeError;

    fn try_from(role: internal::AccessRole) -> Result<Self, DecodeError> {
        Ok(Self {
            id: decode_id(&role.id, "AccessRole.id")?,
            name: role.name.into(),
            description: role.description.into(),
            grants: role.grants.unwrap_or_default().try_into()?,
            create_index: Index(role.create_index),
            modify_index: Index(role.modify_index),
        })
    }
}

impl From<&AuthMethod> for internal::AuthMethod {
    fn from(method: &AuthMethod) -> Self {
        Self {
            name: method.name.to_string(),
            kind: method.kind.to_string(),
            display_name: method.display_name.to_string(),
            description: method.description.to_string(),
            max_token_ttl_ns: method.max_token_ttl_ns,
            makes_global_tokens: method.makes_global_tokens,
            names_locality: method.names_locality,
            config: method.config.to_string(),
            primary_create_index: method.primary_create_index.0,
            create_index: method.create_index.0,
            modify_index: method.modify_index.0,
        }
    }
}

impl From<internal::AuthMethod> for AuthMethod {
    fn from(method: internal::AuthMethod) -> Self {
        Self {
            name: method.name.into(),
            kind: method.kind.into(),
            display_name: method.display_name.into(),
            description: method.description.into(),
            max_token_ttl_ns: method.max_token_ttl_ns,
            makes_global_tokens: method.makes_global_tokens,
            names_locality: method.names_locality,
            config: method.config.into(),
            primary_create_index: Index(method.primary_create_index),
            create_index: Index(method.create_index),
            modify_index: Index(method.modify_index),
        }
    }
}

impl From<&BindingRule> for internal::BindingRule {
    fn from(rule: &BindingRule) -> Self {
        let name = rule.bind_name.to_string();
        let none = String::new;
        // A server without support for policy rules sees a role rule without a name, and rejects the login.
        let (bind, [bind_name, policy_name, template]) = match rule.bind {
            Bind::Service => (internal::Bind::Service, [name, none(), none()]),
            Bind::Node => (internal::Bind::Node, [name, none(), none()]),
            Bind::Role => (internal::Bind::Role, [name, none(), none()]),
            Bind::Policy => (internal::Bind::Role, [none(), name, none()]),
            Bind::TemplatedPolicy => (internal::Bind::Role, [none(), none(), name]),
        };
        Self {
            id: encode_id(rule.id),
            description: rule.description.to_string(),
            auth_method: rule.auth_method.to_string(),
            selector: rule.selector.to_string(),
            bind: bind.into(),
            bind_name,
            create_index: rule.create_index.0,
            modify_index: rule.modify_index.0,
            policy_name,
            template,
            template_variable: rule.template_variable.to_string(),
        }
    }
}

impl TryFrom<internal::BindingRule> for BindingRule {
    type Error = DecodeError;

    fn try_from(rule: internal::BindingRule) -> Result<Self, DecodeError> {
        let (bind, name) = match rule.bind() {
            _ if !rule.policy_name.is_empty() => (Bind::Policy, rule.policy_name),
            _ if !rule.template.is_empty() => (Bind::TemplatedPolicy, rule.template),
            internal::Bind::Service => (Bind::Service, rule.bind_name),
            internal::Bind::Node => (Bind::Node, rule.bind_name),
            internal::Bind::Role => (Bind::Role, rule.bind_name),
            internal::Bind::Unspecified => return Err(DecodeError::Missing { field: "BindingRule.bind" }),
        };
        Ok(Self {
            id: decode_id(&rule.id, "BindingRule.id")?,
            description: rule.description.into(),
            auth_method: rule.auth_method.into(),
            selector: rule.selector.into(),
            bind,
            bind_name: name.into(),
            template_variable: rule.template_variable.into(),
            create_index: Index(rule.create_index),
            modify_index: Index(rule.modify_index),
        })
    }
}

impl From<&AccessRow> for internal::AccessRow {
    fn from(row: &AccessRow) -> Self {
        let row = match row {
            AccessRow::Token(token) => access_row::Row::Token((&**token).into()),
            AccessRow::TokenGone(accessor) => access_row::Row::TokenGone(encode_id(*accessor)),
            AccessRow::Policy(policy) => access_row::Row::Policy((&**policy).into()),
            AccessRow::PolicyGone(policy) => access_row::Row::PolicyGone(encode_id(*policy)),
            AccessRow::Role(role) => access_row::Row::Role((&**role).into()),
            AccessRow::RoleGone(role) => access_row::Row::RoleGone(encode_id(*role)),
            AccessRow::AuthMethod(method) => access_row::Row::AuthMethod((&**method).into()),
            AccessRow::AuthMethodGone(name) => access_row::Row::AuthMethodGone(name.to_string()),
            AccessRow::BindingRule(rule) => access_row::Row::BindingRule((&**rule).into()),
            AccessRow::BindingRuleGone(rule) => access_row::Row::BindingRuleGone(encode_id(*rule)),
            AccessRow::Bootstrapped(index) => access_row::Row::Bootstrapped(index.0),
            AccessRow::Servers(secret) => access_row::Row::Servers(secret.text().unwrap_or_default().into()),
        };
        Self { row: Some(row) }
    }
}

impl TryFrom<internal::AccessRow> for AccessRow {
    type Error = DecodeError;

    fn try_from(row: internal::AccessRow) -> Result<Self, DecodeError> {
        Ok(match required(row.row, "AccessRow.row")? {
            access_row::Row::Token(token) => Self::Token(Arc::new(token.try_into()?)),
            access_row::Row::TokenGone(accessor) => Self::TokenGone(decode_id(&accessor, "AccessRow.token_gone")?),
            access_row::Row::Policy(policy) => Self::Policy(Arc::new(policy.try_into()?)),
            access_row::Row::PolicyGone(policy) => Self::PolicyGone(decode_id(&policy, "AccessRow.policy_gone")?),
            access_row::Row::Role(role) => Self::Role(Arc::new(role.try_into()?)),
            access_row::Row::RoleGone(role) => Self::RoleGone(decode_id(&role, "AccessRow.role_gone")?),
            access_row::Row::AuthMethod(method) => Self::AuthMethod(Arc::new(method.into())),
            access_row::Row::AuthMethodGone(name) => Self::AuthMethodGone(name.into()),
            access_row::Row::BindingRule(rule) => Self::BindingRule(Arc::new(rule.try_into()?)),
            access_row::Row::BindingRuleGone(rule) => {
                Self::BindingRuleGone(decode_id(&rule, "AccessRow.binding_rule_gone")?)
            }
            access_row::Row::Bootstrapped(index) => Self::Bootstrapped(Index(index)),
            access_row::Row::Servers(secret) => Self::Servers(Secret::new(secret)),
        })
    }
}

fn rows(rows: Vec<internal::AccessRow>) -> Result<Vec<AccessRow>, DecodeError> {
    rows.into_iter().map(TryInto::try_into).collect()
}

impl From<&AccessCommand> for internal::AccessCommand {
    fn from(command: &AccessCommand) -> Self {
        let command = match command {
            AccessCommand::Initialise { management, accessor, servers } => {
                let management = management.as_ref().and_then(Secret::text).unwrap_or_default().into();
                let servers = servers.text().unwrap_or_default().into();
                let initialise = internal::InitialiseAccess { management, accessor: encode_id(*accessor), servers };
                access_command::Command::Initialise(initialise)
            }
            AccessCommand::Bootstrap { token, reset } => {
                let token = Some((&**token).into());
                let reset = reset.map(|index| index.0);
                access_command::Command::Bootstrap(internal::BootstrapAccess { token, reset })
            }
            AccessCommand::Put { row, named, presence } => access_command::Command::Put(internal::PutAccess {
                row: Some(row.into()),
                present: *presence == Presence::Present,
                policy_names: strings(&named.policies),
                role_names: strings(&named.roles),
            }),
            AccessCommand::Remove(rows) => {
                access_command::Command::Remove(internal::RemoveAccess { rows: rows.iter().map(Into::into).collect() })
            }
            AccessCommand::Forced(command) => return Self { forced: true, ..(&**command).into() },
            AccessCommand::Replicate(rows) => {
                let rows = rows.iter().map(Into::into).collect();
                access_command::Command::Replicate(internal::ReplicateAccess { rows })
            }
        };
        Self { command: Some(command), forced: false }
    }
}

impl TryFrom<internal::AccessCommand> for AccessCommand {
    type Error = DecodeError;

    fn try_from(command: internal::AccessCommand) -> Result<Self, DecodeError> {
        let decoded = match required(command.command, "AccessCommand.command")? {
            access_command::Command::Initialise(what) => Self::Initialise {
                management: (!what.management.is_empty()).then(|| Secret::new(what.management)),
                accessor: decode_id(&what.accessor, "InitialiseAccess.accessor")?,
                servers: Secret::new(what.servers),
            },
            access_command::Command::Bootstrap(what) => Self::Bootstrap {
                token: Box::new(required(what.token, "BootstrapAccess.token")?.try_into()?),
                reset: what.reset.map(Index),
            },
            access_command::Command::Put(what) => Self::Put {
                row: required(what.row, "PutAccess.row")?.try_into()?,
                named: Named { policies: names(what.policy_names), roles: names(what.role_names) },
                presence: if what.present { Presence::Present } else { Presence::Absent },
            },
            access_command::Command::Remove(what) => Self::Remove(rows(what.rows)?),
            access_command::Command::Replicate(what) => Self::Replicate(rows(what.rows)?),
        };
        Ok(if command.forced { Self::Forced(Box::new(decoded)) } else { decoded })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binding_rule_round_trip() {
        for bind in [Bind::Service, Bind::Node, Bind::Role, Bind::Policy, Bind::TemplatedPolicy] {
            let template_variable = if bind == Bind::TemplatedPolicy { "y".into() } else { SmolStr::default() };
            let rule = BindingRule { bind, bind_name: "x".into(), template_variable, ..BindingRule::default() };
            let encoded = internal::BindingRule::from(&rule);
            // Servers without support for policy rules see a role rule without a name and reject the login.
            let is_refused = encoded.bind() == internal::Bind::Role && encoded.bind_name.is_empty();
            assert_eq!(is_refused, matches!(bind, Bind::Policy | Bind::TemplatedPolicy));
            assert_eq!(BindingRule::try_from(encoded).unwrap(), rule);
        }
    }

    #[test]
    fn templated_policies_come_back() {
        let policy =
            TemplatedPolicy { template: "builtin/service".into(), name: "web".into(), datacenters: vec!["dc1".into()] };
        let grants = Grants { templated: vec![policy], ..Grants::default() };
        assert_eq!(Grants::try_from(internal::Grants::from(&grants)).unwrap(), grants);
    }
}
