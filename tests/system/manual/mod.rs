//! The manual against the program.

mod documents;
mod http_reference;
mod metrics_page;
