//! Packages, images and dependencies.

mod compose;
mod dependencies;
mod image;
mod package;
mod restart;
mod systemd;
