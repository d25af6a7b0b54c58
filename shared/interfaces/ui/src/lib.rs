//! The web page: plain JavaScript modules without a build step, in `page/`.
//!
//! `lib/dom.js` renders, `lib/live.js` follows changes, and `views/` has a file for each view.

/// The content of each file, by its path below `page/`.
pub const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
