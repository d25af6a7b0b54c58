//! Packages, images and dependencies.

mod compose;
mod dependencies;
mod image;
mod optimized;
mod package;
mod restart;
mod systemd;
