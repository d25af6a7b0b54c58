//! The output of a check: its limits, and that of TTL checks.

use lictor_base::text::beginning;
use lictor_registry::model::CheckDefinition;

use crate::local_table::OUTPUT_MAX;

/// Maximum of a check's `output_max_size`, in bytes: outputs are stored in the registry.
const OUTPUT_MAX_SIZE: usize = 64 << 10;
/// Bytes reserved for what the agent adds to the output, such as the URL and the number of omitted bytes.
const OVERHEAD_MAX: usize = 4096;

/// Maximum number of bytes kept from a check's target: `output_max_size`, 4096 by default, 64 KiB at most.
pub(crate) fn captured(definition: &CheckDefinition) -> usize {
    match definition.output_max_size {
        0 => OUTPUT_MAX,
        size => usize::try_from(size).unwrap_or(OUTPUT_MAX_SIZE).min(OUTPUT_MAX_SIZE),
    }
}

/// Maximum size of the output in the registry, in bytes: the target's output and what the agent adds to it.
pub(crate) fn limit(definition: Option<&CheckDefinition>) -> usize {
    definition.map_or(OUTPUT_MAX, |definition| captured(definition) + OVERHEAD_MAX)
}

/// The output for a report to a TTL check.
pub fn reported(definition: &CheckDefinition, output: &str) -> String {
    let kept = beginning(output, captured(definition));
    if kept.len() == output.len() {
        return output.into();
    }
    format!("{kept} ... (captured {} of {} bytes)", kept.len(), output.len())
}

/// The output of a TTL check whose report is late.
pub fn expired(last: &str) -> String {
    const EXPIRED: &str = "TTL expired";
    match last {
        "" => EXPIRED.into(),
        // A check that is registered again expires again.
        _ if last.starts_with(EXPIRED) => last.into(),
        _ => format!("{EXPIRED} (last output before timeout follows): {last}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits() {
        let sized = |output_max_size| CheckDefinition { output_max_size, ..CheckDefinition::default() };
        for (definition, expected) in [(sized(0), 4096), (sized(10), 10), (sized(u32::MAX), 65_536)] {
            assert_eq!((captured(&definition), limit(Some(&definition))), (expected, expected + 4096));
        }
        assert_eq!(limit(None), 4096);
    }
}
