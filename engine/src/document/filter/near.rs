//! `$near` and `$within`: geospatial and vector distance conditions.

use aerodb_search::places::{AREA_POINTS_MAX, DISTANCE_MAX, Place, PlaceArea};
use aerodb_search::vectors::{DIMENSIONS_MAX, VectorDistance, is_measurable};

use super::{FieldTest, FilterCondition};
use crate::document::index::{
    describe_invalid_vector, parse_geo_point, read_coordinates, read_number, read_vector,
};
use crate::document::json::{FieldPath, Value, read_floats};

/// `$near`: proximity to a geo point or vector. Without a maximum distance, it only provides the
/// target for sorting by distance.
#[derive(Clone, Debug, PartialEq)]
pub enum NearTest {
    /// A geo point and the maximum distance in meters.
    Place(Place, f64),
    /// Proximity to a vector.
    Vector(NearVector),
}

/// The query vector of a similarity search.
#[derive(Clone, Debug, PartialEq)]
pub struct NearVector {
    pub(crate) numbers: Vec<f32>,
    /// The distance metric. Defaults to that of the index.
    pub(crate) distance: Option<VectorDistance>,
    /// The maximum distance.
    pub(crate) distance_max: Option<f64>,
    /// Whether the search must return the true nearest neighbors.
    pub(crate) is_exact: bool,
    /// The number of IVF lists to search; by default it depends on the index and the page size.
    pub(crate) probes: Option<u16>,
}

const NEAR_SHAPE: &str = "$near expects {\"place\":[longitude,latitude],\"max_distance\":metres} or \
     {\"vector\":[…],\"max_distance\":0.5}; a vector search also accepts \"distance\" (cosine, \
     product or euclidean), and either \"exact\" or \"probes\"";
const WITHIN_SHAPE: &str = "$within expects {\"box\":[west,south,east,north]} in degrees, \
     {\"circle\":{\"place\":[longitude,latitude],\"distance\":metres}}, or a GeoJSON Polygon or \
     MultiPolygon";

impl NearTest {
    /// Parses the operand of `$near`.
    pub(super) fn parse(value: &Value) -> Result<Self, String> {
        let members = value.as_object().ok_or(NEAR_SHAPE)?;
        let (mut place, mut vector, mut distance_max) = (None, None, None);
        let (mut distance, mut is_exact, mut probes) = (None, false, None);
        for (name, value) in members {
            match (name.as_str(), value) {
                ("place", value) => place = Some(read_center(value)?),
                ("vector", value) => {
                    vector = Some(read_vector(value).ok_or_else(|| format_vector_error(value))?);
                }
                ("max_distance", value) => {
                    distance_max = Some(read_number(value).ok_or(NEAR_SHAPE)?);
                }
                ("distance", Value::String(name)) => {
                    distance = Some(VectorDistance::from_name(name).ok_or(NEAR_SHAPE)?);
                }
                ("exact", Value::Bool(exact)) => is_exact = *exact,
                ("probes", value) => probes = Some(read_probes(value)?),
                _ => return Err(NEAR_SHAPE.to_owned()),
            }
        }
        match (place, vector) {
            (Some(place), None) if distance.is_none() && !is_exact && probes.is_none() => {
                // An expanding-radius search stops at this distance.
                let metres = distance_max.unwrap_or(DISTANCE_MAX).min(DISTANCE_MAX);
                match metres >= 0.0 {
                    true => Ok(Self::Place(place, metres)),
                    false => Err("a distance must not be negative".to_owned()),
                }
            }
            (None, Some(_)) if is_exact && probes.is_some() => {
                Err("an exact search reads all IVF lists: remove \"probes\" or \"exact\""
                    .to_owned())
            }
            (None, Some(numbers)) if numbers.len() <= DIMENSIONS_MAX => {
                Ok(Self::Vector(NearVector { numbers, distance, distance_max, is_exact, probes }))
            }
            (None, Some(_)) => {
                Err(format!("a vector can have at most {DIMENSIONS_MAX} dimensions"))
            }
            _ => Err(NEAR_SHAPE.to_owned()),
        }
    }

    /// The inverse of [`NearTest::parse`].
    pub(super) fn to_value(&self) -> Value {
        let mut members = Vec::new();
        match self {
            NearTest::Place(place, distance_max) => {
                members.push(("place", place_to_value(*place)));
                members.push(("max_distance", Value::Float(*distance_max)));
            }
            NearTest::Vector(near) => {
                let numbers = near.numbers.iter().map(|number| Value::Float(f64::from(*number)));
                members.push(("vector", Value::Array(numbers.collect())));
                members.extend(near.distance.map(|it| ("distance", Value::from(it.name()))));
                members.extend(near.distance_max.map(|max| ("max_distance", Value::Float(max))));
                members.extend(near.is_exact.then_some(("exact", Value::Bool(true))));
                members.extend(near.probes.map(|it| ("probes", Value::from(u64::from(it)))));
            }
        }
        Value::Object(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    /// Whether a value is within the maximum distance.
    pub(super) fn holds(&self, value: &Value) -> bool {
        match self {
            NearTest::Place(center, distance_max) => {
                parse_geo_point(value).is_some_and(|place| center.distance(place) <= *distance_max)
            }
            NearTest::Vector(near) => near
                .distance_to(value)
                .is_some_and(|distance| near.distance_max.is_none_or(|max| distance <= max)),
        }
    }
}

impl NearVector {
    /// The distance to `value`, or `None` if it is not a vector of the same dimension.
    pub(crate) fn distance_to(&self, value: &Value) -> Option<f64> {
        self.measure_distance(&read_vector(value)?)
    }

    /// As [`NearVector::distance_to`] for a value in stored form, but `None` unless it is an array
    /// of numbers.
    pub(crate) fn distance_to_stored(&self, json: &[u8]) -> Option<f64> {
        let vector = read_floats(json, self.numbers.len())?;
        if is_measurable(&vector) { self.measure_distance(&vector) } else { None }
    }

    fn measure_distance(&self, vector: &[f32]) -> Option<f64> {
        let distance = self.distance.unwrap_or_default();
        (vector.len() == self.numbers.len())
            .then(|| f64::from(distance.between(&self.numbers, vector)))
    }
}

/// Collects the query vectors of the conditions, each with its field.
pub(crate) fn add_vectors<'f>(
    conditions: &'f [FilterCondition],
    found: &mut Vec<(&'f FieldPath, &'f NearVector)>,
) {
    for condition in conditions {
        match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => {
                filters.iter().for_each(|filter| add_vectors(&filter.conditions, found));
            }
            FilterCondition::Not(filter) => add_vectors(&filter.conditions, found),
            FilterCondition::Field { path, tests } => add_vectors_of(path, tests, found),
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => {}
        }
    }
}

fn add_vectors_of<'f>(
    path: &'f FieldPath,
    tests: &'f [FieldTest],
    found: &mut Vec<(&'f FieldPath, &'f NearVector)>,
) {
    for test in tests {
        match test {
            FieldTest::Near(NearTest::Vector(near)) => found.push((path, near)),
            FieldTest::Not(tests) => add_vectors_of(path, tests, found),
            _ => {}
        }
    }
}

fn read_probes(value: &Value) -> Result<u16, String> {
    let probes = value.as_u64().and_then(|probes| u16::try_from(probes).ok());
    probes.filter(|probes| *probes > 0).ok_or_else(|| {
        let shown: String = value.to_string().chars().take(64).collect();
        format!("invalid probes {shown}: expected an integer from 1 to {}", u16::MAX)
    })
}

/// Parses the center of a search. Its longitude may exceed ±180, like the center of a panned map.
fn read_center(value: &Value) -> Result<Place, String> {
    let (longitude, latitude) = read_coordinates(value).ok_or_else(|| format_point_error(value))?;
    Place::wrapping(longitude, latitude).map_err(|_| format_point_error(value))
}

/// Parses the operand of `$within`.
pub(super) fn read_area(value: &Value) -> Result<PlaceArea, String> {
    if let Some(edges) = value.get("box").and_then(Value::as_array) {
        let edges: Option<Vec<f64>> = edges.iter().map(read_number).collect();
        let Some(&[west, south, east, north]) = edges.as_deref() else {
            return Err(WITHIN_SHAPE.to_owned());
        };
        if south > north {
            return Err("the south edge of a box must not be above its north edge".to_owned());
        }
        return PlaceArea::from_bounds([west, south, east, north]).map_err(|it| it.to_string());
    }
    if let Some(circle) = value.get("circle") {
        let center = read_center(circle.get("place").ok_or(WITHIN_SHAPE)?)?;
        let distance = circle.get("distance").and_then(read_number).filter(|metres| *metres >= 0.0);
        return Ok(PlaceArea::Circle(center, distance.ok_or(WITHIN_SHAPE)?));
    }
    let coordinates = value.get("coordinates").ok_or(WITHIN_SHAPE)?;
    let mut points_left = AREA_POINTS_MAX;
    match value.get("type").and_then(Value::as_str) {
        Some("Polygon") => read_rings(coordinates, &mut points_left).map(PlaceArea::Polygon),
        Some("MultiPolygon") => {
            let polygons = coordinates.as_array().filter(|all| !all.is_empty());
            let polygons = polygons.ok_or(WITHIN_SHAPE)?.iter();
            let polygons = polygons.map(|rings| read_rings(rings, &mut points_left));
            polygons.collect::<Result<_, _>>().map(PlaceArea::MultiPolygon)
        }
        _ => Err(WITHIN_SHAPE.to_owned()),
    }
}

/// Parses the rings of one polygon, and subtracts their points from `points_left`.
fn read_rings(value: &Value, points_left: &mut usize) -> Result<Vec<Vec<Place>>, String> {
    let mut rings = Vec::new();
    for ring in value.as_array().filter(|all| !all.is_empty()).ok_or(WITHIN_SHAPE)? {
        let points = ring.as_array().ok_or(WITHIN_SHAPE)?;
        *points_left = points_left.checked_sub(points.len()).ok_or_else(|| {
            format!("a Polygon or MultiPolygon can have at most {AREA_POINTS_MAX} points")
        })?;
        let points = points
            .iter()
            .map(|point| parse_geo_point(point).ok_or_else(|| format_point_error(point)));
        let ring = points.collect::<Result<Vec<Place>, String>>()?;
        if ring.len() < 3 {
            return Err("a polygon ring must have at least three points".to_owned());
        }
        rings.push(ring);
    }
    Ok(rings)
}

/// The inverse of [`read_area`].
pub(super) fn area_to_value(area: &PlaceArea) -> Value {
    let object = |members: Vec<(&str, Value)>| {
        Value::Object(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    };
    match area {
        PlaceArea::Circle(center, distance) => {
            let circle =
                vec![("place", place_to_value(*center)), ("distance", Value::Float(*distance))];
            object(vec![("circle", object(circle))])
        }
        PlaceArea::Box(from, to) => {
            let corners = [from.longitude(), from.latitude(), to.longitude(), to.latitude()];
            object(vec![("box", Value::Array(corners.map(Value::Float).to_vec()))])
        }
        PlaceArea::Polygon(rings) => {
            object(vec![("type", Value::from("Polygon")), ("coordinates", rings_to_value(rings))])
        }
        PlaceArea::MultiPolygon(polygons) => {
            let polygons = Value::Array(polygons.iter().map(|it| rings_to_value(it)).collect());
            object(vec![("type", Value::from("MultiPolygon")), ("coordinates", polygons)])
        }
    }
}

fn rings_to_value(rings: &[Vec<Place>]) -> Value {
    let ring =
        |ring: &Vec<Place>| Value::Array(ring.iter().map(|it| place_to_value(*it)).collect());
    Value::Array(rings.iter().map(ring).collect())
}

fn place_to_value(place: Place) -> Value {
    Value::Array(vec![Value::Float(place.longitude()), Value::Float(place.latitude())])
}

fn format_vector_error(value: &Value) -> String {
    format!("the $near vector must be an array of numbers: {}", describe_invalid_vector(value))
}

fn format_point_error(value: &Value) -> String {
    let shown: String = value.to_string().chars().take(64).collect();
    format!(
        "invalid geo point {shown}: expected [longitude, latitude], from -180 to 180 and from -90 \
         to 90 degrees"
    )
}

#[cfg(test)]
mod tests {
    use super::super::Filter;
    use crate::document::json::tests::value;

    #[test]
    fn places_and_vectors_are_compared() {
        let document = value(
            r#"{"at":{"type":"Point","coordinates":[10.75,59.91]},"v":[1,0],"all":[[0,0],[5,60]]}"#,
        );
        for (filter, expected) in [
            (r#"{"at":{"$near":{"place":[10.76,59.91],"max_distance":600}}}"#, true),
            (r#"{"at":{"$near":{"place":[10.76,59.91],"max_distance":500}}}"#, false),
            (r#"{"at":{"$within":{"box":[10,59,11,60]}}}"#, true),
            (r#"{"all":{"$within":{"circle":{"place":[5,60],"distance":1}}}}"#, true),
            (
                r#"{"at":{"$within":{"type":"Polygon","coordinates":[[[0,0],[1,0],[1,1],[0,0]]]}}}"#,
                false,
            ),
            (r#"{"at":{"$within":{"box":[370,59,371,60]}}}"#, true),
            (r#"{"at":{"$near":{"place":[370.75,59.91],"max_distance":1}}}"#, true),
            (
                r#"{"at":{"$within":{"type":"MultiPolygon","coordinates":[[[[0,0],[1,0],[1,1]]],[[[10,59],[13,59],[10,62]]]]}}}"#,
                true,
            ),
            (r#"{"v":{"$near":{"vector":[1,1],"max_distance":0.3}}}"#, true),
            (r#"{"v":{"$near":{"vector":[0,1],"max_distance":0.3}}}"#, false),
            (r#"{"v":{"$near":{"vector":[0,1,0]}}}"#, false),
            (r#"{"v":{"$near":{"vector":[0,1],"probes":3}}}"#, true),
            (r#"{"at":{"$near":{"place":[-169.25,-59.91],"max_distance":1e300}}}"#, true),
        ] {
            let parsed = Filter::parse(&value(filter)).unwrap();
            assert_eq!(parsed.matches(&document), expected, "{filter}");
            assert_eq!(Filter::parse(&parsed.to_value()).unwrap(), parsed, "{filter}");
        }
        for (filter, part) in [
            (r#"{"at":{"$near":{"place":[10,200]}}}"#, "invalid geo point"),
            (r#"{"at":{"$near":{"place":[1,2],"vector":[1]}}}"#, "$near expects"),
            (r#"{"v":{"$near":{"vector":[1,null]}}}"#, "its element [1] is null"),
            (r#"{"v":{"$near":{"vector":[1],"probes":0}}}"#, "invalid probes 0"),
            (r#"{"v":{"$near":{"vector":[1],"probes":65536}}}"#, "invalid probes 65536"),
            (r#"{"v":{"$near":{"vector":[1],"probes":2,"exact":true}}}"#, "all IVF lists"),
            (r#"{"at":{"$near":{"place":[1,2],"probes":2}}}"#, "$near expects"),
            (r#"{"at":{"$within":{"box":[10,61,11,60]}}}"#, "south"),
            (r#"{"at":{"$within":{"box":[10,61,11,91]}}}"#, "invalid geo point"),
            (r#"{"at":{"$within":{"type":"MultiPolygon","coordinates":[]}}}"#, "$within expects"),
            (r#"{"at":{"$within":{"type":"Polygon","coordinates":[[[0,0]]]}}}"#, "three points"),
        ] {
            let error = Filter::parse(&value(filter)).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
