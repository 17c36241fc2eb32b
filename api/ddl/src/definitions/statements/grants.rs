//! `GRANT`, `REVOKE` and `ALTER DEFAULT PRIVILEGES`. They are read from tokens, so that a privilege
//! that the SQL parser does not know, such as `MAINTAIN`, cannot hide a revocation.

use std::collections::{BTreeMap, BTreeSet};

use super::SchemaReader;
use super::signatures::{read_argument_types, select_overloads};
use crate::definitions::tokens::{TokenCursor, WrittenName};
use crate::tables::COLUMN_OPERATIONS;
use crate::{ROW_OPERATIONS, SchemaGrant, TableGrant, TableSchema};

/// The role that creates the tables of an app.
const TABLE_OWNER: &str = "postgres";

/// A `GRANT` or `REVOKE` of privileges on objects.
pub(crate) struct PrivilegeChange<'t> {
    privileges: TokenCursor<'t>,
    pub(crate) objects: TokenCursor<'t>,
    pub(crate) roles: Vec<String>,
    pub(crate) revoked: bool,
}

impl<'t> PrivilegeChange<'t> {
    /// `None`: the statement is something else, or changes no access.
    pub(crate) fn parse(mut statement: TokenCursor<'t>) -> Option<Self> {
        let revoked = statement.eat("revoke");
        if (!revoked && !statement.eat("grant")) || statement.eat("grant option for") {
            return None;
        }
        let privileges = statement.take_until(&["on"]);
        let objects = statement.eat("on").then(|| statement.take_until(&["to", "from"]))?;
        statement.eat_any(&["to group", "from group", "to", "from"]);
        let mut roles = statement.names();
        if revoked && roles.iter().any(|role| role.contains('%')) {
            roles.extend(["public", "anon", "authenticated"].map(str::to_owned));
        }
        Some(Self { privileges, objects, roles, revoked })
    }

    /// The items of the list of privileges that name `privilege`, on whole objects or on columns.
    fn list_items(&self, privilege: &str) -> Vec<TokenCursor<'t>> {
        let mut items = self.privileges.split(",");
        items.retain(|item| {
            let mut rest = *item;
            let is_dynamic = rest.take_until(&["("]).0.iter().any(|token| token.text.contains('%'));
            item.starts_with(privilege) || item.starts_with("all") || is_dynamic
        });
        items
    }

    /// Whether it names a privilege on whole objects.
    pub(crate) fn includes(&self, privilege: &str) -> bool {
        self.list_items(privilege).into_iter().any(|item| !item.contains("("))
    }

    fn operations(&self) -> Vec<&'static str> {
        ROW_OPERATIONS.into_iter().filter(|one| self.includes(one)).collect()
    }

    /// The operations that it names for single columns, each with its column. `%` is a column whose
    /// name is computed at run time.
    fn list_columns(&self) -> Vec<(&'static str, String)> {
        let mut columns = Vec::new();
        for operation in COLUMN_OPERATIONS {
            for mut item in self.list_items(operation) {
                item.take_until(&["("]);
                for mut column in item.parenthesized().unwrap_or_default() {
                    let name = column.name().filter(|name| !name.contains('%'));
                    columns.push((operation, name.unwrap_or("%").to_owned()));
                }
            }
        }
        columns
    }

    fn apply_to(&self, grantees: &mut BTreeSet<String>) {
        if self.revoked {
            grantees.retain(|grantee| !self.roles.contains(grantee));
        } else {
            grantees.extend(self.roles.iter().cloned());
        }
    }
}

/// Who may execute functions that are created from now on.
pub(super) struct DefaultExecutors {
    everywhere: BTreeSet<String>,
    by_schema: BTreeMap<String, BTreeSet<String>>,
    /// What remains of Supabase's own default for `public`.
    assumed: BTreeSet<String>,
}

impl Default for DefaultExecutors {
    fn default() -> Self {
        Self {
            everywhere: ["public".to_owned()].into(),
            by_schema: BTreeMap::new(),
            assumed: ["anon", "authenticated"].map(str::to_owned).into(),
        }
    }
}

impl DefaultExecutors {
    /// The executors of a new function in `schema`, and those that Supabase adds.
    pub(super) fn in_schema(&self, schema: &str) -> (BTreeSet<String>, BTreeSet<String>) {
        let own = self.by_schema.get(schema).into_iter().flatten();
        let assumed = if schema == "public" { self.assumed.clone() } else { BTreeSet::new() };
        (self.everywhere.iter().chain(own).cloned().collect(), assumed)
    }
}

impl SchemaReader {
    /// Reads a statement about privileges or role membership. Returns whether it is one.
    pub(super) fn read_privileges(&mut self, mut statement: TokenCursor<'_>) -> bool {
        if statement.eat("alter default privileges") {
            self.change_default_privileges(statement);
        } else if let Some(change) = PrivilegeChange::parse(statement) {
            self.change_privileges(&change, &[]);
        } else {
            return self.change_membership(statement);
        }
        self.schema.names_privileges = true;
        true
    }

    fn change_membership(&mut self, mut statement: TokenCursor<'_>) -> bool {
        let revoked = statement.eat("revoke");
        if !revoked && !statement.eat("grant") {
            return false;
        }
        let groups = statement.take_until(&["to", "from"]).names();
        statement.eat_any(&["to", "from"]);
        for member in statement.names() {
            for group in &groups {
                let membership = (group.clone(), member.clone());
                if revoked {
                    self.schema.memberships.remove(&membership);
                } else {
                    self.schema.memberships.insert(membership);
                }
            }
        }
        true
    }

    /// Applies a change, and returns the tables that it is about. A table name that is computed at
    /// run time stands for all `candidates`.
    pub(super) fn change_privileges(
        &mut self,
        change: &PrivilegeChange<'_>,
        candidates: &[(String, String)],
    ) -> Vec<(String, String)> {
        let mut objects = change.objects;
        let mut tables = Vec::new();
        if objects.eat("schema") {
            if change.includes("usage") {
                self.change_schema_usage(&objects.names(), &change.roles, change.revoked);
            }
        } else if objects.eat_any(&["all functions in schema", "all routines in schema"]) {
            for schema in objects.names() {
                let all = WrittenName { schema: Some(schema), name: "%".to_owned() };
                self.change_executors(change, all, None);
            }
        } else if objects.eat_any(&["function", "routine"]) {
            for mut function in objects.split(",") {
                if let Some(name) = function.qualified_name() {
                    self.change_executors(change, name, read_argument_types(&mut function));
                }
            }
        } else if objects.eat("all tables in schema") {
            let schemas = objects.names();
            let is_named = |schema: &String| schemas.iter().any(|it| it == schema || it == "%i");
            let known = self.schema.tables.iter().filter(|table| is_named(&table.schema));
            tables.extend(known.map(|table| (table.schema.clone(), table.name.clone())));
            let views = self.schema.views.iter().filter(|view| is_named(&view.key.0));
            tables.extend(views.map(|view| view.key.clone()));
            if change.revoked && schemas.iter().any(|schema| schema == "storage") {
                tables.push(("storage".to_owned(), "objects".to_owned()));
            }
        } else {
            objects.eat("table");
            for mut item in objects.split(",") {
                // Other kinds of objects have a keyword before the name: `SEQUENCE ids`.
                let is_table = |rest: TokenCursor<'_>| rest.0.iter().all(|it| it.text == "%i");
                match item.qualified_name() {
                    Some(name) if !is_table(item) && !name.is_dynamic() => break,
                    Some(name) if name.is_dynamic() => tables.extend_from_slice(candidates),
                    Some(name) => tables.push(name.resolve()),
                    None => {}
                }
            }
        }
        for (schema, table) in &tables {
            self.schema.grants.push(TableGrant {
                schema: schema.clone(),
                table: Some(table.clone()),
                roles: change.roles.clone(),
                operations: change.operations(),
                columns: change.list_columns(),
                revoked: change.revoked,
            });
        }
        tables
    }

    /// Moves the privileges on a column to its new name, or drops them if `to` is `None`.
    pub(super) fn rename_granted_column(
        &mut self,
        table: &TableSchema,
        from: &str,
        to: Option<&str>,
    ) {
        for grant in &mut self.schema.grants {
            if grant.schema == table.schema && grant.table.as_ref() == Some(&table.name) {
                grant.columns.retain_mut(|(_, column)| {
                    let is_it = column.as_str() == from;
                    if let Some(to) = to.filter(|_| is_it) {
                        to.clone_into(column);
                    }
                    !is_it || to.is_some()
                });
            }
        }
    }

    pub(super) fn change_schema_usage(
        &mut self,
        schemas: &[String],
        roles: &[String],
        revoked: bool,
    ) {
        for schema in schemas {
            let grant =
                |role: &String| SchemaGrant { schema: schema.clone(), role: role.clone(), revoked };
            self.schema.schema_grants.extend(roles.iter().map(grant));
        }
    }

    fn change_executors(
        &mut self,
        change: &PrivilegeChange<'_>,
        function: WrittenName,
        types: Option<Vec<String>>,
    ) {
        let is_meant = select_overloads(&self.schema.routines, &function.name, types);
        let is_dynamic = function.is_dynamic();
        let matches = |written: &str, name: &str| written == name || written.contains('%');
        let schema = function.schema.as_deref().unwrap_or(if is_dynamic { "%" } else { "public" });
        for routine in &mut self.schema.routines {
            if matches(schema, &routine.name.0)
                && matches(&function.name, &routine.name.1)
                && (is_dynamic || is_meant(routine))
            {
                change.apply_to(&mut routine.executors);
                if change.revoked {
                    change.apply_to(&mut routine.assumed_executors);
                }
            }
        }
    }

    /// Changes what is granted on objects that are created from now on.
    pub(super) fn change_default_privileges(&mut self, mut statement: TokenCursor<'_>) {
        let options = statement.take_until(&["grant", "revoke"]);
        let option = |phrase: &str| {
            let mut list = options.after_each(phrase).next()?;
            Some(list.take_until(&["for", "in"]).names())
        };
        let owners = option("for role").or_else(|| option("for user"));
        let Some(change) = PrivilegeChange::parse(statement) else { return };
        if owners.is_some_and(|owners| owners.iter().all(|owner| owner != TABLE_OWNER)) {
            return;
        }
        let schemas = option("in schema").unwrap_or_default();
        if change.objects.starts_with("tables") {
            for schema in &schemas {
                self.change_table_defaults(schema, &change);
            }
        } else if change.objects.starts_with("functions") || change.objects.starts_with("routines")
        {
            let defaults = &mut self.new_functions;
            if schemas.is_empty() {
                change.apply_to(&mut defaults.everywhere);
            }
            for schema in schemas {
                if schema == "public" && change.revoked {
                    change.apply_to(&mut defaults.assumed);
                }
                change.apply_to(defaults.by_schema.entry(schema).or_default());
            }
        }
    }

    fn change_table_defaults(&mut self, schema: &str, change: &PrivilegeChange<'_>) {
        let operations = change.operations();
        for role in &change.roles {
            for known in &mut self.new_tables {
                if known.schema == schema && known.roles.contains(role) {
                    known.operations.retain(|one| !operations.contains(one));
                }
            }
            // Supabase grants everything in this schema anyway, unless that is revoked.
            if change.revoked || schema != "public" {
                self.new_tables.push(TableGrant {
                    schema: schema.to_owned(),
                    roles: vec![role.clone()],
                    operations: operations.clone(),
                    revoked: change.revoked,
                    ..TableGrant::default()
                });
            }
        }
    }

    /// Grants on a new table what is granted on all of its schema.
    pub(super) fn grant_defaults(&mut self, schema: &str, table: &str) {
        let own = self.new_tables.iter().filter(|grant| grant.schema == schema);
        let own = own.filter(|grant| !grant.operations.is_empty());
        let table = Some(table.to_owned());
        self.schema
            .grants
            .extend(own.map(|grant| TableGrant { table: table.clone(), ..grant.clone() }));
    }
}
