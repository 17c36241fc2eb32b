//! Which built-in objects belong to which extension, and where that extension is installed.
//!
//! `pg_dump` omits the members of an extension, and writes `CREATE EXTENSION` instead unless the
//! extension has the OID of a built-in object.

use aerodb_sql::FullName;

use super::derive_oid;
use super::namespaces::EXTENSION_SCHEMAS;
use super::relations::RelationEntry;
use super::routines::{RoutineEntry, find_equivalent_body};
use super::types::EXTENSION_TYPES;
use crate::model::extensions::QUEUE_EXTENSION;
use crate::model::names::EXTENSIONS_SCHEMA;
use crate::model::{AnnotationKind, ObjectName, is_key};
use crate::system_catalog::declarations::{INFORMATION_SCHEMA, Oid, PG_CATALOG};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// The extension that every database has. A built-in object that has no SQL definition and belongs
/// to no other extension is listed as a member of this one, so that tools do not try to create it.
pub(crate) const CORE_EXTENSION: &str = "plpgsql";
const VAULT_EXTENSION: &str = "supabase_vault";

pub(crate) fn find_extension_oid(name: &str) -> Oid {
    // These three get OIDs in the range of built-in objects, so that `pg_dump` writes no
    // `CREATE EXTENSION` for them. PostgreSQL has no Vault, and queues are ordinary objects here.
    match name {
        CORE_EXTENSION => 13_021,
        VAULT_EXTENSION => 13_022,
        QUEUE_EXTENSION => 13_023,
        _ => derive_oid(&["extension", name]),
    }
}

/// The extension that provides the function, type or operator class `name`. An operator's symbol is
/// taken to be that of the operator on strings.
pub(crate) fn find_provider(name: &str) -> Option<&'static str> {
    Some(match name {
        "crypt" | "digest" | "gen_random_bytes" | "gen_random_uuid" | "gen_salt" | "hmac" => {
            "pgcrypto"
        }
        "cosine_distance" | "inner_product" | "l2_distance" => "vector",
        "gin_trgm_ops" | "gist_trgm_ops" | "similarity" | "word_similarity" => "pg_trgm",
        "akeys" | "avals" | "defined" | "delete" | "each" | "exist" | "hstore_to_json"
        | "hstore_to_jsonb" | "skeys" | "slice" | "svals" => "hstore",
        "gist_ltree_ops" | "index" | "lca" | "lquery" | "ltree2text" | "nlevel" | "subltree"
        | "subpath" | "text2ltree" => "ltree",
        "id_encode" => "pg_hashids",
        "json_matches_schema" | "jsonb_matches_schema" => "pg_jsonschema",
        "levenshtein" => "fuzzystrmatch",
        "moddatetime" => "moddatetime",
        "sign" => "pgjwt",
        "unaccent" => "unaccent",
        _ if name.starts_with("pgp_") => "pgcrypto",
        _ if name.starts_with("uuid_") => "uuid-ossp",
        _ if name.starts_with("vector_") => "vector",
        _ if name.starts_with(['%', '<']) => "pg_trgm",
        _ => return EXTENSION_TYPES.into_iter().find(|it| *it == name),
    })
}

impl CatalogSnapshot {
    /// The value of `pg_extension.extnamespace`.
    pub(crate) fn find_extension_schema(&self, name: &str) -> &str {
        let object = ObjectName::Extension(name.to_owned());
        let recorded = self.identities.list_values(&object, AnnotationKind::Schemas).first();
        match name {
            CORE_EXTENSION | "pg_cron" => PG_CATALOG,
            VAULT_EXTENSION => "vault",
            QUEUE_EXTENSION => QUEUE_EXTENSION,
            _ => recorded.map_or(EXTENSIONS_SCHEMA, String::as_str),
        }
    }

    /// Returns `key` with the schema that the object would have in PostgreSQL. AeroDB lists all
    /// members of extensions in the schema `extensions`, but a printed definition must use the
    /// schema that `CREATE EXTENSION` named. `operand` is the first input type, which distinguishes
    /// the `=` of `citext` from that of `vector`.
    pub(crate) fn locate(&self, key: &FullName, operand: Option<&FullName>) -> FullName {
        let FullName { schema, name } = key;
        if schema != EXTENSIONS_SCHEMA
            || self.model.has_type(key)
            || !self.compiled.list_overloads(schema, name).is_empty()
        {
            return key.clone();
        }
        let extension = operand.and_then(|it| find_provider(&it.name)).or(find_provider(name));
        let schema = extension.map_or(EXTENSIONS_SCHEMA, |it| self.find_extension_schema(it));
        FullName::new(schema, name.clone())
    }

    /// The installed extension that has created a schema.
    pub(crate) fn find_schema_extension(&self, schema: &str) -> Option<&'static str> {
        if schema == "vault" {
            return Some(VAULT_EXTENSION);
        }
        let (extension, _) = EXTENSION_SCHEMAS.into_iter().find(|(_, own)| *own == schema)?;
        self.model.extensions.contains(extension).then_some(extension)
    }

    /// The extension that lists `relation` as a member, so that `pg_dump` omits it.
    pub(crate) fn find_relation_extension(&self, relation: &RelationEntry) -> Option<&'static str> {
        if is_key(&relation.key, "realtime", "messages") {
            // Queries cannot read this table, so it cannot be dumped.
            Some(CORE_EXTENSION)
        } else if self.service_tables.contains(&relation.key) {
            self.find_schema_extension(relation.schema())
        } else {
            None
        }
    }

    /// The extension that lists `routine` as a member, so that `pg_dump` omits it.
    pub(crate) fn find_routine_extension(&self, routine: &RoutineEntry) -> Option<&'static str> {
        let FullName { schema, name } = &routine.key;
        if routine.function().is_some() || find_equivalent_body(schema, name).is_some() {
            return None;
        }
        let extension = match schema.as_str() {
            PG_CATALOG | INFORMATION_SCHEMA => return None,
            EXTENSIONS_SCHEMA => find_provider(name),
            other => self.find_schema_extension(other),
        };
        Some(extension.unwrap_or(CORE_EXTENSION))
    }
}
