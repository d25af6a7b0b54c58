//! Lets all flags take days and dates, by rewriting them to forms that every agent knows. The name of a flag's value selects it.

use clap::Arg;
use lictor_base::{duration, time::parse_moment};

/// The value in Go's format or in RFC 3339. `None` if it needs no change, or is invalid anyway.
pub fn normalized(flag: &Arg, value: &str) -> Option<String> {
    match flag.get_value_names()?.first()?.as_str() {
        "DURATION" | "TIME" => without_days(value),
        "POINT" => without_days(value).or_else(|| midnight(value)),
        _ => None,
    }
}

fn without_days(text: &str) -> Option<String> {
    let (days, rest) = text.split_once('d')?;
    if !days.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return None;
    }
    let hours = days.parse::<f64>().ok()? * 24.0;
    duration::parse(&format!("{hours}h{rest}")).ok().map(duration::show)
}

/// A date means its beginning in UTC, the zone of all printed times.
fn midnight(date: &str) -> Option<String> {
    Some(format!("{date}T00:00:00Z")).filter(|moment| parse_moment(moment).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_and_dates_are_rewritten() {
        for (name, value, expected) in [
            ("DURATION", "2d", Some("48h0m0s")),
            ("TIME", "1.5d", Some("36h0m0s")),
            ("POINT", "1d2h30m", Some("26h30m0s")),
            ("POINT", "2026-12-29", Some("2026-12-29T00:00:00Z")),
            ("POINT", "2026-13-29", None),
            ("DURATION", "2026-12-29", None),
            ("DURATION", "10m", None),
            ("DURATION", "2days", None),
            ("DURATION", "-2d", None),
            ("DURATION", "d", None),
            ("DURATION", "999999999d", None),
            ("NAME", "2d", None),
        ] {
            assert_eq!(normalized(&Arg::new("flag").value_name(name), value).as_deref(), expected, "{value}");
        }
    }
}
