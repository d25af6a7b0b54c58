//! A recursive-descent parser that builds the tree from tokens.

use serde_json::{Map, Value};

use super::{
    DEPTH_MAX, SyntaxError,
    lexer::{Lexer, SourceOffset, Token},
    parse_json,
    repeats::{JsonWithRepeats, Repeats},
};

/// A parser with one token of lookahead.
pub struct Parser<'a> {
    text: &'a str,
    lexer: Lexer<'a>,
    ahead: Option<(Token, SourceOffset)>,
    repeats: Repeats,
    is_lenient: bool,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str, repeats: Repeats) -> Self {
        Self { text, lexer: Lexer::new(text), ahead: None, repeats, is_lenient: false }
    }

    /// A parser that also accepts surplus commas in lists, and a last setting without a value.
    pub fn lenient(text: &'a str) -> Self {
        Self { is_lenient: true, ..Self::new(text, Repeats::AllCount) }
    }

    /// Parses the whole text.
    pub fn body(mut self) -> Result<Map<String, Value>, SyntaxError> {
        if *self.peek()? == Token::Sign('{') {
            return match self.repeats {
                Repeats::LastCounts => parse_json(self.text),
                Repeats::AllCount => parse_json(self.text).map(JsonWithRepeats::into_object),
            };
        }
        let object = self.items(0)?;
        let (token, source_offset) = self.take()?;
        match token {
            Token::End => Ok(object),
            token => {
                Err(self.lexer.error(source_offset, format!("unexpected {} (no block is open)", token.describe())))
            }
        }
    }

    fn peek(&mut self) -> Result<&Token, SyntaxError> {
        if self.ahead.is_none() {
            self.ahead = Some(self.lexer.next()?);
        }
        Ok(self.ahead.as_ref().map_or(&Token::End, |(token, _)| token))
    }

    fn take(&mut self) -> Result<(Token, SourceOffset), SyntaxError> {
        match self.ahead.take() {
            Some(token) => Ok(token),
            None => self.lexer.next(),
        }
    }

    /// Parses the items of a body or an object, up to its end.
    fn items(&mut self, depth: usize) -> Result<Map<String, Value>, SyntaxError> {
        let mut object = Map::new();
        while !matches!(self.peek()?, Token::End | Token::Sign('}' | ']' | '[' | '{' | '=' | ',')) {
            let (key, value) = self.item(depth)?;
            // HCL has no null: it stands for a missing value.
            if !value.is_null() {
                self.repeats.put(&mut object, key, value);
            }
            if *self.peek()? == Token::Sign(',') {
                self.take()?;
            }
        }
        Ok(object)
    }

    fn item(&mut self, depth: usize) -> Result<(String, Value), SyntaxError> {
        let (token, source_offset) = self.take()?;
        let first = match token {
            Token::Word(key) | Token::Text(key) => key,
            token => {
                let problem = format!("expected the name of a setting, found {}", token.describe());
                return Err(self.lexer.error(source_offset, problem));
            }
        };
        let mut labels = Vec::new();
        loop {
            let (token, source_offset) = self.take()?;
            match token {
                Token::Sign('=') if labels.is_empty() => return Ok((first, self.value(depth)?)),
                Token::Sign('{') => {
                    let mut value = self.object(source_offset, depth + 1 + labels.len())?;
                    for label in labels.into_iter().rev() {
                        value = Value::Object(Map::from_iter([(label, value)]));
                    }
                    return Ok((first, value));
                }
                Token::Text(label) | Token::Word(label) if depth + labels.len() < DEPTH_MAX => labels.push(label),
                token => {
                    let problem = format!("{first:?}: expected \"=\" or \"{{\", found {}", token.describe());
                    return Err(self.lexer.error(source_offset, problem));
                }
            }
        }
    }

    fn value(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        let (token, source_offset) = self.take()?;
        match token {
            Token::Text(text) => Ok(Value::String(text)),
            Token::Whole(number) | Token::Float(number) => Ok(Value::Number(number)),
            Token::Word(word) if word == "true" || word == "false" => Ok(Value::Bool(word == "true")),
            Token::Word(word) => {
                let problem = format!("unexpected {word:?} (write text in quotes: \"{word}\")");
                Err(self.lexer.error(source_offset, problem))
            }
            Token::Sign('{') => self.object(source_offset, depth + 1),
            Token::Sign('[') => self.list(source_offset, depth + 1),
            Token::End if self.is_lenient => Ok(Value::Null),
            token => Err(self.lexer.error(source_offset, format!("expected a value, found {}", token.describe()))),
        }
    }

    /// Parses an object after its opening brace.
    fn object(&mut self, start: SourceOffset, depth: usize) -> Result<Value, SyntaxError> {
        self.lexer.refuse_depth(start, depth)?;
        let object = self.items(depth)?;
        let (token, source_offset) = self.take()?;
        match token {
            Token::Sign('}') => Ok(Value::Object(object)),
            Token::End => Err(self.lexer.error(start, "this \"{\" is never closed")),
            token => Err(self
                .lexer
                .error(source_offset, format!("expected a setting or \"}}\", found {}", token.describe()))),
        }
    }

    /// Parses a list after its opening bracket.
    fn list(&mut self, start: SourceOffset, depth: usize) -> Result<Value, SyntaxError> {
        self.lexer.refuse_depth(start, depth)?;
        let mut list = Vec::new();
        loop {
            while self.is_lenient && *self.peek()? == Token::Sign(',') {
                self.take()?;
            }
            if *self.peek()? == Token::Sign(']') {
                self.take()?;
                return Ok(Value::Array(list));
            }
            if *self.peek()? == Token::End {
                return Err(self.lexer.error(start, "this \"[\" is never closed"));
            }
            list.push(self.value(depth)?);
            let (token, source_offset) = self.take()?;
            match token {
                Token::Sign(']') => return Ok(Value::Array(list)),
                Token::Sign(',') => {}
                Token::End => return Err(self.lexer.error(start, "this \"[\" is never closed")),
                token => {
                    let problem = format!("expected \",\" or \"]\" in a list, found {}", token.describe());
                    return Err(self.lexer.error(source_offset, problem));
                }
            }
        }
    }
}
