//! Packages from PyPI that a test needs, installed once into the build directory with `python3 -m pip`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::binary;

/// Installs the packages in `requirements` and returns the directory for `PYTHONPATH`. Reinstalls when the file
/// changes. A lock ensures that concurrent callers install once.
///
/// # Panics
/// `python3` or pip is missing, or a package cannot be downloaded.
#[must_use]
pub fn packages(requirements: &Path, directory: PathBuf) -> PathBuf {
    let installed = directory.join("installed.txt");
    let wanted = fs::read_to_string(requirements).unwrap_or_else(|error| panic!("{}: {error}", requirements.display()));
    let _lock = binary::lock(&directory).unwrap_or_else(|error| panic!("{error}"));
    if fs::read_to_string(&installed).is_ok_and(|text| text == wanted) {
        return directory;
    }
    // Left over from other requirements or an interrupted installation.
    let _ = fs::remove_dir_all(&directory);
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--target"]);
    let output = pip.arg(&directory).arg("--requirement").arg(requirements).output();
    let output = output.unwrap_or_else(|error| panic!("python3: {error} (install python3 and python3-pip)"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "pip (it needs python3-pip, and PyPI within reach): {errors}");
    fs::write(installed, wanted).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    directory
}
