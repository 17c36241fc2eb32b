//! Views as TypeScript, with the relationships that supabase-js needs to type an embedded resource.

use std::collections::BTreeMap;

use serde_json::Value;

use super::sql_definitions::{
    PUBLIC, SqlDefinitions, list, read_string, render_object, render_section,
};
use super::typescript::key;

impl SqlDefinitions {
    fn list_views(&self) -> impl Iterator<Item = &Value> {
        list(&self.0["views"]).filter(|view| view["schema"] == PUBLIC)
    }

    /// Every column of a view can be null, as in Supabase's types. `others` are stored queries.
    pub(super) fn render_views(
        &self,
        collections: &[Value],
        mut others: BTreeMap<&str, String>,
    ) -> String {
        others.retain(|name, _| self.list_views().all(|view| view["name"] != *name));
        let others = others.iter().map(|(name, shape)| format!("{}: {shape}", key(name)));
        let views = self.list_views().map(|view| {
            let row = render_object(list(&view["columns"]).map(|column| {
                let shape = self.render_type(read_string(&column["type"]));
                match read_string(&column["name"]) {
                    "*" => "[column: string]: any".to_owned(),
                    name => format!("{}: {shape} | null", key(name)),
                }
            }));
            let relationships = list(&view["columns"]).flat_map(|column| {
                let source = [&column["source_collection"], &column["source_column"]];
                self.list_relationships(source.map(read_string), &column["name"], collections)
            });
            let relationships = relationships.collect::<Vec<_>>().join(", ");
            let name = key(read_string(&view["name"]));
            format!("{name}: {{ Row: {row}; Relationships: [{relationships}] }}")
        });
        render_section(views.chain(others))
    }

    /// The relationships from a collection's references to views, each after a comma.
    pub(super) fn render_view_targets(&self, collection: &Value, collections: &[Value]) -> String {
        let mut text = String::new();
        for reference in list(&collection["references"]) {
            let column = name_column(collection, reference);
            let source = [read_string(&collection["name"]), column];
            // The first one leads to the referenced table itself.
            for found in
                self.list_relationships(source, &Value::from(column), collections).iter().skip(1)
            {
                text.extend([", ", found.as_str()]);
            }
        }
        text
    }

    /// The relationships of the column `name`, which is or copies the column `source` of a table:
    /// to the table that it references, and to the views that have that table's key.
    fn list_relationships(
        &self,
        [table, column]: [&str; 2],
        name: &Value,
        collections: &[Value],
    ) -> Vec<String> {
        let find = |name: &str| collections.iter().find(|collection| collection["name"] == name);
        let Some(source) = find(table) else { return Vec::new() };
        let reference = list(&source["references"]).find(|it| name_column(source, it) == column);
        let Some(reference) = reference else { return Vec::new() };
        let target = read_string(&reference["collection"]);
        let id = find(target).and_then(|it| it["id_name"].as_str()).unwrap_or("id");
        let mut targets = vec![(target, id)];
        for view in self.list_views() {
            let is_key =
                |it: &&Value| it["source_collection"] == target && it["source_column"] == id;
            let copies = list(&view["columns"]).filter(is_key);
            targets.extend(copies.map(|it| (read_string(&view["name"]), read_string(&it["name"]))));
        }
        let render = |(relation, referenced): (&str, &str)| {
            format!(
                "{{ foreignKeyName: {}; columns: [{name}]; isOneToOne: {}; referencedRelation: {}; \
                 referencedColumns: [{}] }}",
                Value::from(format!("{table}_{column}_fkey")),
                reference["field"] == "id",
                Value::from(relation),
                Value::from(referenced),
            )
        };
        targets.into_iter().map(render).collect()
    }
}

/// The column that stores a reference.
fn name_column<'v>(collection: &'v Value, reference: &'v Value) -> &'v str {
    match read_string(&reference["field"]) {
        "id" => collection["id_name"].as_str().unwrap_or("id"),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn views_have_nullable_columns_and_inherit_relationships() {
        let collections = [
            json!({ "name": "shelves" }),
            json!({ "name": "books", "references": [{ "field": "shelf_id", "collection": "shelves" }] }),
        ];
        let column = json!({
            "name": "shelf", "type": "integer",
            "source_collection": "books", "source_column": "shelf_id",
        });
        let view = json!({ "schema": "public", "name": "stock", "columns": [column] });
        let text =
            SqlDefinitions(json!({ "views": [view] })).render_views(&collections, BTreeMap::new());
        assert!(text.contains("stock: { Row: { shelf: number | null };"), "{text}");
        let link = r#"columns: ["shelf"]; isOneToOne: false; referencedRelation: "shelves""#;
        assert!(text.contains(link), "{text}");
    }
}
