//! Renders the `CREATE EXTENSION` statements of a dump.
//!
//! In AeroDB, the functions and types of extensions are built in, but PostgreSQL needs each
//! extension installed in the right schema. Both are inferred from usage: a call of
//! `extensions.unaccent(...)` yields `create extension if not exists unaccent schema extensions`.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{CodeFacts, QualifiedName};

use super::platform::render_attempt;
use crate::model::DefinitionModel;
use crate::rendering::{quote_name, render_type};

/// Each extension, with the space-separated names that show its use. A name that ends in `_` is a
/// prefix, and `exclude` stands for an exclusion constraint.
const EXTENSIONS: [(&str, &str); 16] = [
    ("pgcrypto", "crypt digest gen_random_bytes gen_salt hmac pgp_sym_"),
    ("uuid-ossp", "uuid_generate_ uuid_nil uuid_ns_"),
    ("btree_gist", "exclude"),
    ("citext", "citext"),
    ("fuzzystrmatch", "levenshtein"),
    ("hstore", "hstore hstore_"),
    ("ltree", "lquery ltree ltree2text text2ltree"),
    ("moddatetime", "moddatetime"),
    ("pg_cron", "cron"),
    ("pg_hashids", "id_encode"),
    ("pg_jsonschema", "json_matches_schema jsonb_matches_schema"),
    ("pg_net", "net"),
    ("pg_trgm", "gin_trgm_ops gist_trgm_ops similarity word_similarity"),
    ("pgjwt", "sign"),
    ("unaccent", "unaccent"),
    ("vector", "vector"),
];
/// Every Supabase project has these, in the schema `extensions`.
const PREINSTALLED: [&str; 2] = ["pgcrypto", "uuid-ossp"];
/// These have their own schemas, and their objects are always named with them.
const SCHEMA_OWNERS: [&str; 2] = ["pg_cron", "pg_net"];

fn find_extension(name: &str) -> Option<&'static str> {
    let is_name = |known: &str| name == known || known.ends_with('_') && name.starts_with(known);
    EXTENSIONS.iter().find(|(_, names)| names.split(' ').any(is_name)).map(|(it, _)| *it)
}

/// The functions, types and operator classes that the definitions name.
fn list_used_names(model: &DefinitionModel) -> BTreeSet<QualifiedName> {
    let mut facts = CodeFacts::default();
    for definition in model.list_definitions(|_, _| true) {
        facts.merge(&definition.collect_facts());
    }
    let columns = model.tables().values().flat_map(|it| &it.columns).map(|it| &it.column_type);
    let fields = model.composite_types().values().flatten().map(|field| &field.1);
    let bases = model.domains().values().map(|domain| &domain.base);
    let types: BTreeSet<String> = columns.chain(fields).chain(bases).map(render_type).collect();
    for written in types {
        facts.merge(&CodeFacts::of_expression(&format!("null::{written}")));
    }
    // Only a relation's schema can be that of an extension, as in `cron.job`.
    let relations = facts.relations().map(|it| QualifiedName { name: String::new(), ..it.clone() });
    let mut names: BTreeSet<QualifiedName> = relations.collect();
    names.extend(facts.calls.into_iter().chain(facts.types));
    for index in model.tables().values().flat_map(|table| &table.indexes) {
        let classes = index.keys.iter().map(|key| key.operator_class.as_str());
        let used = classes.chain((!index.operators.is_empty()).then_some("exclude"));
        names.extend(used.map(|name| QualifiedName { schema: None, name: name.to_owned() }));
    }
    names
}

/// The statements that create the extensions which `model` declares or uses.
pub(super) fn render_extensions(model: &DefinitionModel) -> Vec<String> {
    // Map each extension to the schema with which a definition qualifies its objects. `None` means
    // that no use has named a schema.
    let names = model.extensions.iter().cloned().chain(PREINSTALLED.map(str::to_owned));
    let mut schemas: BTreeMap<String, Option<String>> = names.map(|name| (name, None)).collect();
    for QualifiedName { schema, name } in list_used_names(model) {
        // Without this schema, `sign` is usually the mathematical function.
        if name == "sign" && schema.as_deref() != Some("extensions") {
            continue;
        }

        // `cron.schedule()` identifies its extension by the schema, and `unaccent()` by the name.
        let by_schema =
            schema.as_deref().and_then(find_extension).filter(|it| SCHEMA_OWNERS.contains(it));
        let by_name = find_extension(&name).filter(|it| !SCHEMA_OWNERS.contains(it));
        let Some(extension) = by_schema.or(by_name) else { continue };
        let known = schemas.entry(extension.to_owned()).or_default();
        if known.is_none() && matches!(schema.as_deref(), Some("public" | "extensions")) {
            *known = schema;
        }
    }

    // Only known extensions without a schema of their own get a `SCHEMA` clause.
    let render = |(name, schema): (String, Option<String>)| {
        let is_movable = EXTENSIONS.iter().any(|it| it.0 == name);
        let schema = match schema.as_deref() {
            _ if !is_movable || SCHEMA_OWNERS.contains(&name.as_str()) => String::new(),
            Some(schema) => format!(" schema {schema}"),
            // `pgjwt` expects the functions of `pgcrypto` in its own schema.
            None if PREINSTALLED.contains(&name.as_str()) || name == "pgjwt" => {
                " schema extensions".to_owned()
            }
            None => " schema public".to_owned(),
        };
        let statement = format!("create extension if not exists {}{schema}", quote_name(&name));
        render_attempt(&format!("extension {name}"), &statement)
    };
    schemas.into_iter().map(render).collect()
}
