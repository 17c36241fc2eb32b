//! Tells a cluster's first deployment from later ones.

use crate::shared::client::{ClusterClient, Error};
use crate::tools::admin_requests::{DEFINITIONS, read_optional};

/// Only the first deployment sets Supabase's defaults for omitted keys, so that later ones keep
/// what an operator has changed since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeploymentStage {
    First,
    Later,
}

impl DeploymentStage {
    /// A cluster has been deployed to if it has a migration history or an upload limit, which every
    /// first deployment sets. Tables, users and other data do not count.
    pub(crate) async fn read(client: &ClusterClient) -> Result<Self, Error> {
        let definitions = read_optional(client, DEFINITIONS).await?;
        let migrations = read_optional(client, "/admin/sql/migrations").await?;
        let has_history = migrations["applied"].as_array().is_some_and(|it| !it.is_empty());
        let has_limit = definitions["file_size_limit"].is_u64();
        let is_first = definitions.is_object() && !has_history && !has_limit;
        Ok(if is_first { Self::First } else { Self::Later })
    }
}
