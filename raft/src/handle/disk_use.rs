//! What this node's state and log take on disk.

use aerodb_engine::StateSpace;
use aerodb_engine::view::QueryError;

use super::Handle;
use crate::base::runtime::spawn::run_blocking;

impl Handle {
    /// The size of the entries in the Raft log that are not purged.
    pub fn log_bytes(&self) -> u64 {
        self.node.storage.log.log_bytes()
    }

    /// Divides the size of the state's files by what they hold. This needs no quorum.
    ///
    /// # Errors
    /// When the storage fails.
    pub async fn measure_state_space(&self) -> Result<StateSpace, QueryError> {
        let engine = self.node.storage.engine.clone();
        run_blocking(self.node.storage.spawner.as_ref(), move || engine.measure_space()).await
    }
}
