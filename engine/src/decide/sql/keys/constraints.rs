//! Decides when the unique and foreign keys of a statement's writes are enforced.
//!
//! The statement's own writes are the first *level*, and those that its foreign key actions cause
//! are the next. Each level is visited in several [passes](ConstraintPass). Unique keys come first,
//! so rows can swap their values. Foreign keys then follow PostgreSQL: row by row, in the order of
//! their creation, and interleaved with AFTER triggers.
//!
//! That order is unknown for native references, and for keys from project files or earlier
//! versions. These take the order that refuses the least: cascades, then assignments, then
//! restrictions. So do all keys of a native transaction, which are enforced after its last
//! operation.
//!
//! A bulk statement does not keep the rows that already satisfy their keys.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use aerodb_proto::{SqlAnnotationKind, SqlKeyAction};
use aerodb_sql::{CascadeAction, RowOperation, SpooledList, SqlMeter, SqlResult};

use super::changes::{ChangeOrigin, DocumentChange, DocumentVersion};
use super::foreign_keys::{ActionState, ForeignKey, FoundKeys, KeyDirection, KeyTask, find_table};
use crate::catalog::Catalog;
use crate::decide::sql::host::{HostError, OverlayHost};

/// After this many writes, a SQL statement looks up the rows that it references as it goes.
const BULK_WRITES_MIN: usize = 32;

/// One visit of the changes of a level.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ConstraintPass {
    Unique,
    /// This and the next three are for the foreign keys without an order.
    Targets,
    Cascades,
    Assignments,
    Restrictions,
    #[default]
    InOrder,
    /// Visits all levels, when the statement ends.
    Last,
}

impl ConstraintPass {
    fn next(self) -> Option<Self> {
        match self {
            Self::Unique => Some(Self::Targets),
            Self::Targets => Some(Self::Cascades),
            Self::Cascades => Some(Self::Assignments),
            Self::Assignments => Some(Self::Restrictions),
            Self::Restrictions => Some(Self::InOrder),
            Self::InOrder | Self::Last => None,
        }
    }
}

/// What the writes in a queue belong to.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::decide::sql) enum ConstraintScope {
    #[default]
    Statement,
    /// An operation of a native transaction that others follow. Unique indexes and references wait.
    Operation,
    /// All operations of a native transaction.
    Transaction,
}

/// The writes of one statement, without those of the statements inside it.
#[derive(Default)]
pub(in crate::decide::sql) struct ConstraintQueue {
    /// Whether the statement is a native request.
    pub(in crate::decide::sql) is_native: bool,
    /// Whether it runs with `session_replication_role = replica`.
    pub(in crate::decide::sql) is_replica: bool,
    /// Whether it repeats the checks that earlier statements have deferred.
    pub(in crate::decide::sql) is_rechecking: bool,
    /// Set once the statement has written its own rows. Later writes come from foreign key actions.
    pub(in crate::decide::sql) is_cascading: bool,
    /// Whether several parts of the statement write, such as CTEs.
    pub(in crate::decide::sql) has_several_writers: bool,
    pub(in crate::decide::sql) scope: ConstraintScope,
    pub(in crate::decide::sql) write_count: usize,
    pub(in crate::decide::sql) actions: ActionState,
    pub(in crate::decide::sql) found_keys: FoundKeys,
    /// The writes that can affect a key. Those of a native request never overflow.
    changes: SpooledList<Arc<DocumentChange>>,
    /// How many of `changes` belong to earlier operations of a native transaction.
    finished: usize,
    /// The position of the last of those, once they are visited again.
    reopened_position: usize,
    /// How many of `changes` have had their unique keys checked before the statement ended.
    checked_early: usize,
    level: Range<usize>,
    pass: ConstraintPass,
    /// The part of `level` that `pass` has yet to visit.
    unvisited: Range<usize>,
    /// What remains to do for the change that was visited last.
    tasks: VecDeque<KeyTask>,
    keys: BTreeMap<(u32, KeyDirection), Vec<Arc<ForeignKey>>>,
}

/// Whether the rows of `collection` can reference others.
pub(in crate::decide::sql) fn has_foreign_keys(catalog: &Catalog, collection: u32) -> bool {
    catalog.indexes(collection).iter().any(|it| it.reference().is_some())
        || find_table(catalog, collection).is_some_and(|it| !it.foreign_keys().is_empty())
}

/// Whether `change` can concern a foreign key in this direction.
fn may_affect_keys(catalog: &Catalog, change: &DocumentChange, direction: KeyDirection) -> bool {
    match direction {
        KeyDirection::Outgoing => {
            change.new.is_some() && has_foreign_keys(catalog, change.collection)
        }
        KeyDirection::Incoming => {
            let table = find_table(catalog, change.collection);
            (change.vacates_id() && !catalog.referrers(change.collection).is_empty())
                || (change.old.is_some() && table.is_some_and(|it| !it.referenced_by().is_empty()))
        }
    }
}

/// Whether `DISABLE TRIGGER ALL` applies to the table of `collection`.
pub(in crate::decide::sql) fn has_disabled_keys(catalog: &Catalog, collection: u32) -> bool {
    let table = catalog.by_id(collection).and_then(|it| it.sql_table.as_deref());
    let parts = table.into_iter().flat_map(|it| &it.identities).flat_map(|it| &it.parts);
    parts.flat_map(|it| &it.annotations).any(|it| it.kind() == SqlAnnotationKind::DisabledKeys)
}

impl ConstraintQueue {
    /// Records the write that was counted last.
    pub(in crate::decide::sql) fn add(
        &mut self,
        catalog: &Catalog,
        collection: u32,
        old: Option<DocumentVersion>,
        new: Option<DocumentVersion>,
    ) {
        let is_action = self.is_cascading;
        let origin = ChangeOrigin::classify(self.is_native, is_action);
        let position = self.write_count;
        let suspends_keys = self.is_replica;
        let mut change =
            DocumentChange { collection, old, new, origin, is_action, suspends_keys, position };
        if !self.found_keys.is_empty() && may_affect_keys(catalog, &change, KeyDirection::Incoming)
        {
            self.found_keys.clear();
        }
        let affects_keys =
            KeyDirection::ALL.into_iter().any(|it| may_affect_keys(catalog, &change, it));
        if affects_keys && has_disabled_keys(catalog, collection) {
            change.suspends_keys = true;
        }
        if affects_keys
            || (change.new.is_some()
                && catalog.indexes(collection).iter().any(|it| it.definition.unique))
        {
            self.changes.push(Arc::new(change));
        }
    }

    /// Whether the statement of `change`, or an action that it causes, may remove a key of the
    /// collection `referenced` before `change` has its turn.
    pub(in crate::decide::sql) fn may_remove_keys(
        &self,
        catalog: &Catalog,
        change: &DocumentChange,
        referenced: u32,
    ) -> bool {
        self.has_several_writers
            || referenced == change.collection
            || may_affect_keys(catalog, change, KeyDirection::Incoming)
    }

    /// The write that was counted last, if it is queued and no pass has reached it.
    fn find_last_change(&self) -> Option<Arc<DocumentChange>> {
        let last = self.changes.recent().last()?;
        (self.changes.len() > self.level.end && last.position == self.write_count)
            .then(|| last.clone())
    }

    fn drop_last_change(&mut self) {
        self.changes.truncate(self.changes.len() - 1);
        self.checked_early = self.checked_early.min(self.changes.len());
    }

    pub(in crate::decide::sql) fn has_unchecked_writes(&self) -> bool {
        self.finished < self.changes.len()
    }

    /// Prepares for the end of a native request, at which its earlier operations are visited again.
    pub(in crate::decide::sql) fn reopen_operations(&mut self) {
        self.reopened_position =
            self.changes.recent()[..self.finished].last().map_or(0, |it| it.position);
        let has_earlier = std::mem::take(&mut self.finished) > 0;
        self.scope =
            if has_earlier { ConstraintScope::Transaction } else { ConstraintScope::Statement };
        self.level = 0..0;
    }

    /// Whether the statement has inserted the document `id` after `change`.
    pub(in crate::decide::sql) fn is_inserted_after(
        &self,
        change: &DocumentChange,
        id: &str,
    ) -> bool {
        let later = self.changes.recent().iter().filter(|it| it.position > change.position);
        let mut inserts = later.filter(|it| it.collection == change.collection && it.old.is_none());
        inserts.any(|it| it.new.as_ref().is_some_and(|new| new.id == id))
    }

    /// The next change to visit, unless the AFTER trigger at `position` precedes it.
    #[inline]
    fn advance(&mut self, position: usize) -> SqlResult<Option<Arc<DocumentChange>>> {
        if self.unvisited.is_empty() {
            if let Some(next) = self.pass.next() {
                self.pass = next;
            } else if self.level.end < self.changes.len() {
                self.level = self.level.end..self.changes.len();
                self.pass = ConstraintPass::Unique;
            } else {
                return Ok(None);
            }
            self.unvisited = self.level.clone();
        }
        let change = self.changes.read(self.unvisited.start)?;
        if self.pass == ConstraintPass::InOrder && change.position > position {
            return Ok(None);
        }
        self.unvisited.start += 1;
        Ok(Some(change.clone()))
    }

    fn is_reopened(&self, change: &DocumentChange) -> bool {
        self.scope == ConstraintScope::Transaction && change.position <= self.reopened_position
    }

    fn waits_for_transaction(&self, change: &DocumentChange) -> bool {
        self.scope == ConstraintScope::Operation && !change.is_action
    }

    /// The pass in which `key` is enforced for `change`, if it is in this statement.
    fn choose_pass(
        &self,
        change: &DocumentChange,
        key: &ForeignKey,
        direction: KeyDirection,
    ) -> Option<ConstraintPass> {
        let action = key.find_action(change);
        let is_outgoing = direction == KeyDirection::Outgoing;
        let is_native_rule = key.index.is_some()
            && (is_outgoing || (change.new.is_none() && action != SqlKeyAction::SetDefault));
        if is_native_rule && self.waits_for_transaction(change) {
            return None;
        }
        let has_waited = is_native_rule && !change.is_action;
        if self.is_reopened(change) && !has_waited {
            return None;
        }
        // `references` checks the documents that a request writes to a schemaless collection.
        if is_outgoing && key.is_schemaless && change.origin == ChangeOrigin::Request {
            return None;
        }
        if key.creation_order > 0 && self.scope != ConstraintScope::Transaction {
            return Some(ConstraintPass::InOrder);
        }
        Some(match action {
            _ if is_outgoing && change.is_action => ConstraintPass::Last,
            _ if is_outgoing => ConstraintPass::Targets,
            SqlKeyAction::Cascade => ConstraintPass::Cascades,
            SqlKeyAction::SetNull | SqlKeyAction::SetDefault => ConstraintPass::Assignments,
            SqlKeyAction::Restrict if key.is_schemaless => ConstraintPass::Last,
            SqlKeyAction::Restrict => ConstraintPass::Restrictions,
        })
    }
}

impl OverlayHost<'_, '_> {
    /// Enforces keys until one needs the interpreter to write a row, or the AFTER trigger at
    /// `position` is next.
    pub(in crate::decide::sql) fn enforce_keys(
        &mut self,
        position: usize,
        meter: &mut SqlMeter,
    ) -> Result<Option<CascadeAction>, HostError> {
        loop {
            if let Some(action) = self.continue_action(meter)? {
                return Ok(Some(action));
            }
            let queue = &mut self.statement.constraints;
            if let Some(task) = queue.tasks.pop_front() {
                self.run_key_task(task, meter)?;
                continue;
            }
            let Some(change) = queue.advance(position)? else { return Ok(None) };
            let pass = queue.pass;
            if pass == ConstraintPass::Unique {
                self.begin_change(&change, meter)?;
            } else {
                self.statement.constraints.tasks =
                    self.list_pass_tasks(&change, pass, meter)?.into();
            }
        }
    }

    /// Checks the unique keys of the row that was just stored, if the statement has only inserted
    /// so far. A duplicate is then reported before any error of the next row.
    pub(in crate::decide::sql) fn check_inserted_row(
        &mut self,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let queue = &mut self.statement.constraints;
        let next = queue.changes.get(queue.checked_early)?.filter(|it| it.old.is_none());
        let Some(change) = next.cloned() else { return Ok(()) };
        queue.checked_early += 1;
        self.check_unique_keys(&change, meter)
    }

    /// The tasks of `change`, without the lookups that the statement has already made.
    fn list_open_tasks(
        &mut self,
        change: &Arc<DocumentChange>,
        meter: &mut SqlMeter,
    ) -> Result<Vec<KeyTask>, HostError> {
        self.list_key_tasks(change, meter, |queue, key, direction| {
            direction == KeyDirection::Incoming || !queue.found_keys.contains(change, key)
        })
    }

    /// Whether all rows exist that the new `row` of `collection` references. It locks them.
    pub(in crate::decide::sql) fn has_referenced_rows(
        &mut self,
        collection: u32,
        row: DocumentVersion,
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        let change = Arc::new(DocumentChange {
            collection,
            old: None,
            new: Some(row),
            origin: ChangeOrigin::Sql,
            is_action: false,
            suspends_keys: false,
            position: self.statement.constraints.write_count,
        });
        for task in self.list_open_tasks(&change, meter)? {
            if !self.try_complete_task(&task, meter)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// In a bulk statement, forgets the row that was just stored if all that it needs are
    /// referenced rows, and those exist. A later write that breaks a key is checked itself.
    pub(in crate::decide::sql) fn check_references_early(
        &mut self,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let queue = &self.statement.constraints;
        if queue.write_count <= BULK_WRITES_MIN || queue.is_native || queue.is_cascading {
            return Ok(());
        }
        let Some(change) = queue.find_last_change() else { return Ok(()) };
        if change.vacates_id()
            || (queue.checked_early < queue.changes.len() && self.may_add_unique_key(&change))
        {
            return Ok(());
        }
        for task in self.list_open_tasks(&change, meter)? {
            if !self.is_immediate_lookup(&task) || !self.try_complete_task(&task, meter)? {
                return Ok(());
            }
        }
        self.statement.constraints.drop_last_change();
        Ok(())
    }

    /// Like [`Self::check_references_early`], for a statement that must not keep its rows in
    /// memory. It tries every key, although a lookup that fails has to be repeated.
    pub(in crate::decide::sql) fn drop_satisfied_change(
        &mut self,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let queue = &self.statement.constraints;
        let Some(change) = queue.find_last_change() else { return Ok(()) };
        let mut is_satisfied =
            queue.checked_early == queue.changes.len() || self.has_unique_keys(&change, meter)?;
        for task in self.list_open_tasks(&change, meter)? {
            is_satisfied = is_satisfied && self.try_complete_task(&task, meter)?;
        }
        let queue = &mut self.statement.constraints;
        if is_satisfied {
            queue.drop_last_change();
        } else {
            queue.changes.overflow(self.writer.overlay.find_spool())?;
            meter.check_memory(queue.changes.measure_memory())?;
        }
        Ok(())
    }

    /// Visits `change` before any action of its level has run.
    fn begin_change(
        &mut self,
        change: &Arc<DocumentChange>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let queue = &self.statement.constraints;
        if queue.unvisited.start > queue.checked_early && !queue.waits_for_transaction(change) {
            self.check_unique_keys(change, meter)?;
        }
        let queue = &self.statement.constraints;
        if change.operation() == RowOperation::Update
            && queue.level.len() > 1
            && !queue.is_reopened(change)
        {
            let actions = self.list_key_tasks(change, meter, |_, key, direction| {
                direction == KeyDirection::Incoming && key.on_update != SqlKeyAction::Restrict
            })?;
            actions.iter().try_for_each(|task| self.capture_referrers(task, meter))?;
        }
        Ok(())
    }

    /// Runs the checks that wait for all actions of the statement.
    pub(in crate::decide::sql) fn check_last_keys(
        &mut self,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let queue = &mut self.statement.constraints;
        let first = std::mem::replace(&mut queue.finished, queue.changes.len());
        queue.is_cascading = false;
        for at in first..queue.finished {
            let change = self.statement.constraints.changes.read(at)?.clone();
            for task in self.list_pass_tasks(&change, ConstraintPass::Last, meter)? {
                self.check_key(&task, meter)?;
            }
        }
        self.check_completed_actions(meter)
    }

    fn list_pass_tasks(
        &mut self,
        change: &Arc<DocumentChange>,
        pass: ConstraintPass,
        meter: &mut SqlMeter,
    ) -> Result<Vec<KeyTask>, HostError> {
        self.list_key_tasks(change, meter, |queue, key, direction| {
            queue.choose_pass(change, key, direction) == Some(pass)
        })
    }

    /// The values that `change` adds to or removes from the selected foreign keys.
    pub(in crate::decide::sql) fn list_key_tasks(
        &mut self,
        change: &Arc<DocumentChange>,
        meter: &mut SqlMeter,
        is_selected: impl Fn(&ConstraintQueue, &ForeignKey, KeyDirection) -> bool,
    ) -> Result<Vec<KeyTask>, HostError> {
        let mut tasks = Vec::new();
        for direction in KeyDirection::ALL {
            if !may_affect_keys(self.writer.overlay.catalog(), change, direction) {
                continue;
            }
            let entry = (change.collection, direction);
            if !self.statement.constraints.keys.contains_key(&entry) {
                let keys = self.resolve_keys(change.collection, direction, meter)?;
                self.statement.constraints.keys.insert(entry, keys);
            }
            let queue = &self.statement.constraints;
            for key in queue.keys[&entry].iter().filter(|key| is_selected(queue, key, direction)) {
                let added = KeyTask::list(change, key, direction, meter)?;
                if let (KeyDirection::Incoming, Some(new)) = (direction, &change.new)
                    && !added.is_empty()
                {
                    self.writer.overlay.request_key_change(change.collection, &new.id);
                }
                tasks.extend(added);
            }
        }
        Ok(tasks)
    }
}
