//! Fires SQL triggers when the auth or storage service writes a document that SQL sees as a row of
//! `auth.users`, `auth.sessions`, `storage.objects` or `storage.buckets`.
//!
//! The document is converted to a row, which the SQL interpreter passes through the triggers. The
//! resulting row is captured in a [`ServiceRow`] instead of being stored, because the document has
//! more fields than the row. It is then merged back into the document.
//!
//! A user's document also holds the rows of `auth.identities` and
//! `auth.mfa_factors`, called its *parts*, whose writes are found by comparing two versions.

use aerodb_proto::NewDocument;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{RowWrite, SqlError, SqlValue, StoredRow, TableField};

use super::requests::has_same_content;
use super::rows::{list_changes, parse_fields};
use super::{WriteOrigin, refuse_sql};
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::user_rows::read_user_rows;
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::base::error::{DecideError, already_exists};
use crate::decide::base::stored::parse_stored;
use crate::decide::sql::keys::changes::DocumentVersion;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::{OverlayWriter, WrittenDocument};
use crate::document::body;
use crate::document::json::Value;
use crate::storage::state::record::DocumentRecord;

/// The row of a service's table that the interpreter is writing.
#[derive(Default)]
pub(in crate::decide::sql) struct ServiceRow {
    pub(in crate::decide::sql) old: Option<StoredRow>,
    /// The row as the BEFORE triggers have left it.
    new: Option<Vec<SqlValue>>,
    /// False if a BEFORE trigger has skipped the row.
    is_accepted: bool,
    /// Whether [`split_confirmation`] applies to this write.
    splits_confirmation: bool,
    /// The update that confirms a new user.
    confirmation: Option<RowWrite>,
}

impl ServiceRow {
    /// Receives the row from the interpreter, once the BEFORE triggers have run.
    pub(in crate::decide::sql) fn accept(
        &mut self,
        table: &MappedTable,
        new: Option<&mut [SqlValue]>,
    ) {
        self.is_accepted = true;
        self.new = new.as_deref().map(<[SqlValue]>::to_vec);
        if self.splits_confirmation {
            self.confirmation = new.and_then(|inserted| split_confirmation(table, inserted));
        }
    }
}

/// Splits the insert of a confirmed user into an unconfirmed insert and an update, and returns the
/// update. Supabase always writes users in these two steps, and AFTER triggers rely on that.
fn split_confirmation(table: &MappedTable, inserted: &mut [SqlValue]) -> Option<RowWrite> {
    let find = |name: &str| table.table.row_type.find(name);
    let email = find("email_confirmed_at").filter(|at| !inserted[*at].is_null())?;
    let key = inserted[table.id_column()?].to_string().into();
    let confirmed = inserted.to_vec();

    // Without the email confirmation, only a phone confirmation can set `confirmed_at`.
    inserted[find("confirmed_at")?] = confirmed[find("phone_confirmed_at")?].clone();
    inserted[email] = SqlValue::Null;
    Some(RowWrite {
        generated_id: None,
        table: table.table.clone(),
        old: Some(StoredRow { key, values: inserted.to_vec() }),
        new: Some(confirmed),
        assigned: vec![TableField::Column(email)],
    })
}

impl OverlayWriter<'_> {
    /// Writes the service's document `sent` over `existing`.
    pub(super) fn write_service_document(
        &mut self,
        (target, table): (&TargetCollection, &MappedTable),
        sent: &NewDocument,
        existing: Option<DocumentRecord>,
        origin: WriteOrigin<'_>,
    ) -> Result<WrittenDocument, DecideError> {
        let id = &sent.id;
        let stamp = self.stamp;
        let created_ms = existing.as_ref().map_or(stamp.time_ms, |it| it.created_ms);
        let mut document = sent.clone();
        let mut body = body::render(sent, created_ms, stamp.time_ms, stamp.revision);
        // Triggers see a moved file as an update of the document under its former ID.
        let former = existing.as_ref().or(self.find_moved_file(&target.name, id));
        let write = self.describe_service_write(table, sent, &body, former)?;
        let proposed = write.new.clone();
        // An update that changes no column fires only the triggers of the parts.
        let row = if write.assigned.is_empty() {
            ServiceRow::default()
        } else {
            self.write_service_row(table, write)?
        };

        // Copy the changes of BEFORE triggers back into the document.
        if let Some(mut values) = row.new.filter(|new| Some(new) != proposed.as_ref()) {
            let fields = table.write_fields(&mut values, Some(&body)).map_err(refuse_sql)?;
            document.fields = fields.to_bytes().into();
            body = body::render(&document, created_ms, stamp.time_ms, stamp.revision);
        }

        // Check the caller's policies against the final document.
        if !matches!(origin, WriteOrigin::Internal) {
            let operation =
                if existing.is_some() { AccessOperation::Update } else { AccessOperation::Insert };
            self.check_after(target, id, &body, operation)?;
        }
        self.write_user_parts(table, existing.as_ref(), Some(&body))?;
        if let Some(update) = row.confirmation {
            self.resume_statement(|session, statement| session.report_row(statement, update))?;
        }

        // Stage the document, unless the write changes nothing.
        self.check_not_rewritten(target, id, existing.as_ref())?;
        if let Some(existing) = &existing
            && self.keeps_unchanged_version(target, origin)
            && has_same_content(&existing.body, &body)
        {
            return Ok(WrittenDocument::unchanged(id, existing.clone()));
        }
        let old = existing.clone().map(|record| DocumentVersion::new(id, record));
        let record = DocumentRecord {
            revision: stamp.revision,
            created_ms,
            reserved_xmin: 0,
            body: body.clone().into(),
        };
        self.record_change(target.id, old, Some(DocumentVersion::new(id, record)));
        self.stage_created_at(&target.unchecked(), &document, body, created_ms, existing)
    }

    /// Deletes the service's document `existing`, whose row `write` deletes.
    pub(super) fn delete_service_document(
        &mut self,
        (target, table): (&TargetCollection, &MappedTable),
        id: &str,
        existing: DocumentRecord,
        write: RowWrite,
    ) -> Result<(), DecideError> {
        self.write_service_row(table, write)?;
        self.record_change(target.id, Some(DocumentVersion::new(id, existing.clone())), None);
        self.write_user_parts(table, Some(&existing), None)?;
        self.check_not_rewritten(target, id, Some(&existing))?;
        self.overlay.stage_document(target.id, id, Some(existing), None);
        Ok(())
    }

    /// Converts the write of the document `sent` over `former` to a row write. `body` is the stored
    /// form of `sent`.
    fn describe_service_write(
        &self,
        table: &MappedTable,
        sent: &NewDocument,
        body: &[u8],
        former: Option<&DocumentRecord>,
    ) -> Result<RowWrite, DecideError> {
        let old = self.read_old_row(table, former)?;
        self.meter.spend(body::estimate_parse_units(&sent.fields))?;
        let new = self.convert_row(|charge| table.read_row_within(body, charge))?.values;
        let assigned = match old.as_ref().zip(former) {
            Some((old, former)) => {
                list_changes(table, &old.values, &read_with_old_times(table, sent, former)?)
            }
            None => (0..table.table.definition.columns.len()).map(TableField::Column).collect(),
        };
        Ok(RowWrite {
            table: table.table.clone(),
            old,
            new: Some(new),
            assigned,
            generated_id: None,
        })
    }

    /// Passes `write` through the interpreter to fire its triggers. Fails if one skips the row.
    fn write_service_row(
        &mut self,
        table: &MappedTable,
        write: RowWrite,
    ) -> Result<ServiceRow, DecideError> {
        let splits_confirmation = table.kind == TableKind::AuthUsers && write.old.is_none();
        let row =
            ServiceRow { old: write.old.clone(), splits_confirmation, ..ServiceRow::default() };
        self.overlay.sql.budget.rows += 1;

        // While `service_row` is set, the interpreter's write ends in `ServiceRow::accept`.
        self.open_statement().host.service_row = Some(Box::new(row));
        self.resume_statement(|session, statement| session.write_row(statement, write, None))?;
        let row = self.open_statement().host.service_row.take();
        // The service's other writes, such as sessions or file content, depend on the row.
        row.map(|row| *row).filter(|row| row.is_accepted).ok_or_else(|| {
            let name = table.table.qualified_name();
            let message = format!(
                "a trigger on {name} cannot skip a row: return the row or raise an exception"
            );
            refuse_sql(SqlError::new(sqlstate::TRIGGERED_ACTION_EXCEPTION, message))
        })
    }

    /// If `table` is `auth.users`, writes the parts that differ between two versions of a user.
    fn write_user_parts(
        &mut self,
        table: &MappedTable,
        old: Option<&DocumentRecord>,
        new: Option<&[u8]>,
    ) -> Result<(), DecideError> {
        if table.kind != TableKind::AuthUsers {
            return Ok(());
        }
        let schema = self.overlay.catalog().sql().clone();
        for part in schema.list_user_views_with_triggers() {
            let read = |body: Option<&[u8]>| {
                body.map_or(Ok(Vec::new()), |body| read_user_rows(part, body)).map_err(refuse_sql)
            };
            for write in compare_rows(part, read(old.map(|it| &it.body[..]))?, read(new)?) {
                let proposed = write.new.clone();
                if self.write_service_row(part, write)?.new != proposed {
                    let name = part.table.qualified_name();
                    let message = format!("a trigger on {name} cannot change the row");
                    return Err(refuse_sql(SqlError::new(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        message,
                    )));
                }
            }
        }
        Ok(())
    }

    /// Fails unless the document `id` is still `existing`, which a BEFORE trigger may have changed.
    pub(super) fn check_not_rewritten(
        &self,
        target: &TargetCollection,
        id: &str,
        existing: Option<&DocumentRecord>,
    ) -> Result<(), DecideError> {
        let now = self.overlay.document(target.id, id)?;
        if now.as_ref().map(|it| &it.body) == existing.map(|it| &it.body) {
            return Ok(());
        }
        if existing.is_none() {
            return Err(already_exists(&target.name, id).into());
        }
        let message = "the row was already modified by an operation triggered by the current \
                       command; use an AFTER trigger";
        Err(refuse_sql(SqlError::new(sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION, message)))
    }
}

/// The writes that turn the rows `old` into `new`.
fn compare_rows(part: &MappedTable, mut old: Vec<StoredRow>, new: Vec<StoredRow>) -> Vec<RowWrite> {
    let describe = |old, new, assigned| RowWrite {
        table: part.table.clone(),
        old,
        new,
        assigned,
        generated_id: None,
    };
    let mut writes = Vec::new();
    for row in new {
        let before = old.iter().position(|it| it.key == row.key).map(|at| old.remove(at));
        let assigned = match &before {
            Some(before) => list_changes(part, &before.values, &row.values),
            None => (0..row.values.len()).map(TableField::Column).collect(),
        };
        if !assigned.is_empty() {
            writes.push(describe(before, Some(row.values), assigned));
        }
    }
    old.into_iter().map(|row| describe(Some(row), None, Vec::new())).chain(writes).collect()
}

/// Converts `sent` to a row, using the system fields of `existing`. A comparison with the old row
/// then ignores the timestamps that every write changes.
fn read_with_old_times(
    table: &MappedTable,
    sent: &NewDocument,
    existing: &DocumentRecord,
) -> Result<Vec<SqlValue>, DecideError> {
    let mut fields = parse_fields(sent)?;
    let stored = parse_stored(existing)?;
    if let Value::Object(members) = &mut fields {
        let header = stored.as_object().unwrap_or_default().iter();
        members.extend(header.filter(|(name, _)| name.starts_with('_')).cloned());
    }
    table.read_values(Some(&sent.id), &fields).map_err(refuse_sql)
}
