//! Nodes that can come back only by a snapshot, because their data is gone or the log was purged
//! meanwhile, and what can happen to the transfer.

use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use tokio::time::Instant;

use super::recovery::{self, RecoveryFault};
use super::stage::StrikeContext;

/// How long the log may take to be purged beyond what an absent node has.
const PURGED_WITHIN: Duration = Duration::from_secs(20);
/// How long it may take until all are ready again.
const WELL_WITHIN: Duration = Duration::from_secs(90);
/// The pause between two looks.
const LOOK: Duration = Duration::from_millis(100);

pub(super) async fn strike(meanwhile: RecoveryFault, stage: &mut StrikeContext<'_>) -> Result<()> {
    let Some(victim) = stage.expendable().await? else {
        stage.count("nobody_expendable", 1);
        return Ok(());
    };
    let wiped = stage.once_in(2);
    stage.record_fault_begin(
        "snapshot",
        json!({ "node": victim, "wiped": wiped, "meanwhile": format!("{meanwhile:?}") }),
    );
    if wiped {
        // Until it has learned all again its data counts as lost: no other node may lose its data
        // meanwhile.
        stage.world.wipe(victim).await?;
        stage.world.node(victim)?.set_damaged("its data was emptied");
        stage.count("emptied", 1);
    } else {
        let had = applied(stage, victim).await;
        stage.world.kill(&[victim]).await?;
        if wait_purged(stage, had.unwrap_or(0.0)).await {
            stage.count("purged_beyond_an_absent_node", 1);
        }
    }
    stage.world.start_node(victim).await?;
    let disturbed = recovery::disturb(meanwhile, victim, stage).await?;
    stage.count("transfers_disturbed", disturbed);
    if stage.wait_recovered(WELL_WITHIN).await && wiped {
        stage.world.node(victim)?.set_sound();
    }
    stage.record_fault_end("snapshot", json!({ "node": victim }));
    Ok(())
}

async fn applied(stage: &StrikeContext<'_>, node: u64) -> Option<f64> {
    stage.world.metrics(node).await.ok()?.value("aerodb_raft_applied_index").ok()
}

/// Waits until the leader's log begins beyond `index`.
async fn wait_purged(stage: &mut StrikeContext<'_>, index: f64) -> bool {
    let until = Instant::now() + PURGED_WITHIN;
    while Instant::now() < until && !stage.is_over() {
        if let Some(leader) = stage.world.leader().await
            && let Ok(metrics) = stage.world.metrics(leader).await
            && let (Ok(last), Ok(held)) =
                (metrics.value("aerodb_raft_commit_index"), metrics.value("aerodb_log_entries"))
            && last - held > index
        {
            return true;
        }
        stage.hold(LOOK).await;
    }
    false
}
