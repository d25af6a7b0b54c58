//! Finds the known word that a misspelled one probably means. Used only for suggestions in messages.

/// Returns the word in `known` that is nearest to `written`, if it is near enough
/// for a typing error: one edit per three letters of `written`, and at most three.
pub fn nearest<'a>(written: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let limit = (written.chars().count() / 3).clamp(1, 3);
    let ranked = known.into_iter().map(|word| (strsim::osa_distance(written, word), word));
    ranked.min().filter(|(changes, _)| *changes <= limit).map(|(_, word)| word)
}

/// Up to five names that `written` may mean, in any letter case: the [`nearest`] one, then those that contain it or are
/// contained in it, the shortest first.
pub fn similar<'a>(written: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let written = written.to_lowercase();
    let known: Vec<(String, &str)> = known.into_iter().map(|name| (name.to_lowercase(), name)).collect();
    let nearest = nearest(&written, known.iter().map(|(folded, _)| folded.as_str()));

    let contains = |whole: &str, part: &str| part.len() >= 3 && whole.contains(part);
    let is_related = |name: &str| Some(name) == nearest || contains(name, &written) || contains(&written, name);
    let mut related: Vec<_> = known.iter().filter(|(folded, _)| *folded != written && is_related(folded)).collect();
    related.sort_by_key(|(folded, _)| (Some(folded.as_str()) != nearest, folded.len()));
    related.into_iter().take(5).map(|(_, name)| *name).collect()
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

    #[test]
    fn similar_names() {
        let known = ["billing-api", "Billing", "db", "web", "web-canary"];
        assert_eq!(similar("biling", known), ["Billing"]);
        assert_eq!(similar("BILL", known), ["Billing", "billing-api"]);
        assert_eq!(similar("web-canary2", known), ["web-canary", "web"]);
        assert!(similar("mail", known).is_empty() && similar("db", known).is_empty());
    }
}
