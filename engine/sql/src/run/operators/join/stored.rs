//! Continues a hash join whose right side has outgrown memory. Each left row looks up its matches
//! in a temporary file.

use super::{JoinBuffer, JoinRun, NO_ROW};
use crate::base::SqlResult;
use crate::plan::JoinPlan;
use crate::run::operators::row_batch::RowConsumer;
use crate::run::operators::spill::{KeyedRows, KeyedWriter};
use crate::run::{QueryFrame, SqlSession};
use crate::syntax::tree::JoinKind;
use crate::value::SqlValue;

const WORD_BITS: usize = u64::BITS as usize;

/// The right side of a join, in a file.
pub(super) struct StoredSide {
    rows: KeyedRows,
    /// For `FULL JOIN`, a bit for each row that has matched a left row. Otherwise empty.
    matched: Vec<u64>,
}

impl StoredSide {
    pub(super) fn new(join: &JoinPlan, rows: KeyedRows) -> Self {
        let tracked_count = if join.kind == JoinKind::Full { rows.count() } else { 0 };
        Self { rows, matched: vec![0; tracked_count.div_ceil(WORD_BITS)] }
    }

    /// The right rows that no left row has matched. Only a `FULL JOIN` may call this.
    pub(super) fn list_unmatched(&self) -> impl Iterator<Item = SqlResult<Vec<SqlValue>>> {
        (0..self.rows.count())
            .filter(move |at| self.matched[at / WORD_BITS] & (1 << (at % WORD_BITS)) == 0)
            .map(move |at| self.rows.get(at))
    }
}

impl JoinBuffer {
    /// Moves all rows to `writer`.
    pub(super) fn spill(
        self,
        session: &mut SqlSession<'_>,
        writer: &mut KeyedWriter,
    ) -> SqlResult<()> {
        let mut has_key = vec![false; self.rows.count()];
        for (number, chain) in self.chains.iter().enumerate() {
            let mut at = chain.first;
            while at != NO_ROW {
                writer.push(session, self.keys.get(number), self.rows.get(at))?;
                has_key[at] = true;
                at = self.next_rows[at];
            }
        }
        // Rows with a null in their join key are in no hash chain. Store them under the empty key,
        // which no left row looks up, because a `FULL JOIN` must still return them.
        for at in (0..has_key.len()).filter(|at| !has_key[*at]) {
            writer.push(session, &[], self.rows.get(at))?;
        }
        session.meter.release(self.bytes);
        Ok(())
    }
}

impl<'a> SqlSession<'a> {
    /// Sends the stored matches of the current left row to `consumer`.
    pub(super) fn emit_stored_matches(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: &mut JoinRun<'_>,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let JoinRun { join, slots, key, work, stored: Some(stored), .. } = run else {
            return Ok(true);
        };
        let StoredSide { rows, matched } = stored;
        let outer_bytes = self.meter.computed_bytes;
        for at in rows.find(key)? {
            self.charge_stored_row()?;
            frame.restore(slots.iter().copied(), rows.get(at)?);
            if self.test_all(frame, &join.conditions)? {
                if let Some(word) = matched.get_mut(at / WORD_BITS) {
                    *word |= 1 << (at % WORD_BITS);
                }
                work.rows_returned += 1;
                if !consumer.push_row(self, frame)? {
                    return Ok(false);
                }
            }
            self.recount_computed_bytes(frame, outer_bytes, outer_bytes);
        }
        Ok(true)
    }
}
