//! Indexes and references that a large collection gets before its rows.
//!
//! Maintaining them during the load is much cheaper than building them afterwards, which reads the
//! collection again and replicates every entry. They must not keep a row out, so the first refused
//! write removes them, and they are then built after the load like those of other collections.

use aerodb_migration::CollectionPlan;
use serde_json::Value;
use tokio::sync::OnceCell;

use super::definitions;
use super::result::MoveResult;
use crate::shared::client::ClusterClient;

/// With fewer rows, a build takes no noticeable time.
const ROWS_MIN: u64 = 5_000;

/// The keys of one collection that exist while its rows are loaded.
pub(super) struct EarlyKeys {
    keys: CollectionPlan,
    removed: OnceCell<()>,
}

impl EarlyKeys {
    /// Selects the ordered indexes, and the references to collections for which `is_loaded` holds.
    pub(super) fn select(
        planned: &CollectionPlan,
        is_loaded: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        if planned.documents.is_some_and(|rows| rows < ROWS_MIN) {
            return None;
        }
        let has_target = |it: &&Value| it["collection"].as_str().is_some_and(&is_loaded);
        let keys = CollectionPlan {
            name: planned.name.clone(),
            indexes: planned.indexes.iter().filter(|it| it["fields"].is_array()).cloned().collect(),
            references: planned.references.iter().filter(has_target).cloned().collect(),
            ..CollectionPlan::default()
        };
        Some(Self { keys, removed: OnceCell::new() })
    }

    /// Creates the keys. Rejections are ignored, because the attempt after the load reports them.
    pub(super) async fn create(&self, client: &ClusterClient) -> anyhow::Result<()> {
        let mut ignored = MoveResult::default();
        definitions::create_indexes(client, &self.keys, &mut ignored).await?;
        definitions::wait_for_indexes(client, &self.keys, &mut ignored).await?;
        definitions::set_references(client, &self.keys, &mut ignored).await
    }

    /// Whether the keys can still reject a write.
    pub(super) fn are_enforced(&self) -> bool {
        !self.removed.initialized()
    }

    /// Drops the keys, or waits until a concurrent call has done so.
    pub(super) async fn remove(&self, client: &ClusterClient) -> anyhow::Result<()> {
        self.removed.get_or_try_init(|| definitions::remove_keys(client, &self.keys)).await?;
        Ok(())
    }
}
