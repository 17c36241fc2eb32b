//! Describes the custom roles that log in over the PostgreSQL protocol, and the objects that custom
//! roles own. `run/program/authors.rs` uses this to limit the rights of their code.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::view::find_program;
use super::{BACKEND_ROLE, SqlCatalog, SqlTable, SqlView, TriggerAction};
use crate::base::{SharedMap, SqlResult, sqlstate};
use crate::syntax::tree::QualifiedName;

/// A role that logs in, or whose objects a login has changed. Its code is not trusted, so it never
/// runs with more rights than the role has.
#[derive(Debug)]
pub struct ConfinedRole {
    /// Its name.
    pub name: String,
    /// The roles whose privileges it has: itself, `public`, and those that it inherits from.
    pub grantees: BTreeSet<String>,
    /// The roles that it can switch to, including itself.
    pub assumable: BTreeSet<String>,
}

/// The custom role that owns a relation or a type.
#[derive(Clone, Debug)]
pub struct ObjectOwner {
    /// Its name.
    pub role: String,
    /// Whether `FORCE ROW LEVEL SECURITY` applies the table's policies to it.
    pub is_subject_to_policies: bool,
}

/// The data with which the interpreter limits login roles and their code.
#[derive(Clone, Debug, Default)]
pub struct LoginCatalog {
    /// The confined roles, by name.
    pub roles: BTreeMap<String, Arc<ConfinedRole>>,
    /// The owner of each object that a custom role owns, by schema and then by object name.
    pub owners: SharedMap<String, SharedMap<String, ObjectOwner>>,
    /// The roles that can call a function such as `nextval`, by sequence and function name.
    pub sequence_grantees: SharedMap<(String, String), BTreeSet<String>>,
}

impl ConfinedRole {
    /// Whether a privilege that is granted to `grantees` applies to this role.
    pub(crate) fn is_granted(&self, grantees: &BTreeSet<String>) -> bool {
        grantees.contains(BACKEND_ROLE) || !self.grantees.is_disjoint(grantees)
    }
}

impl LoginCatalog {
    pub(crate) fn find_owner(&self, table: &SqlTable) -> Option<&ObjectOwner> {
        let definition = &table.definition;
        let owner = self.owners.get(&definition.schema)?.get(&definition.name);
        // A schemaless collection has no SQL owner. An entry under its name is left over from a
        // table that was dropped through the document API.
        if definition.is_schemaless { None } else { owner }
    }
}

impl SqlCatalog {
    /// Whether `schema` belongs to the app, and not to a service or to PostgreSQL.
    pub(crate) fn is_schema_of_app(&self, schema: &str) -> bool {
        schema == "public" || (schema != "storage" && self.schema_grantees.contains_key(schema))
    }

    /// Whether `name` is a materialized view in the query of a stored view.
    fn is_materialized_view(&self, name: &QualifiedName) -> bool {
        self.find_readable_table(name, None).is_ok_and(|table| {
            self.triggers(table).iter().any(|it| it.action == TriggerAction::Materialized)
        })
    }

    /// Whether `view` and the relations that its own query names all belong to the app. A
    /// materialized view does not count, because it can hold anything that its owner can read.
    pub(crate) fn reads_only_app_data(&self, view: &SqlView) -> bool {
        let Ok(program) = find_program(&view.query) else { return false };
        self.is_schema_of_app(&view.definition.schema)
            && program.summary.relations.iter().all(|relation| match &relation.schema {
                _ if self.is_materialized_view(relation) => false,
                Some(schema) => self.is_schema_of_app(schema),
                // Such a name is in `public`, unless it is that of a system catalog.
                None => !relation.name.starts_with("pg_"),
            })
    }

    /// Fails unless the role `login` can give `value` to the parameter with this lowercase name.
    pub fn authorize_login_setting(&self, login: &str, name: &str, value: &str) -> SqlResult<()> {
        let mut assumable = self.logins.roles.get(login).into_iter().flat_map(|it| &it.assumable);
        let is_allowed = match name {
            "role" => ["", "none"].contains(&value) || assumable.any(|role| role == value),
            // `postgres` is the parameter's default value. It leaves a login with its own role.
            "session_authorization" => value == login || value == "postgres",
            "session_replication_role" => !value.eq_ignore_ascii_case("replica"),
            // Definer functions and policies trust the JWT claims in these settings. So only a
            // login that can already switch to a client role other than `anon` may set them.
            _ if name.starts_with("request.") => {
                value.is_empty()
                    || assumable.any(|role| role != "anon" && self.is_client_role(role))
            }
            _ => true,
        };
        if is_allowed {
            return Ok(());
        }
        if name == "role" {
            bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied to set role \"{value}\"");
        }
        bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied to set parameter \"{name}\"")
    }
}
