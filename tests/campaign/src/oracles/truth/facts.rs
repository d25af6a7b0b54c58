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
pub struct Fact {
    attempts: Vec<Attempt>,
    /// Whether all agents have agreed on the value of the first attempt.
    is_settled: bool,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    value: bool,
    span: Span,
    is_acknowledged: bool,
}

impl Fact {
    pub fn record(&mut self, value: bool, span: Span, is_acknowledged: bool) {
        self.attempts.push(Attempt { value, span, is_acknowledged });
    }

    /// The value during all of `span`, and the time of its last acknowledgement. `None` if a change may have been on its way.
    pub fn since(&self, span: Span) -> Option<(bool, Time)> {
        let begun = self.begun(span);
        let last = begun.iter().rposition(|attempt| attempt.is_acknowledged && attempt.span.to <= span.from)?;
        let Attempt { value, span: acknowledged, .. } = begun[last];
        begun[last..].iter().all(|attempt| attempt.value == value).then_some((value, acknowledged.to))
    }

    /// The value of the last calm period, if no change has begun since.
    pub fn unchanged(&self, span: Span) -> Option<bool> {
        let (first, later) = self.begun(span).split_first().filter(|_| self.is_settled)?;
        later.iter().all(|attempt| attempt.value == first.value).then_some(first.value)
    }

    /// A value on which all agents agree since this time.
    pub fn settled(value: bool, time: Time) -> Self {
        let attempt = Attempt { value, span: Span { from: time, to: time }, is_acknowledged: true };
        Self { attempts: vec![attempt], is_settled: true }
    }

    fn begun(&self, span: Span) -> &[Attempt] {
        &self.attempts[..self.attempts.partition_point(|attempt| attempt.span.from <= span.to)]
    }
}
