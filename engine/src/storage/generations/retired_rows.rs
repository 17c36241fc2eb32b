//! Reads the rows of a retired generation from any position, for the change feed. Its cursors hold
//! a number and no ID, so each node remembers the IDs at regular positions while it scans.

use parking_lot::Mutex;

use super::RetiredStorage;
use crate::storage::kv::{KvScan, KvSnapshot, Result};
use crate::storage::state::DOC;
use crate::storage::state::record::RecordView;

/// The distance between two landmarks, and so the most rows that a resumed scan skips.
const LANDMARK_ROWS: u64 = if cfg!(test) { 4 } else { 512 };

/// The stored keys of the rows whose position is a multiple of [`LANDMARK_ROWS`], as far as any
/// scan has come.
#[derive(Debug, Default)]
pub(super) struct RowLandmarks(Mutex<Vec<Box<[u8]>>>);

/// A row of a retired generation.
pub(crate) struct RetiredRow<'a> {
    /// The number of rows before it.
    pub(crate) position: u64,
    pub(crate) id: &'a [u8],
    /// The revision that wrote it.
    pub(crate) revision: u64,
}

/// A scan of a retired generation, in the order of the IDs.
pub(crate) struct RetiredRows<'a> {
    retired: &'a RetiredStorage,
    scan: Box<dyn KvScan + 'a>,
    /// The position of the next row.
    position: u64,
}

impl<'a> RetiredRows<'a> {
    pub(super) fn open(
        files: &'a dyn KvSnapshot,
        retired: &'a RetiredStorage,
        skipped_count: u64,
    ) -> Result<Self> {
        let (mut from, to) = retired.id.range();
        let mut position = 0;
        let landmarks = retired.landmarks.0.lock();
        if let Some(last) = landmarks.len().checked_sub(1) {
            let nearest = (skipped_count / LANDMARK_ROWS).min(last as u64);
            from = landmarks[nearest as usize].to_vec();
            position = nearest * LANDMARK_ROWS;
        }
        drop(landmarks);
        let mut rows = Self { retired, scan: files.scan(DOC, &from, &to, false), position };
        while rows.position < skipped_count && rows.next()?.is_some() {}
        Ok(rows)
    }

    pub(crate) fn next(&mut self) -> Result<Option<RetiredRow<'_>>> {
        let Some((key, value)) = self.scan.next()? else { return Ok(None) };
        let position = self.position;
        self.position += 1;
        if position.is_multiple_of(LANDMARK_ROWS) {
            let mut landmarks = self.retired.landmarks.0.lock();
            if landmarks.len() as u64 == position / LANDMARK_ROWS {
                landmarks.push(key.into());
            }
        }
        let id = &key[self.retired.id.prefix_bytes()..];
        Ok(Some(RetiredRow { position, id, revision: RecordView::parse(value)?.revision }))
    }
}
