//! Decides who can use a temporary table. A pooled connection serves several roles, which must not
//! get each other's rows unless the table's owner has granted that.

use std::collections::{BTreeMap, BTreeSet};

use super::TableProperties;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::{SearchPath, SqlTable};
use crate::plan::ConflictPlan;
use crate::run::SqlSession;
use crate::syntax::commands::table_grants::{RowPrivilege, TableGrant};

/// The grantee that stands for all roles.
const PUBLIC: &str = "public";

/// The roles that have each privilege on a table.
pub(crate) type TableGrantees = BTreeMap<RowPrivilege, BTreeSet<String>>;

fn deny_table(table: &SqlTable) -> SqlError {
    let name = &table.definition.name;
    let kind = table.kind().name();
    error!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for {kind} {name}")
}

impl SqlSession<'_> {
    /// Returns the properties of `table`, unless the current role has its owner's rights.
    fn find_foreign_properties(&self, table: &SqlTable) -> SqlResult<Option<&TableProperties>> {
        self.refuse_other_authors("use a temporary table")?;
        // A login role must not substitute its table for one that a definer function names.
        if self.confinement.login.is_none()
            && (self.connection.is_none() || self.has_owner_rights())
        {
            return Ok(None);
        }
        let properties = self.temporary.properties(table)?;
        Ok((properties.owner != self.current_role()).then_some(properties))
    }

    /// Fails unless the current role can change or drop the temporary `table`.
    pub(crate) fn authorize_temporary_owner(&self, table: &SqlTable) -> SqlResult<()> {
        self.find_foreign_properties(table)?.map_or(Ok(()), |_| Err(deny_table(table)))
    }

    /// Fails unless the current role has `privilege` on the temporary `table`.
    pub(crate) fn authorize_temporary_rows(
        &self,
        table: &SqlTable,
        privilege: RowPrivilege,
    ) -> SqlResult<()> {
        let Some(properties) = self.find_foreign_properties(table)? else { return Ok(()) };
        match properties.grantees.get(&privilege) {
            Some(roles) if roles.contains(PUBLIC) || self.is_granted(roles) => Ok(()),
            _ => Err(deny_table(table)),
        }
    }

    /// Fails unless the current role can insert into the temporary `table` with `conflict`, whose
    /// expressions can read the existing row.
    pub(crate) fn authorize_temporary_upsert(
        &self,
        table: &SqlTable,
        conflict: &ConflictPlan,
    ) -> SqlResult<()> {
        self.authorize_temporary_rows(table, RowPrivilege::Insert)?;
        if conflict.assignments.is_some() {
            self.authorize_temporary_rows(table, RowPrivilege::Update)?;
        }
        if conflict.assignments.is_some() || !conflict.predicate.is_empty() {
            self.authorize_temporary_rows(table, RowPrivilege::Select)?;
        }
        Ok(())
    }

    /// Runs `grant`. Returns false, and changes nothing, unless all its tables are temporary.
    pub(crate) fn grant_temporary(
        &mut self,
        grant: &TableGrant,
        path: SearchPath<'_>,
    ) -> SqlResult<bool> {
        for name in &grant.tables {
            if self.find_temporary(name, path)?.is_none() {
                return Ok(false);
            }
        }
        // The role could otherwise offer its table to a definer function.
        if self.confinement.login.is_some() {
            refuse!("a login role's grant on a temporary table", "Use a permanent table.");
        }
        let mut roles = grant.roles.iter();
        if let Some(role) = roles.find(|it| *it != PUBLIC && !self.catalog.has_role(it)) {
            bail!(sqlstate::UNDEFINED_OBJECT, "role \"{role}\" does not exist");
        }
        self.allow_large_tables();
        for name in &grant.tables {
            let Some(table) = self.find_temporary(name, path)? else { continue };
            if table.view.is_some() {
                refuse!("a grant on a temporary view", "Create the view as the role that uses it.");
            }
            let rows = self.temporary.copy_rows(&table, &mut self.meter)?;
            let mut properties = self.remove_temporary(&table)?;
            for privilege in &grant.privileges {
                let roles = properties.grantees.entry(*privilege).or_default();
                if grant.is_revocation {
                    roles.retain(|role| !grant.roles.contains(role));
                } else {
                    roles.extend(grant.roles.iter().cloned());
                }
            }
            self.temporary.create(table, rows, properties, &mut self.meter)?;
        }
        Ok(true)
    }
}
