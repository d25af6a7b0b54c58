//! Reads values of the description, of which any may be missing, and writes them as Markdown.

use serde_json::Value;

pub fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

pub fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A description on one line, in which nothing is taken for HTML.
pub fn prose(value: &Value) -> String {
    let line = join(text(value).split_whitespace().map(str::to_owned), " ");
    let parts = line.split('`').zip([false, true].into_iter().cycle());
    join(parts.map(|(part, is_code)| if is_code { part.to_owned() } else { part.replace('<', "&lt;") }), "`")
}

/// Joins the parts that are not empty.
pub fn join_filled(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    join(parts.into_iter().filter(|part| !part.is_empty()), separator)
}

fn join(parts: impl Iterator<Item = String>, separator: &str) -> String {
    parts.collect::<Vec<_>>().join(separator)
}

pub fn paragraphs(parts: impl IntoIterator<Item = String>) -> String {
    join_filled(parts, "\n\n")
}

/// A table without its empty columns. Without rows, it is empty.
pub fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let rows: Vec<_> = rows.into_iter().collect();
    if rows.is_empty() {
        return String::new();
    }
    let columns: Vec<_> = (0..N).filter(|&column| rows.iter().any(|row| !row[column].is_empty())).collect();
    let line = |row: [String; N]| {
        let cells = columns.iter().map(|&column| row[column].replace('|', r"\|"));
        format!("| {} |", join(cells, " | "))
    };
    let head = [header, ["---"; N]].map(|row| row.map(str::to_owned));
    join(head.into_iter().chain(rows).map(line), "\n")
}

/// The anchor that mdBook gives a heading.
pub fn anchor(heading: &str) -> String {
    let is_dropped = |character: char| !character.is_alphanumeric() && !" -_".contains(character);
    heading.to_lowercase().replace(is_dropped, "").replace(' ', "-")
}
