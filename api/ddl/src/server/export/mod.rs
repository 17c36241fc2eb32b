//! Writes the stored definitions as SQL that PostgreSQL accepts: all of them for a dump, or the
//! difference between two catalogs for a migration.
//!
//! Project files can be in any order, and stand in for rules and disabled triggers. So the model is
//! instead divided into [`objects`], each with its own statements, in the [`order`] of their
//! dependencies.

mod column_diff;
mod diff;
mod dump;
mod extensions;
mod objects;
mod order;
mod platform;
mod privileges;
mod relationships;
mod routines;

use aerodb_sql::SqlResult;

pub use diff::{SchemaDiff, diff_catalogs};
pub use dump::{DumpPlan, DumpedSequence, DumpedTable, NativeRestriction, plan_dump};
pub use platform::render_attempt;
pub use relationships::{TableRelationship, list_relationships};

use super::model::DefinitionModel;
use super::{StoredCatalog, load, run_guarded};

fn load_model(stored: &StoredCatalog) -> SqlResult<DefinitionModel> {
    run_guarded(|| load::load_stored(stored)).map_err(|failure| failure.error)
}

fn join_statements<'s>(statements: impl IntoIterator<Item = &'s String>) -> String {
    let end = |statement: &'s String| {
        let ends_in_comment = statement.lines().last().is_some_and(|line| line.contains("--"));
        [statement.as_str(), if ends_in_comment { "\n;\n" } else { ";\n" }]
    };
    statements.into_iter().flat_map(end).collect()
}
