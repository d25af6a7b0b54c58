//! Binds an expression to a row type once, then evaluates it for each row. All errors are found
//! while binding; evaluating a row cannot fail. `schema.rs` lists the fields of the row types.

use serde_json::Value;

use super::{
    Expression, FilterError, MAX_PATTERNS, Match, Schema, Selector, Test,
    pattern::Pattern,
    schema::{Field, FieldType},
};

/// The value of a field that a row omits.
static OMITTED: Value = Value::Null;

/// An expression bound to a row type.
#[derive(Debug)]
pub(super) enum Condition {
    Any(Vec<Condition>),
    All(Vec<Condition>),
    Not(Box<Condition>),
    Comparison(Comparison),
}

impl Condition {
    pub(super) fn holds(&self, row: &Value) -> bool {
        match self {
            Condition::Any(conditions) => conditions.iter().any(|condition| condition.holds(row)),
            Condition::All(conditions) => conditions.iter().all(|condition| condition.holds(row)),
            Condition::Not(condition) => !condition.holds(row),
            Condition::Comparison(comparison) => comparison.holds(row, &comparison.path),
        }
    }

    /// The fields of a row that are tested.
    pub(super) fn fields(&self) -> Vec<&'static str> {
        match self {
            Condition::Any(conditions) | Condition::All(conditions) => {
                conditions.iter().flat_map(Condition::fields).collect()
            }
            Condition::Not(condition) => condition.fields(),
            Condition::Comparison(comparison) => match comparison.path.first() {
                Some(PathStep::Field(name)) => vec![name],
                _ => Vec::new(),
            },
        }
    }

    /// The text that a field must equal.
    pub(super) fn required_text(&self, field: &str) -> Option<&str> {
        match self {
            Condition::All(conditions) => conditions.iter().find_map(|condition| condition.required_text(field)),
            Condition::Comparison(Comparison { path, negated: false, predicate: Predicate::Text(text) }) => {
                matches!(path[..], [PathStep::Field(name)] if name == field).then_some(text)
            }
            _ => None,
        }
    }
}

/// A path into the row, and the test for the value at its end.
#[derive(Debug)]
pub(super) struct Comparison {
    path: Vec<PathStep>,
    negated: bool,
    predicate: Predicate,
}

#[derive(Debug)]
enum PathStep {
    Field(&'static str),
    Key(String),
    EachElement,
}

/// A test whose value has the field's type.
#[derive(Debug)]
enum Predicate {
    Text(String),
    Number(i64),
    Flag(bool),
    HasSubstring(String),
    HasElement(String),
    HasKey(String),
    Empty,
    Pattern(Pattern),
}

impl Comparison {
    fn holds(&self, row: &Value, path: &[PathStep]) -> bool {
        match path.split_first() {
            None => self.predicate.holds(row) != self.negated,
            Some((PathStep::Field(name), rest)) => self.holds(row.get(name).unwrap_or(&OMITTED), rest),
            Some((PathStep::Key(key), rest)) => match row.get(key) {
                Some(value) => self.holds(value, rest),
                None => matches!(self.predicate, Predicate::Empty) != self.negated,
            },
            Some((PathStep::EachElement, rest)) => {
                row.as_array().is_some_and(|elements| elements.iter().any(|element| self.holds(element, rest)))
            }
        }
    }
}

impl Predicate {
    fn holds(&self, value: &Value) -> bool {
        let text = || value.as_str().unwrap_or_default();
        match self {
            Predicate::Text(wanted) => text() == wanted,
            Predicate::Number(wanted) if value.is_null() => *wanted == 0,
            Predicate::Number(wanted) => value.as_i64() == Some(*wanted),
            Predicate::Flag(wanted) => value.as_bool().unwrap_or_default() == *wanted,
            Predicate::HasSubstring(wanted) => text().contains(wanted),
            Predicate::HasElement(wanted) => {
                value.as_array().is_some_and(|elements| elements.iter().any(|element| element == wanted))
            }
            Predicate::HasKey(wanted) => value.get(wanted).is_some(),
            Predicate::Empty => match value {
                Value::Array(elements) => elements.is_empty(),
                Value::Object(entries) => entries.is_empty(),
                _ => value.is_null(),
            },
            Predicate::Pattern(pattern) => pattern.is_match(text()),
        }
    }
}

/// Validates an expression against a row type.
///
/// # Errors
/// An unknown selector, an operator or value that does not fit the field, an invalid regular expression, or too many of
/// them.
pub(super) fn bind(expression: &Expression, schema: &Schema) -> Result<Condition, FilterError> {
    Binder { schema, patterns: 0 }.condition(expression)
}

struct Binder<'a> {
    schema: &'a Schema,
    patterns: usize,
}

impl Binder<'_> {
    fn condition(&mut self, expression: &Expression) -> Result<Condition, FilterError> {
        Ok(match expression {
            Expression::Or(operands) => Condition::Any(self.conditions(operands)?),
            Expression::And(operands) => Condition::All(self.conditions(operands)?),
            Expression::Not(operand) => Condition::Not(Box::new(self.condition(operand)?)),
            Expression::Match(comparison) => Condition::Comparison(self.comparison(comparison)?),
        })
    }

    fn conditions(&mut self, expressions: &[Expression]) -> Result<Vec<Condition>, FilterError> {
        expressions.iter().map(|expression| self.condition(expression)).collect()
    }

    fn comparison(&mut self, comparison: &Match) -> Result<Comparison, FilterError> {
        let Match { selector, negated, test } = comparison;
        let (path, kind) =
            resolve(selector, self.schema).ok_or_else(|| FilterError::Selector { selector: selector.dotted() })?;

        let wrong_type =
            |value: &String, wanted| FilterError::Value { value: value.clone(), selector: selector.dotted(), wanted };
        let predicate = match (test, kind) {
            (Test::Equal(value), FieldType::Text) => Predicate::Text(value.clone()),
            (Test::Equal(value), FieldType::Number) => {
                Predicate::Number(value.parse().map_err(|_| wrong_type(value, "an integer"))?)
            }
            (Test::Equal(value), FieldType::Flag) => {
                Predicate::Flag(flag(value).ok_or_else(|| wrong_type(value, "true or false"))?)
            }
            (Test::In(value), FieldType::Text) => Predicate::HasSubstring(value.clone()),
            (Test::In(value), FieldType::TextList) => Predicate::HasElement(value.clone()),
            (Test::In(value), FieldType::TextMap | FieldType::StructMap(_)) => Predicate::HasKey(value.clone()),
            (
                Test::Empty,
                FieldType::TextList | FieldType::TextMap | FieldType::StructList(_) | FieldType::StructMap(_),
            ) => Predicate::Empty,
            (Test::Matches(pattern), FieldType::Text) => Predicate::Pattern(self.pattern(pattern)?),
            _ => {
                let operator = operator_name(test, *negated);
                return Err(FilterError::Operator { operator, selector: selector.dotted() });
            }
        };
        Ok(Comparison { path, negated: *negated, predicate })
    }

    fn pattern(&mut self, pattern: &str) -> Result<Pattern, FilterError> {
        self.patterns += 1;
        if self.patterns > MAX_PATTERNS {
            return Err(FilterError::TooManyPatterns);
        }
        Pattern::new(pattern)
            .map_err(|error| FilterError::Pattern { pattern: pattern.into(), reason: error.to_string() })
    }
}

/// Returns the steps to the field that a selector names, and the field's type.
fn resolve(selector: &Selector, schema: &Schema) -> Option<(Vec<PathStep>, FieldType)> {
    let mut steps = Vec::new();
    let mut kind = FieldType::Struct(schema.fields);
    for part in &selector.path {
        kind = match kind {
            FieldType::Struct(fields) => enter(fields, part, &mut steps)?,
            FieldType::StructList(fields) => {
                steps.push(PathStep::EachElement);
                enter(fields, part, &mut steps)?
            }
            FieldType::TextMap => {
                steps.push(PathStep::Key(part.clone()));
                FieldType::Text
            }
            FieldType::TextListMap => {
                steps.push(PathStep::Key(part.clone()));
                FieldType::TextList
            }
            FieldType::StructMap(fields) => {
                steps.push(PathStep::Key(part.clone()));
                FieldType::Struct(fields)
            }
            FieldType::Text | FieldType::Number | FieldType::Flag | FieldType::TextList => return None,
        };
    }
    Some((steps, kind))
}

fn enter(fields: &'static [Field], name: &str, steps: &mut Vec<PathStep>) -> Option<FieldType> {
    let field = fields.iter().find(|field| field.name == name)?;
    steps.push(PathStep::Field(field.name));
    Some(field.kind)
}

/// Parses a boolean in any of the forms that Consul accepts.
fn flag(value: &str) -> Option<bool> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// The operator's name in Consul's documentation and errors.
fn operator_name(test: &Test, negated: bool) -> &'static str {
    match (test, negated) {
        (Test::Equal(_), false) => "Equal",
        (Test::Equal(_), true) => "Not Equal",
        (Test::In(_), false) => "In",
        (Test::In(_), true) => "Not In",
        (Test::Matches(_), false) => "Matches",
        (Test::Matches(_), true) => "Not Matches",
        (Test::Empty, false) => "Is Empty",
        (Test::Empty, true) => "Is Not Empty",
    }
}
