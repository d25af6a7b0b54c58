//! Writes of drains.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::model::Selector;

/// The content of [`Command::Drain`](super::Command::Drain).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainCommand {
    /// Begin a drain. It replaces one with the same selector.
    Begin(Box<NewDrain>),
    /// End the drains that this selector covers.
    End(Selector),
    /// End the drains whose time is over. Only a leader proposes it.
    Expire,
}

/// A drain as an operator requests it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewDrain {
    pub selector: Selector,
    /// `None` takes the instances out of traffic.
    pub weight: Option<u32>,
    pub reason: SmolStr,
    /// Counts from the leader's timestamp.
    pub duration: Duration,
    /// Whether it may select no instance, or the last healthy ones of a service or a role.
    pub is_forced: bool,
}
