//! `GRANT`, `REVOKE` and `ALTER DEFAULT PRIVILEGES`.
//!
//! Four cases differ from the ordinary grants on tables, views and sequences:
//!
//! - `service_role` needs no grant in `public`, on views or on sequences, so its revocations are
//!   recorded.
//! - Privileges on functions are passed to the interpreter's catalog.
//! - Privileges on types and on the database are only recorded, for the system catalog.
//! - Of Supabase's built-in tables, only `storage.objects` and `realtime.messages` have grants.
//!
//! A `REVOKE` that would not be enforced causes a warning or an error.

use std::collections::BTreeSet;

use aerodb_engine::sql::AUTH_SERVICE_ROLE;
use aerodb_sql::{SqlError, SqlResult, sqlstate};

use super::reader::DefinitionReader;
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::roles::{DEFAULT_GRANTEES, is_built_in, is_internal_role, is_server_role};
use crate::model::sequence_grants::SEQUENCE_PRIVILEGES;
use crate::model::service_revocations::change_revocations;
use crate::model::table_parts::{COLUMN_OPERATIONS, ROW_OPERATIONS};
use crate::model::{
    API_ROLES, AnnotationKind, CHANNEL_OPERATIONS, ModelTable, ObjectName, ObjectPart, is_key,
    report_missing_relation,
};
use crate::syntax::cursor::{StatementCursor, exceed, refuse};
use crate::syntax::names::ObjectKey;

/// The maximum number of roles in one statement.
const ROLES_MAX: usize = 64;
const SERVICE_ROLE_WARNING: &str = "REVOKE from service_role is not enforced in SQL scripts and \
    the native API; for tables, views, sequences and schemas, it needs aerodb.postgres_rules";
/// The internal roles that have every privilege wherever their grants are not stored.
const PRIVILEGED_ROLES: [&str; 3] = ["postgres", "supabase_admin", AUTH_SERVICE_ROLE];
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

/// A kind of object whose privileges are recorded as an annotation, but not enforced.
struct AnnotatedPrivileges {
    kind: AnnotationKind,
    /// All privileges, which the owner starts with.
    all: &'static [&'static str],
    /// The privileges that `public` starts with.
    public: &'static [&'static str],
    /// The warning for revoking one of those.
    warning: &'static str,
}

const DATABASE_PRIVILEGES: AnnotatedPrivileges = AnnotatedPrivileges {
    kind: AnnotationKind::DatabasePrivileges,
    all: &["connect", "create", "temporary"],
    public: &["connect", "temporary"],
    warning: "REVOKE on the database is not enforced; keys can still connect, and functions can \
              still create temporary tables",
};
const TYPE_PRIVILEGES: AnnotatedPrivileges = AnnotatedPrivileges {
    kind: AnnotationKind::TypePrivileges,
    all: &["usage"],
    public: &["usage"],
    warning: "REVOKE on types is not enforced; functions can still use them in temporary tables",
};

impl AnnotatedPrivileges {
    /// The entries of an object whose privileges no statement has changed.
    fn list_initial(&self) -> BTreeSet<String> {
        let owned = self.all.iter().map(|privilege| format!("{privilege} postgres"));
        owned.chain(self.public.iter().map(|privilege| format!("{privilege} public"))).collect()
    }
}

/// The privileges and roles of a statement.
struct PrivilegeChange {
    privileges: Vec<&'static str>,
    /// The privileges on single columns, each with its column.
    columns: Vec<(&'static str, String)>,
    roles: Vec<String>,
    /// The internal roles that the statement names, whose privileges are not stored.
    omitted_roles: Vec<String>,
    is_granted: bool,
}

impl PrivilegeChange {
    /// Reads the statement up to its objects.
    fn read(cursor: &mut StatementCursor<'_>, is_granted: bool) -> SqlResult<Self> {
        let mut columns = Vec::new();
        let privileges = cursor.read_list(|cursor| {
            let alternative = "Grant privileges on objects directly to each role.";
            let privilege = cursor.eat_any(&PRIVILEGES);
            let privilege = privilege.ok_or_else(|| cursor.refuse_next(alternative))?;
            if !cursor.is_at("(") {
                return Ok(Some(if privilege == "temp" { "temporary" } else { privilege }));
            }
            let is_known = COLUMN_OPERATIONS.contains(&privilege) || privilege == "references";
            if !is_known && !privilege.starts_with("all") {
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
        Ok(Self { privileges, columns, roles: Vec::new(), omitted_roles: Vec::new(), is_granted })
    }

    /// Reads the roles and the rest of the statement.
    fn read_grantees(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        reader: &DefinitionReader,
    ) -> SqlResult<()> {
        cursor.expect(if self.is_granted { "to" } else { "from" })?;
        for role in read_roles(cursor)? {
            if role == DEFAULT_GRANTEES && !self.is_granted {
                self.roles.extend(reader.list_default_grantees());
            } else if reader.stores_grants_of(&role) {
                self.roles.push(role);
            } else {
                self.omitted_roles.push(role);
            }
        }
        cursor.eat_any(&["with grant option", "cascade", "restrict"]);
        Ok(())
    }

    fn includes(&self, privilege: &str) -> bool {
        self.privileges.iter().any(|it| *it == privilege || it.starts_with("all"))
    }

    /// The pairs of a role and an operation on rows.
    fn list_table_grants(&self) -> Vec<(String, &'static str)> {
        let operations = ROW_OPERATIONS.into_iter().filter(|operation| self.includes(operation));
        let roles = || self.roles.iter().filter(|role| *role != "service_role");
        operations.flat_map(|operation| roles().map(move |it| (it.clone(), operation))).collect()
    }

    /// The pairs of `service_role` and an operation, which are tracked only outside `public`.
    fn list_service_grants(&self, schema: &str) -> Vec<(String, &'static str)> {
        let is_tracked = schema != "public" && self.roles.iter().any(|role| role == "service_role");
        let operations = ROW_OPERATIONS.into_iter().filter(|it| is_tracked && self.includes(it));
        operations.map(|operation| ("service_role".to_owned(), operation)).collect()
    }

    /// Those of `privileges` that `service_role` gains or loses on whole objects.
    fn list_service_privileges(&self, privileges: &[&'static str]) -> Vec<&'static str> {
        if self.roles.iter().all(|role| role != "service_role") {
            return Vec::new();
        }
        privileges.iter().copied().filter(|it| self.includes(it)).collect()
    }

    fn list_sequence_grants(&self) -> Vec<(String, &'static str)> {
        let mut entries = Vec::new();
        for role in self.roles.iter().filter(|role| *role != "service_role") {
            let privileges = SEQUENCE_PRIVILEGES.into_iter().filter(|it| self.includes(it));
            entries.extend(privileges.map(|privilege| (role.clone(), privilege)));
        }
        entries
    }

    /// Changes the privileges of `roles` on the columns of `table`.
    fn apply_to_columns(&self, table: &mut ModelTable, roles: &[String]) -> SqlResult<()> {
        if !self.is_granted {
            // Revoking a privilege on a table also revokes it on each column.
            let held = &mut table.column_grants.0;
            held.retain(|(role, operation), _| !(roles.contains(role) && self.includes(operation)));
        }
        for (privilege, column) in &self.columns {
            table.require_column(column)?;
            let operations = COLUMN_OPERATIONS.into_iter();
            for operation in operations.filter(|it| it == privilege || privilege.starts_with("all"))
            {
                for role in roles {
                    table.column_grants.change((role.clone(), operation), column, self.is_granted);
                }
            }
        }
        Ok(())
    }

    /// Refuses columns in a statement about other objects than existing tables.
    fn refuse_columns(&self) -> SqlResult<()> {
        if self.columns.is_empty() {
            return Ok(());
        }
        Err(SqlError::new(
            sqlstate::INVALID_GRANT_OPERATION,
            "column privileges are only valid for relations",
        ))
    }

    fn apply<T: Ord>(&self, granted: &mut BTreeSet<T>, entries: impl IntoIterator<Item = T>) {
        for entry in entries {
            if self.is_granted {
                granted.insert(entry);
            } else {
                granted.remove(&entry);
            }
        }
    }
}

impl DefinitionReader {
    /// Whether all internal roles can have grants, and all roles can have default privileges.
    /// Older nodes would discard both.
    pub(super) fn stores_all_grantees(&self) -> bool {
        self.model.postgres_rules && !self.is_below_level_10
    }

    fn stores_grants_of(&self, role: &str) -> bool {
        match role {
            "postgres" => false,
            AUTH_SERVICE_ROLE => self.model.postgres_rules,
            _ => !is_internal_role(role) || self.stores_all_grantees(),
        }
    }

    /// Whether a new object gets the default privileges of `role`. Project files and stored
    /// definitions also create the objects that are older than the defaults, and reset only the
    /// API's roles on them.
    pub(super) fn applies_defaults_of(&self, role: &str) -> bool {
        self.is_strict() || API_ROLES.contains(&role)
    }

    /// The roles and privileges that a table, view or function in `schema` starts with.
    pub(super) fn list_initial_grants(&self, schema: &str) -> Vec<(String, &'static str)> {
        let mut grants = self.model.list_defaults(schema);
        grants.retain(|(role, _)| self.applies_defaults_of(role));
        grants
    }

    /// The roles besides those of the API that have default privileges.
    pub(super) fn list_default_grantees(&self) -> BTreeSet<String> {
        let defaults = self.model.default_privileges.iter().chain(&self.model.sequence_defaults);
        let roles = defaults.map(|(_, role, _)| role);
        roles.filter(|role| !API_ROLES.contains(&role.as_str())).cloned().collect()
    }

    /// Reads what follows `GRANT`, or `REVOKE` if `is_granted` is false.
    pub(super) fn change_privileges(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_granted: bool,
    ) -> SqlResult<()> {
        let preposition = if is_granted { "to" } else { "from" };
        let mut ahead = *cursor;
        if read_roles(&mut ahead).is_ok() && ahead.is_at(preposition) {
            return self.read_membership(cursor, is_granted);
        }
        let mut change = PrivilegeChange::read(cursor, is_granted)?;
        if !is_granted {
            self.review_revocation(*cursor, &change)?;
        }
        let mut routine = *cursor;
        if routine.eat_any(&["function", "procedure", "routine"]).is_some() {
            return self.change_function_privileges(cursor, routine, is_granted);
        }
        if routine.eat_any(&["all functions", "all procedures", "all routines"]).is_some() {
            return self.define_routine(cursor);
        }
        let kinds = [
            "all tables in schema",
            "all sequences in schema",
            "database",
            "schema",
            "sequence",
            "type",
            "domain",
            "table",
        ];
        let mut ahead = *cursor;
        // A table can have one of these names.
        if ahead.eat_any(&["language", "large object", "parameter", "tablespace"]).is_some()
            && ahead.eat_any(&["to", "from", ",", "."]).is_none()
        {
            return Err(
                cursor.refuse_next("Remove the statement; clients cannot use such objects.")
            );
        }
        let kind = cursor.eat_any(&kinds).unwrap_or("table");
        let mut objects = cursor.read_list(StatementCursor::read_key)?;
        change.read_grantees(cursor, self)?;
        if !["table", "all tables in schema"].contains(&kind) {
            change.refuse_columns()?;
        }
        if kind == "database" {
            self.warn_of_annotated(&DATABASE_PRIVILEGES, &change);
            if objects.iter().any(|(_, name)| name == "postgres") {
                let database = ObjectName::of_database();
                let initial = DATABASE_PRIVILEGES.list_initial();
                self.annotate_privileges(&database, &DATABASE_PRIVILEGES, initial, &change)?;
            }
            return Ok(());
        }
        if matches!(kind, "type" | "domain") {
            return self.change_type_privileges(objects, &change);
        }
        self.skip_service_objects(&mut objects, kind, &change)?;
        if kind.ends_with("schema") {
            objects.iter().try_for_each(|(_, schema)| self.require_known_schema(schema))?;
        }
        // Dumps grant Supabase's own objects to its internal roles, which needs no warning.
        let are_schemas = kind.ends_with("schema");
        if objects.iter().any(|key| is_app_schema(if are_schemas { &key.1 } else { &key.0 })) {
            self.warn_of_omitted_roles(&change);
        }
        match kind {
            "schema" => return self.change_schema_usage(&objects, &change),
            "all tables in schema" => {
                objects = [self.list_tables(&objects), self.list_views(&objects)].concat();
            }
            // The statement names only Supabase's internal roles, and often its internal tables.
            "table" if change.roles.is_empty() => return Ok(()),
            "sequence" => {
                if let Some(key) = objects.iter().find(|it| !self.model.sequences.contains_key(*it))
                {
                    return Err(report_missing_relation(key));
                }
                return self.change_sequence_privileges(&change, |key| objects.contains(key));
            }
            "all sequences in schema" => {
                let is_named = |key: &ObjectKey| objects.iter().any(|(_, schema)| *schema == key.0);
                return self.change_sequence_privileges(&change, is_named);
            }
            _ => {
                self.change_sequence_privileges(&change, |key| objects.contains(key))?;
                objects.retain(|key| !self.model.sequences.contains_key(key));
                objects.retain(|key| self.model.find_parent(key).is_none());
            }
        }
        // Dumps also grant the tables of extensions to the internal roles that never run SQL.
        if change.roles.iter().all(|role| is_internal_role(role) && role != AUTH_SERVICE_ROLE) {
            let model = &self.model;
            objects.retain(|key| model.tables.contains_key(key) || model.views.contains_key(key));
        }
        let mut column_roles = change.roles.clone();
        column_roles.retain(|role| self.model.postgres_rules || role != "service_role");
        let grants = change.list_table_grants();
        let entries = grants.len() + change.columns.len() * (1 + change.roles.len());
        self.spend(objects.len() * (1 + entries) / 8)?;
        self.change_service_revocations(&objects, &change);
        self.change_view_privileges(&mut objects, &grants, is_granted, !change.columns.is_empty())?;
        for key in &objects {
            let table = self.edit_table(key, "Control access to it with `aerodb policy`.")?;
            change.apply(&mut table.grants, grants.iter().cloned());
            change.apply(&mut table.grants, change.list_service_grants(&key.0));
            change.apply_to_columns(table, &column_roles)?;
        }
        Ok(())
    }

    fn change_type_privileges(
        &mut self,
        types: Vec<ObjectKey>,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        self.warn_of_annotated(&TYPE_PRIVILEGES, change);
        for key in types {
            if let Some(object) = self.model.find_type_object(&key) {
                let initial = TYPE_PRIVILEGES.list_initial();
                self.annotate_privileges(&object, &TYPE_PRIVILEGES, initial, change)?;
            } else if is_app_schema(&key.0) || key.0 == EXTENSIONS_SCHEMA {
                self.notify("warning", format!("privileges on the type {} have no effect", key.1));
            }
        }
        Ok(())
    }

    /// Changes the privileges of future types in `schema`, or in all schemas if it is empty.
    fn change_type_defaults(&mut self, schema: &str, change: &PrivilegeChange) -> SqlResult<()> {
        self.warn_of_annotated(&TYPE_PRIVILEGES, change);
        // The defaults of a schema only add to the global ones.
        let (holder, initial) = if schema.is_empty() {
            (ObjectName::of_global_defaults(), TYPE_PRIVILEGES.list_initial())
        } else {
            (ObjectName::Schema(schema.to_owned()), BTreeSet::new())
        };
        self.annotate_privileges(&holder, &TYPE_PRIVILEGES, initial, change)
    }

    /// Gives the default privileges to a new enum, domain or composite type. As in PostgreSQL, the
    /// row type of a relation gets none.
    pub(super) fn apply_type_defaults(&mut self, key: &ObjectKey) {
        let kind = TYPE_PRIVILEGES.kind;
        let initial = TYPE_PRIVILEGES.list_initial();
        let global = self.find_annotated(&ObjectName::of_global_defaults(), kind);
        let local = self.find_annotated(&ObjectName::Schema(key.0.clone()), kind);
        let mut entries = global.unwrap_or_else(|| initial.clone());
        entries.extend(local.unwrap_or_default());
        if entries != initial {
            let object = ObjectName::Type(key.clone());
            let values = entries.into_iter().collect();
            self.annotate_object(&object, ObjectPart::WHOLE, kind, Some(values));
        }
    }

    fn find_annotated(
        &self,
        object: &ObjectName,
        kind: AnnotationKind,
    ) -> Option<BTreeSet<String>> {
        let entries = self.model.identities.find_annotation(object, &ObjectPart::WHOLE, kind)?;
        Some(entries.iter().cloned().collect())
    }

    /// Records the privileges on `object`, as strings such as `usage anon`. The first change starts
    /// from `initial`.
    fn annotate_privileges(
        &mut self,
        object: &ObjectName,
        class: &AnnotatedPrivileges,
        initial: BTreeSet<String>,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if self.is_below_level_10 {
            let message =
                "privileges on types and on the database have no effect below feature level 10";
            self.notify("warning", message.to_owned());
            return Ok(());
        }
        let mut entries = self.find_annotated(object, class.kind).unwrap_or(initial);
        for role in change.roles.iter().chain(&change.omitted_roles) {
            let privileges = class.all.iter().filter(|privilege| change.includes(privilege));
            change.apply(&mut entries, privileges.map(|privilege| format!("{privilege} {role}")));
        }
        self.spend(entries.len())?;
        let values = entries.into_iter().collect();
        self.annotate_object(object, ObjectPart::WHOLE, class.kind, Some(values));
        Ok(())
    }

    fn warn_of_annotated(&mut self, class: &AnnotatedPrivileges, change: &PrivilegeChange) {
        if !change.is_granted && class.public.iter().any(|privilege| change.includes(privilege)) {
            self.notify("warning", class.warning.to_owned());
        }
    }

    /// Applies a statement about named functions. `routine` is at the first name.
    fn change_function_privileges(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        mut routine: StatementCursor<'_>,
        is_granted: bool,
    ) -> SqlResult<()> {
        let key = routine.read_key()?;
        // Dumps also grant each function that an extension has created in `public`. Every role
        // can execute those that are built in.
        let is_foreign = (!is_app_schema(&key.0) || !self.model.extensions.is_empty())
            && !self.compile()?.has_function(&key.0, &key.1);
        if routine.is_at("(") {
            routine.take_group()?;
        }
        if is_granted && is_foreign && !routine.is_at(",") {
            cursor.take_until(&[]);
            let message = "grants on functions that no statement has defined are skipped";
            self.notify("notice", message.to_owned());
            return Ok(());
        }
        self.define_routine(cursor)
    }

    /// Records what `service_role` loses or regains on tables and views.
    fn change_service_revocations(&mut self, objects: &[ObjectKey], change: &PrivilegeChange) {
        let operations = change.list_service_privileges(&ROW_OPERATIONS);
        if !self.model.postgres_rules || operations.is_empty() {
            return;
        }
        // Outside `public`, the file of a table starts by undoing the default privileges.
        let is_reset = self.is_reading_files && !change.is_granted && change.privileges == ["all"];
        for key in objects {
            if let Some(view) = self.model.views.get_mut(key) {
                change_revocations(&mut view.service_revocations, &operations, change.is_granted);
            } else if let Some(table) = self.model.tables.get_mut(key)
                && (key.0 == "public" || !is_reset)
            {
                change_revocations(&mut table.service_revocations, &operations, change.is_granted);
            }
        }
    }

    /// Reports the parts of a `REVOKE` that are not enforced. `cursor` is at its objects.
    fn review_revocation(
        &mut self,
        mut cursor: StatementCursor<'_>,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        let kind = cursor.eat_any(&["schema", "all functions in schema", "all routines in schema"]);
        let mut schemas = Vec::new();
        if kind.is_some() {
            schemas = cursor.read_list(StatementCursor::read_name)?;
        } else {
            cursor.take_until(&["from"]);
        }
        cursor.expect("from")?;
        let roles = read_roles(&mut cursor)?;
        let names = |role: &str| roles.iter().any(|it| it == role);
        if names("service_role") && !self.model.postgres_rules {
            self.warn_of_service_role();
        }
        if !schemas.iter().any(|name| name == EXTENSIONS_SCHEMA || name == "net") {
            return Ok(());
        }
        // Supabase grants `USAGE` to each role, and PostgreSQL grants `EXECUTE` to `public`.
        let names_clients = names("anon") || names("authenticated");
        let closes = if kind == Some("schema") {
            change.includes("usage") && names_clients
        } else {
            names_clients || names("public")
        };
        if closes && self.model.postgres_rules {
            let alternative = "Revoke EXECUTE on your own functions that call them.";
            return Err(refuse("revoking access to the functions of extensions", alternative));
        }
        let message = "REVOKE is not enforced for the functions of extensions; revoke EXECUTE on \
                       the functions that call them";
        self.notify("warning", message.to_owned());
        Ok(())
    }

    fn change_sequence_privileges(
        &mut self,
        change: &PrivilegeChange,
        is_named: impl Fn(&ObjectKey) -> bool,
    ) -> SqlResult<()> {
        let entries = change.list_sequence_grants();
        let service_privileges = if self.model.postgres_rules {
            change.list_service_privileges(&SEQUENCE_PRIVILEGES)
        } else {
            Vec::new()
        };
        let mut changed = 0;
        for (_, sequence) in self.model.sequences.iter_mut().filter(|(key, _)| is_named(key)) {
            sequence.change_grants(|grants| change.apply(grants, entries.iter().cloned()));
            let revoked = &mut sequence.service_revocations;
            change_revocations(revoked, &service_privileges, change.is_granted);
            changed += entries.len() + service_privileges.len();
        }
        if changed > 0 {
            self.warn_of_unenforced(change);
        }
        self.spend(changed / 8)
    }

    /// Removes Supabase's own schemas or their tables from `objects`. Except on
    /// `realtime.messages` and `storage.objects`, callers have no privileges there.
    fn skip_service_objects(
        &mut self,
        objects: &mut Vec<ObjectKey>,
        kind: &str,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        let are_schemas = kind.ends_with("schema");
        let names_callers = change.roles.iter().any(|role| !is_server_role(role));
        let is_skipped = |key: &mut ObjectKey| match kind {
            "schema" => !is_app_schema(&key.1),
            _ if are_schemas => !is_app_schema(&key.1) && key.1 != EXTENSIONS_SCHEMA,
            _ => self.model.is_service_relation(key),
        };
        let skipped: Vec<_> = objects.extract_if(.., is_skipped).collect();
        let names_service = change.roles.iter().any(|role| role == "service_role");
        if names_service && !change.is_granted && !skipped.is_empty() && !self.is_reading_files {
            let message = "service_role keeps its privileges in Supabase's own schemas";
            self.notify("warning", message.to_owned());
        }
        for key in skipped.iter().filter(|_| names_callers) {
            if is_key(key, "realtime", "messages") || (are_schemas && key.1 == "realtime") {
                self.change_channel_privileges(kind, change);
                continue;
            }
            let is_files = is_key(key, "storage", "objects") || are_schemas && key.1 == "storage";
            if is_files && kind.contains("table") {
                self.change_file_privileges(change);
            } else if is_files && kind == "schema" && change.includes("usage") {
                self.change_storage_usage(change);
            } else if !is_files && change.is_granted && !are_schemas {
                let message = format!(
                    "no privileges on {}.{} were granted; read it in a security definer function",
                    key.0, key.1
                );
                self.notify("warning", message);
            }
        }
        self.spend(objects.len() / 8)
    }

    /// Changes `USAGE` on the schema `storage`, which `anon` and `authenticated` start with.
    fn change_storage_usage(&mut self, change: &PrivilegeChange) {
        for role in change.roles.iter().filter(|role| !is_server_role(role)) {
            if matches!(role.as_str(), "anon" | "authenticated") {
                let revocation = (role.clone(), "usage");
                if change.is_granted {
                    self.model.file_revocations.remove(&revocation);
                } else {
                    self.model.file_revocations.insert(revocation);
                }
            } else if !self.is_below_level_10 {
                change.apply(&mut self.model.schema_usage, [("storage".to_owned(), role.clone())]);
            }
        }
        let keeps_access = |role: &String| !is_built_in(role) && self.model.can_use_storage(role);
        if !change.is_granted && change.roles.iter().any(keeps_access) {
            let message = "custom roles can still use the schema storage; revoke their privileges \
                           on storage.objects";
            self.notify("warning", message.to_owned());
        }
    }

    /// Applies a statement about `storage.objects`, on which the API's roles start with everything.
    fn change_file_privileges(&mut self, change: &PrivilegeChange) {
        let mut grants = change.list_table_grants();
        // A statement that names only internal roles is skipped, so theirs would not load again.
        grants.retain(|(role, _)| !is_internal_role(role));
        let mut is_ignored = !change.columns.is_empty();
        for grant in grants.extract_if(.., |(role, _)| API_ROLES.contains(&role.as_str())) {
            if grant.0 == "public" {
                is_ignored |= !change.is_granted || !self.model.file_revocations.is_empty();
            } else if change.is_granted {
                self.model.file_revocations.remove(&grant);
            } else {
                self.model.file_revocations.insert(grant);
            }
        }
        change.apply(&mut self.model.file_grants, grants);
        if is_ignored {
            let message = "on storage.objects, privileges of public and on columns have no effect";
            self.notify("warning", message.to_owned());
        }
    }

    /// Applies a statement about `realtime.messages` or its schema.
    fn change_channel_privileges(&mut self, kind: &str, change: &PrivilegeChange) {
        if matches!(kind, "table" | "all tables in schema") {
            let mut grants = change.list_table_grants();
            grants.retain(|(role, operation)| {
                API_ROLES.contains(&role.as_str()) && CHANNEL_OPERATIONS.contains(operation)
            });
            change.apply(&mut self.model.channel_grants, grants);
        }
        let is_ignored = if change.is_granted {
            let is_custom = |role: &String| !is_built_in(role);
            kind == "table" && (!change.columns.is_empty() || change.roles.iter().any(is_custom))
        } else {
            kind == "schema" && change.includes("usage")
        };
        if is_ignored {
            let message = "private channels follow only the privileges of anon, authenticated and \
                           public on the whole table realtime.messages; grant or revoke those";
            self.notify("warning", message.to_owned());
        }
    }

    fn warn_of_service_role(&mut self) {
        // Generated project files revoke from all roles, which is no reason for a warning.
        if !self.is_reading_files {
            self.notify("warning", SERVICE_ROLE_WARNING.to_owned());
        }
    }

    fn warn_of_omitted_roles(&mut self, change: &PrivilegeChange) {
        for role in &change.omitted_roles {
            if change.is_granted && !PRIVILEGED_ROLES.contains(&role.as_str()) {
                let message = format!("grants to the internal role {role} have no effect");
                self.notify("warning", message);
            }
        }
    }

    fn warn_of_unenforced(&mut self, change: &PrivilegeChange) {
        if !change.is_granted && !change.roles.is_empty() && !self.model.postgres_rules {
            let message = "REVOKE on sequences is not enforced without aerodb.postgres_rules";
            self.notify("warning", message.to_owned());
        }
    }

    pub(super) fn warn_of_native_collections(&mut self) {
        if !self.model.native_collections.is_empty() {
            let message = "privileges do not apply to collections that SQL did not create; their \
                           policies control access";
            self.notify("warning", message.to_owned());
        }
    }

    /// The tables of `ALL TABLES IN SCHEMA`.
    fn list_tables(&mut self, schemas: &[ObjectKey]) -> Vec<ObjectKey> {
        let schemas: BTreeSet<_> = schemas.iter().map(|(_, schema)| schema.as_str()).collect();
        if schemas.contains("public") {
            self.warn_of_native_collections();
        }
        self.model.tables.keys().filter(|key| schemas.contains(key.0.as_str())).cloned().collect()
    }

    fn change_schema_usage(
        &mut self,
        schemas: &[ObjectKey],
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        self.spend(schemas.len() * change.roles.len())?;
        for (_, schema) in schemas.iter().filter(|_| change.includes("usage")) {
            let roles =
                change.roles.iter().filter(|it| *it != "service_role" || schema != "public");
            change
                .apply(&mut self.model.schema_usage, roles.map(|it| (schema.clone(), it.clone())));
            let names_service = change.roles.iter().any(|role| role == "service_role");
            if schema == "public" && names_service && self.model.postgres_rules {
                self.model.is_public_revoked_from_service = !change.is_granted;
            }
            if schema == "public" && !change.is_granted {
                self.warn_of_native_collections();
            }
        }
        self.is_stale = true;
        Ok(())
    }

    /// Records what `service_role` loses or regains on the future sequences of `schema`.
    fn change_service_sequence_defaults(&mut self, schema: &str, change: &PrivilegeChange) {
        if !self.model.postgres_rules {
            return;
        }
        for privilege in change.list_service_privileges(&SEQUENCE_PRIVILEGES) {
            let entry = (schema.to_owned(), "service_role".to_owned(), privilege);
            if schema != "public" {
                change.apply(&mut self.model.sequence_defaults, [entry.clone()]);
            }
            if change.is_granted {
                self.model.revoked_sequence_defaults.remove(&entry);
            } else {
                self.model.revoked_sequence_defaults.insert(entry);
            }
        }
    }

    pub(super) fn alter_default_privileges(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let mut schemas = vec![String::new()];
        let mut applies = true;
        while let Some(option) = cursor.eat_any(&["for role", "for user", "in schema"]) {
            if option == "in schema" {
                schemas = cursor.read_list(StatementCursor::read_name)?;
                schemas.iter().try_for_each(|schema| self.require_known_schema(schema))?;
            } else {
                // No other role creates objects.
                let creators = read_roles(cursor)?;
                applies = creators.iter().any(|role| role == "postgres");
                for role in creators.iter().filter(|role| !is_internal_role(role)) {
                    let message = format!(
                        "default privileges FOR ROLE {role} have no effect; only postgres creates \
                         objects"
                    );
                    self.notify("warning", message);
                }
            }
        }
        let verb = cursor.eat_any(&["grant", "revoke"]);
        let verb = verb.ok_or_else(|| cursor.reject("GRANT or REVOKE"))?;
        let mut change = PrivilegeChange::read(cursor, verb == "grant")?;
        change.refuse_columns()?;
        let kind = cursor.eat_any(&["tables", "functions", "routines", "sequences", "types"]);
        let kind = kind.ok_or_else(|| cursor.refuse_next("Grant on each object."))?;
        change.read_grantees(cursor, self)?;
        if verb == "revoke"
            && change.roles.iter().any(|role| role == "service_role")
            && !self.model.postgres_rules
        {
            self.warn_of_service_role();
        }
        schemas.retain(|schema| applies && is_app_schema(schema));
        if kind == "types" {
            return schemas.iter().try_for_each(|it| self.change_type_defaults(it, &change));
        }
        if !schemas.is_empty() {
            self.warn_of_omitted_roles(&change);
        }
        if !self.stores_all_grantees() {
            let others = change.roles.extract_if(.., |role| !API_ROLES.contains(&role.as_str()));
            for role in others.filter(|_| verb == "grant").collect::<Vec<_>>() {
                let message = format!(
                    "default privileges for {role} have no effect without aerodb.postgres_rules \
                     and feature level 10; grant each object"
                );
                self.notify("warning", message);
            }
        }
        let grants = match kind {
            "tables" => change.list_table_grants(),
            "functions" | "routines" if change.includes("execute") => {
                change.roles.iter().map(|role| (role.clone(), "execute")).collect()
            }
            "sequences" => {
                self.warn_of_unenforced(&change);
                change.list_sequence_grants()
            }
            _ => Vec::new(),
        };
        self.spend(schemas.len() * grants.len())?;
        for schema in &schemas {
            let entries = grants.iter().map(|(role, it)| (schema.clone(), role.clone(), *it));
            if kind == "sequences" {
                change.apply(&mut self.model.sequence_defaults, entries);
                self.change_service_sequence_defaults(schema, &change);
                continue;
            }
            change.apply(&mut self.model.default_privileges, entries);
            if kind == "tables" && schema == "public" && self.model.postgres_rules {
                let revoked = &mut self.model.default_service_revocations;
                change_revocations(
                    revoked,
                    &change.list_service_privileges(&ROW_OPERATIONS),
                    change.is_granted,
                );
            }
            if kind == "tables" {
                let grants = change.list_service_grants(schema).into_iter();
                let entries = grants.map(|(role, it)| (schema.clone(), role, it));
                change.apply(&mut self.model.default_privileges, entries);
            }
        }
        Ok(())
    }
}

pub(super) fn read_roles(cursor: &mut StatementCursor<'_>) -> SqlResult<Vec<String>> {
    let roles = cursor.read_list(|cursor| {
        match cursor.eat_any(&["current_user", "current_role", "session_user"]) {
            Some(_) => Ok("postgres".to_owned()),
            None => cursor.read_name(),
        }
    })?;
    if roles.len() > ROLES_MAX { Err(exceed("roles_max", ROLES_MAX)) } else { Ok(roles) }
}
