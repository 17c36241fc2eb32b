//! Schemas, roles and extensions, including those that a new Supabase project has.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::catalog::system::LISTED_TEMPORARY_SCHEMA;
use aerodb_sql::{FullName, MATERIALIZED_SCHEMA};

use super::derive_oid;
use super::types::EXTENSION_TYPES;
use crate::model::extensions::{BUILT_IN_EXTENSIONS, DEFAULT_EXTENSIONS, QUEUE_EXTENSION};
use crate::model::publications::PUBLICATION;
use crate::model::{AnnotationKind, ObjectName};
use crate::system_catalog::declarations::{INFORMATION_SCHEMA, Oid, PG_CATALOG};
use crate::system_catalog::quoting::{quote_key, quote_name};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// The schemas of `search_path`, or `None` for the default path.
pub(crate) type SearchPath<'p> = Option<&'p [String]>;

pub(crate) const OWNER: &str = "postgres";
const OWNER_OID: Oid = 10;
const REALTIME_PUBLICATION_OID: Oid = 13_030;
const FIXED_SCHEMAS: [(&str, Oid); 3] =
    [(PG_CATALOG, 11), ("public", 2_200), (INFORMATION_SCHEMA, 13_000)];
/// The schemas that clients can use in every project, besides `public`.
pub(super) const OPEN_SCHEMAS: [&str; 6] =
    ["auth", "extensions", INFORMATION_SCHEMA, PG_CATALOG, "realtime", "storage"];
/// The schemas that every project has, but that clients cannot use.
pub(super) const CLOSED_SCHEMAS: [&str; 2] = ["supabase_migrations", "vault"];
/// Extensions, with the schemas that they create.
pub(super) const EXTENSION_SCHEMAS: [(&str, &str); 2] = [("pg_cron", "cron"), ("pg_net", "net")];
const SERVICE_ROLES: &str = "anon authenticated service_role authenticator supabase_admin \
                             supabase_auth_admin supabase_storage_admin supabase_realtime_admin \
                             supabase_read_only_user dashboard_user aerodb_backend \
                             pg_read_all_data";

/// The default version of an extension. It does not imply that AeroDB has all of its features.
pub(crate) fn find_extension_version(name: &str) -> Option<&'static str> {
    Some(match name {
        "http" => "1.6",
        "hypopg" => "1.4.1",
        "index_advisor" => "0.2.0",
        "pg_cron" => "1.6",
        "pg_graphql" => "1.5.11",
        "pg_hashids" => "1.3",
        "pg_jsonschema" => "0.3.3",
        "pg_net" => "0.14.0",
        "pg_repack" => "1.5.2",
        "pg_stat_monitor" => "2.1",
        "pg_tle" => "1.4.0",
        "pgaudit" => "1.7",
        "pgjwt" => "0.2.0",
        "pgmq" => "1.5.1",
        "pgroonga" => "3.2.5",
        "pgsodium" => "3.1.8",
        "pgtap" => "1.2.0",
        "plpgsql_check" => "2.7",
        "postgis" => "3.3.7",
        "rum" => "1.3",
        "supabase_vault" => "0.3.1",
        "timescaledb" => "2.16.1",
        "vector" => "0.8.0",
        "wrappers" => "0.4.5",
        _ => return find_bundled_version(name),
    })
}

/// The version of an extension that comes with PostgreSQL 15.
pub(crate) fn find_bundled_version(name: &str) -> Option<&'static str> {
    Some(match name {
        "autoinc" | "insert_username" | "moddatetime" | "plpgsql" | "tablefunc"
        | "tsm_system_rows" => "1.0",
        "earthdistance" | "fuzzystrmatch" | "postgres_fdw" | "unaccent" | "uuid-ossp" => "1.1",
        "dblink" | "ltree" | "pg_prewarm" => "1.2",
        "btree_gin" | "pg_buffercache" | "pgcrypto" => "1.3",
        "cube" | "intarray" => "1.5",
        "citext" | "pg_trgm" => "1.6",
        "btree_gist" => "1.7",
        "hstore" => "1.8",
        "pg_stat_statements" => "1.10",
        _ => return None,
    })
}

/// The schemas in which a name without one is looked up.
pub(crate) fn list_search_schemas(path: SearchPath<'_>) -> Vec<&str> {
    let Some(path) = path else { return vec![PG_CATALOG, "public"] };
    [PG_CATALOG].into_iter().chain(path.iter().map(String::as_str)).collect()
}

/// A name, with its schema unless the search path finds the object.
pub(crate) fn print_name(key: &FullName, is_visible: bool) -> String {
    if is_visible { quote_name(&key.name) } else { quote_key(key) }
}

/// The OID of a collation, unless it is one of the few that have a fixed one.
pub(crate) fn derive_collation_oid(key: &FullName) -> Oid {
    derive_oid(&["collation", &key.schema, &key.name])
}

pub(crate) fn find_event_trigger_oid(name: &str) -> Oid {
    derive_oid(&["event trigger", name])
}

pub(crate) fn find_publication_oid(name: &str) -> Oid {
    if name == PUBLICATION { REALTIME_PUBLICATION_OID } else { derive_oid(&["publication", name]) }
}

fn find_name(objects: &BTreeMap<String, Oid>, oid: Oid) -> Option<&str> {
    objects.iter().find(|(_, own)| **own == oid).map(|(name, _)| name.as_str())
}

impl CatalogSnapshot {
    pub(crate) fn schemas(&self) -> &BTreeMap<String, Oid> {
        self.schemas.get_or_init(|| {
            let mut schemas = BTreeMap::new();
            for name in self.model.schemas.iter().filter(|name| *name != MATERIALIZED_SCHEMA) {
                schemas
                    .insert(name.clone(), self.find_stored_oid(&ObjectName::Schema(name.clone())));
            }
            let created = EXTENSION_SCHEMAS
                .into_iter()
                .filter(|(extension, _)| self.model.extensions.contains(*extension));
            for name in created.map(|(_, schema)| schema).chain(OPEN_SCHEMAS).chain(CLOSED_SCHEMAS)
            {
                schemas.insert(name.to_owned(), derive_oid(&["schema", name]));
            }
            if self.has_temporary_tables() || !self.migration_tables().is_empty() {
                let name = LISTED_TEMPORARY_SCHEMA;
                schemas.insert(name.to_owned(), derive_oid(&["schema", name]));
            }
            schemas.extend(FIXED_SCHEMAS.map(|(name, oid)| (name.to_owned(), oid)));
            schemas
        })
    }

    pub(crate) fn find_schema_oid(&self, name: &str) -> Oid {
        self.schemas().get(name).copied().unwrap_or_else(|| derive_oid(&["schema", name]))
    }

    pub(crate) fn find_schema_name(&self, oid: Oid) -> Option<&str> {
        find_name(self.schemas(), oid)
    }

    pub(crate) fn roles(&self) -> &BTreeMap<String, Oid> {
        self.roles.get_or_init(|| {
            let mut roles = BTreeMap::new();
            for name in self.model.roles.names() {
                roles.insert(name.clone(), self.find_stored_oid(&ObjectName::Role(name.clone())));
            }
            for name in SERVICE_ROLES.split(' ') {
                roles.insert(name.to_owned(), derive_oid(&["role", name]));
            }
            roles.insert(OWNER.to_owned(), OWNER_OID);
            roles
        })
    }

    /// Returns the OID of a role, or 0 for `PUBLIC`. An unknown role gets a hash of its name,
    /// because a stored grant can name a role that was never created.
    pub(crate) fn find_role_oid(&self, name: &str) -> Oid {
        if name == "public" {
            return 0;
        }
        self.roles().get(name).copied().unwrap_or_else(|| derive_oid(&["role", name]))
    }

    pub(crate) fn find_role_name(&self, oid: Oid) -> Option<&str> {
        find_name(self.roles(), oid)
    }

    pub(crate) fn list_extensions(&self) -> BTreeSet<&str> {
        let mut names: BTreeSet<&str> = self.model.extensions.iter().map(String::as_str).collect();
        names.extend(DEFAULT_EXTENSIONS);
        names.extend(self.model.has_queues().then_some(QUEUE_EXTENSION));
        for name in EXTENSION_TYPES {
            if self.has_extension_type(name) {
                names.extend(super::extensions::find_provider(name));
            }
        }
        names
    }

    /// The version that a statement has requested for an extension, or else its default.
    pub(crate) fn find_installed_version(&self, name: &str) -> Option<&str> {
        let object = ObjectName::Extension(name.to_owned());
        match self.identities.list_values(&object, AnnotationKind::Version).first() {
            Some(version) => Some(version.as_str()),
            None => find_extension_version(name),
        }
    }

    pub(crate) fn list_available_extensions(&self) -> BTreeSet<&str> {
        let mut names = self.list_extensions();
        names.extend(BUILT_IN_EXTENSIONS.iter().copied());
        names.insert(QUEUE_EXTENSION);
        names
    }
}
