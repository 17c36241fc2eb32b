//! Exactly once through retries. Increments are compare-and-set under an idempotency key, tallies
//! are inserts without an id under one: sent again after an unknown outcome, at another node, each
//! must take effect once.

use anyhow::{Result, ensure};
use async_trait::async_trait;
use rand::RngExt;
use serde_json::json;

use super::{Workload, WorkloadClient};
use crate::checker::Checker;
use crate::checker::counter::CounterChecker;
use crate::client::{JepsenOperation, OperationCondition};

const COUNTERS: &str = "counter";
const TALLIES: &str = "tally";
/// Counters: few, so that increments race.
const COUNTERS_MAX: u64 = 4;

/// A few counters and a heap of tallies.
#[derive(Debug)]
pub(super) struct CounterWorkload;

#[async_trait]
impl Workload for CounterWorkload {
    fn collections(&self) -> Vec<String> {
        vec![COUNTERS.into(), TALLIES.into()]
    }

    async fn setup(&self, worker: &mut WorkloadClient) -> Result<()> {
        for counter in 0..COUNTERS_MAX {
            let (id, document) = (format!("c{counter}"), json!({ "n": 0, "w": worker.tag() }));
            let op = JepsenOperation::Put {
                collection: COUNTERS.into(),
                id,
                document,
                condition: OperationCondition::None,
                key: None,
            };
            let answer = worker.run_until_known(op).await;
            ensure!(answer.is_ok(), "no counter: {:?}", answer.error);
        }
        Ok(())
    }

    async fn step(&self, worker: &mut WorkloadClient) {
        let (collection, id) =
            (COUNTERS.to_owned(), format!("c{}", worker.rng.random_range(0..COUNTERS_MAX)));
        if worker.chance(50) {
            let documents = vec![json!({ "one": 1, "w": worker.tag() })];
            worker
                .run_until_known(JepsenOperation::Insert {
                    collection: TALLIES.into(),
                    documents,
                    many: false,
                    key: None,
                })
                .await;
            return;
        }
        let read = worker.get_document(&collection, &id).await;
        let (Some(revision), Some(n)) =
            (read.document_revision(), read.body["document"]["n"].as_u64())
        else {
            return;
        };
        let condition = OperationCondition::Revision(revision);
        let patch = json!({ "n": n + 1, "w": worker.tag() });
        worker
            .run_until_known(JepsenOperation::Patch { collection, id, patch, condition, key: None })
            .await;
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        vec![Box::new(CounterChecker)]
    }
}
