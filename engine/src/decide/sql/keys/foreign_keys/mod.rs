//! Enforces the foreign keys of SQL tables, for SQL statements and native requests alike. It also
//! follows the references of schemaless collections that such a write reaches.
//!
//! A write adds values to its table's keys, and removes values that other keys reference. Each
//! value is a [`KeyTask`], which `constraints` schedules. Lookups bypass policies.

mod actions;
mod definitions;
mod found;
mod sides;

use std::sync::Arc;

use aerodb_proto::{Refusal, SqlKeyAction};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{LockMode, RowOperation, SqlError, SqlMeter};

pub(in crate::decide::sql) use actions::ActionState;
pub(in crate::decide::sql) use definitions::{ForeignKey, KeyDirection, find_table};
pub(in crate::decide::sql) use found::FoundKeys;
use sides::{KeySide, KeyValue};

use super::changes::{ChangeOrigin, DocumentChange};
use super::constraints::{ConstraintScope, has_disabled_keys};
use super::unique_keys::describe_key;
use crate::catalog::sql::errors::unsupported;
use crate::decide::sql::host::{HostError, OverlayHost};
use crate::decide::write::references;
use crate::document::ids::parse_integer_id;

/// A value that a write has added to an outgoing key, or removed from an incoming one.
pub(in crate::decide::sql) struct KeyTask {
    change: Arc<DocumentChange>,
    key: Arc<ForeignKey>,
    direction: KeyDirection,
    value: KeyValue,
}

impl KeyTask {
    pub(in crate::decide::sql) fn list(
        change: &Arc<DocumentChange>,
        key: &Arc<ForeignKey>,
        direction: KeyDirection,
        meter: &mut SqlMeter,
    ) -> Result<Vec<Self>, HostError> {
        let old = change.old.as_ref();
        let new = change.new.as_ref();
        let (side, having, lacking) = match direction {
            KeyDirection::Incoming => (&key.referenced, old, new),
            KeyDirection::Outgoing => {
                let checked = old.filter(|old| {
                    key.index.iter().all(|it| references::has_checked_references(it, &old.record))
                });
                (&key.referencing, new, checked)
            }
        };
        if having.zip(lacking).is_some_and(|(a, b)| side.is_unchanged(a, b)) {
            return Ok(Vec::new());
        }
        let unchanged = side.read_values(lacking, meter)?;
        // As in PostgreSQL, an action also runs if the referenced value changes to an equal one.
        let has_action = direction == KeyDirection::Incoming
            && (key.on_update != SqlKeyAction::Restrict || key.restricts_update);
        let is_unchanged = |value: &KeyValue| {
            unchanged.get(value).is_some_and(|equal| !has_action || equal.has_same_form(value))
        };
        let values = side.read_values(having, meter)?.into_iter();
        let values = values.filter(|value| !value.has_null() && !is_unchanged(value));
        Ok(values
            .map(|value| Self { change: change.clone(), key: key.clone(), direction, value })
            .collect())
    }

    fn action(&self) -> SqlKeyAction {
        self.key.find_action(&self.change)
    }

    /// Whether the value was removed in replica mode or under `DISABLE TRIGGER ALL`, where
    /// PostgreSQL runs no action or check. A reference cannot be left dangling here, so it is
    /// checked when the transaction ends.
    fn is_suspended(&self) -> bool {
        self.change.suspends_keys && self.direction == KeyDirection::Incoming
    }

    /// The operation that has removed the value, for an incoming key.
    fn removal(&self) -> Option<RowOperation> {
        (self.direction == KeyDirection::Incoming).then(|| self.change.operation())
    }
}

impl OverlayHost<'_, '_> {
    /// The SQL name of a collection.
    fn name_table(&self, collection: u32) -> &str {
        match self.schema.table(collection) {
            Some(table) => &table.table.definition.name,
            None => references::name_collection(self.writer.overlay.catalog(), collection),
        }
    }

    /// Checks the value of `task`, or begins its action.
    pub(in crate::decide::sql) fn run_key_task(
        &mut self,
        task: KeyTask,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let KeyTask { key, value, .. } = &task;
        let Some(removal) = task.removal() else { return self.check_key(&task, meter) };
        if task.is_suspended() {
            return self.check_key(&task, meter);
        }
        // A later operation of a native transaction can bring a deleted value back.
        if self.statement.constraints.scope == ConstraintScope::Transaction
            && removal == RowOperation::Delete
            && self.has_row(&key.referenced, value, meter)?
        {
            return Ok(());
        }
        if task.action() != SqlKeyAction::Restrict {
            return self.begin_action(task, meter);
        }
        if removal == RowOperation::Update
            && key.restricts_update
            && self.has_row(&key.referencing, value, meter)?
        {
            return Err(self.report_violation(&task)?.into());
        }
        self.check_key(&task, meter)
    }

    /// Fails if a row references the value of `task` and no row has it, unless the key is deferred.
    pub(in crate::decide::sql) fn check_key(
        &mut self,
        task: &KeyTask,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let KeyTask { change, key, value, .. } = task;
        if self.is_deferred(key.referencing.collection(), &key.name, task.removal()) {
            self.defer_check(change)?;
            return Ok(());
        }
        if let Some(parent) = self.find_key_holder(&key.referenced, value, meter)? {
            self.writer.overlay.request_key_share(key.referenced.collection(), &parent);
            return Ok(());
        }
        let referrer = if let (KeyDirection::Outgoing, Some(new)) = (task.direction, &change.new)
            && self.read_matching(&key.referencing, value, &new.id, meter)?.is_some()
        {
            Some(new.id.clone())
        } else {
            self.find_key_holder(&key.referencing, value, meter)?
        };
        let Some(referrer) = referrer else { return Ok(()) };
        // A dump can load a row before the one that it references.
        let may_precede = self.skipping_mode.is_load() && task.direction == KeyDirection::Outgoing;
        // The table's triggers can still be disabled at the commit, where the check is final.
        let waits_for_commit = change.suspends_keys
            && change.origin == ChangeOrigin::Sql
            && !self.statement.constraints.is_rechecking;
        if may_precede
            || waits_for_commit
            || (self.skipping_mode == aerodb_sql::TriggerMode::Replica && task.is_suspended())
        {
            self.defer_check(change)?;
            return Ok(());
        }
        self.writer.overlay.await_row(key.referencing.collection(), &referrer, LockMode::RowShare);
        Err(match self.find_native_refusal(task, &referrer) {
            Some(refusal) => HostError::Request(refusal),
            None => self.report_violation(task)?.into(),
        })
    }

    /// Completes `task` before its turn, and returns true, if it needs no action and cannot fail.
    pub(in crate::decide::sql) fn try_complete_task(
        &mut self,
        task: &KeyTask,
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        let KeyTask { key, value, .. } = task;
        if task.direction == KeyDirection::Incoming {
            // An action fires statement triggers even if no row has the value.
            let child = self.schema.table(key.referencing.collection());
            let may_fire = task.action() != SqlKeyAction::Restrict
                && child.is_some_and(|it| !self.schema.catalog().triggers(&it.table).is_empty());
            return Ok(!may_fire && !self.has_row(&key.referencing, value, meter)?);
        }
        // If the statement removes the value, the check must fail before an action hides that.
        let queue = &self.statement.constraints;
        let catalog = self.writer.overlay.catalog();
        if key.has_actions()
            && queue.may_remove_keys(catalog, &task.change, key.referenced.collection())
        {
            return Ok(false);
        }
        let Some(parent) = self.find_key_holder(&key.referenced, value, meter)? else {
            return Ok(false);
        };
        self.writer.overlay.request_key_share(key.referenced.collection(), &parent);
        self.statement.constraints.found_keys.insert(task);
        Ok(true)
    }

    /// Whether `task` only has to find a referenced row before the statement ends.
    pub(in crate::decide::sql) fn is_immediate_lookup(&self, task: &KeyTask) -> bool {
        task.direction == KeyDirection::Outgoing
            && !self.is_deferred(task.key.referencing.collection(), &task.key.name, None)
    }

    /// The error that a native request gets if the document `referrer` violates a native reference.
    fn find_native_refusal(&self, task: &KeyTask, referrer: &str) -> Option<Refusal> {
        let KeyTask { change, key, value, .. } = task;
        let index = key.index.as_ref()?;
        let collection = key.referencing.collection();
        let queue = &self.statement.constraints;
        if task.direction == KeyDirection::Incoming {
            // The refusal is redacted only after the last operation.
            let is_native = change.origin != ChangeOrigin::Sql
                && queue.scope != ConstraintScope::Operation
                && change.new.is_none()
                && task.action() == SqlKeyAction::Restrict;
            let target = (change.collection, change.old.as_ref()?.id.clone());
            return is_native.then(|| {
                references::refuse_restricted(self.writer, &target, collection, index, referrer)
            });
        }
        // A deferred check belongs to no statement, and reports a SQL error.
        if change.origin != ChangeOrigin::Request || !queue.is_native {
            return None;
        }
        let message = match value {
            KeyValue::Id(id) => references::describe_missing_target(id, index.reference()?),
            KeyValue::Columns(values) => {
                references::describe_missing_target(&values[0].to_string(), index.reference()?)
            }
            KeyValue::Invalid(kind) => references::describe_invalid_type(kind),
        };
        let id = &change.new.as_ref()?.id;
        Some(references::refuse_reference(self.writer, collection, id, index, message))
    }

    /// Whether PostgreSQL would leave the reference dangling: a trigger has defeated the key's
    /// action, or `DISABLE TRIGGER ALL` applies to the written table.
    fn is_unchecked_in_postgres(&self, task: &KeyTask) -> bool {
        if task.direction == KeyDirection::Incoming
            && matches!(task.action(), SqlKeyAction::Cascade | SqlKeyAction::SetNull)
        {
            return true;
        }
        has_disabled_keys(self.writer.overlay.catalog(), task.change.collection)
    }

    /// The value of `task`, as in `Key (team)=(9)`, if the caller can read the whole written table.
    fn describe_value(&self, task: &KeyTask) -> Result<Option<String>, HostError> {
        let KeyTask { change, key, value, direction } = task;
        if !self.is_privileged(change.collection) {
            return Ok(None);
        }
        let side = match (direction, &key.index, &change.new) {
            (KeyDirection::Outgoing, Some(index), Some(new)) => {
                let columns = self.list_declared_columns(change.collection);
                return Ok(Some(describe_key(index, columns, &new.record)?));
            }
            (KeyDirection::Outgoing, ..) => &key.referencing,
            (KeyDirection::Incoming, ..) => &key.referenced,
        };
        let Some(table) = self.schema.table(side.collection()) else { return Ok(None) };
        let (positions, values) = match (side, value, table.id_column()) {
            (KeySide::Columns { columns, .. }, KeyValue::Columns(values), _) => {
                (columns.clone(), values.iter().map(ToString::to_string).collect::<Vec<_>>())
            }
            (KeySide::DocumentId { .. }, KeyValue::Id(id), Some(position)) => {
                let reference = key.index.as_ref().and_then(|it| it.definition.reference.as_ref());
                let shown = match parse_integer_id(id) {
                    Some(number) if reference.is_some_and(|it| it.integer_ids) => {
                        number.to_string()
                    }
                    _ => id.clone(),
                };
                (vec![position], vec![shown])
            }
            _ => return Ok(None),
        };
        let columns = &table.table.definition.columns;
        let names: Vec<_> = positions.iter().map(|at| columns[*at].name.as_str()).collect();
        Ok(Some(format!("Key ({})=({})", names.join(", "), values.join(", "))))
    }

    /// As in PostgreSQL with row-level security, the error reveals no other row.
    fn report_violation(&self, task: &KeyTask) -> Result<SqlError, HostError> {
        let key = &task.key;
        let referrer = self.name_table(key.referencing.collection());
        let target = self.name_table(key.referenced.collection());
        if task.is_suspended() {
            let message = format!(
                "replica mode and DISABLE TRIGGER ALL cannot leave dangling references in \
                 \"{referrer}\""
            );
            let hint = "Delete the referencing rows first, or in the same transaction.";
            return Ok(unsupported(message, hint).with_constraint(&key.name));
        }
        let violates = format!("violates foreign key constraint \"{}\"", key.name);
        let value = self.describe_value(task)?.unwrap_or_else(|| "Key".to_owned());
        let (message, detail) = if task.direction == KeyDirection::Incoming {
            (
                format!(
                    "update or delete on table \"{target}\" {violates} on table \"{referrer}\""
                ),
                format!("{value} is still referenced from table \"{referrer}\"."),
            )
        } else {
            (
                format!("insert or update on table \"{referrer}\" {violates}"),
                format!("{value} is not present in table \"{target}\"."),
            )
        };
        let mut error = SqlError::new(sqlstate::FOREIGN_KEY_VIOLATION, message)
            .restricted_if(self.is_unchecked_in_postgres(task));
        error.detail = Some(detail);
        Ok(self.attach_table(error.with_constraint(&key.name), key.referencing.collection()))
    }
}
