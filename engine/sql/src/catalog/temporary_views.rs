//! Temporary views. A session keeps each as a temporary table without rows, so views share the
//! names, limits, rollback and transport of those tables.
//!
//! Such a view grants nothing. Its query is bound like a subquery of the statement that names it,
//! with the same privileges and policies, and only the role that has created it can use it.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use super::temporary_definitions::is_temporary_schema;
use super::view::find_program;
use super::{SqlTable, SqlView, TableDefinition, ViewDefinition};
use crate::base::SqlResult;
use crate::syntax::commands::definitions::SqlStatement;
use crate::syntax::commands::table_commands::RelationKind;
use crate::syntax::keywords::CheckOption;

/// What a temporary view has besides its columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TemporaryView {
    /// The query, in which each `*` is expanded. Only names in `public` and `pg_catalog` can lack
    /// their schema, so no later temporary relation or search path changes its meaning.
    pub query: String,
    /// What it requires of written rows.
    pub check_option: CheckOption,
}

impl TemporaryView {
    /// Declares the view with the name and columns of `table`. Its only grantee is `owner`.
    pub fn declare(&self, table: &TableDefinition, owner: &str) -> ViewDefinition {
        ViewDefinition {
            schema: table.schema.clone(),
            name: table.name.clone(),
            columns: table.columns.iter().map(|column| column.name.clone()).collect(),
            is_invoker: true,
            grantees: BTreeSet::from([owner.to_owned()]),
            writers: Default::default(),
            has_check_option: self.check_option != CheckOption::Absent,
            is_check_local: self.check_option == CheckOption::Local,
        }
    }

    /// Builds the table that stands for the view.
    pub(crate) fn compile(&self, definition: TableDefinition, owner: &str) -> SqlResult<SqlTable> {
        let columns = SqlTable::new_temporary(definition.clone())?;
        let view = SqlView {
            definition: self.declare(&definition, owner),
            row_type: columns.row_type.clone(),
            origins: vec![None; columns.width()],
            table: Arc::new(columns),
            query: Arc::new(SqlStatement::parse(&self.query)?),
            names: OnceLock::new(),
        };
        let mut table = SqlTable::new_temporary(definition)?;
        table.row_type = view.row_type.clone();
        table.view = Some(Arc::new(view));
        Ok(table)
    }
}

impl SqlTable {
    pub(crate) fn kind(&self) -> RelationKind {
        if self.view.is_some() { RelationKind::View } else { RelationKind::Table }
    }

    /// Whether this is a temporary view whose query names the temporary relation `other`.
    pub(crate) fn depends_on(&self, other: &Self) -> bool {
        let Some(Ok(program)) = self.view.as_ref().map(|view| find_program(&view.query)) else {
            return false;
        };
        program.summary.relations.iter().any(|name| {
            name.name == other.definition.name
                && name.schema.as_deref().is_some_and(is_temporary_schema)
        })
    }
}

/// Returns the temporary `relations` that pass `is_root`, followed by those that they depend on,
/// directly or through other views.
pub(crate) fn list_with_dependencies(
    relations: Vec<Arc<SqlTable>>,
    is_root: impl Fn(&SqlTable) -> bool,
) -> Vec<Arc<SqlTable>> {
    list_linked(relations, is_root, SqlTable::depends_on)
}

/// Like [`list_with_dependencies`], but adds the views that depend on the roots.
pub(crate) fn list_with_dependents(
    relations: Vec<Arc<SqlTable>>,
    is_root: impl Fn(&SqlTable) -> bool,
) -> Vec<Arc<SqlTable>> {
    list_linked(relations, is_root, |listed, other| other.depends_on(listed))
}

fn list_linked(
    mut others: Vec<Arc<SqlTable>>,
    is_root: impl Fn(&SqlTable) -> bool,
    is_linked: impl Fn(&SqlTable, &SqlTable) -> bool,
) -> Vec<Arc<SqlTable>> {
    let mut listed: Vec<_> = others.extract_if(.., |it| is_root(it)).collect();
    let mut visited = 0;
    while let Some(relation) = listed.get(visited).cloned() {
        listed.extend(others.extract_if(.., |other| is_linked(&relation, other)));
        visited += 1;
    }
    listed
}
