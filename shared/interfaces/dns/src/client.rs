//! The sender of a query.

use std::net::IpAddr;

use lictor_net::limits::Claimant;

use crate::Transport;

/// Limit on the further steps of one query, such as aliases and missing data. It ends loops.
const MAX_DEPTH: u8 = 12;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    pub transport: Transport,
    /// `None`: this agent.
    pub address: Option<IpAddr>,
    depth: u8,
}

impl Client {
    pub const AGENT: Self = Self::new(Transport::Internal, None);

    pub const fn new(transport: Transport, address: Option<IpAddr>) -> Self {
        Self { transport, address, depth: 0 }
    }

    pub fn claimant(self) -> Claimant {
        Claimant::client(self.address)
    }

    /// The client for the next step of its query; `None` after too many.
    pub fn deeper(self) -> Option<Self> {
        (self.depth < MAX_DEPTH).then(|| Self { depth: self.depth + 1, ..self })
    }

    /// The client for the lookup of a target, whose response is not sent.
    pub fn for_target(self) -> Option<Self> {
        Self { transport: Transport::Internal, ..self }.deeper()
    }
}
