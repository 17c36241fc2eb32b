//! Adds views to a catalog, which binds their queries to find their columns.

use std::sync::{Arc, OnceLock};

use crate::base::{FullName, SqlResult, contain_panics};
use crate::bind::describe_view;
use crate::catalog::view::{SqlView, ViewDefinition, find_program};
use crate::catalog::{ColumnDefinition, SqlCatalog, SqlTable, TableDefinition};
use crate::syntax::commands::definitions::SqlStatement;
use crate::syntax::keywords::ColumnSource;
use crate::value::SqlType;

/// The ID of the first view's synthetic table. It is high to avoid the IDs of stored tables.
const FIRST_TABLE_ID: u32 = 3 << 30;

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

    /// Like [`Self::add_view`], but reuses the bound view of the catalog `previous` if neither the
    /// view nor anything that it names has changed. `source` is the text of `query`.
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
}
