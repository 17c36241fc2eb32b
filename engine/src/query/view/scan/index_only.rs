//! Index-only scan: the fields that a grouping needs come from index entries, and no document is
//! read.

use super::entries::IndexWalk;
use super::run::QueryRun;
use crate::document::index::{EntryDecoder, IndexScan};
use crate::document::json::Value;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::prefix_end;

/// The maximum number of entries with equal leading values that are skipped one by one. Beyond
/// that, a seek is cheaper.
const SKIPPED_MAX: usize = if cfg!(test) { 2 } else { 32 };

/// An index-only scan.
pub(super) struct IndexOnlyScan<'a> {
    walk: IndexWalk<'a>,
    decoder: EntryDecoder<'a>,
    /// For a loose index scan: documents that are equal in this many leading fields are returned
    /// once.
    distinct: Option<usize>,
    /// The leading values of the last entry returned, and how many entries were skipped since, or
    /// since the last seek.
    leading: Vec<u8>,
    skipped: usize,
}

impl<'a> IndexOnlyScan<'a> {
    pub(super) fn new<'r: 'a>(run: &QueryRun<'r>, scan: &'a IndexScan) -> Self {
        let IndexScan { index, distinct, .. } = scan;
        let view: &'r StateView = run.view;
        let walk =
            IndexWalk::new(view, run.collection.id, index, run.revision, scan.list_ranges(), false)
                .with_deadline(run.expired);
        Self {
            walk,
            decoder: EntryDecoder::new(index),
            distinct: *distinct,
            leading: Vec::new(),
            skipped: 0,
        }
    }

    /// The indexed fields of the next document.
    pub(super) fn next(&mut self) -> Result<Option<&Value>, QueryError> {
        if !self.advance()? {
            return Ok(None);
        }
        let decoded = self.decoder.read(self.walk.key()?, self.walk.role());
        // The statistics of the index say that every entry holds its document's values.
        let decoded = decoded.ok_or_else(|| {
            Error::malformed("an index entry", "the document's values are missing")
        })?;
        Ok(Some(decoded.1))
    }

    fn advance(&mut self) -> Result<bool, QueryError> {
        let Some(fields) = self.distinct else { return self.walk.advance() };
        while self.walk.advance()? {
            let key = self.walk.key()?;
            if self.leading.is_empty() || !key.starts_with(&self.leading) {
                let length = self.walk.leading_length(fields)?;
                self.leading.clear();
                self.leading.extend_from_slice(&self.walk.key()?[..length]);
                self.skipped = 0;
                return Ok(true);
            }
            self.skipped += 1;
            if self.skipped == SKIPPED_MAX {
                self.skipped = 0;
                self.walk.skip_to(prefix_end(&self.leading).unwrap_or_else(|| vec![u8::MAX]));
            }
        }
        Ok(false)
    }
}
