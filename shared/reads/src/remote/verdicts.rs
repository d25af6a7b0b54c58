//! Tells another node which instances of a response this datacenter protects (`discovery_protection`). That node cannot know: it has
//! neither the settings, nor the instances that its token may not read.

use http::{HeaderMap, HeaderName, HeaderValue};
use lictor_registry::{model::Status, state::Instance};

use crate::Snapshot;

/// The query parameter that asks for the header.
pub const PARAMETER: &str = "lictor-verdicts";
/// One digit for each row, with the bits of a `Verdict`. It is missing if no row is protected.
pub const HEADER: HeaderName = HeaderName::from_static("x-lictor-verdicts");

/// The lookups for which an instance is protected: bit 0 for those that need `passing`, bit 1 for those that accept a warning.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Verdict(u8);

impl Verdict {
    pub fn protects(self, worst: Status) -> bool {
        self.0 & bit(worst) != 0
    }

    /// The verdicts on the rows of a response, in their order. It never ends.
    pub fn of_rows(headers: &HeaderMap) -> impl Iterator<Item = Self> {
        let digits = headers.get(HEADER).map_or_default(HeaderValue::as_bytes);
        digits.iter().map(|digit| Self(digit & 3)).chain(std::iter::repeat(Self::default()))
    }
}

fn bit(worst: Status) -> u8 {
    match worst {
        Status::Passing => 1,
        Status::Warning => 2,
        Status::Critical => 0,
    }
}

impl Snapshot<'_> {
    /// The value of [`HEADER`] for a response with these instances of a service.
    pub fn verdicts<'i>(&self, service: &str, rows: impl Iterator<Item = &'i Instance>) -> Option<HeaderValue> {
        let protection = Some(self.host.protection?);
        let protected = [Status::Passing, Status::Warning]
            .map(|worst| (bit(worst), self.state.protected(service, worst, protection)));
        let bits =
            |instance| protected.iter().filter(|(_, own)| own.contains(instance)).map(|(bit, _)| bit).sum::<u8>();
        let digits: Vec<u8> = rows.map(|instance| b'0' + bits(instance)).collect();
        if digits.iter().all(|digit| *digit == b'0') { None } else { HeaderValue::from_bytes(&digits).ok() }
    }
}
