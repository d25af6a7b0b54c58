//! Finds the known word that a misspelled one probably means. Used only for suggestions in messages.

/// Returns the word in `known` that is nearest to `written`, if it is near enough
/// for a typing error: one edit per three letters of `written`, and at most three.
pub fn nearest<'a>(written: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let limit = (written.chars().count() / 3).clamp(1, 3);
    let ranked = known.into_iter().map(|word| (strsim::osa_distance(written, word), word));
    ranked.min().filter(|(changes, _)| *changes <= limit).map(|(_, word)| word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slips() {
        let known = ["port", "name", "http", "datacenter", "interval"];
        for (written, meant) in [
            ("prot", Some("port")),
            ("htpp", Some("http")),
            ("datacentre", Some("datacenter")),
            ("intervall", Some("interval")),
            ("nmae", Some("name")),
            ("colour", None),
            ("x", None),
            ("", None),
        ] {
            assert_eq!(nearest(written, known), meant, "{written}");
        }
        assert_eq!(nearest("port", []), None);
    }
}
