//! A flipped bit that makes acknowledged log entries look like a torn write.
//!
//! A minority of the nodes is stopped, so that new writes depend on all the others. Then those are
//! killed too, and one of them has the length of a recent WAL record corrupted. The damaged node
//! and the outdated minority start first. They are a majority, but must wait for an intact log.

use std::fs;

use anyhow::{Context, Result};
use cluster_tests::{DataFileClass, FileDamage};
use serde_json::json;

use super::corrupt::wait_repaired;
use super::stage::StrikeContext;

/// How long clients write while the minority is down.
const WRITES_MS: std::ops::Range<u64> = 300..800;
/// How long the nodes with intact logs stay down: several election timeouts after a restart.
const WAITS_MS: std::ops::Range<u64> = 3_000..5_000;

/// RocksDB's WAL consists of blocks of this size, and each block starts with a record.
const WAL_BLOCK_BYTES: usize = 32 << 10;
/// A record starts with a checksum (4 bytes), a little-endian length (2) and a type (1).
const WAL_HEADER_BYTES: usize = 7;
const WAL_LENGTH_OFFSET: usize = 4;

pub(super) async fn strike(stage: &mut StrikeContext<'_>) -> Result<()> {
    let leader = stage.leader().await?;
    let mut followers = stage.shuffled();
    followers.retain(|id| *id != leader);
    let victim = followers.pop().context("this fault needs at least three nodes")?;
    let (outdated, _) = followers.split_at(followers.len().div_ceil(2));
    let node = stage.world.node(victim)?.clone();
    stage.record_fault_begin("false-tail", json!({ "node": victim, "outdated": outdated }));
    stage.world.kill(outdated).await?;
    let writes = stage.draw_ms(WRITES_MS);
    stage.hold(writes).await;
    stage.world.kill(&stage.world.ids()).await?;
    if let Some(wal) = DataFileClass::LogWal.list_files(node.data_dir())?.pop()
        && let Some(bit) = find_length_bit(&fs::read(&wal)?)
    {
        node.set_damaged(format!("bit {bit} of {wal:?} was flipped"));
        FileDamage::Flip { bit }.apply(&wal)?;
        stage.count("record_lengths_damaged", 1);
    }
    stage.world.start_stopped(&[outdated, &[victim]].concat()).await?;
    let waits = stage.draw_ms(WAITS_MS);
    stage.hold(waits).await;
    stage.world.start_stopped(&stage.world.ids()).await?;
    wait_repaired(victim, stage).await?;
    stage.record_fault_end("false-tail", json!({ "node": victim }));
    Ok(())
}

/// Finds the first record in the last block of a WAL that one flipped bit extends past the end of
/// the file, and returns the offset of that bit. The record then looks partially written, and hides
/// all records after it.
fn find_length_bit(wal: &[u8]) -> Option<u64> {
    let mut record = wal.len() / WAL_BLOCK_BYTES * WAL_BLOCK_BYTES;
    while let Some(&[.., low, high, _]) = wal.get(record..record + WAL_HEADER_BYTES) {
        let length = usize::from(u16::from_le_bytes([low, high]));
        let body = record + WAL_HEADER_BYTES;
        if let Some(bit) = (0..15).find(|bit| body + (length ^ (1 << bit)) > wal.len()) {
            return Some(((record + WAL_LENGTH_OFFSET) * 8 + bit) as u64);
        }
        record = body + length;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flipped_length_reaches_past_the_end_of_the_wal() {
        let record = [[0, 0, 0, 0, 9, 0, 1].as_slice(), &[7; 9]].concat();
        let mut wal = vec![0; WAL_BLOCK_BYTES];
        assert_eq!(find_length_bit(&wal), None, "the last block is empty");
        wal.extend(record.repeat(3));
        // 41 bytes follow the first header. A length of 9 + 32 still fits, and 9 + 64 does not.
        assert_eq!(find_length_bit(&wal), Some((WAL_BLOCK_BYTES as u64 + 4) * 8 + 6));
    }
}
