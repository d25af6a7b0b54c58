//! A recursive-descent parser that builds a document from tokens.

use serde_json::Value;

use super::{
    DEPTH_MAX, Document, Member, Node, SyntaxError,
    lexer::{Lexer, SourceOffset, Token},
};
use crate::secrets::{is_secret_name, without_quoted};

/// A parser with one token of lookahead.
pub struct Parser<'a> {
    text: &'a str,
    lexer: Lexer<'a>,
    lookahead: Option<(Token, SourceOffset)>,
    is_lenient: bool,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str) -> Self {
        Self { text, lexer: Lexer::new(text), lookahead: None, is_lenient: false }
    }

    /// A parser that also accepts surplus commas in lists, and a last setting without a value.
    pub fn lenient(text: &'a str) -> Self {
        Self { is_lenient: true, ..Self::new(text) }
    }

    /// Parses the whole text, as JSON if it begins with `{`.
    pub fn document(mut self) -> Result<Document<'a>, SyntaxError> {
        if *self.peek()? == Token::Symbol('{') {
            return Document::parse_json(self.text);
        }

        let members = self.items(0)?;
        let (token, offset) = self.take()?;
        match token {
            Token::End => Ok(Document::new(self.text, Node::Object(members), true)),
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
    fn items(&mut self, depth: usize) -> Result<Vec<Member>, SyntaxError> {
        let mut members = Vec::new();
        while !matches!(self.peek()?, Token::End | Token::Symbol('}' | ']' | '[' | '{' | '=' | ',')) {
            let member = self.item(depth)?;
            // Null comes only from a last `name =` without a value in lenient mode. That setting is dropped.
            if !matches!(member.value, Node::Scalar(Value::Null)) {
                members.push(member);
            }
            if *self.peek()? == Token::Symbol(',') {
                self.take()?;
            }
        }
        Ok(members)
    }

    fn item(&mut self, depth: usize) -> Result<Member, SyntaxError> {
        let (token, offset) = self.take()?;
        let first = match token {
            Token::Word(key) | Token::Text(key) => key,
            token => {
                let problem = format!("expected the name of a setting, found {}", token.describe());
                return Err(self.lexer.error(offset, problem));
            }
        };

        match self.item_value(&first, depth) {
            Ok(value) => Ok(Member { key: first, value, offset }),
            Err(error) if is_secret_name(&first) => {
                Err(SyntaxError { problem: without_quoted(&error.problem, |text| text == first), ..error })
            }
            Err(error) => Err(error),
        }
    }

    /// What follows the first key of an item.
    fn item_value(&mut self, first: &str, depth: usize) -> Result<Node, SyntaxError> {
        let mut labels = Vec::new();
        loop {
            let (token, offset) = self.take()?;
            match token {
                Token::Symbol('=') if labels.is_empty() => return self.value(depth),
                Token::Symbol('{') => {
                    let mut value = self.object(offset, depth + 1 + labels.len())?;
                    for (key, offset) in labels.into_iter().rev() {
                        value = Node::Object(vec![Member { key, value, offset }]);
                    }
                    return Ok(value);
                }
                Token::Text(label) | Token::Word(label) if depth + labels.len() < DEPTH_MAX => {
                    labels.push((label, offset));
                }
                token => {
                    let problem = format!("{first:?}: expected \"=\" or \"{{\", found {}", token.describe());
                    return Err(self.lexer.error(offset, problem));
                }
            }
        }
    }

    fn value(&mut self, depth: usize) -> Result<Node, SyntaxError> {
        let (token, offset) = self.take()?;
        match token {
            Token::Text(text) => Ok(Node::Scalar(text.into())),
            Token::Integer(number) | Token::Float(number) => Ok(Node::Scalar(number.into())),
            Token::Word(word) if word == "true" || word == "false" => Ok(Node::Scalar(Value::Bool(word == "true"))),
            Token::Word(word) => {
                let problem = format!("unexpected {word:?} (write text in quotes: \"{word}\")");
                Err(self.lexer.error(offset, problem))
            }
            Token::Symbol('{') => self.object(offset, depth + 1),
            Token::Symbol('[') => self.list(offset, depth + 1),
            Token::End if self.is_lenient => Ok(Node::Scalar(Value::Null)),
            token => Err(self.lexer.error(offset, format!("expected a value, found {}", token.describe()))),
        }
    }

    /// Parses an object after its opening brace.
    fn object(&mut self, start: SourceOffset, depth: usize) -> Result<Node, SyntaxError> {
        self.lexer.check_depth(start, depth)?;
        let members = self.items(depth)?;
        let (token, offset) = self.take()?;
        match token {
            Token::Symbol('}') => Ok(Node::Object(members)),
            Token::End => Err(self.lexer.error(start, "this \"{\" is never closed")),
            token => Err(self.lexer.error(offset, format!("expected a setting or \"}}\", found {}", token.describe()))),
        }
    }

    /// Parses a list after its opening bracket.
    fn list(&mut self, start: SourceOffset, depth: usize) -> Result<Node, SyntaxError> {
        self.lexer.check_depth(start, depth)?;
        let mut list = Vec::new();
        loop {
            while self.is_lenient && *self.peek()? == Token::Symbol(',') {
                self.take()?;
            }
            if *self.peek()? == Token::Symbol(']') {
                self.take()?;
                return Ok(Node::List(list));
            }
            if *self.peek()? == Token::End {
                return Err(self.lexer.error(start, "this \"[\" is never closed"));
            }

            list.push(self.value(depth)?);
            let (token, offset) = self.take()?;
            match token {
                Token::Symbol(']') => return Ok(Node::List(list)),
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
