//! Parses, validates and canonicalizes the documents, IDs and patches that callers send.

mod index;
mod plain;
mod system;

use std::fmt::Display;

use aerodb_proto::NewDocument;
use bytes::Bytes;

use crate::base::limits::Limits;
use crate::document::json::{self, Value};
use crate::document::order::{DISTANCE, RELEVANCE};
use crate::document::update::DocumentUpdate;

pub use index::{define_text_index, derived_index, index};
pub use system::{SystemCollection, SystemWrite, WriteTarget};

/// The member that holds the excerpts of a text search.
pub const EXCERPTS: &str = "_excerpts";
/// Fields that responses include. They are ignored in request bodies, so that clients can send a
/// document back.
pub(crate) const SYSTEM_FIELDS: [&str; 6] =
    ["_revision", "_created_at", "_updated_at", RELEVANCE, DISTANCE, EXCERPTS];
/// The maximum length of an ID.
pub(crate) const ID_BYTES_MAX: usize = 128;
/// The length of a SQL table's text key, which is the ID of its row. It is below the size of an
/// index entry, so that a foreign key can reference every row.
pub(crate) const ROW_KEY_BYTES_MAX: usize = 3_072;
/// The same limit below feature level 12.
const SHORT_ROW_KEY_BYTES_MAX: usize = 1_024;
/// The maximum length of a collection name.
pub(crate) const NAME_BYTES_MAX: usize = 64;

/// The kind of a request error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputErrorKind {
    /// The request cannot be parsed (400).
    Malformed,
    /// The request exceeds a size limit (413).
    TooLarge,
    /// The request is well-formed but invalid (422).
    Invalid,
}

/// An error in a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The kind of the error.
    pub kind: InputErrorKind,
    /// A stable, documented error code.
    pub code: &'static str,
    /// What is wrong and how to correct it.
    pub message: String,
    /// A JSON pointer into the body.
    pub path: String,
    /// The index of the document, if the body is an array.
    pub index: Option<usize>,
}

impl Error {
    pub(crate) fn new(
        kind: InputErrorKind,
        code: &'static str,
        path: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        Self { kind, code, message: message.into(), path: path.into(), index: None }
    }

    pub(crate) fn invalid(
        code: &'static str,
        path: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        Self::new(InputErrorKind::Invalid, code, path, message)
    }
}

/// The documents of an insert.
#[derive(Clone, Debug, PartialEq)]
pub struct InsertBody {
    /// In the order of the body.
    pub documents: Vec<NewDocument>,
    /// Whether the body was an array. The response is then one too.
    pub many: bool,
    /// The ascending positions of the documents that came without an ID.
    pub generated_ids: Vec<u32>,
}

/// The JSON limits for parsing documents.
pub fn json_limits(limits: &Limits) -> json::Limits {
    let numbers =
        if limits.keeps_digits { json::NumberMode::Exact } else { json::NumberMode::Rounded };
    json::Limits { depth_max: limits.json_depth_max, numbers }
}

/// Like [`json_limits`], for the canonical JSON in a command.
pub(crate) fn command_limits(limits: &Limits) -> json::Limits {
    json::Limits { depth_max: limits.json_depth_max, ..json::STORED }
}

/// Reads a JSON body.
///
/// # Errors
/// If it is not valid JSON, or cannot be stored exactly.
pub fn body(bytes: &[u8], limits: &Limits) -> Result<Value, Error> {
    let parse = if limits.keeps_verbatim { json::parse_restored } else { json::parse };
    parse(bytes, &json_limits(limits))
        .map_err(|error| Error::new(InputErrorKind::Malformed, error.code(), "", error.to_string()))
}

/// Parses the body of `PUT /api/{c}/{id}`.
///
/// # Errors
/// When the id or the body is not acceptable.
pub fn put(id: &str, bytes: &[u8], limits: &Limits) -> Result<NewDocument, Error> {
    check_id_within(id, limits)?;
    // Try the fast path first. `false` means that the body is one object, not an array.
    if !limits.keeps_verbatim
        && let Some((mut documents, false)) = plain::documents(bytes, limits)
        && let Some(plain::PlainDocument { id: named, fields }) = documents.pop()
        && named.is_none_or(|named| named == id)
    {
        return Ok(NewDocument { id: id.to_owned(), fields });
    }
    document(body(bytes, limits)?, Some(id), &mut String::new, limits)
}

/// The documents of `POST /api/{c}`: one object, or an array of objects. `new_id` generates the
/// missing IDs.
///
/// # Errors
/// When the body is not acceptable; [`Error::index`] says which element.
pub fn insert(
    bytes: &[u8],
    new_id: &mut dyn FnMut() -> String,
    limits: &Limits,
) -> Result<InsertBody, Error> {
    match plain_insert(bytes, new_id, limits) {
        Some(inserts) => Ok(inserts),
        None => insert_by_values(bytes, new_id, limits),
    }
}

/// The fast path of [`insert`], which copies the JSON text without building values. It handles
/// nearly all valid bodies, called plain, and returns `None` for the rest.
pub(crate) fn plain_insert(
    bytes: &[u8],
    new_id: &mut dyn FnMut() -> String,
    limits: &Limits,
) -> Option<InsertBody> {
    let (documents, many) = plain::documents(bytes, limits)?;
    let positions = (0..).zip(&documents);
    let generated_ids = positions.filter(|(_, it)| it.id.is_none()).map(|(at, _)| at).collect();
    let named = |plain: plain::PlainDocument| NewDocument {
        id: plain.id.unwrap_or_else(&mut *new_id),
        fields: plain.fields,
    };
    Some(InsertBody { documents: documents.into_iter().map(named).collect(), many, generated_ids })
}

/// The slow path of [`insert`], for any body.
pub(crate) fn insert_by_values(
    bytes: &[u8],
    new_id: &mut dyn FnMut() -> String,
    limits: &Limits,
) -> Result<InsertBody, Error> {
    check_document_count(bytes, limits.insert_documents_max)?;
    match body(bytes, limits)? {
        Value::Array(items) => {
            let generated_ids = list_positions(&items, |item| item.get("id").is_none());
            let prepared = items.into_iter().enumerate().map(|(index, item)| {
                document(item, None, new_id, limits).map_err(|error| Error {
                    path: format!("/{index}{}", error.path),
                    index: Some(index),
                    ..error
                })
            });
            Ok(InsertBody {
                documents: prepared.collect::<Result<_, _>>()?,
                many: true,
                generated_ids,
            })
        }
        single => {
            let generated_ids = if single.get("id").is_none() { vec![0] } else { Vec::new() };
            let documents = vec![document(single, None, new_id, limits)?];
            Ok(InsertBody { documents, many: false, generated_ids })
        }
    }
}

pub(crate) fn list_positions(items: &[Value], is_wanted: impl Fn(&Value) -> bool) -> Vec<u32> {
    (0..).zip(items).filter(|(_, item)| is_wanted(item)).map(|(at, _)| at).collect()
}

/// Refuses an array of more than `max` documents before it is parsed.
///
/// # Errors
/// When `bytes` is such an array.
pub fn check_document_count(bytes: &[u8], max: usize) -> Result<(), Error> {
    if !json::has_more_items(bytes, None, max) {
        return Ok(());
    }
    let message = format!("too many documents: an insert accepts at most {max}");
    Err(Error::new(InputErrorKind::TooLarge, "too_many_documents", "", message))
}

/// Validates the body of `PATCH /api/{c}/{id}`, a merge patch or update operators, and returns its
/// canonical JSON.
///
/// # Errors
/// When the id or the body is not acceptable.
pub fn patch(id: &str, bytes: &[u8], limits: &Limits) -> Result<Bytes, Error> {
    check_id_within(id, limits)?;
    change(body(bytes, limits)?, Some(id), limits)
}

/// Like [`patch()`], for `PATCH /api/{c}?filter=`.
///
/// # Errors
/// When the body is not acceptable.
pub fn patch_many(bytes: &[u8], limits: &Limits) -> Result<Bytes, Error> {
    change(body(bytes, limits)?, None, limits)
}

/// Validates a parsed patch, and returns its canonical JSON. `id` is the document that it applies
/// to, or `None` for a bulk update, whose patch must not contain an ID.
pub(crate) fn change(value: Value, id: Option<&str>, limits: &Limits) -> Result<Bytes, Error> {
    let mut fields = object(value)?;
    if DocumentUpdate::is_meant(&fields) {
        let update = DocumentUpdate::parse(&fields).map_err(|error| {
            let kind = if error.code == "invalid_field_name" {
                InputErrorKind::Invalid
            } else {
                InputErrorKind::Malformed
            };
            Error::new(kind, error.code, error.path, error.message)
        })?;
        check_update(&update, limits)?;
        return Ok(Value::Object(fields).to_bytes().into());
    }
    let named = remove_field(&mut fields, "id");
    match id {
        Some(_) => check_body_id(named, id, limits)?,
        None if named.is_some() => {
            return Err(Error::invalid("id_mismatch", "/id", "a bulk update cannot set `id`"));
        }
        None => None,
    };
    fields.retain(|(name, _)| !SYSTEM_FIELDS.contains(&name.as_str()));
    check_document_fields(&fields, limits)?;
    Ok(Value::Object(fields).to_bytes().into())
}

/// Checks that an update writes only the caller's own fields, and that its values have valid field
/// names.
fn check_update(update: &DocumentUpdate, limits: &Limits) -> Result<(), Error> {
    for (path, values) in update.writes() {
        let pointer = format!("/{}", escape(&path.to_string()));
        let top = path.segments().first().map_or("", |segment| segment.name());
        if top.starts_with('_') {
            let message = format!("{top:?}: names that start with `_` are reserved");
            return Err(Error::invalid("reserved_field", pointer, message));
        }
        if top == "id" {
            return Err(Error::invalid(
                "id_mismatch",
                pointer,
                "a document's ID cannot be changed",
            ));
        }
        if limits.allows_any_nested_names {
            continue;
        }
        for value in values {
            check_nested(value).map_err(|error| {
                Error::invalid(
                    "invalid_field_name",
                    format!("{pointer}{}", error.path),
                    error.message,
                )
            })?;
        }
    }
    Ok(())
}

/// Validates and canonicalizes a document. Its ID is `id`, else the one in `value`, else a new one.
pub(crate) fn document(
    value: Value,
    id: Option<&str>,
    new_id: &mut dyn FnMut() -> String,
    limits: &Limits,
) -> Result<NewDocument, Error> {
    let mut fields = object(value)?;
    let id = match (check_body_id(remove_field(&mut fields, "id"), id, limits)?, id) {
        (_, Some(id)) => id.to_owned(),
        (Some(id), None) => id,
        (None, None) => new_id(),
    };
    fields.retain(|(name, _)| !SYSTEM_FIELDS.contains(&name.as_str()));
    check_document_fields(&fields, limits)?;
    let fields = Value::Object(fields);
    let json = fields.to_bytes();
    check_document_size(&fields, json.len(), limits)?;
    Ok(NewDocument { id, fields: json.into() })
}

/// Whether [`put`] would keep the serialized `fields` unchanged, given a valid ID and size.
/// `limits` must keep all digits.
pub(crate) fn is_canonical_row(fields: &Value, limits: &Limits) -> bool {
    let Value::Object(members) = fields else { return false };
    fields.depth() <= limits.json_depth_max.min(json::DEPTH_CEILING)
        && !fields.has_verbatim()
        && fields.get("id").is_none()
        && check_document_fields(members, limits).is_ok()
}

/// Refuses `fields`, whose JSON has `json_bytes`, if no collection could store them.
///
/// Each byte of a `bytea` column counts once. Column types are unknown here, so every field in that
/// format gets the benefit, and the leader checks the exact size when it stages the document.
pub(crate) fn check_document_size(
    fields: &Value,
    json_bytes: usize,
    limits: &Limits,
) -> Result<(), Error> {
    let bytes_max = limits.document_bytes_max;
    if json_bytes <= bytes_max {
        return Ok(());
    }
    let members = fields.as_object().unwrap_or_default();
    let bytea_bytes: usize = members.iter().filter_map(|(_, value)| measure_bytea(value)).sum();
    let bytes = json_bytes - bytea_bytes;
    if bytes <= bytes_max {
        return Ok(());
    }
    let message = format!(
        "the document is {bytes} bytes, which exceeds the limit of {bytes_max} (document_bytes_max)"
    );
    Err(Error::new(InputErrorKind::TooLarge, "document_too_large", "", message))
}

/// The number of bytes that `value` encodes, if it has the hexadecimal format of `bytea`.
fn measure_bytea(value: &Value) -> Option<usize> {
    let digits = value.as_str()?.strip_prefix("\\x")?;
    digits.bytes().all(|digit| digit.is_ascii_hexdigit()).then_some(digits.len() / 2)
}

/// The error for a SQL row that is refused before the size of its document is known.
pub(crate) fn report_oversized_row(limits: &Limits) -> Error {
    let bytes_max = limits.document_bytes_max;
    let message =
        format!("the document exceeds the limit of {bytes_max} bytes (document_bytes_max)");
    Error::new(InputErrorKind::TooLarge, "document_too_large", "", message)
}

fn object(value: Value) -> Result<Vec<(String, Value)>, Error> {
    match value {
        Value::Object(fields) => Ok(fields),
        _ => Err(Error::new(
            InputErrorKind::Malformed,
            "not_an_object",
            "",
            "a document must be a JSON object",
        )),
    }
}

fn remove_field(fields: &mut Vec<(String, Value)>, name: &str) -> Option<Value> {
    let at = fields.iter().position(|(found, _)| found == name)?;
    Some(fields.remove(at).1)
}

/// The id that the body names, which must be the one in the path, if there is one.
fn check_body_id(
    found: Option<Value>,
    path: Option<&str>,
    limits: &Limits,
) -> Result<Option<String>, Error> {
    match (found, path) {
        (None, _) => Ok(None),
        (Some(Value::String(id)), None) => check_id_within(&id, limits).map(|()| Some(id)),
        (Some(Value::String(id)), Some(wanted)) if id == wanted => Ok(Some(id)),
        (Some(Value::String(_)), Some(wanted)) => {
            let message = format!(
                "the ID in the body does not match {wanted:?} in the path: omit it, or send the \
                 same ID"
            );
            Err(Error::invalid("id_mismatch", "/id", message))
        }
        (Some(_), _) => Err(Error::invalid("invalid_id", "/id", "an ID must be a string")),
    }
}

/// Checks an ID. Limits that allow any nested field name, as for SQL rows, also relax the ID rules.
pub(crate) fn check_id_within(id: &str, limits: &Limits) -> Result<(), Error> {
    if limits.allows_any_nested_names { check_key(id) } else { check_id(id) }
}

/// Checks the ID of a row of a SQL table, which need not be usable in a URL path.
pub(crate) fn check_key(id: &str) -> Result<(), Error> {
    let problem = if id.len() > ROW_KEY_BYTES_MAX {
        format!("a primary key can be at most {ROW_KEY_BYTES_MAX} bytes")
    } else if id.contains('\0') {
        "a primary key must not contain the NUL character".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::new(InputErrorKind::Malformed, "invalid_id", "/id", problem))
}

/// Checks that all nodes of a cluster at `feature_level` accept a row with this ID.
///
/// # Errors
/// The detail of an `upgrade_unfinished` refusal.
pub fn check_key_level(id: &str, feature_level: u32) -> Result<(), String> {
    if id.len() <= SHORT_ROW_KEY_BYTES_MAX {
        return Ok(());
    }
    let what = format!("A primary key of more than {SHORT_ROW_KEY_BYTES_MAX} bytes");
    crate::base::levels::check(feature_level, aerodb_proto::FEATURE_LEVEL_12, &what)
}

/// Checks an id: 1 to 128 bytes, no control characters, not `.` or `..`, not beginning with `_`.
///
/// # Errors
/// Says which rule it breaks.
pub fn check_id(id: &str) -> Result<(), Error> {
    let problem = if id.is_empty() {
        "an ID must not be empty"
    } else if id.len() > ID_BYTES_MAX {
        "an ID can be at most 128 bytes"
    } else if id.chars().any(char::is_control) {
        "an ID must not contain control characters"
    } else if id == "." || id == ".." {
        "an ID must not be `.` or `..`"
    } else if id.starts_with('_') {
        "an ID must not start with `_`: such IDs are reserved"
    } else {
        return Ok(());
    };
    Err(Error::new(InputErrorKind::Malformed, "invalid_id", "/id", problem))
}

/// What the names of collections and indexes look like.
pub(crate) const NAME_RULE: &str =
    "must start with a letter and have 1 to 64 characters from a-z, A-Z, 0-9, `_` and `-`";

/// Checks a collection's name: 1 to 64 of letters, digits, `_` and `-`, beginning with a letter.
///
/// # Errors
/// Says what a name looks like.
pub fn check_collection_name(name: &str) -> Result<(), Error> {
    let fits = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    if fits {
        return Ok(());
    }
    let message = format!("a collection name {NAME_RULE}");
    Err(Error::new(InputErrorKind::Malformed, "invalid_collection_name", "/name", message))
}

/// Like [`check_fields`], but only for the top level if `limits` allow any nested name.
fn check_document_fields(fields: &[(String, Value)], limits: &Limits) -> Result<(), Error> {
    if !limits.allows_any_nested_names {
        return check_fields(fields);
    }
    fields.iter().try_for_each(|(name, _)| check_field(name, &Value::Null))
}

/// Names at the top must not begin with `_`; names anywhere must not begin with `$` or hold a `.`.
pub(crate) fn check_fields(fields: &[(String, Value)]) -> Result<(), Error> {
    fields.iter().try_for_each(|(name, value)| check_field(name, value))
}

pub(crate) fn check_field(name: &str, value: &Value) -> Result<(), Error> {
    if name.starts_with('_') {
        let message = format!("{name:?}: names that start with `_` are reserved");
        return Err(Error::invalid("reserved_field", format!("/{}", escape(name)), message));
    }
    check_names(name, value).map_err(|FieldNameError { path, message }| {
        Error::invalid("invalid_field_name", path, message)
    })
}

/// An invalid field name. Its path is built only on error, because nearly all names are valid.
struct FieldNameError {
    path: String,
    message: String,
}

impl FieldNameError {
    fn prepend_segment(self, segment: impl Display) -> Self {
        Self { path: format!("/{segment}{}", self.path), ..self }
    }
}

fn check_names(name: &str, value: &Value) -> Result<(), FieldNameError> {
    let is_valid = !name.starts_with('$') && !name.contains('.');
    let checked = match is_valid {
        true => check_nested(value),
        false => {
            let message = format!("{name:?}: a field name must not contain `.` or start with `$`");
            Err(FieldNameError { path: String::new(), message })
        }
    };
    checked.map_err(|error| error.prepend_segment(escape(name)))
}

/// Whether a document can hold `value`. Values that do not come from a request can have invalid
/// names.
pub(crate) fn is_storable(value: &Value, limits: &Limits) -> bool {
    value.depth() < limits.json_depth_max && check_nested(value).is_ok()
}

fn check_nested(value: &Value) -> Result<(), FieldNameError> {
    match value {
        Value::Object(fields) => {
            fields.iter().try_for_each(|(name, value)| check_names(name, value))
        }
        Value::Array(items) => {
            let mut items = items.iter().enumerate();
            items.try_for_each(|(index, item)| {
                check_nested(item).map_err(|error| error.prepend_segment(index))
            })
        }
        _ => Ok(()),
    }
}

/// Escapes a field name as a segment of a JSON Pointer.
pub(crate) fn escape(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

/// The caller's fields of a stored document: all but the id and the system fields.
pub(crate) fn fields_of(stored: Value) -> Value {
    match stored {
        Value::Object(mut fields) => {
            fields.retain(|(name, _)| name != "id" && !SYSTEM_FIELDS.contains(&name.as_str()));
            Value::Object(fields)
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_put(body: &str) -> Result<String, &'static str> {
        let document = put("a", body.as_bytes(), &Limits::default()).map_err(|error| error.code)?;
        Ok(String::from_utf8(document.fields.to_vec()).expect("canonical JSON is UTF-8"))
    }

    #[test]
    fn put_accepts_a_document_as_it_was_read() {
        let stored = r#"{"id":"a","_revision":7,"_created_at":"x","_updated_at":"y","n":1}"#;
        assert_eq!(check_put(stored), Ok(r#"{"n":1}"#.into()));
    }

    #[test]
    fn invalid_documents_are_refused_with_a_code() {
        let cases = [
            ("[]", "not_an_object"),
            ("3", "not_an_object"),
            ("{", "invalid_json"),
            (r#"{"a":1,"a":2}"#, "duplicate_key"),
            (r#"{"_x":1}"#, "reserved_field"),
            (r#"{"a.b":1}"#, "invalid_field_name"),
            (r#"{"a":[{"$b":1}]}"#, "invalid_field_name"),
            (r#"{"id":"b"}"#, "id_mismatch"),
            (r#"{"id":7}"#, "invalid_id"),
            (r#"{"n":18446744073709551616}"#, "number_out_of_range"),
            (r#"{"n":1e400}"#, "number_out_of_range"),
        ];
        for (body, code) in cases {
            assert_eq!(check_put(body), Err(code), "{body}");
        }
        assert_eq!(
            check_put(r#"{"a":{"_x":1}}"#),
            Ok(r#"{"a":{"_x":1}}"#.into()),
            "only at the top"
        );
    }

    #[test]
    fn canonical_rows_are_those_that_put_keeps() {
        let limits = Limits {
            allows_any_nested_names: true,
            keeps_digits: true,
            json_depth_max: 3,
            ..Limits::default()
        };
        for text in [
            r#"{"a":[1.50,-0.0,1e-7,1e300,99999999999999.99,18446744073709551616]}"#,
            r#"{"a":{"$b":[1],"c.d":2}}"#,
            r#"{"a":[[[]]]}"#,
            r#"{"a.b":1}"#,
            r#"{"_revision":1}"#,
            r#"{"id":"a"}"#,
        ] {
            let fields = json::parse(text.as_bytes(), &json::EXACT).unwrap();
            let bytes = fields.to_bytes();
            let is_kept = put("a", &bytes, &limits).is_ok_and(|it| it.fields == bytes);
            assert_eq!(is_canonical_row(&fields, &limits), is_kept, "{text}");
        }
    }

    #[test]
    fn document_ids_are_validated() {
        for id in ["", ".", "..", "_a", "a\0b", "a\nb", &"x".repeat(129)] {
            assert_eq!(check_id(id).map_err(|error| error.code), Err("invalid_id"), "{id:?}");
        }
        for id in ["a", "ä/ö", "...", "a_", &"x".repeat(128)] {
            assert_eq!(check_id(id), Ok(()), "{id:?}");
        }
    }

    #[test]
    fn insert_error_names_the_invalid_element() {
        let mut ids = || "new".to_owned();
        let error = insert(br#"[{"a":1},{"a":{"$x":1}}]"#, &mut ids, &Limits::default());
        let error = error.expect_err("`$x` is no field name");
        assert_eq!((error.index, error.path.as_str()), (Some(1), "/1/a/$x"));
        let inserts =
            insert(br#"{"a":1}"#, &mut ids, &Limits::default()).expect("a sound document");
        assert!(!inserts.many && inserts.documents[0].id == "new");
    }
}
