//! SQL tables, functions and enums as TypeScript, in the form of Supabase's generator.

use std::collections::BTreeMap;

use serde_json::Value;

use super::typescript::{RowTypeKind, key};

/// The only schema that `/rest/v1` exposes.
pub(super) const PUBLIC: &str = "public";

/// The response of `GET /admin/sql/definitions`; null if the cluster does not support SQL.
pub(super) struct SqlDefinitions(pub(super) Value);

pub(super) fn list(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

pub(super) fn read_string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn render_object(members: impl Iterator<Item = String>) -> String {
    format!("{{ {} }}", members.collect::<Vec<_>>().join("; "))
}

/// A member of the schema's type, with one line for each entry.
pub(super) fn render_section(entries: impl Iterator<Item = String>) -> String {
    let lines: String = entries.map(|entry| format!("      {entry}\n")).collect();
    if lines.is_empty() {
        "{ [_ in never]: never }".to_owned()
    } else {
        format!("{{\n{lines}    }}")
    }
}

fn render_labels(definition: &Value) -> String {
    let labels: Vec<String> = list(&definition["labels"]).map(Value::to_string).collect();
    if labels.is_empty() { "never".to_owned() } else { labels.join(" | ") }
}

/// Names the table whose rows a function returns, so that `select()` can embed related tables.
fn render_row_source(function: &Value) -> String {
    let (collection, is_set) = (&function["result_collection"], function["returns_set"] == true);
    if collection.as_str().is_none_or(|name| name.starts_with('_')) {
        return String::new();
    }
    format!(
        r#"; SetofOptions: {{ from: "*"; to: {collection}; isOneToOne: {}; isSetofReturn: {is_set} }}"#,
        !is_set
    )
}

impl SqlDefinitions {
    /// The row type of a collection; `None` unless SQL declared its columns.
    pub(super) fn render_columns(&self, collection: &str, kind: RowTypeKind) -> Option<String> {
        let table = list(&self.0["tables"]).find(|table| table["collection"] == collection)?;
        list(&table["columns"]).next()?;
        Some(render_object(list(&table["columns"]).map(|column| {
            let (name, source) =
                (key(read_string(&column["name"])), read_string(&column["source"]));
            let is_key = list(&table["primary_key"]).any(|key| *key == column["name"]);
            let is_required = column["not_null"] == true || is_key;
            let optional = match kind {
                RowTypeKind::Row => "",
                _ if matches!(source, "identity" | "generated") => {
                    return format!("{name}?: never");
                }
                RowTypeKind::Insert if is_required && source == "plain" => "",
                RowTypeKind::Insert | RowTypeKind::Update => "?",
            };
            let null = if is_required { "" } else { " | null" };
            format!("{name}{optional}: {}{null}", self.render_type(read_string(&column["type"])))
        })))
    }

    pub(super) fn render_enums(&self) -> String {
        let enums = list(&self.0["enums"]).filter(|it| it["schema"] == PUBLIC);
        render_section(
            enums.map(|it| format!("{}: {}", key(read_string(&it["name"])), render_labels(it))),
        )
    }

    /// The members of `Constants.public.Enums`, each after a line break.
    pub(super) fn render_enum_values(&self) -> String {
        let enums = list(&self.0["enums"]).filter(|it| it["schema"] == PUBLIC);
        let render =
            |it: &Value| format!("\n      {}: {},", key(read_string(&it["name"])), it["labels"]);
        enums.map(render).collect::<Vec<_>>().concat()
    }

    /// The functions that `rpc()` can call, including `others`. Overloads form a union.
    pub(super) fn render_functions<'a>(&'a self, others: BTreeMap<&'a str, String>) -> String {
        let mut overloads: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for function in list(&self.0["functions"]) {
            let arguments = &function["arguments"];
            let is_callable = list(arguments).count() == 1
                || list(arguments).all(|it| !read_string(&it["name"]).is_empty());
            if function["schema"] == PUBLIC && function["is_trigger"] != true && is_callable {
                let (arguments, result) =
                    (self.render_arguments(arguments), self.render_result(function));
                let source = render_row_source(function);
                let signature = format!("{{ Args: {arguments}; Returns: {result}{source} }}");
                overloads.entry(read_string(&function["name"])).or_default().push(signature);
            }
        }
        for (name, signature) in others {
            overloads.entry(name).or_insert_with(|| vec![signature]);
        }
        render_section(
            overloads.iter().map(|(name, all)| format!("{}: {}", key(name), all.join(" | "))),
        )
    }

    fn render_arguments(&self, arguments: &Value) -> String {
        match list(arguments).next() {
            None => "Record<PropertyKey, never>".to_owned(),
            // An unnamed parameter takes the whole body.
            Some(only) if read_string(&only["name"]).is_empty() => {
                "{ [key: string]: Json | undefined }".to_owned()
            }
            Some(_) => self.render_members(arguments),
        }
    }

    fn render_members(&self, members: &Value) -> String {
        render_object(list(members).map(|member| {
            let optional = if member["has_default"] == true { "?" } else { "" };
            let shape = self.render_type(read_string(&member["type"]));
            format!("{}{optional}: {shape}", key(read_string(&member["name"])))
        }))
    }

    fn render_result(&self, function: &Value) -> String {
        let (collection, columns) = (&function["result_collection"], &function["result_columns"]);
        let row = if collection.as_str().is_some_and(|name| !name.starts_with('_')) {
            format!(r#"Database["public"]["Tables"][{collection}]["Row"]"#)
        } else if list(columns).next().is_some() {
            self.render_members(columns)
        } else {
            self.render_type(read_string(&function["result"]))
        };
        if function["returns_set"] == true { format!("{row}[]") } else { row }
    }

    /// The type of the JSON that represents a value of a SQL type.
    pub(super) fn render_type(&self, sql_type: &str) -> String {
        if let Some(element) = sql_type.strip_suffix("[]") {
            return format!("{}[]", self.render_type(element));
        }
        let unquoted = sql_type.replace('"', "");
        let is_named = |it: &&Value| {
            let (schema, name) = (read_string(&it["schema"]), read_string(&it["name"]));
            unquoted == name || unquoted == format!("{schema}.{name}")
        };
        match list(&self.0["enums"]).filter(is_named).max_by_key(|it| it["schema"] == PUBLIC) {
            Some(it) if it["schema"] == PUBLIC => {
                return format!(r#"Database["public"]["Enums"][{}]"#, it["name"]);
            }
            Some(it) => return format!("({})", render_labels(it)),
            None => {}
        }
        // The first word identifies a built-in type.
        let lowercase = sql_type.to_ascii_lowercase();
        match lowercase.split([' ', '(']).next().unwrap_or_default() {
            "bool" | "boolean" => "boolean",
            "smallint" | "integer" | "bigint" | "int" | "int2" | "int4" | "int8" | "numeric"
            | "decimal" | "real" | "double" | "float" | "float4" | "float8" => "number",
            "text" | "varchar" | "character" | "bytea" | "uuid" | "date" | "time" | "timestamp"
            | "timestamptz" | "interval" | "citext" => "string",
            "json" | "jsonb" | "dynamic" => "Json",
            // Tables store an array; a function returns the text form. Both are valid input.
            "vector" => "(string | number[])",
            "void" => "undefined",
            "record" => "Record<string, unknown>",
            _ => "unknown",
        }
        .to_owned()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn define() -> SqlDefinitions {
        SqlDefinitions(json!({
            "enums": [{"schema": "public", "name": "mood", "labels": ["sad", "ok"]}],
            "tables": [{"collection": "notes", "primary_key": ["id"], "columns": [
                {"name": "id", "type": "bigint", "source": "identity"},
                {"name": "price", "type": "numeric(10,2)", "not_null": true, "source": "plain"},
                {"name": "moods", "type": "public.mood[]", "source": "plain"},
            ]}],
            "functions": [
                {"schema": "public", "name": "find", "result": "record", "returns_set": true,
                 "result_collection": "notes", "arguments": [
                    {"name": "since", "type": "timestamp with time zone", "has_default": true}]},
                {"schema": "public", "name": "ping", "result": "void", "arguments": []},
                {"schema": "public", "name": "touch", "is_trigger": true, "arguments": []},
                {"schema": "private", "name": "hidden", "result": "void", "arguments": []},
            ],
        }))
    }

    #[test]
    fn sql_columns_have_their_declared_types() {
        let moods = r#"Database["public"]["Enums"]["mood"][] | null"#;
        let render = |kind| define().render_columns("notes", kind).unwrap();
        assert_eq!(
            render(RowTypeKind::Row),
            format!("{{ id: number; price: number; moods: {moods} }}")
        );
        assert_eq!(
            render(RowTypeKind::Insert),
            format!("{{ id?: never; price: number; moods?: {moods} }}")
        );
        assert_eq!(define().render_columns("other", RowTypeKind::Row), None);
        assert_eq!(define().render_enums(), "{\n      mood: \"sad\" | \"ok\"\n    }");
    }

    #[test]
    fn only_callable_functions_get_types() {
        let expected = [
            "{",
            r#"      find: { Args: { since?: string }; Returns: Database["public"]["Tables"]["notes"]["Row"][]; SetofOptions: { from: "*"; to: "notes"; isOneToOne: false; isSetofReturn: true } }"#,
            "      ping: { Args: Record<PropertyKey, never>; Returns: undefined }",
            "    }",
        ];
        assert_eq!(define().render_functions(BTreeMap::new()), expected.join("\n"));
        assert_eq!(
            SqlDefinitions(Value::Null).render_functions(BTreeMap::new()),
            "{ [_ in never]: never }"
        );
    }
}
