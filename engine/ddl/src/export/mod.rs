//! Writes the stored definitions as SQL that PostgreSQL accepts: all of them for a dump, or the
//! difference between two catalogs for a migration.
//!
//! Project files can be in any order, and stand in for rules and disabled triggers. So the model is
//! instead divided into [`objects`], each with its own statements, in the [`order`] of their
//! dependencies.

mod advice;
mod column_diff;
pub(crate) mod comments;
mod declarations;
mod diff;
mod dump;
mod extensions;
mod login_code;
mod needs;
mod objects;
mod order;
pub(crate) mod partial_restore;
mod platform;
mod privileges;
mod queues;
mod relationships;
mod remainder;
mod routines;
mod stand_ins;

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::{MATERIALIZED_SCHEMA, SqlResult};

pub use advice::{NativePredicate, SchemaAdvisor, SchemaFinding, ViewExposure};
pub use declarations::{DeclaredTable, list_storage_policies};
pub use diff::{SchemaDiff, diff_catalogs};
pub use dump::{DumpPlan, DumpedSequence, DumpedTable, NativeRestriction, plan_dump};
pub use platform::render_attempt;
pub use relationships::{TableRelationship, list_relationships};
pub use remainder::describe_remainder;

use crate::commands::reader::DefinitionReader;
use crate::model::grants::is_inert;
use crate::model::{CopyOnWrite, DefinitionModel};
use crate::planning::load::load_stored;
use crate::planning::{StoredCatalog, run_guarded};
use crate::rendering::render_custom_defaults;

/// Wraps `script` so that the default privileges of custom roles in `stored` do not apply to the
/// objects that it creates. Its line numbers stay the same.
pub fn suspend_custom_defaults(stored: &StoredCatalog, script: &str) -> SqlResult<String> {
    let model = run_guarded(|| load_stored(stored)).map_err(|failure| failure.error)?;
    let mut statements = render_custom_defaults(&model, "revoke");
    // The script can end with a comment.
    statements.push(format!("{script}\n"));
    statements.extend(render_custom_defaults(&model, "grant"));
    Ok(statements.join("; "))
}

fn load_model(stored: &StoredCatalog) -> SqlResult<DefinitionModel> {
    let mut model = run_guarded(|| load_stored(stored)).map_err(|failure| failure.error)?;
    join_materialized_views(&mut model);
    // Exported SQL gives the access that roles have here. In PostgreSQL, `TRUNCATE` would bypass
    // their policies, and `MAINTAIN` needs version 17.
    model.edit_all_grants(|grants| {
        grants.remove_if(|grant| is_inert(grant.privilege));
    });
    model.roles.edit_all(|role| {
        role.grants.remove_if(|grant| is_inert(grant.privilege));
    });
    Ok(model)
}

/// The schema in which the names of the stored definitions are bound.
fn compile_schema(stored: &StoredCatalog) -> SqlResult<CopyOnWrite<SqlSchema>> {
    run_guarded(|| {
        let mut reader = DefinitionReader::new(load_stored(stored)?);
        Ok(reader.compile()?.clone())
    })
    .map_err(|failure| failure.error)
}

/// Gives the query of each materialized view the name of its table, and removes its guard. So a key
/// that is both a table and a view is a materialized view.
fn join_materialized_views(model: &mut DefinitionModel) {
    let keys: Vec<_> = model.tables().keys().cloned().collect();
    for key in keys {
        let Some(view) =
            model.find_query_view(&key).and_then(|it| model.objects.views_mut().remove(&it))
        else {
            continue;
        };
        let collection = model.name_collection(&key);
        model.triggers.remove(&collection);
        model.objects.views_mut().insert(key, view);
    }
    model.schemas.remove(MATERIALIZED_SCHEMA);
}

fn join_statements<'s>(statements: impl IntoIterator<Item = &'s String>) -> String {
    let end = |statement: &'s String| {
        let ends_in_comment = statement.lines().last().is_some_and(|line| line.contains("--"));
        [statement.as_str(), if ends_in_comment { "\n;\n" } else { ";\n" }]
    };
    statements.into_iter().flat_map(end).collect()
}
