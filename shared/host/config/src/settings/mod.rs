//! All settings. `table` defines the simple ones, and `kinds` the kinds of their values. `page` generates the
//! documentation (`docs/src/reference/settings.md`) from the table, and tests compare the rows with the code. After a change of a
//! row, run:
//!
//! ```text
//! LICTOR_WRITE_DOCS=1 cargo test -p lictor-config --lib settings
//! ```

mod from_flag;
pub mod kinds;
#[cfg(test)]
mod page;
pub mod table;
