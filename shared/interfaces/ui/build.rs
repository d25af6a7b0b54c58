//! Lists the files of the web page, so that none can be missing in the program.

use std::{
    env,
    ffi::OsStr,
    fmt::Write as _,
    fs, io,
    path::{self, Path, PathBuf},
};

const PAGE: &str = "page";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={PAGE}");
    let out = env::var_os("OUT_DIR").map(PathBuf::from).ok_or_else(|| io::Error::other("OUT_DIR is missing"))?;
    let mut files = Vec::new();
    find(Path::new(PAGE), &mut files)?;
    files.sort();
    let mut list = String::new();
    for path in &files {
        let name = path.strip_prefix(PAGE).map_err(io::Error::other)?;
        let content = format!("include_str!({:?})", path::absolute(path)?);
        writeln!(list, "({name:?}, {content}),").map_err(io::Error::other)?;
    }
    fs::write(out.join("files.rs"), format!("&[{list}]"))
}

/// Finds all files below a directory.
fn find(directory: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            find(&path, found)?;
        } else if path.file_name().and_then(OsStr::to_str).is_some_and(|name| !name.starts_with('.')) {
            found.push(path);
        }
    }
    Ok(())
}
