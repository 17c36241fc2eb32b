//! The roles that log in, and the objects that custom roles own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{BACKEND_ROLE, SqlCatalog, SqlTable};
use crate::base::{SqlResult, sqlstate};

/// A role that logs in, or whose objects a login has changed. Its code is not trusted.
#[derive(Debug)]
pub struct ConfinedRole {
    /// Its name.
    pub name: String,
    /// The grantees whose privileges it has.
    pub grantees: BTreeSet<String>,
    /// The roles that it can switch to, including itself.
    pub assumable: BTreeSet<String>,
}

/// The custom role that owns a relation or a type.
#[derive(Debug)]
pub struct ObjectOwner {
    /// Its name.
    pub role: String,
    /// Whether `FORCE ROW LEVEL SECURITY` applies the table's policies to it.
    pub is_subject_to_policies: bool,
}

/// What limits login roles and their code.
#[derive(Debug, Default)]
pub struct LoginCatalog {
    /// By name.
    pub roles: BTreeMap<String, Arc<ConfinedRole>>,
    /// By the schema and then the name of the object.
    pub owners: BTreeMap<String, BTreeMap<String, ObjectOwner>>,
    /// The roles that can call a function such as `nextval`, by sequence and function name.
    pub sequence_grantees: BTreeMap<(String, String), BTreeSet<String>>,
}

impl ConfinedRole {
    pub(crate) fn is_granted(&self, grantees: &BTreeSet<String>) -> bool {
        grantees.contains(BACKEND_ROLE) || !self.grantees.is_disjoint(grantees)
    }
}

impl LoginCatalog {
    pub(crate) fn find_owner(&self, table: &SqlTable) -> Option<&ObjectOwner> {
        let definition = &table.definition;
        let owner = self.owners.get(&definition.schema)?.get(&definition.name);
        // A native collection can have taken the name of a table that the native API has dropped.
        if definition.is_schemaless { None } else { owner }
    }
}

impl SqlCatalog {
    /// Fails unless the role `login` can give `value` to the parameter with this lowercase name.
    pub fn authorize_login_setting(&self, login: &str, name: &str, value: &str) -> SqlResult<()> {
        let mut assumable = self.logins.roles.get(login).into_iter().flat_map(|it| &it.assumable);
        let is_allowed = match name {
            "role" => ["", "none"].contains(&value) || assumable.any(|role| role == value),
            // `postgres` is the default, under which a login keeps its own role.
            "session_authorization" => value == login || value == "postgres",
            "session_replication_role" => !value.eq_ignore_ascii_case("replica"),
            // Definer functions and policies trust the claims, so they need a role of users.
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
