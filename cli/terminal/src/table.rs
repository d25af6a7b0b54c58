//! Text tables with columns as wide as their widest field, for all commands that print tables. Control
//! characters are escaped if standard output is a terminal.

use std::borrow::Cow;

use crate::text;

/// The gap between two columns.
const GAP: &str = "  ";

/// Formats a table with a header. The last column is not padded. Each row must have as many fields as the header.
pub fn aligned(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let header_row = header.iter().map(|name| (*name).to_string()).collect();
    let rows: Vec<Vec<String>> = std::iter::once(header_row).chain(rows).collect();
    lines(&rows, GAP)
}

/// Formats a table without a header, with `gap` between the columns. The last column is not padded.
pub fn lines(rows: &[Vec<String>], gap: &str) -> String {
    let rows: Vec<Vec<Cow<'_, str>>> =
        rows.iter().map(|row| row.iter().map(|field| text::field(field)).collect()).collect();

    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width_of = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|field| width(field)).max();
    let widths: Vec<usize> = (0..columns).map(|column| width_of(column).unwrap_or(0)).collect();

    let mut text = String::new();
    for row in &rows {
        for (column, (field, width)) in row.iter().zip(&widths).enumerate() {
            if column + 1 == row.len() {
                text.push_str(field);
            } else {
                text.push_str(&format!("{field:width$}{gap}"));
            }
        }
        text.push('\n');
    }
    text
}

fn width(field: &str) -> usize {
    field.chars().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_field() {
        let row = |fields: [&str; 3]| fields.map(String::from).to_vec();
        let table = aligned(&["Name", "A", "Last"], [row(["é", "10.0.0.1", "x"]), row(["longer", "", "y"])]);
        assert_eq!(table, "Name    A         Last\né       10.0.0.1  x\nlonger            y\n");
        assert_eq!(aligned(&["Name", "DC"], []), "Name  DC\n");
        assert_eq!(lines(&[], "  "), "");
    }
}
