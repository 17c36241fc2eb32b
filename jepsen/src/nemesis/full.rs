//! Full disks. If they fill gradually, the cluster must refuse growth and no node may stop. If one
//! is full at once, its node may stop and say why, and must resume with all its data.

use std::time::Duration;

use anyhow::Result;
use reqwest::Method;
use serde_json::json;

use super::stage::{StrikeContext, StrikeTarget};

/// How long a disk is full.
const LASTS_MS: std::ops::Range<u64> = 1_000..6_000;
/// Free space at first, so that a node runs out of space in the middle of its work.
const LEFT_BYTES: std::ops::Range<u64> = 0..400_000;
/// With less than this free no file can grow by much any more.
const FULL_BYTES: u64 = 64 << 10;
/// How long it may take until all are ready again.
const WELL_WITHIN: Duration = Duration::from_secs(60);

/// Gradual filling takes this much at a time, and ends with less than deletions must leave free.
const STEP_BYTES: u64 = 100 << 20;
const STEP_PAUSE: Duration = Duration::from_millis(150);
/// How long the disks stay that full.
const STAYS_FULL: Duration = Duration::from_secs(3);
/// The collection in which the nemesis tries to add a document.
const COLLECTION: &str = "disk_probe";
/// What a node logs before it restarts its process, which keeps its ID.
const STOP_MESSAGE: &str = "the disk is full";

pub(super) async fn strike(stage: &mut StrikeContext<'_>) -> Result<()> {
    fill_gradually(stage).await?;
    fill_at_once(stage).await
}

/// No node has an excuse here, so an exit fails the run.
async fn fill_gradually(stage: &mut StrikeContext<'_>) -> Result<()> {
    let world = stage.world;
    let count_stops = || world.nodes().iter().map(|it| it.log_count(STOP_MESSAGE)).sum::<u64>();
    let earlier_stops = count_stops();
    let nodes = stage.victims(StrikeTarget::All).await?;
    let Some(&first) = nodes.first() else { return Ok(()) };
    stage.record_fault_begin("disks-fill", json!({ "nodes": nodes }));
    for steps in (1..=world.disk_free_bytes(first)? / STEP_BYTES).rev() {
        for node in &nodes {
            world.fill_disk(*node, steps * STEP_BYTES).await?;
        }
        stage.hold(STEP_PAUSE).await;
    }
    stage.hold(STAYS_FULL).await;

    // Other faults can make these requests fail, so only the expected responses are counted.
    let collection = json!({ "name": COLLECTION });
    drop(world.ask(first, Method::POST, "/admin/collections", Some(collection)).await);
    let path = format!("/api/{COLLECTION}");
    for node in &nodes {
        let written = world.ask(*node, Method::POST, &path, Some(json!({}))).await;
        stage.count("growth_refused", u64::from(matches!(written, Ok((507, _)))));
        let read = world.ask(*node, Method::GET, &path, None).await;
        stage.count("reads_on_full_disks", u64::from(matches!(read, Ok((200, _)))));
    }
    if count_stops() > earlier_stops {
        stage.violation("a node stopped although its disk filled gradually".to_owned());
    }
    for node in &nodes {
        world.unfill_disk(*node).await?;
    }
    stage.record_fault_end("disks-fill", json!({ "nodes": nodes }));
    // The sudden fault is to meet a cluster that writes again.
    stage.hold(STAYS_FULL).await;
    Ok(())
}

async fn fill_at_once(stage: &mut StrikeContext<'_>) -> Result<()> {
    let whom = stage
        .pick(&[
            StrikeTarget::One,
            StrikeTarget::One,
            StrikeTarget::Leader,
            StrikeTarget::Leader,
            StrikeTarget::All,
        ])
        .unwrap_or(StrikeTarget::One);
    let victims = stage.victims(whom).await?;
    let left = if stage.once_in(2) { 0 } else { stage.draw(LEFT_BYTES) };
    let lasts = stage.draw_ms(LASTS_MS);
    // A store has its files open and reserves room ahead: it feels the want of it when it needs a
    // new one, as at a start.
    let restarts = stage.once_in(2);
    stage.record_fault_begin(
        "disk-full",
        json!({ "nodes": victims, "left_bytes": left, "ms": lasts.as_millis() as u64 }),
    );
    for victim in &victims {
        stage.world.node(*victim)?.set_excuse("its disk was full");
        stage.world.fill_disk(*victim, left).await?;
        stage.count("disks_filled", 1);
    }
    if restarts {
        stage.hold(lasts / 2).await;
        stage.world.kill(&victims).await?;
        for victim in &victims {
            stage.world.start_node(*victim).await?;
        }
        stage.count("started_on_a_full_disk", victims.len() as u64);
    }
    stage.hold(lasts / 2).await;
    // Files that reserve room ahead may not have used what was left.
    for victim in &victims {
        stage.world.fill_disk(*victim, 0).await?;
    }
    stage.hold(lasts / 2).await;
    let mut ended = Vec::new();
    for victim in &victims {
        if let Some(ending) = stage.world.node(*victim)?.unexpected_exit() {
            ended.push(ending.reason);
        }
        if stage.world.disk_free_bytes(*victim)? < FULL_BYTES {
            stage.count("disks_without_room", 1);
        }
        stage.world.unfill_disk(*victim).await?;
        stage.world.node(*victim)?.end_excuse();
    }
    stage.count("ended_on_a_full_disk", ended.len() as u64);
    stage.world.start_stopped(&victims).await?;
    stage.wait_recovered(WELL_WITHIN).await;
    stage.record_fault_end("disk-full", json!({ "nodes": victims, "ended": ended }));
    Ok(())
}
