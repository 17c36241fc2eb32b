//! The overlay as the source of SQL scans: applied, pending and staged documents.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::host::OverlayHost;
use crate::base::vault_key::VaultKey;
use crate::catalog::Catalog;
use crate::decide::overlay::Overlay;
use crate::document::index::{CompiledIndex, EntryRole};
use crate::query::index_usage::IndexUsage;
use crate::query::sql::ScanSource;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;

/// A lower bound of the applied revision, and a snapshot of the applied state. The snapshot is
/// taken lazily, because lookups by ID never need it. Changes that are applied later are not
/// missed: they stay in the overlay until the command ends.
pub(super) type AppliedState = OnceCell<(u64, Arc<dyn KvSnapshot>)>;

pub(in crate::decide) struct OverlaySource<'a> {
    pub(in crate::decide) overlay: &'a Overlay,
    pub(in crate::decide) applied: &'a AppliedState,
}

impl OverlayHost<'_, '_> {
    pub(super) fn source(&self) -> OverlaySource<'_> {
        OverlaySource { overlay: self.writer.overlay, applied: &self.applied }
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
        self.applied.get_or_init(|| self.overlay.applied()).clone()
    }

    fn read_document(&self, collection: u32, id: &str) -> Result<Option<Bytes>, Error> {
        Ok(self.overlay.document(collection, id)?.map(|document| document.body))
    }

    fn list_changed_roles(
        &self,
        collection: u32,
        index: &Arc<CompiledIndex>,
    ) -> Result<Vec<EntryRole>, Error> {
        self.overlay.list_changed_roles(collection, index)
    }

    fn is_changed(&self, collection: u32, id: &str) -> bool {
        self.overlay.is_changed(collection, id)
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
        self.overlay.list_changed_keys((collection, index), (from, to), reverse, limit)
    }
}
