//! Turns a change into the event that a subscriber group receives, by applying the group's
//! policies, filter and field permissions.

use std::sync::{Arc, OnceLock};

use aerodb_engine::Error;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::{self, Value};
use aerodb_engine::view::{ChangeKind, FeedEvent, QueryError};
use aerodb_engine::work::WorkMeter;
use aerodb_proto::{Collection, SqlClientRules};
use bytes::Bytes;

use super::CollectionAccess;
use crate::feed::filter_work::page_meter;
use crate::feed::page::partly;
use crate::postgrest_query::TableSchema;

/// A change as the members of a group see it. They share it.
pub struct GroupEvent {
    /// The collection of the changed document.
    pub collection: Arc<Collection>,
    /// The types of the collection's columns.
    pub types: Arc<TableSchema>,
    /// The underlying feed event.
    pub change: Arc<FeedEvent>,
    /// The kind of change for the members. A document that becomes visible is an insert. One that
    /// becomes hidden is a delete, as is one that leaves the filter if `tells_exits` is set.
    pub kind: ChangeKind,
    /// Set if the members receive only what the table's publication has.
    pub rules: Option<Arc<SqlClientRules>>,
    text: OnceLock<Bytes>,
}

impl GroupEvent {
    /// The serialized event, rendered on first use.
    pub fn text(&self, render: impl FnOnce(&Self) -> Bytes) -> Bytes {
        self.text.get_or_init(|| render(self)).clone()
    }

    /// The event's position in the order of all changes.
    pub fn place(&self) -> (u64, u32) {
        (self.change.revision, self.change.position)
    }

    /// Whether the document after the change matches `filter`. This can take long.
    pub(crate) fn matches_new_document(&self, filter: &Filter) -> Result<bool, QueryError> {
        let parsed = OnceLock::new();
        let Some(document) = read(&parsed, &self.change.after)? else { return Ok(false) };
        Ok(filter.matches_within(document, &page_meter([&*self.change]))?)
    }

    /// The approximate memory use, including the serialized form.
    pub(super) fn bytes(&self) -> usize {
        let image = |body: &Option<Bytes>| body.as_ref().map_or(0, Bytes::len);
        size_of::<Self>()
            + size_of::<FeedEvent>()
            + 2 * (image(&self.change.after) + image(&self.change.before))
    }
}

/// A change whose documents are parsed on first use.
pub(super) struct LazyChange<'c> {
    pub(super) change: &'c Arc<FeedEvent>,
    before: OnceLock<Option<Value>>,
    after: OnceLock<Option<Value>>,
}

impl<'c> LazyChange<'c> {
    pub(super) fn new(change: &'c Arc<FeedEvent>) -> Self {
        Self { change, before: OnceLock::new(), after: OnceLock::new() }
    }

    /// The document before and after the change.
    pub(super) fn documents(&self) -> Result<[Option<&Value>; 2], QueryError> {
        Ok([read(&self.before, &self.change.before)?, read(&self.after, &self.change.after)?])
    }

    fn is_published(&self, sight: &CollectionAccess) -> bool {
        let operation = match self.change.kind {
            ChangeKind::Insert => "insert",
            ChangeKind::Update => "update",
            ChangeKind::Delete => "delete",
        };
        sight.rules.as_ref().is_none_or(|rules| rules.published.iter().any(|it| it == operation))
    }

    /// The event for a document that is currently hidden. Only the change that hid it is delivered,
    /// regardless of the members' filter, which could otherwise reveal earlier versions.
    pub(super) fn departed(
        &self,
        sight: &CollectionAccess,
    ) -> Result<Option<GroupEvent>, QueryError> {
        let shows = |document: Option<&Value>| {
            document.is_some_and(|document| {
                sight.visible.as_ref().is_none_or(|visible| visible.matches(document))
            })
        };
        let [before, after] = self.documents()?;
        Ok((self.is_published(sight) && shows(before) && !shows(after)).then(|| GroupEvent {
            collection: sight.collection.clone(),
            types: sight.types.clone(),
            change: partly(self.change, ChangeKind::Delete, None),
            kind: ChangeKind::Delete,
            rules: sight.rules.clone(),
            text: OnceLock::new(),
        }))
    }

    /// The event that `sight` receives for this change, if any.
    pub(super) fn seen(
        &self,
        sight: &CollectionAccess,
        meter: &WorkMeter<'_>,
    ) -> Result<Option<GroupEvent>, QueryError> {
        if !self.is_published(sight) {
            return Ok(None);
        }
        let event = |kind| {
            let (collection, types) = (sight.collection.clone(), sight.types.clone());
            Some(GroupEvent {
                collection,
                types,
                change: crate::access::mask_change(&sight.fields, self.change),
                kind,
                rules: sight.rules.clone(),
                text: OnceLock::new(),
            })
        };
        if sight.visible.is_none() && sight.wanted.is_none() {
            return Ok(event(self.change.kind));
        }
        let [before, after] = self.documents()?;
        let matches = |filter: &Filter, document: Option<&Value>| {
            document.map_or(Ok(false), |document| filter.matches_within(document, meter))
        };
        let (saw, sees) = match &sight.visible {
            None => {
                (self.change.kind != ChangeKind::Insert, self.change.kind != ChangeKind::Delete)
            }
            Some(visible) => (matches(visible, before)?, matches(visible, after)?),
        };
        let kind = match (saw, sees) {
            (false, false) => return Ok(None),
            (false, true) => ChangeKind::Insert,
            (true, true) => ChangeKind::Update,
            (true, false) => ChangeKind::Delete,
        };
        let is_wanted = |document: Option<&Value>| match &sight.wanted {
            None => Ok(true),
            Some(wanted) => matches(wanted, document),
        };
        // The filter applies to the new document, or to the old one for a delete.
        let subject = if sees { after } else { before };
        if is_wanted(subject)? {
            return Ok(event(kind));
        }
        let has_left = sight.tells_exits && kind == ChangeKind::Update && is_wanted(before)?;
        Ok(has_left.then(|| event(ChangeKind::Delete)).flatten())
    }
}

fn read<'r>(
    known: &'r OnceLock<Option<Value>>,
    body: &Option<Bytes>,
) -> Result<Option<&'r Value>, QueryError> {
    if known.get().is_none() {
        let parsed = body.as_deref().map(json::parse_with_verbatim).transpose();
        let parsed =
            parsed.map_err(|error| Error::Inconsistent(format!("corrupted document: {error}")))?;
        let _ = known.set(parsed);
    }
    Ok(known.get().and_then(Option::as_ref))
}

#[cfg(test)]
mod tests {

    use super::*;

    fn filter(text: &str) -> Option<Filter> {
        Some(Filter::parse(&json::parse(text.as_bytes(), &json::STORED).unwrap()).unwrap())
    }

    #[test]
    fn group_events_insert_documents_that_come_into_sight() {
        let (mine, yours) = (r#"{"owner":"me","n":1}"#, r#"{"owner":"you","n":1}"#);
        let (inserted, updated, deleted) =
            (ChangeKind::Insert, ChangeKind::Update, ChangeKind::Delete);
        let visible = filter(r#"{"owner":"me"}"#);
        for (kind, before, after, wanted, expected) in [
            (inserted, None, Some(mine), None, Some(inserted)),
            (inserted, None, Some(yours), None, None),
            (updated, Some(mine), Some(mine), None, Some(updated)),
            (updated, Some(yours), Some(mine), None, Some(inserted)),
            (updated, Some(mine), Some(yours), None, Some(deleted)),
            (updated, Some(yours), Some(yours), None, None),
            (deleted, Some(mine), None, None, Some(deleted)),
            (deleted, Some(yours), None, None, None),
            // With a filter.
            (inserted, None, Some(mine), filter(r#"{"n":1}"#), Some(inserted)),
            (inserted, None, Some(mine), filter(r#"{"n":2}"#), None),
            (deleted, Some(mine), None, filter(r#"{"n":1}"#), Some(deleted)),
            (deleted, Some(mine), None, filter(r#"{"n":2}"#), None),
        ] {
            let bytes =
                |text: Option<&str>| text.map(|text| Bytes::copy_from_slice(text.as_bytes()));
            let (before, after) = (bytes(before), bytes(after));
            let change = Arc::new(FeedEvent {
                revision: 7,
                position: 0,
                kind,
                id: "a".into(),
                after,
                before,
            });
            let sight = CollectionAccess {
                collection: Arc::default(),
                types: Arc::default(),
                visible: visible.clone(),
                wanted,
                tells_exits: false,
                fields: Default::default(),
                rules: None,
            };
            let seen =
                LazyChange::new(&change).seen(&sight, &WorkMeter::with_limit(1_000)).unwrap();
            assert_eq!(seen.map(|event| event.kind), expected, "{change:?}");
        }
    }

    #[test]
    fn documents_that_are_no_longer_wanted_are_deleted_for_who_asks() {
        let (open, done) = (r#"{"owner":"me","done":false}"#, r#"{"owner":"me","done":true}"#);
        let yours = r#"{"owner":"you","done":true}"#;
        let (updated, deleted) = (ChangeKind::Update, ChangeKind::Delete);
        for (before, after, tells_exits, expected) in [
            (open, open, true, Some(updated)),
            (open, done, true, Some(deleted)),
            (open, done, false, None),
            (open, yours, false, Some(deleted)),
            (done, open, true, Some(updated)),
            (done, done, true, None),
            (done, yours, true, None),
        ] {
            let bytes = |text: &str| Some(Bytes::copy_from_slice(text.as_bytes()));
            let change = Arc::new(FeedEvent {
                revision: 7,
                position: 0,
                kind: updated,
                id: "a".into(),
                after: bytes(after),
                before: bytes(before),
            });
            let sight = CollectionAccess {
                collection: Arc::default(),
                types: Arc::default(),
                visible: filter(r#"{"owner":"me"}"#),
                wanted: filter(r#"{"done":false}"#),
                tells_exits,
                fields: Default::default(),
                rules: None,
            };
            let seen =
                LazyChange::new(&change).seen(&sight, &WorkMeter::with_limit(1_000)).unwrap();
            assert_eq!(seen.map(|event| event.kind), expected, "{before} {after}");
        }
    }
}
