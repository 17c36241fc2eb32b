//! Records the rows that a statement writes, so that unique and foreign keys can be checked later.

use aerodb_sql::{ItemDecoder, ItemEncoder, RowOperation, SpooledItem, SqlResult};

use crate::storage::state::record::DocumentRecord;

/// A document with its ID.
#[derive(Clone)]
pub(in crate::decide::sql) struct DocumentVersion {
    pub(in crate::decide::sql) id: String,
    pub(in crate::decide::sql) record: DocumentRecord,
}

impl DocumentVersion {
    pub(in crate::decide::sql) fn new(id: &str, record: DocumentRecord) -> Self {
        Self { id: id.to_owned(), record }
    }
}

/// The source of a change. Native (document API) requests have their own error codes for violated
/// keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::decide::sql) enum ChangeOrigin {
    /// A SQL statement, or one of its foreign key actions.
    Sql,
    /// A native request.
    Request,
    /// A foreign key action of a native request.
    RequestAction,
}

impl ChangeOrigin {
    pub(in crate::decide::sql) fn classify(is_native: bool, is_action: bool) -> Self {
        match (is_native, is_action) {
            (false, _) => Self::Sql,
            (true, false) => Self::Request,
            (true, true) => Self::RequestAction,
        }
    }
}

/// One write. The two versions have different IDs if the primary key has changed.
pub(in crate::decide::sql) struct DocumentChange {
    pub(in crate::decide::sql) collection: u32,
    pub(in crate::decide::sql) old: Option<DocumentVersion>,
    pub(in crate::decide::sql) new: Option<DocumentVersion>,
    pub(in crate::decide::sql) origin: ChangeOrigin,
    /// Whether a foreign key action, such as `ON DELETE CASCADE`, made this write.
    pub(in crate::decide::sql) is_action: bool,
    /// Whether PostgreSQL would enforce no foreign key for it: it was made with
    /// `session_replication_role = replica`, or under `DISABLE TRIGGER ALL` on its table.
    pub(in crate::decide::sql) suspends_keys: bool,
    /// Its number among the writes of its statement, from 1.
    pub(in crate::decide::sql) position: usize,
}

impl DocumentChange {
    pub(in crate::decide::sql) fn operation(&self) -> RowOperation {
        RowOperation::classify(self.old.as_ref(), self.new.as_ref())
    }

    /// Whether the write frees the old ID, by deleting the row or changing its primary key.
    pub(in crate::decide::sql) fn vacates_id(&self) -> bool {
        self.old.as_ref().is_some_and(|old| self.new.as_ref().is_none_or(|new| new.id != old.id))
    }
}

fn decode_version(decoder: &mut ItemDecoder<'_>) -> SqlResult<Option<DocumentVersion>> {
    if !decoder.read_bool()? {
        return Ok(None);
    }
    let id = String::decode(decoder)?;
    let record = decoder.read_bytes(|bytes| DocumentRecord::decode_inline(id.as_bytes(), bytes))?;
    Ok(Some(DocumentVersion { id, record }))
}

impl SpooledItem for DocumentChange {
    fn measure_memory(&self) -> usize {
        let versions = self.old.iter().chain(&self.new);
        size_of::<Self>() + versions.map(|it| it.id.len() + it.record.body.len()).sum::<usize>()
    }

    fn encode(&self, encoder: &mut ItemEncoder) {
        encoder.write_bool(self.origin != ChangeOrigin::Sql);
        encoder.write_bool(self.is_action);
        encoder.write_number(self.collection as usize);
        for version in [&self.old, &self.new] {
            encoder.write_bool(version.is_some());
            if let Some(DocumentVersion { id, record }) = version {
                id.encode(encoder);
                encoder.write_bytes(&record.encode());
            }
        }
        encoder.write_bool(self.suspends_keys);
        encoder.write_number(self.position);
    }

    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self> {
        let is_native = decoder.read_bool()?;
        let is_action = decoder.read_bool()?;
        Ok(Self {
            collection: decoder.read_number()? as u32,
            old: decode_version(decoder)?,
            new: decode_version(decoder)?,
            origin: ChangeOrigin::classify(is_native, is_action),
            is_action,
            suspends_keys: decoder.read_bool()?,
            position: decoder.read_number()?,
        })
    }
}
