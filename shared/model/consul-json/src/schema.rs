//! JSON schemas for fields whose Rust type says less than the JSON has, such as a time in a `String`.

/// Defines types that only stand for a JSON schema.
#[macro_export]
macro_rules! schemas {
    ($($(#[$doc:meta])* $name:ident = $schema:tt;)*) => {$(
        $(#[$doc])*
        pub enum $name {}

        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn inline_schema() -> bool {
                true
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!($schema)
            }
        }
    )*};
}

schemas! {
    /// The status of a check.
    StatusName = { "type": "string", "enum": ["passing", "warning", "critical"] };
    /// What happens to the keys of a session when it ends.
    BehaviorName = { "type": "string", "enum": ["release", "delete"] };
    /// A time as in RFC 3339.
    Moment = { "type": "string", "format": "date-time" };
    /// Bytes.
    Base64 = { "type": "string", "contentEncoding": "base64" };
    /// An object with any fields.
    Object = { "type": "object" };
}
