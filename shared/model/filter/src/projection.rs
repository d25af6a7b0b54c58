//! Converts only those fields of a row to JSON that a filter tests. Converting whole rows would be most of a filter's
//! cost.

use serde::{
    Serialize, Serializer,
    ser::{Error as _, Impossible, SerializeStruct},
};
use serde_json::{Error, Map, Result, Value};

/// The row as JSON. If it is a struct, the result has only these fields.
pub(super) fn project(row: &impl Serialize, fields: &[&str]) -> Result<Value> {
    row.serialize(Projection { fields, values: Map::new() }).or_else(|_| serde_json::to_value(row))
}

/// Serializes some fields of a struct, and fails for all other types.
struct Projection<'a> {
    fields: &'a [&'a str],
    values: Map<String, Value>,
}

impl SerializeStruct for Projection<'_> {
    type Ok = Value;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
        if self.fields.contains(&name) {
            self.values.insert(name.into(), serde_json::to_value(value)?);
        }
        Ok(())
    }

    fn end(self) -> Result<Value> {
        Ok(Value::Object(self.values))
    }
}

/// Implements methods of [`Serializer`] that fail.
macro_rules! unsupported {
    ($($method:ident $(<$value:ident>)? ($($argument:ty),*) -> $output:ident;)*) => {$(
        fn $method $(<$value: Serialize + ?Sized>)? (self, $(_: $argument),*) -> Result<Self::$output> {
            Err(Error::custom("not a struct"))
        }
    )*};
}

impl Serializer for Projection<'_> {
    type Ok = Value;
    type Error = Error;
    type SerializeStruct = Self;
    type SerializeSeq = Impossible<Value, Error>;
    type SerializeTuple = Impossible<Value, Error>;
    type SerializeTupleStruct = Impossible<Value, Error>;
    type SerializeTupleVariant = Impossible<Value, Error>;
    type SerializeMap = Impossible<Value, Error>;
    type SerializeStructVariant = Impossible<Value, Error>;

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self> {
        Ok(self)
    }

    unsupported! {
        serialize_bool(bool) -> Ok;
        serialize_i8(i8) -> Ok;
        serialize_i16(i16) -> Ok;
        serialize_i32(i32) -> Ok;
        serialize_i64(i64) -> Ok;
        serialize_u8(u8) -> Ok;
        serialize_u16(u16) -> Ok;
        serialize_u32(u32) -> Ok;
        serialize_u64(u64) -> Ok;
        serialize_f32(f32) -> Ok;
        serialize_f64(f64) -> Ok;
        serialize_char(char) -> Ok;
        serialize_str(&str) -> Ok;
        serialize_bytes(&[u8]) -> Ok;
        serialize_none() -> Ok;
        serialize_some<T>(&T) -> Ok;
        serialize_unit() -> Ok;
        serialize_unit_struct(&'static str) -> Ok;
        serialize_unit_variant(&'static str, u32, &'static str) -> Ok;
        serialize_newtype_struct<T>(&'static str, &T) -> Ok;
        serialize_newtype_variant<T>(&'static str, u32, &'static str, &T) -> Ok;
        serialize_seq(Option<usize>) -> SerializeSeq;
        serialize_tuple(usize) -> SerializeTuple;
        serialize_tuple_struct(&'static str, usize) -> SerializeTupleStruct;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> SerializeTupleVariant;
        serialize_map(Option<usize>) -> SerializeMap;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> SerializeStructVariant;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[derive(Serialize)]
    struct Row {
        name: &'static str,
        tags: [&'static str; 1],
        port: u16,
    }

    #[test]
    fn structs_are_reduced_and_other_rows_kept() {
        let row = Row { name: "web", tags: ["v1"], port: 80 };
        assert_eq!(project(&row, &["port", "tags", "absent"]).unwrap(), json!({"tags": ["v1"], "port": 80}));
        let map = json!({"name": "web", "port": 80});
        assert_eq!(project(&map, &["port"]).unwrap(), map);
    }
}
