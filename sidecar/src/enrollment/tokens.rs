//! Makes a running node use the most recently issued tokens, unless its own settings have others.

use std::sync::Arc;

use lictor_acl::{Authority, Credential, OwnTokens};

use super::stored::Enrolled;

pub(super) struct IssuedTokens {
    authority: Arc<Authority>,
    /// The tokens of the agent and of DNS with which the process has started. A reload brings them back.
    first: [Option<Credential>; 2],
    latest: [Option<Credential>; 2],
}

impl IssuedTokens {
    pub fn new(authority: Arc<Authority>, enrolled: &Enrolled) -> Self {
        Self { authority, first: tokens_of(enrolled), latest: tokens_of(enrolled) }
    }

    pub fn renewed(&mut self, enrolled: &Enrolled) {
        let former = std::mem::replace(&mut self.latest, tokens_of(enrolled));
        self.replace(&former);
    }

    pub fn reloaded(&self) {
        self.replace(&self.first);
    }

    /// Also wakes tasks that wait for other permissions, such as registrations refused for lack of a certificate.
    fn replace(&self, former: &[Option<Credential>; 2]) {
        let mut tokens = OwnTokens::clone(&self.authority.own());
        for (place, used) in [&mut tokens.agent, &mut tokens.dns].into_iter().enumerate() {
            if let Some(latest) = &self.latest[place]
                && former[place].as_ref() == Some(used)
            {
                used.clone_from(latest);
            }
        }
        self.authority.set_own(tokens);
    }
}

fn tokens_of(enrolled: &Enrolled) -> [Option<Credential>; 2] {
    [enrolled.agent_token(), enrolled.dns_token()]
}
