//! The ranges and templates of BIND's `$GENERATE`.

use super::{MAX_ENTRY_BYTES, Problem, words::Word};

/// No name or text is longer.
const MAX_WIDTH: usize = 255;

/// `START-STOP[/STEP]`
pub(super) fn range(word: Word<'_>) -> Result<impl ExactSizeIterator<Item = u32>, Problem> {
    let text = word.text();
    let (bounds, step) = text.split_once('/').unwrap_or((&text, "1"));
    let (start, stop) = bounds.split_once('-').unwrap_or_default();
    match (start.parse::<u32>(), stop.parse::<u32>(), step.parse::<usize>()) {
        (Ok(start), Ok(stop), Ok(step @ 1..)) if (start..u32::MAX).contains(&stop) => {
            Ok((start..stop + 1).step_by(step))
        }
        _ => Err(word.invalid("a range, such as 1-254 or 0-100/2")),
    }
}

/// Replaces `$` and `${OFFSET[,WIDTH[,BASE]]}` by the number. `$$` and `\$` stand for the sign itself.
pub(super) fn expand(template: Word<'_>, number: u32) -> Result<Vec<u8>, Problem> {
    let invalid = || template.invalid("a template, such as host-$ or host-${10,3,d}");
    let mut expanded = Vec::new();
    let mut rest = template.bytes.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        if expanded.len() > MAX_ENTRY_BYTES {
            return Err(Problem::TooLong);
        }
        match byte {
            // The result is split into words again, and this quote then counts.
            b'\\' if template.is_quoted && rest.peek() == Some(&b'"') => {}
            b'\\' => expanded.extend([byte].into_iter().chain(rest.next())),
            b'$' if rest.next_if_eq(&b'$').is_some() => expanded.push(byte),
            b'$' if rest.next_if_eq(&b'{').is_some() => {
                let length = rest.clone().position(|byte| byte == b'}').ok_or_else(invalid)?;
                let modifiers: String = rest.by_ref().take(length).map(char::from).collect();
                rest.next();
                expanded.extend(format(number, &modifiers).ok_or_else(invalid)?.bytes());
            }
            b'$' => expanded.extend(number.to_string().bytes()),
            _ => expanded.push(byte),
        }
    }
    Ok(expanded)
}

fn format(number: u32, modifiers: &str) -> Option<String> {
    let mut modifiers = modifiers.splitn(3, ',').map(str::trim);
    let value = i32::try_from(number).ok()?.checked_add(modifiers.next()?.parse().ok()?)?;
    let width = modifiers.next().unwrap_or("0").parse().ok().filter(|width| *width <= MAX_WIDTH)?;
    Some(match modifiers.next().unwrap_or("d") {
        "d" => format!("{value:0width$}"),
        "o" => format!("{value:0width$o}"),
        "x" => format!("{value:0width$x}"),
        "X" => format!("{value:0width$X}"),
        "n" => nibbles(value, width),
        "N" => nibbles(value, width).to_ascii_uppercase(),
        _ => return None,
    })
}

/// The hexadecimal digits as labels of a reverse name. The width includes the dots.
fn nibbles(value: i32, width: usize) -> String {
    let digits = format!("{value:x}");
    let padded = digits.chars().rev().chain(std::iter::repeat('0'));
    padded.flat_map(|digit| [digit, '.']).take(width.max(2 * digits.len() - 1)).collect()
}
