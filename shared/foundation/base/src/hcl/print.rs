//! Writes a tree as HCL. Parsing the result returns the same tree, without nulls, because HCL has no null.

use std::fmt::{self, Display, Formatter, Write};

use serde_json::{Map, Value};

use super::lexer::is_word_part;

/// Formats a body as HCL, with one setting per line.
///
/// ```
/// let body = serde_json::json!({"ports": {"http": 80}, "server": true});
/// let printed = lictor_base::hcl::Printed(body.as_object().unwrap()).to_string();
/// assert_eq!(printed, "ports = {\n  http = 80\n}\nserver = true\n");
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Printed<'a>(pub &'a Map<String, Value>);

impl Display for Printed<'_> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        items(out, self.0, 0)
    }
}

fn items(out: &mut Formatter<'_>, object: &Map<String, Value>, depth: usize) -> fmt::Result {
    for (key, value) in object.iter().filter(|(_, value)| !value.is_null()) {
        write!(out, "{:1$}", "", depth * 2)?;
        let bare = key.starts_with(|c: char| c.is_alphabetic() || c == '_') && key.chars().all(is_word_part);
        if bare {
            out.write_str(key)?
        } else {
            text(out, key)?
        }
        out.write_str(" = ")?;
        print(out, value, depth)?;
        out.write_char('\n')?;
    }
    Ok(())
}

fn print(out: &mut Formatter<'_>, value: &Value, depth: usize) -> fmt::Result {
    match value {
        Value::Null => Ok(()),
        Value::Bool(flag) => write!(out, "{flag}"),
        Value::Number(number) => write!(out, "{number}"),
        Value::String(content) => text(out, content),
        Value::Array(list) => {
            out.write_char('[')?;
            for (number, item) in list.iter().filter(|item| !item.is_null()).enumerate() {
                out.write_str(if number == 0 { "" } else { ", " })?;
                print(out, item, depth)?;
            }
            out.write_char(']')
        }
        Value::Object(object) => {
            out.write_str("{\n")?;
            items(out, object, depth + 1)?;
            write!(out, "{:1$}}}", "", depth * 2)
        }
    }
}

fn text(out: &mut Formatter<'_>, content: &str) -> fmt::Result {
    out.write_char('"')?;
    for c in content.chars() {
        match c {
            '"' | '\\' => write!(out, "\\{c}")?,
            '\n' => out.write_str("\\n")?,
            // Escaped so that `${` is not parsed as an interpolation.
            '$' => out.write_str("\\u0024")?,
            c if c.is_control() => write!(out, "\\U{:08x}", u32::from(c))?,
            c => out.write_char(c)?,
        }
    }
    out.write_char('"')
}
