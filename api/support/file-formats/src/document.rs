//! A record as the document that it becomes. Values pass through as they are written: no number is
//! rounded here.

use std::borrow::Cow;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::foreign;
use super::sql_columns::{CellKind, SqlFileColumn};

/// A record that can be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportDocument {
    /// JSON text of an object.
    pub json: Vec<u8>,
    /// Its id, if it has one; without, the node makes one.
    pub id: Option<String>,
}

/// The members of an object in their order, repeated names too: what is wrong with those is the
/// node's to say.
pub(super) struct ObjectMembers<'a>(pub(super) Vec<(Cow<'a, str>, &'a RawValue)>);

impl<'a> ObjectMembers<'a> {
    /// The first value of a name.
    pub(super) fn get(&self, wanted: &str) -> Option<&'a RawValue> {
        self.0.iter().find(|(name, _)| name == wanted).map(|(_, value)| *value)
    }
}

impl<'de> Deserialize<'de> for ObjectMembers<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct MembersVisitor;
        impl<'de> Visitor<'de> for MembersVisitor {
            type Value = ObjectMembers<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a JSON object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members = Vec::new();
                while let Some(BorrowedName(name)) = map.next_key()? {
                    members.push((name, map.next_value()?));
                }
                Ok(ObjectMembers(members))
            }
        }
        deserializer.deserialize_map(MembersVisitor)
    }
}

/// A name that is borrowed from the text where it can be.
#[derive(Deserialize)]
#[serde(transparent)]
struct BorrowedName<'a>(#[serde(borrow)] Cow<'a, str>);

impl ImportDocument {
    /// Reads one record of JSON. `columns` are those of the SQL table that receives it, if any.
    pub(super) fn from_json(
        text: &[u8],
        id_field: Option<&str>,
        columns: &[SqlFileColumn],
    ) -> Result<Self, String> {
        let members: ObjectMembers =
            serde_json::from_slice(text).map_err(|error| refusal(&error))?;
        let is_json_column =
            |name: &str| columns.iter().any(|it| it.name == name && it.kind() == CellKind::Json);
        // A table can have the columns of a CouchDB view.
        if !is_json_column("value")
            && let Some(document) = foreign::document_of_row(&members)?
        {
            return Self::from_json(document.get().as_bytes(), id_field, columns);
        }
        let is_foreign = members.get(foreign::ID).is_some();
        let is_plain = !is_foreign && !has_extended(text);
        if id_field.is_none() && is_plain {
            let id = members.get("id").and_then(text_of);
            return Ok(Self { json: text.trim_ascii().to_vec(), id });
        }
        let id_field = match id_field {
            Some(field) => Some(field),
            None if is_foreign && members.get("id").is_some() => {
                return Err(
                    "the record has both 'id' and '_id': use --id-field id or --id-field _id"
                        .to_owned(),
                );
            }
            None => is_foreign.then_some(foreign::ID),
        };
        let id = id_field.map(|field| {
            let value = members
                .get(field)
                .ok_or_else(|| format!("the record is missing the ID field '{field}'"))?;
            id_of(field, &foreign::plain(value)?)
        });
        let id = id.transpose()?;
        let is_kept = |name: &str| {
            (id.is_none() || name != "id") && !(is_foreign && foreign::is_internal(name))
        };
        let others = members.0.iter().filter(|(name, _)| is_kept(name));
        // A JSON column can hold names such as `$date`. They are types only in MongoDB's exports.
        let convert = |name: &str, value: &RawValue| {
            if is_json_column(name) && !is_foreign {
                Ok(value.get().to_owned())
            } else {
                foreign::plain(value)
            }
        };
        let others: Vec<(&str, String)> = others
            .map(|(name, value)| Ok((&**name, convert(name, value)?)))
            .collect::<Result<_, String>>()?;
        let id_of_its_own = if id.is_none() { members.get("id").and_then(text_of) } else { None };
        let document =
            Self::from_members(id, others.iter().map(|(name, value)| (*name, value.as_str())));
        Ok(Self { id: document.id.or(id_of_its_own), ..document })
    }

    /// Makes a document of an id and members whose values are JSON text already.
    fn from_members<'a>(
        id: Option<String>,
        members: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Self {
        let mut json = String::from("{");
        let mut add = |name: &str, value: &str| {
            if json.len() > 1 {
                json.push(',');
            }
            json.push_str(&quoted(name));
            json.push(':');
            json.push_str(value);
        };
        if let Some(id) = &id {
            add("id", &quoted(id));
        }
        for (name, value) in members {
            add(name, value);
        }
        json.push('}');
        Self { json: json.into_bytes(), id }
    }
}

/// A text as JSON.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn text_of(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

/// Ids are texts; a whole number becomes one as it is written.
fn id_of(field: &str, text: &str) -> Result<String, String> {
    if let Ok(text) = serde_json::from_str(text) {
        return Ok(text);
    }
    let digits = text.strip_prefix('-').unwrap_or(text);
    if digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(text.to_owned());
    }
    Err(format!("the ID field '{field}' must be a string or an integer"))
}

/// Whether a name that begins with `$` may be in a text.
fn has_extended(text: &[u8]) -> bool {
    text.windows(2).any(|pair| pair == b"\"$")
}

/// Why a text is no record.
fn refusal(error: &serde_json::Error) -> String {
    if error.is_eof() {
        "incomplete record: the file ends or the next record starts before it is closed".to_owned()
    } else {
        place(error)
    }
}

/// The fault and its column; the reader knows the line.
fn place(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let suffix = format!(" at line {} column {}", error.line(), error.column());
    let what = text.strip_suffix(&suffix).unwrap_or(&text);
    if error.line() > 1 {
        format!("{what} (line {} of the record, column {})", error.line(), error.column())
    } else {
        format!("{what} (column {})", error.column())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, id_field: Option<&str>) -> String {
        match ImportDocument::from_json(text.as_bytes(), id_field, &[]) {
            Ok(document) => {
                format!(
                    "{} {}",
                    document.id.unwrap_or("-".into()),
                    String::from_utf8(document.json).unwrap()
                )
            }
            Err(why) => format!("! {why}"),
        }
    }

    #[test]
    fn document_text_is_kept_as_written() {
        assert_eq!(
            check(r#" {"b": 1.50, "a": 12345678901234567890123} "#, None),
            r#"- {"b": 1.50, "a": 12345678901234567890123}"#
        );
        assert_eq!(check(r#"{"id": "x", "a": 1}"#, None), r#"x {"id": "x", "a": 1}"#);
        assert_eq!(
            check(r#"{"id": 7}"#, None),
            r#"- {"id": 7}"#,
            "the node says what is wrong with it"
        );
    }

    #[test]
    fn document_id_comes_from_the_id_field() {
        assert_eq!(
            check(r#"{"code":"NO","n":1.0}"#, Some("code")),
            r#"NO {"id":"NO","code":"NO","n":1.0}"#
        );
        assert_eq!(check(r#"{"id":42,"a":1}"#, Some("id")), r#"42 {"id":"42","a":1}"#);
        assert_eq!(check(r#"{"id":"old","k\"":-5}"#, Some("k\"")), r#"-5 {"id":"-5","k\"":-5}"#);
        for wrong in [
            r#"{"a":1}"#,
            r#"{"code":1.5}"#,
            r#"{"code":null}"#,
            r#"{"code":[1]}"#,
            r#"{"code":true}"#,
        ] {
            assert!(check(wrong, Some("code")).starts_with('!'), "{wrong}");
        }
    }

    #[test]
    fn mongodb_and_couchdb_documents_are_converted() {
        let mongo = r#"{"_id":{"$oid":"5f"},"n":{"$numberLong":"19"},"a":[{"$oid":"60"}],"__v":0}"#;
        for id_field in [None, Some("_id")] {
            assert_eq!(check(mongo, id_field), r#"5f {"id":"5f","n":19,"a":["60"]}"#);
            assert_eq!(
                check(r#"{"_id":"a","_rev":"1-9","n":1.50}"#, id_field),
                r#"a {"id":"a","n":1.50}"#
            );
            let row =
                r#"{"id":"a","key":"a","value":{"rev":"1-9"},"doc":{"_id":"a","_rev":"1-9"}}"#;
            assert_eq!(check(row, id_field), r#"a {"id":"a"}"#);
        }
        assert!(
            check(r#"{"id":"a","key":"a","value":{"rev":"1-9"}}"#, None).contains("include_docs")
        );
        assert!(check(r#"{"_id":"a","id":7}"#, None).contains("--id-field"));
        assert_eq!(check(r#"{"_id":"a","id":7,"n":1}"#, Some("id")), r#"7 {"id":"7","n":1}"#);
        assert_eq!(
            check(r#"{"id":"x","at":{"$date":0}}"#, None),
            r#"x {"id":"x","at":"1970-01-01T00:00:00.000Z"}"#
        );
    }

    #[test]
    fn json_columns_keep_names_that_look_like_extended_json() {
        let column = |name: &str, sql_type: &str| SqlFileColumn {
            name: name.to_owned(),
            sql_type: sql_type.to_owned(),
            not_null: false,
        };
        let columns = [column("at", "text"), column("value", "jsonb"), column("doc", "json")];
        let read = |text: &str| {
            let document = ImportDocument::from_json(text.as_bytes(), None, &columns).unwrap();
            String::from_utf8(document.json).unwrap()
        };
        assert_eq!(
            read(r#"{"at":{"$oid":"5f"},"value":{"$date":"x"},"doc":[{"$oid": 7}]}"#),
            r#"{"at":"5f","value":{"$date":"x"},"doc":[{"$oid": 7}]}"#
        );
        let row = r#"{"id":"a","key":"a","value":1,"doc":{"n":1}}"#;
        assert_eq!(read(row), row);
        assert_eq!(read(r#"{"_id":"a","value":{"$oid":"5f"}}"#), r#"{"id":"a","value":"5f"}"#);
    }

    #[test]
    fn document_errors_name_their_column() {
        assert_eq!(check(r#"{"a":1,}"#, None), "! trailing comma (column 8)");
        assert!(check("[1]", None).contains("expected a JSON object"));
        assert!(check("7", None).contains("expected a JSON object"));
        assert!(check(r#"{"a":1} {"#, None).contains("trailing characters"));
        assert!(check("", None).starts_with('!'));
    }
}
