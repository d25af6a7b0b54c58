//! The number of nodes that share the servers. The more there are, the more each slows down after failures.

use lictor_gossip::Pool;

#[derive(Clone, Debug)]
pub enum PoolSize {
    /// The members that are alive in this pool.
    Live(Pool),
    /// For a node without gossip.
    Fixed(usize),
}

impl PoolSize {
    pub fn get(&self) -> usize {
        match self {
            Self::Live(pool) => pool.alive_count(),
            Self::Fixed(members) => *members,
        }
    }
}

impl Default for PoolSize {
    fn default() -> Self {
        Self::Fixed(1)
    }
}
