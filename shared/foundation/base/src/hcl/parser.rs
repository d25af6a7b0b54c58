//! A recursive-descent parser that builds the tree from tokens.

use serde_json::{Map, Value};

use super::{
    DEPTH_MAX, SyntaxError,
    lexer::{Lexer, SourceOffset, Token},
    parse_json,
    repeats::{JsonWithRepeats, Repeats},
};
use crate::secrets::{is_secret_name, without_quoted};

/// A parser with one token of lookahead.
pub struct Parser<'a> {
    text: &'a str,
    lexer: Lexer<'a>,
    lookahead: Option<(Token, SourceOffset)>,
    repeats: Repeats,
    is_lenient: bool,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str, repeats: Repeats) -> Self {
        Self { text, lexer: Lexer::new(text), lookahead: None, repeats, is_lenient: false }
    }

    /// A parser that also accepts surplus commas in lists, and a last setting without a value.
    pub fn lenient(text: &'a str) -> Self {
        Self { is_lenient: true, ..Self::new(text, Repeats::KeepAll) }
    }

    /// Parses the whole text, as JSON if it begins with `{`.
    pub fn body(mut self) -> Result<Map<String, Value>, SyntaxError> {
        if *self.peek()? == Token::Symbol('{') {
            return match self.repeats {
                Repeats::KeepLast => parse_json(self.text),
                Repeats::KeepAll => parse_json(self.text).map(JsonWithRepeats::into_object),
            };
        }

        let object = self.items(0)?;
        let (token, offset) = self.take()?;
        match token {
            Token::End => Ok(object),
            token => Err(self.lexer.error(offset, format!("unexpected {} (no block is open)", token.describe()))),
        }
    }

    fn peek(&mut self) -> Result<&Token, SyntaxError> {
        if self.lookahead.is_none() {
            self.lookahead = Some(self.lexer.next()?);
        }
        Ok(self.lookahead.as_ref().map_or(&Token::End, |(token, _)| token))
    }

    fn take(&mut self) -> Result<(Token, SourceOffset), SyntaxError> {
        match self.lookahead.take() {
            Some(token) => Ok(token),
            None => self.lexer.next(),
        }
    }

    /// Parses the items of a body or an object, up to its end.
    fn items(&mut self, depth: usize) -> Result<Map<String, Value>, SyntaxError> {
        let mut object = Map::new();
        while !matches!(self.peek()?, Token::End | Token::Symbol('}' | ']' | '[' | '{' | '=' | ',')) {
            let (key, value) = self.item(depth)?;
            // Null comes only from a last `name =` without a value in lenient mode. That setting is dropped.
            if !value.is_null() {
                self.repeats.put(&mut object, key, value);
            }
            if *self.peek()? == Token::Symbol(',') {
                self.take()?;
            }
        }
        Ok(object)
    }

    fn item(&mut self, depth: usize) -> Result<(String, Value), SyntaxError> {
        let (token, offset) = self.take()?;
        let first = match token {
            Token::Word(key) | Token::Text(key) => key,
            token => {
                let problem = format!("expected the name of a setting, found {}", token.describe());
                return Err(self.lexer.error(offset, problem));
            }
        };

        match self.item_value(&first, depth) {
            Ok(value) => Ok((first, value)),
            Err(error) if is_secret_name(&first) => {
                Err(SyntaxError { problem: without_quoted(&error.problem, |text| text == first), ..error })
            }
            Err(error) => Err(error),
        }
    }

    /// What follows the first key of an item.
    fn item_value(&mut self, first: &str, depth: usize) -> Result<Value, SyntaxError> {
        let mut labels = Vec::new();
        loop {
            let (token, offset) = self.take()?;
            match token {
                Token::Symbol('=') if labels.is_empty() => return self.value(depth),
                Token::Symbol('{') => {
                    let mut value = self.object(offset, depth + 1 + labels.len())?;
                    for label in labels.into_iter().rev() {
                        value = Value::Object(Map::from_iter([(label, value)]));
                    }
                    return Ok(value);
                }
                Token::Text(label) | Token::Word(label) if depth + labels.len() < DEPTH_MAX => labels.push(label),
                token => {
                    let problem = format!("{first:?}: expected \"=\" or \"{{\", found {}", token.describe());
                    return Err(self.lexer.error(offset, problem));
                }
            }
        }
    }

    fn value(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        let (token, offset) = self.take()?;
        match token {
            Token::Text(text) => Ok(Value::String(text)),
            Token::Integer(number) | Token::Float(number) => Ok(Value::Number(number)),
            Token::Word(word) if word == "true" || word == "false" => Ok(Value::Bool(word == "true")),
            Token::Word(word) => {
                let problem = format!("unexpected {word:?} (write text in quotes: \"{word}\")");
                Err(self.lexer.error(offset, problem))
            }
            Token::Symbol('{') => self.object(offset, depth + 1),
            Token::Symbol('[') => self.list(offset, depth + 1),
            Token::End if self.is_lenient => Ok(Value::Null),
            token => Err(self.lexer.error(offset, format!("expected a value, found {}", token.describe()))),
        }
    }

    /// Parses an object after its opening brace.
    fn object(&mut self, start: SourceOffset, depth: usize) -> Result<Value, SyntaxError> {
        self.lexer.check_depth(start, depth)?;
        let object = self.items(depth)?;
        let (token, offset) = self.take()?;
        match token {
            Token::Symbol('}') => Ok(Value::Object(object)),
            Token::End => Err(self.lexer.error(start, "this \"{\" is never closed")),
            token => Err(self.lexer.error(offset, format!("expected a setting or \"}}\", found {}", token.describe()))),
        }
    }

    /// Parses a list after its opening bracket.
    fn list(&mut self, start: SourceOffset, depth: usize) -> Result<Value, SyntaxError> {
        self.lexer.check_depth(start, depth)?;
        let mut list = Vec::new();
        loop {
            while self.is_lenient && *self.peek()? == Token::Symbol(',') {
                self.take()?;
            }
            if *self.peek()? == Token::Symbol(']') {
                self.take()?;
                return Ok(Value::Array(list));
            }
            if *self.peek()? == Token::End {
                return Err(self.lexer.error(start, "this \"[\" is never closed"));
            }

            list.push(self.value(depth)?);
            let (token, offset) = self.take()?;
            match token {
                Token::Symbol(']') => return Ok(Value::Array(list)),
                Token::Symbol(',') => {}
                Token::End => return Err(self.lexer.error(start, "this \"[\" is never closed")),
                token => {
                    let problem = format!("expected \",\" or \"]\" in a list, found {}", token.describe());
                    return Err(self.lexer.error(offset, problem));
                }
            }
        }
    }
}
