//! A peekable scan of key-value pairs, for merging two scans. A merge may skip any number of pairs
//! without returning to its caller, so the deadline is checked here.

use super::deadline::{self, DeadlineCheck};
use crate::document::query_error::QueryError;
use crate::storage::kv::{KeyValue, KvScan};

/// Pairs read between two checks of the deadline.
const PAIRS_PER_CHECK: u64 = 4_096;

/// A scan that copies its current pair into reused buffers.
pub(in crate::query::view) struct LookaheadScan<'a> {
    scan: Box<dyn KvScan + 'a>,
    expired: DeadlineCheck<'a>,
    /// The number of pairs read.
    pairs: u64,
    key: Vec<u8>,
    value: Vec<u8>,
    state: LookaheadState,
}

/// The state of the look-ahead.
enum LookaheadState {
    Unread,
    Read,
    Ended,
}

impl<'a> LookaheadScan<'a> {
    pub(in crate::query::view) fn new(scan: Box<dyn KvScan + 'a>) -> Self {
        Self {
            scan,
            expired: deadline::NEVER,
            pairs: 0,
            key: Vec::new(),
            value: Vec::new(),
            state: LookaheadState::Unread,
        }
    }

    /// Sets a deadline.
    pub(in crate::query::view) fn set_deadline(&mut self, expired: DeadlineCheck<'a>) {
        self.expired = expired;
    }

    /// Continues with another scan.
    pub(in crate::query::view) fn restart(&mut self, scan: Box<dyn KvScan + 'a>) {
        (self.scan, self.state) = (scan, LookaheadState::Unread);
    }

    /// The next pair, without advancing.
    pub(in crate::query::view) fn peek(&mut self) -> Result<Option<KeyValue<'_>>, QueryError> {
        if matches!(self.state, LookaheadState::Unread) {
            self.pairs += 1;
            if self.pairs.is_multiple_of(PAIRS_PER_CHECK) {
                deadline::check(self.expired)?;
            }
            self.state = match self.scan.next()? {
                Some((key, value)) => {
                    key.clone_into(&mut self.key);
                    value.clone_into(&mut self.value);
                    LookaheadState::Read
                }
                None => LookaheadState::Ended,
            };
        }
        Ok(matches!(self.state, LookaheadState::Read).then_some((&*self.key, &*self.value)))
    }

    /// Advances to the next pair; false at the end.
    pub(in crate::query::view) fn advance(&mut self) -> Result<bool, QueryError> {
        let has_pair = self.peek()?.is_some();
        self.consume();
        Ok(has_pair)
    }

    /// Consumes the pair that was peeked at: it stays in memory until the next one is read.
    pub(in crate::query::view) fn consume(&mut self) {
        if matches!(self.state, LookaheadState::Read) {
            self.state = LookaheadState::Unread;
        }
    }

    /// The key of the current pair.
    pub(in crate::query::view) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Its value.
    pub(in crate::query::view) fn value(&self) -> &[u8] {
        &self.value
    }
}
