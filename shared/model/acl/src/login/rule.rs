//! Binding rules: which identities a rule matches, and which permissions it gives.
//!
//! A rule's selector is a `?filter=` expression over the fields of the identity, such as `value.NAME` and `list.NAME`.
//! As in Consul, it may refer to claims that the auth method does not map. Such a rule never matches until the auth
//! method maps them. If a matching rule gives an invalid name, the login fails, as in Consul, so that a client never
//! silently gets fewer permissions than intended.

use lictor_filter::{Expression, Filter, FilterError};
use lictor_registry::{
    model::{Bind, BindingRule, Grants, NodeIdentity, ServiceIdentity, TemplatedPolicy},
    state::State,
};
use smol_str::SmolStr;

use super::{
    Identity, LoginError, Method,
    interpolation::{InterpolationError, interpolate},
};
use crate::{TemplateError, check_template, is_node_identity_name, is_policy_name, is_service_identity_name};

/// Limit on the roles and identities of one token.
const MAX_GRANTS: usize = 256;
/// Length limit of a role's name in bytes.
const MAX_ROLE_NAME_BYTES: usize = 256;
/// Length limit of `BindName` in bytes, before rendering.
const MAX_TEMPLATE_BYTES: usize = 1024;

/// Why a rule is invalid. `Display` gives the message that clients see.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    #[error("Invalid Binding Rule: Selector: {0}")]
    Selector(FilterError),
    #[error("Invalid Binding Rule: BindName: {0}")]
    Name(String),
}

/// Why a rule gives no valid name to an identity.
#[derive(Debug, thiserror::Error)]
enum BindNameError {
    #[error("longer than {MAX_TEMPLATE_BYTES} bytes")]
    TooLong,
    #[error(transparent)]
    Interpolation(#[from] InterpolationError),
    #[error(transparent)]
    Template(#[from] TemplateError),
    #[error("the result {name:?} is not a valid name of a {what}")]
    Invalid { name: String, what: &'static str },
}

/// Validates a rule for this auth method, before it is written.
pub fn check_rule(rule: &BindingRule, method: &Method) -> Result<(), RuleError> {
    // The name must be valid at least for simple values.
    let sample = method.sample();
    Filter::parse(&rule.selector, sample.schema()).map_err(RuleError::Selector)?;
    match rule.bind {
        Bind::TemplatedPolicy => templated_policy(rule, &sample).map(drop),
        _ => bound_name(rule, &sample).map(drop),
    }
    .map_err(|error| RuleError::Name(error.to_string()))
}

/// Returns the permissions that the rules give to an identity in this datacenter.
///
/// # Errors
/// [`LoginError::NoRule`] if the rules give no permissions, or another error if a matching rule cannot be applied.
pub fn grants<'a>(
    identity: &Identity,
    rules: impl Iterator<Item = &'a BindingRule>,
    state: &State,
    datacenter: &str,
) -> Result<Grants, LoginError> {
    let mut grants = Grants::default();
    let row = identity.row();
    for rule in rules {
        if !selector(&rule.selector, identity).is_ok_and(|selector| selector.matches(&row)) {
            continue;
        }

        let invalid = |error: BindNameError| LoginError::Name { rule: rule.id, problem: error.to_string() };
        let name = || bound_name(rule, identity).map_err(invalid);
        match rule.bind {
            Bind::Service => add(&mut grants.services, ServiceIdentity { service: name()?, datacenters: Vec::new() }),
            Bind::Node => add(&mut grants.nodes, NodeIdentity { node: name()?, datacenter: datacenter.into() }),
            Bind::Role => {
                state.access_role_named(&name()?).into_iter().for_each(|role| add(&mut grants.roles, role.id))
            }
            Bind::Policy => {
                let policy = state.access_policy_named(&name()?);
                policy.into_iter().for_each(|policy| add(&mut grants.policies, policy.id));
            }
            Bind::TemplatedPolicy => {
                add(&mut grants.templated, templated_policy(rule, identity).map_err(invalid)?);
            }
        }

        let Grants { policies, roles, services, nodes, templated } = &grants;
        if policies.len() + roles.len() + services.len() + nodes.len() + templated.len() > MAX_GRANTS {
            return Err(LoginError::TooMany(MAX_GRANTS));
        }
    }
    if grants == Grants::default() { Err(LoginError::NoRule) } else { Ok(grants) }
}

fn add<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

/// Parses a selector and checks that the auth method provides all its fields.
pub(super) fn selector(text: &str, identity: &Identity) -> Result<Filter, FilterError> {
    if text.is_empty() {
        return Filter::parse(text, identity.schema());
    }
    let expression: Expression = text.parse()?;
    let filter = Filter::of(&expression, identity.schema())?;
    check_selectors(&expression, identity)?;
    Ok(filter)
}

fn check_selectors(expression: &Expression, identity: &Identity) -> Result<(), FilterError> {
    match expression {
        Expression::Or(operands) | Expression::And(operands) => {
            operands.iter().try_for_each(|operand| check_selectors(operand, identity))
        }
        Expression::Not(operand) => check_selectors(operand, identity),
        Expression::Match(comparison) if identity.has(&comparison.selector) => Ok(()),
        Expression::Match(comparison) => Err(FilterError::Selector { selector: comparison.selector.dotted() }),
    }
}

/// Renders the templated policy that a rule gives to an identity.
fn templated_policy(rule: &BindingRule, identity: &Identity) -> Result<TemplatedPolicy, BindNameError> {
    let name = render(&rule.template_variable, rule.bind, identity)?;
    let policy = TemplatedPolicy { template: rule.bind_name.clone(), name: name.into(), datacenters: Vec::new() };
    check_template(&policy)?;
    Ok(policy)
}

/// Replaces the placeholders in a name. Values are converted to lower case unless it names a role or policy,
/// because all other names are lower case.
fn render(template: &str, bind: Bind, identity: &Identity) -> Result<String, BindNameError> {
    if template.len() > MAX_TEMPLATE_BYTES {
        return Err(BindNameError::TooLong);
    }
    let value = |variable: &str| {
        let value = identity.variable(variable)?;
        Some(if matches!(bind, Bind::Role | Bind::Policy) { value.to_owned() } else { value.to_ascii_lowercase() })
    };
    Ok(interpolate(template, value, identity.unknown_variable())?)
}

/// Renders the name that a rule gives to an identity.
fn bound_name(rule: &BindingRule, identity: &Identity) -> Result<SmolStr, BindNameError> {
    let name = render(&rule.bind_name, rule.bind, identity)?;
    let (is_name, what) = match rule.bind {
        Bind::Service => (is_service_identity_name(&name), "service"),
        Bind::Node => (is_node_identity_name(&name), "node"),
        Bind::Role => (is_role_name(&name), "role"),
        Bind::Policy | Bind::TemplatedPolicy => (is_policy_name(&name), "policy"),
    };
    if is_name {
        return Ok(name.into());
    }
    Err(BindNameError::Invalid { name: name.chars().take(64).collect(), what })
}

fn is_role_name(name: &str) -> bool {
    (1..=MAX_ROLE_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}
