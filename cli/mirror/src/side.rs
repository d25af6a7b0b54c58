//! The two sides of a mirror, and pairs of values that exist once for each.

use std::{
    fmt,
    ops::{Index, IndexMut},
};

use serde::{Deserialize, Serialize};

/// Identifies a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    /// The registry that `-from` names.
    Consul,
    /// The cluster whose agent runs the command's requests.
    Lictor,
}

impl Side {
    pub const BOTH: [Self; 2] = [Self::Consul, Self::Lictor];

    /// The opposite side.
    pub fn other(self) -> Self {
        match self {
            Self::Consul => Self::Lictor,
            Self::Lictor => Self::Consul,
        }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Consul => "Consul",
            Self::Lictor => "Lictor",
        })
    }
}

/// A value for each side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair<T> {
    pub consul: T,
    pub lictor: T,
}

impl<T> Pair<T> {
    /// Creates the value of each side.
    pub fn each(mut value: impl FnMut(Side) -> T) -> Self {
        Self { consul: value(Side::Consul), lictor: value(Side::Lictor) }
    }
}

impl<T> Index<Side> for Pair<T> {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        match side {
            Side::Consul => &self.consul,
            Side::Lictor => &self.lictor,
        }
    }
}

impl<T> IndexMut<Side> for Pair<T> {
    fn index_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Consul => &mut self.consul,
            Side::Lictor => &mut self.lictor,
        }
    }
}
