//! What the servers have decided about this host.

use crate::Credential;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Membership {
    /// They have issued no token to it.
    #[default]
    Configured,
    /// They have admitted it. This token proves which host it is, also if its settings have another one for the agent.
    Admitted(Credential),
    /// The file with everything that they have issued is damaged.
    Damaged,
    /// It was removed or replaced, so its copy of the tokens no longer follows theirs. Has their reason, with the remedy.
    Ended(String),
}

impl Membership {
    pub fn issued_token(&self) -> Option<&Credential> {
        if let Self::Admitted(token) = self { Some(token) } else { None }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self, Self::Ended(_))
    }
}
