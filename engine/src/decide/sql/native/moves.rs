//! The storage service moves a file by deleting its document and writing one under another ID.
//! Triggers on `storage.objects` see one update, as they do in Supabase, so that a trigger that
//! cleans up after deleted files does not act on a file that still exists.

use aerodb_proto::Operation;
use aerodb_proto::operation::Action;

use crate::decide::access::file_names::OBJECTS;
use crate::decide::base::error::DecideError;
use crate::decide::write::writer::OverlayWriter;
use crate::document::json::{MemberNames, Value};
use crate::storage::state::record::DocumentRecord;

/// The member that identifies a file, whatever its name is.
const OBJECT_ID: &str = "object_id";

/// The move that the transaction's latest deletion of a file began.
pub(super) struct FileMove {
    old: DocumentRecord,
    new_id: String,
}

impl OverlayWriter<'_> {
    /// Records a move if `operation` deletes a file and the next file operation in `later` writes a
    /// document with the same object ID.
    pub(in crate::decide) fn detect_file_move(
        &mut self,
        operation: &Operation,
        later: &[Operation],
    ) -> Result<(), DecideError> {
        if operation.collection != OBJECTS || !matches!(operation.action, Some(Action::Delete(_))) {
            return Ok(());
        }
        self.overlay.sql.native.file_move = None;
        let catalog = self.overlay.catalog();
        let has_triggers =
            catalog.sql_definitions().is_some_and(|all| !all.service_triggers.is_empty());
        if let Some(objects) = catalog.get(OBJECTS)
            && (has_triggers || catalog.has_sql_behavior(objects, aerodb_sql::RowOperation::Delete))
            && let Some(next) = later.iter().find(|next| next.collection == OBJECTS)
            && let Some(Action::Put(fields)) = &next.action
            && let Some(old) = self.overlay.document(objects.id, &operation.id)?
            && read_object_id(fields).is_some_and(|id| Some(id) == read_object_id(&old.body))
        {
            self.overlay.sql.native.file_move = Some(FileMove { old, new_id: next.id.clone() });
        }
        Ok(())
    }

    /// The document that a file had before it was moved to `id` of `collection`.
    pub(super) fn find_moved_file(&self, collection: &str, id: &str) -> Option<&DocumentRecord> {
        let file_move = self.overlay.sql.native.file_move.as_ref()?;
        (collection == OBJECTS && file_move.new_id == id).then_some(&file_move.old)
    }
}

fn read_object_id(object: &[u8]) -> Option<Value> {
    let mut members = MemberNames::default();
    members.add_name(OBJECT_ID);
    crate::document::body::read(object, &members).ok()?.get(OBJECT_ID).cloned()
}
