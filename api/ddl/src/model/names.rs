//! What tables and columns are called in AeroDB, which takes fewer names than PostgreSQL.

use std::collections::HashSet;

use super::source_schema::{DatabaseSchema, TableColumn, TableSchema};

/// Bytes of a collection's or index's name at most.
const NAME_BYTES_MAX: usize = 64;

/// Schemas that belong to Supabase, PostgreSQL or their extensions.
const FOREIGN_SCHEMAS: [&str; 29] = [
    "auth",
    "storage",
    "realtime",
    "_realtime",
    "extensions",
    "vault",
    "graphql",
    "graphql_public",
    "pgbouncer",
    "pgsodium",
    "pgsodium_masks",
    "pgtle",
    "supabase_functions",
    "supabase_migrations",
    "net",
    "cron",
    "_analytics",
    "_supavisor",
    "information_schema",
    "pg_catalog",
    "pg_toast",
    "tiger",
    "tiger_data",
    "topology",
    "partman",
    "hdb_catalog",
    "drizzle",
    "_prisma",
    "dbdev",
];

/// Whether a schema holds tables of the app.
pub fn is_app_schema(schema: &str) -> bool {
    !FOREIGN_SCHEMAS.contains(&schema) && !schema.starts_with("pg_")
}

/// The one schema of Supabase in which migrations can create tables and sequences.
pub(crate) const EXTENSIONS_SCHEMA: &str = "extensions";

/// Whether a table is the app's. In a source database, the tables in [`EXTENSIONS_SCHEMA`] are
/// taken for those of extensions.
pub(crate) fn is_app_table(schema: &DatabaseSchema, table: &TableSchema) -> bool {
    is_app_schema(&table.schema) || (schema.runs_in_server && table.schema == EXTENSIONS_SCHEMA)
}

/// The tables that become collections, with the names of these.
pub(crate) fn collections(schema: &DatabaseSchema) -> Vec<(&TableSchema, String)> {
    let (mut named, mut taken) = (Vec::new(), HashSet::new());
    for table in schema.tables.iter().filter(|table| is_app_table(schema, table)) {
        let name = match table.schema.as_str() {
            "public" => table.name.clone(),
            other => format!("{other}_{}", table.name),
        };
        let name = free_name(&name, |name| taken.contains(name));
        taken.insert(name.clone());
        named.push((table, name));
    }
    named
}

/// The name of the collection that a table becomes; `_users` for Supabase's users.
pub(crate) fn collection_of<'n>(
    collections: &'n [(&TableSchema, String)],
    table: &(String, String),
) -> Option<&'n str> {
    if (table.0.as_str(), table.1.as_str()) == ("auth", "users") {
        return Some("_users");
    }
    let is_it = |known: &TableSchema| known.schema == table.0 && known.name == table.1;
    collections.iter().find(|(known, _)| is_it(known)).map(|(_, name)| name.as_str())
}

/// A name for a collection or an index: letters, digits, `_` and `-`, beginning with a letter.
pub(crate) fn free_name(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let allowed = |one: char| one.is_ascii_alphanumeric() || one == '_' || one == '-';
    let text: String = name.chars().map(|one| if allowed(one) { one } else { '_' }).collect();
    let text = text.trim_start_matches(|one: char| !one.is_ascii_alphabetic());
    let text = if text.is_empty() { "t" } else { text };
    let text = &text[..text.len().min(NAME_BYTES_MAX)];
    if !is_taken(text) {
        return text.to_owned();
    }
    let mut numbered = (2..).map(|number: u32| {
        let end = format!("_{number}");
        format!("{}{end}", &text[..text.len().min(NAME_BYTES_MAX - end.len())])
    });
    numbered.find(|name| !is_taken(name)).unwrap_or_default()
}

/// What identifies the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowKey {
    /// One column of integers.
    Integer,
    /// One other column.
    Text,
    /// Several columns.
    Several,
    /// Nothing.
    Absent,
}

impl RowKey {
    /// The key of a table.
    pub(crate) fn of(table: &TableSchema) -> Self {
        match &table.primary_key[..] {
            [] => Self::Absent,
            [name] => match table.columns.iter().find(|column| column.name == *name) {
                Some(column) if matches!(&*column.sql_type, "integer" | "bigint" | "smallint") => {
                    Self::Integer
                }
                Some(_) => Self::Text,
                None => Self::Absent,
            },
            _ => Self::Several,
        }
    }

    /// Whether a column is the id.
    pub(crate) fn is_id(self, table: &TableSchema, column: &str) -> bool {
        matches!(self, Self::Integer | Self::Text) && table.primary_key[0] == column
    }
}

/// What a domain is made of; any other type itself.
pub(crate) fn base_type<'t>(sql_type: &'t str, schema: &'t DatabaseSchema) -> &'t str {
    let mut base = sql_type;
    // Domains of domains, which cannot go in circles in a database, but can in a wrong file.
    for _ in 0..8 {
        match schema.domains.iter().find(|domain| domain.name == base) {
            Some(domain) => base = &domain.sql_type,
            None => break,
        }
    }
    base
}

/// The field of a column that is not the document ID. Documents reserve `id`, dots and some first
/// characters, so `id` becomes `id_`, `a.b` becomes `a_b`, and `_status` becomes `status`.
pub(crate) fn name_field(column: &str) -> String {
    let name = column.replace('.', "_");
    match name.trim_start_matches(['_', '$', '(']) {
        "" if !name.is_empty() => "field".to_owned(),
        "id" => "id_".to_owned(),
        stem => stem.to_owned(),
    }
}

/// The field that a column becomes.
pub(crate) fn field_of(table: &TableSchema, column: &str) -> String {
    fields(table)
        .into_iter()
        .find(|(name, _)| name.name == column)
        .map(|(_, field)| field)
        .unwrap_or_default()
}

/// The columns of a table, with the fields that they become: `id` for a primary key of one column.
/// Names that AeroDB has for itself are changed.
pub(crate) fn fields(table: &TableSchema) -> Vec<(&TableColumn, String)> {
    let key = RowKey::of(table);
    let mut taken = vec!["id".to_owned()];
    taken.extend(id_name(table));
    let mut fields = Vec::with_capacity(table.columns.len());
    for column in &table.columns {
        if key.is_id(table, &column.name) {
            fields.push((column, "id".to_owned()));
            continue;
        }
        let mut name = name_field(&column.name);
        while taken.contains(&name) {
            name.push('_');
        }
        taken.push(name.clone());
        fields.push((column, name));
    }
    fields
}

/// What rows call the id, where that is not `id`.
pub(crate) fn id_name(table: &TableSchema) -> Option<String> {
    let name = match RowKey::of(table) {
        RowKey::Integer | RowKey::Text => table.primary_key.first()?,
        _ => return None,
    };
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let is_name = is_word
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.len() <= NAME_BYTES_MAX
        && name != "id";
    is_name.then(|| name.clone())
}
