//! Views: named queries that are bound wherever a statement names them.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use crate::base::{FullName, SqlResult, contain_panics, sqlstate};
use crate::bind::describe_view;
use crate::catalog::names::BoundNames;
use crate::catalog::{ColumnDefinition, SqlCatalog, SqlTable, TableDefinition};
use crate::syntax::commands::definitions::{SqlStatement, TopLevelSyntax};
use crate::syntax::keywords::ColumnSource;
use crate::syntax::program::ProgramSyntax;
use crate::value::{RowType, SqlType};

/// The ID of the first view's synthetic table. It is high to avoid the IDs of stored tables.
const FIRST_TABLE_ID: u32 = 3 << 30;

/// The schema in which the query of each materialized view is stored, as an ordinary view.
pub const MATERIALIZED_SCHEMA: &str = "aerodb_materialized";

/// What the host declares about a view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ViewDefinition {
    /// The schema.
    pub schema: String,
    /// The name.
    pub name: String,
    /// Names that replace those of the query's first columns.
    pub columns: Vec<String>,
    /// Whether it reads tables with the caller's rights instead of the owner's.
    pub is_invoker: bool,
    /// The roles that can read it. `public` is every role.
    pub grantees: BTreeSet<String>,
    /// The roles that can insert, update and delete, in the order of [`crate::RowOperation`].
    pub writers: [BTreeSet<String>; 3],
    /// `WITH CHECK OPTION`: rows that are written through the view must be visible in it.
    pub has_check_option: bool,
    /// `LOCAL`: the check option does not cover the conditions of the views that it reads.
    pub is_check_local: bool,
}

/// A view in a catalog.
#[derive(Debug)]
pub struct SqlView {
    /// What the host declared.
    pub definition: ViewDefinition,
    /// The columns.
    pub row_type: Arc<RowType>,
    /// For each column that comes directly from a table, that table's ID and the column's name
    /// there.
    pub origins: Vec<Option<(u32, String)>>,
    /// A synthetic table with the same columns, to which `INSTEAD OF` triggers attach. The host
    /// does not store it.
    pub table: Arc<SqlTable>,
    pub(crate) query: Arc<SqlStatement>,
    /// What `query` names. It is resolved when a later catalog wants to share the view.
    names: OnceLock<Option<BoundNames>>,
}

/// The syntax tree of the query that defines a view.
pub(crate) fn find_program(query: &SqlStatement) -> SqlResult<&ProgramSyntax> {
    match &query.0 {
        TopLevelSyntax::Query(program) if !program.positional.is_empty() => {
            bail!(sqlstate::UNDEFINED_PARAMETER, "a view cannot have parameters")
        }
        TopLevelSyntax::Query(program) if !program.summary.has_writes => Ok(program),
        _ => bail!(
            sqlstate::SYNTAX_ERROR,
            "a view must be defined by a query that does not modify rows"
        ),
    }
}

impl SqlCatalog {
    /// Adds a view. Everything that `query` names must exist, so views cannot form a cycle.
    pub fn add_view(
        &mut self,
        definition: ViewDefinition,
        query: Arc<SqlStatement>,
    ) -> SqlResult<()> {
        let program = find_program(&query)?;
        // Views must not write, because statements are classified as read-only without looking into
        // their views.
        if self.can_statement_write(&query) {
            refuse!("a view that calls a function that can write", "Use a function instead.");
        }
        let (row_type, origins) = contain_panics(|| describe_view(self, program, &definition))?;
        let key = FullName::new(definition.schema.clone(), definition.name.clone());
        self.add_type(&key.schema, &key.name, SqlType::Row(row_type.clone()))?;
        let columns = row_type.fields.iter().map(|(name, column_type)| ColumnDefinition {
            name: name.clone(),
            column_type: column_type.clone(),
            is_not_null: false,
            source: ColumnSource::Plain,
        });
        let mut table = SqlTable::new(TableDefinition {
            id: FIRST_TABLE_ID + self.views.len() as u32,
            schema: key.schema.clone(),
            name: key.name.clone(),
            columns: columns.collect(),
            ..TableDefinition::default()
        })?;
        table.row_type = row_type.clone();
        let table = Arc::new(table);
        let view = SqlView { definition, row_type, origins, table, query, names: OnceLock::new() };
        self.views.insert(key, Arc::new(view));
        Ok(())
    }

    /// Like [`Self::add_view`], but takes the view of `previous` if nothing that it names has
    /// changed. `source` is the text of `query`.
    pub fn share_view(
        &mut self,
        definition: ViewDefinition,
        source: &str,
        query: Arc<SqlStatement>,
        previous: &Self,
    ) -> SqlResult<()> {
        let key = FullName::new(definition.schema.clone(), definition.name.clone());
        if let Some(view) = previous.views.get(&key)
            && view.definition == definition
            && Arc::ptr_eq(&view.query, &query)
            && view.table.definition.id == FIRST_TABLE_ID + self.views.len() as u32
            && let Some(names) = view.names.get_or_init(|| previous.bind_query_names(source).ok())
            && self.resolves_like(previous, names)
            && !self.can_statement_write(&query)
        {
            self.add_type(&key.schema, &key.name, SqlType::Row(view.row_type.clone()))?;
            self.views.insert(key, view.clone());
            return Ok(());
        }
        self.add_view(definition, query)
    }

    /// Whether `view`, whose query is `source`, may depend on `table`.
    pub fn may_view_read(&self, view: &SqlView, source: &str, table: &SqlTable) -> bool {
        let names = view.names.get_or_init(|| self.bind_query_names(source).ok());
        names.as_ref().is_none_or(|it| it.list_object_names().contains(&*table.definition.name))
    }

    /// All views.
    pub fn views(&self) -> impl Iterator<Item = &Arc<SqlView>> {
        self.views.values()
    }

    /// The view with this name.
    pub fn view(&self, schema: &str, name: &str) -> Option<&Arc<SqlView>> {
        self.views.get(&FullName::new(schema, name))
    }
}
