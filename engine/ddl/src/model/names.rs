//! Maps SQL names to the names of collections and indexes, which allow fewer characters.

/// The maximum length of the name of a collection or an index.
const NAME_BYTES_MAX: usize = 64;

/// Schemas that belong to Supabase, PostgreSQL or their extensions.
const FOREIGN_SCHEMAS: [&str; 28] = [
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
    "_prisma",
    "dbdev",
];

/// Whether a schema holds tables of the app.
pub fn is_app_schema(schema: &str) -> bool {
    !FOREIGN_SCHEMAS.contains(&schema) && !schema.starts_with("pg_")
}

/// The one schema of Supabase in which migrations can create tables and sequences.
pub(crate) const EXTENSIONS_SCHEMA: &str = "extensions";

/// Makes `name` valid for a collection or an index: letters, digits, `_` and `-`, starting with a
/// letter. Appends `_2`, `_3` and so on while the name is taken.
pub fn free_name(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let allowed =
        |character: char| character.is_ascii_alphanumeric() || character == '_' || character == '-';
    let stem: String =
        name.chars().map(|character| if allowed(character) { character } else { '_' }).collect();
    let stem = stem.trim_start_matches(|character: char| !character.is_ascii_alphabetic());
    let stem = if stem.is_empty() { "t" } else { stem };
    let stem = &stem[..stem.len().min(NAME_BYTES_MAX)];
    if !is_taken(stem) {
        return stem.to_owned();
    }
    let mut numbered = (2..).map(|number: u32| {
        let suffix = format!("_{number}");
        format!("{}{suffix}", &stem[..stem.len().min(NAME_BYTES_MAX - suffix.len())])
    });
    numbered.find(|name| !is_taken(name)).unwrap_or_default()
}

/// Whether rows can show the document ID under this name.
pub(crate) fn is_id_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}
