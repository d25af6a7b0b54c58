//! Links in the book (`docs/`) resolve, and every log message is explained. `tests/manual/` runs the commands.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    fs,
    path::{Component, Path, PathBuf},
};

use lictor_tests::{
    source::{files, root},
    tier,
};
use regex::Regex;

/// The page that explains log messages.
const LOGS: &str = "reference/logs.md";
/// The sources whose log messages must be explained.
const LOGGING: [&str; 5] = ["shared", "server/src", "sidecar/src", "proto/src", "cli/src"];

fn book() -> PathBuf {
    root().join("docs/src")
}

/// The text of a page without blocks, comments and code, which contain no links or headings.
fn prose(path: &Path) -> String {
    let hidden = Regex::new(r"(?s)<!--.*?-->|```.*?```").unwrap();
    let code = Regex::new("`[^`\n]*`").unwrap();
    let text = fs::read_to_string(path).unwrap();
    code.replace_all(&hidden.replace_all(&text, ""), "").into_owned()
}

/// The anchors of a page's headings, as mdBook generates them.
fn anchors(path: &Path) -> BTreeSet<String> {
    let hidden = Regex::new(r"(?s)<!--.*?-->|```.*?```").unwrap();
    let text = fs::read_to_string(path).unwrap();
    let text = hidden.replace_all(&text, "").into_owned();
    let headings = text.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim());
    let name = |heading: &str| {
        let kept = heading.chars().filter_map(|character| match character {
            '_' | '-' => Some(character),
            _ if character.is_alphanumeric() => Some(character.to_ascii_lowercase()),
            _ if character.is_whitespace() => Some('-'),
            _ => None,
        });
        kept.collect::<String>()
    };
    headings.map(name).collect()
}

/// The path without `.` and `..`.
fn plain(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => _ = plain.pop(),
            Component::CurDir => {}
            part => plain.push(part),
        }
    }
    plain
}

/// The targets of a page's links and images, except external URLs.
fn links(path: &Path) -> Vec<(PathBuf, Option<String>)> {
    let link = Regex::new(r#"\]\(([^)\s]+)\)|(?:src|href)="([^"]+)""#).unwrap();
    let text = prose(path);
    let targets = link.captures_iter(&text).filter_map(|found| found.get(1).or(found.get(2)));
    let inside = targets.map(|target| target.as_str()).filter(|target| !target.contains("://"));
    let split = inside.map(|target| match target.split_once('#') {
        Some((file, anchor)) => (file, Some(anchor.to_owned())),
        None => (target, None),
    });
    let lead = split.map(|(file, anchor)| {
        let to = if file.is_empty() { path.to_owned() } else { path.parent().unwrap().join(file) };
        (plain(&to), anchor)
    });
    lead.collect()
}

#[tier(quick)]
#[test]
fn links_lead_somewhere_and_no_page_is_missing() {
    let book = book();
    let mut wrong = Vec::new();
    let summary = book.join("SUMMARY.md");
    let pages = files(&book, "md");
    let mut known = BTreeMap::new();
    let mut has_anchor =
        |page: &Path, anchor: &str| known.entry(page.to_owned()).or_insert_with(|| anchors(page)).contains(anchor);
    for page in &pages {
        for (to, anchor) in links(page) {
            let from = page.display();
            if !to.is_file() {
                wrong.push(format!("{from}: there is no {}", to.display()));
            } else if anchor.as_ref().is_some_and(|anchor| !has_anchor(&to, anchor)) {
                wrong.push(format!("{from}: {} has no {}", to.display(), anchor.unwrap_or_default()));
            }
        }
    }
    let listed: BTreeSet<PathBuf> = links(&summary).into_iter().map(|(page, _)| page).collect();
    let unlisted = pages.iter().filter(|page| **page != summary && !listed.contains(*page));
    wrong.extend(unlisted.map(|page| format!("{} is not in SUMMARY.md", page.display())));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tier(quick)]
#[test]
fn each_page_lies_in_the_folder_of_its_part() {
    let summary = fs::read_to_string(book().join("SUMMARY.md")).unwrap();
    let link = Regex::new(r"\]\(([^)]+)\)").unwrap();
    // The book's title and its introduction come before the parts.
    for part in summary.split("\n# ").skip(1) {
        let folder = part.split([':', '\n']).next().unwrap().to_lowercase();
        for found in link.captures_iter(part) {
            assert!(Path::new(&found[1]).starts_with(&folder), "{} belongs in {folder}/", &found[1]);
        }
    }
}

#[tier(quick)]
#[test]
fn redirects_lead_to_pages() {
    let settings = fs::read_to_string(root().join("docs/book.toml")).unwrap();
    let redirect = Regex::new(r#"(?m)^"/(.+)\.html" = "(.+)\.html"$"#).unwrap();
    assert!(redirect.is_match(&settings));
    for found in redirect.captures_iter(&settings) {
        let from = book().join(&found[1]).with_extension("md");
        let to = plain(&from.with_file_name(&found[2]).with_extension("md"));
        assert!(to.is_file() && !from.exists(), "{}", &found[0]);
    }
}

/// The last string literal among the arguments of a macro.
fn last_text(arguments: &str) -> Option<&str> {
    let mut depth = 1;
    let mut begin = None;
    let mut found = None;
    let mut is_escaped = false;
    for (at, character) in arguments.char_indices() {
        match (begin, character) {
            _ if is_escaped => is_escaped = false,
            (Some(_), '\\') => is_escaped = true,
            (Some(from), '"') => (found, begin) = (Some(&arguments[from..at]), None),
            (Some(_), _) => {}
            (None, '"') => begin = Some(at + 1),
            (None, '(') => depth += 1,
            (None, ')') => depth -= 1,
            (None, _) => {}
        }
        if depth == 0 {
            break;
        }
    }
    found
}

/// The source files that log, without tests, with each string literal joined into one line.
fn sources() -> Vec<String> {
    let continued = Regex::new(r"\\\n\s*").unwrap();
    let is_test = |path: &PathBuf| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        name.ends_with("tests")
            || path
                .components()
                .any(|part| ["tests", "benches", "examples"].map(OsStr::new).contains(&part.as_os_str()))
    };
    let root = root();
    let paths = LOGGING.iter().flat_map(|package| files(&root.join(package), "rs"));
    let read = |path: PathBuf| {
        let text = fs::read_to_string(path).unwrap();
        let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        continued.replace_all(text, "").into_owned()
    };
    paths.filter(|path| !is_test(path)).map(read).collect()
}

/// The messages that a source file logs with these macros, with their level.
fn messages(source: &str) -> Vec<(String, String)> {
    let written = Regex::new(r"(?:^|[^a-z_])(info|warn|error)!\(").unwrap();
    let message = |found: regex::Captures<'_>| {
        let arguments = &source[found.get(0)?.end()..];
        Some((found[1].to_owned(), last_text(arguments)?.to_owned()))
    };
    // A message that starts with a placeholder is built elsewhere.
    written.captures_iter(source).filter_map(message).filter(|(_, text)| !text.starts_with('{')).collect()
}

#[tier(quick)]
#[test]
fn every_line_of_the_log_is_explained() {
    let row = Regex::new(r"(?m)^\| `([^`]+)` \| (info|warn|error) \|").unwrap();
    let text = fs::read_to_string(book().join(LOGS)).unwrap();
    let rows: Vec<(String, String)> =
        row.captures_iter(&text).map(|found| (found[2].to_owned(), found[1].to_owned())).collect();
    let sources = sources();
    let messages: BTreeSet<_> = sources.iter().flat_map(|source| messages(source)).collect();
    assert!(messages.len() > 50, "{messages:?}");
    let explains = |(level, text): &(String, String), message: &(String, String)| {
        *level == message.0 && message.1.contains(text.as_str())
    };
    let unknown = messages.iter().filter(|message| !rows.iter().any(|row| explains(row, message)));
    let unknown = unknown.map(|(level, text)| format!("not explained: {level}: {text}"));
    let gone = rows.iter().filter(|(_, text)| !sources.iter().any(|source| source.contains(text.as_str())));
    let gone = gone.map(|(level, text)| format!("not written any more: {level}: {text}"));
    let wrong: Vec<String> = unknown.chain(gone).collect();
    assert!(wrong.is_empty(), "{LOGS}\n{}", wrong.join("\n"));
}
