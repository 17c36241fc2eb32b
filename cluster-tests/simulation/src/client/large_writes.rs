//! The `large` workload: cascading deletes and writes by filter, which run on the leader's worker,
//! race with small writes of the same documents. [`crate::check::large_writes`] checks the result.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::filter::Filter;
use aerodb_engine::{Limits, StateView, prepare};
use aerodb_proto as proto;
use proto::bulk_write::Action;
use proto::command::Op;
use rand::RngExt;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::command::wrap_operation;
use super::{ATTEMPTS_MAX, SimClient};
use crate::check::large_writes::{
    CHILDREN, COLLECTIONS, ChildFilter, FamilyOperation, INLINE_DOCUMENTS_MAX, ObservedFamilyWrite,
    PARENTS,
};
use crate::check::observed_history::ObservedWriteEnd;
use crate::store::SimStoreRole;

const CREATION_RETRY_PAUSE: Duration = Duration::from_millis(50);
const RETENTION_SECONDS: u64 = 3_600;
/// The values of the field `group`, which has no index.
const GROUPS: u64 = 2;
/// The children that a parent starts with.
const FIRST_CHILDREN: usize = 2 * INLINE_DOCUMENTS_MAX + 1;
/// The small writes that race with each large one.
const RACING_WRITES: usize = 6;
/// They start within this time plus two message latencies, so that they meet each of its runs.
const RACE_TIME: Duration = Duration::from_millis(80);

fn build_collection(name: &str) -> Op {
    let reference = proto::NewReference {
        field: "parent".to_owned(),
        collection: PARENTS.to_owned(),
        on_delete: proto::OnDelete::Cascade.into(),
    };
    Op::CreateCollection(proto::CreateCollection {
        name: name.to_owned(),
        history_retention_seconds: RETENTION_SECONDS,
        references: if name == CHILDREN { vec![reference] } else { Vec::new() },
        ..Default::default()
    })
}

fn build_document(id: &str, fields: &Value) -> Option<proto::NewDocument> {
    prepare::put(id, fields.to_string().as_bytes(), &Limits::default()).ok()
}

/// Searches for the matches on `view`, as the node that receives a write by filter does.
fn build_bulk(view: &StateView, (field, value): &ChildFilter, action: Action) -> Option<Op> {
    let collection = view.collection(CHILDREN)?;
    let filter = json!({ *field: value }).to_string();
    let parsed = prepare::body(filter.as_bytes(), &Limits::default()).ok()?;
    let (candidates, more) =
        view.matching(&collection, Filter::parse(&parsed).ok()?, &|| false).ok()?;
    Some(Op::Bulk(proto::BulkWrite {
        collection: CHILDREN.to_owned(),
        collection_id: collection.id,
        filter: filter.into_bytes().into(),
        read_revision: view.revision(),
        candidates,
        more,
        action: Some(action),
        ..Default::default()
    }))
}

impl SimClient {
    /// Creates, changes and deletes one family after another until the world is healed.
    pub(super) async fn write_families(mut self) {
        self.create_family_collections().await;
        while !self.is_over() {
            let parent = self.draw_token();
            let children: Vec<_> = (0..FIRST_CHILDREN).map(|_| self.draw_child()).collect();
            self.write_family(FamilyOperation::PutParent(parent.clone())).await;
            let insert = FamilyOperation::InsertChildren(parent.clone(), children.clone());
            self.write_family(insert).await;
            let filter: ChildFilter = if self.rng.random_bool(0.5) {
                ("parent", json!(parent))
            } else {
                ("group", json!(self.draw_group()))
            };
            let by_filter = if self.rng.random_bool(0.75) {
                FamilyOperation::MarkChildren(filter)
            } else {
                FamilyOperation::DeleteChildren(filter)
            };
            self.race(by_filter, &parent, &children).await;
            self.race(FamilyOperation::DeleteParent(parent.clone()), &parent, &children).await;
            self.pause().await;
        }
    }

    /// Waits for the collections. Clients race to create them.
    async fn create_family_collections(&mut self) {
        while !self.is_over() {
            if let Some(view) = self.draw_view() {
                let missing = COLLECTIONS.into_iter().find(|name| view.collection(name).is_none());
                drop(view);
                let Some(name) = missing else { return };
                self.send_command(&wrap_operation(build_collection(name), None), 1).await;
            }
            sleep(CREATION_RETRY_PAUSE).await;
        }
    }

    /// The state of a random node. Reading a damaged one would find the damage on its behalf.
    pub(super) fn draw_view(&mut self) -> Option<Arc<StateView>> {
        let node = self.draw_node();
        let host = self.world.places.get(&node)?;
        if host.disk.is_damaged(SimStoreRole::State) {
            return None;
        }
        let handle = host.handle.lock().clone()?;
        handle.local_view().ok()
    }

    fn draw_token(&mut self) -> String {
        self.count += 1;
        format!("{}-{}", self.number, self.count)
    }

    fn draw_group(&mut self) -> u64 {
        self.rng.random_range(0..GROUPS)
    }

    fn draw_child(&mut self) -> (String, u64) {
        (self.draw_token(), self.draw_group())
    }

    /// Sends `large`, and meanwhile other writes of the same family.
    async fn race(&mut self, large: FamilyOperation, parent: &str, children: &[(String, u64)]) {
        let delay_ms_max = (RACE_TIME + self.world.plan.latency.1 * 2).as_millis() as u64;
        let mut writes = vec![(0, large)];
        for _ in 0..RACING_WRITES {
            let op = match self.rng.random_range(0..10) {
                0..5 => FamilyOperation::InsertChildren(parent.to_owned(), vec![self.draw_child()]),
                5..7 => {
                    let (id, _) = &children[self.rng.random_range(0..children.len())];
                    FamilyOperation::MoveChild(id.clone(), self.draw_group())
                }
                // It passes a hold of the children, and so causes a third run.
                7..9 => FamilyOperation::PutParent(parent.to_owned()),
                _ => FamilyOperation::DeleteParent(parent.to_owned()),
            };
            writes.push((self.rng.random_range(0..delay_ms_max), op));
        }
        let clients = writes.into_iter().map(|(delay_ms, op)| {
            let mut client = SimClient::new(self.world.clone());
            async move {
                sleep(Duration::from_millis(delay_ms)).await;
                client.write_family(op).await;
            }
        });
        futures::future::join_all(clients).await;
    }

    /// `None` if a write by filter has found no node to search on.
    fn build_family_write(&mut self, op: &FamilyOperation, token: &str) -> Option<Op> {
        let limits = Limits::default();
        Some(match op {
            FamilyOperation::PutParent(id) => Op::Put(proto::PutDocument {
                collection: PARENTS.to_owned(),
                document: build_document(id, &json!({ "mark": token })),
                ..Default::default()
            }),
            FamilyOperation::DeleteParent(id) => Op::Delete(proto::DeleteDocument {
                collection: PARENTS.to_owned(),
                id: id.clone(),
                ..Default::default()
            }),
            FamilyOperation::InsertChildren(parent, children) => {
                let documents = children.iter().filter_map(|(id, group)| {
                    build_document(id, &json!({ "parent": parent, "group": group, "mark": token }))
                });
                Op::Insert(proto::InsertDocuments {
                    collection: CHILDREN.to_owned(),
                    documents: documents.collect(),
                    many: true,
                    ..Default::default()
                })
            }
            FamilyOperation::MoveChild(id, group) => {
                let patch = json!({ "group": group, "mark": token }).to_string();
                Op::Patch(proto::PatchDocument {
                    collection: CHILDREN.to_owned(),
                    id: id.clone(),
                    patch: prepare::patch(id, patch.as_bytes(), &limits).ok()?,
                    ..Default::default()
                })
            }
            FamilyOperation::MarkChildren(filter) => {
                let patch = json!({ "mark": token }).to_string();
                let patch = prepare::patch_many(patch.as_bytes(), &limits).ok()?;
                let view = self.draw_view()?;
                build_bulk(&view, filter, Action::Patch(patch))?
            }
            FamilyOperation::DeleteChildren(filter) => {
                let view = self.draw_view()?;
                build_bulk(&view, filter, Action::Delete(true))?
            }
        })
    }

    async fn write_family(&mut self, op: FamilyOperation) {
        let (token, has_key) = (self.draw_token(), self.rng.random_bool(0.5));
        let Some(wire) = self.build_family_write(&op, &token) else { return };
        let key =
            has_key.then(|| proto::IdempotencyKey { key: token.clone(), ..Default::default() });
        let floor = *self.world.floor.lock();
        let attempts = if has_key { ATTEMPTS_MAX } else { 1 };
        let (mut end, sent) = self.send_command(&wrap_operation(wire, key), attempts).await;
        if let ObservedWriteEnd::Answered(outcome) = &end {
            self.world.raise_floor(outcome.revision);
            let coverage = &mut self.world.checker.lock().coverage;
            match &outcome.result {
                Some(proto::outcome::Result::Affected(affected)) => {
                    let is_large = affected.matched > INLINE_DOCUMENTS_MAX as u64;
                    coverage.large_writes_by_filter += u64::from(is_large);
                }
                // An earlier attempt may still be waiting for the worker, and take effect later.
                Some(proto::outcome::Result::Refusal(_)) if sent > 1 => {
                    end = ObservedWriteEnd::Unknown;
                }
                _ => {}
            }
        }
        let request = ObservedFamilyWrite { token, op, floor, end };
        self.world.history.lock().family_writes.push(request);
    }
}
