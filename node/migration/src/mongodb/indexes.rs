//! Indexes of MongoDB as those that AeroDB has.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::metadata::{IndexMetadata, is_set, number_of, plain_value};
use crate::storable::{collection_name, field_path, members_of, new_name};
use crate::{NoteCause, NoteKind, PlanNote};

/// Fields that an index can have.
const FIELDS_MAX: usize = 8;
/// The longest time to live, in seconds.
const TTL_SECONDS_MAX: f64 = 100.0 * 366.0 * 86_400.0;

/// The greatest weight of a field whose words are searched.
const WEIGHT_MAX: f64 = 100.0;
/// Languages that MongoDB knows by another name.
const LANGUAGES: [(&str, &str); 16] = [
    ("none", "simple"),
    ("da", "danish"),
    ("nl", "dutch"),
    ("en", "english"),
    ("fi", "finnish"),
    ("fr", "french"),
    ("de", "german"),
    ("hu", "hungarian"),
    ("it", "italian"),
    ("nb", "norwegian"),
    ("pt", "portuguese"),
    ("ro", "romanian"),
    ("ru", "russian"),
    ("es", "spanish"),
    ("sv", "swedish"),
    ("tr", "turkish"),
];

/// What an index differs in, or why it cannot come, with what to do.
type IndexDifference = (&'static str, &'static str);

/// Bodies of requests that create the indexes of a collection.
pub(super) fn indexes(
    indexes: &[IndexMetadata],
    place: &str,
    notes: &mut Vec<PlanNote>,
) -> Vec<Value> {
    let (mut made, mut taken) = (Vec::new(), BTreeSet::new());
    for index in indexes.iter().filter(|index| index.name != "_id_") {
        let mut note = |kind, text: &str, advice: &str| {
            notes.push(PlanNote {
                kind,
                cause: NoteCause::Other,
                subject: format!("index `{}`", index.name).into(),
                place: place.to_owned(),
                text: text.to_owned(),
                advice: advice.to_owned(),
            });
        };
        let mut differences = Vec::new();
        match definition(index, &mut differences) {
            Err((text, advice)) => note(NoteKind::Missing, text, advice),
            Ok(mut body) => {
                let name = new_name(collection_name(&index.name), &mut taken);
                if name != index.name {
                    note(NoteKind::Differs, &format!("renamed to `{name}`"), "");
                }
                for (text, advice) in differences {
                    note(NoteKind::Differs, text, advice);
                }
                if let Some(options) = index.list_dropped() {
                    note(NoteKind::Differs, &format!("options are not migrated: {options}"), "");
                }
                body.insert("name".to_owned(), name.into());
                made.push(body.into());
            }
        }
    }
    made
}

fn definition(
    index: &IndexMetadata,
    differences: &mut Vec<IndexDifference>,
) -> Result<Map<String, Value>, IndexDifference> {
    let key = index.key.as_deref().and_then(|key| members_of(key.get()).ok()).unwrap_or_default();
    let key: Vec<(String, Value)> = key
        .into_iter()
        .map(|(path, order)| (path, serde_json::from_str(order.get()).unwrap_or_default()))
        .collect();
    let mut fields = Vec::new();
    let mut body = Map::new();
    for (path, order) in &key {
        let order = match order.as_str() {
            Some("hashed") => 1.0,
            Some("text") => {
                if key.len() > 2 {
                    differences.push((
                        "only the text fields are indexed; the other fields are omitted",
                        "",
                    ));
                }
                body.insert("text".to_owned(), text_index(index)?);
                break;
            }
            Some("2d" | "2dsphere") if key.len() == 1 => {
                body.insert("place".to_owned(), field_path(path).into());
                break;
            }
            Some(_) => {
                return Err((
                    "a geospatial index must have exactly one field",
                    "create a geospatial index with `aerodb index create COLLECTION --geo \
                     FIELD`",
                ));
            }
            None => number_of(order).unwrap_or(1.0),
        };
        if path.contains("$**") {
            return Err((
                "wildcard indexes are not supported",
                "create an index for each queried field",
            ));
        }
        if path == "_id" && fields.is_empty() {
            return Err(("lookups by ID need no index", ""));
        }
        let path = if path == "_id" { "id".to_owned() } else { field_path(path) };
        fields.push(json!({ "path": path, "order": if order < 0.0 { "desc" } else { "asc" } }));
    }
    if body.is_empty() {
        if fields.is_empty() || fields.len() > FIELDS_MAX {
            return Err((
                "an index must have 1 to 8 fields",
                "create an index on the leading fields",
            ));
        }
        body.insert("fields".to_owned(), fields.clone().into());
    }
    let is_unique = is_set(index.unique.as_ref());
    if is_unique {
        body.insert("unique".to_owned(), true.into());
        if !is_set(index.sparse.as_ref()) && index.partial_filter_expression.is_none() {
            differences.push((
                "multiple documents can have missing or null values in the indexed fields",
                "",
            ));
        }
    }
    if index.collation.is_some() {
        differences.push((
            "strings are compared bytewise; the collation is ignored",
            "store a normalized form of the string in a separate field",
        ));
    }
    if let Some(seconds) = index.expire_after_seconds.as_ref().and_then(number_of) {
        if fields.len() == 1 && (0.0..=TTL_SECONDS_MAX).contains(&seconds) {
            body.insert("ttl_seconds".to_owned(), json!(seconds as u64));
        } else {
            differences.push(("the TTL is not migrated, so documents do not expire", ""));
        }
    }
    match index.partial_filter_expression.as_ref().map(filter) {
        None => {}
        Some(Some(filter)) => {
            body.insert("filter".to_owned(), filter);
        }
        // It would bind, or delete, other documents than it did.
        Some(None) if is_unique || body.contains_key("ttl_seconds") => {
            return Err((
                "the partial filter has no equivalent in AeroDB",
                "create the index manually with an equivalent `filter`",
            ));
        }
        Some(None) => {
            differences.push(("the partial filter is omitted, so all documents are indexed", ""))
        }
    }
    Ok(body)
}

/// The fields whose words are searched, with their language.
fn text_index(index: &IndexMetadata) -> Result<Value, IndexDifference> {
    let weights = index.weights.as_ref().and_then(Value::as_object);
    let weights = weights.filter(|weights| !weights.contains_key("$**"));
    let weights = weights.filter(|weights| (1..=FIELDS_MAX).contains(&weights.len()));
    let Some(weights) = weights else {
        return Err((
            "a text index must have 1 to 8 named fields",
            "create a text index with `aerodb index create COLLECTION --text FIELDS`",
        ));
    };
    let fields = weights.iter().map(|(path, weight)| {
        let weight = number_of(weight).unwrap_or(1.0).clamp(1.0, WEIGHT_MAX);
        json!({ "path": field_path(path), "weight": weight as u32 })
    });
    let given = index.default_language.as_deref().unwrap_or("english");
    let language = LANGUAGES.iter().find(|(name, _)| *name == given);
    let language = language.map_or(given, |(_, language)| language);
    Ok(json!({ "fields": fields.collect::<Vec<_>>(), "language": language }))
}

/// A filter of MongoDB that means the same here.
fn filter(expression: &Value) -> Option<Value> {
    let mut filter = Map::new();
    for (name, test) in expression.as_object()? {
        if let "$and" | "$or" = name.as_str() {
            let parts = test.as_array()?.iter().map(self::filter).collect::<Option<Vec<_>>>()?;
            filter.insert(name.clone(), parts.into());
            continue;
        }
        if name.starts_with('$') {
            return None;
        }
        let path = if name == "_id" { "id".to_owned() } else { field_path(name) };
        let operators = test.as_object().filter(|test| {
            test.keys().any(|key| key.starts_with('$')) && plain_value(&json!(test)).is_object()
        });
        let test = match operators {
            None => plain_value(test),
            Some(operators) => {
                let operators = operators.iter().map(|(operator, value)| {
                    let value = match operator.as_str() {
                        "$eq" | "$gt" | "$gte" | "$lt" | "$lte" | "$in" => plain_value(value),
                        "$exists" => is_set(Some(value)).into(),
                        "$type" => json!(type_name(value)?),
                        _ => return None,
                    };
                    Some((operator.clone(), value))
                });
                operators.collect::<Option<Map<_, _>>>()?.into()
            }
        };
        filter.insert(path, test);
    }
    Some(filter.into())
}

/// The type that values of a type of BSON have here.
pub(super) fn type_name(value: &Value) -> Option<&'static str> {
    Some(match value.as_str()? {
        "string" | "objectId" | "date" | "binData" | "symbol" | "javascript" => "string",
        "int" | "long" | "double" | "number" => "number",
        "bool" => "boolean",
        "object" => "object",
        "array" => "array",
        "null" => "null",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_keep_their_meaning() {
        let one = json!({ "$numberInt": "1" });
        for (index, expected, count) in [
            (
                r#"{"name":"b.a_1","key":{"b":1,"a":{"$numberInt":"-1"}},"v":2}"#.to_owned(),
                json!([{ "name": "b_a_1", "fields": [{ "path": "b", "order": "asc" },
                         { "path": "a", "order": "desc" }] }]),
                1,
            ),
            (
                json!({ "name": "t", "key": { "at": one }, "expireAfterSeconds": { "$numberInt": "60" } })
                    .to_string(),
                json!([{ "name": "t", "fields": [{ "path": "at", "order": "asc" }], "ttl_seconds": 60 }]),
                0,
            ),
            (
                json!({ "name": "u", "key": { "mail": one }, "unique": true, "partialFilterExpression":
                        { "mail": { "$type": "string" }, "age": { "$gt": { "$numberInt": "5" } } } })
                .to_string(),
                json!([{ "name": "u", "fields": [{ "path": "mail", "order": "asc" }], "unique": true,
                         "filter": { "mail": { "$type": "string" }, "age": { "$gt": 5 } } }]),
                0,
            ),
            (
                json!({ "name": "w", "key": { "_fts": "text", "_ftsx": one }, "default_language": "en",
                        "weights": { "title": { "$numberInt": "500" } } })
                .to_string(),
                json!([{ "name": "w", "text": { "fields": [{ "path": "title", "weight": 100 }],
                         "language": "english" } }]),
                0,
            ),
            (
                json!({ "name": "x", "key": { "_fts": "text", "_ftsx": one }, "weights": { "$**": one } })
                    .to_string(),
                json!([]),
                1,
            ),
            (
                json!({ "name": "p", "key": { "a": "2dsphere" } }).to_string(),
                json!([{ "name": "p", "place": "a" }]),
                0,
            ),
            (json!({ "name": "x", "key": { "a": "2dsphere", "b": one } }).to_string(), json!([]), 1),
            (json!({ "name": "x", "key": { "$**": one } }).to_string(), json!([]), 1),
            (json!({ "name": "_id_", "key": { "_id": one } }).to_string(), json!([]), 0),
        ] {
            let mut notes = Vec::new();
            let parsed: IndexMetadata = serde_json::from_str(&index).unwrap();
            assert_eq!(json!(indexes(&[parsed], "here", &mut notes)), expected, "{index}");
            assert_eq!(notes.len(), count, "{notes:?}");
        }
    }
}
