//! The extensions that a dump creates. Here their functions and types exist without
//! `CREATE EXTENSION` and in any schema, so both are inferred from the names in the SQL.

use std::collections::{BTreeMap, BTreeSet};

use super::platform::render_attempt;
use crate::rendering::quote_name;
use crate::syntax::tokens::{SqlToken, TokenKind, tokenize};

/// Extensions, with the names that only they define. A name that ends in `_` is a prefix.
const EXTENSIONS: [(&str, &str); 12] = [
    ("pgcrypto", "crypt digest gen_random_bytes gen_salt hmac pgp_sym_"),
    ("uuid-ossp", "uuid_generate_ uuid_nil uuid_ns_"),
    ("btree_gist", "exclude"),
    ("citext", "citext"),
    ("fuzzystrmatch", "levenshtein"),
    ("moddatetime", "moddatetime"),
    ("pg_cron", "cron"),
    ("pg_jsonschema", "json_matches_schema jsonb_matches_schema"),
    ("pg_net", "net"),
    ("pg_trgm", "gin_trgm_ops gist_trgm_ops similarity word_similarity"),
    ("unaccent", "unaccent"),
    ("vector", "vector"),
];
/// Every Supabase project has these, in the schema `extensions`.
const PREINSTALLED: [&str; 2] = ["pgcrypto", "uuid-ossp"];
/// These have their own schemas, and their objects are always named with them.
const SCHEMA_OWNERS: [&str; 2] = ["pg_cron", "pg_net"];

fn find_extension(token: &SqlToken) -> Option<&'static str> {
    let name = token.name()?;
    let is_name = |known: &str| name == known || known.ends_with('_') && name.starts_with(known);
    EXTENSIONS.iter().find(|(_, names)| names.split(' ').any(is_name)).map(|(it, _)| *it)
}

/// Notes each extension that `tokens` use, with the schema if they name it.
fn add_uses(tokens: &[SqlToken], schemas: &mut BTreeMap<String, Option<String>>) {
    for (at, token) in tokens.iter().enumerate() {
        let Some(extension) = find_extension(token) else { continue };
        if SCHEMA_OWNERS.contains(&extension) && !tokens.get(at + 1).is_some_and(|it| it.is(".")) {
            continue;
        }
        let known = schemas.entry(extension.to_owned()).or_default();
        if let [.., schema, dot] = &tokens[..at]
            && dot.is(".")
            && matches!(schema.name(), Some("public" | "extensions"))
        {
            known.get_or_insert_with(|| schema.text.clone());
        }
    }
}

/// The statements that create the `declared` extensions and those that `script` uses.
pub(super) fn render_extensions(declared: &BTreeSet<String>, script: &str) -> Vec<String> {
    let names = declared.iter().cloned().chain(PREINSTALLED.map(str::to_owned));
    let mut schemas: BTreeMap<_, _> = names.map(|name| (name, None)).collect();
    let tokens = tokenize(script);
    add_uses(&tokens, &mut schemas);
    for body in tokens.iter().filter(|token| token.kind == TokenKind::Literal) {
        add_uses(&tokenize(&body.text), &mut schemas);
    }
    let render = |(name, schema): (String, Option<String>)| {
        let is_movable = EXTENSIONS.iter().any(|it| it.0 == name);
        let schema = match schema.as_deref() {
            _ if !is_movable || SCHEMA_OWNERS.contains(&name.as_str()) => String::new(),
            Some(schema) => format!(" schema {schema}"),
            None if PREINSTALLED.contains(&name.as_str()) => " schema extensions".to_owned(),
            None => " schema public".to_owned(),
        };
        let statement = format!("create extension if not exists {}{schema}", quote_name(&name));
        render_attempt(&format!("extension {name}"), &statement)
    };
    schemas.into_iter().map(render).collect()
}
