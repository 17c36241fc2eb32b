//! Reads the privileges and roles of a statement, and lists the grants that it changes.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{BACKEND_ROLE, SqlError, SqlResult};

use crate::commands::ownership::DefinitionAuthor;
use crate::commands::reader::DefinitionReader;
use crate::model::ModelTable;
use crate::model::grants::{
    COLUMN_PRIVILEGES, GrantObject, Privilege, SEQUENCE_PRIVILEGES, TABLE_PRIVILEGES,
};
use crate::model::roles::DEFAULT_GRANTEES;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::syntax::cursor::{StatementCursor, exceed};

/// The maximum number of roles in one statement.
const ROLES_MAX: usize = 64;
const PRIVILEGES: [&str; 16] = [
    "all privileges",
    "all",
    "select",
    "insert",
    "update",
    "delete",
    "truncate",
    "references",
    "trigger",
    "maintain",
    "usage",
    "create",
    "execute",
    "connect",
    "temporary",
    "temp",
];

/// The privileges and roles of a statement.
pub(super) struct PrivilegeChange {
    pub(super) privileges: Vec<&'static str>,
    /// The privileges on single columns, each with its column.
    pub(super) columns: Vec<(&'static str, String)>,
    pub(super) roles: Vec<String>,
    /// Whether the statement names `postgres`, which `roles` omits because it has every privilege.
    pub(super) names_postgres: bool,
    pub(super) is_granted: bool,
    /// The privileges on tables that are stored. An import grants only the enforced ones.
    storable: &'static [Privilege],
}

impl PrivilegeChange {
    /// Reads the statement up to its objects.
    pub(super) fn read(cursor: &mut StatementCursor<'_>, is_granted: bool) -> SqlResult<Self> {
        let mut columns = Vec::new();
        let privileges = cursor.read_list(|cursor| {
            let alternative = "Grant privileges on objects directly to each role.";
            let privilege = cursor.eat_any(&PRIVILEGES);
            let privilege = privilege.ok_or_else(|| cursor.refuse_next(alternative))?;
            if !cursor.is_at("(") {
                return Ok(Some(if privilege == "temp" { "temporary" } else { privilege }));
            }
            if !COLUMN_PRIVILEGES.contains(&privilege) && !privilege.starts_with("all") {
                let message = format!("invalid privilege type {privilege} for column");
                return Err(
                    cursor.locate(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message))
                );
            }
            let names = cursor.read_group(StatementCursor::read_name)?;
            columns.extend(names.into_iter().map(|name| (privilege, name)));
            Ok(None)
        })?;
        let privileges = privileges.into_iter().flatten().collect();
        cursor.expect("on")?;
        Ok(Self {
            privileges,
            columns,
            roles: Vec::new(),
            names_postgres: false,
            is_granted,
            storable: &TABLE_PRIVILEGES,
        })
    }

    /// Reads the roles and the rest of the statement.
    pub(super) fn read_grantees(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        reader: &DefinitionReader,
    ) -> SqlResult<()> {
        if self.is_granted && !reader.stores_owners() {
            self.storable = &ROW_OPERATIONS;
        }
        cursor.expect(if self.is_granted { "to" } else { "from" })?;
        for role in read_roles(cursor, &reader.author)? {
            if role == DEFAULT_GRANTEES && !self.is_granted {
                self.roles.extend(reader.list_default_grantees());
            } else if role == "postgres" {
                self.names_postgres = true;
            } else {
                self.roles.push(role);
            }
        }
        cursor.eat_any(&["with grant option", "cascade", "restrict"]);
        Ok(())
    }

    /// Makes a statement about relations or their defaults cover `BACKEND_ROLE`, which is the part
    /// of `PUBLIC` that connections grant to.
    pub(super) fn resolve_public(&mut self, reader: &DefinitionReader) {
        if !self.names("public") || (self.is_granted && !reader.limits_public()) {
            return;
        }
        if self.is_granted {
            self.roles.retain(|role| role != "public");
        }
        self.roles.push(BACKEND_ROLE.to_owned());
    }

    pub(super) fn names(&self, role: &str) -> bool {
        self.roles.iter().any(|named| named == role)
    }

    pub(super) fn includes(&self, privilege: &str) -> bool {
        self.privileges.iter().any(|it| *it == privilege || it.starts_with("all"))
    }

    /// The pairs of a role and a privilege on a table.
    pub(super) fn list_table_grants(&self) -> Vec<(String, &'static str)> {
        let operations = self.storable.iter().copied().filter(|operation| self.includes(operation));
        let roles = || self.roles.iter().filter(|role| *role != "service_role");
        operations.flat_map(|operation| roles().map(move |it| (it.clone(), operation))).collect()
    }

    /// The pairs of `service_role` and an operation, which are tracked only outside `public`.
    pub(super) fn list_service_grants(&self, schema: &str) -> Vec<(String, &'static str)> {
        if schema == "public" {
            return Vec::new();
        }
        let operations = self.list_service_privileges(self.storable).into_iter();
        operations.map(|operation| ("service_role".to_owned(), operation)).collect()
    }

    /// Those of `privileges` that `service_role` gains or loses on whole objects.
    pub(super) fn list_service_privileges(&self, privileges: &[&'static str]) -> Vec<&'static str> {
        if !self.names("service_role") {
            return Vec::new();
        }
        privileges.iter().copied().filter(|it| self.includes(it)).collect()
    }

    pub(super) fn list_sequence_grants(&self) -> Vec<(String, &'static str)> {
        let mut entries = Vec::new();
        for role in self.roles.iter().filter(|role| *role != "service_role") {
            let privileges = SEQUENCE_PRIVILEGES.into_iter().filter(|it| self.includes(it));
            entries.extend(privileges.map(|privilege| (role.clone(), privilege)));
        }
        entries
    }

    /// Changes the privileges of `roles` on the columns of `table`.
    pub(super) fn apply_to_columns(
        &self,
        table: &mut ModelTable,
        roles: &[String],
    ) -> SqlResult<()> {
        if !self.is_granted {
            // Revoking a privilege on a table also revokes it on each column.
            table.grants.remove_if(|grant| {
                grant.object != GrantObject::Itself
                    && roles.contains(&grant.role)
                    && self.includes(grant.privilege)
            });
        }
        for (privilege, column) in &self.columns {
            table.require_column(column)?;
            let operations = COLUMN_PRIVILEGES.into_iter().filter(|it| self.storable.contains(it));
            for operation in operations.filter(|it| it == privilege || privilege.starts_with("all"))
            {
                let entries = roles.iter().map(|role| (role, operation));
                table.grants.change(GrantObject::Column(column.clone()), entries, self.is_granted);
            }
        }
        Ok(())
    }

    /// Refuses columns in a statement about other objects than existing tables.
    pub(super) fn refuse_columns(&self) -> SqlResult<()> {
        if self.columns.is_empty() {
            return Ok(());
        }
        Err(SqlError::new(
            sqlstate::INVALID_GRANT_OPERATION,
            "column privileges are only valid for relations",
        ))
    }

    pub(super) fn apply<T: Ord>(
        &self,
        granted: &mut BTreeSet<T>,
        entries: impl IntoIterator<Item = T>,
    ) {
        for entry in entries {
            if self.is_granted {
                granted.insert(entry);
            } else {
                granted.remove(&entry);
            }
        }
    }
}

pub(in crate::commands) fn read_roles(
    cursor: &mut StatementCursor<'_>,
    author: &DefinitionAuthor,
) -> SqlResult<Vec<String>> {
    let roles = cursor.read_list(|cursor| author.read_role(cursor))?;
    if roles.len() > ROLES_MAX { Err(exceed("roles_max", ROLES_MAX)) } else { Ok(roles) }
}
