//! Runs SQL defaults, generated columns, checks and triggers for *native* writes, which come from
//! the document API or a built-in service instead of a SQL statement.
//!
//! Each method of [`OverlayWriter`] that writes or deletes a document first calls
//! [`OverlayWriter::find_sql_table`] to learn whether SQL must run. AFTER triggers are queued, and
//! [`OverlayWriter::finish`] fires those that remain. Only restores and the SQL host bypass these
//! methods.

mod conflicts;
mod moves;
mod rows;
mod user_parts;

use std::sync::Arc;

use aerodb_proto::{OnConflict, Refusal};
use aerodb_sql::{
    HostWrite, RequestRegexes, RowOperation, SqlError, SqlResult, SqlSession, TableField,
};

use super::foreign_keys::KeyChange;
use super::with_session;
use crate::catalog::credential::{ADMIN, USERS};
use crate::catalog::sql::{MappedTable, SQL_ERROR, TableKind, to_refusal};
use crate::decide::change::DocumentPatch;
use crate::decide::error::DecideError;
use crate::decide::file_names::OBJECTS;
use crate::decide::target::TargetCollection;
use crate::decide::writer::OverlayWriter;
use crate::document::json::{MemberNames, Value};
use crate::storage::state::record::DocumentRecord;

/// The maximum number of rows whose AFTER triggers share one interpreter session, and therefore its
/// row and memory limits. Steps are limited for the whole command.
const SESSION_ROWS_MAX: usize = 32;

/// The trigger state of the command being decided.
#[derive(Default)]
pub(in crate::decide) struct NativeState {
    /// Stored rows whose AFTER triggers have not fired yet.
    queued: Vec<HostWrite>,
    /// The tables and operations whose BEFORE statement triggers have fired, with the fields that
    /// their rows have assigned.
    started: Vec<((u32, RowOperation), Vec<TableField>)>,
    /// The `ON DELETE` actions of references are running.
    pub(in crate::decide) is_cascading: bool,
    /// Writes whose foreign keys have not been checked yet.
    key_changes: Vec<KeyChange>,
    /// The batch of key changes that the next SQL statement checks.
    pub(super) settling: Vec<KeyChange>,
    regexes: RequestRegexes,
    file_move: Option<moves::FileMove>,
    /// The command writes a user. Its triggers run without a caller, as they do in Supabase, whose
    /// auth server has its own database role.
    pub(super) writes_user: bool,
    /// The first table written that can have SQL, and the operation. The query statistics list the
    /// command under them.
    pub(super) first_write: Option<(u32, RowOperation)>,
    /// Whether any SQL has run for the command's rows.
    pub(in crate::decide) has_run: bool,
    /// The SQL steps spent so far.
    pub(in crate::decide) steps: u64,
}

impl NativeState {
    /// Drops the AFTER triggers of writes that were rolled back.
    pub(in crate::decide) fn discard_queued(&mut self) {
        self.queued.clear();
        self.started.clear();
        self.is_cascading = false;
        self.key_changes.clear();
        self.settling.clear();
    }
}

/// How a request inserts a document.
#[derive(Clone, Copy, Default)]
pub(in crate::decide) struct InsertOptions<'a> {
    /// The request had no ID, and the API generated one.
    pub(in crate::decide) is_id_generated: bool,
    pub(in crate::decide) on_conflict: Option<&'a OnConflict>,
    /// The ID was looked up before any SQL ran for the row, and no document had it.
    pub(in crate::decide) is_id_free: bool,
}

/// The kind of operation behind a write. It determines the fields that `UPDATE OF` triggers see.
#[derive(Clone, Copy)]
pub(in crate::decide) enum WriteOrigin<'a> {
    Insert(InsertOptions<'a>),
    /// A replacement, which counts as assigning every field.
    Replace,
    Patch(&'a DocumentPatch),
    /// A write by an `ON DELETE` action or the engine itself. Only the changed fields count as
    /// assigned, and no policy applies.
    Internal,
}

impl WriteOrigin<'_> {
    fn is_id_generated(self) -> bool {
        matches!(self, Self::Insert(options) if options.is_id_generated)
    }

    fn is_id_free(self) -> bool {
        matches!(self, Self::Insert(options) if options.is_id_free)
    }
}

/// Converts an error that the interpreter or the row mapping raised.
pub(in crate::decide) fn refuse_sql(error: SqlError) -> DecideError {
    DecideError::Refused(to_refusal(&error))
}

impl OverlayWriter<'_> {
    /// Returns the SQL table of `target` if this write must run its defaults, checks or triggers.
    /// `existing` is `None` for an insert, and the new `fields` are `None` for a delete.
    #[inline]
    pub(in crate::decide) fn find_sql_table(
        &mut self,
        target: &TargetCollection,
        id: &str,
        existing: Option<&DocumentRecord>,
        fields: Option<&[u8]>,
    ) -> Result<Option<Arc<MappedTable>>, DecideError> {
        if !target.may_run_sql {
            return Ok(None);
        }
        self.overlay.sql.native.writes_user |= target.name == USERS.name;
        // Moving a file deletes one document and inserts another, which SQL sees as a single
        // update.
        let operation = match (existing, fields) {
            (None, _) if self.find_moved_file(&target.name, id).is_some() => RowOperation::Update,
            (None, _) => RowOperation::Insert,
            (_, None) if target.name == OBJECTS && self.overlay.sql.native.file_move.is_some() => {
                return Ok(None);
            }
            (_, None) => RowOperation::Delete,
            _ => RowOperation::Update,
        };
        self.overlay.sql.native.first_write.get_or_insert((target.id, operation));
        let catalog = self.overlay.catalog();
        if !catalog.by_id(target.id).is_some_and(|it| catalog.has_sql_behavior(it, operation)) {
            return Ok(None);
        }
        let Some(table) = catalog.sql().table(target.id) else {
            let message = format!("the SQL definition of collection {:?} is invalid", target.name);
            return Err(refuse_sql(SqlError::new("42P17", message)));
        };
        let definition = &table.table.definition;
        let has_only_triggers = table.kind != TableKind::Collection
            || (definition.is_schemaless && definition.checks.is_empty());
        let mut versions = existing.map(|it| &it.body[..]).into_iter().chain(fields);
        // Skip SQL in three cases:
        // - The table has only triggers, and the command disables triggers.
        // - The user is an operator (administrator). A developer's trigger must not be able to lock
        //   an operator out or prevent their removal.
        // - The user was migrated with an ID that is not a UUID. Such a user has no row in
        //   `auth.users`, but must be able to sign in.
        if (has_only_triggers && self.overlay.sql.skips_triggers)
            || (table.kind == TableKind::AuthUsers
                && (uuid::Uuid::parse_str(id).is_err() || versions.any(is_operator)))
        {
            return Ok(None);
        }
        table.check_writable().map_err(refuse_sql)?;
        Ok(Some(table.clone()))
    }

    /// Runs the foreign key actions and checks that `changes` require, in batches.
    fn settle_keys(&mut self, changes: Vec<KeyChange>) -> Result<(), DecideError> {
        let mut changes = changes.into_iter();
        while changes.len() > 0 {
            self.overlay.sql.native.settling = changes.by_ref().take(SESSION_ROWS_MAX).collect();
            self.run_for_rows(0, |session, regexes| session.settle_constraints(regexes))?;
        }
        Ok(())
    }

    /// Ends a statement: runs the actions and checks of its foreign keys, and then its AFTER
    /// triggers.
    pub(in crate::decide) fn fire_after_triggers(&mut self) -> Result<(), DecideError> {
        let NativeState { key_changes, queued, started, .. } = &self.overlay.sql.native;
        if key_changes.is_empty() && queued.is_empty() && started.is_empty() {
            return Ok(());
        }
        let key_changes = std::mem::take(&mut self.overlay.sql.native.key_changes);
        self.settle_keys(key_changes)?;
        let mut queued = std::mem::take(&mut self.overlay.sql.native.queued).into_iter();
        // Group the rows by table and operation for statement triggers, which fire after all row
        // triggers.
        let collect = |target| -> Vec<_> {
            queued.as_slice().iter().filter(|write| write.target() == target).cloned().collect()
        };
        let statements: Vec<_> =
            self.overlay.sql.native.started.drain(..).map(|(target, _)| collect(target)).collect();
        while queued.len() > 0 {
            let writes = queued.by_ref().take(SESSION_ROWS_MAX).collect();
            self.run_for_rows(0, |session, regexes| session.fire_after_triggers(writes, regexes))?;
        }
        for writes in statements.iter().filter(|writes| !writes.is_empty()) {
            self.run_for_rows(0, |session, regexes| {
                session.fire_statement_triggers(writes, false, None, regexes)
            })?;
        }
        Ok(())
    }

    /// If `error` comes from a foreign key or trigger and the staged writes also violate a unique
    /// index, returns the unique violation instead, because PostgreSQL reports it first.
    pub(in crate::decide) fn prefer_unique_violation(&mut self, error: DecideError) -> DecideError {
        let DecideError::Refused(refusal) = &error else { return error };
        let is_checked_after_uniqueness =
            [SQL_ERROR, "reference_violation"].contains(&refusal.code.as_str());
        if !is_checked_after_uniqueness || !self.overlay.sql.native.has_run {
            return error;
        }
        match self.overlay.staged_effects() {
            Err(DecideError::Refused(found)) if found.code == "unique_violation" => found.into(),
            Err(failed @ DecideError::Failed(_)) => failed,
            _ => error,
        }
    }

    /// Calls `run` in a new interpreter session. `request_rows` is the number of the request's rows
    /// that it processes for the first time. Each of them raises the command's budget.
    fn run_for_rows<T>(
        &mut self,
        request_rows: usize,
        run: impl FnOnce(&mut SqlSession<'_>, &mut RequestRegexes) -> SqlResult<T>,
    ) -> Result<T, DecideError> {
        let (principal, guard) = (self.principal, self.guard);
        if self.overlay.sql.native.writes_user {
            (self.principal, self.guard) = (None, None);
        }
        let (mut regexes, mut steps) = (std::mem::take(&mut self.overlay.sql.native.regexes), 0);
        self.overlay.sql.allow_rows(request_rows);
        let result = with_session(self, |session| {
            let before = session.meter().steps();
            let result = run(session, &mut regexes);
            steps = session.meter().steps() - before;
            result
        });
        (self.principal, self.guard) = (principal, guard);
        self.overlay.sql.native.regexes = regexes;
        self.overlay.sql.native.has_run = true;
        self.overlay.sql.native.steps += steps;
        result.map_err(|error| match error {
            // Report a conflict inside a trigger as a generic SQL error. Otherwise the calling
            // service would retry it, or mistake it for a conflict of its own write, such as a
            // duplicate email address.
            DecideError::Refused(refusal) if is_conflict(&refusal) => {
                DecideError::Refused(Refusal { code: SQL_ERROR.to_owned(), ..refusal })
            }
            other => other,
        })
    }
}

fn is_conflict(refusal: &Refusal) -> bool {
    ["already_exists", "unique_violation", "reference_violation", "conflict", "not_found"]
        .contains(&refusal.code.as_str())
}

/// Whether the JSON of a user is that of an operator.
fn is_operator(user: &[u8]) -> bool {
    let mut members = MemberNames::default();
    members.add_name("role");
    let found = crate::document::body::read(user, &members);
    found.is_ok_and(|user| user.get("role").and_then(Value::as_str) == Some(ADMIN))
}
