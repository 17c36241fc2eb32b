//! The `disk` workload: clients fill bounded disks, and then delete what they wrote, which copies
//! it to history. [`crate::check::disk_space`] checks that the cluster stops them in time.

use std::time::Duration;

use aerodb_engine::disk_budget::STORAGE_FULL;
use aerodb_engine::{Limits, prepare};
use aerodb_proto as proto;
use proto::command::Op;
use tokio::time::sleep;

use super::SimClient;
use super::command::wrap_operation;
use crate::call::{SimReply, SimRequest};
use crate::check::disk_space::FILLER;

/// Disks fill within a few reports of their free space.
const DOCUMENT_BYTES: usize = 48 << 10;
const RETENTION_SECONDS: u64 = 3_600;
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(10);
/// After a start or an outage, the leader knows only its own disk for this long. A real reserve
/// outlasts that time, but a simulated one does not.
const FIRST_REPORTS: Duration = Duration::from_millis(1_500);

/// The response to one attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FillResult {
    Done,
    DiskFull,
    /// Another refusal, or no response.
    Failed,
}

fn build_put(id: &str) -> Op {
    let body = format!(r#"{{"text":"{}"}}"#, "x".repeat(DOCUMENT_BYTES));
    Op::Put(proto::PutDocument {
        collection: FILLER.to_owned(),
        document: prepare::put(id, body.as_bytes(), &Limits::default()).ok(),
        ..Default::default()
    })
}

impl SimClient {
    /// Inserts documents, and deletes one whenever that is refused, until the world is healed.
    pub(super) async fn fill_disks(mut self) {
        let create = Op::CreateCollection(proto::CreateCollection {
            name: FILLER.to_owned(),
            history_retention_seconds: RETENTION_SECONDS,
            ..Default::default()
        });
        let mut written = Vec::new();
        let mut is_after_outage = true;
        while !self.is_over() {
            self.count += 1;
            let id = format!("{}-{}", self.number, self.count);
            match self.send_once(build_put(&id)).await {
                FillResult::Done => {
                    written.push(id);
                    if std::mem::take(&mut is_after_outage) {
                        sleep(FIRST_REPORTS).await;
                    }
                }
                FillResult::DiskFull => {
                    self.world.checker.lock().coverage.growth_refused += 1;
                    self.delete_last(&mut written).await;
                }
                // The collection may not exist yet.
                FillResult::Failed => {
                    is_after_outage = true;
                    self.send_once(create.clone()).await;
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn delete_last(&mut self, written: &mut Vec<String>) {
        let Some(id) = written.pop() else { return };
        let collection = FILLER.to_owned();
        let delete = proto::DeleteDocument { collection, id: id.clone(), ..Default::default() };
        match self.send_once(Op::Delete(delete)).await {
            FillResult::Done => self.world.checker.lock().coverage.deletions_from_reserve += 1,
            FillResult::DiskFull => {
                self.world.checker.lock().coverage.deletions_refused += 1;
                written.push(id);
            }
            FillResult::Failed => {}
        }
    }

    async fn send_once(&mut self, op: Op) -> FillResult {
        let node = self.draw_node();
        let request = SimRequest::Write(Box::new(wrap_operation(op, None)), PATIENCE);
        let Some(SimReply::Outcome(outcome)) = self.ask(node, request).await else {
            return FillResult::Failed;
        };
        match outcome.result {
            Some(proto::outcome::Result::Refusal(it)) if it.code == STORAGE_FULL => {
                FillResult::DiskFull
            }
            Some(proto::outcome::Result::Refusal(_)) => FillResult::Failed,
            _ => FillResult::Done,
        }
    }
}
