//! The manual against the program.

mod documents;
mod metrics_page;
