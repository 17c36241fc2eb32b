//! Views: named queries that are bound wherever a statement names them.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use crate::base::{FullName, SqlResult, sqlstate};
use crate::catalog::names::BoundNames;
use crate::catalog::{SqlCatalog, SqlTable};
use crate::syntax::commands::definitions::{SqlStatement, TopLevelSyntax};
use crate::syntax::program::ProgramSyntax;
use crate::value::RowType;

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
    /// The objects that `query` names, or `None` if they cannot be resolved. It is computed on
    /// first use, to decide whether a later version of the catalog can reuse this view.
    pub(crate) names: OnceLock<Option<BoundNames>>,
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
    /// All views.
    pub fn views(&self) -> impl Iterator<Item = &Arc<SqlView>> {
        self.views.values()
    }

    /// The view with this name.
    pub fn view(&self, schema: &str, name: &str) -> Option<&Arc<SqlView>> {
        self.views.get(&FullName::new(schema, name))
    }
}
