//! Replays the tables of the `hidden` workload from the committed log, independently of the engine.
//!
//! A large transaction *marks* a collection, and then spills rows to the log in batches. These stay
//! hidden from readers until it commits, and are reverted otherwise. See "Hidden writes" in
//! docs/design/replication.md.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::{LogRenderer, expand_row_runs};
use aerodb_proto as proto;
use bytes::Bytes;
use proto::effect::Kind;
use proto::hidden_batch::Action;

use super::canon::CommittedHistory;
use super::hidden_writes::{COLLECTIONS, parse_row};

/// The values of rows, by table and ID.
pub(super) type TableRows = BTreeMap<(&'static str, String), i64>;

/// What readers may see at each revision, and what is hidden.
#[derive(Default)]
pub(crate) struct HiddenLog {
    tables: BTreeMap<u32, &'static str>,
    renderer: LogRenderer,
    /// For each marked collection, the effects of the batches that are not yet committed or
    /// reverted.
    marks: BTreeMap<u32, Vec<Vec<proto::Effect>>>,
    /// All visible rows after each revision that wrote any.
    pub(super) commits: BTreeMap<u64, TableRows>,
    /// The pairs of a table and a revision at which that table had hidden rows.
    pub(super) hidden: BTreeSet<(&'static str, u64)>,
    pub(super) batch_revisions: BTreeSet<u64>,
    pub(super) runs_loaded: u64,
    pub(super) spills_committed: u64,
    pub(super) spills_reverted: u64,
    pub(super) truncation_batches: u64,
}

impl HiddenLog {
    /// Replays `history`. Fails if a collection is marked twice, has a batch or commit without a
    /// mark, or gets an ordinary write while it is marked.
    pub(crate) fn replay(history: &CommittedHistory) -> Result<Self, String> {
        let mut log = Self::default();
        for effects in (1..=history.revision()).filter_map(|revision| history.effects(revision)) {
            let revision = effects.revision;
            log.add_revision(effects)
                .map_err(|problem| format!("revision {revision}: {problem}"))?;
        }
        Ok(log)
    }

    /// Fails if any collection is still marked.
    pub(crate) fn check_unmarked(&self) -> Result<(), String> {
        self.marks
            .keys()
            .next()
            .map_or(Ok(()), |id| Err(format!("collection {id} is still marked")))
    }

    /// The rows that readers see at `revision`. `u64::MAX` gives the latest ones.
    pub(super) fn read_rows(&self, revision: u64) -> TableRows {
        let latest = self.commits.range(..=revision).next_back();
        latest.map(|(_, rows)| rows.clone()).unwrap_or_default()
    }

    /// Replays one revision. A commit reveals the effects of all its hidden batches at this
    /// revision.
    fn add_revision(&mut self, effects: &proto::Effects) -> Result<(), String> {
        let mut revealed = Vec::new();
        for effect in &effects.effects {
            match &effect.kind {
                Some(Kind::CreateCollection(created)) => {
                    let table = COLLECTIONS.into_iter().find(|name| *name == created.name);
                    self.tables.extend(table.map(|table| (created.id, table)));
                }
                Some(Kind::HiddenBatch(batch)) => {
                    self.batch_revisions.insert(effects.revision);
                    self.add_batch(batch)?;
                }
                Some(Kind::CommitHidden(id)) => {
                    let batches = self.marks.remove(id).ok_or("a commit has no mark")?;
                    self.spills_committed += batches.len() as u64;
                    revealed.extend(batches.into_iter().flatten());
                }
                _ => {}
            }
        }
        for effect in revealed.iter().chain(&effects.effects) {
            self.write_row(effects.revision, effect)?;
        }
        for (id, table) in &self.tables {
            if self.marks.get(id).is_some_and(|batches| !batches.is_empty()) {
                self.hidden.insert((*table, effects.revision));
            }
        }
        Ok(())
    }

    /// Replays one hidden batch. A revert undoes the latest batch, or removes the mark if none is
    /// left.
    fn add_batch(&mut self, batch: &proto::HiddenBatch) -> Result<(), String> {
        let id = batch.collection_id;
        let cleared = match &batch.action {
            Some(Action::Truncate(_)) => self.list_deletions(id),
            _ => Vec::new(),
        };
        match (&batch.action, self.marks.get_mut(&id)) {
            (Some(Action::Mark(_)), None) => {
                self.marks.insert(id, Vec::new());
            }
            (Some(Action::Write(writes)), Some(batches)) => {
                let is_run = |effect: &proto::Effect| matches!(effect.kind, Some(Kind::RowRun(_)));
                self.runs_loaded += u64::from(writes.effects.iter().any(is_run));
                batches.push(expand_row_runs(batch).map_err(|error| error.to_string())?);
            }
            (Some(Action::Truncate(_)), Some(batches)) => {
                self.truncation_batches += 1;
                batches.push(cleared);
            }
            (Some(Action::Revert(_)), Some(batches)) => {
                if batches.pop().is_some() {
                    self.spills_reverted += 1;
                } else {
                    self.marks.remove(&id);
                }
            }
            _ => return Err(format!("{batch:?} repeats a mark or has none")),
        }
        Ok(())
    }

    /// Expands a batch of `TRUNCATE` into deletions of single rows, including rows that earlier
    /// hidden batches have written.
    fn list_deletions(&self, collection_id: u32) -> Vec<proto::Effect> {
        let visible = self.read_rows(u64::MAX).into_keys();
        let mut stored: BTreeSet<Bytes> = visible
            .filter(|(table, _)| self.tables.get(&collection_id) == Some(table))
            .map(|(_, id)| Bytes::from(id))
            .collect();
        for effect in self.marks.get(&collection_id).into_iter().flatten().flatten() {
            match &effect.kind {
                Some(Kind::PutDoc(put)) => stored.insert(put.id.clone()),
                Some(Kind::DeleteDoc(delete)) => stored.remove(&delete.id),
                _ => continue,
            };
        }
        let ids = stored.into_iter();
        ids.map(|id| proto::DeleteDoc { collection_id, id, ..Default::default() })
            .map(|delete| proto::Effect { kind: Some(Kind::DeleteDoc(delete)) })
            .collect()
    }

    /// Applies `effect` to the visible rows at `revision`, if it writes one of the tables.
    fn write_row(&mut self, revision: u64, effect: &proto::Effect) -> Result<(), String> {
        let (collection, id, body) = match &effect.kind {
            Some(Kind::PutDoc(put)) => {
                let body = self.renderer.render(put, revision).map_err(|e| e.to_string())?;
                (put.collection_id, &put.id[..], Some(body))
            }
            Some(Kind::DeleteDoc(delete)) => (delete.collection_id, &delete.id[..], None),
            _ => return Ok(()),
        };
        let Some(&table) = self.tables.get(&collection) else { return Ok(()) };
        if self.marks.contains_key(&collection) {
            return Err(format!("{table} is written while another transaction has marked it"));
        }
        let mut rows = self.commits.remove(&revision).unwrap_or_else(|| self.read_rows(revision));
        let key = (table, String::from_utf8_lossy(id).into_owned());
        match body {
            Some(body) => rows.insert(key, parse_row(&body)?.n),
            None => rows.remove(&key),
        };
        self.commits.insert(revision, rows);
        Ok(())
    }
}
