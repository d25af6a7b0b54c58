//! Templated policies: predefined rules with a placeholder for a name. Their names and permissions are
//! Consul's ("ACL templated policies"), except for `builtin/agentless`.

use lictor_registry::model::{Grants, Policy, TemplatedPolicy};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{Level, Resource, Rules, identity};

#[derive(Debug)]
pub struct Template {
    pub name: &'static str,
    /// Whether it has the variable `Name`.
    pub has_name: bool,
    pub description: &'static str,
    /// The last byte of its ID.
    number: u8,
}

const fn template(name: &'static str, number: u8, has_name: bool, description: &'static str) -> Template {
    Template { name, has_name, description, number }
}

pub const TEMPLATES: [Template; 8] = [
    template("builtin/agentless", 0xff, false, "Runs the checks of nodes without an agent."),
    template("builtin/api-gateway", 8, true, "Registers the gateway with this name, and finds services."),
    template("builtin/dns", 5, false, "Answers DNS: reads all nodes, services and prepared queries."),
    template("builtin/node", 4, true, "Registers the node with this name, and finds services."),
    template("builtin/nomad-client", 9, false, "What a client of Nomad needs: registers any service, and reads keys."),
    template(
        "builtin/nomad-server",
        6,
        false,
        "What a server of Nomad needs: registers any service, and writes tokens.",
    ),
    template("builtin/service", 3, true, "Registers the service with this name and its proxy, and finds services."),
    template("builtin/workload-identity", 7, true, "Allows nothing. Only earlier tokens may refer to it."),
];

impl Template {
    /// The template with this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        TEMPLATES.iter().find(|template| template.name == name)
    }

    /// The policy that the template stands for with this value of `Name`.
    pub fn policy(&self, name: &str, datacenters: &[SmolStr]) -> Policy {
        let filled = TemplatedPolicy { template: self.name.into(), name: name.into(), datacenters: Vec::new() };
        let label = if self.has_name { format!("{} of {name}", self.name) } else { self.name.to_owned() };
        Policy {
            id: Uuid::from_u128(self.number.into()),
            name: label.into(),
            description: self.description.into(),
            rules: rules(&filled).to_string().into(),
            datacenters: datacenters.to_vec(),
            ..Policy::default()
        }
    }
}

/// The permissions of a token that only answers DNS.
pub fn dns_grants() -> Grants {
    let dns = TemplatedPolicy { template: "builtin/dns".into(), name: SmolStr::default(), datacenters: Vec::new() };
    Grants { templated: vec![dns], ..Grants::default() }
}

/// The policies that identities and templated policies stand for.
pub fn implied_policies(grants: &Grants) -> impl Iterator<Item = Policy> {
    let services = grants.services.iter().map(|own| ("builtin/service", &own.service, &own.datacenters[..]));
    let nodes = grants.nodes.iter().map(|own| ("builtin/node", &own.node, std::slice::from_ref(&own.datacenter)));
    let templated = grants.templated.iter().map(|own| (own.template.as_str(), &own.name, &own.datacenters[..]));
    let all = services.chain(nodes).chain(templated);
    all.filter_map(|(template, name, datacenters)| Some(Template::named(template)?.policy(name, datacenters)))
}

/// Why a templated policy is invalid. `Display` gives the message that clients see.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// No template has this name.
    #[error("no such ACL templated policy with Name {0:?}")]
    Unknown(String),
    /// The name for the placeholder is missing or invalid.
    #[error(
        "validation error for templated policy {template:?}: {name:?} is not a valid Name (give one in TemplateVariables, of \
         lowercase alphanumeric characters, '-' and '_')"
    )]
    Name { template: String, name: String },
}

/// Validates a templated policy before it is written.
pub fn check_template(policy: &TemplatedPolicy) -> Result<(), TemplateError> {
    let template =
        Template::named(&policy.template).ok_or_else(|| TemplateError::Unknown(policy.template.to_string()))?;
    if template.has_name && !identity::is_service_identity_name(&policy.name) {
        return Err(TemplateError::Name { template: template.name.into(), name: policy.name.to_string() });
    }
    Ok(())
}

/// The rules of a templated policy. An unknown template, from a newer version, allows nothing, and neither does
/// `builtin/workload-identity`, because the resource `identity` does not exist here.
pub(super) fn rules(policy: &TemplatedPolicy) -> Rules {
    let name = || policy.name.clone();
    let everything = |resource| (resource, SmolStr::default());
    let mut rules = Rules::default();
    match policy.template.as_str() {
        "builtin/service" => return identity::service(&policy.name),
        "builtin/node" => return identity::node(&policy.name),
        "builtin/agentless" => _ = rules.single.insert(Resource::Agentless, Level::Write),
        "builtin/dns" => {
            for resource in [Resource::Node, Resource::Service, Resource::Query] {
                rules.prefix.insert(everything(resource), Level::Read);
            }
        }
        "builtin/api-gateway" => {
            rules.exact.insert((Resource::Service, name()), Level::Write);
            rules.prefix.insert(everything(Resource::Node), Level::Read);
            rules.prefix.insert(everything(Resource::Service), Level::Read);
        }
        "builtin/nomad-client" => {
            for resource in [Resource::Agent, Resource::Node, Resource::Key] {
                rules.prefix.insert(everything(resource), Level::Read);
            }
            rules.prefix.insert(everything(Resource::Service), Level::Write);
        }
        "builtin/nomad-server" => {
            rules.single.insert(Resource::Acl, Level::Write);
            rules.prefix.insert(everything(Resource::Agent), Level::Read);
            rules.prefix.insert(everything(Resource::Node), Level::Read);
            rules.prefix.insert(everything(Resource::Service), Level::Write);
        }
        _ => {}
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rights;

    #[test]
    fn every_template_allows_what_consul_documents() {
        use Level::{Deny, Read, Write};
        use Resource::{Acl, Agent, Key, Node, Query, Service};
        for (template, expected) in [
            ("builtin/service", [Write, Read, Read, Read, Deny, Deny, Deny]),
            ("builtin/node", [Read, Read, Write, Deny, Deny, Deny, Deny]),
            ("builtin/dns", [Read, Read, Read, Read, Read, Deny, Deny]),
            ("builtin/api-gateway", [Write, Read, Read, Read, Deny, Deny, Deny]),
            ("builtin/nomad-client", [Write, Write, Read, Read, Deny, Read, Deny]),
            ("builtin/nomad-server", [Write, Write, Read, Read, Deny, Read, Write]),
            ("builtin/workload-identity", [Deny; 7]),
            ("builtin/of-a-later-version", [Deny; 7]),
        ] {
            let policy = TemplatedPolicy { template: template.into(), name: "web".into(), datacenters: Vec::new() };
            assert_eq!(check_template(&policy).is_ok(), template != "builtin/of-a-later-version", "{template}");
            let rights = Rights::new([&rules(&policy)], false);
            let asked =
                [(Service, "web"), (Service, "x"), (Node, "web"), (Node, "x"), (Query, "x"), (Agent, "web"), (Acl, "")];
            for ((resource, name), level) in asked.into_iter().zip(expected) {
                let found = [Write, Read].into_iter().find(|level| rights.allow(resource, *level, name));
                assert_eq!(found.unwrap_or_default(), level, "{template}: {resource} {name:?}");
            }
            assert_eq!(rights.allow(Key, Read, "a"), template == "builtin/nomad-client", "{template}");
            assert!(!rights.allow(Key, Write, "a"), "{template}");
        }
    }

    #[test]
    fn a_name_must_be_given_where_there_is_a_place_for_it() {
        let policy = |template: &str, name: &str| TemplatedPolicy {
            template: template.into(),
            name: name.into(),
            datacenters: Vec::new(),
        };
        for template in ["builtin/dns", "builtin/nomad-client", "builtin/nomad-server"] {
            assert_eq!(check_template(&policy(template, "")), Ok(()));
        }
        for name in ["", "Web", "a/b"] {
            let error = check_template(&policy("builtin/service", name)).unwrap_err().to_string();
            assert!(error.starts_with("validation error for templated policy \"builtin/service\""), "{error}");
        }
    }

    #[test]
    fn the_shown_rules_are_those_that_apply() {
        for template in &TEMPLATES {
            let filled =
                TemplatedPolicy { template: template.name.into(), name: "web".into(), datacenters: Vec::new() };
            assert_eq!(Rules::parse(&template.policy("web", &[]).rules), Ok(rules(&filled)), "{}", template.name);
        }
    }
}
