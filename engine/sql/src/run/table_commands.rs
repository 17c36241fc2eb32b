//! Runs `TRUNCATE`, and the statements that create, extend, index and drop temporary relations.
//!
//! These statements run inside functions, which cannot change the catalog. A temporary table is
//! changed by removing it from the session and creating it again with a new definition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::QueryContext;
use super::program::dynamic::{PARSE_UNITS, PARSE_UNITS_PER_BYTE};
use crate::base::quoting::quote_ident;
use crate::base::{SqlResult, sqlstate};
use crate::catalog::names::quote_key;
use crate::catalog::temporary_definitions::{add_key, name_key};
use crate::catalog::temporary_views::list_with_dependents;
use crate::catalog::{SearchPath, SqlTable, TableDefinition, TriggerAction};
use crate::plan::host::FieldUse;
use crate::run::SqlSession;
use crate::run::temporary_tables::listing::derive_temporary_oid;
use crate::run::temporary_tables::serials::{SerialColumn, SerialCounters};
use crate::run::temporary_tables::{SerialColumns, TableProperties};
use crate::syntax::commands::table_commands::*;
use crate::syntax::keywords::ColumnSource;
use crate::syntax::tree::QualifiedName;
use crate::value::{ObjectClass, SqlValue};

/// The memory that is counted for each column, index and byte of an expression in a definition.
pub(super) const DEFINITION_PART_BYTES: usize = 128;
/// The fixed cost of resolving the name of a temporary table.
const TABLE_LOOKUP_UNITS: usize = 16;

fn quote_table(table: &SqlTable) -> String {
    quote_key(&table.full_name())
}

pub(super) fn require_kind(relation: &SqlTable, kind: RelationKind) -> SqlResult<()> {
    if relation.kind() != kind {
        let name = &relation.definition.name;
        bail!(sqlstate::WRONG_OBJECT_TYPE, "\"{name}\" is not a {}", kind.name());
    }
    Ok(())
}

/// Creates a counter, starting at 0, for each `serial` column that `syntax` declares.
fn create_serials(
    table: &SqlTable,
    syntax: &TemporaryTableSyntax,
    counters: &mut SerialCounters,
) -> SqlResult<SerialColumns> {
    let mut serials = SerialColumns::new();
    for element in &syntax.elements {
        if let TableElement::Column(column) = element
            && let Some(kind) = column.serial
            && let Some(at) = table.row_type.find(&column.name)
        {
            serials.insert(at, SerialColumn { kind, counter_id: counters.create() });
        }
    }
    if serials.keys().any(|at| !table.field_types[*at].is_integer()) {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "an identity column must have an integer type");
    }
    Ok(serials)
}

impl SqlSession<'_> {
    /// Runs `command`, and returns its row count. Returns `None` if it would change a permanent
    /// table in a way that needs a migration.
    pub(super) fn run_table_command(
        &mut self,
        context: &QueryContext<'_>,
        command: &TableCommand,
    ) -> SqlResult<Option<u64>> {
        // It must follow the definitions that are still to run.
        if !self.postponed.is_empty() {
            return Ok(None);
        }
        self.allow_large_tables();
        match command {
            TableCommand::Create(syntax) => {
                return self.create_temporary(context, syntax).map(Some);
            }
            TableCommand::CreateView(syntax) => {
                self.create_temporary_view(syntax, context.path).map_err(|mut error| {
                    // The position refers to the view's query and not to the block.
                    error.position = None;
                    error
                })?;
            }
            TableCommand::Drop(syntax) => {
                let is_dropped = self.drop_temporary(syntax, context.path)?;
                return Ok(is_dropped.then_some(0));
            }
            TableCommand::Truncate(syntax) => {
                let is_truncated = self.truncate(context, syntax)?;
                return Ok(is_truncated.then_some(0));
            }
            TableCommand::Extend { table, added } => {
                let Some(table) = self.find_temporary_table(table, context.path)? else {
                    return Ok(None);
                };
                self.extend_temporary(&table, added, context.path)?;
            }
            TableCommand::Index { table, key, options } => {
                let Some(table) = self.find_temporary_table(table, context.path)? else {
                    return Ok(None);
                };
                let mut definition = table.definition.clone();
                let key = name_key(&definition, key, "idx");
                add_key(&mut definition, &key)?;
                // `IF NOT EXISTS` has found the index.
                if definition == table.definition {
                    return Ok(Some(0));
                }
                let indexed = self.compile_temporary(definition)?;
                let rows = self.temporary.copy_rows(&table, &mut self.meter)?;
                let mut properties = self.remove_temporary(&table)?;
                if let Some(name) = &key.name {
                    properties
                        .standalone_indexes
                        .entry(name.clone())
                        .or_insert_with(|| options.clone());
                }
                self.temporary.create(indexed, rows, properties, &mut self.meter)?;
            }
        }
        Ok(Some(0))
    }

    /// Returns false, without dropping anything, if `syntax` names a permanent relation.
    fn drop_temporary(&mut self, syntax: &DropSyntax, path: SearchPath<'_>) -> SqlResult<bool> {
        let kind = syntax.kind.name();
        let mut named = BTreeSet::new();
        for name in &syntax.relations {
            if let Some(relation) = self.find_temporary(name, path)? {
                require_kind(&relation, syntax.kind)?;
                self.authorize_temporary_owner(&relation)?;
                named.insert(&name.name);
            } else if self.catalog.has_relation(name, path) {
                return Ok(false);
            } else if !syntax.is_optional {
                bail!(sqlstate::UNDEFINED_TABLE, "{kind} \"{name}\" does not exist");
            }
        }
        let dropped =
            list_with_dependents(self.temporary.list(), |it| named.contains(&it.definition.name));
        let (roots, dependents) = dropped.split_at(named.len());
        if let Some(view) = dependents.first()
            && let Some(root) = roots.iter().find(|root| view.depends_on(root))
            && !syntax.cascades
        {
            let name = &root.definition.name;
            let mut error = error!(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                "cannot drop {kind} {name} because other objects depend on it"
            );
            error.detail = Some(format!("view {} depends on {kind} {name}", view.definition.name));
            error.hint = Some("Use DROP ... CASCADE to drop the dependent objects too.".to_owned());
            return Err(error);
        }
        for relation in &dropped {
            self.temporary.remove(relation)?;
        }
        Ok(true)
    }

    /// Like [`Self::find_temporary`], but fails for a view.
    fn find_temporary_table(
        &mut self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> SqlResult<Option<Arc<SqlTable>>> {
        let found = self.find_temporary(name, path)?;
        if let Some(relation) = &found {
            require_kind(relation, RelationKind::Table)?;
        }
        Ok(found)
    }

    pub(super) fn find_temporary(
        &mut self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> SqlResult<Option<Arc<SqlTable>>> {
        let tables = self.temporary.list();
        self.meter.spend(TABLE_LOOKUP_UNITS + tables.len())?;
        Ok(self.catalog.find_temporary(&tables, name, path).cloned())
    }

    pub(super) fn remove_temporary(&mut self, table: &SqlTable) -> SqlResult<TableProperties> {
        self.authorize_temporary_owner(table)?;
        self.temporary.remove(table)
    }

    /// The `regclass` of the temporary table that `name` refers to. This builds no system catalog.
    pub(crate) fn identify_temporary(&self, name: &str, path: SearchPath<'_>) -> Option<SqlValue> {
        let tables = self.temporary.list();
        if tables.is_empty() {
            return None;
        }
        let table =
            self.catalog.find_temporary(&tables, &QualifiedName::parse(name).ok()?, path)?;
        let name = &table.definition.name;
        let oid = derive_temporary_oid(table);
        Some(SqlValue::object_name(ObjectClass::Relation, oid, quote_ident(name)))
    }

    /// Compiles `definition`, and charges work units and memory in proportion to its size.
    fn compile_temporary(&mut self, definition: TableDefinition) -> SqlResult<Arc<SqlTable>> {
        let width = definition.columns.len();
        let sources = definition.columns.iter().filter_map(|column| match &column.source {
            ColumnSource::Default(source) | ColumnSource::Generated(source) => Some(source),
            _ => None,
        });
        let mut parts = (1 + width) * (1 + definition.indexes.len());
        for source in sources.chain(definition.checks.iter().map(|(_, check)| check)) {
            self.meter.spend(PARSE_UNITS)?;
            parts += width + source.len();
        }
        self.meter.spend(parts * PARSE_UNITS_PER_BYTE)?;
        self.meter.hold_for_call(parts * DEFINITION_PART_BYTES)?;
        SqlTable::new_temporary(definition).map(Arc::new)
    }

    /// A login role needs `SELECT` for `LIKE`, because defaults and checks can contain secrets.
    fn authorize_copied_tables(
        &mut self,
        syntax: &TemporaryTableSyntax,
        path: SearchPath<'_>,
    ) -> SqlResult<()> {
        for element in &syntax.elements {
            if let TableElement::Like { model, .. } = element
                && self.is_confined()
                && self.find_temporary(model, path)?.is_none()
                && self.catalog.find_view(model, path).is_none()
                && let Ok(table) = self.catalog.find_table(model, path)
            {
                let fields = table.column_fields.clone();
                self.host.authorize_fields(&[FieldUse {
                    table: table.clone(),
                    write: None,
                    fields,
                }])?;
            }
        }
        Ok(())
    }

    /// Runs `CREATE TEMPORARY TABLE`, and returns the number of rows that `AS query` has inserted.
    fn create_temporary(
        &mut self,
        context: &QueryContext<'_>,
        syntax: &TemporaryTableSyntax,
    ) -> SqlResult<u64> {
        let name = QualifiedName { schema: None, name: syntax.name.clone() };
        let report_duplicate =
            || error!(sqlstate::DUPLICATE_TABLE, "relation \"{name}\" already exists");
        if self.find_temporary(&name, None)?.is_some() {
            if syntax.is_optional {
                return Ok(0);
            }
            return Err(report_duplicate());
        }
        self.refuse_other_authors("create a temporary table")?;
        self.authorize_copied_tables(syntax, context.path)?;
        let result = syntax.query.map(|id| self.run_query(context, id, usize::MAX)).transpose()?;
        let (selected, rows) = result.map(|(result, ..)| (result.row_type, result.rows)).unzip();
        let definition = self.catalog.define_temporary(
            syntax,
            selected.as_deref(),
            &self.temporary.list(),
            context.path,
        )?;
        let table = self.compile_temporary(definition)?;
        let properties = TableProperties {
            serials: create_serials(&table, syntax, &mut self.temporary.counters)?,
            standalone_indexes: BTreeMap::new(),
            on_commit: syntax.on_commit,
            owner: self.current_role().to_owned(),
            grantees: BTreeMap::new(),
            view: None,
        };
        // A function in the query can have taken the name.
        if self.find_temporary(&name, None)?.is_some() {
            return Err(report_duplicate());
        }
        let rows = rows.unwrap_or_default();
        let row_count = rows.len() as u64;
        self.temporary.create(table, rows, properties, &mut self.meter).map(|()| row_count)
    }

    /// Replaces `table` by one with further columns and constraints, and inserts its rows again.
    fn extend_temporary(
        &mut self,
        table: &SqlTable,
        added: &[TemporaryTableSyntax],
        path: SearchPath<'_>,
    ) -> SqlResult<()> {
        let mut definition = table.definition.clone();
        self.catalog.extend_temporary(&mut definition, added, path)?;
        let extended = self.compile_temporary(definition)?;
        let rows = self.temporary.copy_rows(table, &mut self.meter)?;
        let mut properties = self.remove_temporary(table)?;
        // Existing columns keep their counters, so add only those of the new columns.
        for clause in added {
            let mut serials = create_serials(&extended, clause, &mut self.temporary.counters)?;
            properties.serials.append(&mut serials.split_off(&table.width()));
        }
        self.temporary.create(extended.clone(), Vec::new(), properties, &mut self.meter)?;
        rows.into_iter().try_for_each(|row| self.insert_temporary(&extended, row))
    }

    /// Empties tables without firing triggers. Returns false if the host cannot truncate one.
    fn truncate(&mut self, context: &QueryContext<'_>, syntax: &TruncateSyntax) -> SqlResult<bool> {
        if context.is_stable {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "TRUNCATE is not allowed in a non-volatile function"
            );
        }
        let mut tables = Vec::new();
        for name in &syntax.tables {
            if let Some(table) = self.find_temporary_table(name, context.path)? {
                let mut properties = self.remove_temporary(&table)?;
                if syntax.restarts {
                    for serial in properties.serials.values_mut() {
                        serial.counter_id = self.temporary.counters.create();
                    }
                }
                let emptied = self.compile_temporary(table.definition.clone())?;
                self.temporary.create(emptied, Vec::new(), properties, &mut self.meter)?;
            } else {
                tables.push(self.catalog.find_table(name, context.path)?.clone());
            }
        }
        if !self.add_referencing_tables(&mut tables, syntax)? {
            return Ok(false);
        }
        for table in &tables {
            self.write_count += 1;
            self.host.truncate(table, &mut self.meter)?;
        }
        Ok(true)
    }

    /// Checks each of `tables`, and appends the tables that `CASCADE` reaches through foreign keys.
    /// Returns false if the host cannot truncate one of them.
    fn add_referencing_tables(
        &mut self,
        tables: &mut Vec<Arc<SqlTable>>,
        syntax: &TruncateSyntax,
    ) -> SqlResult<bool> {
        let mut visited = 0;
        while let Some(table) = tables.get(visited).cloned() {
            let Some(referrers) = self.host.list_truncated_with(&table) else { return Ok(false) };
            self.check_truncation(&table, syntax)?;
            for referrer in referrers {
                if tables.iter().any(|it| it.definition.id == referrer.definition.id) {
                    continue;
                }
                if !syntax.cascades {
                    bail!(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        "cannot truncate a table that \"{}\" references: add CASCADE",
                        referrer.definition.name
                    );
                }
                tables.push(referrer);
            }
            visited += 1;
        }
        Ok(true)
    }

    /// Refuses a caller without the owner's rights, and what the host's truncation would skip.
    fn check_truncation(&mut self, table: &SqlTable, syntax: &TruncateSyntax) -> SqlResult<()> {
        let name = &table.definition.name;
        if !self.owns_table(table) {
            refuse!(
                format!("TRUNCATE of {name} with the caller's rights"),
                "Use DELETE, or a security definer function."
            );
        }
        for trigger in self.catalog.triggers(table) {
            // These triggers block writes, and the host would bypass them.
            let is_guard =
                matches!(trigger.action, TriggerAction::Materialized | TriggerAction::RefuseWrite);
            if is_guard || trigger.syntax.firing.has_truncate {
                refuse!(
                    format!("TRUNCATE of {name} with the trigger {}", trigger.name()),
                    "Use DELETE."
                );
            }
        }
        if !syntax.restarts {
            return Ok(());
        }
        // The host restarts no sequence, so `RESTART IDENTITY` needs a table without one.
        for column in &table.definition.columns {
            self.meter.spend(PARSE_UNITS)?;
            if self
                .catalog
                .find_serial_sequence((&quote_table(table), &column.name), None)?
                .is_some()
            {
                refuse!("RESTART IDENTITY in a function or a job", "Omit it, or use a migration.");
            }
        }
        Ok(())
    }
}
