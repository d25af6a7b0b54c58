//! Limits the length of texts. `lictor_base::text` is not used, so that both crates can compile in parallel.

/// The longest prefix of at most `max_bytes` that ends at a character boundary.
pub(crate) fn prefix(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}
