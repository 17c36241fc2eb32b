//! Damage to the stores on a simulated disk, modeled by its effect on RocksDB.

use aerodb_engine::kv::Cf;
use bytes::Bytes;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::content::SimStoreContent;
use super::disk::{SimDamagedRecords, SimDisk, SimDiskState, SimStoreRole, SimVolume};

/// Records in a damaged block, at most.
const BLOCK_RECORDS_MAX: usize = 8;

/// Damage to a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimStoreDamage {
    /// A flipped bit or a zeroed block in a table. Reading one of a few adjacent records fails.
    Block,
    /// A truncated or missing table, or a damaged `MANIFEST`, `CURRENT` or WAL. The store does not
    /// open.
    Unreadable,
    /// The WAL ends in a partial write, as after a power cut. Nothing that was synced is lost.
    TornTail,
    /// A flipped bit or a truncation hides the last synced writes of the WAL, and `SYNCED` is too
    /// old to prove it. This cannot be told from a torn tail.
    FalseTail,
    /// The last synced writes of the WAL are gone, and `SYNCED` proves it.
    LostTail,
}

/// The end of a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SimWalTail {
    Intact,
    Torn,
    Lost,
}

/// Adjacent records of one column family.
#[derive(Clone, Copy)]
struct SimBlock {
    /// The column family.
    cf: u8,
    /// The position of the first record in the family.
    first: usize,
    /// The number of records, unless the family ends before.
    records: usize,
}

impl SimBlock {
    /// Chooses a random block. Returns `None` if `content` is empty.
    fn choose(content: &SimStoreContent, rng: &mut SmallRng) -> Option<Self> {
        let families: Vec<_> =
            (0..).zip(content.families()).filter(|(_, all)| !all.is_empty()).collect();
        let (cf, family) = *families.get(rng.random_range(0..families.len().max(1)))?;
        let first = rng.random_range(0..family.size());
        Some(Self { cf, first, records: rng.random_range(1..=BLOCK_RECORDS_MAX) })
    }

    fn read(self, content: &SimStoreContent) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        content.iter(Cf(self.cf)).skip(self.first).take(self.records)
    }
}

impl SimDisk {
    /// Damages the newest store of `role` and describes the damage. Returns `None` if there is
    /// nothing to damage. Except for [`SimStoreDamage::Block`], the node must not be running.
    pub fn damage(&self, role: SimStoreRole, damage: SimStoreDamage) -> Option<String> {
        let SimDiskState { volumes, rng, .. } = &mut *self.inner.lock();
        let volume = volumes.values_mut().rfind(|volume| volume.role() == role)?;
        match damage {
            SimStoreDamage::Block => {
                let content = volume.durable().clone();
                let block = SimBlock::choose(&content, rng)?;
                let SimBlock { cf, first, records } = block;
                // A record that was overwritten since is read from its new location.
                let keys = block.read(&content);
                let keys = keys.filter(|(key, value)| volume.now.get(Cf(cf), key) == Some(value));
                volume.damaged.extend(keys.map(|(key, _)| (Cf(cf), key.clone())));
                Some(format!("{records} records of family {cf} from position {first} are damaged"))
            }
            SimStoreDamage::Unreadable => {
                volume.unreadable = true;
                Some("the store cannot be opened".to_owned())
            }
            SimStoreDamage::TornTail => {
                volume.tear();
                Some("the WAL ends in a torn write".to_owned())
            }
            SimStoreDamage::FalseTail | SimStoreDamage::LostTail => {
                let syncs = volume.syncs_in_wal();
                let lost = (syncs > 0).then(|| rng.random_range(1..=syncs))?;
                volume.undo_syncs(lost);
                volume.tear();
                if damage == SimStoreDamage::LostTail {
                    volume.tail = SimWalTail::Lost;
                }
                Some(format!("the WAL loses its last {lost} synced writes ({damage:?})"))
            }
        }
    }

    /// Sets whether each new Raft snapshot has a damaged block. The damage precedes the checksums
    /// in the snapshot's manifest, so only block verification finds it. The state stays intact, so
    /// that no read finds it first.
    pub fn set_damages_snapshots(&self, damages: bool) {
        self.inner.lock().damages_snapshots = damages;
    }

    /// Whether the newest store of `role` is damaged.
    pub fn is_damaged(&self, role: SimStoreRole) -> bool {
        let inner = self.inner.lock();
        inner.volumes.values().rfind(|volume| volume.role() == role).is_some_and(|volume| {
            volume.unreadable || volume.tail != SimWalTail::Intact || !volume.damaged.is_empty()
        })
    }
}

impl SimDiskState {
    /// Chooses the records that are damaged in a new Raft snapshot of `content`, if any.
    pub(super) fn choose_snapshot_damage(
        &mut self,
        content: &SimStoreContent,
    ) -> SimDamagedRecords {
        if self.damages_snapshots
            && let Some(block) = SimBlock::choose(content, &mut self.rng)
        {
            return block.read(content).map(|(key, _)| (Cf(block.cf), key.clone())).collect();
        }
        SimDamagedRecords::new()
    }
}

impl SimVolume {
    fn tear(&mut self) {
        if self.tail == SimWalTail::Intact {
            self.tail = SimWalTail::Torn;
        }
    }
}
