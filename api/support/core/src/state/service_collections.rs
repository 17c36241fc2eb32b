//! Creates the system collections of services ahead of their first write. Creating one on demand
//! would need the catalog lock, which a transaction with DDL can hold for hours.

use std::sync::OnceLock;

use aerodb_api_http::error::Problem;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};

use super::ApiState;

type CollectionsSlot = OnceLock<&'static [&'static [SystemCollection]]>;

impl ApiState {
    /// Sets the collections of [`Self::create_service_collections`]. Call it at startup.
    pub fn set_service_collections(&self, collections: &'static [&'static [SystemCollection]]) {
        self.service::<CollectionsSlot>().get_or_init(|| collections);
    }

    /// Creates the missing collections of all services. Call it before planning a transaction that
    /// may hold the catalog lock for long. A failure is only logged, because that transaction may
    /// be the one that frees a full disk.
    pub async fn create_service_collections(&self) {
        let declared = self.service::<CollectionsSlot>().get().copied().unwrap_or_default();
        if let Err(problem) = self.create_missing_collections(declared.concat()).await {
            let error = problem.detail();
            tracing::warn!(%error, "cannot create the system collections of services in advance");
        }
    }

    /// Creates those of `collections` that this node's catalog lacks, in one write.
    pub async fn create_missing_collections(
        &self,
        mut collections: Vec<SystemCollection>,
    ) -> Result<(), Problem> {
        let catalog = self.catalog();
        collections.retain(|collection| catalog.get(collection.name).is_none());
        if collections.is_empty() {
            return Ok(());
        }
        let write = collections.iter().try_fold(SystemWrite::new(), SystemWrite::create)?;
        Box::pin(self.write_as_service(write, None)).await.map(drop)
    }
}
