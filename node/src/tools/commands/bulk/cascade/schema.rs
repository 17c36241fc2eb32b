//! The references and foreign keys of a cluster.

use serde::Deserialize;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ClusterClient, Error};
use crate::shared::exit::UserError;

/// The system collection behind `auth.users`.
pub(super) const USERS: &str = "_users";

/// What happens to a document when the one that it references is deleted.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum OnDelete {
    Restrict,
    Cascade,
    SetNull,
}

/// A native reference, which is also how SQL stores a foreign key to an ID.
#[derive(Deserialize)]
pub(super) struct Reference {
    /// The collection that has the field.
    #[serde(skip)]
    pub(super) source: String,
    pub(super) field: String,
    #[serde(rename = "collection")]
    pub(super) target: String,
    pub(super) on_delete: OnDelete,
    state: String,
}

#[derive(Deserialize)]
struct CollectionList {
    items: Vec<CollectionDescription>,
}

#[derive(Deserialize)]
struct CollectionDescription {
    name: String,
    #[serde(default)]
    references: Vec<Reference>,
}

#[derive(Deserialize)]
struct SqlDefinitions {
    tables: Vec<SqlTable>,
}

#[derive(Deserialize)]
struct SqlTable {
    schema: String,
    name: String,
    collection: String,
    /// The keys that are not references.
    foreign_keys: Vec<SqlForeignKey>,
}

#[derive(Deserialize)]
struct SqlForeignKey {
    name: String,
    collection: String,
}

/// Everything that ties documents to each other.
pub(super) struct ReferenceSchema {
    /// The references that are enforced.
    pub(super) references: Vec<Reference>,
    tables: Vec<SqlTable>,
}

impl ReferenceSchema {
    pub(super) async fn read(client: &ClusterClient) -> Result<Self, Error> {
        let collections: CollectionList =
            client.send(&ApiRequest::get("/admin/collections")).await?.json()?;
        let definitions: SqlDefinitions =
            client.send(&ApiRequest::get("/admin/sql/definitions")).await?.json()?;
        let mut references = Vec::new();
        for collection in collections.items {
            for reference in collection.references.into_iter().filter(|it| it.state != "failed") {
                references.push(Reference { source: collection.name.clone(), ..reference });
            }
        }
        Ok(Self { references, tables: definitions.tables })
    }

    /// The collection for `name`, which can also be a SQL table with its schema.
    pub(super) fn resolve_collection<'a>(&'a self, name: &'a str) -> &'a str {
        match name.split_once('.') {
            Some(("auth", "users")) => USERS,
            Some((schema, table)) => {
                let found = self.tables.iter().find(|it| it.schema == schema && it.name == table);
                found.map_or(name, |it| it.collection.as_str())
            }
            None => name,
        }
    }

    /// Refuses to delete from `collection` if a foreign key that is not a reference leads to it.
    pub(super) fn check_foreign_keys(&self, collection: &str) -> Result<(), UserError> {
        for table in &self.tables {
            if let Some(key) = table.foreign_keys.iter().find(|key| key.collection == collection) {
                return Err(UserError::failed("nothing was deleted")
                    .why(format!(
                        "--cascade cannot follow the foreign key {} from {} to {collection}, \
                         because it has several columns or does not reference the primary key",
                        key.name, table.collection
                    ))
                    .remedy(format!(
                        "delete the affected rows of {} and then of {collection} with `aerodb sql \
                         --batched`, and run this command again",
                        table.collection
                    )));
            }
        }
        Ok(())
    }
}

impl Reference {
    /// The IDs that `document` has in the field.
    pub(super) fn find_ids<'d>(&self, document: &'d Value) -> Vec<&'d str> {
        let mut ids = Vec::new();
        collect_ids(document, &self.field.split('.').collect::<Vec<_>>(), &mut ids);
        ids
    }
}

/// Follows `path` as a filter does: in an array, a step selects an element or applies to each.
fn collect_ids<'d>(value: &'d Value, path: &[&str], ids: &mut Vec<&'d str>) {
    match (value, path) {
        (Value::String(id), []) => ids.push(id),
        (Value::Object(members), [name, rest @ ..]) => {
            if let Some(member) = members.get(*name) {
                collect_ids(member, rest, ids);
            }
        }
        (Value::Array(items), _) => {
            let index = path.first().and_then(|step| step.parse::<usize>().ok());
            if let Some(item) = index.and_then(|index| items.get(index)) {
                collect_ids(item, &path[1..], ids);
            }
            for item in items {
                collect_ids(item, path, ids);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn referenced_ids_are_found_in_objects_and_arrays() {
        let document =
            json!({"a": "1", "b": ["2", "3"], "c": [{"d": "4"}, {"d": null}, {"d": ["5"]}]});
        for (path, expected) in [
            ("a", vec!["1"]),
            ("b", vec!["2", "3"]),
            ("b.1", vec!["3"]),
            ("c.d", vec!["4", "5"]),
            ("e", vec![]),
        ] {
            let mut ids = Vec::new();
            collect_ids(&document, &path.split('.').collect::<Vec<_>>(), &mut ids);
            assert_eq!(ids, expected, "{path}");
        }
    }
}
