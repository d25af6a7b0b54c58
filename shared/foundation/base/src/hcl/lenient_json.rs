//! JSON as HCL 1 reads it: with Go's escape sequences, commas after last members, any number of commas in lists, members
//! without a value, and too few or too many braces at the end.
//!
//! HCL 1 also ignores all members after a missing comma or a surplus brace. Those are errors here.

use serde_json::{Map, Value};

use super::{
    SyntaxError,
    lexer::{Lexer, Token},
    repeats::Repeats,
    text::quoted_in_json,
};

/// Parses a text that starts with `{`.
pub fn body(text: &str) -> Result<Map<String, Value>, SyntaxError> {
    let mut parser = Parser { lexer: Lexer::new(text) };
    parser.expect('{')?;
    let body = parser.object(0)?;
    if parser.lexer.rest().contains('"') {
        return Err(parser.expected("the end of the file"));
    }
    Ok(body)
}

struct Parser<'a> {
    lexer: Lexer<'a>,
}

impl Parser<'_> {
    /// Parses an object after its opening brace.
    fn object(&mut self, depth: usize) -> Result<Map<String, Value>, SyntaxError> {
        let mut object = Map::new();
        while !self.is_at_end_of_object() {
            if self.peek() != Some('"') {
                return Err(self.expected("a string"));
            }
            let key = quoted_in_json(&mut self.lexer)?;
            if let Some(value) = self.member(depth + 1)? {
                Repeats::KeepAll.put(&mut object, key, value);
            }
            if !self.is_at_end_of_object() {
                self.expect(',')?;
            }
        }
        self.skip('}');
        Ok(object)
    }

    /// Parses a member after its key. Further keys are labels, as in HCL. `None`: the object ends before a value.
    fn member(&mut self, depth: usize) -> Result<Option<Value>, SyntaxError> {
        self.lexer.check_depth(self.lexer.source_offset(), depth)?;
        if self.peek() == Some('"') {
            let label = quoted_in_json(&mut self.lexer)?;
            return Ok(self.member(depth + 1)?.map(|value| Value::from_iter([(label, value)])));
        }
        if !self.is_at_end_of_object() {
            self.expect(':')?;
        }
        if self.is_at_end_of_object() { Ok(None) } else { self.value(depth).map(Some) }
    }

    /// Parses a list after its opening bracket.
    fn list(&mut self, depth: usize) -> Result<Vec<Value>, SyntaxError> {
        let mut list = Vec::new();
        while !self.skip(']') {
            if !self.skip(',') {
                list.push(self.value(depth + 1)?);
            }
        }
        Ok(list)
    }

    fn value(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        self.lexer.check_depth(self.lexer.source_offset(), depth)?;
        if self.skip('{') {
            return self.object(depth).map(Value::Object);
        }
        if self.skip('[') {
            return self.list(depth).map(Value::Array);
        }
        if self.peek() == Some('"') {
            return quoted_in_json(&mut self.lexer).map(Value::String);
        }
        match self.lexer.next()?.0 {
            Token::Integer(number) | Token::Float(number) => Ok(Value::Number(number)),
            Token::Word(word) => word.parse().map_err(|_| self.expected("true, false or null")),
            _ => Err(self.expected("a value")),
        }
    }

    /// Skips white space, and returns the character after it.
    fn peek(&mut self) -> Option<char> {
        let rest = self.lexer.rest();
        self.lexer.advance(rest.len() - rest.trim_start().len());
        self.lexer.peek()
    }

    fn is_at_end_of_object(&mut self) -> bool {
        matches!(self.peek(), None | Some('}'))
    }

    /// Skips the symbol if it comes next.
    fn skip(&mut self, symbol: char) -> bool {
        let is_next = self.peek() == Some(symbol);
        if is_next {
            self.lexer.advance(symbol.len_utf8());
        }
        is_next
    }

    fn expect(&mut self, symbol: char) -> Result<(), SyntaxError> {
        if self.skip(symbol) { Ok(()) } else { Err(self.expected(&format!("\"{symbol}\""))) }
    }

    fn expected(&self, what: &str) -> SyntaxError {
        self.lexer.error(self.lexer.source_offset(), format!("not JSON: expected {what}"))
    }
}
