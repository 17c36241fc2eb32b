//! Lists that are appended to, and several of them read at one revision. A transaction here is a
//! conditional write of one list, or a read of several. Transactions over several documents belong
//! here too, as more micro-operations of one step: the checker takes them.

use async_trait::async_trait;
use rand::RngExt;
use serde_json::{Value, json};

use super::keys::WorkloadKeyPool;
use super::{Workload, WorkloadClient};
use crate::checker::Checker;
use crate::checker::cycles::CycleChecker;
use crate::client::{JepsenOperation, OperationCondition, OperationFreshness, OperationQuery};
use crate::history::JepsenEventKind;

const COLLECTION: &str = "append";
/// Lists of one read.
const READ_MAX: usize = 4;

/// Lists.
#[derive(Debug)]
pub(super) struct AppendWorkload {
    keys: WorkloadKeyPool,
}

impl Default for AppendWorkload {
    fn default() -> Self {
        // Lists are read whole: they are left before they grow long.
        Self { keys: WorkloadKeyPool::new("l", 5, 120, 20) }
    }
}

#[async_trait]
impl Workload for AppendWorkload {
    fn collections(&self) -> Vec<String> {
        vec![COLLECTION.into()]
    }

    async fn step(&self, worker: &mut WorkloadClient) {
        let (collection, id) = (COLLECTION.to_owned(), self.keys.pick(&mut worker.rng));
        if worker.chance(45) {
            let number = worker.rng.random_range(2..=READ_MAX);
            let keys: Vec<String> = (0..number).map(|_| self.keys.pick(&mut worker.rng)).collect();
            let filter = Some(json!({ "k": { "$in": keys } }));
            let query = OperationQuery {
                filter,
                select: Some("k,list".into()),
                ..OperationQuery::default()
            };
            worker
                .run(JepsenOperation::List {
                    collection,
                    query,
                    read: OperationFreshness::default(),
                })
                .await;
            return;
        }
        let read = worker.get_document(&collection, &id).await;
        if !read.is_ok() {
            return;
        }
        let condition = read
            .document_revision()
            .map_or(OperationCondition::Absent, OperationCondition::Revision);
        let mut list = read.body["document"]["list"].as_array().cloned().unwrap_or_default();
        let tag = worker.tag();
        list.push(Value::from(tag.as_str()));
        let document = json!({ "k": id, "list": list, "w": tag });
        let answer = worker
            .run(JepsenOperation::Put {
                collection,
                id: id.clone(),
                document,
                condition,
                key: None,
            })
            .await;
        if answer.kind == JepsenEventKind::Info {
            self.keys.unknown(&id);
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        vec![Box::new(CycleChecker)]
    }
}
