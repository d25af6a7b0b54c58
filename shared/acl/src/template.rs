//! Templated policies: predefined rules with a placeholder for a name. Their names and permissions are
//! Consul's ("ACL templated policies").

use lictor_catalog::model::TemplatedPolicy;
use smol_str::SmolStr;

use super::{Level, Resource, Rules, identity};

/// All templates, with whether each requires a name.
const TEMPLATES: [(&str, bool); 7] = [
    ("builtin/api-gateway", true),
    ("builtin/dns", false),
    ("builtin/node", true),
    ("builtin/nomad-client", false),
    ("builtin/nomad-server", false),
    ("builtin/service", true),
    ("builtin/workload-identity", true),
];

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
    Name {
        /// The template.
        template: String,
        /// The given name.
        name: String,
    },
}

/// Validates a templated policy before it is written.
///
/// # Errors
/// [`TemplateError`].
pub fn check_template(policy: &TemplatedPolicy) -> Result<(), TemplateError> {
    let found = TEMPLATES.iter().find(|(name, _)| *name == policy.template);
    let (template, has_name) = found.ok_or_else(|| TemplateError::Unknown(policy.template.to_string()))?;
    if *has_name && !identity::is_service_identity_name(&policy.name) {
        return Err(TemplateError::Name { template: (*template).into(), name: policy.name.to_string() });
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
}
