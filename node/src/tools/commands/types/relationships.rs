//! The relationships with which supabase-js types an embedded resource. As in Supabase's types, a
//! view has those of the columns that it copies, and none leads to another schema.

use serde_json::{Value, json};

use super::sql_definitions::{SqlDefinitions, list, read_string};

/// The ways in which one view can show the columns of one key.
const COMBINATIONS_MAX: usize = 64;

struct ForeignKey {
    name: String,
    is_one_to_one: bool,
    /// The relations that have the referencing columns, and those that have the referenced ones.
    sources: Vec<KeyHolder>,
    targets: Vec<KeyHolder>,
}

/// A table or a view, and its names for the columns of a key.
struct KeyHolder {
    schema: String,
    relation: String,
    columns: Vec<Value>,
}

pub(super) struct RelationshipIndex(Vec<ForeignKey>);

/// The column that a field of a collection is.
fn name_column<'v>(collection: &'v Value, field: &'v str) -> &'v str {
    if field == "id" { collection["id_name"].as_str().unwrap_or("id") } else { field }
}

/// The references of a collection, in the form of the relationships of SQL tables.
fn describe_references(collection: &Value, collections: &[Value]) -> Vec<Value> {
    let describe = |reference: &Value| {
        let target = collections.iter().find(|other| other["name"] == reference["collection"]);
        let column = name_column(collection, read_string(&reference["field"]));
        json!({
            "name": format!("{}_{column}_fkey", read_string(&collection["name"])),
            "collection": collection["name"],
            "columns": [column],
            "referenced_collection": reference["collection"],
            "referenced_columns": [name_column(target.unwrap_or(&Value::Null), "id")],
            "is_one_to_one": reference["field"] == "id",
        })
    };
    list(&collection["references"]).map(describe).collect()
}

fn list_holders(sql: &SqlDefinitions, collection: &Value, columns: &Value) -> Vec<KeyHolder> {
    let hold = |(schema, relation): (&str, &str), columns| KeyHolder {
        schema: schema.to_owned(),
        relation: relation.to_owned(),
        columns,
    };
    let table = sql.locate_collection(read_string(collection));
    let mut holders =
        Vec::from_iter(table.map(|table| hold(table, list(columns).cloned().collect())));
    for view in list(&sql.listing["views"]) {
        let mut combinations = vec![Vec::new()];
        for column in list(columns) {
            let copies = list(&view["columns"]).filter(|it| {
                it["source_collection"] == *collection && it["source_column"] == *column
            });
            let extended = copies.flat_map(|copy| {
                combinations.iter().map(|names| [&names[..], &[copy["name"].clone()]].concat())
            });
            combinations = extended.take(COMBINATIONS_MAX).collect();
        }
        let name = (read_string(&view["schema"]), read_string(&view["name"]));
        holders.extend(combinations.into_iter().map(|columns| hold(name, columns)));
    }
    holders
}

impl RelationshipIndex {
    pub(super) fn find(collections: &[Value], sql: &SqlDefinitions) -> Self {
        let mut keys: Vec<Value> = list(&sql.listing["relationships"]).cloned().collect();
        let members = ["collection", "columns", "referenced_collection"];
        for reference in collections.iter().flat_map(|it| describe_references(it, collections)) {
            if !keys.iter().any(|key| members.iter().all(|name| key[name] == reference[name])) {
                keys.push(reference);
            }
        }
        let resolve = |key: &Value| ForeignKey {
            name: read_string(&key["name"]).to_owned(),
            is_one_to_one: key["is_one_to_one"] == true,
            sources: list_holders(sql, &key["collection"], &key["columns"]),
            targets: list_holders(sql, &key["referenced_collection"], &key["referenced_columns"]),
        };
        Self(keys.iter().map(resolve).collect())
    }

    /// The member `Relationships` of a table or a view.
    pub(super) fn render(&self, schema: &str, relation: &str) -> String {
        let mut entries = Vec::new();
        for key in &self.0 {
            for source in
                key.sources.iter().filter(|it| it.schema == schema && it.relation == relation)
            {
                let targets = key.targets.iter().filter(|target| target.schema == schema);
                entries.extend(targets.map(|target| (key, source, target)));
            }
        }
        entries.sort_by_key(|(key, _, target)| {
            (key.name.to_lowercase(), target.relation.to_lowercase())
        });
        let render = |(key, source, target): (&ForeignKey, &KeyHolder, &KeyHolder)| {
            format!(
                "{{ foreignKeyName: {}; columns: {}; isOneToOne: {}; referencedRelation: {}; \
                 referencedColumns: {} }}",
                json!(key.name),
                json!(source.columns),
                key.is_one_to_one,
                json!(target.relation),
                json!(target.columns),
            )
        };
        format!("[{}]", entries.into_iter().map(render).collect::<Vec<_>>().join(", "))
    }
}
