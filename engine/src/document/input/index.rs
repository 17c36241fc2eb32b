//! Parses and validates an index definition, the body of `POST /admin/collections/{c}/indexes`.

mod search;
mod text;

use aerodb_proto as proto;

pub use text::define_text_index;

use super::{Error, InputErrorKind, body, check_collection_name};
use crate::base::limits::Limits;
use crate::document::filter::Filter;
use crate::document::index::{INDEX_FIELDS_MAX, find_function_problem, split_key_functions};
use crate::document::input::NAME_RULE;
use crate::document::json::{FieldPath, Value};
use crate::document::order::{SortDirection, SortKey};

/// A hundred years.
const TTL_SECONDS_MAX: u64 = 100 * 366 * 86_400;

/// Parses an index definition like the one below. An index with one field can also have
/// `"ttl_seconds":60`.
///
/// ```json
/// {"name":"by_age","fields":[{"path":"age","order":"desc"},"name"],"unique":false,"filter":{}}
/// ```
///
/// # Errors
/// When the body is not acceptable.
pub fn index(bytes: &[u8], limits: &Limits) -> Result<proto::Index, Error> {
    let Value::Object(members) = body(bytes, limits)? else {
        return Err(invalid("", "an index definition must be a JSON object"));
    };
    let mut index = proto::Index::default();
    for (name, value) in members {
        let path = format!("/{}", super::escape(&name));
        match name.as_str() {
            "name" => {
                let text =
                    value.as_str().ok_or_else(|| invalid(&path, "`name` must be a string"))?;
                check_collection_name(text)
                    .map_err(|_| invalid("/name", format!("an index name {NAME_RULE}")))?;
                index.name = text.to_owned();
            }
            "fields" => index.fields = parse_fields(&value)?,
            "text" if value.is_null() => {}
            "text" => index.text = Some(text::text_index(&value)?),
            "geo" | "place" if value.is_null() => {}
            "geo" | "place" if index.place.is_some() => {
                return Err(invalid(&path, "`place` is an alias of `geo`: specify only `geo`"));
            }
            "geo" | "place" => index.place = Some(search::place_index(&path, &value)?),
            "vector" if value.is_null() => {}
            "vector" => index.vector = Some(search::vector_index(&value)?),
            "unique" => {
                index.unique = match value {
                    Value::Bool(unique) => unique,
                    _ => return Err(invalid(&path, "`unique` must be true or false")),
                };
            }
            "ttl_seconds" if value.is_null() => {}
            "ttl_seconds" => {
                let seconds = value.as_u64().filter(|seconds| *seconds <= TTL_SECONDS_MAX);
                let problem = || {
                    invalid(
                        &path,
                        format!(
                            "`ttl_seconds` must be a number of seconds up to {TTL_SECONDS_MAX}"
                        ),
                    )
                };
                index.ttl_seconds = Some(seconds.ok_or_else(problem)?);
            }
            "filter" if value.is_null() => {}
            "filter" => index.filter = read_filter(&value)?,
            _ => {
                let message = "unknown field: an index requires `name` and one of `fields`, `text`, `geo` \
                     or `vector`, and accepts `unique`, `filter` and `ttl_seconds`";
                return Err(Error::new(
                    InputErrorKind::Malformed,
                    "unknown_parameter",
                    path,
                    message,
                ));
            }
        }
    }
    check_shape(index)
}

/// Validates the paths and the filter of an index that SQL defines, and canonicalizes the filter.
///
/// # Errors
/// If one of them is invalid.
pub fn derived_index(mut index: proto::Index, limits: &Limits) -> Result<proto::Index, Error> {
    let ordered = index.fields.iter().map(|field| split_key_functions(&field.path).0);
    let searched = index.text.iter().flat_map(|text| &text.fields).map(|field| field.path.as_str());
    for path in ordered.chain(searched).chain(index.vector.iter().map(|it| it.path.as_str())) {
        FieldPath::parse(path).map_err(|error| invalid("/fields", error.to_string()))?;
    }
    if !index.filter.is_empty() {
        index.filter = read_filter(&body(&index.filter, limits)?)?;
    }
    check_shape(index)
}

fn read_filter(value: &Value) -> Result<bytes::Bytes, Error> {
    let path = "/filter";
    let filter = Filter::parse(value).map_err(|error| {
        Error::new(
            InputErrorKind::Malformed,
            error.code(),
            format!("{path}{}", error.path),
            error.message,
        )
    })?;
    if filter.has_search() {
        return Err(invalid(path, "an index filter cannot contain search operators"));
    }
    if filter.has_interpreted_test() {
        // Entries must not change when the interpreter does.
        return Err(invalid(
            path,
            "an index filter cannot contain $typed, except to test for null",
        ));
    }
    Ok(value.to_bytes().into())
}

fn check_shape(index: proto::Index) -> Result<proto::Index, Error> {
    if search::is_search_index(&index) {
        check_name(&index)?;
        search::check(&index)?;
        return Ok(index);
    }
    if index.fields.is_empty() {
        return Err(invalid("/fields", "an index must have at least one field"));
    }
    if index.fields[0].path == "id" {
        let problem =
            "lookups and sorting by `id` need no index: start the index with another field";
        return Err(invalid("/fields/0", problem));
    }
    check_name(&index)?;
    if let Some(problem) = find_function_problem(&index) {
        return Err(invalid("/fields", problem));
    }
    if index.ttl_seconds.is_some() && index.fields.len() > 1 {
        return Err(invalid(
            "/fields",
            "an index with `ttl_seconds` must have exactly one field, the timestamp that the TTL \
             counts from",
        ));
    }
    Ok(index)
}

fn check_name(index: &proto::Index) -> Result<(), Error> {
    match index.name.is_empty() {
        true => Err(invalid("/name", "`name` is required")),
        false => Ok(()),
    }
}

fn parse_fields(value: &Value) -> Result<Vec<proto::IndexField>, Error> {
    let items = value.as_array().ok_or_else(|| invalid("/fields", "`fields` must be an array"))?;
    if items.len() > INDEX_FIELDS_MAX {
        return Err(invalid(
            "/fields",
            format!("an index can have at most {INDEX_FIELDS_MAX} fields"),
        ));
    }
    let mut fields: Vec<proto::IndexField> = Vec::new();
    for (at, item) in items.iter().enumerate() {
        let field = parse_field(item)
            .map_err(|error| Error { path: format!("/fields/{at}{}", error.path), ..error })?;
        if fields.iter().any(|other| other.path == field.path) {
            return Err(invalid(
                format!("/fields/{at}"),
                format!("duplicate field `{}`", field.path),
            ));
        }
        fields.push(field);
    }
    Ok(fields)
}

/// `{"path":"age","order":"desc"}`, or `"age.desc"` as in an order.
fn parse_field(value: &Value) -> Result<proto::IndexField, Error> {
    let shape_error = || {
        invalid(
            "",
            "an index field must be an object such as `{\"path\":\"age\",\"order\":\"asc\"}` or a \
             string such as `age.desc`",
        )
    };
    if let Some(text) = value.as_str() {
        if text.is_empty() || text.contains(',') {
            return Err(shape_error());
        }
        let key = SortKey::parse(text).map_err(|error| invalid("", error.to_string()))?;
        if !key.has_index_null_order() {
            return Err(invalid(
                "",
                "an index always sorts null below all other values: remove `nullsfirst` and \
                 `nullslast`",
            ));
        }
        return Ok(proto::IndexField {
            path: key.path.to_string(),
            descending: key.direction == SortDirection::Descending,
        });
    }
    let mut field = proto::IndexField::default();
    for (name, value) in value.as_object().ok_or_else(shape_error)? {
        match (name.as_str(), value.as_str()) {
            ("path", Some(path)) => {
                FieldPath::parse(split_key_functions(path).0).map_err(|error| {
                    Error::new(InputErrorKind::Malformed, error.code(), "/path", error.to_string())
                })?;
                field.path = path.to_owned();
            }
            ("order", Some(order @ ("asc" | "desc"))) => field.descending = order == "desc",
            ("order", _) => return Err(invalid("/order", "`order` must be `asc` or `desc`")),
            _ => return Err(shape_error()),
        }
    }
    if field.path.is_empty() { Err(shape_error()) } else { Ok(field) }
}

fn invalid(path: impl Into<String>, message: impl Into<String>) -> Error {
    Error::new(InputErrorKind::Malformed, "invalid_index", path, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<proto::Index, Error> {
        index(body.as_bytes(), &Limits::default())
    }

    #[test]
    fn index_definition_is_parsed() {
        let body = r#"{"name":"by_age","fields":[{"path":"a.b","order":"desc"},"c","d.desc","id"],"unique":true,"filter":{"on":true}}"#;
        let index = read(body).unwrap();
        let fields: Vec<_> =
            index.fields.iter().map(|field| (field.path.as_str(), field.descending)).collect();
        assert_eq!(fields, [("a.b", true), ("c", false), ("d", true), ("id", false)]);
        assert_eq!(
            (index.name.as_str(), index.unique, &index.filter[..]),
            ("by_age", true, &br#"{"on":true}"#[..])
        );
    }

    #[test]
    fn geo_and_place_define_the_same_index() {
        let index = read(r#"{"name":"i","geo":"at"}"#).unwrap();
        assert_eq!(index.place, Some(proto::PlaceIndex { path: "at".to_owned() }));
        assert_eq!(index, read(r#"{"name":"i","place":"at"}"#).unwrap());
    }

    #[test]
    fn index_definition_errors_name_their_path() {
        for (body, code, path) in [
            ("[]", "invalid_index", ""),
            (r#"{"fields":["a"]}"#, "invalid_index", "/name"),
            (r#"{"name":"i"}"#, "invalid_index", "/fields"),
            (r#"{"name":"_i","fields":["a"]}"#, "invalid_index", "/name"),
            (r#"{"name":"i","fields":[]}"#, "invalid_index", "/fields"),
            (r#"{"name":"i","fields":["a","a.desc"]}"#, "invalid_index", "/fields/1"),
            (r#"{"name":"i","fields":["a,b"]}"#, "invalid_index", "/fields/0"),
            (r#"{"name":"i","place":"lat,lon"}"#, "invalid_index", "/place"),
            (r#"{"name":"i","geo":"lat,lon"}"#, "invalid_index", "/geo"),
            (r#"{"name":"i","geo":"a","place":"b"}"#, "invalid_index", "/place"),
            (r#"{"name":"i","fields":["id"]}"#, "invalid_index", "/fields/0"),
            (r#"{"name":"i","fields":["id.desc","a"]}"#, "invalid_index", "/fields/0"),
            (r#"{"name":"i","fields":[{"path":"a..b"}]}"#, "invalid_path", "/fields/0/path"),
            (
                r#"{"name":"i","fields":[{"path":"a","order":"up"}]}"#,
                "invalid_index",
                "/fields/0/order",
            ),
            (r#"{"name":"i","fields":[{"order":"asc"}]}"#, "invalid_index", "/fields/0"),
            (r#"{"name":"i","fields":["a"],"unique":1}"#, "invalid_index", "/unique"),
            (r#"{"name":"i","fields":["a"],"filter":{"$x":1}}"#, "unknown_operator", "/filter/$x"),
            (r#"{"name":"i","fields":["a"],"sparse":true}"#, "unknown_parameter", "/sparse"),
            (r#"{"name":"i","fields":["a"],"ttl_seconds":-1}"#, "invalid_index", "/ttl_seconds"),
            (r#"{"name":"i","fields":["a"],"ttl_seconds":"1h"}"#, "invalid_index", "/ttl_seconds"),
            (r#"{"name":"i","fields":["a","b"],"ttl_seconds":1}"#, "invalid_index", "/fields"),
            (r#"{"name":"i","text":[]}"#, "invalid_index", "/text/fields"),
            (r#"{"name":"i","text":["a"],"fields":["b"]}"#, "invalid_index", "/fields"),
            (r#"{"name":"i","text":["a"],"unique":true}"#, "invalid_index", "/unique"),
            (
                r#"{"name":"i","text":{"fields":["a"],"language":"klingon"}}"#,
                "invalid_index",
                "/text/language",
            ),
            (
                r#"{"name":"i","text":{"fields":[{"path":"a","weight":0}]}}"#,
                "invalid_index",
                "/text/fields/0",
            ),
            (
                r#"{"name":"i","fields":["a"],"filter":{"a":{"$text":"b"}}}"#,
                "invalid_index",
                "/filter",
            ),
            (
                r#"{"name":"i","fields":["a"],"filter":{"b":{"$near":{"place":[1,2],"max_distance":9}}}}"#,
                "invalid_index",
                "/filter",
            ),
            (r#"{"name":"i","text":["a"],"place":"b"}"#, "invalid_index", ""),
            (r#"{"name":"i","place":"a..b"}"#, "invalid_index", "/place"),
            (r#"{"name":"i","vector":{"path":"v"}}"#, "invalid_index", "/vector/dimensions"),
            (
                r#"{"name":"i","vector":{"path":"v","dimensions":5000}}"#,
                "invalid_index",
                "/vector/dimensions",
            ),
        ] {
            let error = read(body).expect_err(body);
            assert_eq!((error.code, error.path.as_str()), (code, path), "{body}: {error}");
        }
    }
}
