//! An empty, temporary node that cannot open any connection, on which untried SQL is harmless.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use tempfile::TempDir;

use super::node::RunningNode;
use crate::shared::client::ClusterClient;
use crate::shared::dev_project::load_service_key;
use crate::shared::local_node::{LOCAL_MARKER, LocalNodeSpec};

/// Dropping it kills the node, and then deletes its data.
pub(crate) struct IsolatedNode {
    node: RunningNode,
    _directory: TempDir,
}

impl IsolatedNode {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("aerodb-check-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        let data_dir = directory.path().join("data");
        fs::create_dir(&data_dir)?;
        fs::write(data_dir.join(LOCAL_MARKER), "")?;
        let (service_key, _) = load_service_key(directory.path(), None)?;
        let spec = LocalNodeSpec {
            data_dir,
            migrations_dir: None,
            project_name: String::new(),
            http_port: 0,
            peer_port: 0,
            postgres_port: None,
            configured_port: 0,
            service_key: service_key.expose().to_owned(),
            keys: None,
            origins: Vec::new(),
            private_networks: Vec::new(),
            is_isolated: true,
            log: Some("off".to_owned()),
            log_format: None,
        };
        Ok(Self { node: RunningNode::start(&spec, None).await?, _directory: directory })
    }

    /// Runs `requests`, but fails as soon as the node exits.
    pub(crate) async fn guard<T>(
        &self,
        requests: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        self.node.guard(Box::pin(requests)).await
    }

    pub(crate) fn client(&self) -> &ClusterClient {
        &self.node.client
    }
}
