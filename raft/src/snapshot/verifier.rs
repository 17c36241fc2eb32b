//! Verifies the block checksums of a snapshot before it is sent or installed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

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
        if planted!("snapshot-not-verified") {
            return Ok(());
        }
        let dir = snapshot.path();
        if let Some(missing) = snapshot.manifest.files.iter().find(|f| !dir.join(&f.name).exists())
        {
            return manifest::verify_file(dir, missing);
        }
        if !snapshot.is_verified.load(Ordering::Relaxed) {
            self.engine.verify_copy(dir, None)?;
            snapshot.is_verified.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Reports that this node's own snapshot cannot be read. The receiver is waiting for it, so the
    /// node steps aside at once.
    pub(crate) fn report_damage(&self, damage: &str) {
        self.integrity.report_damage(damage, RepairUrgency::Immediate);
    }
}
