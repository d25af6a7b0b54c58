//! Configuration files in HCL and JSON: parsed, or refused with an error.

use lictor_base::hcl;

/// Parses a file.
pub fn run(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Err(error) = hcl::parse(text) {
        assert!(!error.to_string().is_empty());
    }
    if let Err(error) = hcl::parse_json(text) {
        assert!(!error.to_string().is_empty());
    }
}
