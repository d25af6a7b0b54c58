//! What the clients have told the agent of a host, and when.

use crate::timeline::{Span, Time};

/// The instances of one host.
#[derive(Clone, Debug, Default)]
pub struct HostFacts {
    pub is_registered: Fact,
    /// The result of the changing instance's check.
    pub is_healthy: Fact,
    pub is_primary: Fact,
}

/// The attempts to set one value, in their order.
#[derive(Clone, Debug, Default)]
pub struct Fact(Vec<Attempt>);

#[derive(Clone, Copy, Debug)]
struct Attempt {
    value: bool,
    span: Span,
    is_acknowledged: bool,
}

impl Fact {
    pub fn record(&mut self, value: bool, span: Span, is_acknowledged: bool) {
        self.0.push(Attempt { value, span, is_acknowledged });
    }

    /// The value during all of `span`, and the time of its last acknowledgement. `None` if a change may have been on its way.
    pub fn since(&self, span: Span) -> Option<(bool, Time)> {
        let begun = &self.0[..self.0.partition_point(|attempt| attempt.span.from <= span.to)];
        let last = begun.iter().rposition(|attempt| attempt.is_acknowledged && attempt.span.to <= span.from)?;
        let Attempt { value, span: acknowledged, .. } = begun[last];
        begun[last..].iter().all(|attempt| attempt.value == value).then_some((value, acknowledged.to))
    }
}
