//! Writes audit log entries for catalog changes and for documents in audited collections. The
//! entries are staged in the same command as the change, so they commit together.
//!
//! Entries form a [hash chain](crate::document::audit_chain): *linking* an entry adds its sequence
//! number and the hash of its predecessor. A separate document, [`ChainEnd`], identifies the newest
//! entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto as proto;
use proto::command::Op;
use proto::operation::Action;
use proto::{Collection, Command, Effect, NewDocument, Operation, SystemCollection, Transaction};
use serde::{Deserialize, Serialize};

use super::target::TargetCollection;
use super::writer::OverlayWriter;
use crate::base::time::rfc3339;
use crate::catalog::credential::{Principal, USERS};
use crate::decide::base::error::DecideError;
use crate::decide::base::stored::parse_stored;
use crate::decide::base::{CommitStamp, DONE, OperationDecision};
use crate::decide::commands::system;
use crate::decide::overlay::Overlay;
use crate::document::audit_chain::{AUDIT_CHAIN, AUDIT_CHAIN_END, audit_entry_hash};
use crate::document::body;
use crate::prepare::fields_of;
use crate::storage::error::Error;
use crate::storage::hidden_events::visit_written_documents;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::{DOC, keys};

const AUDIT: &str = "_audit";
/// The maximum number of document IDs in one entry.
const DOCUMENT_IDS_MAX: usize = 100;

/// The record that identifies the newest entry of the chain.
#[derive(Default, Serialize, Deserialize)]
struct ChainEnd {
    sequence: u64,
    hash: String,
    time: String,
}

impl ChainEnd {
    /// Appends `entry` to the chain, and returns it with its link fields.
    fn link(&mut self, entry: &NewDocument, stamp: CommitStamp) -> NewDocument {
        self.sequence += 1;
        // Append the link fields to the serialized JSON object, before its closing brace.
        let mut fields = entry.fields.strip_suffix(b"}").unwrap_or_default().to_vec();
        fields.extend(format!(",\"sequence\":{}", self.sequence).as_bytes());
        if self.sequence > 1 {
            let (hash, time) = (&self.hash, &self.time);
            fields
                .extend(format!(",\"previous\":\"{hash}\",\"previous_at\":\"{time}\"").as_bytes());
        }
        fields.push(b'}');
        let linked = NewDocument { id: entry.id.clone(), fields: fields.into() };
        let stored = body::render(&linked, stamp.time_ms, stamp.time_ms, stamp.revision);
        (self.hash, self.time) = (audit_entry_hash(&stored), rfc3339(stamp.time_ms));
        linked
    }
}

/// Links the audit entries that `transaction` inserts. On first use, also returns the effect that
/// creates the collection in which [`ChainEnd`] is stored.
pub(in crate::decide) fn link_entries(
    writer: &mut OverlayWriter<'_>,
    transaction: &mut Transaction,
) -> Result<Option<Effect>, DecideError> {
    let is_entry = |operation: &Operation| {
        operation.collection == AUDIT && matches!(operation.action, Some(Action::Insert(_)))
    };
    // A detached run (a large command decided on a snapshot) links its entries only when it
    // commits, because the chain can grow in the meantime.
    let is_chained = writer.overlay.detached.is_none();
    if !is_chained || !transaction.operations.iter().any(is_entry) {
        return Ok(None);
    }
    let stamp = writer.stamp;
    extend_chain(writer, |end| {
        for operation in transaction.operations.iter_mut().filter(|one| is_entry(one)) {
            if let Some(Action::Insert(fields)) = &mut operation.action {
                let entry = NewDocument { id: operation.id.clone(), fields: fields.clone() };
                *fields = end.link(&entry, stamp).fields;
            }
        }
    })
}

/// Links the entries that a detached run has inserted. Returns the same as [`link_entries`].
pub(in crate::decide) fn link_staged_entries(
    writer: &mut OverlayWriter<'_>,
) -> Result<Option<Effect>, DecideError> {
    let Some(log) = writer.overlay.catalog().get(AUDIT) else { return Ok(None) };
    let (target, mut entries) = (TargetCollection::from(&**log), Vec::new());
    for id in writer.overlay.list_staged_ids(target.id) {
        if let Some((None, Some(entry))) = writer.overlay.written(target.id, id) {
            let fields = fields_of(parse_stored(&entry)?).to_bytes().into();
            entries.push(NewDocument { id: id.to_owned(), fields });
        }
    }
    if entries.is_empty() {
        return Ok(None);
    }
    let stamp = writer.stamp;
    let created = extend_chain(writer, |end| {
        entries.iter_mut().for_each(|entry| *entry = end.link(entry, stamp));
    })?;
    for entry in &entries {
        writer.write(&target, entry, None)?;
    }
    Ok(created)
}

/// Loads the chain's end, calls `extend` to link entries, and stages the updated end.
fn extend_chain(
    writer: &mut OverlayWriter<'_>,
    extend: impl FnOnce(&mut ChainEnd),
) -> Result<Option<Effect>, DecideError> {
    let (target, created) = ensure_collection(writer, AUDIT_CHAIN)?;
    let existing = writer.overlay.document(target.id, AUDIT_CHAIN_END)?;
    let mut end = match &existing {
        Some(end) => serde_json::from_slice(&end.body).map_err(|error| {
            Error::malformed("the record that marks the end of the audit log", error)
        })?,
        None => ChainEnd::default(),
    };
    extend(&mut end);
    let fields = serde_json::to_vec(&end)
        .map_err(|error| Error::malformed("the end of the audit log", error))?;
    let document = NewDocument { id: AUDIT_CHAIN_END.to_owned(), fields: fields.into() };
    writer.write(&target, &document, existing)?;
    Ok(created)
}

/// Finds or creates a system collection. Returns it with the effect that creates it, if any.
fn ensure_collection(
    writer: &mut OverlayWriter<'_>,
    name: &str,
) -> Result<(TargetCollection, Option<Effect>), DecideError> {
    let declaration = SystemCollection { name: name.to_owned(), ..SystemCollection::default() };
    let created = system::ensure(writer.overlay, &declaration, writer.stamp)?;
    Ok((TargetCollection::find_any(writer.overlay, name, "nothing was written")?, created))
}

/// A command's writes to one collection, as an audit entry records them.
#[derive(Default, Serialize)]
pub(in crate::decide) struct DocumentWrites {
    #[serde(skip)]
    collection: String,
    inserted: u64,
    changed: u64,
    deleted: u64,
    /// Ids of the first documents.
    ids: Vec<String>,
}

impl DocumentWrites {
    fn add(&mut self, id: &str, existed: bool, exists: bool) {
        match (existed, exists) {
            (false, true) => self.inserted += 1,
            (true, true) => self.changed += 1,
            (true, false) => self.deleted += 1,
            (false, false) => return,
        }
        if self.ids.len() < DOCUMENT_IDS_MAX {
            self.ids.push(id.to_owned());
        }
    }
}

/// Counts the rows that a transaction's hidden batches have changed in audited tables, and the
/// audited users. It reads all of them, so it runs on the transaction's thread, after the last
/// batch.
pub(in crate::decide) fn count_hidden_writes(
    overlay: &Overlay,
) -> Result<BTreeMap<u32, DocumentWrites>, Error> {
    let mut writes = BTreeMap::new();
    for id in overlay.hidden.list_marked() {
        if let Some(table) = overlay.catalog().by_id(id)
            && (overlay.catalog().audits_writes(table) || table.name == USERS.name)
            && let Some(mark_revision) = overlay.hidden.find_mark_revision(id)
            && overlay.detached.is_some()
        {
            let mut found = DocumentWrites { collection: table.name.clone(), ..Default::default() };
            let add = |row: &str, existed: bool, exists: bool| {
                if overlay.catalog().audits_writes(table) || overlay.sql.audited_users.contains(row)
                {
                    found.add(row, existed, exists);
                }
            };
            visit_written_documents(&overlay.snapshot_hidden_writes(), id, mark_revision - 1, add)?;
            writes.insert(id, found);
        }
    }
    Ok(writes)
}

/// Counts the writes of a detached run to those of `collections` that are audited. If it has
/// cleared tables, `before_clears` has their rows.
pub(in crate::decide) fn count_staged_writes(
    overlay: &Overlay,
    collections: &[u32],
    before_clears: Option<&dyn KvSnapshot>,
) -> Result<BTreeMap<u32, DocumentWrites>, Error> {
    let mut writes = BTreeMap::new();
    let tables = collections.iter().filter_map(|id| overlay.catalog().by_id(*id));
    for table in tables.filter(|table| overlay.catalog().audits_writes(table)) {
        let mut found = DocumentWrites { collection: table.name.clone(), ..Default::default() };
        let cleared = if overlay.hidden.has_marked(table.id) { before_clears } else { None };
        for (_, id, has_base, exists) in overlay.staged_documents().filter(|it| it.0 == table.id) {
            let existed = match cleared {
                Some(stored) => stored.get(DOC, &keys::doc(table.id, id.as_bytes()))?.is_some(),
                None => has_base,
            };
            found.add(id, existed, exists);
        }
        if let Some(stored) = cleared {
            let from = keys::collection_prefix(table.id);
            let mut rows = stored.scan(DOC, &from, &keys::collection_end(table.id), false);
            while let Some((key, _)) = rows.next()? {
                let id = String::from_utf8_lossy(keys::doc_id(key));
                if !overlay.is_staged(table.id, &id) {
                    found.add(&id, true, false);
                }
            }
        }
        writes.insert(table.id, found);
    }
    Ok(writes)
}

/// The documents of one collection that a command's SQL has read.
#[derive(Default, Serialize)]
pub(in crate::decide) struct DocumentReads {
    documents: u64,
    /// IDs of the first documents.
    ids: Vec<String>,
    /// Whether the read is a subscription, which is never the case for SQL.
    follows: bool,
}

impl DocumentReads {
    pub(in crate::decide) fn add(&mut self, id: &str) {
        self.documents += 1;
        if self.ids.len() < DOCUMENT_IDS_MAX && !self.ids.iter().any(|known| known == id) {
            self.ids.push(id.to_owned());
        }
    }
}

#[derive(Serialize)]
#[serde(untagged)]
enum EntryDetail<'a> {
    Writes(&'a DocumentWrites),
    Reads(&'a DocumentReads),
}

#[derive(Serialize)]
struct DocumentsEntry<'a> {
    time: String,
    action: &'a str,
    actor: &'a str,
    target: &'a str,
    detail: EntryDetail<'a>,
}

/// Stages an entry for each audited collection whose documents the command changes, or its SQL
/// reads. Returns the effects that create collections.
pub(in crate::decide) fn record_document_writes(
    writer: &mut OverlayWriter<'_>,
) -> Result<Vec<Effect>, DecideError> {
    let mut writes = std::mem::take(&mut writer.overlay.hidden.audited);
    let audited_users = std::mem::take(&mut writer.overlay.sql.audited_users);
    // Cache the last lookup, because documents of one collection are usually adjacent.
    let mut last: Option<(u32, Option<&Arc<Collection>>)> = None;
    for (collection, id, existed, exists) in writer.overlay.staged_documents() {
        let (_, audited) = match last {
            Some(last) if last.0 == collection => last,
            _ => {
                let found = writer.overlay.catalog().by_id(collection);
                *last.insert((
                    collection,
                    found.filter(|it| writer.overlay.catalog().audits_writes(it)),
                ))
            }
        };
        // The users in `audited_users` are audited even if their collection is not.
        let audited = audited.or_else(|| {
            let users =
                audited_users.get(id).and_then(|_| writer.overlay.catalog().get(USERS.name));
            users.filter(|users| users.id == collection)
        });
        let Some(audited) = audited else { continue };
        let found = writes.entry(collection).or_default();
        if found.collection.is_empty() {
            found.collection.clone_from(&audited.name);
        }
        found.add(id, existed, exists);
    }
    // Ignore documents that were inserted and then deleted.
    if writes.values().all(|it| it.ids.is_empty()) && writer.overlay.sql.audited_reads.is_empty() {
        return Ok(Vec::new());
    }
    writes.retain(|_, found| !found.ids.is_empty());
    let reads = std::mem::take(&mut writer.overlay.sql.audited_reads);
    let (actor, stamp) = (describe_actor(writer), writer.stamp);
    let (target, created) = ensure_collection(writer, AUDIT)?;
    let mut effects: Vec<Effect> = created.into_iter().collect();
    let mut entries = Vec::new();
    effects.extend(extend_chain(writer, |end| {
        let written = writes
            .values()
            .map(|it| ("documents_written", &it.collection, EntryDetail::Writes(it)));
        let read = reads.iter().map(|(name, it)| ("documents_read", name, EntryDetail::Reads(it)));
        for (index, (action, target, detail)) in written.chain(read).enumerate() {
            let entry = DocumentsEntry {
                time: rfc3339(stamp.time_ms),
                action,
                actor: &actor,
                target,
                detail,
            };
            let fields = serde_json::to_vec(&entry).unwrap_or_default().into();
            entries.push(end.link(&NewDocument { id: entry_id(stamp, index), fields }, stamp));
        }
    })?);
    for entry in entries {
        writer.write(&target, &entry, None)?;
    }
    Ok(effects)
}

/// Builds a UUIDv7 from the revision and the entry's position in the command. It is unique without
/// randomness, because revisions are never reused.
fn entry_id(stamp: CommitStamp, index: usize) -> String {
    let mut rest = [0; 10];
    rest[2..].copy_from_slice(&stamp.revision.to_be_bytes());
    // The UUID variant overwrites the upper bits of the third byte, which is 0 for every valid
    // revision. The version overwrites four bits of the first byte.
    let index = u16::try_from(index).unwrap_or(u16::MAX).min(0x0fff);
    rest[..2].copy_from_slice(&index.to_be_bytes());
    uuid::Builder::from_unix_timestamp_millis(stamp.time_ms, &rest).into_uuid().to_string()
}

/// The caller's name in the audit log.
fn describe_actor(writer: &OverlayWriter<'_>) -> String {
    match (writer.principal, writer.caller) {
        (Some(Principal::User(user)), _) => format!("user {}", user.id),
        (Some(Principal::Service), Some(caller)) => caller.key_id.clone(),
        (Some(Principal::Scoped(_)), Some(caller)) => caller.client_key_id.clone(),
        (Some(Principal::Login(role)), _) => format!("role {role}"),
        (Some(_), _) => "anonymous".to_owned(),
        (None, _) => "system".to_owned(),
    }
}

/// Completes the decision of a catalog change with its audit entry and any staged documents, such
/// as an automatic snapshot. Other decisions are returned unchanged.
pub(in crate::decide) fn with_audit_entry(
    writer: &mut OverlayWriter<'_>,
    command: &Command,
    decision: OperationDecision,
) -> Result<OperationDecision, DecideError> {
    // Other operations write their entries themselves.
    let changes_catalog = matches!(
        command.op,
        Some(
            Op::CreateCollection(_)
                | Op::DropCollection(_)
                | Op::ChangeSettings(_)
                | Op::CreateIndex(_)
                | Op::DropIndex(_)
                | Op::ChangePolicies(_)
                | Op::ChangeCatalog(_)
                | Op::CreateSnapshot(_)
                | Op::BeginRestore(_)
        )
    );
    let OperationDecision::Change { mut effects, result } = decision else { return Ok(decision) };
    if changes_catalog {
        let recorded = match &command.audit {
            Some(entry) => system::write(writer, entry)?,
            None => writer.enforce_and_finish(DONE)?,
        };
        if let OperationDecision::Change { effects: recorded, .. } = recorded {
            effects.extend(recorded);
        }
    }
    Ok(OperationDecision::Change { effects, result })
}
