//! One benchmark result: the measured value and its budget.

use serde::{Deserialize, Serialize};

/// The limit for a figure: a count, or a multiple of another figure of the same run. Absolute times, speeds and
/// resident memory have none, because they depend on the machine.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Budget {
    /// A lower limit, for throughputs.
    AtLeast(f64),
    /// An upper limit, for times, sizes and shares.
    AtMost(f64),
}

impl Budget {
    /// Whether the value is within the budget.
    #[must_use]
    pub fn holds(self, value: f64) -> bool {
        match self {
            Self::AtLeast(least) => value >= least,
            Self::AtMost(most) => value <= most,
        }
    }
}

/// One line of the results.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Figure {
    /// The measured quantity.
    pub what: String,
    /// The measured value, in `unit`.
    pub value: f64,
    /// Its unit.
    pub unit: String,
    /// The budget, if one is defined.
    pub budget: Option<Budget>,
    /// The result of a well-known program in the same run, in the same unit.
    pub reference: Option<f64>,
    /// A remark.
    pub note: String,
}

impl Figure {
    /// Creates a figure without a budget.
    pub fn new(what: impl Into<String>, value: f64, unit: &str) -> Self {
        Self { what: what.into(), value, unit: unit.into(), budget: None, reference: None, note: String::new() }
    }

    /// Sets a lower limit.
    #[must_use]
    pub fn at_least(self, least: f64) -> Self {
        Self { budget: Some(Budget::AtLeast(least)), ..self }
    }

    /// Sets an upper limit.
    #[must_use]
    pub fn at_most(self, most: f64) -> Self {
        Self { budget: Some(Budget::AtMost(most)), ..self }
    }

    /// Whether it has a budget, and is outside of it.
    pub fn misses_budget(&self) -> bool {
        self.budget.is_some_and(|budget| !budget.holds(self.value))
    }

    /// Sets the remark.
    #[must_use]
    pub fn noted(self, note: impl Into<String>) -> Self {
        Self { note: note.into(), ..self }
    }
}

/// The value at `share` (0 to 1) of the sorted values, or 0 if there are no values.
pub fn quantile(values: &[f64], share: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let place = (sorted.len().saturating_sub(1) as f64 * share).round() as usize;
    sorted.get(place).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles() {
        for (values, share, expected) in [
            (&[][..], 0.5, 0.0),
            (&[7.0], 0.99, 7.0),
            (&[3.0, 1.0, 2.0], 0.5, 2.0),
            (&[3.0, 1.0, 2.0], 1.0, 3.0),
            (&[3.0, 1.0, 2.0], 0.0, 1.0),
        ] {
            assert_eq!(quantile(values, share), expected, "{values:?} at {share}");
        }
    }

    #[test]
    fn budgets() {
        for (budget, value, expected) in [
            (Budget::AtLeast(10.0), 10.0, true),
            (Budget::AtLeast(10.0), 9.9, false),
            (Budget::AtMost(10.0), 10.0, true),
            (Budget::AtMost(10.0), 10.1, false),
        ] {
            assert_eq!(budget.holds(value), expected, "{budget:?} {value}");
        }
    }
}
