//! SQL tables, views, functions and types as TypeScript, in the form of Supabase's generator.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::relationships::RelationshipIndex;
use super::typescript::{RowTypeKind, key};

/// The schema of all collections that SQL did not create.
pub(super) const PUBLIC: &str = "public";

pub(super) struct SqlDefinitions {
    /// The response of `GET /admin/sql/definitions`; null if the cluster does not support SQL.
    pub(super) listing: Value,
    /// The schemas that get types, in order. One of them is `public`.
    pub(super) schemas: Vec<String>,
}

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

fn read_key(definition: &Value) -> (&str, &str) {
    (read_string(&definition["schema"]), read_string(&definition["name"]))
}

fn render_labels(definition: &Value) -> String {
    let labels: Vec<String> = list(&definition["labels"]).map(Value::to_string).collect();
    if labels.is_empty() { "never".to_owned() } else { labels.join(" | ") }
}

impl SqlDefinitions {
    /// Without `requested` schemas, those that the API exposes get types.
    pub(super) fn new(listing: Value, requested: &[String]) -> Self {
        let exposed = list(&listing["exposed_schemas"]).filter(|_| requested.is_empty());
        let names = exposed.map(read_string).chain(requested.iter().map(String::as_str));
        let schemas: BTreeSet<_> = names.chain([PUBLIC]).map(str::to_owned).collect();
        Self { listing, schemas: schemas.into_iter().collect() }
    }

    fn list_members<'a>(
        &'a self,
        kind: &str,
        schema: &'a str,
    ) -> impl Iterator<Item = &'a Value> + use<'a> {
        list(&self.listing[kind]).filter(move |it| it["schema"] == schema)
    }

    /// The schema and the name under which the API serves a user collection.
    pub(super) fn locate_collection<'a>(
        &'a self,
        collection: &'a str,
    ) -> Option<(&'a str, &'a str)> {
        let table = list(&self.listing["tables"]).find(|table| table["collection"] == collection);
        match table.and_then(|table| table["schema"].as_str().zip(table["name"].as_str())) {
            _ if collection.is_empty() || collection.starts_with('_') => None,
            Some((schema, name)) if schema != PUBLIC => Some((schema, name)),
            _ => Some((PUBLIC, collection)),
        }
    }

    /// Refers to a member of `Database`, unless its schema has no types.
    fn refer_to(&self, section: &str, (schema, name): (&str, &str)) -> Option<String> {
        let is_generated = self.schemas.iter().any(|known| known == schema);
        let (schema, name) = (Value::from(schema), Value::from(name));
        is_generated.then(|| format!(r#"Database[{schema}]["{section}"][{name}]"#))
    }

    /// Names the table whose rows a function returns, so that `select()` can embed related tables.
    fn render_row_source(&self, function: &Value) -> String {
        let table = self.locate_collection(read_string(&function["result_collection"]));
        let composite = self.find_type("composite_types", read_string(&function["result"]));
        let Some((_, name)) = table.or(composite.map(read_key)) else { return String::new() };
        let (name, is_set) = (Value::from(name), function["returns_set"] == true);
        let from = Value::from(function["computed_for"].as_str().unwrap_or("*"));
        format!(
            r#"; SetofOptions: {{ from: {from}; to: {name}; isOneToOne: {}; isSetofReturn: {is_set} }}"#,
            !is_set
        )
    }

    /// The row type of a collection; `None` unless SQL declared its columns.
    pub(super) fn render_columns(&self, collection: &str, kind: RowTypeKind) -> Option<String> {
        let table =
            list(&self.listing["tables"]).find(|table| table["collection"] == collection)?;
        list(&table["columns"]).next()?;
        let computed =
            if kind == RowTypeKind::Row { self.list_computed(table) } else { Vec::new() };
        let columns = list(&table["columns"]).map(|column| {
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
        });
        Some(render_object(columns.chain(computed)))
    }

    /// The computed columns of a table or view, as members of its row type.
    fn list_computed(&self, relation: &Value) -> Vec<String> {
        let (schema, name) = read_key(relation);
        let functions = self.list_members("functions", schema).filter(|function| {
            function["computed_for"] == name
                && function["result_collection"].is_null()
                && list(&relation["columns"]).all(|column| column["name"] != function["name"])
        });
        let render = |function: &Value| {
            format!(
                "{}: {} | null",
                key(read_string(&function["name"])),
                self.render_result(function)
            )
        };
        functions.map(render).collect()
    }

    /// Every column of a view can be null, as in Supabase's types. `others` are stored queries.
    pub(super) fn render_views(
        &self,
        schema: &str,
        relationships: &RelationshipIndex,
        mut others: BTreeMap<&str, String>,
    ) -> String {
        others.retain(|name, _| self.list_members("views", schema).all(|it| it["name"] != *name));
        let others = others.iter().map(|(name, shape)| format!("{}: {shape}", key(name)));
        let views = self.list_members("views", schema).map(|view| {
            let name = read_string(&view["name"]);
            let row =
                render_object(self.list_nullable(&view["columns"]).chain(self.list_computed(view)));
            let relationships = relationships.render(schema, name);
            format!("{}: {{ Row: {row}; Relationships: {relationships} }}", key(name))
        });
        render_section(views.chain(others))
    }

    pub(super) fn render_composite_types(&self, schema: &str) -> String {
        render_section(self.list_members("composite_types", schema).map(|it| {
            let fields = render_object(self.list_nullable(&it["fields"]));
            format!("{}: {fields}", key(read_string(&it["name"])))
        }))
    }

    fn list_nullable(&self, members: &Value) -> impl Iterator<Item = String> {
        list(members).map(|member| {
            let shape = self.render_type(read_string(&member["type"]));
            match read_string(&member["name"]) {
                "*" => "[column: string]: any".to_owned(),
                name => format!("{}: {shape} | null", key(name)),
            }
        })
    }

    pub(super) fn render_enums(&self, schema: &str) -> String {
        let enums = self.list_members("enums", schema);
        render_section(
            enums.map(|it| format!("{}: {}", key(read_string(&it["name"])), render_labels(it))),
        )
    }

    /// The members of a schema's `Enums` in `Constants`, each after a line break.
    pub(super) fn render_enum_values(&self, schema: &str) -> String {
        let render =
            |it: &Value| format!("\n      {}: {},", key(read_string(&it["name"])), it["labels"]);
        self.list_members("enums", schema).map(render).collect::<Vec<_>>().concat()
    }

    /// The functions that `rpc()` can call, including `others`. Overloads form a union.
    pub(super) fn render_functions<'a>(
        &'a self,
        schema: &'a str,
        others: BTreeMap<&'a str, String>,
    ) -> String {
        let mut overloads: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for function in self.list_members("functions", schema) {
            let arguments = &function["arguments"];
            let is_callable = list(arguments).count() == 1
                || list(arguments).all(|it| !read_string(&it["name"]).is_empty());
            if function["is_trigger"] != true && is_callable {
                let arguments = self
                    .render_row_argument(function)
                    .unwrap_or_else(|| self.render_arguments(arguments));
                let result = self.render_result(function);
                let source = self.render_row_source(function);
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

    /// supabase-js recognizes a computed column by this argument, and omits it from `select("*")`.
    fn render_row_argument(&self, function: &Value) -> Option<String> {
        let schema = read_string(&function["schema"]);
        let relation = function["computed_for"].as_str()?;
        let is_view = self.list_members("views", schema).any(|view| view["name"] == relation);
        let parent = self.refer_to(if is_view { "Views" } else { "Tables" }, (schema, relation))?;
        let is_unnamed = function["arguments"][0]["name"] == "";
        is_unnamed.then(|| format!(r#"{{ "": {parent}["Row"] }}"#))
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
        let (result, columns) = (read_string(&function["result"]), &function["result_columns"]);
        let table = self.locate_collection(read_string(&function["result_collection"]));
        let composite = self.find_type("composite_types", result).map(read_key);
        let row = if let Some(table) = table.and_then(|table| self.refer_to("Tables", table)) {
            format!(r#"{table}["Row"]"#)
        } else if let Some(named) = composite.and_then(|it| self.refer_to("CompositeTypes", it)) {
            named
        } else if list(columns).next().is_some() {
            self.render_members(columns)
        } else {
            self.render_type(result)
        };
        if function["returns_set"] == true { format!("{row}[]") } else { row }
    }

    fn find_type(&self, kind: &str, sql_type: &str) -> Option<&Value> {
        let unquoted = sql_type.replace('"', "");
        let is_named = |it: &&Value| {
            let (schema, name) = read_key(it);
            unquoted == name || unquoted == format!("{schema}.{name}")
        };
        list(&self.listing[kind]).filter(is_named).max_by_key(|it| it["schema"] == PUBLIC)
    }

    /// The type of the JSON that represents a value of a SQL type.
    pub(super) fn render_type(&self, sql_type: &str) -> String {
        if let Some(element) = sql_type.strip_suffix("[]") {
            return format!("{}[]", self.render_type(element));
        }
        if let Some(found) = self.find_type("enums", sql_type) {
            let named = self.refer_to("Enums", read_key(found));
            return named.unwrap_or_else(|| format!("({})", render_labels(found)));
        }
        let composite = self.find_type("composite_types", sql_type).map(read_key);
        if let Some(named) = composite.and_then(|it| self.refer_to("CompositeTypes", it)) {
            return named;
        }
        // The first word identifies a built-in type.
        let lowercase = sql_type.to_ascii_lowercase();
        match lowercase.split([' ', '(']).next().unwrap_or_default() {
            "bool" | "boolean" => "boolean",
            "smallint" | "integer" | "bigint" | "int" | "int2" | "int4" | "int8" | "numeric"
            | "decimal" | "real" | "double" | "float" | "float4" | "float8" => "number",
            "text" | "varchar" | "character" | "bytea" | "uuid" | "date" | "time" | "timestamp"
            | "timestamptz" | "interval" | "citext" | "bpchar" => "string",
            "timetz" | "macaddr8" | "ltree" | "lquery" => "string",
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
        let listing = json!({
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
        });
        SqlDefinitions::new(listing, &[])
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
        assert_eq!(define().render_enums(PUBLIC), "{\n      mood: \"sad\" | \"ok\"\n    }");
    }

    #[test]
    fn computed_columns_can_be_read_but_not_written() {
        let listing = json!({
            "tables": [{"collection": "a", "schema": "public", "name": "a", "columns": [{}]}],
            "functions": [{"schema": "public", "name": "shout", "result": "text",
                "computed_for": "a", "arguments": [{"name": "", "type": "record"}]}],
        });
        let definitions = SqlDefinitions::new(listing, &[]);
        let render = |kind| definitions.render_columns("a", kind).unwrap();
        assert!(render(RowTypeKind::Row).contains("shout: string | null"));
        assert!(!render(RowTypeKind::Insert).contains("shout"));
        let functions = definitions.render_functions(PUBLIC, BTreeMap::new());
        assert!(functions.contains(r#"{ "": Database["public"]["Tables"]["a"]["Row"] }"#));
    }

    #[test]
    fn only_callable_functions_get_types() {
        let expected = [
            "{",
            r#"      find: { Args: { since?: string }; Returns: Database["public"]["Tables"]["notes"]["Row"][]; SetofOptions: { from: "*"; to: "notes"; isOneToOne: false; isSetofReturn: true } }"#,
            "      ping: { Args: Record<PropertyKey, never>; Returns: undefined }",
            "    }",
        ];
        assert_eq!(define().render_functions(PUBLIC, BTreeMap::new()), expected.join("\n"));
        assert_eq!(
            SqlDefinitions::new(Value::Null, &[]).render_functions(PUBLIC, BTreeMap::new()),
            "{ [_ in never]: never }"
        );
    }
}
