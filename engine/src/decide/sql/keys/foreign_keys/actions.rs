//! Turns `CASCADE`, `SET NULL` and `SET DEFAULT` into writes, which the interpreter performs.
//!
//! A [`KeyTask`] here pairs a foreign key with a referenced value that was deleted or updated.
//! `begin_action` finds the rows that reference the value, and each call of `continue_action`
//! returns the write for one of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use aerodb_proto::SqlKeyAction;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    CascadeAction, ItemDecoder, ItemEncoder, RowOperation, SpooledItem, SpooledList, SqlError,
    SqlMeter, SqlResult, SqlType, SqlValue, StoredRow, TableField,
};

use super::sides::{KeySide, KeyValue};
use super::{KeyDirection, KeyTask};
use crate::catalog::sql::tables::ID_FIELD;
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::base::stored::parse_members;
use crate::decide::sql::host::{HostError, OverlayHost};
use crate::decide::sql::keys::changes::{DocumentChange, DocumentVersion};
use crate::document::index::CompiledIndex;
use crate::document::json::Value;
use crate::query::scan_threads::HelperThread;

/// The approximate memory of an entry of [`ActionState::captured`].
const CAPTURED_TASK_BYTES: usize = 128;
/// The number of referencing rows that are read together.
const PREFETCHED_ROWS: usize = 64;
/// The number of referencing rows that a helper thread reads ahead at most.
const WINDOW_ROWS: usize = 64 * PREFETCHED_ROWS;
/// Fewer rows are not worth a thread.
const READ_AHEAD_ROWS_MIN: usize = 8 * PREFETCHED_ROWS;

/// New values by field, where `None` is the default.
type FieldValues = Vec<(TableField, Option<SqlValue>)>;

/// The actions of one statement.
#[derive(Default)]
pub(in crate::decide::sql) struct ActionState {
    running: Option<Box<RunningAction>>,
    /// The IDs of referencing rows. Each action has a range of them.
    ids: SpooledList<String>,
    /// The referencing rows that were found in advance, by [`KeyTask::identify`].
    captured: BTreeMap<TaskId, Range<usize>>,
    completed: SpooledList<CompletedAction>,
}

/// An action that has written rows. A trigger or a default may have kept the reference.
struct CompletedAction(KeyTask);

impl SpooledItem for CompletedAction {
    fn measure_memory(&self) -> usize {
        size_of::<Self>() + self.0.change.measure_memory()
    }

    fn encode(&self, encoder: &mut ItemEncoder) {
        let KeyTask { change, key, value, .. } = &self.0;
        change.encode(encoder);
        encoder.write_shared(key);
        encoder.write_bool(matches!(value, KeyValue::Id(_)));
        match value {
            KeyValue::Id(id) => id.encode(encoder),
            KeyValue::Columns(values) => encoder.write_values(values),
            // It matches no row, so its action never writes one.
            KeyValue::Invalid(_) => encoder.write_values(&[]),
        }
    }

    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self> {
        let change = Arc::new(DocumentChange::decode(decoder)?);
        let key = decoder.read_shared()?;
        let value = if decoder.read_bool()? {
            KeyValue::Id(String::decode(decoder)?)
        } else {
            KeyValue::Columns(decoder.read_values()?)
        };
        Ok(Self(KeyTask { change, key, direction: KeyDirection::Incoming, value }))
    }
}

/// Identifies a [`KeyTask`] within its statement.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TaskId {
    write_position: usize,
    referencing_collection: u32,
    key_name: String,
}

/// The action whose writes are being passed to the interpreter.
struct RunningAction {
    task: KeyTask,
    /// The referencing rows that remain.
    ids: Range<usize>,
    /// The rows that precede `ids`.
    window: std::vec::IntoIter<String>,
    /// How many rows at the start of `window` are prefetched.
    prefetched_count: usize,
    /// Loads the other rows of `window` into the cache.
    helper: Option<HelperThread<()>>,
    /// Whether the interpreter has received at least one write.
    has_written: bool,
}

impl KeyTask {
    fn identify(&self) -> TaskId {
        TaskId {
            write_position: self.change.position,
            referencing_collection: self.key.referencing.collection(),
            key_name: self.key.name.clone(),
        }
    }

    fn deletes_rows(&self) -> bool {
        self.change.new.is_none() && self.action() == SqlKeyAction::Cascade
    }

    /// What the action assigns to the referencing row `version`, or `None` if it deletes the row.
    /// `version` is `None` if no row matches, and statement triggers need only the assigned fields.
    fn list_assignments(
        &self,
        table: &MappedTable,
        version: Option<&DocumentVersion>,
        meter: &mut SqlMeter,
    ) -> Result<Option<FieldValues>, HostError> {
        if self.deletes_rows() {
            return Ok(None);
        }
        // Only `ON UPDATE CASCADE` has a new key to assign.
        let mut new = None;
        if self.action() == SqlKeyAction::Cascade && version.is_some() {
            new = self.key.referenced.read_values(self.change.new.as_ref(), meter)?.pop_first();
        }
        let values = match &self.key.referencing {
            KeySide::Columns { columns, .. } => self.assign_columns(table, columns, new)?,
            KeySide::Reference { index, .. } => {
                self.assign_reference(table, index, version, new)?
            }
            KeySide::DocumentId { .. } => Vec::new(),
        };
        // `SET DEFAULT` assigns the same fields, but the interpreter computes their values.
        let has_values = self.action() != SqlKeyAction::SetDefault;
        Ok(Some(values.into_iter().map(|(field, it)| (field, has_values.then_some(it))).collect()))
    }

    /// Returns the assignments that set the referencing `columns` to the key `new`, or else to
    /// `NULL`.
    fn assign_columns(
        &self,
        table: &MappedTable,
        columns: &[usize],
        new: Option<KeyValue>,
    ) -> Result<Vec<(TableField, SqlValue)>, SqlError> {
        let Some(KeyValue::Columns(values)) = new else {
            // `ON DELETE SET NULL (a)` clears only the named columns. An update clears all.
            let named = self.key.assigned_on_delete.as_slice();
            let cleared =
                if named.is_empty() || self.change.new.is_some() { columns } else { named };
            return Ok(cleared
                .iter()
                .map(|at| (TableField::Column(*at), SqlValue::Null))
                .collect());
        };
        // The types of the referencing columns can be narrower.
        let convert = |(at, value): (&usize, SqlValue)| {
            let column_type = &table.table.definition.columns[*at].column_type;
            let converted = match (&value, column_type) {
                // JSON would lose the sign of -0.
                (SqlValue::Float(_), SqlType::Float8) | (SqlValue::Real(_), SqlType::Float4) => {
                    value
                }
                _ => SqlValue::from_json(&value.to_json()?, column_type)?,
            };
            Ok((TableField::Column(*at), converted))
        };
        columns.iter().zip(values).map(convert).collect()
    }

    /// Returns the assignments for a field that holds document IDs. They store the ID `new`, or
    /// else remove the ID that no longer exists.
    fn assign_reference(
        &self,
        table: &MappedTable,
        index: &CompiledIndex,
        version: Option<&DocumentVersion>,
        new: Option<KeyValue>,
    ) -> Result<Vec<(TableField, SqlValue)>, HostError> {
        // A nested reference such as `meta.author` is changed by assigning all of `meta`.
        let member = index.path().split('.').next().unwrap_or_default();
        let value = match (new, &self.value, version) {
            (Some(KeyValue::Id(id)), ..) => Value::String(id),
            // An array keeps its other IDs.
            (_, KeyValue::Id(removed_id), Some(version)) => {
                let mut fields = parse_members(&version.record, &index.members)?;
                index.remove_ids(&mut fields, &BTreeSet::from([removed_id.clone()]));
                fields.get(member).cloned().unwrap_or(Value::Null)
            }
            _ => Value::Null,
        };
        Ok(match table.id_column() {
            // The reference is the row's own primary key, so convert the ID to that column's type.
            Some(at) if member == ID_FIELD => {
                let mut row = table.read_values(value.as_str(), &Value::empty_object())?;
                vec![(TableField::Column(at), row.swap_remove(at))]
            }
            _ => table.read_assignments(None, &Value::Object(vec![(member.to_owned(), value)]))?,
        })
    }
}

impl<'h> OverlayHost<'h, '_> {
    /// Finds the referencing rows of `task` now, if another row has taken over its value. If a
    /// statement changes 1 to 2 and 2 to 3, a row that referenced 1 would otherwise move twice.
    pub(in crate::decide::sql) fn capture_referrers(
        &mut self,
        task: &KeyTask,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        if self.has_row(&task.key.referenced, &task.value, meter)? {
            let ids = self.queue_referrers(task, meter)?;
            let captured = &mut self.statement.constraints.actions.captured;
            captured.insert(task.identify(), ids);
            if self.writer.overlay.spill.is_allowed {
                meter.check_memory(captured.len() * CAPTURED_TASK_BYTES)?;
            }
        }
        Ok(())
    }

    /// Adds the referencing rows of `task` to the list of IDs, and returns their range.
    fn queue_referrers(
        &mut self,
        task: &KeyTask,
        meter: &mut SqlMeter,
    ) -> Result<Range<usize>, HostError> {
        let mut ids = std::mem::take(&mut self.statement.constraints.actions.ids);
        let start = ids.len();
        let spool = self.writer.overlay.find_spool();
        let result = self.visit_rows(&task.key.referencing, &task.value, usize::MAX, meter, |id| {
            ids.push(id);
            if spool.is_some() { ids.overflow(spool) } else { Ok(()) }
        });
        let end = ids.len();
        self.statement.constraints.actions.ids = ids;
        result?;
        meter.check_memory(self.statement.constraints.actions.ids.measure_memory())?;
        Ok(start..end)
    }

    /// Finds the referencing rows of `task`, and makes it the running action.
    pub(super) fn begin_action(
        &mut self,
        task: KeyTask,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let ids = match self.statement.constraints.actions.captured.remove(&task.identify()) {
            Some(ids) => ids,
            None => self.queue_referrers(&task, meter)?,
        };
        // Give up early, so that the retry with higher limits repeats little. A trigger could skip
        // the rows, and those of a native request raise the limit.
        if let Err(exceeded) = meter.check_written_rows(ids.len() as u64)
            && !self.statement.constraints.is_native
            && let Some(table) = self.schema.table(task.key.referencing.collection())
            && self.schema.catalog().triggers(&table.table).is_empty()
        {
            return Err(exceeded.into());
        }
        let running = Box::new(RunningAction {
            task,
            ids,
            window: Vec::new().into_iter(),
            prefetched_count: 0,
            helper: None,
            has_written: false,
        });
        self.statement.constraints.actions.running = Some(running);
        Ok(())
    }

    /// Takes the ID of the next referencing row.
    fn take_referrer(&mut self, running: &mut RunningAction) -> Result<Option<String>, HostError> {
        let collection = running.task.key.referencing.collection();
        let overlay = &mut *self.writer.overlay;
        if running.window.as_slice().is_empty() {
            let mut window: Vec<String> = Vec::new();
            for at in running.ids.by_ref().take(WINDOW_ROWS) {
                window.push(self.statement.constraints.actions.ids.read(at)?.clone());
            }
            running.helper = None;
            if window.len() >= READ_AHEAD_ROWS_MIN {
                // This thread reads the first two batches itself, which gives the helper a lead.
                let batches = window.chunks(PREFETCHED_ROWS).skip(2);
                running.helper = overlay.read_ahead(collection, batches);
            }
            running.window = window.into_iter();
        }
        if running.prefetched_count == 0 {
            running.prefetched_count = running.window.len().min(PREFETCHED_ROWS);
            let batch = &running.window.as_slice()[..running.prefetched_count];
            if batch.len() > 1 {
                overlay.prefetch_rows(collection, batch.iter().map(String::as_str).collect())?;
            }
        }
        running.prefetched_count = running.prefetched_count.saturating_sub(1);
        Ok(running.window.next())
    }

    /// The next write of the running action.
    pub(in crate::decide::sql) fn continue_action(
        &mut self,
        meter: &mut SqlMeter,
    ) -> Result<Option<CascadeAction>, HostError> {
        let Some(mut running) = self.statement.constraints.actions.running.take() else {
            return Ok(None);
        };
        while let Some(id) = self.take_referrer(&mut running)? {
            if let Some(action) = self.describe_action(&running.task, &id, meter)? {
                running.has_written = true;
                self.statement.constraints.actions.running = Some(running);
                return Ok(Some(action));
            }
        }
        let actions = &mut self.statement.constraints.actions;
        if actions.captured.is_empty() {
            actions.ids.truncate(0);
        }
        let task = running.task;
        if running.has_written && self.may_leave_referrers(&task) {
            // The default can be the removed value. PostgreSQL never defers this check.
            // Keys without a recorded creation order (0) are left to `check_completed_actions`.
            if task.action() == SqlKeyAction::SetDefault
                && task.key.creation_order > 0
                && self.has_row(&task.key.referencing, &task.value, meter)?
                && !self.has_row(&task.key.referenced, &task.value, meter)?
            {
                return Err(self.report_violation(&task)?.into());
            }
            let completed = &mut self.statement.constraints.actions.completed;
            completed.push(CompletedAction(task));
            if self.writer.overlay.spill.is_allowed {
                completed.overflow(self.writer.overlay.find_spool())?;
                meter.check_memory(completed.measure_memory())?;
            }
            return Ok(None);
        }
        // Statement triggers fire even if no row has the value.
        match self.schema.table(task.key.referencing.collection()) {
            Some(table) if !self.schema.catalog().triggers(&table.table).is_empty() => {
                let assignments = task.list_assignments(table, None, meter)?;
                Ok(Some(CascadeAction { table: table.table.clone(), row: None, assignments }))
            }
            _ => Ok(None),
        }
    }

    /// Whether a row can still have the value of `task` after its action. A trigger can keep a row,
    /// and hidden batches move the statement to a newer snapshot. Later writes have their own
    /// checks.
    fn may_leave_referrers(&self, task: &KeyTask) -> bool {
        let Some(table) = self.schema.table(task.key.referencing.collection()) else { return true };
        !task.deletes_rows()
            || table.kind != TableKind::Collection
            || !self.schema.catalog().triggers(&table.table).is_empty()
            || !self.writer.overlay.hidden.is_empty()
    }

    /// The write for the referencing row `id`, if one is left for the interpreter. An earlier
    /// action or a trigger may have changed the row.
    fn describe_action(
        &mut self,
        task: &KeyTask,
        id: &str,
        meter: &mut SqlMeter,
    ) -> Result<Option<CascadeAction>, HostError> {
        let side = &task.key.referencing;
        let collection = side.collection();
        let Some(version) = self.read_matching(side, &task.value, id, meter)? else {
            return Ok(None);
        };
        let catalog = self.writer.overlay.catalog();
        let stored = catalog.by_id(collection);
        // If deleting the row runs no SQL, such as a trigger, nothing reads its values.
        let is_plain_deletion = task.deletes_rows()
            && !stored.is_some_and(|it| catalog.has_sql_behavior(it, RowOperation::Delete));
        // The cascades of a document API (native) request count against its row limit.
        if self.statement.constraints.is_native {
            self.admit_action_row(collection, id, meter)?;
            if is_plain_deletion {
                self.statement.constraints.write_count += 1;
                self.stage_deletion(collection, version);
                return self.check_staged_size().map(|()| None);
            }
        }
        let table = self.find_referrer(collection)?;
        meter.count_read(version.record.body.len())?;
        let row = if is_plain_deletion && table.kind == TableKind::Collection {
            StoredRow { key: id.into(), values: vec![SqlValue::Null; table.table.width()] }
        } else {
            meter.convert(0, |charge| table.read_body_within(version.record.body.view(), charge))?
        };
        let assignments = task.list_assignments(table, Some(&version), meter)?;
        Ok(Some(CascadeAction { table: table.table.clone(), row: Some(row), assignments }))
    }

    fn find_referrer(&self, collection: u32) -> Result<&'h Arc<MappedTable>, SqlError> {
        self.schema.table(collection).ok_or_else(|| {
            let message = format!("the definition of {:?} is invalid", self.name_table(collection));
            SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
        })
    }

    /// Checks that the statement's actions have left no reference to a removed value.
    pub(in crate::decide::sql) fn check_completed_actions(
        &mut self,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let actions = &mut self.statement.constraints.actions;
        if actions.completed.is_empty() && actions.captured.is_empty() {
            return Ok(());
        }
        let mut completed = std::mem::take(actions).completed;
        (0..completed.len()).try_for_each(|at| self.check_key(&completed.read(at)?.0, meter))
    }
}
