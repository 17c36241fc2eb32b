//! Moves the entries of each table, such as the privileges on its sequences, from the shared record
//! to the table's own. That is the form of feature level 12.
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
        && view.collections().iter().any(|collection| is_unconverted(collection))
}

/// Plans one command for each table, because a command that locked several could deadlock with a
/// client's transaction. The last one also removes all their entries from the shared record.
pub(super) fn plan_steps(view: &StateView) -> Result<Vec<UpgradeStep>, Problem> {
    let EntryConversion { tables, definitions } =
        plan_entry_conversion(&stored::read_catalog(view))
            .map_err(|error| convert_error(&error))?;
    let steps = tables.into_iter().map(|(collection, table)| {
        let change = ChangeSqlTable { collection, table: Some(table), requires_empty: false };
        let records = ChangeSql { tables: vec![change], ..ChangeSql::default() };
        let command = UpgradeCommand { records, ..UpgradeCommand::default() };
        UpgradeStep { command, fallbacks: Vec::new() }
    });
    let mut steps: Vec<_> = steps.collect();
    if let Some(last) = steps.last_mut() {
        last.command.records.definitions = Some(definitions);
    }
    Ok(steps)
}
