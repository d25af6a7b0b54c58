//! A text as it is written: all keys in their order and with their positions, also the repeated ones.

use serde_json::Value;

use super::{SyntaxError, json, lenient_json, lexer::SourceOffset, parser::Parser};

/// A value as it is written.
#[derive(Debug)]
pub enum Node {
    /// A string, a number, a boolean or null.
    Scalar(Value),
    List(Vec<Node>),
    /// Also a label, which is an object around its block.
    Object(Vec<Member>),
}

impl Node {
    /// The items of a list, or any other value alone.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            other => std::slice::from_ref(other),
        }
    }

    /// The members of an object; empty for any other value.
    pub fn members(&self) -> &[Member] {
        match self {
            Self::Object(members) => members,
            Self::Scalar(_) | Self::List(_) => &[],
        }
    }
}

/// One occurrence of a key.
#[derive(Debug)]
pub struct Member {
    pub key: String,
    pub value: Node,
    pub(super) offset: SourceOffset,
}

/// A parsed text. [`Document::into_value`] gives its meaning.
#[derive(Debug)]
pub struct Document<'a> {
    pub root: Node,
    pub(super) text: &'a [u8],
    /// Whether repeated objects are blocks of HCL.
    pub(super) has_blocks: bool,
}

impl<'a> Document<'a> {
    /// Parses HCL, or JSON if the text begins with `{`.
    pub fn parse(text: &'a str) -> Result<Self, SyntaxError> {
        Parser::new(text).document()
    }

    /// Also accepts the common mistakes that HCL 1's own parser overlooks, unless that parser loses a value by them.
    pub fn parse_leniently(text: &'a str) -> Result<Self, SyntaxError> {
        match text.trim_start().starts_with('{') {
            true => Ok(Self::new(text, Node::Object(lenient_json::body(text)?), false)),
            false => Parser::lenient(text).document(),
        }
    }

    /// Parses JSON.
    pub fn parse_json(text: &'a str) -> Result<Self, SyntaxError> {
        Ok(Self::new(text, json::file(text)?, false))
    }

    /// Parses JSON as people write it: with comments, and with commas after last items.
    pub fn parse_commented_json(text: &'a str) -> Result<Self, SyntaxError> {
        // Comments and trailing commas become spaces, so positions stay the same. If a comment or a string has no end, the
        // parser reports it.
        let mut plain = text.to_owned();
        let root = json::file(if json_strip_comments::strip(&mut plain).is_ok() { &plain } else { text })?;
        Ok(Self::new(text, root, false))
    }

    pub(super) fn new(text: &'a str, root: Node, has_blocks: bool) -> Self {
        Self { root, text: text.trim_prefix('\u{feff}').as_bytes(), has_blocks }
    }

    /// The line of a key, from 1. It scans the text, so call it only for a message.
    pub fn line(&self, member: &Member) -> usize {
        member.offset.line_and_column(self.text).0
    }
}
