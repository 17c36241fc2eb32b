//! Merges the changes of a command into one net effect for each collection.

use std::collections::BTreeMap;

use aerodb_proto as proto;
use proto::{Collection, Effect, effect::Kind};

/// The net effects so far, ordered by collection ID, because new collections must be created in
/// that order.
#[derive(Default)]
pub(in crate::decide) struct CatalogEffects {
    collections: BTreeMap<u32, CollectionEffect>,
    /// Effects on anything else.
    others: Vec<Effect>,
}

/// The net effect on one collection.
#[derive(Default)]
struct CollectionEffect {
    /// The command has created it.
    is_new: bool,
    /// Its record as the last change left it.
    record: Option<Collection>,
    /// The indexes whose entries are deleted.
    cleared_indexes: Vec<u32>,
    /// Set if a schema check has ended, to delete its progress record.
    ended_check: Option<proto::IndexBatch>,
    dropped: Option<proto::DropCollectionEffect>,
}

impl CatalogEffects {
    /// Adds the effects of a change.
    pub(in crate::decide) fn extend(&mut self, effects: impl IntoIterator<Item = Effect>) {
        effects.into_iter().for_each(|effect| self.add(effect));
    }

    fn add(&mut self, effect: Effect) {
        match effect.kind {
            Some(Kind::CreateCollection(collection)) => {
                let net = self.collections.entry(collection.id).or_default();
                (net.is_new, net.record) = (true, Some(collection));
            }
            Some(Kind::ChangeCollection(change)) => {
                let Some(collection) = change.collection else { return };
                let net = self.collections.entry(collection.id).or_default();
                net.record = Some(collection);
                net.cleared_indexes.extend(change.cleared_indexes);
            }
            Some(Kind::IndexBatch(batch)) => {
                let net = self.collections.entry(batch.collection_id).or_default();
                net.ended_check = Some(batch);
            }
            Some(Kind::DropCollection(dropped)) => {
                let net = self.collections.entry(dropped.collection_id).or_default();
                net.dropped = Some(dropped);
            }
            kind => self.others.push(Effect { kind }),
        }
    }

    /// Whether the command has created the collection.
    pub(super) fn is_new(&self, collection: u32) -> bool {
        self.collections.get(&collection).is_some_and(|net| net.is_new)
    }

    /// The records of the collections that the command has created and not dropped.
    pub(super) fn created(&mut self) -> impl Iterator<Item = &mut Collection> {
        let created =
            self.collections.values_mut().filter(|net| net.is_new && net.dropped.is_none());
        created.filter_map(|net| net.record.as_mut())
    }

    /// The records of the collections that the command has created or changed, and not dropped.
    pub(super) fn records(&mut self) -> impl Iterator<Item = &mut Collection> {
        let kept = self.collections.values_mut().filter(|net| net.dropped.is_none());
        kept.filter_map(|net| net.record.as_mut())
    }

    /// The effects for the log. A collection that was created and dropped has none, because no
    /// reader saw it.
    pub(in crate::decide) fn into_effects(self) -> Vec<Effect> {
        let mut effects = Vec::with_capacity(self.collections.len());
        for net in self.collections.into_values() {
            let kinds = match (net.is_new, net.dropped, net.record) {
                (true, Some(_), _) => [None, None],
                (true, None, record) => [None, record.map(Kind::CreateCollection)],
                (false, Some(dropped), _) => [None, Some(Kind::DropCollection(dropped))],
                (false, None, record) => {
                    let change = record.map(|record| {
                        let (collection, cleared_indexes) = (Some(record), net.cleared_indexes);
                        Kind::ChangeCollection(proto::ChangeCollection {
                            collection,
                            cleared_indexes,
                        })
                    });
                    [net.ended_check.map(Kind::IndexBatch), change]
                }
            };
            let kinds = kinds.into_iter().flatten();
            effects.extend(kinds.map(|kind| Effect { kind: Some(kind) }));
        }
        effects.extend(self.others);
        effects
    }
}
