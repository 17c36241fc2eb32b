//! Evaluates the conditions of definition blocks over the parts of PostgreSQL's catalog that
//! migrations use to test whether an object exists. An OID is the object's name.

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{Collection, SqlDefinitions};
use aerodb_sql::{SqlLimits, SqlResult, SqlValue};

use super::cursor::{StatementCursor, advise, refuse};
use super::model::{ObjectKey, describe_key};
use super::reader::DefinitionReader;
use super::validate::run_probe_within;
use crate::definitions::tokens::{TokenCursor, TokenKind, tokenize};

/// The work of one condition.
const CONDITION_LIMITS: SqlLimits = SqlLimits { steps_max: 2_000_000, ..SqlLimits::READING };
/// The steps of the planner that one condition counts as.
const CONDITION_STEPS: usize = 5_000;
const ALTERNATIVE: &str = "The condition can test only whether a definition exists. Use IF [NOT] \
                           EXISTS in the statement, or remove the condition.";

/// Each view with its columns, which all have the type `text`.
const VIEWS: [(&str, &str); 13] = [
    ("pg_namespace", "oid, nspname"),
    ("pg_type", "oid, typname, typnamespace, typtype"),
    ("pg_enum", "enumtypid, enumlabel"),
    ("pg_class", "oid, relname, relnamespace, relkind"),
    ("pg_tables", "schemaname, tablename"),
    ("pg_indexes", "schemaname, tablename, indexname"),
    ("pg_policies", "schemaname, tablename, policyname, cmd"),
    ("pg_constraint", "conname, conrelid, connamespace, contype"),
    ("pg_proc", "proname, pronamespace"),
    ("pg_trigger", "tgname, tgrelid"),
    ("information_schema_tables", "table_schema, table_name"),
    ("information_schema_columns", "table_schema, table_name, column_name, is_nullable"),
    (
        "information_schema_table_constraints",
        "table_schema, constraint_schema, table_name, constraint_name, constraint_type",
    ),
];

/// The rows of the views that one condition reads, as SQL.
struct ViewRows(Vec<(&'static str, &'static str, Vec<String>)>);

impl ViewRows {
    fn add(&mut self, view: &str, values: &[&str]) {
        if let Some((_, _, rows)) = self.0.iter_mut().find(|it| it.0 == view) {
            let values: Vec<_> = values.iter().map(|value| quote_text(value)).collect();
            rows.push(format!("({})", values.join(", ")));
        }
    }
}

fn quote_text(text: &str) -> String {
    format!("'{}'::text", text.replace('\'', "''"))
}

/// The first value of a query that reads no table.
pub(super) fn evaluate_constant(query: &str) -> SqlResult<SqlValue> {
    let tokens = tokenize(query);
    let is_service = |mut at: TokenCursor<'_>| {
        matches!(at.name(), Some("auth" | "storage")) && at.starts_with(".")
    };
    // These tables exist in every catalog, and would appear to be empty.
    if TokenCursor(&tokens).positions().any(is_service) {
        return Err(refuse("reading auth or storage here", "Use constants."));
    }
    let empty = SqlSchema::compile(&Vec::<Collection>::new(), &SqlDefinitions::default(), None);
    let result = run_probe_within(&empty, query, CONDITION_LIMITS)?;
    Ok(result.rows.first().and_then(|row| row.first()).cloned().unwrap_or(SqlValue::Null))
}

fn parse_key(name: &str) -> SqlResult<ObjectKey> {
    StatementCursor::new(name, &tokenize(name)).read_key()
}

impl DefinitionReader {
    /// Whether `condition` is true of the current definitions.
    pub(super) fn evaluate_condition(&mut self, condition: &str) -> SqlResult<bool> {
        self.spend(CONDITION_STEPS + self.measure_model())?;
        let condition = self.replace_catalog_names(condition)?;
        let tokens = tokenize(&condition);
        let used = VIEWS.into_iter().filter(|it| tokens.iter().any(|t| t.name() == Some(it.0)));
        let mut rows = ViewRows(used.map(|(view, columns)| (view, columns, Vec::new())).collect());
        self.add_routine_rows(&mut rows)?;
        self.add_model_rows(&mut rows);
        let views = rows.0.iter().map(|(view, columns, rows)| {
            let query = if rows.is_empty() {
                let nulls: Vec<_> = columns.split(',').map(|_| "null::text").collect();
                format!("select {} where false", nulls.join(", "))
            } else {
                format!("values {}", rows.join(", "))
            };
            format!("{view} ({columns}) as ({query})")
        });
        let views = views.collect::<Vec<_>>().join(", ");
        let with = if views.is_empty() { "" } else { "with " };
        let value = evaluate_constant(&format!("{with}{views} select ({condition}) is true"));
        let value = value.map_err(|error| {
            advise(refuse(&format!("this condition ({})", error.message), ""), ALTERNATIVE)
        })?;
        Ok(matches!(value, SqlValue::Bool(true)))
    }

    /// Replaces schema-qualified views, and names that are converted to OIDs.
    fn replace_catalog_names(&self, condition: &str) -> SqlResult<String> {
        let tokens = tokenize(condition);
        let (mut rest, mut replaced) = (TokenCursor(&tokens), String::new());
        while let Some(token) = rest.0.first() {
            let mut cast = TokenCursor(&rest.0[1..]);
            if rest.eat("pg_catalog .") {
                continue;
            } else if rest.eat("information_schema .") {
                replaced.push_str("information_schema_");
                continue;
            } else if token.kind == TokenKind::Literal
                && cast.eat_any(&[": : regclass", ": : regtype", ": : regnamespace"])
            {
                replaced.push_str(&quote_text(&describe_key(&parse_key(&token.text)?)));
                rest = cast;
            } else if let [call, open, name, close, after @ ..] = rest.0
                && (call.is("to_regclass") || call.is("to_regtype"))
                && open.is("(")
                && name.kind == TokenKind::Literal
                && close.is(")")
            {
                let key = parse_key(&name.text)?;
                let exists = if call.is("to_regtype") {
                    self.model.has_type(&key)
                } else {
                    self.has_table(&key) || self.model.has_relation(&key)
                };
                let oid = if exists { quote_text(&describe_key(&key)) } else { "null".to_owned() };
                replaced.push_str(&oid);
                rest = TokenCursor(after);
            } else {
                replaced.push_str(&condition[token.offset..token.end]);
                rest.0 = &rest.0[1..];
                // The characters of an operator are separate tokens.
                if rest.0.first().is_some_and(|next| next.offset == token.end) {
                    continue;
                }
            }
            replaced.push(' ');
        }
        Ok(replaced)
    }

    fn add_routine_rows(&mut self, rows: &mut ViewRows) -> SqlResult<()> {
        for function in self.compile()?.catalog().functions() {
            let (schema, name) = function.name();
            rows.add("pg_proc", &[name, schema]);
        }
        self.collect_routines();
        for source in self.model.triggers.values().flatten().chain(&self.model.service_triggers) {
            let tokens = tokenize(source);
            let mut cursor = StatementCursor::new(source, &tokens);
            cursor.eat_any(&["create or replace trigger", "create trigger"]);
            let name = cursor.read_name()?;
            cursor.take_until(&["on"]);
            cursor.expect("on")?;
            rows.add("pg_trigger", &[&name, &describe_key(&cursor.read_key()?)]);
        }
        Ok(())
    }

    fn add_model_rows(&self, rows: &mut ViewRows) {
        let model = &self.model;
        let schemas = model.schemas.iter().map(String::as_str);
        for schema in schemas.chain(["public", "auth", "storage", "extensions"]) {
            rows.add("pg_namespace", &[schema, schema]);
        }
        for (key, labels) in &model.enums {
            rows.add("pg_type", &[&describe_key(key), &key.1, &key.0, "e"]);
            for label in labels {
                rows.add("pg_enum", &[&describe_key(key), label]);
            }
        }
        for key in model.composite_types.keys() {
            rows.add("pg_type", &[&describe_key(key), &key.1, &key.0, "c"]);
        }
        for key in model.domains.keys() {
            rows.add("pg_type", &[&describe_key(key), &key.1, &key.0, "d"]);
        }
        for key in model.sequences.keys() {
            rows.add("pg_class", &[&describe_key(key), &key.1, &key.0, "S"]);
        }
        let native = model.native_collections.keys().map(|name| ("public", name.as_str()));
        let own = model.tables.keys().map(|key| (key.0.as_str(), key.1.as_str()));
        let services = [("auth", "users"), ("storage", "objects"), ("storage", "buckets")];
        for (schema, name) in own.chain(native).chain(services) {
            let oid = describe_key(&(schema.to_owned(), name.to_owned()));
            rows.add("pg_class", &[&oid, name, schema, "r"]);
            rows.add("pg_tables", &[schema, name]);
            rows.add("information_schema_tables", &[schema, name]);
        }
        for it in &model.file_policies {
            rows.add(
                "pg_policies",
                &["storage", "objects", &it.name, &it.operation.to_uppercase()],
            );
        }
        for (key, table) in &model.tables {
            let (schema, name, oid) = (key.0.as_str(), key.1.as_str(), describe_key(key));
            for it in &table.policies {
                rows.add("pg_policies", &[schema, name, &it.name, &it.operation.to_uppercase()]);
            }
            for column in &table.columns {
                let nullable = if column.is_not_null { "NO" } else { "YES" };
                rows.add("information_schema_columns", &[schema, name, &column.name, nullable]);
            }
            let primary = Some(&table.primary_key_name).filter(|it| !it.is_empty());
            for index in table.indexes.iter().map(|it| &it.name).chain(primary) {
                let index_oid = describe_key(&(key.0.clone(), index.clone()));
                rows.add("pg_class", &[&index_oid, index, schema, "i"]);
                rows.add("pg_indexes", &[schema, name, index]);
            }
            let unique = table.indexes.iter().filter(|it| it.is_constraint);
            let constraints = unique
                .map(|it| (&it.name, "u", "UNIQUE"))
                .chain(primary.map(|it| (it, "p", "PRIMARY KEY")))
                .chain(table.foreign_keys.iter().map(|it| (&it.name, "f", "FOREIGN KEY")))
                .chain(table.checks.iter().map(|it| (&it.name, "c", "CHECK")));
            for (constraint, letter, kind) in constraints {
                rows.add("pg_constraint", &[constraint, &oid, schema, letter]);
                let values = [schema, schema, name, constraint.as_str(), kind];
                rows.add("information_schema_table_constraints", &values);
            }
        }
    }
}
