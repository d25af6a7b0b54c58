//! DNS beyond the names of the catalog.

mod encrypted;
mod recursors;
mod resolver;
