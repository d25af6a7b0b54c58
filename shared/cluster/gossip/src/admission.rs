//! The addresses that may be members of a pool. The rule holds for the sources of packets and connections, and for the members that others report.

use std::net::IpAddr;

use lictor_base::network::Network;
use lictor_net::sources::{Protection, Sources, Stranger, report_refusal};

#[derive(Clone, Debug, Default)]
pub enum Admission {
    /// The pool's key decides.
    #[default]
    Anyone,
    /// The pool has no key, or does not insist on it.
    Unprotected(Sources),
    /// Only these networks, with or without a key.
    Listed { setting: &'static str, networks: Vec<Network> },
}

/// Why an address cannot be a member.
#[derive(Debug, thiserror::Error)]
pub enum NotAdmitted {
    #[error(transparent)]
    Stranger(Stranger),
    #[error("{address} is not in {setting} (add its network there)")]
    Unlisted { address: IpAddr, setting: &'static str },
}

impl Admission {
    pub fn check(&self, address: IpAddr) -> Result<(), NotAdmitted> {
        match self {
            Self::Unprotected(sources) if !sources.admits(address) => {
                Err(NotAdmitted::Stranger(Stranger::new(address, Protection::GossipKey)))
            }
            Self::Listed { setting, networks } if !networks.iter().any(|network| network.contains(address)) => {
                Err(NotAdmitted::Unlisted { address: address.to_canonical(), setting })
            }
            _ => Ok(()),
        }
    }

    /// As [`Self::check`], and counts and logs a refusal.
    pub(crate) fn enforce(&self, address: IpAddr) -> Result<(), NotAdmitted> {
        self.check(address).inspect_err(|refusal| report_refusal(refusal))
    }
}
