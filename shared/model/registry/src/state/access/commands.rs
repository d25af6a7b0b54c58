//! The implementation of each [`AccessCommand`].

use std::sync::Arc;

use lictor_base::error_phrases::SECRET_IN_USE;
use smol_str::SmolStr;
use uuid::Uuid;

use crate::state::{ChangedTopics, Row, State, Topic, access::AccessRow, apply::Changes};
use crate::{
    command::{AccessCommand, Named, Presence, Refusal},
    model::{
        ANONYMOUS, ANONYMOUS_SECRET, AccessToken, AuthMethod, BindingRule, Grants, Index, MANAGEMENT_POLICY,
        MANAGEMENT_POLICY_NAME, MANAGEMENT_RULES, Policy, Role, Secret,
    },
};

/// Limit on the rows of each table, since every node holds all of them.
const MAX_ROWS: usize = 64 * 1024;

impl State {
    pub(in crate::state) fn put_access(&mut self, row: &AccessRow, touched: &mut ChangedTopics) {
        touched.insert(Topic::Access);
        touched.extend(self.access.affected_tokens(row));
        self.access.put(row);
        self.indexes.access = self.index;
    }

    pub(in crate::state) fn change_access(&mut self, row: AccessRow, changes: &mut Changes) {
        if let AccessRow::TokenGone(accessor) = row {
            self.note_deleted_token(accessor, changes);
            self.hosts.remove_token(accessor);
        }
        self.record_access(&row, changes);
        self.put_access(&row, &mut changes.touched);
        if let Some(row) = row.for_sidecars() {
            changes.push_row(Row::Access(row));
        }
    }

    pub(in crate::state) fn write_access(
        &mut self,
        command: &AccessCommand,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        match command {
            AccessCommand::Initialise { management, accessor, servers } => {
                if self.access.servers.is_none() {
                    self.change_access(AccessRow::Servers(servers.clone()), changes);
                }
                self.initialise(management.as_ref(), *accessor, changes);
                Ok(())
            }
            AccessCommand::Bootstrap { token, reset } => self.bootstrap(token, *reset, changes),
            AccessCommand::Put { row, named, presence } => match row {
                AccessRow::Token(token) => self.put_token(token, named, *presence, changes),
                AccessRow::Policy(policy) => self.put_policy(policy, *presence, changes),
                AccessRow::Role(role) => self.put_role(role, named, *presence, changes),
                AccessRow::AuthMethod(method) => self.put_auth_method(method, *presence, changes),
                AccessRow::BindingRule(rule) => self.put_binding_rule(rule, *presence, changes),
                AccessRow::Servers(_) if self.access.servers.is_none() => refuse(
                    "the servers have no secret: they create one for access control or for the certificates of sidecars",
                ),
                AccessRow::Servers(_) => {
                    self.change_access(row.clone(), changes);
                    Ok(())
                }
                _ => Ok(()),
            },
            AccessCommand::Remove(rows) => self.remove_access(rows, changes),
            AccessCommand::Forced(command) => self.write_access(command, changes),
            AccessCommand::Replicate(rows) => {
                rows.iter().for_each(|row| self.replicate(row, changes));
                Ok(())
            }
        }
    }

    fn remove_access(&mut self, rows: &[AccessRow], changes: &mut Changes) -> Result<(), Refusal> {
        for row in rows {
            match row {
                AccessRow::TokenGone(ANONYMOUS) => {
                    return refuse("Delete operation not permitted on the anonymous token");
                }
                AccessRow::PolicyGone(MANAGEMENT_POLICY) => {
                    return refuse("Delete operation not permitted on the builtin global-management policy");
                }
                _ => {}
            }
        }

        for row in rows {
            match row {
                AccessRow::AuthMethodGone(name) => self.remove_auth_method(name, changes),
                row if self.access.removes_existing(row) => self.change_access(row.clone(), changes),
                _ => {}
            }
        }
        Ok(())
    }

    fn initialise(&mut self, management: Option<&Secret>, accessor: Uuid, changes: &mut Changes) {
        if self.access_policy(MANAGEMENT_POLICY).is_none() {
            let policy = Policy {
                id: MANAGEMENT_POLICY,
                name: MANAGEMENT_POLICY_NAME.into(),
                description: "Builtin Policy that grants unlimited access".into(),
                rules: MANAGEMENT_RULES.into(),
                ..Policy::default()
            };
            self.change_policy(policy, self.index, changes);
        }

        if self.access_token(ANONYMOUS).is_none() {
            let token = AccessToken::new(ANONYMOUS, Secret::new(ANONYMOUS_SECRET));
            self.create_token(AccessToken { description: "Anonymous Token".into(), ..token }, changes);
        }

        let Some(secret) = management else { return };
        if self.access_token_by_secret(secret.digest()).is_none() {
            let token = AccessToken::new(accessor, secret.clone());
            let token = AccessToken { description: "Initial Management Token".into(), ..token };
            self.create_token(with_management_policy(token), changes);
        }
        if self.access.bootstrapped == Index(0) {
            self.change_access(AccessRow::Bootstrapped(self.index), changes);
        }
    }

    /// Checks that access control may be bootstrapped.
    ///
    /// # Errors
    /// It is already bootstrapped, and `reset` is not the index of that bootstrap.
    pub fn check_bootstrap(&self, reset: Option<Index>) -> Result<(), Refusal> {
        let done = self.access.bootstrapped;
        if done > Index(0) && reset != Some(done) {
            return Err(Refusal::Bootstrapped(done));
        }
        Ok(())
    }

    fn bootstrap(&mut self, token: &AccessToken, reset: Option<Index>, changes: &mut Changes) -> Result<(), Refusal> {
        self.check_bootstrap(reset)?;
        self.initialise(None, Uuid::nil(), changes);
        self.refuse_taken(token)?;
        self.create_token(with_management_policy(token.clone()), changes);
        self.change_access(AccessRow::Bootstrapped(self.index), changes);
        Ok(())
    }

    fn put_token(
        &mut self,
        token: &AccessToken,
        named: &Named,
        presence: Presence,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let old = self.access_token(token.accessor).cloned();
        let grants = self.with_named(&token.grants, named)?;

        match (presence, old) {
            (Presence::Absent, None) => {
                self.check_new_token(token)?;
                if !token.auth_method.is_empty() && self.auth_method(&token.auth_method).is_none() {
                    return Err(Refusal::Access(format!("auth method {:?} not found", token.auth_method.as_str())));
                }
                self.create_token(AccessToken { grants, ..token.clone() }, changes);
                Ok(())
            }
            (Presence::Present, Some(old)) => {
                // The secret, the expiration and similar properties are fixed at creation.
                let new = AccessToken { description: token.description.clone(), grants, ..(*old).clone() };
                if new != *old {
                    self.change_token(new, old.create_index, changes);
                }
                Ok(())
            }
            (Presence::Absent, Some(_)) => refuse("Invalid Token: AccessorID is already in use"),
            (Presence::Present, None) => {
                Err(Refusal::Access(format!("Cannot find token {:?}", token.accessor.to_string())))
            }
        }
    }

    pub(in crate::state) fn check_new_token(&self, token: &AccessToken) -> Result<(), Refusal> {
        self.refuse_taken(token)?;
        refuse_full(self.access.tokens.len(), "tokens")
    }

    fn refuse_taken(&self, token: &AccessToken) -> Result<(), Refusal> {
        if self.access_token(token.accessor).is_some() {
            return refuse("Invalid Token: AccessorID is already in use");
        }
        if self.access_token_by_secret(token.secret.digest()).is_some() {
            return refuse(&format!("Invalid Token: {SECRET_IN_USE}"));
        }
        Ok(())
    }

    pub(in crate::state) fn create_token(&mut self, token: AccessToken, changes: &mut Changes) {
        self.change_token(AccessToken { created: changes.time, ..token }, self.index, changes);
    }

    pub(in crate::state) fn change_token(&mut self, token: AccessToken, create_index: Index, changes: &mut Changes) {
        let row = AccessToken { create_index, modify_index: self.index, ..token };
        self.change_access(AccessRow::Token(Arc::new(row)), changes);
    }

    fn put_policy(&mut self, policy: &Policy, presence: Presence, changes: &mut Changes) -> Result<(), Refusal> {
        let old = self.access_policy(policy.id).cloned();
        if self.access_policy_named(&policy.name).is_some_and(|named| named.id != policy.id) {
            return Err(Refusal::Access(format!(
                "Invalid Policy: A Policy with Name {:?} already exists",
                policy.name
            )));
        }

        match (presence, old) {
            (Presence::Absent, None) => {
                refuse_full(self.access.policies.len(), "policies")?;
                self.change_policy(policy.clone(), self.index, changes);
                Ok(())
            }
            (Presence::Present, Some(old)) => {
                let changes_builtin = old.rules != policy.rules || !policy.datacenters.is_empty();
                if policy.id == MANAGEMENT_POLICY && changes_builtin {
                    return refuse(
                        "Changing the Rules and Datacenters of the builtin global-management policy is not permitted",
                    );
                }
                let unchanged =
                    Policy { create_index: old.create_index, modify_index: old.modify_index, ..policy.clone() };
                if unchanged != *old {
                    self.change_policy(policy.clone(), old.create_index, changes);
                }
                Ok(())
            }
            (Presence::Absent, Some(_)) => refuse("Invalid Policy: its ID is already in use"),
            (Presence::Present, None) => {
                Err(Refusal::Access(format!("Cannot find policy {:?}", policy.id.to_string())))
            }
        }
    }

    fn change_policy(&mut self, policy: Policy, create_index: Index, changes: &mut Changes) {
        let row = Policy { create_index, modify_index: self.index, ..policy };
        self.change_access(AccessRow::Policy(Arc::new(row)), changes);
    }

    fn put_role(
        &mut self,
        role: &Role,
        named: &Named,
        presence: Presence,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        if self.access_role_named(&role.name).is_some_and(|named| named.id != role.id) {
            return Err(Refusal::Access(format!("Invalid Role: A Role with Name {:?} already exists", role.name)));
        }
        let role = Role { grants: self.with_named(&role.grants, named)?, ..role.clone() };

        match (presence, self.access_role(role.id).cloned()) {
            (Presence::Absent, None) => {
                refuse_full(self.access.roles.len(), "roles")?;
                self.change_role(role, self.index, changes);
                Ok(())
            }
            (Presence::Present, Some(old)) => {
                let unchanged = Role { create_index: old.create_index, modify_index: old.modify_index, ..role.clone() };
                if unchanged != *old {
                    self.change_role(role, old.create_index, changes);
                }
                Ok(())
            }
            (Presence::Absent, Some(_)) => refuse("Invalid Role: its ID is already in use"),
            (Presence::Present, None) => Err(Refusal::Access(format!("Cannot find role {:?}", role.id.to_string()))),
        }
    }

    fn change_role(&mut self, role: Role, create_index: Index, changes: &mut Changes) {
        let row = Role { create_index, modify_index: self.index, ..role };
        self.change_access(AccessRow::Role(Arc::new(row)), changes);
    }

    /// Adds the named policies and roles to the grants. All of them must exist.
    fn with_named(&self, grants: &Grants, named: &Named) -> Result<Grants, Refusal> {
        let mut grants = grants.clone();
        if let Some(id) = grants.policies.iter().find(|id| self.access_policy(**id).is_none()) {
            return Err(Refusal::Access(format!("No such ACL policy with ID {:?}", id.to_string())));
        }
        if let Some(id) = grants.roles.iter().find(|id| self.access_role(**id).is_none()) {
            return Err(Refusal::Access(format!("No such ACL role with ID {:?}", id.to_string())));
        }

        let missing = |kind: &str, name: &str| Refusal::Access(format!("No such ACL {kind} with name {name:?}"));
        for name in &named.policies {
            let id = self.access_policy_named(name).ok_or_else(|| missing("policy", name))?.id;
            if !grants.policies.contains(&id) {
                grants.policies.push(id);
            }
        }
        for name in &named.roles {
            let id = self.access_role_named(name).ok_or_else(|| missing("role", name))?.id;
            if !grants.roles.contains(&id) {
                grants.roles.push(id);
            }
        }
        Ok(grants)
    }

    fn put_auth_method(
        &mut self,
        method: &AuthMethod,
        presence: Presence,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let old = self.auth_method(&method.name).cloned();
        let create_index = match (presence, &old) {
            (Presence::Absent, None) => {
                refuse_full(self.access.auth_methods.len(), "auth methods")?;
                self.index
            }
            (Presence::Present, Some(old)) if old.kind != method.kind => {
                return Err(Refusal::Access(format!("Changing an auth method's type is not permitted ({})", old.kind)));
            }
            (Presence::Present, Some(old)) => old.create_index,
            (Presence::Absent, Some(_)) => {
                return Err(Refusal::Access(format!("Invalid Auth Method: {:?} already exists", method.name.as_str())));
            }
            (Presence::Present, None) => {
                return Err(Refusal::Access(format!("Cannot find auth method {:?}", method.name.as_str())));
            }
        };
        self.change_auth_method(method.clone(), create_index, changes);
        Ok(())
    }

    fn change_auth_method(&mut self, method: AuthMethod, create_index: Index, changes: &mut Changes) {
        let row = AuthMethod { create_index, modify_index: self.index, ..method };
        self.change_access(AccessRow::AuthMethod(Arc::new(row)), changes);
    }

    fn remove_auth_method(&mut self, name: &SmolStr, changes: &mut Changes) {
        if self.auth_method(name).is_none() {
            return;
        }
        let rules: Vec<Uuid> =
            self.binding_rules().filter(|rule| rule.auth_method == *name).map(|rule| rule.id).collect();
        let tokens: Vec<Uuid> =
            self.access_tokens().filter(|token| token.auth_method == *name).map(|token| token.accessor).collect();

        rules.into_iter().for_each(|id| self.change_access(AccessRow::BindingRuleGone(id), changes));
        tokens.into_iter().for_each(|accessor| self.change_access(AccessRow::TokenGone(accessor), changes));
        self.change_access(AccessRow::AuthMethodGone(name.clone()), changes);
    }

    fn put_binding_rule(
        &mut self,
        rule: &BindingRule,
        presence: Presence,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        if self.auth_method(&rule.auth_method).is_none() {
            return Err(Refusal::Access(format!("auth method {:?} not found", rule.auth_method.as_str())));
        }
        let create_index = match (presence, self.binding_rule(rule.id)) {
            (Presence::Absent, None) => {
                refuse_full(self.access.binding_rules.len(), "binding rules")?;
                self.index
            }
            (Presence::Present, Some(old)) if old.auth_method != rule.auth_method => {
                return refuse("Changing the auth method of a binding rule is not permitted");
            }
            (Presence::Present, Some(old)) => old.create_index,
            (Presence::Absent, Some(_)) => return refuse("Invalid Binding Rule: its ID is already in use"),
            (Presence::Present, None) => {
                return Err(Refusal::Access(format!("Cannot find binding rule {:?}", rule.id.to_string())));
            }
        };
        self.change_binding_rule(rule.clone(), create_index, changes);
        Ok(())
    }

    fn change_binding_rule(&mut self, rule: BindingRule, create_index: Index, changes: &mut Changes) {
        let row = BindingRule { create_index, modify_index: self.index, ..rule };
        self.change_access(AccessRow::BindingRule(Arc::new(row)), changes);
    }

    /// Stores a row of the primary datacenter. It keeps its timestamps but gets indexes of this datacenter.
    fn replicate(&mut self, row: &AccessRow, changes: &mut Changes) {
        match row {
            AccessRow::Policy(policy) => {
                let create_index = self.access_policy(policy.id).map_or(self.index, |old| old.create_index);
                self.change_policy((**policy).clone(), create_index, changes);
            }
            AccessRow::Role(role) => {
                let create_index = self.access_role(role.id).map_or(self.index, |old| old.create_index);
                self.change_role((**role).clone(), create_index, changes);
            }
            AccessRow::Token(token) => {
                let create_index = self.access_token(token.accessor).map_or(self.index, |old| old.create_index);
                self.change_token((**token).clone(), create_index, changes);
            }
            AccessRow::AuthMethod(method) => {
                let create_index = self.auth_method(&method.name).map_or(self.index, |old| old.create_index);
                self.change_auth_method((**method).clone(), create_index, changes);
            }
            // This also deletes the tokens that the auth method has created here.
            AccessRow::AuthMethodGone(name) => self.remove_auth_method(name, changes),
            AccessRow::BindingRule(rule) => {
                let create_index = self.binding_rule(rule.id).map_or(self.index, |old| old.create_index);
                self.change_binding_rule((**rule).clone(), create_index, changes);
            }
            row if self.access.removes_existing(row) => self.change_access(row.clone(), changes),
            _ => {}
        }
    }
}

fn with_management_policy(token: AccessToken) -> AccessToken {
    AccessToken { grants: Grants { policies: vec![MANAGEMENT_POLICY], ..Grants::default() }, ..token }
}

fn refuse<T>(message: &str) -> Result<T, Refusal> {
    Err(Refusal::Access(message.into()))
}

fn refuse_full(rows: usize, what: &str) -> Result<(), Refusal> {
    if rows < MAX_ROWS {
        return Ok(());
    }
    Err(Refusal::Access(format!("the limit of {rows} {what} is reached (delete some)")))
}
