//! Limits the length of texts. `lictor_base::text` is not used, so that both crates can compile in parallel.

/// The longest prefix of at most `max_bytes` that ends at a character boundary.
pub(crate) fn prefix(text: &str, max_bytes: usize) -> &str {
    (0..=max_bytes.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}
