//! Counts connections and calls that TLS rejects, by reason, and logs some of them.

use std::{
    fmt::Display,
    io,
    time::{Duration, Instant},
};

use lictor_telemetry::metrics::{TLS_REFUSALS, TLS_REFUSED};
use parking_lot::Mutex;
use rustls::CertificateError;

use super::remedies::tls_error;

/// Minimum interval between two log lines with the same reason. Each line includes the
/// number of events since the last one.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Why a connection or a call was rejected. The value is an index into the labels of [`TLS_REFUSED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsRejection {
    /// The connection has no TLS, which is required.
    Plain = 0,
    /// The certificate is forged or its CA is not trusted.
    Untrusted = 1,
    /// The certificate has expired.
    Expired = 2,
    /// The certificate is not valid yet; the clocks may differ.
    NotYetValid = 3,
    /// A certificate is required but missing.
    NoCertificate = 4,
    /// The certificate's name does not allow the request.
    Role = 5,
    /// Both ends have no common version, algorithm or protocol.
    Unsupported = 6,
    /// The handshake timed out.
    TooSlow = 7,
    /// The peer rejected this node.
    ByPeer = 8,
    /// The data is not TLS, or is damaged.
    Malformed = 9,
}

/// The unlogged events with the same reason.
#[derive(Clone, Copy)]
struct SuppressedEvents {
    last_logged: Option<Instant>,
    count: u64,
}

static SUPPRESSED: Mutex<[SuppressedEvents; TLS_REFUSALS.len()]> =
    Mutex::new([SuppressedEvents { last_logged: None, count: 0 }; TLS_REFUSALS.len()]);

impl TlsRejection {
    /// The reason for a failed handshake; `None` if the peer just disconnected.
    pub fn of(error: &io::Error) -> Option<Self> {
        if error.kind() == io::ErrorKind::TimedOut {
            return Some(Self::TooSlow);
        }
        Some(match tls_error(error)? {
            rustls::Error::InvalidCertificate(reason) => match reason {
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => Self::Expired,
                CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => Self::NotYetValid,
                CertificateError::Other(_)
                | CertificateError::NotValidForName
                | CertificateError::NotValidForNameContext { .. } => Self::Role,
                _ => Self::Untrusted,
            },
            rustls::Error::NoCertificatesPresented => Self::NoCertificate,
            rustls::Error::AlertReceived(_) => Self::ByPeer,
            rustls::Error::PeerIncompatible(_) | rustls::Error::NoApplicationProtocol => Self::Unsupported,
            _ => Self::Malformed,
        })
    }

    /// Counts the event and logs it if the last line is old enough. `port` is the name of an interface, or `outgoing`.
    pub fn count(self, port: &'static str, peer: Option<impl Display>, detail: impl Display) {
        TLS_REFUSED.count(self as usize);
        let Some(meanwhile) = self.take_suppressed(Instant::now()) else { return };
        let reason = TLS_REFUSALS[self as usize];
        let peer = peer.map(tracing::field::display);
        tracing::warn!(port, reason, peer, %detail, meanwhile, "TLS: connection rejected");
    }

    /// The number of events since the last log line; `None` if this one must not be logged.
    fn take_suppressed(self, now: Instant) -> Option<u64> {
        let mut suppressed = SUPPRESSED.lock();
        let events = &mut suppressed[self as usize];
        if events.last_logged.is_some_and(|last_logged| now.saturating_duration_since(last_logged) < LOG_INTERVAL) {
            events.count += 1;
            return None;
        }
        events.last_logged = Some(now);
        Some(std::mem::take(&mut events.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_log_is_rate_limited() {
        let start = Instant::now();
        let reported: Vec<Option<u64>> = [0, 1, 2, 10, 11, 25]
            .map(|second| TlsRejection::Malformed.take_suppressed(start + Duration::from_secs(second)))
            .into();
        assert_eq!(reported, [Some(0), None, None, Some(2), None, Some(1)]);
    }

    #[test]
    fn reasons_of_failed_handshakes() {
        let of = |error: rustls::Error| TlsRejection::of(&io::Error::new(io::ErrorKind::InvalidData, error));
        for (error, expected) in [
            (rustls::Error::InvalidCertificate(CertificateError::Expired), TlsRejection::Expired),
            (rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer), TlsRejection::Untrusted),
            (rustls::Error::InvalidCertificate(CertificateError::BadSignature), TlsRejection::Untrusted),
            (rustls::Error::NoCertificatesPresented, TlsRejection::NoCertificate),
            (rustls::Error::AlertReceived(rustls::AlertDescription::UnknownCA), TlsRejection::ByPeer),
            (rustls::Error::DecryptError, TlsRejection::Malformed),
        ] {
            assert_eq!(of(error.clone()), Some(expected), "{error}");
        }
        assert_eq!(TlsRejection::of(&io::ErrorKind::UnexpectedEof.into()), None);
    }
}
