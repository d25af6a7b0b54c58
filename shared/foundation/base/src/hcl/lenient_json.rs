//! JSON as HCL 1 reads it: with Go's escape sequences, commas after last members, any number of commas in lists, members
//! without a value, and too few or too many braces at the end.
//!
//! HCL 1 also ignores all members after a missing comma or a surplus brace. Those are errors here.

use super::{
    Member, Node, SyntaxError,
    lexer::{Lexer, Token},
    text::quoted_in_json,
};

/// Parses a text that starts with `{`.
pub fn body(text: &str) -> Result<Vec<Member>, SyntaxError> {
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
    fn object(&mut self, depth: usize) -> Result<Vec<Member>, SyntaxError> {
        let mut members = Vec::new();
        while !self.is_at_end_of_object() {
            if self.peek() != Some('"') {
                return Err(self.expected("a string"));
            }
            members.extend(self.member(depth + 1)?);
            if !self.is_at_end_of_object() {
                self.expect(',')?;
            }
        }
        self.skip('}');
        Ok(members)
    }

    /// Parses a member, starting at its key. Further keys are labels, as in HCL. `None`: the object ends before a value.
    fn member(&mut self, depth: usize) -> Result<Option<Member>, SyntaxError> {
        let offset = self.lexer.source_offset();
        let key = quoted_in_json(&mut self.lexer)?;
        self.lexer.check_depth(self.lexer.source_offset(), depth)?;
        if self.peek() == Some('"') {
            let labelled = self.member(depth + 1)?;
            return Ok(labelled.map(|member| Member { key, value: Node::Object(vec![member]), offset }));
        }
        if !self.is_at_end_of_object() {
            self.expect(':')?;
        }
        if self.is_at_end_of_object() {
            return Ok(None);
        }
        Ok(Some(Member { key, value: self.value(depth)?, offset }))
    }

    /// Parses a list after its opening bracket.
    fn list(&mut self, depth: usize) -> Result<Vec<Node>, SyntaxError> {
        let mut list = Vec::new();
        while !self.skip(']') {
            if !self.skip(',') {
                list.push(self.value(depth + 1)?);
            }
        }
        Ok(list)
    }

    fn value(&mut self, depth: usize) -> Result<Node, SyntaxError> {
        self.lexer.check_depth(self.lexer.source_offset(), depth)?;
        if self.skip('{') {
            return self.object(depth).map(Node::Object);
        }
        if self.skip('[') {
            return self.list(depth).map(Node::List);
        }
        if self.peek() == Some('"') {
            return quoted_in_json(&mut self.lexer).map(|text| Node::Scalar(text.into()));
        }
        match self.lexer.next()?.0 {
            Token::Integer(number) | Token::Float(number) => Ok(Node::Scalar(number.into())),
            Token::Word(word) => word.parse().map(Node::Scalar).map_err(|_| self.expected("true, false or null")),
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
