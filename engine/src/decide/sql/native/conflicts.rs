//! `INSERT ... ON CONFLICT` for PostgREST upserts. The conflict is looked for here, because a
//! default or a BEFORE trigger can provide the key.

use aerodb_proto::{NewDocument, OnConflict};
use aerodb_sql::{HostWrite, IndexDefinition, IndexKind, SqlError};

use super::refuse_sql;
use super::rows::parse_fields;
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::MappedTable;
use crate::decide::change::DocumentPatch;
use crate::decide::error::DecideError;
use crate::decide::refusal;
use crate::decide::target::TargetCollection;
use crate::decide::writer::{OverlayWriter, WrittenDocument};
use crate::document::json::Value;

impl OverlayWriter<'_> {
    /// The ID of the document that has the key of the prepared row.
    pub(super) fn find_duplicate(
        &mut self,
        table: &MappedTable,
        write: &HostWrite,
        on_conflict: &OnConflict,
    ) -> Result<Option<String>, DecideError> {
        let columns = on_conflict.columns.iter().map(|name| table.table.find_field(name));
        let columns = columns.collect::<Result<Vec<_>, _>>().map_err(refuse_sql)?;
        // The conflict target is the primary key or, if the request names columns, a unique index
        // on exactly those columns.
        let is_target = |index: &IndexDefinition| {
            if columns.is_empty() {
                return index.kind == IndexKind::Primary;
            }
            index.kind != IndexKind::Plain
                && !index.is_partial
                && index.fields.len() == columns.len()
                && index.fields.iter().all(|field| columns.contains(field))
        };
        let Some(index) = table.table.definition.indexes.iter().position(is_target) else {
            if columns.is_empty() {
                return Ok(None);
            }
            let message =
                "there is no unique or exclusion constraint matching the ON CONFLICT specification";
            return Err(refuse_sql(SqlError::new("42P10", message)));
        };
        let values = write.new.as_deref().unwrap_or_default();
        let found =
            self.run_for_rows(0, |session, _| session.find_duplicate(&table.table, index, values))?;
        Ok(found.map(|row| row.key.to_string()))
    }

    /// Resolves a conflict with the document `id`: skips the insert, or updates the fields that the
    /// request `sent`. Their values come from `prepared`, the row after defaults and BEFORE
    /// triggers. With `has_key`, the primary key is updated too.
    pub(super) fn resolve_conflict(
        &mut self,
        (target, table): (&TargetCollection, &MappedTable),
        id: &str,
        (sent, prepared): (&NewDocument, &NewDocument),
        has_key: bool,
        on_conflict: &OnConflict,
    ) -> Result<WrittenDocument, DecideError> {
        if on_conflict.ignores_duplicates {
            return Ok(WrittenDocument::skipped(&sent.id));
        }
        let existing = self.overlay.document(target.id, id)?;
        let needed = [AccessOperation::Update, AccessOperation::Select];
        // `check_before` applies policies. Other callers, such as scoped keys, need both
        // permissions on the collection.
        let is_in_scope = self.principal.is_none_or(|principal| {
            principal.is_bound_by_policies()
                || needed.iter().all(|it| principal.may(*it, &target.name))
        });
        let is_allowed =
            match self.check_before(target, id, existing.as_ref(), AccessOperation::Update) {
                Ok(()) => is_in_scope,
                Err(DecideError::Refused(_)) => false,
                Err(failed) => return Err(failed),
            };
        if !is_allowed {
            // Omit the document's ID from the error, because the caller may not be allowed to know
            // it.
            let detail = format!(
                "the row conflicts with a row of {:?} that this caller cannot update",
                table.collection
            );
            return Err(refusal("forbidden", detail).into());
        }
        let new_id = Some(prepared.id.as_str()).filter(|new| has_key && *new != id);
        let (sent, prepared) = (parse_fields(sent)?, parse_fields(prepared)?);
        let values =
            sent.as_object().unwrap_or_default().iter().map(|(name, _)| {
                (name.clone(), prepared.get(name).cloned().unwrap_or(Value::Null))
            });
        let mut patch: Vec<_> = values.collect();
        if let Some(new_id) = new_id {
            self.find_field_access(target, AccessOperation::Update).check("id")?;
            patch.push(("id".to_owned(), Value::from(new_id)));
        }
        if !patch.is_empty() {
            patch = vec![("$set".to_owned(), Value::Object(patch))];
        }
        let patch = DocumentPatch::parse(&Value::Object(patch).to_bytes(), self.limits)?;
        self.patch_existing(target, id, &patch, existing)
    }
}
