//! The report of a streamed insert. Many clients read it only after they have sent everything, so
//! it is queued, within the response budget.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures::StreamExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::{self, Reservation, SMALL_RESPONSE_BYTES};

/// Bytes of a report that are queued at most; the insert then waits for the client to read.
const QUEUED_BYTES_MAX: usize = 32 << 20;

/// The client no longer reads the report.
pub(super) struct ClientGone;

/// Takes the lines of a report.
pub(super) struct ReportSender {
    lines: mpsc::Sender<io::Result<(Bytes, OwnedSemaphorePermit)>>,
    queue_bytes: Arc<Semaphore>,
    reservation: Arc<Reservation>,
}

/// A sender, and the response body that has its lines.
pub(super) fn channel(state: &ApiState) -> (ReportSender, Body) {
    let (lines, queue) = mpsc::channel(state.options().ndjson_reports_buffered_max.max(1));
    let queue_bytes = Arc::new(Semaphore::new(QUEUED_BYTES_MAX));
    let reservation = budget::response_reservation(&state.front().budgets().responses);
    let sender = ReportSender { lines, queue_bytes, reservation };
    let body = ReceiverStream::new(queue).map(|line| line.map(|(line, _permit)| line));
    (sender, Body::from_stream(body))
}

impl ReportSender {
    pub(super) async fn send(&self, report: &serde_json::Value) -> Result<(), ClientGone> {
        let line = Bytes::from(format!("{report}\n"));
        let bytes = line.len().min(QUEUED_BYTES_MAX) as u32;
        let permit = self.queue_bytes.clone().acquire_many_owned(bytes).await;
        let permit = permit.map_err(|_| ClientGone)?;
        let queued = QUEUED_BYTES_MAX - self.queue_bytes.available_permits();
        let missing = queued.saturating_sub(self.reservation.bytes());
        if missing > SMALL_RESPONSE_BYTES && self.reservation.grow(missing).await.is_err() {
            self.abort().await;
            return Err(ClientGone);
        }
        self.lines.send(Ok((line, permit))).await.map_err(|_| ClientGone)
    }

    /// Ends the response with an error, so that the client does not take it for complete.
    pub(super) async fn abort(&self) {
        let _ = self
            .lines
            .send(Err(io::Error::other("the insert was aborted, so its report is incomplete")))
            .await;
    }
}
