//! Points in time: milliseconds since 1970, and their text form (RFC 3339, in UTC).

use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use time::{OffsetDateTime, UtcDateTime, format_description::well_known::Rfc3339};

/// A time in milliseconds since the Unix epoch. The leader adds it to commands; `apply` does not read the clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Time(pub u64);

impl Time {
    /// The current wall-clock time. Never called by the catalog.
    pub fn now() -> Self {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    /// Whole seconds since 1970, as in certificates.
    #[must_use]
    pub fn seconds(self) -> i64 {
        i64::try_from(self.0 / 1000).unwrap_or(i64::MAX)
    }
}

/// Formats a time as RFC 3339 in UTC, in whole seconds. Times after the year 9999 become its last second.
pub fn moment(time: Time) -> String {
    let utc = UtcDateTime::from_unix_timestamp(time.seconds()).unwrap_or(UtcDateTime::MAX);
    let (hour, minute, second) = utc.as_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}Z", utc.date())
}

/// Formats a time with the `nanoseconds` beyond its milliseconds, as Go does: without trailing zeros.
pub fn precise_moment(time: Time, nanoseconds: u32) -> String {
    let fraction = format!(".{:03}{nanoseconds:06}", time.0 % 1000);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{}{fraction}Z", moment(time).trim_end_matches('Z'))
}

/// Parses a time; `None` if it is not in the format of RFC 3339, section 5.6, or not between 1970 and 9999.
pub fn parse_moment(text: &str) -> Option<Time> {
    let nanoseconds = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
    u64::try_from(nanoseconds.div_euclid(1_000_000)).ok().map(Time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_written_in_utc() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_868_799, "2000-02-29T23:59:59Z"),
            (1_700_000_000, "2023-11-14T22:13:20Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ] {
            assert_eq!(moment(Time(seconds * 1000)), text);
        }
    }

    #[test]
    fn fractions_are_written_as_far_as_they_say_something() {
        for (milliseconds, nanoseconds, text) in [
            (0, 0, "1970-01-01T00:00:00Z"),
            (1_500, 0, "1970-01-01T00:00:01.5Z"),
            (1_045, 224_117, "1970-01-01T00:00:01.045224117Z"),
            (1_000, 20, "1970-01-01T00:00:01.00000002Z"),
        ] {
            assert_eq!(precise_moment(Time(milliseconds), nanoseconds), text);
            assert_eq!(parse_moment(text), Some(Time(milliseconds)));
        }
    }

    #[test]
    fn times_round_trip() {
        for text in ["1970-01-01T00:00:00Z", "2024-02-29T23:59:59Z", "2026-11-27T14:00:00Z"] {
            assert_eq!(moment(parse_moment(text).unwrap()).trim_end_matches('Z'), text.trim_end_matches('Z'), "{text}");
        }
        assert_eq!(parse_moment("2026-11-27T16:00:00+02:00"), parse_moment("2026-11-27T14:00:00Z"));
        for text in [
            "",
            "2026",
            "2026-11-27",
            "2026-13-01T00:00:00Z",
            "2026-02-30T00:00:00Z",
            "2026-11-27T14:00:00",
            "1969-12-31T23:59:59Z",
            "x-y-zT1:2:3Z",
            "2026-11-27T14:00:00.xZ",
        ] {
            assert_eq!(parse_moment(text), None, "{text}");
        }
    }
}
