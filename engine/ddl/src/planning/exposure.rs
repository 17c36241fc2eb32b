//! Lists the tables, views and functions that clients can use without row-level security, so that
//! the preview of a migration can warn about them.

use std::collections::BTreeSet;

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::{FullName, SqlResult};

use super::changes::list_table_notices;
use super::{StoredCatalog, run_guarded};
use crate::model::grants::{FutureKind, GrantObject};
use crate::model::roles::{CLIENT_ROLES, is_server_role};
use crate::model::{DefinitionModel, describe_key};

/// Examines the grants of a catalog.
pub struct CatalogExposure(DefinitionModel);

impl CatalogExposure {
    /// Reads the definitions.
    pub fn load(stored: &StoredCatalog) -> SqlResult<Self> {
        run_guarded(|| super::load::load_stored(stored)).map(Self).map_err(|failure| failure.error)
    }

    /// The warnings that creating the tables in their current form would cause.
    pub fn list_table_warnings(&self) -> BTreeSet<String> {
        let model = &self.0;
        let notices = model.tables().iter().flat_map(|(key, table)| {
            let FullName { schema, .. } = key;
            let old_version = None;
            let new_version = (table, model.is_exposed(schema));
            list_table_notices(key, old_version, new_version, model)
        });
        notices.filter(|(level, _)| *level == "warning").map(|(_, message)| message).collect()
    }

    /// The collections of the tables that have row-level security.
    pub fn list_secured_collections(&self) -> BTreeSet<String> {
        let secured = self.0.tables().iter().filter(|(_, table)| table.has_row_security);
        secured.map(|(key, table)| table.name_collection(key)).collect()
    }

    /// The names of the tables among `collections` that clients can use without row-level security.
    pub fn list_unsecured_tables(&self, collections: &BTreeSet<String>) -> Vec<String> {
        let mut names = Vec::new();
        for (key, table) in self.0.tables() {
            if !table.has_row_security
                && self.0.is_exposed(&key.schema)
                && table.grants.list_roles().any(|role| !is_server_role(role))
                && collections.contains(&table.name_collection(key))
            {
                names.push(describe_key(key));
            }
        }
        names
    }

    /// Whether clients get privileges on new objects in `public` with Supabase's default grants.
    pub fn has_default_grants(&self) -> bool {
        self.0.grants.list_defaults().any(|it| {
            it.kind != FutureKind::Sequences
                && it.applies_in("public")
                && CLIENT_ROLES.contains(&it.role)
        })
    }

    /// The privileges of clients in `public` that no policy limits, such as `table notes: select
    /// for anon`. `schema` is the compiled catalog. Each overload of a function has its own entry.
    pub fn list_unprotected(&self, schema: &SqlSchema) -> Vec<String> {
        let mut unprotected = Vec::new();
        // Each grant is a pair of a grantee and a privilege.
        let mut add = |object: String, grants: Vec<(&str, &str)>| {
            for role in CLIENT_ROLES {
                let applicable =
                    grants.iter().filter(|(grantee, _)| [role, "public"].contains(grantee));
                let privileges: BTreeSet<&str> =
                    applicable.map(|(_, privilege)| *privilege).collect();
                unprotected
                    .extend(privileges.iter().map(|it| format!("{object}: {it} for {role}")));
            }
        };
        for (key, table) in self.0.tables() {
            if key.schema == "public" && !table.has_row_security {
                let grants = table.grants.list(GrantObject::Itself);
                add(format!("table {}", describe_key(key)), grants.collect());
            }
        }
        for (key, view) in self.0.views() {
            // Without `security_invoker`, a view bypasses the policies of its tables.
            if key.schema == "public" && !view.is_invoker {
                add(
                    format!("view {}", describe_key(key)),
                    view.grants.list(GrantObject::Itself).collect(),
                );
            }
        }
        for function in schema.catalog().functions() {
            let (schema, name) = function.name();
            if schema == "public" && function.is_definer() && !function.is_trigger() {
                let grants = function.grantees().iter().map(|role| (role.as_str(), "execute"));
                add(format!("function {name}"), grants.collect());
            }
        }
        unprotected
    }
}
