//! Packages, images and dependencies.

mod aarch64;
mod compose;
mod dependencies;
mod former_code;
mod former_failures;
mod gate;
mod image;
mod notices;
mod optimized;
mod package;
mod restart;
mod systemd;
