//! Lists the tables of a PostgreSQL database that is being migrated (the *source*), with their
//! storage layout, references and grants.
//!
//! A table whose `CREATE TABLE` AeroDB cannot apply is included with `text` columns, so that its
//! rows can still be copied.
//!
//! `lenient` is the reader that has applied the source's statements and recorded the skipped ones.
//! Its *model* holds the definitions that it accepted. An *origin* is the index of a statement, and
//! a *place* is its file and line.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_sql::FullName;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::skipped::list_created;
use super::source::{CLIENT_ROLES, SourceDatabase};
use crate::model::grants::GrantObject;
use crate::model::plan::{NoteKind, NoteSubject, PlanNote};
use crate::model::roles::is_server_role;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::model::{
    ColumnType, DefinitionModel, ElementType, ModelColumn, ModelTable, TableDeclaration, is_key,
};
use crate::planning::lenient::{ObjectKind, StatementSubject, list_column_names};
use crate::syntax::targets::attached_partition;
use crate::translation::columns::{describe_type, find_kind, list_row_kinds};
use crate::translation::layout::TableLayout;
use crate::translation::references::{REFERRERS_MAX, list_distinct_keys, report_too_many};
use crate::translation::sql::type_text;

/// A table of a source, as its rows are stored before any SQL is installed.
pub type SourceTable = Arc<TableLayout>;

/// Builds a placeholder table with `text` columns. It has row-level security and no policies, so
/// clients cannot access it.
fn declare_columns(names: &[String]) -> ModelTable {
    let columns = names.iter().map(|name| ModelColumn::of_type(name, "text")).collect();
    TableDeclaration { columns, has_row_security: true, ..TableDeclaration::default() }.into()
}

/// Reads a type that the reader has replaced with `text`.
fn read_unsupported_type(written: &str) -> Option<ColumnType> {
    let mut parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(written).ok()?;
    let name = type_text(&parser.parse_data_type().ok()?);
    let element = ElementType::BuiltIn(name.trim_end_matches("[]").to_owned());
    Some(ColumnType { element, is_array: name.ends_with("[]") })
}

/// Translates the table's foreign keys into collection references where possible. `referrers`
/// counts the references to each table, which are limited to `REFERRERS_MAX`.
fn add_references(
    model: &DefinitionModel,
    layout: &mut TableLayout,
    referrers: &mut BTreeMap<FullName, usize>,
) {
    let table = layout.declaration.clone();
    for key in list_distinct_keys(model, &table) {
        let count = referrers.entry(key.table.clone()).or_default();
        if *count >= REFERRERS_MAX {
            layout.key_notes.push(report_too_many(key).at(&layout.place));
        } else if layout.add_reference(model, key) {
            *count += 1;
            if key.on_delete == "set default" {
                let FullName { schema, name } = &key.table;
                let text = format!(
                    "a delete in {schema}.{name} is rejected instead of setting the default"
                );
                let note = PlanNote::new(
                    NoteKind::Differs,
                    NoteSubject::ForeignKey(key.name.clone()),
                    text,
                );
                let advice = "choose `set_null` or `cascade` in the collection's references";
                layout.key_notes.push(note.at(&layout.place).advise(advice));
            }
        }
    }
}

impl SourceDatabase {
    /// The table with this schema and name.
    pub fn find_table(&self, key: &FullName) -> Option<&SourceTable> {
        self.tables.iter().find(|table| table.key == *key)
    }

    /// The tables that become collections.
    pub fn list_app_tables(&self) -> impl Iterator<Item = &SourceTable> {
        self.tables.iter().filter(|table| !table.collection.is_empty())
    }

    /// Whether an explicit `GRANT` (if `is_granted`) or `REVOKE` (otherwise) covers this privilege.
    pub(super) fn is_stated(
        &self,
        key: &FullName,
        role: &str,
        operation: &str,
        is_granted: bool,
    ) -> bool {
        let mut scopes = self.privileges.iter().filter(|scope| scope.is_granted == is_granted);
        scopes.any(|scope| scope.covers(key, role, operation))
    }

    /// Whether Supabase's implicit default grants would expose all rows of this table, because it
    /// is in `public` and has no row-level security.
    pub(super) fn assumes_grants(&self, key: &FullName, table: &ModelTable) -> bool {
        !self.settings.has_all_grants && key.schema == "public" && !table.has_row_security
    }

    /// Returns a copy of the reader's model, with the unsupported tables and column types added.
    fn complete_model(&self) -> DefinitionModel {
        let accepted = &self.lenient.reader.model;
        let mut model = accepted.clone();
        for (key, table) in model.objects.tables_mut() {
            table.origin =
                Some(self.lenient.find_origin(&StatementSubject::new(ObjectKind::Table, key, "")));
            let integer_key = accepted.find_integer_id(table).map(|column| column.name.clone());
            for column in &mut table.columns {
                // Ignore the option `aerodb.stored_as`, so that the column gets its default layout.
                column.stored_form = None;
                let type_name = describe_type(&column.column_type);
                if integer_key.as_ref() == Some(&column.name) {
                    // Keep the type as an unresolved name, so that a domain over an integer does
                    // not count as one. Such a key is migrated as string IDs, which a repeated
                    // migration must keep.
                    column.column_type.element = ElementType::BuiltIn(type_name);
                } else if matches!(type_name.as_str(), "text" | "text[]")
                    && let Some(written) =
                        self.lenient.replaced_types.get(&(key.clone(), column.name.clone()))
                    && let Some(written) = read_unsupported_type(written)
                {
                    // Restore the unsupported type that the reader has replaced with `text`.
                    column.column_type = written;
                }
            }
        }
        // Add a placeholder for each table whose `CREATE TABLE` was skipped.
        for part in list_created(&self.lenient, ObjectKind::Table) {
            let key = &part.subject.key;
            if !model.has_relation(key)
                && let Some(names) = list_column_names(&part.text)
            {
                let mut table = declare_columns(&names);
                table.origin = Some(part.origin);
                table.collection = model.choose_collection(key);
                model.objects.tables_mut().insert(key.clone(), table);
            }
        }
        model
    }

    /// The tables of Supabase that the source defines, or on which it has policies or triggers.
    fn list_service_tables(&self) -> BTreeMap<FullName, ModelTable> {
        let model = &self.lenient.reader.model;
        let defined =
            self.service_tables.iter().map(|(key, names)| (key.clone(), declare_columns(names)));
        let mut tables: BTreeMap<_, _> = defined.collect();
        let files = FullName::new("storage", "objects");
        let has_file_triggers = self.triggers.iter().any(|it| it.table == files);
        for (key, policies) in model.service_policies.iter().chain([(&files, &model.file_policies)])
        {
            if !policies.is_empty() || (*key == files && has_file_triggers) {
                let table = tables.entry(key.clone()).or_insert_with(|| declare_columns(&[]));
                table.policies.clone_from(policies);
            }
        }
        tables
    }

    /// Lays out the app's tables, followed by those of Supabase's services.
    pub(super) fn list_tables(&self) -> Vec<SourceTable> {
        let mut model = self.complete_model();
        let declared = model.tables().to_vec().into_iter().chain(self.list_service_tables());
        // The rows of a partition are stored in its parent table.
        for (partition, _) in self.statements.iter().filter_map(|it| attached_partition(&it.text)) {
            model.objects.tables_mut().remove(&partition);
        }
        let row_kinds = list_row_kinds(&model);
        let mut referrers = BTreeMap::new();
        let mut tables = Vec::new();
        for (key, mut table) in declared {
            // Until now, the `place` of a policy is the index of its statement.
            for policy in &mut table.policies {
                policy.place =
                    policy.place.parse().map_or("", |origin| self.find_place(origin)).to_owned();
            }
            let mut layout = TableLayout::new(&model, &key, table.clone());
            layout.place = table.origin.map_or("", |origin| self.find_place(origin)).to_owned();
            // Describe the fields of each composite column, so that its values are converted field
            // by field instead of being copied as opaque JSON.
            for (column, field) in table.columns.iter().zip(&mut layout.fields) {
                if field.name != "id" && model.is_composite(&column.column_type) {
                    field.kind = find_kind(&model, &column.column_type, &row_kinds);
                }
            }
            if model.tables().contains_key(&key) {
                add_references(&model, &mut layout, &mut referrers);
            }
            self.add_grants(&mut layout);
            tables.push(Arc::new(layout));
        }
        tables
    }

    /// Copies the table's privileges to `layout.access`. If Supabase's default grants would expose
    /// all of its rows, only explicit grants are copied.
    fn add_grants(&self, layout: &mut TableLayout) {
        let TableLayout { key, access, .. } = layout;
        access.assumes_membership = true;
        let has_defaults = !self.settings.has_all_grants && !self.settings.has_no_default_grants;
        // Unlike the method of the same name, this flag is independent of row-level security.
        access.assumes_grants =
            is_key(key, "storage", "objects") || (key.schema == "public" && has_defaults);
        let Some(table) = self.lenient.reader.model.tables().get(&*key) else { return };
        let is_granted = |role: &str, operation: &str| self.is_stated(key, role, operation, true);
        let is_revoked = |role: &str, operation: &str| self.is_stated(key, role, operation, false);

        // Record the missing privileges: all that a built-in client role lacks, and those that were
        // explicitly revoked from a role that a policy names.
        let named = table.policies.iter().flat_map(|policy| &policy.roles).map(String::as_str);
        let roles: BTreeSet<_> =
            named.filter(|role| *role != "public").chain(CLIENT_ROLES).collect();
        for role in roles {
            for operation in ROW_OPERATIONS {
                if !table.grants.has(GrantObject::Itself, role, operation)
                    && (CLIENT_ROLES.contains(&role) || is_revoked(role, operation))
                {
                    access.revoke(role, operation);
                }
            }
        }
        // Record the granted privileges.
        for (role, operation) in
            table.grants.list(GrantObject::Itself).filter(|(role, _)| !is_server_role(role))
        {
            if !self.assumes_grants(key, table) || is_granted(role, operation) {
                access.grant(role, operation);
            }
        }
        for (role, operation, column) in table.grants.list_columns() {
            if !is_server_role(role) {
                access.grant_column(role, operation, column);
            }
        }
    }
}
