//! Indexes that come and go while their collection is written and read.

use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;
use tokio::time::sleep;

use super::SimClient;
use super::append::LIST;
use super::unique::OWNED;
use crate::check::model::catalog::OracleIndex;
use crate::check::model::{
    OracleFields, OraclePatch, OracleValue, SimOperation, SimPrecondition, SimStepAction,
    SimTransactionStep,
};
use crate::plan::INDEXED;

/// Documents of the collection, mostly there: a build takes many batches.
pub(crate) const DOCUMENTS: u64 = 40;

/// The indexes that there may be: name, fields (`-`: descending), unique, the least `a`.
const INDEXES: [(&str, &[&str], bool, Option<i64>); 6] = [
    ("by_a", &["a"], false, None),
    ("by_a_down", &["-a", "b"], false, None),
    ("by_b_of_some", &["b", "-a"], false, Some(10)),
    ("by_list", &[LIST], false, None),
    ("by_owned", &[OWNED], true, None),
    ("by_list_and_b", &["b", LIST], false, Some(3)),
];

/// One of the indexes that there may be.
pub(crate) fn index(at: usize) -> OracleIndex {
    let (name, fields, unique, least) = INDEXES[at % INDEXES.len()];
    let field = |text: &&str| (text.trim_start_matches('-').to_owned(), text.starts_with('-'));
    let fields = fields.iter().map(field).collect();
    OracleIndex { name: name.to_owned(), fields, unique, least, ttl_seconds: None }
}

impl SimClient {
    /// Makes and drops indexes, writes and asks until the world is healed.
    pub(super) async fn index(mut self) {
        while !self.is_over() {
            match self.rng.random_range(0..100) {
                0..18 => self.change_index().await,
                18..70 => {
                    let (op, keyed) = (self.draw_indexed(), self.rng.random_bool(0.5));
                    self.write(op, keyed).await;
                }
                _ => self.ask_a_query(INDEXED).await,
            }
            self.pause().await;
        }
    }

    /// Makes an index or drops one; now and then drops the one that it has just made, while that is
    /// built.
    async fn change_index(&mut self) {
        let index = index(self.rng.random_range(0..INDEXES.len()));
        let (collection, name) = (INDEXED.to_owned(), index.name.clone());
        let drop = SimOperation::DropIndex { collection: collection.clone(), name };
        if self.rng.random_bool(0.4) {
            self.write(drop, true).await;
            return;
        }
        self.write(SimOperation::CreateIndex { collection, index }, true).await;
        if self.rng.random_bool(0.15) {
            let pause = self.rng.random_range(0..100);
            sleep(Duration::from_millis(pause)).await;
            self.write(drop, true).await;
        }
    }

    /// Fields that some index has.
    fn draw_fields(&mut self) -> OracleFields {
        let mut fields = self.mark();
        if self.rng.random_bool(0.6) {
            let length = self.rng.random_range(0..4);
            let list = (0..length).map(|_| self.rng.random_range(0..8)).collect();
            fields.insert(LIST.to_owned(), OracleValue::List(list));
        }
        // Seldom the same as another's: a unique index comes to be about as often as not.
        if self.rng.random_bool(0.4) {
            fields.insert(OWNED.to_owned(), self.rng.random_range::<i64, _>(0..60).into());
        }
        fields
    }

    fn draw_indexed(&mut self) -> SimOperation {
        let id = format!("i{:02}", self.rng.random_range(0..DOCUMENTS));
        let place = (INDEXED.to_owned(), id);
        let pre = self.draw_pre(&place);
        let (collection, id) = place;
        match self.rng.random_range(0..100) {
            0..35 => SimOperation::Put { collection, id, fields: self.draw_fields(), pre },
            35..60 => {
                let mut changes: OraclePatch = self
                    .draw_fields()
                    .into_iter()
                    .map(|(name, value)| (name, Some(value)))
                    .collect();
                let gone = *["a", "b", LIST, OWNED].choose(&mut self.rng).unwrap_or(&"a");
                changes.insert(gone.to_owned(), None);
                SimOperation::Patch { collection, id, changes, pre }
            }
            60..75 => {
                SimOperation::Insert { collection, documents: vec![(id, self.draw_fields())] }
            }
            75..88 => {
                let other = format!("i{:02}", self.rng.random_range(0..DOCUMENTS));
                let step = |id: String, act| SimTransactionStep {
                    collection: collection.clone(),
                    id,
                    pre: SimPrecondition::Any,
                    act,
                };
                let mut steps = vec![step(id.clone(), SimStepAction::Put(self.draw_fields()))];
                steps.extend((other != id).then(|| step(other, SimStepAction::Delete)));
                SimOperation::Transact { steps, read_revision: 0 }
            }
            _ => SimOperation::Delete { collection, id, pre },
        }
    }
}
