//! Creates [temporary views](crate::catalog::temporary_views), and checks who can use them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::program::dynamic::{PARSE_UNITS, PARSE_UNITS_PER_BYTE};
use super::table_commands::{DEFINITION_PART_BYTES, require_kind};
use super::temporary_tables::{SerialColumns, TableProperties};
use super::{BIND_UNITS_PER_NODE, SqlSession};
use crate::base::{SqlResult, sqlstate};
use crate::bind::bind_query;
use crate::catalog::temporary_definitions::is_temporary_schema;
use crate::catalog::temporary_views::{TemporaryView, list_with_dependencies};
use crate::catalog::view::find_program;
use crate::catalog::{SearchPath, SqlTable, SqlView, TableDefinition};
use crate::syntax::commands::definitions::SqlStatement;
use crate::syntax::commands::table_commands::{
    RelationKind, TemporaryTableSyntax, TemporaryViewSyntax,
};
use crate::syntax::keywords::CommitAction;
use crate::syntax::tree::QualifiedName;

/// How often the query of a new view is parsed and bound.
const BINDINGS_PER_VIEW: usize = 3;

impl SqlSession<'_> {
    /// Fails unless the current role has created `view`. Unlike for a temporary table, the database
    /// owner is no exception: a `SECURITY DEFINER` function would run its caller's query.
    pub(super) fn authorize_temporary_view(&self, view: &SqlView) -> SqlResult<()> {
        self.refuse_other_authors("use a temporary view")?;
        if !view.definition.grantees.contains(self.current_role()) {
            let name = &view.definition.name;
            bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for view {name}");
        }
        Ok(())
    }

    /// Runs `CREATE [OR REPLACE] TEMPORARY VIEW`.
    pub(super) fn create_temporary_view(
        &mut self,
        syntax: &TemporaryViewSyntax,
        path: SearchPath<'_>,
    ) -> SqlResult<()> {
        self.refuse_other_authors("create a temporary view")?;
        if syntax.name.schema.as_deref().is_some_and(|schema| !is_temporary_schema(schema)) {
            bail!(
                sqlstate::INVALID_TABLE_DEFINITION,
                "cannot create temporary relation in non-temporary schema"
            );
        }
        let relations = self.temporary.list();
        let definition = self.define_view_columns(syntax, &relations, path)?;
        let view = TemporaryView {
            query: self.catalog.pin_temporary_query(&syntax.query, path, &relations)?,
            check_option: syntax.check_option,
        };
        let parts = definition.columns.len() + view.query.len();
        self.meter.hold_for_call(parts * DEFINITION_PART_BYTES)?;
        let owner = self.current_role().to_owned();
        let table = view.compile(definition, &owner)?;
        let dependencies = list_with_dependencies(relations, |it| table.depends_on(it));

        let name = QualifiedName { schema: None, name: syntax.name.name.clone() };
        if let Some(existing) = self.find_temporary(&name, None)? {
            if !syntax.replaces {
                bail!(sqlstate::DUPLICATE_TABLE, "relation \"{name}\" already exists");
            }
            check_replacement(&existing, &table, &dependencies)?;
            self.remove_temporary(&existing)?;
        }
        // `ON COMMIT DROP` cascades to the views of a table.
        let mut on_commit = CommitAction::PreserveRows;
        for dependency in &dependencies {
            if self.temporary.properties(dependency)?.on_commit == CommitAction::Drop {
                on_commit = CommitAction::Drop;
            }
        }
        let properties = TableProperties {
            serials: SerialColumns::new(),
            standalone_indexes: BTreeMap::new(),
            on_commit,
            owner,
            grantees: BTreeMap::new(),
            view: Some(view),
        };
        self.temporary.create(Arc::new(table), Vec::new(), properties, &mut self.meter)
    }

    /// Validates the query of a new view, and returns a table with its name and columns.
    fn define_view_columns(
        &mut self,
        syntax: &TemporaryViewSyntax,
        relations: &[Arc<SqlTable>],
        path: SearchPath<'_>,
    ) -> SqlResult<TableDefinition> {
        let parse_units = PARSE_UNITS + syntax.query.len() * PARSE_UNITS_PER_BYTE;
        self.meter.spend(BINDINGS_PER_VIEW * parse_units)?;
        let statement = SqlStatement::parse(&syntax.query)?;
        let program = find_program(&statement)?;
        // Statements are classified as read-only, and get their temporary functions, without a look
        // into their views.
        if self.catalog.can_statement_write(&statement) {
            refuse!("a view that calls a function that can write", "Use a function instead.");
        }
        let mut schemas = program.summary.calls.iter().filter_map(|call| call.schema.as_deref());
        if schemas.any(is_temporary_schema) {
            refuse!("a view that calls a temporary function", "Use a permanent function.");
        }
        let query_id = 0;
        let (bound, nodes) = bind_query(self.catalog, path, program, query_id, &[], relations);
        self.meter.spend(BINDINGS_PER_VIEW * nodes * BIND_UNITS_PER_NODE)?;
        let selected = bound?.row_type;
        if syntax.column_names.len() > selected.fields.len() {
            bail!(sqlstate::SYNTAX_ERROR, "CREATE VIEW specifies more column names than columns");
        }
        let names = TemporaryTableSyntax {
            name: syntax.name.name.clone(),
            column_names: syntax.column_names.clone(),
            ..TemporaryTableSyntax::default()
        };
        let definition = self.catalog.define_temporary(&names, Some(&selected), &[], path)?;
        let mut seen = BTreeSet::new();
        if let Some(column) = definition.columns.iter().find(|it| !seen.insert(it.name.clone())) {
            let name = &column.name;
            bail!(sqlstate::DUPLICATE_COLUMN, "column \"{name}\" specified more than once");
        }
        Ok(definition)
    }
}

/// Checks that `view`, which has these `dependencies`, can replace `existing`. As in PostgreSQL, it
/// can only add columns at the end.
fn check_replacement(
    existing: &Arc<SqlTable>,
    view: &SqlTable,
    dependencies: &[Arc<SqlTable>],
) -> SqlResult<()> {
    require_kind(existing, RelationKind::View)?;
    let name = &view.definition.name;
    if !view.row_type.fields.starts_with(&existing.row_type.fields) {
        bail!(
            sqlstate::INVALID_TABLE_DEFINITION,
            "cannot drop, rename or retype the columns of view {name}"
        );
    }
    if dependencies.iter().any(|it| Arc::ptr_eq(it, existing)) {
        bail!(sqlstate::INVALID_OBJECT_DEFINITION, "view \"{name}\" would read itself");
    }
    Ok(())
}
