//! Gives filters, policies and indexes the exact values of SQL columns.
//!
//! They share one parsed document, in which most of them need ordinary JSON. The fields that have
//! a [`VerbatimJson`](super::VerbatimJson) are therefore repeated in that form under one extra
//! member. It is never stored, and no path can name it.

use aerodb_sql::JsonText;
use memchr::memchr;

use super::{Error, FieldPath, STORED, Value, member_as_text, parse, parse_row};

const VERBATIM_FIELDS: &str = "$verbatim";

/// Every verbatim value has a tab, and other stored JSON has none.
fn can_have_verbatim(stored: &[u8]) -> bool {
    memchr(b'\t', stored).is_some()
}

fn attach_fields(members: &mut Vec<(String, Value)>, mut fields: Vec<(String, Value)>) {
    fields.retain(|(_, value)| value.has_verbatim());
    if !fields.is_empty() {
        members.push((VERBATIM_FIELDS.to_owned(), Value::Object(fields)));
    }
}

/// Adds the verbatim forms of the fields `names` to the `members` that were read from `document`.
pub(super) fn attach_verbatim(
    document: &[u8],
    begin: usize,
    names: &[String],
    members: &mut Vec<(String, Value)>,
) -> Result<(), Error> {
    if !can_have_verbatim(document) {
        return Ok(());
    }
    let mut fields = Vec::new();
    for name in names {
        let value = match member_as_text(document, begin, name) {
            Some(Some(stored)) if can_have_verbatim(stored) => Some(parse_row(stored)?),
            Some(_) => None,
            // The fast scanner does not read names with escapes.
            None => parse_row(document)?.get(name).cloned(),
        };
        fields.extend(value.map(|value| (name.clone(), value)));
    }
    attach_fields(members, fields);
    Ok(())
}

/// Parses a stored document for evaluation, with the verbatim forms of all its fields. The result
/// must not be stored or returned to a client.
///
/// # Errors
/// If the document is corrupted.
pub fn parse_with_verbatim(document: &[u8]) -> Result<Value, Error> {
    let mut parsed = parse(document, &STORED)?;
    if can_have_verbatim(document)
        && let Value::Object(members) = &mut parsed
        && let Value::Object(fields) = parse_row(document)?
    {
        attach_fields(members, fields);
    }
    Ok(parsed)
}

impl Value {
    /// Removes the verbatim forms from a document, and returns them by field.
    pub(crate) fn take_verbatim_fields(&mut self) -> Vec<(String, Self)> {
        if let Self::Object(members) = self
            && let Some(at) = members.iter().position(|(name, _)| name == VERBATIM_FIELDS)
            && let Self::Object(fields) = members.remove(at).1
        {
            return fields;
        }
        Vec::new()
    }

    /// The inverse of [`Self::take_verbatim_fields`].
    pub(crate) fn add_verbatim_fields(&mut self, fields: Vec<(String, Self)>) {
        if let Self::Object(members) = self {
            attach_fields(members, fields);
        }
    }

    /// The field `name` of a document, in its verbatim form if it has one that was read.
    pub(crate) fn get_verbatim(&self, name: &str) -> Option<&Self> {
        self.get(VERBATIM_FIELDS).and_then(|fields| fields.get(name)).or_else(|| self.get(name))
    }

    /// The text of the value at `path` as it was written. The path starts at a JSON column of this
    /// document. Returns `None` for SQL `NULL`. Index entries depend on the result.
    pub fn find_json_text(&self, path: &FieldPath) -> Option<String> {
        let (column, steps) = path.segments().split_first()?;
        let mut text = match self.get_verbatim(column.name())? {
            Self::Null => return None,
            Self::Verbatim(verbatim) => verbatim.decode(),
            plain => plain.to_string(),
        };
        for step in steps {
            let parent = JsonText::parse(&text).ok()?;
            let mut entries = parent.list_entries();
            let (_, child) = if text.trim_ascii_start().starts_with('[') {
                entries.nth(step.index()?)?
            } else {
                entries.rfind(|(key, _)| *key == step.name())?
            };
            child.clone_into(&mut text);
        }
        Some(text)
    }
}
