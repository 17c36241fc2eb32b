//! Passes *native* writes to the interpreter. They come from the document API, `/rest/v1` or a
//! built-in service instead of a SQL statement.
//!
//! Each method of [`OverlayWriter`] that writes or deletes a document first calls
//! [`OverlayWriter::find_sql_table`]. The document then becomes a row of the command's open
//! [statement], and the interpreter writes it as it writes any row. Only restores bypass this.

mod moves;
mod requests;
mod rows;
mod selection;
mod services;
mod statement;

use std::sync::Arc;

use aerodb_proto::OnConflict;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{RowOperation, SessionZone, SqlError};

pub(super) use requests::RequestedRow;
pub(super) use services::ServiceRow;

use crate::catalog::credential::{ADMIN, USERS};
use crate::catalog::sql::rows::parse_document;
use crate::catalog::sql::user_rows::is_visible_user;
use crate::catalog::sql::{MappedTable, TableKind, to_refusal};
use crate::decide::access::file_names::OBJECTS;
use crate::decide::base::change::DocumentPatch;
use crate::decide::base::error::DecideError;
use crate::decide::base::stored::parse_stored;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::document::json::{MemberNames, Value};
use crate::storage::state::record::DocumentRecord;

/// The SQL state of the native writes of the command being decided.
#[derive(Default)]
pub(in crate::decide) struct NativeState {
    statement: Option<Box<statement::NativeStatement>>,
    /// The documents that only foreign key actions have changed.
    pub(in crate::decide) cascaded_count: usize,
    file_move: Option<moves::FileMove>,
    /// The command writes a user or a session. Its triggers run without a caller, as they do in
    /// Supabase, whose auth server has its own database role.
    pub(super) writes_user: bool,
    /// The first table written that can have SQL, and the operation. The query statistics list the
    /// command under them.
    pub(super) first_write: Option<(u32, RowOperation)>,
    /// Whether any SQL has run for the command's rows.
    pub(in crate::decide) has_run: bool,
    /// The SQL work units spent so far.
    pub(in crate::decide) units: u64,
}

impl NativeState {
    /// Drops the statement, after its writes were rolled back.
    pub(in crate::decide) fn discard_statement(&mut self) {
        self.statement = None;
    }
}

/// How a request inserts a document.
#[derive(Clone, Copy, Default)]
pub(in crate::decide) struct InsertOptions<'a> {
    /// The request had no ID, and the API generated one.
    pub(in crate::decide) is_id_generated: bool,
    /// The request has sent `NULL` for the key, so its default does not apply. From feature level
    /// 10, a transaction encodes this as a generated ID that is empty.
    pub(in crate::decide) is_key_null: bool,
    pub(in crate::decide) on_conflict: Option<&'a OnConflict>,
    /// The ID was looked up before any SQL ran for the row, and no document had it.
    pub(in crate::decide) is_id_free: bool,
    /// The row is inserted as by SQL, which assigns no ID to a key without a default.
    pub(in crate::decide) is_sql_insert: bool,
    /// No later operation of the request can release a unique value.
    pub(in crate::decide) has_only_inserts: bool,
}

/// The kind of operation behind a write. It determines the fields that `UPDATE OF` triggers see.
#[derive(Clone, Copy)]
pub(in crate::decide) enum WriteOrigin<'a> {
    Insert(InsertOptions<'a>),
    /// A replacement, which counts as assigning every field.
    Replace,
    Patch(&'a DocumentPatch),
    /// A write by the engine itself. Only the changed fields are assigned, and no policy applies.
    Internal,
}

impl<'a> WriteOrigin<'a> {
    fn insert_options(self) -> InsertOptions<'a> {
        if let Self::Insert(options) = self { options } else { InsertOptions::default() }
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
            return Err(refuse_sql(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message)));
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
        let table = table.clone();
        if table.kind == TableKind::AuthSessions {
            // The sessions of those users are exempt for the same reasons.
            if !self.has_visible_user(versions.next().unwrap_or_default())? {
                return Ok(None);
            }
            self.overlay.sql.native.writes_user = true;
        }
        table.check_writable().map_err(refuse_sql)?;
        Ok(Some(table))
    }

    /// Whether the JSON of a session names a user who has a row in `auth.users`.
    fn has_visible_user(&self, session: &[u8]) -> Result<bool, DecideError> {
        let Some(users) = self.overlay.catalog().get(USERS.name) else { return Ok(false) };
        let session = parse_document(session).map_err(refuse_sql)?;
        let user_id = session.get("user").and_then(Value::as_str).unwrap_or_default();
        let Some(user) = self.overlay.document(users.id, user_id)? else { return Ok(false) };
        Ok(is_visible_user(&parse_stored(&user)?))
    }

    /// The time zone that the request asks for, or else the database's. `None` is UTC.
    fn find_request_zone(&self) -> Result<Option<SessionZone>, DecideError> {
        let name = self.overlay.sql.request_settings.as_ref().and_then(|all| all.get("timezone"));
        if let Some(name) = name {
            let zone = SessionZone::find(name).map_err(refuse_sql)?;
            return Ok((!zone.is_utc()).then_some(zone));
        }
        let zone = self.overlay.catalog().sql().catalog().default_zone();
        Ok((!zone.is_utc()).then(|| zone.clone()))
    }

    /// Whether the collection stores a SQL table.
    pub(in crate::decide) fn is_sql_table(&self, collection: u32) -> bool {
        self.overlay.catalog().by_id(collection).is_some_and(|it| it.is_sql_table())
    }

    /// Whether the references to `collection` are enforced as foreign keys, because it or one of
    /// its referrers has SQL definitions.
    pub(in crate::decide) fn is_foreign_key_target(&self, collection: u32) -> bool {
        let catalog = self.overlay.catalog();
        let has_sql = |id: u32| catalog.by_id(id).is_some_and(|it| it.sql_table.is_some());
        catalog.referrers(collection).iter().any(|(it, _)| has_sql(*it) || has_sql(collection))
    }
}

/// Whether the JSON of a user is that of an operator.
fn is_operator(user: &[u8]) -> bool {
    let mut members = MemberNames::default();
    members.add_name("role");
    let found = crate::document::body::read(user, &members);
    found.is_ok_and(|user| user.get("role").and_then(Value::as_str) == Some(ADMIN))
}
