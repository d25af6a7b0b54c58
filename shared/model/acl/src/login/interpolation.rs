//! Names with placeholders, such as `web-${value.team}`. `$${` is an escaped `${`. This is the part of HashiCorp's
//! interpolation language that binding rules need; functions and arithmetic are not supported.

/// Replaces each `${NAME}` with the value that `known` returns. `problem` describes an unknown name
/// and says what to do about it.
///
/// # Errors
/// The error in the template, as a message.
pub(super) fn interpolate(
    template: &str,
    known: impl Fn(&str) -> Option<String>,
    problem: &str,
) -> Result<String, String> {
    let mut name = String::new();
    let mut rest = template;
    while let Some(at) = rest.find("${") {
        let before = &rest[..at];
        let after = &rest[at + 2..];
        if let Some(before) = before.strip_suffix('$') {
            name += before;
            name += "${";
            rest = after;
            continue;
        }
        name += before;
        let (variable, after) = after.split_once('}').ok_or_else(|| format!("{template:?}: unterminated \"${{\""))?;
        let variable = variable.trim();
        name += &known(variable).ok_or_else(|| format!("{template:?}: {variable:?} {problem}"))?;
        rest = after;
    }
    Ok(name + rest)
}
