//! Runs the DDL steps of a transaction, such as `ALTER TABLE`, against its uncommitted catalog.

use std::collections::BTreeSet;

use aerodb_proto::catalog_change::Change;
use aerodb_proto::{ChangeCatalog, Effect};

use super::builds::{self, RowValidation};
use crate::catalog::Catalog;
use crate::decide::base::error::DecideError;
use crate::decide::definitions::catalog_change;
use crate::decide::write::writer::OverlayWriter;

/// The work that a transaction's DDL steps leave for its commit, besides the new catalog.
#[derive(Clone, Default)]
pub(in crate::decide) struct DefinitionSteps {
    /// The collections that may lose data, and so need an automatic snapshot before the commit.
    pub(super) at_risk: BTreeSet<u32>,
    /// The effects that add unchanged rows to new indexes. They are set after the last step.
    pub(super) entries: Vec<Effect>,
}

impl DefinitionSteps {
    /// Applies `change` to the transaction's catalog, and validates the rows against new
    /// constraints.
    pub(super) fn run(
        &mut self,
        writer: &mut OverlayWriter<'_>,
        change: &ChangeCatalog,
    ) -> Result<(), DecideError> {
        catalog_change::check_preconditions(writer, change)?;
        // A deferred constraint check keeps rows in their current layout, so run the checks of the
        // affected tables before that layout changes. PostgreSQL refuses the DDL instead.
        let reshaped = list_reshaped_tables(writer.overlay.catalog(), change);
        writer.check_deferred_writes(&reshaped)?;

        let at_risk = catalog_change::stage_step(writer, change)?;
        self.at_risk.extend(at_risk);
        writer.overlay.forget_former_catalog();
        builds::complete_builds(writer, RowValidation::Performed)
    }
}

/// Applies `change` without validating any rows, so that later statements can be planned.
pub(super) fn preview(
    writer: &mut OverlayWriter<'_>,
    change: &ChangeCatalog,
) -> Result<(), DecideError> {
    catalog_change::stage_step(writer, change)?;
    builds::complete_builds(writer, RowValidation::Assumed)
}

/// The tables that `command` drops or renames, or whose columns it changes.
fn list_reshaped_tables(catalog: &Catalog, command: &ChangeCatalog) -> BTreeSet<u32> {
    let mut names: Vec<&String> = Vec::new();
    for change in command.changes.iter().filter_map(|change| change.change.as_ref()) {
        match change {
            Change::DropCollection(dropped) => names.push(&dropped.name),
            Change::RenameCollections(rename) => names.extend(rename.new_names.keys()),
            Change::ChangeSettings(settings) if settings.columns.is_some() => {
                names.push(&settings.collection);
            }
            Change::ChangeSql(sql) => {
                for wanted in &sql.tables {
                    let current = catalog.get(&wanted.collection);
                    let current = current.and_then(|it| it.sql_table.as_deref());
                    if current.map(|it| &it.columns) != wanted.table.as_ref().map(|it| &it.columns)
                    {
                        names.push(&wanted.collection);
                    }
                }
            }
            _ => {}
        }
    }
    names.into_iter().filter_map(|name| Some(catalog.get(name)?.id)).collect()
}
