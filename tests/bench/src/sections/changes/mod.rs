//! How fast a change reaches hosts and watchers, and what that costs.

pub mod churn;
pub mod discovery;
pub mod fanout;
pub mod key_watches;
pub mod kubernetes;
pub mod mixed;
pub mod propagation;
pub mod streams;
