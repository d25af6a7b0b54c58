//! Names what a restore has allowed again: tokens, permissions, logins and calls. It compares decisions, so a row without an effect is not named.

use std::collections::{BTreeSet, HashMap};

use lictor_acl::{Rights, Settings, rules_of};
use lictor_base::{text::beginning, time::Time};
use lictor_mesh::Calls;
use lictor_registry::{
    model::{ANONYMOUS, AuthMethod, Bind, BindingRule, Grants},
    state::State,
};
use smol_str::SmolStr;

use super::warnings::{MAX_NAME_CHARACTERS, call_name, listing, token_name};

/// The states before and after a restore.
pub struct Regrants<'a> {
    pub before: &'a State,
    pub restored: &'a State,
    pub settings: &'a Settings,
}

pub fn rights(state: &State, grants: &Grants, datacenter: &str, allows_by_default: bool) -> Rights {
    Rights::new(&rules_of(state, grants, datacenter), allows_by_default)
}

impl Regrants<'_> {
    /// Logs each item, and returns the warnings for the operator. Blocks.
    pub fn report(&self) -> Vec<String> {
        let mut lists = vec![("calls", self.calls(), "Deny those that must stay out")];
        if self.settings.enabled {
            lists.extend([
                ("tokens", self.tokens(), "Delete those that must not work"),
                ("permissions", self.permissions(), "Repeat the changes of their tokens, policies and roles"),
                ("logins", self.logins(), "Repeat the changes that you still need"),
            ]);
        }

        let mut warnings = Vec::new();
        for (kind, names, advice) in lists {
            for allowed in &names {
                tracing::warn!(kind, %allowed, "restore allows what was refused");
            }
            warnings.extend(listing(&format!("the restore allows these {kind} again"), &names, advice));
        }
        warnings
    }

    fn calls(&self) -> Vec<String> {
        let calls = |state: &State| Some(Calls::of(state, state.mesh_ca()?.default_policy));
        let Some((restored, before)) = calls(self.restored).zip(calls(self.before)) else { return Vec::new() };
        restored.allowed_beyond(&before).iter().map(call_name).collect()
    }

    /// `hosts` names those of hosts.
    fn tokens(&self) -> Vec<String> {
        let now = Time::now();
        let mut tokens: Vec<_> = self.restored.access_tokens().filter(|token| token.is_valid_at(now)).collect();
        tokens.retain(|token| {
            let former = self.before.access_token_by_secret(token.secret.digest());
            let was_valid = token.accessor == ANONYMOUS || former.is_some_and(|former| former.is_valid_at(now));
            !was_valid && !self.restored.is_membership(token.accessor)
        });
        tokens.sort_by_key(|token| !token.auth_method.is_empty());
        tokens.into_iter().map(|token| token_name(token)).collect()
    }

    /// The tokens of both states that may do more than before.
    fn permissions(&self) -> Vec<String> {
        let now = Time::now();
        let mut known = HashMap::new();
        let mut names = Vec::new();
        for token in self.restored.access_tokens().filter(|token| token.is_valid_at(now)) {
            let Some(former) = self.before.access_token_by_secret(token.secret.digest()) else { continue };
            let gain = known
                .entry((&former.grants, &token.grants, token.is_local))
                .or_insert_with(|| self.gain(&former.grants, &token.grants, token.is_local));
            if let Some(permission) = gain {
                names.push(format!("{permission} for {}", token_name(token)));
            }
        }
        names
    }

    /// One of the permissions that only the `restored` grants have.
    fn gain(&self, before: &Grants, restored: &Grants, is_local: bool) -> Option<String> {
        let former_rows = Rows::of(self.before, before);
        let rows = Rows::of(self.restored, restored);
        if rows == former_rows {
            return None;
        }

        let gain_in = |datacenter: &str| {
            let rights = |state, grants| rights(state, grants, datacenter, self.settings.allows_by_default);
            rights(self.restored, restored).beyond(&rights(self.before, before))
        };
        let here = gain_in(&self.settings.datacenter);
        if here.is_some() || is_local {
            return here;
        }
        // The empty name stands for the datacenters that no row names.
        let others: BTreeSet<_> = rows.datacenters().chain(former_rows.datacenters()).chain([""]).collect();
        others.into_iter().find_map(gain_in).map(|permission| format!("{permission} in another datacenter"))
    }

    /// An issuer's claims are unknown here, so any change of a method or a rule may admit more.
    fn logins(&self) -> Vec<String> {
        let mut names = Vec::new();
        for method in self.restored.auth_methods() {
            let effect = |row: &AuthMethod| (row.config.clone(), row.max_token_ttl_ns, row.makes_global_tokens);
            if self.before.auth_method(&method.name).is_none_or(|former| effect(former) != effect(method)) {
                names.push(format!("auth method {:?}", beginning(&method.name, MAX_NAME_CHARACTERS)));
            }
        }

        let effect = |row: &BindingRule| {
            let texts = [&row.auth_method, &row.selector, &row.bind_name, &row.template_variable];
            (row.bind.name(), texts.map(SmolStr::clone))
        };
        let former: BTreeSet<_> = self.before.binding_rules().map(|rule| effect(rule)).collect();
        for rule in self.restored.binding_rules() {
            if !former.contains(&effect(rule)) {
                names.push(format!("binding rule {}", rule.id));
            } else if let Some(permission) = self.gain_by_rule(rule) {
                names.push(format!("{permission} by binding rule {}", rule.id));
            }
        }
        names
    }

    fn gain_by_rule(&self, rule: &BindingRule) -> Option<String> {
        let names: Vec<_> = match rule.bind {
            Bind::Role => self.restored.access_roles().map(|role| &role.name).collect(),
            Bind::Policy => self.restored.access_policies().map(|policy| &policy.name).collect(),
            Bind::Service | Bind::Node | Bind::TemplatedPolicy => return None,
        };
        let bound = |state: &State, name: &str| {
            let role = state.access_role_named(name).filter(|_| rule.bind == Bind::Role);
            let policy = state.access_policy_named(name).filter(|_| rule.bind == Bind::Policy);
            let roles = Vec::from_iter(role.map(|role| role.id));
            Grants { roles, policies: Vec::from_iter(policy.map(|policy| policy.id)), ..Grants::default() }
        };

        let may_bind = |name: &str| match rule.bind_name.split_once("${") {
            Some((start, _)) => name.starts_with(start),
            None => name == rule.bind_name,
        };
        let mut names = names.into_iter().filter(|name| may_bind(name));
        names.find_map(|name| self.gain(&bound(self.before, name), &bound(self.restored, name), false))
    }
}

/// Everything that permissions depend on. Comparing it is much faster than parsing the rules.
#[derive(PartialEq)]
struct Rows<'a> {
    /// Those of the token, and of its roles.
    grants: Vec<&'a Grants>,
    /// The rules and the datacenters of each policy.
    policies: Vec<(&'a str, &'a [SmolStr])>,
}

impl<'a> Rows<'a> {
    fn of(state: &'a State, own: &'a Grants) -> Self {
        let roles = own.roles.iter().filter_map(|id| state.access_role(*id));
        let grants: Vec<_> = roles.map(|role| &role.grants).chain([own]).collect();
        let policies = grants.iter().flat_map(|grants| &grants.policies).filter_map(|id| state.access_policy(*id));
        let policies = policies.map(|policy| (policy.rules.as_str(), policy.datacenters.as_slice())).collect();
        Self { grants, policies }
    }

    fn datacenters(&self) -> impl Iterator<Item = &str> {
        let of_identities = self.grants.iter().flat_map(|grants| {
            let services = grants.services.iter().flat_map(|identity| &identity.datacenters);
            let templated = grants.templated.iter().flat_map(|policy| &policy.datacenters);
            services.chain(templated).chain(grants.nodes.iter().map(|identity| &identity.datacenter))
        });
        of_identities.chain(self.policies.iter().flat_map(|(_, datacenters)| *datacenters)).map(SmolStr::as_str)
    }
}
