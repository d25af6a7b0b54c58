//! The parts of an agent that can fail at its start, and which of them it needs.
//!
//! An agent may be the resolver of its host. So it exits only if it could not be a member of its cluster, or would have less protection
//! than its settings ask for. Any other part is left out and tried again (`run/left_out.rs`). `checkups/next_start.rs` tries all parts
//! ahead of the next start.

use std::{collections::BTreeMap, error::Error, iter::successors};

use lictor_base::secrets::without_quoted;
use lictor_config::{Config, ConfigError, is_setting_name};
use lictor_dns::{FileEffect, FileKind, LoadedSettings};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Essential,
    /// One of its addresses is essential.
    OneAddress,
    Optional,
}

macro_rules! parts {
    ($($part:ident: $need:ident, $name:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Part { $($part),* }

        impl Part {
            pub const ALL: &[Self] = &[$(Self::$part),*];

            /// As in findings, in the log and in the manual.
            pub fn name(self) -> &'static str {
                match self { $(Self::$part => $name),* }
            }

            fn usual_need(self) -> Need {
                match self { $(Self::$part => Need::$need),* }
            }
        }
    };
}

parts! {
    Settings: Essential, "the settings";
    Certificates: Essential, "the certificates between agents";
    AuditLog: Essential, "the audit log";
    StoredData: Essential, "the stored data";
    ClusterPort: Essential, "a port between agents";
    DnsPort: OneAddress, "a port of DNS";
    HttpPort: Optional, "a port of HTTP";
    GrpcPort: Optional, "a port of gRPC";
    EncryptedDnsPort: Optional, "a port of encrypted DNS";
    ProxyPort: Optional, "a port of the service proxy";
    LateAddress: Optional, "the address of a template";
    ClientCertificates: Optional, "the certificates for clients";
    HostsFile: Optional, "the hosts file";
    RecursorsFile: Optional, "the file of recursors";
    Zone: Optional, "a zone";
    FileCheck: Optional, "a check of a missing service";
    LogFile: Optional, "the log file";
    PidFile: Optional, "the PID file";
}

impl Part {
    pub fn need(self, config: &Config) -> Need {
        // Nobody could ask a development agent without HTTP what it lacks, and without DNS there is nothing to protect.
        let is_dev = config.is_server() && config.data_dir.is_none();
        if self == Self::HttpPort && (is_dev || config.listen.dns.is_empty()) {
            return Need::OneAddress;
        }
        self.usual_need()
    }

    pub fn fault(self, error: &(dyn Error + 'static)) -> Fault {
        let causes: Vec<String> = successors(Some(error), |error| (*error).source()).map(ToString::to_string).collect();
        Fault { part: self, reason: causes.join(": ") }
    }

    pub fn select(self, faults: Vec<Fault>) -> Vec<Fault> {
        faults.into_iter().filter(|fault| fault.part == self).collect()
    }

    pub fn faults<E: Error + 'static>(self, errors: impl IntoIterator<Item = E>) -> Vec<Fault> {
        errors.into_iter().map(|error| self.fault(&error)).collect()
    }
}

/// Why a part cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Fault {
    pub part: Part,
    pub reason: String,
}

/// The files of which nothing is served.
pub(crate) fn dns_faults(files: &LoadedSettings) -> Vec<Fault> {
    let part = |kind| match kind {
        FileKind::Hosts => Part::HostsFile,
        FileKind::Recursors => Part::RecursorsFile,
        FileKind::Zone => Part::Zone,
    };
    let left_out = files.problems().filter(|problem| problem.effect == FileEffect::LeftOut);
    left_out.map(|problem| Fault { part: part(problem.kind), reason: problem.message.clone() }).collect()
}

/// Joins the reasons of each part, for one finding.
pub(crate) fn by_part(faults: &[Fault]) -> impl Iterator<Item = (Part, String)> {
    let mut reasons = BTreeMap::<Part, Vec<&str>>::new();
    faults.iter().for_each(|fault| reasons.entry(fault.part).or_default().push(&fault.reason));
    reasons.into_iter().map(|(part, reasons)| (part, reasons.join("; ")))
}

/// The text of an error for a finding. Findings leave the host, and an error in the settings may quote a secret.
pub(crate) fn without_secrets(error: &(dyn Error + 'static)) -> String {
    let text = error.to_string();
    if error.is::<ConfigError>() { without_quoted(&text, is_setting_name) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_every_part_with_its_need() {
        let manual = include_str!("../../../docs/src/operations/starting.md");
        let (essential, optional) = manual.split_once("## Optional parts").unwrap();
        for part in Part::ALL {
            let row = format!("\n| {} |", part.name());
            let expected = [part.usual_need() != Need::Optional, part.usual_need() != Need::Essential];
            assert_eq!([essential.contains(&row), optional.contains(&row)], expected, "{part:?}");
        }
    }

    #[test]
    fn findings_quote_no_values() {
        let problem = r#""acl_token": found "3c9e-77\"0f" or "lowercase""#.into();
        let error = ConfigError::File { path: "a.hcl".into(), problem };
        assert_eq!(without_secrets(&error), r#"a.hcl: "acl_token": found "..." or "...""#);
    }
}
