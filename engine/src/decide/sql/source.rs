//! The overlay as the source of SQL scans: applied, pending and staged documents.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_sql::RowVisibility;

use super::host::OverlayHost;
use crate::base::vault_key::VaultKey;
use crate::base::work::WorkMeter;
use crate::catalog::Catalog;
use crate::decide::overlay::Overlay;
use crate::decide::overlay::earlier_keys::KeyListing;
use crate::document::index::{CompiledIndex, EntryRole};
use crate::query::index_usage::IndexUsage;
use crate::query::sql::ScanSource;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::body::RecordBody;

/// A lower bound of the applied revision, and a snapshot of the applied state. The snapshot is
/// taken lazily, because lookups by ID never need it. Changes that are applied later are not
/// missed: they stay in the overlay until the command ends.
pub(super) type AppliedState = OnceCell<(u64, Arc<dyn KvSnapshot>)>;

pub(in crate::decide) struct OverlaySource<'a> {
    pub(in crate::decide) overlay: &'a Overlay,
    pub(in crate::decide) applied: &'a AppliedState,
    pub(in crate::decide) visibility: WriteVisibility<'a>,
}

/// The writes of the current command that a scan sees.
#[derive(Clone, Copy)]
pub(in crate::decide) enum WriteVisibility<'a> {
    All,
    /// Those before the current statement. Hiding the others is charged to the meter.
    BeforeStatement(&'a WorkMeter<'a>),
}

impl OverlayHost<'_, '_> {
    /// The latest state, on which constraints are checked.
    pub(super) fn source(&self) -> OverlaySource<'_> {
        let visibility = WriteVisibility::All;
        OverlaySource { overlay: self.writer.overlay, applied: &self.applied, visibility }
    }

    /// Calls `read` for an estimate. That only chooses a plan, so its reads cause no conflict.
    pub(super) fn read_statistics<T>(&self, read: impl FnOnce(&OverlaySource<'_>) -> T) -> T {
        let source = self.source();
        match &source.overlay.detached {
            Some(state) => state.snapshot.read_unrecorded(|| read(&source)),
            None => read(&source),
        }
    }

    /// The state that the current statement reads.
    pub(super) fn statement_source(&self) -> OverlaySource<'_> {
        if self.statement.cursor_rows == Some(RowVisibility::Latest) {
            return self.source();
        }
        OverlaySource {
            visibility: WriteVisibility::BeforeStatement(self.writer.meter),
            ..self.source()
        }
    }
}

impl ScanSource for OverlaySource<'_> {
    fn request_settings(&self) -> Option<&BTreeMap<String, String>> {
        self.overlay.sql.request_settings.as_ref()
    }

    fn vault_key(&self) -> Option<&VaultKey> {
        self.overlay.use_vault_key()
    }

    fn index_usage(&self) -> &IndexUsage {
        self.overlay.index_usage()
    }

    fn catalog(&self) -> &Catalog {
        self.overlay.catalog()
    }

    fn applied(&self) -> (u64, Arc<dyn KvSnapshot>) {
        if matches!(self.visibility, WriteVisibility::BeforeStatement(_))
            && self.overlay.earlier_revision().is_some()
        {
            return self.overlay.applied_for_statement();
        }
        self.applied.get_or_init(|| self.overlay.applied()).clone()
    }

    fn read_document(&self, collection: u32, id: &str) -> Result<Option<RecordBody>, Error> {
        let document = match self.visibility {
            WriteVisibility::All => self.overlay.document(collection, id)?,
            WriteVisibility::BeforeStatement(_) => self.overlay.before_statement(collection, id)?,
        };
        Ok(document.map(|document| document.body))
    }

    fn list_changed_roles(
        &self,
        collection: u32,
        index: &Arc<CompiledIndex>,
    ) -> Result<Vec<EntryRole>, Error> {
        self.overlay.list_changed_roles(collection, index)
    }

    fn is_changed(&self, collection: u32, id: &str) -> bool {
        match self.visibility {
            WriteVisibility::All => self.overlay.is_changed(collection, id),
            WriteVisibility::BeforeStatement(_) => {
                self.overlay.is_changed_before_statement(collection, id)
            }
        }
    }

    fn list_changed_keys(
        &self,
        collection: u32,
        index: Option<u32>,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let find = |id: u32| {
            let mut indexes = self.overlay.catalog().indexes(collection).iter();
            indexes.find(|index| index.definition.id == id).ok_or_else(|| {
                Error::Inconsistent(format!("index {id} is missing from collection {collection}"))
            })
        };
        let index = index.map(find).transpose()?;
        if let WriteVisibility::BeforeStatement(meter) = self.visibility {
            let listing = KeyListing { collection, index, from, to, is_reversed: reverse, limit };
            return self.overlay.list_earlier_keys(&listing, meter);
        }
        self.overlay.list_changed_keys((collection, index), (from, to), reverse, limit)
    }
}
