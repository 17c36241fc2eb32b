//! Passes the rows of a read to its connection while the query runs.
//!
//! The query's thread hands over its spool whenever that has [`PIECE_BYTES`], and waits once it is
//! [`AHEAD_BYTES_MAX`] ahead of the client. If it cannot wait any longer, it keeps its spool, and
//! writes the rest of the result to it. The connection then gets that when the query has ended.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use aerodb_api_core::state::QueryParking;
use aerodb_api_session::{ReadPace, RunningRead, SNAPSHOT_AGE_MAX};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::ClientConnection;
use super::execution::watch_disconnect;
use super::sink::SpoolingSink;
use crate::limits::{AHEAD_BYTES_MAX, PARKED_TIME_MAX};
use crate::wire::errors::{ConnectionError, ConnectionResult};
use crate::wire::spool::ResultSpool;

/// A smaller result is sent only when its query has ended.
pub(super) const PIECE_BYTES: usize = 64 << 10;
/// How often a waiting query checks whether others need its memory.
const PARK_INTERVAL: Duration = Duration::from_secs(1);

/// The query's end of a stream.
pub(super) struct StreamWriter {
    pieces: UnboundedSender<ResultSpool>,
    /// The size of each piece that the connection has read.
    receipts: mpsc::Receiver<usize>,
    unread_bytes: usize,
    parking: QueryParking,
    pace: ReadPace,
    started: Instant,
}

/// The connection's end of a stream.
pub(super) struct StreamReader {
    pieces: UnboundedReceiver<ResultSpool>,
    receipts: mpsc::Sender<usize>,
    /// The size of the piece that is being read.
    current_bytes: usize,
}

/// The rest of a result whose query is still running. Dropping it cancels the query.
pub(super) struct RowStream {
    pub(super) reader: StreamReader,
    pub(super) read: RunningRead<SpoolingSink>,
}

/// What follows a piece of a result.
pub(super) enum NextPiece {
    More(ResultSpool),
    /// The query has ended, and has returned this many rows in all.
    Last(ResultSpool, u64),
}

pub(super) fn report_abandoned() -> SqlError {
    SqlError::new(sqlstate::QUERY_CANCELED, "the client no longer reads the result")
}

pub(super) fn open_stream(parking: QueryParking, pace: ReadPace) -> (StreamWriter, StreamReader) {
    let (piece_sender, pieces) = unbounded_channel();
    let (receipt_sender, receipts) = mpsc::channel();
    let writer = StreamWriter {
        pieces: piece_sender,
        receipts,
        unread_bytes: 0,
        parking,
        pace,
        started: Instant::now(),
    };
    (writer, StreamReader { pieces, receipts: receipt_sender, current_bytes: 0 })
}

impl StreamWriter {
    /// Waits until a piece of `bytes` can be sent. Returns false if the query may not wait so long.
    pub(super) fn wait_for_reader(&mut self, bytes: usize) -> SqlResult<bool> {
        let can_send = self.wait_for_receipts(bytes);
        self.pace.restart();
        can_send
    }

    fn wait_for_receipts(&mut self, bytes: usize) -> SqlResult<bool> {
        self.unread_bytes -= self.receipts.try_iter().sum::<usize>();
        let mut waiting_since = Instant::now();
        while self.unread_bytes > 0 && self.unread_bytes + bytes > AHEAD_BYTES_MAX {
            // A waiting query keeps its snapshot.
            if waiting_since.elapsed() >= PARKED_TIME_MAX
                || self.started.elapsed() >= SNAPSHOT_AGE_MAX
            {
                return Ok(false);
            }
            match self.parking.park(|| self.receipts.recv_timeout(PARK_INTERVAL)) {
                Some(Ok(read_bytes)) => {
                    self.unread_bytes -= read_bytes;
                    waiting_since = Instant::now();
                }
                Some(Err(RecvTimeoutError::Timeout)) => {}
                Some(Err(RecvTimeoutError::Disconnected)) => return Err(report_abandoned()),
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    pub(super) fn send(&mut self, mut piece: ResultSpool) -> SqlResult<()> {
        piece.finish()?;
        self.unread_bytes += piece.count_bytes();
        self.pieces.send(piece).map_err(|_| report_abandoned())
    }
}

impl StreamReader {
    /// The next piece, or `None` if the query keeps the rest. Call it after reading the last one.
    async fn receive(&mut self) -> Option<ResultSpool> {
        // A query that no longer streams needs no receipts.
        let _ = self.receipts.send(std::mem::take(&mut self.current_bytes));
        let piece = self.pieces.recv().await?;
        self.current_bytes = piece.count_bytes();
        Some(piece)
    }
}

impl ClientConnection<'_> {
    /// Waits for further rows of `stream`. It must not be used after the last piece or an error.
    pub(super) async fn receive_piece(
        &mut self,
        stream: &mut RowStream,
    ) -> ConnectionResult<NextPiece> {
        if stream.reader.pieces.is_empty() {
            self.flush().await?;
        }
        let session = &mut self.session;
        let receiving = async {
            if let Some(piece) = session.guard_read(&stream.read, stream.reader.receive()).await? {
                return Ok(NextPiece::More(piece));
            }
            let mut outcome = session.finish_read(&mut stream.read).await?;
            outcome.sink.spool.finish()?;
            Ok(NextPiece::Last(outcome.sink.spool, outcome.row_count))
        };
        let next: SqlResult<NextPiece> = tokio::select! {
            biased;
            next = receiving => next,
            () = watch_disconnect(self.transport, &mut self.disconnect_timer) => {
                return Err(ConnectionError::Disconnected);
            }
        };
        Ok(next?)
    }
}
