//! The versions of Consul that an agent can behave like (`consul_version`), and the table of their contradictions.
//!
//! Whatever a later version has only added is available with every version, and is not listed here.

use std::str::FromStr;

/// A version whose behaviour an agent has, and which it reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsulVersion {
    V1_10,
    #[default]
    V1_21,
}

/// A behaviour that a later version of Consul has replaced. Each comment has the new one first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// An agent answers 404 for a service or check that it does not have, not 200 or 500.
    UnknownAtAgent,
    /// A missing object of access control is 404 with its name, not 403, an empty 404, or a successful deletion. Deleting
    /// a missing token always succeeds.
    MissingAclObjects,
    /// A denial names the token, or says that access control is not bootstrapped.
    DenialsNameTheToken,
    /// `builtin/global-read-only` is listed before its first use.
    ReadOnlyPolicyListed,
    /// Requests are refused, not partly ignored: a service without a name, several filters for tokens, unknown fields
    /// in the bodies of access control and of the keyring.
    RefusesIgnoredParts,
    /// `acl token update` keeps the kinds of permissions that its flags do not name, instead of removing them.
    TokenUpdatesKeepKinds,
    /// An unknown path has a message, and the legacy endpoints of access control are unknown, not 410.
    UnknownPaths,
    /// Without recursors, the reverse name of an unknown address is NXDOMAIN, not SERVFAIL.
    UnknownReverseNames,
    /// Gauges in JSON have a second name, with that of the host.
    GaugesNameTheHost,
    /// A node's metadata has `consul-version`.
    VersionInNodeMeta,
    /// Without a mesh, `agent/self` shows no gRPC port. Programs take that port for the service mesh, which newer versions have by default.
    NoMeshPort,
}

impl ConsulVersion {
    /// The value of the setting `consul_version`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.number().rsplit_once('.').map_or("", |(name, _)| name)
    }

    /// The version that an agent reports.
    #[must_use]
    pub fn number(self) -> &'static str {
        match self {
            Self::V1_10 => "1.10.12",
            Self::V1_21 => "1.21.4",
        }
    }

    /// Whether this version has the new behaviour.
    #[must_use]
    pub fn has(self, _: Change) -> bool {
        self == Self::V1_21
    }
}

impl FromStr for ConsulVersion {
    type Err = UnknownVersion;

    fn from_str(text: &str) -> Result<Self, UnknownVersion> {
        match text {
            "1.10" => Ok(Self::V1_10),
            "1.21" => Ok(Self::V1_21),
            other => Err(UnknownVersion(other.to_owned())),
        }
    }
}

/// A text that names no [`ConsulVersion`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid version {0:?} (give \"1.21\", which also suits users of later versions, or \"1.10\")")]
pub struct UnknownVersion(String);

/// The major and minor number of a version such as `1.21.4+ent`.
pub fn release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Advice for an operator who moves data of the release `theirs` to servers that report `ours`, if clients would notice.
pub fn advice(theirs: (u32, u32), ours: (u32, u32)) -> Option<String> {
    let (major, minor) = theirs;
    (ours <= (1, 10) && theirs > ours).then(|| {
        format!("the data is from Consul {major}.{minor}, but these servers answer like 1.10: set consul_version = \"1.21\" on all agents")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_of_a_newer_consul_gets_advice() {
        for (theirs, ours, is_advised) in [
            ("1.21.4+ent", "1.10.12", true),
            ("2.0.0-rc1", "1.10.12", true),
            ("1.8.7", "1.10.12", false),
            ("1.10.3", "1.10.12", false),
            ("2.0.0", "1.21.4", false),
        ] {
            assert_eq!(advice(release(theirs).unwrap(), release(ours).unwrap()).is_some(), is_advised, "{theirs}");
        }
        assert_eq!(release("dev"), None);
    }
}
