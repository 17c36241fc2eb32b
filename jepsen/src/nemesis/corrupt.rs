//! Damage to the files of a minority of the nodes, while they are down.
//!
//! A node that exits because of the damage is restarted, as a supervisor would, and must repair
//! itself. It may serve with damage that it has not read yet, until a scrub finds it. The checkers
//! verify that it serves no wrong data and does not harm the other nodes.

use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::{DataFileClass, FileDamage};
use serde_json::json;

use super::recovery::{self, RecoveryFault};
use super::stage::StrikeContext;

/// How long the node runs with its damaged files before it is scrubbed.
const RUNS_MS: std::ops::Range<u64> = 500..3_000;
/// How long a repair may take, including a snapshot transfer.
const REPAIRED_WITHIN: Duration = Duration::from_secs(90);

pub(super) async fn strike(
    class: Option<DataFileClass>,
    meanwhile: RecoveryFault,
    stage: &mut StrikeContext<'_>,
) -> Result<()> {
    let Some(victim) = stage.expendable().await? else {
        stage.count("nobody_expendable", 1);
        return Ok(());
    };
    let node = stage.world.node(victim)?.clone();
    stage.world.kill(&[victim]).await?;
    // A node does not have every class at all times: a log that was never flushed has no tables.
    let mut present = Vec::new();
    for class in class.map_or(DataFileClass::ALL.to_vec(), |class| vec![class]) {
        if !class.list_files(node.data_dir())?.is_empty() {
            present.push(class);
        }
    }
    let Some(class) = stage.pick(&present) else {
        stage.count("no_file_of_the_class", 1);
        stage.world.start_node(victim).await?;
        return Ok(());
    };
    let files = class.list_files(node.data_dir())?;
    let path = &files[usize::try_from(stage.draw(0..files.len() as u64))?];
    let bytes = path.metadata()?.len();
    let damage = FileDamage::choose(bytes, |end| stage.draw(0..end));
    let inside = path.strip_prefix(node.data_dir()).unwrap_or(path).display().to_string();
    let what = format!("{class:?}: {damage:?} in {inside} of {bytes} bytes");
    stage.record_fault_begin("corrupt", json!({ "node": victim, "what": what }));
    node.set_damaged(&what);
    damage.apply(path).with_context(|| format!("damage {path:?}"))?;
    stage.count("files_damaged", 1);
    stage.count(&format!("files_{}", damage.kind()), 1);
    stage.count(&format!("damaged_{class:?}"), 1);
    stage.world.start_node(victim).await?;
    let disturbed = recovery::disturb(meanwhile, victim, stage).await?;
    stage.count("repairs_disturbed", disturbed);
    let runs = stage.draw_ms(RUNS_MS);
    stage.hold(runs).await;
    wait_repaired(victim, stage).await?;
    stage.record_fault_end("corrupt", json!({ "node": victim, "what": what }));
    Ok(())
}

/// Waits until all nodes are ready and a scrub finds `victim` intact. No other node may be damaged
/// before that, because the damaged nodes would no longer be a minority.
pub(super) async fn wait_repaired(victim: u64, stage: &mut StrikeContext<'_>) -> Result<()> {
    if !stage.wait_recovered(REPAIRED_WITHIN).await {
        return Ok(());
    }
    match stage.world.wait_scrubbed(victim, REPAIRED_WITHIN).await {
        Ok(()) => {
            stage.world.node(victim)?.set_sound();
            stage.count("scrubbed_intact", 1);
        }
        Err(error) => stage.violation(format!("node {victim} was not repaired: {error:#}")),
    }
    Ok(())
}
