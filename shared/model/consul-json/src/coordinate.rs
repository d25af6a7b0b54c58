//! Network coordinates.

use lictor_acl::{Level, Resource, Rights};
use lictor_base::coordinate::{COORDINATE_DIMENSIONS, Coordinate};
use lictor_registry::{
    fields::{Fields, Strictness},
    model::NodeCoordinate,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use smol_str::SmolStr;

use super::{body::decode_failed, number::Number, parse};
use crate::{AccessControlled, BodyError};

/// A coordinate.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[serde(rename = "Coordinate", rename_all = "PascalCase")]
pub struct CoordinateRow {
    vec: [Number; COORDINATE_DIMENSIONS],
    error: Number,
    adjustment: Number,
    height: Number,
}

impl From<Coordinate> for CoordinateRow {
    fn from(coordinate: Coordinate) -> Self {
        let Coordinate { position, error, adjustment, height } = coordinate;
        Self { vec: position.map(Number), error: Number(error), adjustment: Number(adjustment), height: Number(height) }
    }
}

/// A node's coordinate.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename = "NodeCoordinate", rename_all = "PascalCase")]
pub struct NodeCoordinateRow<'a> {
    node: &'a str,
    segment: &'static str,
    coord: CoordinateRow,
}

impl<'a> NodeCoordinateRow<'a> {
    pub fn new(node: &'a str, coordinate: Coordinate) -> Self {
        Self { node, segment: "", coord: coordinate.into() }
    }
}

/// The coordinates of the servers of one datacenter.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename = "DatacenterCoordinates", rename_all = "PascalCase")]
pub struct DatacenterRow<'a> {
    /// The datacenter's name.
    pub datacenter: &'a str,
    /// The pool that the coordinates belong to. Coordinates of different pools cannot be compared.
    #[serde(rename = "AreaID")]
    pub area: &'static str,
    /// The servers' coordinates.
    pub coordinates: Vec<NodeCoordinateRow<'a>>,
}

/// Decodes the body of an update: the datacenter (empty: this one) and the coordinate.
///
/// # Errors
/// Status 400 if the body cannot be decoded, names no node, or does not have a coordinate of eight finite dimensions.
pub fn update(body: &[u8]) -> Result<(SmolStr, NodeCoordinate), BodyError> {
    let body = parse(body)?;
    let mut fields = Fields::of(&body, Strictness::Body)?;
    let datacenter = fields.text("datacenter")?;
    let node = fields.text("node")?;
    let coord = fields.fields("coord")?;
    // A field of Consul's Enterprise edition. Lictor has one segment.
    fields.ignore(&["segment"]);
    fields.finish()?;
    if node.is_empty() {
        return Err(BodyError::Invalid("Must provide Node".into()));
    }

    let mut coord = coord.ok_or_else(|| BodyError::Invalid("Must provide Coord".into()))?;
    let position = coord.list("vec")?.iter().map(|value| decimal("Vec", value)).collect::<Result<Vec<_>, _>>()?;
    let mut field = |name| coord.take(name).map_or(Ok(0.0), |(key, value)| decimal(key, value));
    let error = field("error")?;
    let adjustment = field("adjustment")?;
    let height = field("height")?;
    coord.finish()?;

    let dimensions = position.len();
    let position = position.try_into().map_err(|_| {
        BodyError::Invalid(format!("Invalid coordinate: Vec has {dimensions} dimensions, not {COORDINATE_DIMENSIONS}"))
    })?;
    let coordinate = Coordinate { position, error, adjustment, height };
    if !coordinate.is_valid() {
        return Err(BodyError::Invalid("Invalid coordinate: a number in it is not finite".into()));
    }
    Ok((datacenter, NodeCoordinate { node: node.into(), coordinate }))
}

fn decimal(key: &str, value: &Value) -> Result<f64, BodyError> {
    value.as_f64().ok_or_else(|| decode_failed(&format_args!("{key}: expected a number, found {value}")))
}

impl AccessControlled for NodeCoordinateRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.allow(Resource::Node, Level::Read, self.node)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn updates_are_read_or_refused_with_a_reason() {
        let good = br#"{"Node": "n", "Segment": "", "Coord": {"Vec": [0,0,0,0,0,0,0,1.5], "Error": 1, "Height": 0.1}}"#;
        let (datacenter, update) = super::update(good).unwrap();
        assert_eq!((datacenter.as_str(), update.node.as_str()), ("", "n"));
        assert_eq!((update.coordinate.position[7], update.coordinate.height), (1.5, 0.1));
        let loose = br#"{"node": "n", "coord": {"vec": [0,0,0,0,0,0,0,1], "error": null, "HEIGHT": 0.1}}"#;
        let (_, update) = super::update(loose).unwrap();
        assert_eq!((update.coordinate.error, update.coordinate.height), (0.0, 0.1));
        for (body, reason) in [
            ("", "Request decode failed"),
            (r#"{"Node": "n", "Coord": {"Vec": ["x"]}}"#, "Vec: expected a number, found \"x\""),
            ("[]", "Request decode failed"),
            (r#"{"Coord": {"Vec": []}}"#, "Must provide Node"),
            (r#"{"Node": "n"}"#, "Must provide Coord"),
            (r#"{"Node": "n", "Coord": {"Vec": [1]}}"#, "1 dimensions, not 8"),
            (r#"{"Node": "n", "Coord": {"Vec": [1e999,0,0,0,0,0,0,0]}}"#, "Request decode failed"),
        ] {
            let failure = super::update(body.as_bytes()).unwrap_err().to_string();
            assert!(failure.contains(reason), "{body}: {failure}");
        }
    }
}
