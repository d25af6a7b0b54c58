//! The data of a LOC record (RFC 1876), such as `52 22 23.0 N 4 53 32.0 E -2m 10m`.

use std::ops::RangeInclusive;

use super::{
    Problem,
    words::{Word, Words},
};

/// The value of the equator and of the prime meridian, in thousandths of a second.
const ZERO_ANGLE: f64 = 2_147_483_648.0;
/// Altitudes count from this one, in meters.
const LOWEST: f64 = -100_000.0;
const HIGHEST: f64 = 42_849_672.95;
const LARGEST: f64 = 90_000_000.0;
/// The size, and the horizontal and vertical precision, in meters.
const DEFAULT_SIZES: [f64; 3] = [1.0, 10_000.0, 10.0];

pub(super) fn encode(words: &mut Words<'_>, wire: &mut Vec<u8>) -> Result<(), Problem> {
    let latitude = angle(words, 90.0, ["N", "S"])?;
    let longitude = angle(words, 180.0, ["E", "W"])?;
    let altitude = (number(words.take()?, LOWEST..=HIGHEST)? - LOWEST) * 100.0;

    let version = 0;
    wire.push(version);
    for default in DEFAULT_SIZES {
        let meters = if words.is_empty() { default } else { number(words.take()?, 0.0..=LARGEST)? };
        let centimeters = (meters * 100.0).round() as u64;
        let exponent = centimeters.checked_ilog10().unwrap_or(0);
        let first_digit = centimeters / 10_u64.pow(exponent);
        wire.push((first_digit as u8) << 4 | exponent as u8);
    }
    for value in [latitude, longitude, altitude] {
        wire.extend((value.round() as u32).to_be_bytes());
    }
    Ok(())
}

/// `DEGREES [MINUTES [SECONDS]] DIRECTION`
fn angle(words: &mut Words<'_>, max_degrees: f64, [positive, negative]: [&str; 2]) -> Result<f64, Problem> {
    let mut seconds = number(words.take()?, 0.0..=max_degrees)? * 3600.0;
    for unit in [60.0, 1.0] {
        if let Some(word) = words.take_if(|word| !word.is(positive) && !word.is(negative)) {
            seconds += number(word, 0.0..=60.0)? * unit;
        }
    }
    match words.take()? {
        direction if direction.is(positive) => Ok(ZERO_ANGLE + seconds * 1000.0),
        direction if direction.is(negative) => Ok(ZERO_ANGLE - seconds * 1000.0),
        other => Err(other.invalid("a direction: N or S, and then E or W")),
    }
}

fn number(word: Word<'_>, range: RangeInclusive<f64>) -> Result<f64, Problem> {
    let number = word.text().trim_end_matches('m').parse().ok();
    number.filter(|number| range.contains(number)).ok_or_else(|| word.invalid("a number in the range of RFC 1876"))
}
