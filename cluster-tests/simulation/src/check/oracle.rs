//! Checks answers to clients by revision: every revision must come from an operation that a client
//! asked for and that the model decides alike, every answer must be the model's at the revision
//! that it names, and no answer may be older than what any client had seen before the request.

use std::collections::BTreeMap;

use aerodb_engine::view::FeedEvent;
use aerodb_proto as proto;
use proto::effect::Kind;
use proto::outcome::Result as Told;

use super::canon::CommittedHistory;
use super::model::catalog::OracleCatalogChange as Catalog;
use super::model::{
    self, OracleDocument, OracleEvent, OracleModel, OracleReturnedVersion, OracleTransactionResult,
    OracleVerdict, SimOperation,
};
use super::observed_history::{
    ObservedFeedPage, ObservedHistory, ObservedKeyUse, ObservedRead, ObservedReadSubject,
    ObservedRefusal, ObservedWrite, ObservedWriteEnd,
};
use super::{append, disk_space, hidden_writes, large_writes, locks, partitions, seats};
use crate::call::SimRefusalReason;
use crate::clocks::{self, EXPIRING};
use crate::freshness::PROBES;

/// Result of the oracle.
#[derive(Debug, Default)]
pub struct OracleReport {
    /// Violations.
    pub wrong: Vec<String>,
    /// Indexes whose build came to a good end.
    pub built: u64,
    /// Indexes against which documents stood.
    pub failed: u64,
}

/// Judges `history` against what is committed; of the collections in `forgets` history may have
/// been given up meanwhile.
pub fn judge(
    canon: &CommittedHistory,
    history: &ObservedHistory,
    forgets: &[&str],
) -> OracleReport {
    let said = OracleReport::default();
    let mut judge =
        OracleJudge { model: OracleModel::default(), names: BTreeMap::new(), forgets, said };
    judge.said.wrong.extend(append::judge(&history.appended));
    judge.said.wrong.extend(seats::find_violation(canon, &history.bookings));
    judge.said.wrong.extend(large_writes::find_violation(canon, &history.family_writes));
    judge.said.wrong.extend(locks::find_violation(canon, &history.lockings));
    judge.replay(canon, history);
    if canon.forgotten > 0 {
        // They are remembered for a day, and a run lasts some minutes.
        judge.said.wrong.push(format!("{} idempotency keys were forgotten", canon.forgotten));
    }
    for write in &history.writes {
        judge.answer(write);
    }
    for read in &history.reads {
        judge.read(read);
    }
    for piece in &history.pieces {
        judge.piece(piece);
    }
    for denial in &history.denials {
        judge.denial(canon, denial);
    }
    judge.said
}

struct OracleJudge<'a> {
    model: OracleModel,
    /// Collections by id.
    names: BTreeMap<u32, String>,
    /// Collections whose history may have been given up.
    forgets: &'a [&'a str],
    said: OracleReport,
}

/// Effects of a revision according to the committed log.
struct LoggedEffects {
    catalog: Vec<Catalog>,
    written: Vec<(String, String, Option<OracleDocument>)>,
    /// It wrote collections that the model ignores.
    system: bool,
}

/// The model ignores system collections, and those of workloads with their own checkers.
fn is_unmodeled(collection: &str) -> bool {
    collection.starts_with('_')
        || collection == PROBES
        || collection == disk_space::FILLER
        || locks::COLLECTIONS.contains(&collection)
        || hidden_writes::COLLECTIONS.contains(&collection)
        || partitions::COLLECTIONS.contains(&collection)
        || super::references::COLLECTIONS.contains(&collection)
        || seats::COLLECTIONS.contains(&collection)
        || large_writes::COLLECTIONS.contains(&collection)
}

impl OracleJudge<'_> {
    /// Finds the operation behind each revision.
    fn replay(&mut self, canon: &CommittedHistory, history: &ObservedHistory) {
        let mut answered: BTreeMap<u64, Vec<&ObservedWrite>> = BTreeMap::new();
        let mut unknown: Vec<Option<&ObservedWrite>> = Vec::new();
        for write in &history.writes {
            match &write.end {
                ObservedWriteEnd::Answered(outcome) if outcome.changed => {
                    answered.entry(outcome.revision).or_default().push(write);
                }
                ObservedWriteEnd::Unknown => unknown.push(Some(write)),
                _ => {}
            }
        }
        for revision in 1..=canon.revision() {
            let Some(effects) = canon.effects(revision) else { continue };
            let done = match self.done(effects) {
                Ok(done) => done,
                Err(problem) => {
                    return self.said.wrong.push(format!("revision {revision}: {problem}"));
                }
            };
            let by_itself = self.by_itself(&done, revision);
            match answered.remove(&revision).as_deref() {
                _ if revision == 1 => {}
                None if by_itself.is_some() => self.said.wrong.extend(by_itself.flatten()),
                Some([write]) => {
                    if let Err(problem) = self.explains(write, &done, revision) {
                        self.said.wrong.push(format!(
                            "revision {revision} was answered to {:?}: {problem}",
                            write.op
                        ));
                    }
                }
                Some(several) => {
                    self.said.wrong.push(format!(
                        "revision {revision} was answered {} times: {several:?}",
                        several.len()
                    ));
                }
                None => {
                    let found = unknown.iter_mut().find(|candidate| {
                        candidate.is_some_and(|write| self.explains(write, &done, revision).is_ok())
                    });
                    match found {
                        Some(write) => *write = None,
                        None => self.said.wrong.push(format!(
                            "nobody asked for what revision {revision} did: {effects:?}"
                        )),
                    }
                }
            }
            let LoggedEffects { catalog, written, .. } = done;
            if let Some(problem) = self.model.push(&catalog, written) {
                self.said.wrong.push(format!("revision {revision}: {problem}"));
            }
        }
        for (revision, writes) in answered {
            self.said.wrong.push(format!(
                "revision {revision} was acknowledged and is not committed: {writes:?}"
            ));
        }
    }

    /// Effects of a revision that no client requested: nodes join, documents expire, or an index
    /// build ends. `Some(Some(..))`: its fault.
    fn by_itself(&mut self, done: &LoggedEffects, revision: u64) -> Option<Option<String>> {
        if done.system && done.catalog.is_empty() && done.written.is_empty() {
            return Some(None);
        }
        let expires = |(collection, _, after): &(String, _, Option<OracleDocument>)| {
            collection == EXPIRING.0 && after.is_none()
        };
        if !done.written.is_empty() && done.catalog.is_empty() && done.written.iter().all(expires) {
            let early = done.written.iter().find(|(_, id, _)| !clocks::ends_soon(id));
            return Some(
                early.map(|(_, id, _)| format!("revision {revision} deleted {id} a day early")),
            );
        }
        let ([change], []) = (&done.catalog[..], &done.written[..]) else { return None };
        let (collection, name) = change.ends_a_build()?;
        let failed = matches!(change, Catalog::Failed(..));
        let cause = self.model.breaks_unique(collection, name, revision - 1);
        self.said.built += u64::from(!failed);
        self.said.failed += u64::from(failed);
        Some(
            (failed && !cause).then(|| {
                format!("revision {revision}: {change:?}, and no documents stand against it")
            }),
        )
    }

    fn done(&mut self, effects: &proto::Effects) -> Result<LoggedEffects, String> {
        let mut catalog = Vec::new();
        let mut written = Vec::new();
        // A large write reserves a revision without effects as its `xmin`.
        let mut system = effects.effects.is_empty();
        for effect in &effects.effects {
            match &effect.kind {
                Some(Kind::CreateCollection(collection)) => {
                    self.names.insert(collection.id, collection.name.clone());
                    if is_unmodeled(&collection.name) {
                        system = true;
                        continue;
                    }
                    catalog.push(Catalog::Collection(collection.name.clone()));
                }
                Some(Kind::ChangeCollection(change)) => {
                    let now = change.collection.clone().unwrap_or_default();
                    let name = self.names.get(&now.id).cloned().unwrap_or_default();
                    if is_unmodeled(&name) {
                        system = true;
                        continue;
                    }
                    catalog.push(self.model.catalog.change_to(&name, &now, effects.revision)?);
                }
                Some(Kind::HiddenBatch(_) | Kind::CommitHidden(_)) => system = true,
                // The first service key is a document of the system's.
                Some(Kind::PutDoc(put)) if effects.revision == 1 => {
                    self.names.entry(put.collection_id).or_default();
                }
                Some(
                    Kind::PutDoc(proto::PutDoc { collection_id, .. })
                    | Kind::DeleteDoc(proto::DeleteDoc { collection_id, .. }),
                ) if self.names.get(collection_id).is_some_and(|name| is_unmodeled(name)) => {
                    system = true;
                }
                Some(Kind::PutDoc(put)) => {
                    let (id, doc) = model::read(&put.body).map_err(|e| e.to_string())?;
                    if id.as_bytes() != &*put.id || doc.revision != effects.revision {
                        return Err(format!("the body of {id} is of revision {}", doc.revision));
                    }
                    written.push((
                        self.names.get(&put.collection_id).cloned().unwrap_or_default(),
                        id,
                        Some(doc),
                    ));
                }
                Some(Kind::DeleteDoc(delete)) => {
                    let id = String::from_utf8_lossy(&delete.id).into_owned();
                    written.push((
                        self.names.get(&delete.collection_id).cloned().unwrap_or_default(),
                        id,
                        None,
                    ));
                }
                _ => {}
            }
        }
        Ok(LoggedEffects { catalog, written, system })
    }

    /// Whether `write`, decided right before `revision`, does what that revision did.
    fn explains(
        &self,
        write: &ObservedWrite,
        done: &LoggedEffects,
        revision: u64,
    ) -> Result<(), String> {
        if write.floor >= revision {
            return Err(format!("it was asked for when {} had been seen", write.floor));
        }
        if write.key == ObservedKeyUse::Used {
            return Err("its key was used by another request before".to_owned());
        }
        match self.model.decide(&write.op, revision - 1) {
            OracleVerdict::Catalog(change)
                if done.catalog == [change.clone()] && done.written.is_empty() =>
            {
                Ok(())
            }
            OracleVerdict::Writes(expected) | OracleVerdict::Contested(expected)
                if done.catalog.is_empty() =>
            {
                let found: Vec<_> = done
                    .written
                    .iter()
                    .map(|(c, id, doc)| {
                        (c.clone(), id.clone(), doc.as_ref().map(|doc| doc.fields.clone()))
                    })
                    .collect();
                if found != expected {
                    return Err(format!("the model writes {expected:?}, the log {found:?}"));
                }
                for (collection, id, doc) in &done.written {
                    let before = self.model.at(collection, id, revision - 1);
                    if let (Some(before), Some(doc)) = (before, doc)
                        && before.created_at != doc.created_at
                    {
                        return Err(format!(
                            "{id} was created at {} and now {}",
                            before.created_at, doc.created_at
                        ));
                    }
                }
                Ok(())
            }
            other => Err(format!(
                "the model says {other:?}, the log {:?}, {:?}",
                done.catalog, done.written
            )),
        }
    }

    /// An answer must be what the model says at its revision.
    fn answer(&mut self, write: &ObservedWrite) {
        let ObservedWriteEnd::Answered(outcome) = &write.end else { return };
        let revision = outcome.revision;
        if revision < write.floor || (outcome.changed && revision == write.floor) {
            let problem = format!(
                "the answer is of revision {revision}; {} had been seen: {:?}",
                write.floor, write.op
            );
            return self.said.wrong.push(problem);
        }
        if revision > self.model.revision() {
            return self.said.wrong.push(format!(
                "the answer is of revision {revision}, which does not exist: {:?}",
                write.op
            ));
        }
        let wrong = match (&outcome.result, outcome.changed) {
            (Some(Told::Documents(documents)), true) => self.bodies(write, documents, revision),
            (Some(Told::Transacted(told)), changed) => {
                self.transacted(write, told, revision, changed)
            }
            (Some(Told::Deleted(_) | Told::Collection(_)), true) => None,
            (Some(Told::Refusal(refusal)), false) if write.key == ObservedKeyUse::Used => {
                let expected = "idempotency_key_reused";
                (refusal.code != expected)
                    .then(|| format!("refused as {}, and not as {expected}", refusal.code))
            }
            _ if write.key == ObservedKeyUse::Used => {
                Some("its key was used by another request before".to_owned())
            }
            (Some(Told::Refusal(refusal)), false) => match self.model.decide(&write.op, revision) {
                OracleVerdict::Refused(code) if code == refusal.code => None,
                OracleVerdict::Contested(_) if refusal.code == "unique_violation" => None,
                // Whether a document that is not there has changed since then is not known any
                // more.
                _ if refusal.code == "compacted" && self.may_forget(&write.op) => None,
                // How many keys are remembered is not in the model. A request without a key may not
                // get this refusal.
                _ if refusal.code == "idempotency_full" && write.key == ObservedKeyUse::Own => None,
                other => Some(format!("refused as {} and the model says {other:?}", refusal.code)),
            },
            // A no-op with a key is answered again later under the revision of the first answer.
            (Some(Told::Documents(documents)), false) => match self
                .model
                .decide(&write.op, revision)
            {
                OracleVerdict::Noop => self.bodies(write, documents, revision),
                other => Some(format!("told that nothing changed and the model says {other:?}")),
            },
            other => Some(format!("the answer makes no sense: {other:?}")),
        };
        if let Some(wrong) = wrong {
            self.said.wrong.push(format!("{:?}, answered at {revision}: {wrong}", write.op));
        }
    }

    /// Whether a transaction asks for a revision of a collection that may have given it up.
    fn may_forget(&self, op: &SimOperation) -> bool {
        let SimOperation::Transact { steps, read_revision } = op else { return false };
        *read_revision > 0 && steps.iter().any(|step| self.forgets.contains(&&*step.collection))
    }

    /// The answer to a transaction must equal the model's documents.
    fn transacted(
        &self,
        write: &ObservedWrite,
        told: &proto::Transacted,
        revision: u64,
        changed: bool,
    ) -> Option<String> {
        let SimOperation::Transact { steps, read_revision } = &write.op else {
            return Some("it is no transaction".to_owned());
        };
        let before = revision - u64::from(changed);
        let OracleTransactionResult { written, shown } =
            match self.model.transact(steps, *read_revision, before) {
                Ok(transacted) => transacted,
                Err(code) => return Some(format!("done, and the model refuses it as {code}")),
            };
        if written.is_empty() == changed || told.operations.len() != steps.len() {
            return Some(format!(
                "changed is {changed}, and the model writes {written:?}; told {told:?}"
            ));
        }
        for ((step, operated), shown) in steps.iter().zip(&told.operations).zip(shown) {
            let expected = match shown {
                OracleReturnedVersion::None => None,
                OracleReturnedVersion::Before => self.model.at(&step.collection, &step.id, before),
                OracleReturnedVersion::After => self.model.at(&step.collection, &step.id, revision),
            };
            let wrong = match (&operated.document, expected) {
                (None, None) => None,
                (Some(document), Some(_)) => self.body(write, &step.collection, document, expected),
                (document, expected) => {
                    Some(format!("{step:?} shows {document:?}, the model {expected:?}"))
                }
            };
            if wrong.is_some() {
                return wrong;
            }
        }
        None
    }

    fn bodies(
        &self,
        write: &ObservedWrite,
        documents: &proto::Documents,
        revision: u64,
    ) -> Option<String> {
        documents.documents.iter().find_map(|document| {
            let expected = self.model.at(&documents.collection, &document.id, revision);
            self.body(write, &documents.collection, document, expected)
        })
    }

    fn body(
        &self,
        write: &ObservedWrite,
        collection: &str,
        document: &proto::DocumentRef,
        expected: Option<&OracleDocument>,
    ) -> Option<String> {
        // A later attempt finds a version that history no longer keeps without its content.
        if document.body.is_empty() && write.again && self.forgets.contains(&collection) {
            return None;
        }
        match model::read(&document.body).map_err(|e| e.to_string()) {
            Ok((id, doc)) if id == document.id && Some(&doc) == expected => None,
            other => Some(format!("{} is {other:?}, the model has {expected:?}", document.id)),
        }
    }

    fn read(&mut self, read: &ObservedRead) {
        let ObservedRead { what, revision, floor, bodies, count, by } = read;
        if revision < floor {
            let problem = format!(
                "{what:?} was read at {revision}, and may not be older than {floor}; {by:?}"
            );
            return self.said.wrong.push(problem);
        }
        if *revision > self.model.revision() {
            return self
                .said
                .wrong
                .push(format!("{what:?} was read at {revision}, which does not exist"));
        }
        let expected: Vec<(&str, &OracleDocument)> = match what {
            ObservedReadSubject::Get { collection, id } => self
                .model
                .at(collection, id, *revision)
                .map(|doc| (id.as_str(), doc))
                .into_iter()
                .collect(),
            ObservedReadSubject::List { collection, query } => {
                query.find(self.model.list(collection, *revision))
            }
        };
        let found: Vec<(String, OracleDocument)> =
            match bodies.iter().map(|body| model::read(body)).collect() {
                Ok(found) => found,
                Err(error) => {
                    let error: anyhow::Error = error;
                    return self.said.wrong.push(format!("{what:?} at {revision}: {error}"));
                }
            };
        if !found.iter().map(|(id, doc)| (id.as_str(), doc)).eq(expected.iter().copied()) {
            self.said
                .wrong
                .push(format!("{what:?} at {revision} gave {found:?}; the model has {expected:?}"));
        } else if count.is_some_and(|count| count != expected.len() as u64) {
            self.said.wrong.push(format!(
                "{what:?} at {revision} counts {count:?}; the model has {}",
                expected.len()
            ));
        }
    }

    fn piece(&mut self, piece: &ObservedFeedPage) {
        let ObservedFeedPage { collection, since, limit, revision, floor, .. } = piece;
        if revision < floor {
            let problem = format!(
                "the feed of {collection} behind {since} was read at {revision}, and may not be older than {floor}; {:?}",
                piece.by
            );
            return self.said.wrong.push(problem);
        }
        // All that there was, up to the end of the revision in which the piece is full.
        let behind = self.model.feed(collection, *since);
        let there = &behind[..behind.partition_point(|event| event.revision <= *revision)];
        let full = limit.checked_sub(1).and_then(|last| there.get(last));
        let expected = match full {
            Some(last) => &there[..there.partition_point(|event| event.revision <= last.revision)],
            None => there,
        };
        let mut found = Vec::new();
        for FeedEvent { revision, position, id, before, after, .. } in &piece.events {
            let read = |body: &Option<bytes::Bytes>| {
                body.as_ref().map(|body| model::read(body)).transpose()
            };
            match (read(before), read(after)) {
                (Ok(before), Ok(after)) => found.push(OracleEvent {
                    revision: *revision,
                    position: *position,
                    id: id.clone(),
                    before: before.map(|(_, doc)| doc),
                    after: after.map(|(_, doc)| doc),
                }),
                other => {
                    return self
                        .said
                        .wrong
                        .push(format!("an event of {collection} at {revision}: {other:?}"));
                }
            }
        }
        if found != expected || piece.more != (expected.len() < there.len()) {
            let problem = format!(
                "the feed of {collection} behind {since}, read at {revision}, gave {found:?}, more: {}; the model has \
                 {expected:?} of {}; {:?}",
                piece.more,
                there.len(),
                piece.by
            );
            self.said.wrong.push(problem);
        }
    }

    fn denial(&mut self, canon: &CommittedHistory, denial: &ObservedRefusal) {
        let ObservedRefusal { collection, asked, revision, floor, why, .. } = denial;
        let wrong = match why {
            _ if revision < floor => {
                Some(format!("and may not look at what is older than {floor}"))
            }
            SimRefusalReason::NoCollection => self
                .model
                .catalog
                .has(collection, *revision)
                .then(|| "where the collection exists".to_owned()),
            SimRefusalReason::Compacted(_) if !self.forgets.contains(&&**collection) => {
                Some("of a collection that keeps everything".to_owned())
            }
            SimRefusalReason::Compacted(oldest) if asked.is_none_or(|asked| asked >= *oldest) => {
                Some("and was not asked for so much".to_owned())
            }
            SimRefusalReason::Compacted(oldest) => {
                let known = self.names.iter().find(|(_, name)| *name == collection);
                let marked = known.is_some_and(|(id, _)| canon.is_watermark(*id, *oldest));
                (!marked).then(|| "and no such watermark is committed".to_owned())
            }
            SimRefusalReason::Ahead if asked.is_none_or(|asked| asked <= *revision) => {
                Some("and was not asked for so much".to_owned())
            }
            SimRefusalReason::Ahead => None,
            SimRefusalReason::Other(_) => Some("for no reason that there could be".to_owned()),
        };
        if let Some(wrong) = wrong {
            self.said.wrong.push(format!(
                "a read of {collection} was denied at {revision}, {wrong}: {denial:?}"
            ));
        }
    }
}

#[cfg(test)]
mod tests;
