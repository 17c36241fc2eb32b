//! Parsing of geospatial and vector index definitions, and restrictions on search indexes.

use aerodb_proto as proto;
use aerodb_search::vectors::{DIMENSIONS_MAX, VectorDistance};

use super::invalid;
use crate::document::input::Error;
use crate::document::json::{FieldPath, Value};

/// Whether this is a text, geospatial or vector index.
pub(super) fn is_search_index(index: &proto::Index) -> bool {
    index.text.is_some() || index.place.is_some() || index.vector.is_some()
}

/// Rejects the options that a search index does not support.
pub(super) fn check(index: &proto::Index) -> Result<(), Error> {
    let kinds = [index.text.is_some(), index.place.is_some(), index.vector.is_some()];
    if kinds.into_iter().filter(|is_set| *is_set).count() > 1 {
        return Err(invalid(
            "",
            "an index can have only one of `text`, `geo` and `vector`: create a separate index \
             for each",
        ));
    }
    if !index.fields.is_empty() {
        return Err(invalid("/fields", "a search index cannot also have `fields`"));
    }
    if index.unique {
        return Err(invalid("/unique", "a search index cannot be unique"));
    }
    if index.ttl_seconds.is_some() {
        return Err(invalid("/ttl_seconds", "a search index cannot have `ttl_seconds`"));
    }
    Ok(())
}

/// Parses a field path such as `"location"`. `pointer` is its position in the request.
pub(super) fn place_index(pointer: &str, value: &Value) -> Result<proto::PlaceIndex, Error> {
    let path = parse_path(pointer, value)?;
    if path.contains(',') {
        let problem = "a geospatial index covers one field, not separate latitude and longitude fields: \
             store both in one field, such as `\"location\":{\"lat\":59.91,\"lng\":10.75}`, and \
             index that field";
        return Err(invalid(pointer, problem));
    }
    Ok(proto::PlaceIndex { path })
}

/// `{"path":"embedding","dimensions":384,"distance":"cosine"}`
pub(super) fn vector_index(value: &Value) -> Result<proto::VectorIndex, Error> {
    let shape = || {
        let problem = "`vector` requires `path` and `dimensions`, and accepts `distance`";
        invalid("/vector", problem)
    };
    let mut index = proto::VectorIndex {
        distance: VectorDistance::default().name().to_owned(),
        ..proto::VectorIndex::default()
    };
    for (name, value) in value.as_object().ok_or_else(shape)? {
        match name.as_str() {
            "path" => index.path = parse_path("/vector/path", value)?,
            "dimensions" => {
                let dimensions =
                    value.as_u64().filter(|it| (1..=DIMENSIONS_MAX as u64).contains(it));
                index.dimensions = dimensions.unwrap_or(0) as u32;
            }
            "distance" => {
                let distance = value.as_str().and_then(VectorDistance::from_name);
                let problem = "`distance` must be `cosine`, `product` or `euclidean`";
                let distance = distance.ok_or_else(|| invalid("/vector/distance", problem))?;
                index.distance = distance.name().to_owned();
            }
            _ => return Err(shape()),
        }
    }
    if index.path.is_empty() {
        return Err(shape());
    }
    if index.dimensions == 0 {
        let problem = format!("`dimensions` must be an integer from 1 to {DIMENSIONS_MAX}");
        return Err(invalid("/vector/dimensions", problem));
    }
    Ok(index)
}

fn parse_path(pointer: &str, value: &Value) -> Result<String, Error> {
    let path = value.as_str().ok_or_else(|| invalid(pointer, "a field path must be a string"))?;
    FieldPath::parse(path).map_err(|error| invalid(pointer, error.to_string()))?;
    Ok(path.to_owned())
}
