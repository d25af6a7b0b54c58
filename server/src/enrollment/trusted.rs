//! The CAs of sidecars that a server accepts: the current one, and former ones until sidecars have renewed their certificates.

use std::time::Duration;

use rustls_pki_types::CertificateDer;
use tokio::time::Instant;

/// How long a replaced CA is accepted. Connected sidecars renew their certificates within seconds.
const GRACE: Duration = Duration::from_mins(5);
/// The most former CAs.
const MAX_FORMER: usize = 4;

/// The accepted CAs. They are not stored, so a restart ends the trust in former ones.
#[derive(Default)]
pub struct TrustedAuthorities {
    current: Option<CertificateDer<'static>>,
    /// With the end of their time, the latest first.
    former: Vec<(CertificateDer<'static>, Instant)>,
}

impl TrustedAuthorities {
    /// Notes the current CA, if it is known, and drops former ones whose time is over. Returns whether anything has changed.
    pub fn update(&mut self, current: Option<&CertificateDer<'static>>, now: Instant) -> bool {
        let before = self.certificates();
        if let Some(new) = current.filter(|new| self.current.as_ref() != Some(new))
            && let Some(replaced) = self.current.replace(new.clone())
        {
            self.former.insert(0, (replaced, now + GRACE));
            self.former.truncate(MAX_FORMER);
        }
        self.former.retain(|(_, end)| now < *end);
        self.certificates() != before
    }

    /// The certificates of all accepted CAs.
    pub fn certificates(&self) -> Vec<CertificateDer<'static>> {
        self.current.iter().chain(self.former.iter().map(|(certificate, _)| certificate)).cloned().collect()
    }

    /// When the time of the oldest former CA is over.
    pub fn next_expiry(&self) -> Option<Instant> {
        self.former.last().map(|(_, end)| *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_ca_is_accepted_for_a_limited_time() {
        let start = Instant::now();
        let mut trusted = TrustedAuthorities::default();
        let certificate = |number: u8| CertificateDer::from(vec![number]);
        // The time in seconds, the current CA, whether that is a change, and the accepted CAs.
        let steps: [(u64, Option<u8>, bool, &[u8]); 7] = [
            (0, Some(1), true, &[1]),
            (1000, Some(1), false, &[1]),
            (1000, None, false, &[1]),
            (1000, Some(2), true, &[2, 1]),
            (1100, Some(3), true, &[3, 2, 1]),
            (1300, Some(3), true, &[3, 2]),
            (1400, Some(3), true, &[3]),
        ];
        for (seconds, current, is_change, expected) in steps {
            let now = start + Duration::from_secs(seconds);
            assert_eq!(trusted.update(current.map(certificate).as_ref(), now), is_change, "{seconds}");
            assert_eq!(trusted.certificates(), expected.iter().copied().map(certificate).collect::<Vec<_>>());
            assert_eq!(trusted.next_expiry().is_some_and(|end| end > now), expected.len() > 1);
        }
    }
}
