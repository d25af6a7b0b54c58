//! Address templates such as `{{ GetInterfaceIP "eth0" }}`, in the language of Consul's configuration files
//! (go-sockaddr):
//!
//! ```text
//! template := "{{" ["-"] pipeline ["-"] "}}"       "-" trims white space on that side
//! pipeline := call { "|" call }                    the result of a call is the last argument of the next
//! call     := function { argument }
//! argument := "text" | `text` | word | "." | "(" pipeline ")"
//! ```
//!
//! `.` is the list of all addresses of the host. [`functions`] implements the functions, [`values`] attributes and
//! arithmetic, [`networks`] the networks that RFCs reserve. A pipeline without a result expands to an empty string,
//! which each setting handles. Variables, conditions and loops are not supported.

mod error;
mod functions;
mod networks;
#[cfg(test)]
mod tests;
mod values;

use std::{iter::Peekable, vec::IntoIter};

use self::error::{ExpandError, TemplateError};
pub use self::networks::{in_network, is_forwardable, is_reserved};
use super::host::Interface;

/// Maximum nesting depth of parentheses.
const DEPTH_MAX: usize = 16;

/// Expands the templates in `text`.
pub fn expand(text: &str, interfaces: &[Interface]) -> Result<String, ExpandError> {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        expanded += before;
        let (tokens, length) = tokens(after).map_err(|cause| ExpandError::Syntax { text: text.into(), cause })?;
        let (template, behind) = after.split_at(length);
        let value = evaluate(tokens, interfaces)
            .map_err(|cause| ExpandError::Evaluation { template: template.into(), cause })?;

        if template.starts_with("- ") {
            expanded.truncate(expanded.trim_end().len());
        }
        expanded += &value;
        rest = behind.trim_prefix("}}");
        if template.ends_with(" -") {
            rest = rest.trim_start();
        }
    }
    Ok(expanded + rest)
}

#[derive(Debug)]
enum Token {
    /// A quoted string.
    Text(String),
    /// The name of a function, a number, or a dot.
    Word(String),
    /// `|`, `(` or `)`.
    Punctuation(char),
}

/// Reads tokens up to `}}`. Returns them with the length of the text before it.
fn tokens(template: &str) -> Result<(Vec<Token>, usize), TemplateError> {
    let mut tokens = Vec::new();
    let mut at = if template.starts_with("- ") { 2 } else { 0 };
    loop {
        let rest = template[at..].trim_start();
        at = template.len() - rest.len();
        if rest.starts_with("}}") {
            return Ok((tokens, at));
        }
        if rest.starts_with("-}}") {
            return Ok((tokens, at + 1));
        }

        let Some(first) = rest.chars().next() else { return Err(TemplateError::UnclosedTemplate) };
        let (token, length) = match first {
            '|' | '(' | ')' => (Token::Punctuation(first), 1),
            '`' => {
                let length = rest[1..].find('`').ok_or(TemplateError::UnterminatedQuote)?;
                (Token::Text(rest[1..=length].into()), length + 2)
            }
            '"' => quoted(rest)?,
            _ => {
                let is_end = |c: char| c.is_whitespace() || "|()\"`}".contains(c);
                let length = rest.find(is_end).unwrap_or(rest.len());
                if length == 0 {
                    return Err(TemplateError::UnexpectedCharacter(first));
                }
                (Token::Word(rest[..length].into()), length)
            }
        };
        tokens.push(token);
        at += length;
    }
}

/// Reads a double-quoted string at the beginning of `rest`. Returns it with its length. The escapes are those of JSON.
fn quoted(rest: &str) -> Result<(Token, usize), TemplateError> {
    let mut escaped = false;
    let end = rest[1..].find(|c: char| {
        let ends = c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
        ends
    });
    let length = end.ok_or(TemplateError::UnterminatedQuote)? + 2;
    let written = &rest[..length];
    let text = serde_json::from_str(written).map_err(|_| TemplateError::UnknownEscape(written.into()))?;
    Ok((Token::Text(text), length))
}

/// The result of a call.
#[derive(Clone, Debug)]
enum Value {
    Interfaces(Vec<Interface>),
    Text(String),
}

fn evaluate(tokens: Vec<Token>, interfaces: &[Interface]) -> Result<String, TemplateError> {
    let mut evaluation = Evaluation { tokens: tokens.into_iter().peekable(), interfaces };
    let value = evaluation.pipeline(0)?;
    match (value, evaluation.tokens.next()) {
        (Value::Text(text), None) => Ok(text),
        (Value::Interfaces(_), None) => Err(TemplateError::ResultIsList),
        (_, Some(_)) => Err(TemplateError::UnexpectedParenthesis),
    }
}

struct Evaluation<'a> {
    tokens: Peekable<IntoIter<Token>>,
    interfaces: &'a [Interface],
}

impl Evaluation<'_> {
    /// Evaluates calls up to the end or a closing parenthesis, which is not consumed.
    fn pipeline(&mut self, depth: usize) -> Result<Value, TemplateError> {
        let mut value = self.call(None, depth)?;
        while self.tokens.next_if(|token| matches!(token, Token::Punctuation('|'))).is_some() {
            value = self.call(Some(value), depth)?;
        }
        Ok(value)
    }

    fn call(&mut self, before: Option<Value>, depth: usize) -> Result<Value, TemplateError> {
        let is_name = |token: &Token| matches!(token, Token::Word(word) if word.starts_with(char::is_alphabetic));
        let function = self.tokens.next_if(is_name);
        let mut arguments = Vec::new();
        while let Some(token) = self.tokens.next_if(|token| !matches!(token, Token::Punctuation('|' | ')'))) {
            arguments.push(match token {
                Token::Word(word) if word == "." => Value::Interfaces(self.interfaces.to_vec()),
                Token::Word(text) | Token::Text(text) => Value::Text(text),
                Token::Punctuation(_) => self.parenthesised(depth + 1)?,
            });
        }
        arguments.extend(before);

        match (function, arguments.len()) {
            (Some(Token::Word(function)), _) => functions::call(&function, arguments, self.interfaces),
            (_, 1) => Ok(arguments.remove(0)),
            (_, 0) => Err(TemplateError::Empty),
            _ => Err(TemplateError::MissingFunction),
        }
    }

    /// Evaluates a pipeline in parentheses. The opening one is already consumed.
    fn parenthesised(&mut self, depth: usize) -> Result<Value, TemplateError> {
        if depth > DEPTH_MAX {
            return Err(TemplateError::TooDeep);
        }
        let value = self.pipeline(depth)?;
        self.tokens.next().map(|_| value).ok_or(TemplateError::UnclosedParenthesis)
    }
}
