//! Splits HCL into tokens for the parser. Comments and white space are skipped.

use super::{DEPTH_MAX, SyntaxError, text};
use crate::secrets::without_random_words;

/// Maximum length of a number, in bytes.
const NUMBER_BYTES_MAX: usize = 512;

#[derive(Clone, Debug, PartialEq)]
pub enum Token {
    /// A bare word: a key, a label, or a boolean.
    Word(String),
    /// A quoted string or a heredoc.
    Text(String),
    Integer(serde_json::Number),
    /// A number with a fraction or an exponent.
    Float(serde_json::Number),
    /// `=`, `,`, `{`, `}`, `[` or `]`.
    Symbol(char),
    /// The end of the text.
    End,
}

impl Token {
    /// The token's description in error messages.
    pub fn describe(&self) -> String {
        match self {
            Self::Word(word) => format!("{word:?}"),
            Self::Text(_) => "a string".into(),
            Self::Integer(number) | Self::Float(number) => format!("the number {number}"),
            Self::Symbol(symbol) => format!("\"{symbol}\""),
            Self::End => "the end of the file".into(),
        }
    }
}

/// A position in the text, as a byte offset.
#[derive(Clone, Copy, Debug)]
pub struct SourceOffset(pub usize);

impl SourceOffset {
    /// The line and the character in it, both from 1.
    pub fn line_and_column(self, text: &[u8]) -> (usize, usize) {
        let before = String::from_utf8_lossy(&text[..self.0]);
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        (before.matches('\n').count() + 1, before[line_start..].chars().count() + 1)
    }
}

/// Reads the tokens of a text.
pub struct Lexer<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Lexer<'a> {
    pub fn new(text: &'a str) -> Self {
        let text = text.trim_prefix('\u{feff}');
        Self { text, at: 0 }
    }

    /// Returns the next token and its position.
    pub fn next(&mut self) -> Result<(Token, SourceOffset), SyntaxError> {
        self.skip_blanks()?;
        let source_offset = self.source_offset();
        let token = match self.peek() {
            None => Token::End,
            Some(symbol @ ('=' | ',' | '{' | '}' | '[' | ']')) => {
                self.advance(1);
                Token::Symbol(symbol)
            }
            Some('"') => Token::Text(text::quoted(self)?),
            Some('<') => Token::Text(text::heredoc(self)?),
            Some(c) if c.is_ascii_digit() || c == '-' || c == '.' => self.number()?,
            Some(c) if is_word_start(c) => {
                let rest = self.rest();
                let end = rest.find(|c| !is_word_part(c)).unwrap_or(rest.len());
                self.advance(end);
                Token::Word(rest[..end].into())
            }
            Some(other) => return Err(self.error(source_offset, unexpected(other))),
        };
        Ok((token, source_offset))
    }

    /// The remaining text.
    pub fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// The next character.
    pub fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    /// Skips `bytes` of the remaining text, which must end at a character boundary.
    pub fn advance(&mut self, bytes: usize) {
        self.at += bytes;
    }

    /// The current position.
    pub fn source_offset(&self) -> SourceOffset {
        SourceOffset(self.at)
    }

    /// Creates an error at `source_offset`.
    pub fn error(&self, source_offset: SourceOffset, problem: impl Into<String>) -> SyntaxError {
        let (line, column) = source_offset.line_and_column(self.text.as_bytes());
        SyntaxError { line, column, problem: without_random_words(&problem.into()) }
    }

    /// Fails if the block or list at `source_offset` is nested too deeply.
    pub fn check_depth(&self, source_offset: SourceOffset, depth: usize) -> Result<(), SyntaxError> {
        if depth > DEPTH_MAX {
            return Err(self.error(source_offset, format!("more than {DEPTH_MAX} nested blocks")));
        }
        Ok(())
    }

    fn skip_blanks(&mut self) -> Result<(), SyntaxError> {
        loop {
            let rest = self.rest();
            let blank = rest.len() - rest.trim_start().len();
            self.advance(blank);
            let rest = self.rest();
            if rest.starts_with('#') || rest.starts_with("//") {
                self.advance(rest.find(['\n', '\r']).unwrap_or(rest.len()));
            } else if let Some(comment) = rest.strip_prefix("/*") {
                let end = comment.find("*/");
                let end =
                    end.ok_or_else(|| self.error(self.source_offset(), "unterminated comment (close it with \"*/\")"))?;
                self.advance(end + 4);
            } else {
                return Ok(());
            }
        }
    }

    fn number(&mut self) -> Result<Token, SyntaxError> {
        let rest = self.rest();
        let source_offset = self.source_offset();
        let mut last = ' ';
        let mut is_part = |c: char| {
            let sign = (c == '-' || c == '+') && matches!(last, ' ' | 'e' | 'E');
            last = c;
            sign || c == '.' || c == '_' || c.is_ascii_alphanumeric()
        };
        let end = rest.find(|c| !is_part(c));
        let literal = &rest[..end.unwrap_or(rest.len())];
        if literal.len() > NUMBER_BYTES_MAX {
            return Err(self.error(source_offset, format!("a number of more than {NUMBER_BYTES_MAX} digits")));
        }

        let token = number(literal);
        let problem = || format!("invalid number {literal:?} (write text in quotes: \"{literal}\")");
        let token = token.ok_or_else(|| self.error(source_offset, problem()))?;
        self.advance(literal.len());
        Ok(token)
    }
}

fn unexpected(c: char) -> String {
    match c {
        ';' => "unexpected \";\" (settings need no separator)".into(),
        ':' => "unexpected \":\" (write \"key = value\")".into(),
        '\'' => "unexpected \"'\" (use double quotes for strings)".into(),
        other => format!("unexpected {other:?}"),
    }
}

fn is_word_start(c: char) -> bool {
    c.is_alphabetic() || c == '_'
}

/// Whether the character can be part of a bare word.
pub fn is_word_part(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.')
}

/// Parses a number: `10`, `-1`, `0x1f`, `0644` (octal, as in Go), `1.5`, `2e10`.
fn number(literal: &str) -> Option<Token> {
    let (negative, digits) = match literal.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, literal),
    };
    if !digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }

    let hexadecimal = digits.strip_prefix("0x").or(digits.strip_prefix("0X"));
    let octal = digits.strip_prefix('0').filter(|rest| !rest.is_empty() && rest.bytes().all(|b| b.is_ascii_digit()));
    let (digits, radix) = match (hexadecimal, octal) {
        (Some(digits), _) => (digits, 16),
        (None, Some(digits)) => (digits, 8),
        (None, None) => (digits, 10),
    };
    if digits.bytes().all(|b| b.is_ascii_hexdigit()) && (radix != 10 || digits.bytes().all(|b| b.is_ascii_digit())) {
        let whole = u64::from_str_radix(digits, radix).ok()?;
        let number = if negative { 0_i64.checked_sub_unsigned(whole)?.into() } else { whole.into() };
        return Some(Token::Integer(number));
    }

    let decimal = |c: char| c.is_ascii_digit() || matches!(c, '.' | 'e' | 'E' | '+' | '-');
    if radix != 10 || !digits.chars().all(decimal) {
        return None;
    }
    let float: f64 = literal.parse().ok()?;
    serde_json::Number::from_f64(float).map(Token::Float)
}
