//! Times as distances from now, which are easier to read than dates.

use lictor_base::time::{Time, parse_moment};

/// A number of seconds in its largest unit: `40s`, `12m`, `5h`, `3d`. A unit is used for values of 2 or more.
pub fn rounded(seconds: u64) -> String {
    let units = [(24 * 3600, 'd'), (3600, 'h'), (60, 'm')];
    let (size, unit) = units.into_iter().find(|(size, _)| seconds >= 2 * size).unwrap_or((1, 's'));
    format!("{}{unit}", (seconds + size / 2) / size)
}

/// A time in RFC 3339 as `12m ago` or `in 3h`. Another text stays as it is.
pub fn relative(moment: &str) -> String {
    let Some(then) = parse_moment(moment) else { return moment.into() };
    let now = Time::now();
    let distance = rounded(then.0.abs_diff(now.0) / 1000);
    if then > now { format!("in {distance}") } else { format!("{distance} ago") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_unit_is_used() {
        for (seconds, expected) in [(0, "0s"), (119, "119s"), (1799, "30m"), (7200, "2h"), (3 * 86_400, "3d")] {
            assert_eq!(rounded(seconds), expected);
        }
        assert!(
            relative("2001-01-01T00:00:00Z").ends_with("d ago") && relative("2201-01-01T00:00:00Z").starts_with("in ")
        );
    }
}
