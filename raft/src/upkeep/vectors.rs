//! On the leader: finds groups of similar vectors for the indexes that have many.

use std::sync::Arc;

use aerodb_engine::view::QueryError;
use aerodb_proto::command::Op;

use super::build::submit;
use crate::node::RaftNode;
use crate::runtime::spawn::run_blocking;

/// Finds new centres for one index, if one needs them, and has it made again with them. Until then
/// it serves as before.
pub(super) async fn train_index(node: Arc<RaftNode>) {
    if !node.consensus.is_leader() {
        return;
    }
    let engine = node.storage.engine.clone();
    let stop = node.upkeep.stop.clone();
    let find = move || engine.view()?.due_centers(&|| stop.is_cancelled());
    let found: Result<_, QueryError> = run_blocking(node.storage.spawner.as_ref(), find).await;
    match found {
        Ok(Some(change)) => {
            submit(&node.consensus, Op::ChangeSettings(change)).await;
        }
        Ok(None) => {}
        Err(error) => tracing::debug!(%error, "IVF index training postponed"),
    }
}
