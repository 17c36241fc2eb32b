//! Documents as registers: read, write, compare-and-set, insert, delete.

use async_trait::async_trait;
use rand::RngExt;
use serde_json::json;

use super::keys::WorkloadKeyPool;
use super::{Workload, WorkloadClient};
use crate::checker::{Checker, linearizable::LinearizabilityChecker};
use crate::client::{JepsenOperation, OperationCondition};
use crate::history::JepsenEventKind;

const COLLECTION: &str = "register";
/// Operations on one document: more would take the search for a linearization too long.
const OPERATIONS_MAX: u64 = 300;
/// Unknown outcomes on one document.
const UNKNOWN_MAX: u64 = 6;

/// A few registers at a time.
#[derive(Debug)]
pub(super) struct RegisterWorkload {
    keys: WorkloadKeyPool,
}

impl Default for RegisterWorkload {
    fn default() -> Self {
        Self { keys: WorkloadKeyPool::new("r", 3, OPERATIONS_MAX, UNKNOWN_MAX) }
    }
}

#[async_trait]
impl Workload for RegisterWorkload {
    fn collections(&self) -> Vec<String> {
        vec![COLLECTION.into()]
    }

    async fn step(&self, worker: &mut WorkloadClient) {
        let id = self.keys.pick(&mut worker.rng);
        let document = json!({ "w": worker.tag() });
        let collection = COLLECTION.to_owned();
        let op = match worker.rng.random_range(0..100) {
            0..45 => JepsenOperation::Get { collection, id: id.clone(), read: Default::default() },
            45..65 => JepsenOperation::Put {
                collection,
                id: id.clone(),
                document,
                condition: OperationCondition::None,
                key: None,
            },
            65..90 => {
                let condition = match worker.get_document(&collection, &id).await {
                    read if !read.is_ok() => return,
                    read => read
                        .document_revision()
                        .map_or(OperationCondition::Absent, OperationCondition::Revision),
                };
                JepsenOperation::Put { collection, id: id.clone(), document, condition, key: None }
            }
            90..95 => JepsenOperation::Delete {
                collection,
                id: id.clone(),
                condition: OperationCondition::None,
                key: None,
            },
            _ => {
                let document = json!({ "id": id, "w": document["w"] });
                JepsenOperation::Insert {
                    collection,
                    documents: vec![document],
                    many: false,
                    key: None,
                }
            }
        };
        if worker.run(op).await.kind == JepsenEventKind::Info {
            self.keys.unknown(&id);
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        vec![Box::new(LinearizabilityChecker)]
    }
}
