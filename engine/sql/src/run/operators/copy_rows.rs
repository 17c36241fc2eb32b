//! Produces the rows that `COPY ... FROM` inserts. They come either from the lines of a script, or
//! from the batches of a connection, which it reads while the client still sends later ones.

use crate::base::{SourcePosition, SqlResult, sqlstate};
use crate::plan::CopyPlan;
use crate::run::{QueryFrame, RowSink, SqlSession};
use crate::syntax::commands::copy_from::{CopyOrigin, ScriptRows};
use crate::value::wire::ValueDecoder;
use crate::value::wire::copy::{CopyBatchReader, CopyDecoder, CopyDirection, CopyFormat};
use crate::value::{CopyInput, SqlType, SqlValue};

impl<'a> SqlSession<'a> {
    /// Provides the batches of rows that the session's `COPY ... FROM STDIN` reads.
    pub fn set_copy_rows(&mut self, rows: CopyInput) {
        self.copy_rows = Some(rows);
    }

    /// Sends the rows of `copy` to `sink`, and returns whether it wants more.
    pub(in crate::run) fn run_copy(
        &mut self,
        frame: &mut QueryFrame<'_>,
        copy: &CopyPlan,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        match &copy.origin {
            CopyOrigin::Connection => self.read_copy_batches(frame, copy, sink),
            // The migration planner attaches a script's lines only to top-level statements.
            CopyOrigin::Script(_) if !self.call_stack.is_empty() => {
                refuse!("COPY in a function or block", "Use INSERT.")
            }
            CopyOrigin::Script(rows) => self.read_copy_lines(frame, copy, rows, sink),
        }
    }

    /// Sends the rows that a connection has decoded into batches to `sink`.
    fn read_copy_batches(
        &mut self,
        frame: &mut QueryFrame<'_>,
        copy: &CopyPlan,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        // The rows belong to the client's own statement, so a function cannot read them.
        let rows = if self.call_depth == 0 { self.copy_rows.take() } else { None };
        let Some(mut rows) = rows else {
            refuse!("COPY FROM STDIN here", "Use a connection, a migration or a seed file.")
        };
        let outer_computed_bytes = self.meter.computed_bytes;
        while let Some(batch) = rows.read_batch()? {
            let (mut reader, source) = CopyBatchReader::open(batch)?;
            if source.fields.len() != copy.row_type.fields.len() {
                bail!(sqlstate::INTERNAL_ERROR, "the rows of COPY do not match its columns");
            }
            while reader.has_fields() {
                let types = source.fields.iter().zip(&copy.row_type.fields);
                for (((_, from), (_, to)), slot) in types.zip(copy.base..) {
                    frame.slots[slot] = reader.read_field()?.cast(from, to, &mut self.meter)?;
                }
                if !self.emit_copied_row(frame, copy, sink)? {
                    return Ok(false);
                }
                // Stop counting this row's memory. The sink has counted any values that it keeps.
                self.meter.computed_bytes = outer_computed_bytes;
            }
        }
        Ok(true)
    }

    /// Decodes the data lines that follow `COPY` in a script, and sends their rows to `sink`.
    fn read_copy_lines(
        &mut self,
        frame: &mut QueryFrame<'_>,
        copy: &CopyPlan,
        rows: &ScriptRows,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let format = CopyFormat::new(&rows.options, &copy.row_type, CopyDirection::FromClient)?;
        let values =
            ValueDecoder { zone: self.meter.zone.clone(), now_micros: self.host.now_micros() };
        let mut decoder = CopyDecoder::new(format, copy.row_type.clone(), values);
        decoder.reader.push(rows.data.as_bytes());
        decoder.reader.mark_complete();
        let outer_computed_bytes = self.meter.computed_bytes;
        loop {
            let position =
                SourcePosition { line: rows.first_line + decoder.row_count(), column: 1 };
            if !decoder.read_row().map_err(|error| error.at(position))? {
                return Ok(true);
            }
            let row = decoder.decode_row().map_err(|error| error.at(position))?;
            frame.restore(copy.base.., row);
            if !self.emit_copied_row(frame, copy, sink)? {
                return Ok(false);
            }
            self.meter.computed_bytes = outer_computed_bytes;
        }
    }

    /// Finishes converting the decoded row in the slots of `copy`, charges for it, and sends it to
    /// `sink`. Returns whether the sink wants more rows.
    fn emit_copied_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        copy: &CopyPlan,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let width = copy.row_type.fields.len();
        let types = copy.row_type.fields.iter().zip(&copy.row_type.declared);
        for (((_, target), declared), slot) in types.zip(copy.base..) {
            // The decoder has no catalog, so it leaves a value such as a `regclass` as text.
            if target.has_object_names() {
                let name = std::mem::take(&mut frame.slots[slot]);
                frame.slots[slot] = self.cast_value(name, &SqlType::Unknown, target, frame.path)?;
            }
            declared.truncate(&mut frame.slots[slot]);
        }
        // The slot after the last field says that a row is present.
        let marker = copy.base + width;
        frame.slots[marker] = SqlValue::Bool(true);
        self.meter.check_memory(SqlValue::count_bytes(&frame.slots[copy.base..marker]))?;
        // Charge one work unit for the row, and one for every four columns.
        self.meter.spend(1 + width / 4)?;
        self.poll_interrupt()?;
        sink(self, frame)
    }
}
