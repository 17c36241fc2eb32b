//! Geospatial indexes: one entry for each geo point of a document, keyed by the cell that contains
//! it.

use aerodb_proto as proto;
use aerodb_search::places::{Place, PlaceArea, PlaceCell};

use super::{EntryRange, EntryRole, IndexEntries, IndexingError};
use crate::document::json::{FieldPath, Value};
use crate::storage::error::Error;

/// The indexed field of a geospatial index.
#[derive(Clone, Debug)]
pub(crate) struct PlaceField {
    pub(crate) path: FieldPath,
}

impl PlaceField {
    /// The size of the cell ID in a key.
    pub(super) const ENTRY_BYTES: usize = size_of::<u64>();

    pub(super) fn compile(definition: &proto::PlaceIndex) -> Result<Self, Error> {
        let path = FieldPath::parse(&definition.path);
        Ok(Self { path: path.map_err(|error| Error::malformed("a geospatial index", error))? })
    }

    /// The entries of a document; none if the field is missing or null.
    pub(super) fn entries(
        &self,
        name: &str,
        document: &Value,
    ) -> Result<IndexEntries, IndexingError> {
        let (mut entries, mut is_wrong) = (IndexEntries::new(), false);
        let mut add = |place: Place| {
            entries.insert(PlaceCell::from(place).0.to_be_bytes().to_vec(), EntryRole::Member);
        };
        self.path.any(document, &mut |value| {
            match (parse_geo_point(value), value) {
                (Some(place), _) => add(place),
                (None, Value::Null | Value::Verbatim(_)) => {}
                (None, Value::Array(items)) => {
                    let places = items.iter().map(parse_geo_point);
                    places.for_each(|place| place.map_or_else(|| is_wrong = true, &mut add));
                }
                _ => is_wrong = true,
            }
            is_wrong
        });
        match is_wrong {
            true => {
                Err(IndexingError::NoPlace { name: name.to_owned(), path: self.path.to_string() })
            }
            false => Ok(entries),
        }
    }
}

/// Parses a geo point: `[longitude, latitude]`, a GeoJSON Point, or an object with members such as
/// `lng` and `lat`.
pub(crate) fn parse_geo_point(value: &Value) -> Option<Place> {
    let (longitude, latitude) = read_coordinates(value)?;
    Place::new(longitude, latitude).ok()
}

/// The longitude and latitude of a point in any format of [`parse_geo_point`], without a range
/// check.
pub(crate) fn read_coordinates(value: &Value) -> Option<(f64, f64)> {
    let pair =
        |longitude: &Value, latitude: &Value| read_number(longitude).zip(read_number(latitude));
    match value {
        // A third number is the altitude.
        Value::Array(items) => match &items[..] {
            [longitude, latitude] => pair(longitude, latitude),
            [longitude, latitude, height] => read_number(height).and(pair(longitude, latitude)),
            _ => None,
        },
        Value::Object(_) if value.get("type").and_then(Value::as_str) == Some("Point") => {
            read_coordinates(value.get("coordinates").filter(|it| it.as_array().is_some())?)
        }
        Value::Object(_) => {
            let member = |names: &[&str]| names.iter().find_map(|name| value.get(name));
            pair(member(&["longitude", "lng", "lon"])?, member(&["latitude", "lat"])?)
        }
        _ => None,
    }
}

pub(crate) fn read_number(value: &Value) -> Option<f64> {
    value.to_float()
}

/// The sorted, disjoint key ranges that cover an area.
pub(crate) fn list_area_ranges(area: &PlaceArea) -> Vec<EntryRange> {
    let range = |(first, last): (u64, u64)| {
        let end = last.checked_add(1).map(|end| end.to_be_bytes().to_vec());
        // After the last cell, end at one more 0xff byte, with which no document ID starts.
        let end = end.unwrap_or_else(|| vec![u8::MAX; PlaceField::ENTRY_BYTES + 1]);
        (first.to_be_bytes().to_vec(), end)
    };
    area.cells().into_iter().map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    #[test]
    fn places_are_read_as_people_write_them() {
        let oslo = Place::new(10.75, 59.91).ok();
        for (text, expected) in [
            ("[10.75,59.91]", oslo),
            ("[10.75,59.91,12]", oslo),
            (r#"{"type":"Point","coordinates":[10.75,59.91]}"#, oslo),
            (r#"{"lat":59.91,"lng":10.75}"#, oslo),
            ("[59.91,210]", None),
            ("[10.75]", None),
            (r#""10.75,59.91""#, None),
        ] {
            assert_eq!(parse_geo_point(&value(text)), expected, "{text}");
        }
        let field = PlaceField { path: FieldPath::parse("at").unwrap() };
        let count = |text: &str| field.entries("i", &value(text)).map(|entries| entries.len());
        assert_eq!(count(r#"{"at":[[1,2],[3,4]]}"#), Ok(2));
        assert_eq!((count("{}"), count(r#"{"at":null}"#)), (Ok(0), Ok(0)));
        assert!(count(r#"{"at":"Oslo"}"#).is_err());
    }
}
