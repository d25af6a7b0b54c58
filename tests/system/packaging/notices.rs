//! What the third-party notices of the archive, the package and the image must contain.

use lictor_tests::{binary, command::succeeded, source};

/// Their path in the package and in the image.
pub const INSTALLED: &str = "/usr/share/doc/lictor/THIRD-PARTY-NOTICES";

/// Asserts that the notices name every crate that `lictor` links on this architecture, and have the right texts.
pub fn assert_complete(notices: &str, architecture: &str) {
    let mut cargo = binary::cargo();
    cargo.current_dir(source::root()).args(["tree", "--locked", "--package=lictor", "--prefix=none"]);
    cargo.arg("--edges=normal,no-proc-macro").arg(format!("--target={architecture}-unknown-linux-gnu"));
    // Parentheses mark the crates of this workspace, and repetitions.
    for name in succeeded(&mut cargo).lines().filter(|line| !line.contains('(')) {
        assert!(notices.contains(&format!("\n{name}\n")), "the notices lack {name}");
    }

    for (name, expected) in [
        ("foca v", "Mozilla Public License"),
        ("imbl v", "Mozilla Public License"),
        // Bundled C code.
        ("tikv-jemalloc-sys v", "Jason Evans"),
        // Crates that ship no text.
        ("openraft v", "Apache License"),
        ("tonic-prost v", "Permission is hereby granted"),
        ("The GNU C Library", "GNU LESSER GENERAL PUBLIC LICENSE"),
    ] {
        assert!(texts(notices, name).contains(expected), "the texts of {name} lack {expected:?}");
    }
    for entry in notices.split("\n\n").filter(|entry| entry.contains("\n  Licence: MPL")) {
        assert!(entry.contains("\n  Source: https://"), "{entry}");
    }
    assert!(!notices.contains("\nproptest v"), "the notices name a crate that only tests use");
}

/// The texts that the entry of a component refers to.
fn texts(notices: &str, name: &str) -> String {
    let entry = notices.split("\n\n").find(|entry| entry.starts_with(name));
    let entry = entry.unwrap_or_else(|| panic!("the notices lack {name}"));
    let (_, numbers) = entry.split_once("Texts: ").unwrap();
    let text = |number: &str| notices.split("\n======== Text ").nth(number.parse().unwrap()).unwrap();
    numbers.split(", ").map(|number| text(number).split_once('\n').unwrap().1).collect()
}
