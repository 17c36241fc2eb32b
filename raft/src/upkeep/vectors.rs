//! On the leader, trains the centroids of large vector indexes for approximate (IVF) search.

use std::sync::Arc;

use aerodb_engine::view::QueryError;
use aerodb_proto::command::Op;

use super::build::submit;
use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;

/// Computes new centroids for one index that needs them, and proposes rebuilding it. The existing
/// index serves queries until then.
pub(super) async fn train_index(node: Arc<RaftNode>) {
    if !node.consensus.is_leader() {
        return;
    }
    let engine = node.storage.engine.clone();
    let stop = node.upkeep.stop.clone();
    let find = move || engine.view()?.train_due_centroids(&|| stop.is_cancelled());
    let found: Result<_, QueryError> = run_blocking(node.storage.spawner.as_ref(), find).await;
    match found {
        Ok(Some(change)) => {
            submit(&node.consensus, Op::ChangeSettings(change)).await;
        }
        Ok(None) => {}
        Err(error) => tracing::debug!(%error, "IVF index training postponed"),
    }
}
