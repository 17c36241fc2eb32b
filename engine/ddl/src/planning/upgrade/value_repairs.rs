//! Decides whether an upgrade may compute the stale values of a generated column again.
//!
//! It must be certain that a value is stale only because a release has corrected a function. The
//! repair fires no triggers, so no constraint on the column may depend on one.

use std::sync::Arc;

use aerodb_proto::{Collection, SqlTableSchema};
use aerodb_sql::{CodeFacts, CodeFeature, QualifiedName, SqlCatalog, list_built_in_signatures};

use crate::rendering::FUNCTION_SCHEMA;

/// The keywords that read the session, and are not parsed as calls.
const SESSION_KEYWORDS: [&str; 6] =
    ["current_catalog", "current_role", "current_schema", "current_user", "session_user", "user"];
/// How the names of the functions start that read the clock, the session or the catalog.
const CONTEXT_PREFIXES: &str = "age col_description curr has_ inet_client inet_server lastval \
    localtime nextval now obj_description pg_ session_ statement_ to_reg transaction_ txid_ user \
    version";

/// Explains why the generated column `name` of `table` cannot be repaired automatically, if so.
pub fn find_repair_obstacle(
    catalog: &SqlCatalog,
    collections: &[Arc<Collection>],
    table: &Collection,
    name: &str,
) -> Option<&'static str> {
    let record = table.sql_table.as_deref()?;
    let column = record.columns.iter().find(|column| column.name == name)?;
    if is_in_key(table, record, name) || is_referenced(collections, table, name) {
        return Some("the column is part of a primary or foreign key");
    }
    let facts = CodeFacts::of_expression(&column.expression);
    if record.triggers.iter().any(|trigger| trigger.contains(FUNCTION_SCHEMA)) {
        Some("a trigger enforces a unique or exclusion constraint of the table")
    } else if !catalog.list_called_functions(&facts).is_empty() {
        Some("the expression calls a user-defined function, which may have been replaced")
    } else if !is_immutable(&facts) {
        Some("the expression is not immutable")
    } else {
        None
    }
}

fn is_in_key(table: &Collection, record: &SqlTableSchema, column: &str) -> bool {
    let foreign = record.foreign_keys.iter().flat_map(|key| &key.columns);
    let references = table.indexes.iter().filter(|index| index.reference.is_some());
    let referring = references.flat_map(|index| &index.fields).map(|field| &field.path);
    record.primary_key.iter().chain(foreign).chain(referring).any(|name| name == column)
}

fn is_referenced(collections: &[Arc<Collection>], table: &Collection, column: &str) -> bool {
    let records = collections.iter().filter_map(|other| other.sql_table.as_deref());
    let mut keys = records.flat_map(|record| &record.foreign_keys);
    keys.any(|key| key.collection == table.name && key.referenced.iter().any(|it| it == column))
}

/// Unlike PostgreSQL, AeroDB accepts generation expressions such as `now()` and `auth.uid()`.
fn is_immutable(facts: &CodeFacts) -> bool {
    let signatures = list_built_in_signatures();
    let reads_context = |call: &QualifiedName| {
        let mut overloads = signatures.iter().filter(|it| it.name == call.name);
        CONTEXT_PREFIXES.split(' ').any(|prefix| call.name.starts_with(prefix))
            || overloads
                .any(|it| it.is_volatile || !matches!(it.schema, "pg_catalog" | "extensions"))
    };
    !(facts.has(CodeFeature::RelativeTime)
        || facts.has(CodeFeature::InvalidSyntax)
        || facts.calls.iter().any(reads_context)
        || SESSION_KEYWORDS.iter().any(|keyword| facts.identifiers.contains(*keyword)))
}
