//! How far the log of a target reaches.

use aerodb_backup_target::{BackupPlace, Error, LogChain, segment_name, segments};

/// The end of the log that goes on from a backup.
pub(super) struct LogEnd {
    /// When its last part was written, milliseconds since the epoch, if there is one.
    pub(super) written_ms: Option<u64>,
    /// Whether there are entries behind a gap: they lead on from no backup.
    pub(super) has_gap: bool,
}

impl LogEnd {
    /// Finds the end of the log in `folder` behind the entry `index`.
    pub(super) async fn find(place: &BackupPlace, folder: &str, index: u64) -> Result<Self, Error> {
        let log = segments(place, folder).await?;
        let reaches = LogChain::of(&log, index).reaches;
        let has_gap = log.iter().any(|segment| segment.last > reaches);
        let mut written_ms = None;
        if let Some(last) = log.iter().rfind(|segment| segment.last == reaches) {
            let object = place.find(&segment_name(folder, last.first, last.last)).await?;
            written_ms = object.map(|object| object.written_ms);
        }
        Ok(Self { written_ms, has_gap })
    }
}
