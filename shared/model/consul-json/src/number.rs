//! Numbers in Go's format: Consul's clients expect integers without a fraction.

use schemars::JsonSchema;
use serde::{Serialize, Serializer};

/// A number that is written without a fraction if it is an integer.
#[derive(Clone, Copy, Debug, JsonSchema)]
#[schemars(inline)]
pub struct Number(pub f64);

impl Serialize for Number {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Integers below 2^53 are exact in both types.
        #[expect(clippy::cast_possible_truncation)]
        let whole = self.0 as i64;
        if self.0.fract() == 0.0 && self.0.abs() < 9e15 {
            serializer.serialize_i64(whole)
        } else {
            serializer.serialize_f64(self.0)
        }
    }
}
