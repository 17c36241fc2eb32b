//! Verifies the block checksums of a snapshot before it is sent or installed.

use std::io;
use std::sync::Arc;

use aerodb_engine::{Engine, planted};

use super::{SnapshotDir, manifest};
use crate::integrity::{Integrity, RepairUrgency};

/// Verifies snapshots. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SnapshotVerifier {
    pub(crate) engine: Arc<Engine>,
    pub(crate) integrity: Arc<Integrity>,
}

impl SnapshotVerifier {
    /// Checks that all files exist, and reads all blocks unless this process has done so before.
    /// Blocks on the disk.
    pub(crate) fn verify(&self, snapshot: &SnapshotDir) -> io::Result<()> {
        if planted!("snapshot-not-verified") || planted!("checksum-ignored") {
            return Ok(());
        }
        let dir = snapshot.path();
        if let Some(missing) = snapshot.manifest.files.iter().find(|f| !dir.join(&f.name).exists())
        {
            return manifest::verify_file(dir, missing);
        }
        let verdict = match snapshot.verdict.get() {
            Some(known) => known,
            None => match self.engine.verify_copy(dir, None) {
                Err(error) if !error.is_corruption() => return Err(error.into()),
                result => snapshot.verdict.get_or_init(|| result.map_err(|e| e.to_string())),
            },
        };
        verdict.clone().map_err(|damage| io::Error::new(io::ErrorKind::InvalidData, damage))
    }

    /// Reports that this node's own snapshot cannot be read. The receiver is waiting for it, so the
    /// node restarts for repair immediately.
    pub(crate) fn report_damage(&self, damage: &str) {
        self.integrity.report_damage(damage, RepairUrgency::Immediate);
    }
}
