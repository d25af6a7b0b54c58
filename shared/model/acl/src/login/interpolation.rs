//! Names with placeholders, such as `web-${value.team}`. `$${` is an escaped `${`. This is the part of HashiCorp's
//! interpolation language that binding rules need; functions and arithmetic are not supported.

/// Why the placeholders of a template cannot be replaced.
#[derive(Debug, thiserror::Error)]
pub(super) enum InterpolationError {
    #[error("{template:?}: unterminated \"${{\"")]
    Unterminated { template: String },
    #[error("{template:?}: {variable:?} {hint}")]
    UnknownVariable { template: String, variable: String, hint: &'static str },
}

/// Replaces each `${NAME}` with the value that `lookup` returns. `hint` ends the message about an unknown name.
pub(super) fn interpolate(
    template: &str,
    lookup: impl Fn(&str) -> Option<String>,
    hint: &'static str,
) -> Result<String, InterpolationError> {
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
        let (variable, after) =
            after.split_once('}').ok_or_else(|| InterpolationError::Unterminated { template: template.into() })?;
        let variable = variable.trim();
        name += &lookup(variable).ok_or_else(|| InterpolationError::UnknownVariable {
            template: template.into(),
            variable: variable.into(),
            hint,
        })?;
        rest = after;
    }
    Ok(name + rest)
}
