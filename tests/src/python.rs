//! Packages from PyPI that tests need. Each folder of scripts has its own, below `target/tmp`.

use std::{fs, path::PathBuf, process::Command};

use crate::{binary, command::attempt, source};

/// The folders with a file `requirements.txt`.
const FOLDERS: [&str; 4] = ["examples/watch-python", "tests/openapi", "tests/page", "tests/xds"];

/// The directory for the `PYTHONPATH` of the scripts in this folder of the source tree.
///
/// # Panics
/// The packages are not installed.
pub fn packages(folder: &str) -> PathBuf {
    binary::prepared(directory(folder))
}

fn directory(folder: &str) -> PathBuf {
    binary::target().join("tmp/python").join(folder)
}

/// Installs the packages of all folders, unless their requirements and the version of Python are unchanged.
///
/// # Errors
/// `python3` or pip is missing, or a package cannot be downloaded.
pub fn install() -> Result<(), String> {
    let version = attempt(Command::new("python3").args(["-m", "pip", "--version"]));
    let version = version.map_err(|error| format!("{error} (Debian: apt-get install python3-pip)"))?;
    FOLDERS.iter().try_for_each(|folder| install_folder(folder, &version))
}

fn install_folder(folder: &str, version: &str) -> Result<(), String> {
    let requirements = source::root().join(folder).join("requirements.txt");
    let wanted =
        fs::read_to_string(&requirements).map_err(|error| format!("{}: {error}", requirements.display()))? + version;
    let directory = directory(folder);
    let record = directory.join("installed.txt");
    let _lock = binary::lock(&directory)?;
    if fs::read_to_string(&record).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }

    eprintln!("Installing the Python packages of {folder} in {}", directory.display());
    // Left over from other requirements or an interrupted installation.
    let _ = fs::remove_dir_all(&directory);
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--target"]);
    attempt(pip.arg(&directory).arg("--requirement").arg(requirements))?;
    fs::write(&record, wanted).map_err(|error| format!("{}: {error}", record.display()))
}
