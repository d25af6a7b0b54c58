//! Monitors the certificates of a running node: reloads changed files and warns before certificates expire.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use lictor_base::{tasks::Tasks, time::Time};
use lictor_telemetry::metrics;
use tokio_util::sync::CancellationToken;

use super::{OwnCertificate, Tls, configs::CertificateInUse};

/// Interval between checks of the files.
const POLL_INTERVAL: Duration = Duration::from_mins(1);
const DAY_S: i64 = 86_400;
/// How long before its expiry a certificate is reported, once a day.
const WARN_BEFORE_S: i64 = 30 * DAY_S;
/// The shorter time for a certificate that the servers have issued. It is renewed 36 hours before its expiry.
const WARN_BEFORE_ISSUED_S: i64 = DAY_S;

/// Starts the monitoring if any interface uses TLS.
pub(super) fn start(tls: Arc<Tls>, tasks: &Tasks) {
    if tls.is_on() {
        tasks.spawn("certificates", run(tls, tasks.stopping()));
    }
}

async fn run(tls: Arc<Tls>, stopping: CancellationToken) -> Result<(), !> {
    let mut reported = ReportedCertificates::default();
    loop {
        let certificates = tls.certificates();
        export_metrics(&certificates);
        for (path, expiry) in reported.due(&certificates, now()) {
            expiry.log(&path);
        }

        if stopping.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_none() {
            return Ok(());
        }
        tls.reload_if_changed();
    }
}

fn export_metrics(certificates: &[CertificateInUse]) {
    let expiries = certificates.iter().map(|certificate| metrics::CertificateExpiry {
        interface: certificate.interface,
        kind: if certificate.is_ca { "ca" } else { "own" },
        path: certificate.path.display().to_string(),
        expires: certificate.validity.not_after,
    });
    metrics::set_certificates(expiries.collect());
}

fn expires_soon(certificate: &CertificateInUse, now: i64) -> bool {
    let is_issued = certificate.path == OwnCertificate::source().path;
    certificate.validity.not_after.saturating_sub(now) <= if is_issued { WARN_BEFORE_ISSUED_S } else { WARN_BEFORE_S }
}

impl Tls {
    /// The files of the certificates that have expired or will soon, each with its earliest end.
    pub fn expiring(&self) -> BTreeMap<PathBuf, Time> {
        let mut expiring = BTreeMap::new();
        for certificate in self.certificates().into_iter().filter(|certificate| expires_soon(certificate, now())) {
            let end = Time(u64::try_from(certificate.validity.not_after).unwrap_or(0) * 1000);
            expiring.entry(certificate.path).and_modify(|known| *known = end.min(*known)).or_insert(end);
        }
        expiring
    }
}

fn now() -> i64 {
    Time::now().seconds()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expiry {
    /// The certificate expires in this many days.
    Soon {
        days: i64,
        is_ca: bool,
    },
    Expired {
        is_ca: bool,
    },
}

impl Expiry {
    fn log(self, path: &std::path::Path) {
        let path = path.display();
        match self {
            Self::Soon { days, is_ca: false } => {
                tracing::warn!(%path, days, "this node's certificate expires soon (renew it and reload)");
            }
            Self::Soon { days, is_ca: true } => {
                tracing::warn!(%path, days, "CA certificate expires soon; the certificates that it issued become \
                    invalid");
            }
            Self::Expired { is_ca: false } => {
                tracing::error!(%path, "this node's certificate has EXPIRED: other nodes reject it (renew it and \
                    reload)");
            }
            Self::Expired { is_ca: true } => {
                tracing::error!(%path, "CA certificate has EXPIRED: other programs may reject its certificates");
            }
        }
    }
}

/// When each certificate was last reported. Renewed certificates are removed.
#[derive(Default)]
struct ReportedCertificates(BTreeMap<(PathBuf, i64), i64>);

impl ReportedCertificates {
    /// The warnings to log now, at most one per certificate and day.
    fn due(&mut self, certificates: &[CertificateInUse], now: i64) -> Vec<(PathBuf, Expiry)> {
        let mut due = Vec::new();
        let mut reported = BTreeMap::new();
        for certificate in certificates {
            let remaining_s = certificate.validity.not_after.saturating_sub(now);
            if !expires_soon(certificate, now) {
                continue;
            }

            let key = (certificate.path.clone(), certificate.validity.not_after);
            let last = reported.get(&key).or_else(|| self.0.get(&key)).copied();
            let is_due = last.is_none_or(|last| now - last >= DAY_S);
            if is_due {
                let is_ca = certificate.is_ca;
                let expiry = if remaining_s < 0 {
                    Expiry::Expired { is_ca }
                } else {
                    Expiry::Soon { days: remaining_s / DAY_S, is_ca }
                };
                due.push((certificate.path.clone(), expiry));
            }
            reported.insert(key, if is_due { now } else { last.unwrap_or(now) });
        }
        self.0 = reported;
        due
    }
}

#[cfg(test)]
mod tests {
    use super::{super::validity::Validity, *};

    #[test]
    fn expiring_certificates_are_logged_daily() {
        let certificate = |path: &str, not_after, is_ca| CertificateInUse {
            interface: "internal_rpc",
            is_ca,
            path: path.into(),
            validity: Validity { not_before: 0, not_after },
        };
        let soon = |path: &str, days| (PathBuf::from(path), Expiry::Soon { days, is_ca: false });
        let mut reported = ReportedCertificates::default();
        assert!(reported.due(&[certificate("issued by the servers", 2 * DAY_S, false)], 0).is_empty());
        let all =
            [certificate("a", 40 * DAY_S, false), certificate("b", 10 * DAY_S, false), certificate("ca", -1, true)];
        let over = (PathBuf::from("ca"), Expiry::Expired { is_ca: true });
        assert_eq!(reported.due(&all, 0), [soon("b", 10), over.clone()]);
        assert_eq!(reported.due(&all, DAY_S / 2), []);
        assert_eq!(reported.due(&all, DAY_S), [soon("b", 9), over]);
        // A certificate that is used by two interfaces is reported once. A renewed one is not
        // reported, and its previous entry is removed.
        let both = [certificate("b", 12 * DAY_S, false), certificate("b", 12 * DAY_S, false)];
        assert_eq!(reported.due(&both, DAY_S + 1), [soon("b", 10)]);
        assert_eq!(reported.due(&[certificate("b", 400 * DAY_S, false)], DAY_S + 2), []);
        assert!(reported.0.is_empty());
    }
}
