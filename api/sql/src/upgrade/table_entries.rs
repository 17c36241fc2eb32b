//! Moves the entries of each table, such as the privileges on its sequences, from the shared record
//! to the table's own, and gives functions, views, types and sequences their own records. That is
//! the form of feature level 12.
//!
//! Readers accept both forms, so the conversion can stop after any command.

use aerodb_api_http::error::Problem;
use aerodb_ddl::{EntryConversion, has_shared_entries, plan_entry_conversion};
use aerodb_engine::StateView;
use aerodb_proto::{ChangeSql, ChangeSqlTable, Collection, FEATURE_LEVEL_12};

use super::steps::{UpgradeCommand, UpgradeStep};
use crate::base::errors::convert_error;
use crate::catalog::stored;

/// Whether there are records to convert.
pub(super) fn is_due(view: &StateView) -> bool {
    let is_unconverted = |collection: &Collection| {
        collection.sql_table.as_ref().is_some_and(|it| has_shared_entries(&collection.name, it))
    };
    view.feature_level() >= FEATURE_LEVEL_12
        && (view.has_objects_in_shared_record()
            || view.collections().iter().any(|collection| is_unconverted(collection)))
}

/// Plans one command for each table, because a command that locked several could deadlock with a
/// client's transaction. The last command stores the other definitions, without the entries.
pub(super) fn plan_steps(view: &StateView) -> Result<Vec<UpgradeStep>, Problem> {
    let EntryConversion { tables, definitions } =
        plan_entry_conversion(&stored::read_catalog(view))
            .map_err(|error| convert_error(&error))?;
    let changes = tables.into_iter().map(|(collection, table)| {
        let change = ChangeSqlTable { collection, table: Some(table), requires_empty: false };
        ChangeSql { tables: vec![change], ..ChangeSql::default() }
    });
    let mut changes: Vec<_> = changes.collect();
    // One command finishes both conversions, so that a new leader sees what remains.
    let last = ChangeSql { definitions: Some(definitions), ..changes.pop().unwrap_or_default() };
    let steps = changes.into_iter().chain([last]).map(|records| UpgradeStep {
        command: UpgradeCommand { records, ..UpgradeCommand::default() },
        fallbacks: Vec::new(),
    });
    Ok(steps.collect())
}
