//! Indexes, from the statements that create them.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::collections::ProjectCollection;
use super::fields::{FieldKind, ProjectField};
use crate::storable::{collection_name, new_name};
use crate::{NoteCause, NoteKind, PlanNote};

/// Fields that an index can have.
const FIELDS_MAX: usize = 8;

/// Bodies of requests that create the indexes of a collection.
pub(super) fn indexes(collection: &ProjectCollection, notes: &mut Vec<PlanNote>) -> Vec<Value> {
    let (mut indexes, mut taken) = (Vec::new(), BTreeSet::new());
    for statement in &collection.indexes {
        let made = IndexStatement::parse(statement)
            .ok_or_else(|| "not a CREATE INDEX statement".to_owned())
            .and_then(|index| definition(&index, collection, notes));
        match made {
            Ok(Some((name, mut body))) => {
                body.insert("name".to_owned(), new_name(collection_name(&name), &mut taken).into());
                indexes.push(body.into());
            }
            // Of a field that only accounts have.
            Ok(None) => {}
            Err(text) => notes.push(PlanNote {
                kind: NoteKind::Missing,
                cause: NoteCause::Other,
                subject: format!("index `{statement}`").into(),
                place: format!("data.db: {}", collection.name),
                text,
                advice: String::new(),
            }),
        }
    }
    for field in collection.fields.iter().filter(|field| field.unique && !field.multiple) {
        let name = new_name(collection_name(&format!("{}_unique", field.target)), &mut taken);
        let filled = filled(field);
        let mut body = json!({ "name": name, "fields": [field.target], "unique": true });
        if let Some(filter) = filled {
            body["filter"] = filter;
        }
        indexes.push(body);
    }
    indexes
}

/// A filter for documents in which a field is not empty. Null is in no unique index anyway.
fn filled(field: &ProjectField) -> Option<Value> {
    (!field.is_nullable()).then(|| json!({ &field.target: { "$ne": "" } }))
}

/// The name of an index with the other members of its definition.
type NamedIndex = (String, Map<String, Value>);

fn definition(
    index: &IndexStatement,
    collection: &ProjectCollection,
    notes: &mut Vec<PlanNote>,
) -> Result<Option<NamedIndex>, String> {
    let mut fields = Vec::new();
    let mut ignores_case = false;
    for column in &index.columns {
        let (name, rest) = split_name(column);
        let rest = rest.to_lowercase();
        let is_plain = rest.split_whitespace().all(|word| {
            matches!(word, "asc" | "desc" | "collate" | "nocase" | "`nocase`" | "binary" | "rtrim")
        });
        if !is_plain || name.is_empty() {
            return Err(format!(
                "`{column}` is an expression, and expression indexes are not supported"
            ));
        }
        ignores_case |= rest.contains("nocase");
        let order = if rest.contains("desc") { "desc" } else { "asc" };
        if name == "id" {
            if fields.is_empty() {
                return Ok(None);
            }
            fields.push(json!({ "path": "id", "order": order }));
            continue;
        }
        let Some(field) = collection.field(&name) else { return Ok(None) };
        if index.is_unique && (field.multiple || field.kind == FieldKind::Json) {
            return Err(format!(
                "`{name}` contains a list, and a unique index would require each element to be \
                 unique"
            ));
        }
        fields.push(json!({ "path": field.target, "order": order }));
    }
    if fields.is_empty() || fields.len() > FIELDS_MAX {
        return Err(format!("an index must have 1 to {FIELDS_MAX} fields"));
    }
    let mut body = Map::new();
    if index.is_unique && ignores_case {
        notes.push(PlanNote {
            kind: NoteKind::Differs,
            cause: NoteCause::Other,
            subject: format!("index `{}`", index.name).into(),
            place: format!("data.db: {}", collection.name),
            text: "the index is case-sensitive, so `Ann` and `ann` are different values".to_owned(),
            advice: "store these values in lowercase".to_owned(),
        });
    }
    match index.condition.as_deref().map(|text| condition(text, collection)) {
        None => {}
        Some(Some(filter)) if filter.as_object().is_some_and(Map::is_empty) => {}
        Some(Some(filter)) => {
            body.insert("filter".to_owned(), filter);
        }
        // An index of all records serves the same queries.
        Some(None) if !index.is_unique => {}
        Some(None) => {
            let condition = index.condition.as_deref().unwrap_or_default();
            return Err(format!("the condition `{condition}` has no equivalent filter"));
        }
    }
    body.insert("fields".to_owned(), fields.into());
    if index.is_unique {
        body.insert("unique".to_owned(), true.into());
    }
    Ok(Some((index.name.clone(), body)))
}

/// Comparisons of fields with values, joined by `AND`, as a filter.
fn condition(text: &str, collection: &ProjectCollection) -> Option<Value> {
    let text = text.trim_end_matches([';', ' ', '\n']);
    // Capital letters in ASCII are as long as small ones.
    let lower = text.to_ascii_lowercase();
    if lower.contains(" or ") || text.contains('(') {
        return None;
    }
    let (mut filter, mut start) = (Map::new(), 0);
    let ends = lower.match_indices(" and ").map(|(at, word)| (at, at + word.len()));
    for (end, next) in ends.chain([(text.len(), text.len())]) {
        let (name, test) = split_name(text[start..end].trim());
        start = next;
        let field = collection.field(&name)?;
        if let Some(test) = comparison(field, test.trim())?
            && filter.insert(field.target.clone(), test).is_some()
        {
            return None;
        }
    }
    Some(filter.into())
}

/// What a condition asks of a field; nothing, if it holds for all that are in a unique index.
fn comparison(field: &ProjectField, test: &str) -> Option<Option<Value>> {
    let compact: String = test.split_whitespace().collect::<String>().to_ascii_lowercase();
    Some(match compact.as_str() {
        // Columns of PocketBase are never null.
        "isnotnull" => None,
        "!=''" | "<>''" | "!=\"\"" | "<>\"\"" => {
            filled(field).and_then(|filter| filter.get(&field.target).cloned())
        }
        "=1" | "=true" if field.kind == FieldKind::Bool => Some(json!(true)),
        "=0" | "=false" if field.kind == FieldKind::Bool => Some(json!(false)),
        _ => {
            let value = test.strip_prefix('=')?.trim().strip_prefix('\'')?.strip_suffix('\'')?;
            let is_plain = !value.is_empty() && !value.contains('\'');
            Some(is_plain.then(|| json!(value))?)
        }
    })
}

/// A statement that creates an index.
#[derive(Debug, PartialEq, Eq)]
struct IndexStatement {
    name: String,
    is_unique: bool,
    columns: Vec<String>,
    condition: Option<String>,
}

impl IndexStatement {
    fn parse(text: &str) -> Option<Self> {
        let rest = after_word(text, "create")?;
        let unique = after_word(rest, "unique");
        let rest = after_word(unique.unwrap_or(rest), "index")?;
        let named =
            ["if", "not", "exists"].iter().try_fold(rest, |rest, one| after_word(rest, one));
        let (name, rest) = split_name(named.unwrap_or(rest).trim_start());
        let (_table, rest) = split_name(after_word(rest, "on")?.trim_start());
        let rest = rest.trim_start().strip_prefix('(')?;
        let (mut depth, mut start, mut columns) = (0, 0, Vec::new());
        for (at, one) in rest.char_indices() {
            match one {
                '(' => depth += 1,
                ')' if depth > 0 => depth -= 1,
                ',' | ')' if depth == 0 => {
                    columns.push(rest[start..at].trim().to_owned());
                    start = at + 1;
                    if one == ')' {
                        let condition = after_word(&rest[start..], "where");
                        let condition = condition.map(|text| text.trim().to_owned());
                        return Some(Self {
                            name,
                            is_unique: unique.is_some(),
                            columns,
                            condition,
                        });
                    }
                }
                _ => {}
            }
        }
        None
    }
}

/// What follows a word of SQL.
fn after_word<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    let text = text.trim_start();
    let (start, rest) = text.split_at_checked(word.len())?;
    start.eq_ignore_ascii_case(word).then_some(rest)
}

/// A name at the beginning of a text of SQL, without quotes, and what follows.
fn split_name(text: &str) -> (String, &str) {
    let closing = match text.chars().next() {
        Some('[') => ']',
        Some(quote @ ('`' | '"' | '\'')) => quote,
        _ => {
            let is_part = |one: char| one.is_alphanumeric() || one == '_' || one == '.';
            let end = text.find(|one| !is_part(one)).unwrap_or(text.len());
            return (text[..end].to_owned(), &text[end..]);
        }
    };
    match text[1..].split_once(closing) {
        Some((name, rest)) => (name.to_owned(), rest),
        None => (String::new(), text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn collection(index: &str) -> ProjectCollection {
        let field = |json: Value| ProjectField::read(&json);
        ProjectCollection {
            name: "posts".to_owned(),
            fields: vec![
                field(json!({ "name": "title", "type": "text" })),
                field(json!({ "name": "live", "type": "bool" })),
                field(json!({ "name": "mail", "type": "email" })),
                field(json!({ "name": "tags", "type": "select", "maxSelect": 3 })),
            ],
            indexes: vec![index.to_owned()],
            ..ProjectCollection::default()
        }
    }

    #[test]
    fn index_statements_become_definitions() {
        for (statement, expected) in [
            (
                "CREATE UNIQUE INDEX `by title` ON `posts` (`title`)",
                json!({ "name": "by_title", "fields": [{ "path": "title", "order": "asc" }],
                        "unique": true }),
            ),
            (
                "create index if not exists x on posts (\n  [title] desc,\n  live\n) where `live` = 1",
                json!({ "name": "x", "fields": [{ "path": "title", "order": "desc" },
                        { "path": "live", "order": "asc" }], "filter": { "live": true } }),
            ),
            (
                "CREATE UNIQUE INDEX x ON posts (mail) WHERE mail != '' AND title = 'a'",
                json!({ "name": "x", "fields": [{ "path": "mail", "order": "asc" }],
                        "filter": { "title": "a" }, "unique": true }),
            ),
            (
                "CREATE UNIQUE INDEX x ON posts (title) WHERE title <> ''",
                json!({ "name": "x", "fields": [{ "path": "title", "order": "asc" }],
                        "filter": { "title": { "$ne": "" } }, "unique": true }),
            ),
        ] {
            let mut notes = Vec::new();
            assert_eq!(indexes(&collection(statement), &mut notes), [expected], "{statement}");
            assert!(notes.is_empty(), "{notes:?}");
        }
        for statement in [
            "CREATE INDEX x ON posts (lower(title))",
            "CREATE UNIQUE INDEX x ON posts (title) WHERE length(title) > 3",
            "CREATE UNIQUE INDEX x ON posts (tags)",
            "DROP INDEX x",
        ] {
            let mut notes = Vec::new();
            assert!(indexes(&collection(statement), &mut notes).is_empty(), "{statement}");
            assert_eq!(notes.len(), 1, "{statement}");
        }
    }
}
