//! Warns about or refuses the changes of privileges that are not enforced.

use aerodb_sql::{FullName, SqlResult};

use super::change::{PrivilegeChange, read_roles};
use super::target::GrantTarget;
use crate::commands::reader::DefinitionReader;
use crate::derivation::partitions::CLIENT_GRANTEES;
use crate::model::names::EXTENSIONS_SCHEMA;
use crate::model::roles::is_internal_role;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::syntax::cursor::{StatementCursor, refuse};

impl DefinitionReader {
    /// Reports the parts of a `REVOKE` that are not enforced. `cursor` is at its objects.
    pub(super) fn review_revocation(
        &mut self,
        mut cursor: StatementCursor<'_>,
        target: GrantTarget,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        let mut schemas = Vec::new();
        if matches!(target, GrantTarget::Schema | GrantTarget::AllFunctions) {
            schemas = cursor.read_list(StatementCursor::read_name)?;
        } else {
            cursor.take_until(&["from"]);
        }
        cursor.expect("from")?;
        let roles = read_roles(&mut cursor, &self.author)?;
        let names = |role: &str| roles.iter().any(|it| it == role);
        if !schemas.iter().any(|name| name == EXTENSIONS_SCHEMA || name == "net") {
            return Ok(());
        }
        // Supabase grants `USAGE` to each role, and PostgreSQL grants `EXECUTE` to `public`.
        let names_clients = names("anon") || names("authenticated");
        let closes = if target == GrantTarget::Schema {
            change.includes("usage") && names_clients
        } else {
            names_clients || names("public")
        };
        let names_custom_role = roles.iter().any(|role| self.model.roles.contains(role));
        let is_about_use = target != GrantTarget::Schema || change.includes("usage");
        if closes || (names_custom_role && is_about_use && self.refuses_unapplied()) {
            let alternative = "Revoke EXECUTE on your own functions that call them.";
            return Err(refuse("revoking access to the functions of extensions", alternative));
        }
        let message = "REVOKE is not enforced for the functions of extensions; revoke EXECUTE on \
                       the functions that call them";
        self.notify("warning", message.to_owned());
        Ok(())
    }

    /// Reports `WITH GRANT OPTION`. `cursor` is at the objects of the statement.
    pub(super) fn warn_of_grant_option(&mut self, mut cursor: StatementCursor<'_>) {
        cursor.take_until(&["to"]);
        // Supabase's dumps give the option to its internal roles.
        let names_app_role = cursor.eat("to")
            && read_roles(&mut cursor, &self.author)
                .is_ok_and(|roles| roles.iter().any(|role| !is_internal_role(role)));
        if names_app_role && cursor.is_at("with grant option") {
            let message = "WITH GRANT OPTION has no effect, and dumps omit it; only the owner of \
                           an object can grant privileges on it";
            self.notify("warning", message.to_owned());
        }
    }

    /// Reports a grant of a partition to clients.
    pub(super) fn warn_of_partitions(&mut self, tables: &[FullName], change: &PrivilegeChange) {
        let is_partition = |key: &FullName| {
            self.model.tables().get(key).is_some_and(|it| it.partition_of.is_some())
        };
        if change.is_granted
            && change.roles.iter().any(|role| CLIENT_GRANTEES.contains(&role.as_str()))
            && tables.iter().any(is_partition)
        {
            let message = "grants on partitions have no effect for clients, which must use the \
                           partitioned table";
            self.notify("warning", message.to_owned());
        }
    }

    /// Refuses a `REVOKE` on all tables of `schemas` that would leave clients their access to
    /// schemaless collections.
    pub(super) fn review_native_collections(
        &mut self,
        schemas: &[FullName],
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if change.is_granted
            || !self.has_native_policies
            || schemas.iter().all(|schema| schema.name != "public")
            || !ROW_OPERATIONS.iter().any(|operation| change.includes(operation))
            || !self.model.list_client_roles().iter().any(|role| change.names(role))
        {
            return Ok(());
        }
        let what =
            "REVOKE on all tables in public, which has schemaless collections with policies,";
        self.reject_restriction(what, "Name the SQL tables, and change those policies separately.")
    }

    pub(in crate::commands) fn warn_of_native_collections(&mut self) {
        if !self.model.native_collections.is_empty() {
            let message = "privileges do not apply to collections that SQL did not create; their \
                           policies control access";
            self.notify("warning", message.to_owned());
        }
    }
}
