//! Prepares the catalog change for columns that are added, renamed or dropped without a rewrite.

use std::sync::Arc;

use aerodb_ddl::CollectionPlan;
use aerodb_engine::StateView;
use aerodb_engine::column_changes::{
    COLUMN_CHANGES_BYTES_MAX, COLUMN_CHANGES_MAX, ColumnChangeError, change_columns,
};
use aerodb_proto as proto;
use proto::catalog_change::Change;

use super::errors::sql_problem;
use aerodb_api_http::error::Problem;

/// A table after its column changes, which the leader makes first. The wanted definitions are
/// compared with this, so that the index of a renamed column is not built again.
pub(super) struct RemappedTable {
    pub(super) live: Arc<proto::Collection>,
    /// What SQL defines in `live`.
    pub(super) before: CollectionPlan,
    columns: Option<proto::ChangeColumns>,
}

impl RemappedTable {
    pub(super) fn new(
        view: &StateView,
        live: Arc<proto::Collection>,
        before: &CollectionPlan,
        columns: Option<&proto::ChangeColumns>,
    ) -> Result<Self, Problem> {
        let mut before = before.clone();
        // A revert may have nothing to undo, as it always has below feature level 9.
        let columns =
            columns.filter(|it| !it.changes.is_empty() || !live.column_changes.is_empty());
        let Some(columns) = columns else { return Ok(Self { live, before, columns: None }) };
        let oldest_revision = find_obsolete_revision(view, &live)?;
        let columns = proto::ChangeColumns { oldest_revision, ..columns.clone() };
        let mut changed = proto::Collection::clone(&live);
        change_columns(&mut changed, &columns, view.revision() + 1).map_err(
            |error| match error {
                ColumnChangeError::TooMany(_) => sql_problem("54011", error.to_string()),
                ColumnChangeError::Storage(_) => Problem::internal(error),
            },
        )?;
        // References are identified by their field, and indexes keep their positions.
        let indexes = live.indexes.iter().zip(&changed.indexes);
        let fields = indexes.filter_map(|(old, new)| old.fields.first().zip(new.fields.first()));
        for reference in &mut before.references {
            if let Some((_, new)) = fields.clone().find(|(old, _)| reference["field"] == old.path) {
                reference["field"] = new.path.as_str().into();
            }
        }
        Ok(Self { live: Arc::new(changed), before, columns: Some(columns) })
    }

    /// Adds the column changes to the table's other `changes`, of which its settings are the first.
    pub(super) fn add_to(self, changes: &mut Vec<Change>) {
        let Some(columns) = self.columns else { return };
        if !matches!(changes.first(), Some(Change::ChangeSettings(_))) {
            let collection = self.live.name.clone();
            let settings = proto::ChangeSettings { collection, ..Default::default() };
            changes.insert(0, Change::ChangeSettings(settings));
        }
        if let Some(Change::ChangeSettings(settings)) = changes.first_mut() {
            settings.columns = Some(Box::new(columns));
        }
    }
}

/// The revision up to which no version needs the table's column changes. It takes a scan, so it is
/// 0 until their list is half full. The newer half always stays, because a revert may need it.
fn find_obsolete_revision(view: &StateView, live: &proto::Collection) -> Result<u64, Problem> {
    let changes = &live.column_changes;
    let bytes: usize = changes.iter().map(|it| it.from.len() + it.to.len() + it.value.len()).sum();
    if changes.len() <= COLUMN_CHANGES_MAX / 2 && bytes <= COLUMN_CHANGES_BYTES_MAX / 2 {
        return Ok(0);
    }
    Ok(view.find_oldest_revision(live)?.min(changes[changes.len() / 2].revision - 1))
}
