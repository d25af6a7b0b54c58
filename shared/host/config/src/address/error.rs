//! The errors in address templates.

use std::net::IpAddr;

use super::DEPTH_MAX;

/// An error in a template, with its location.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExpandError {
    /// The end of the template is unknown, so this has the whole text.
    #[error("{text:?}: {cause}")]
    Syntax { text: String, cause: TemplateError },
    #[error("{{{{{template}}}}}: {cause}")]
    Evaluation { template: String, cause: TemplateError },
}

/// Why a template is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("\"{{{{\" without \"}}}}\"")]
    UnclosedTemplate,
    #[error("unterminated quote")]
    UnterminatedQuote,
    #[error("unexpected {0:?}")]
    UnexpectedCharacter(char),
    #[error("{0}: unknown escape (write \\\\ for a backslash)")]
    UnknownEscape(String),
    #[error("unexpected \")\"")]
    UnexpectedParenthesis,
    #[error("a \"(\" without \")\"")]
    UnclosedParenthesis,
    #[error("more than {DEPTH_MAX} nested parentheses")]
    TooDeep,
    #[error("empty template (example: {{{{ GetPrivateIP }}}})")]
    Empty,
    #[error("expected the name of a function (such as GetPrivateIP)")]
    MissingFunction,
    #[error("the result is a list of interfaces (add | attr \"address\")")]
    ResultIsList,
    #[error(
        "unknown function or invalid arguments: {0:?} (functions include GetPrivateIP, GetInterfaceIP \"eth0\", \
         GetPrivateInterfaces, GetDefaultInterfaces and GetAllInterfaces; for interfaces: include, exclude, sort, \
         unique, limit, offset, math, attr and join)"
    )]
    InvalidCall(String),
    #[error("invalid regular expression {0:?}")]
    InvalidRegex(String),
    #[error("unknown selector {0:?} (there are name, address, network, type, rfc, size, port and flags)")]
    UnknownSelector(String),
    #[error("include and exclude {selector:?}: unknown value {value:?}")]
    UnknownValue { selector: String, value: String },
    #[error("sort: unknown key {0:?} (there are address, default, name, private, size and type)")]
    UnknownSortKey(String),
    #[error("unique: unknown attribute {0:?} (there are address and name)")]
    UnknownUniqueAttribute(String),
    #[error("limit: invalid number {0:?}")]
    InvalidLimit(String),
    #[error("offset: invalid number {0:?}")]
    InvalidOffset(String),
    #[error("offset: {offset} exceeds the number of interfaces, {interfaces}")]
    OffsetTooLarge { offset: String, interfaces: usize },
    #[error(
        "unknown attribute {name:?} of {address} (there are address, name, network, netmask, mask_bits, size, \
         first_usable, last_usable and more)"
    )]
    UnknownAttribute { name: String, address: IpAddr },
    #[error("math: unknown operation {0:?} (there are address, network and mask)")]
    UnknownOperation(String),
    #[error("math {operation:?}: invalid operand {operand:?} for {address} (example: {example})")]
    InvalidOperand { operation: String, operand: String, address: IpAddr, example: &'static str },
}
