//! The reference database, which predicts the result of each operation.
//!
//! [`DatabaseModel::play`] is the entry point. A write stages its documents in [`DocumentChanges`],
//! commits them, and checks the unique indexes. If it is rejected at any point, the model is
//! restored from a copy.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::filter::matches;
use crate::op::{
    DocumentAction, DocumentOperation, DocumentPrecondition, IndexDefinition, ModelOperation,
    pieces,
};
use crate::schema::fits;
use crate::update::apply_change;
use crate::value::reached;

/// A document: its fields, and the revision that wrote them.
#[derive(Clone, Debug, PartialEq)]
struct ModelDocument {
    revision: u64,
    fields: Value,
}

#[derive(Clone, Debug, Default)]
struct ModelCollection {
    /// The revision at which it was created.
    created: u64,
    docs: BTreeMap<String, ModelDocument>,
    /// The revision at which each deleted document was deleted.
    deleted_at: BTreeMap<String, u64>,
    /// The indexes by name, each with whether its build succeeded. A failed index is not enforced.
    indexes: BTreeMap<String, (IndexDefinition, bool)>,
    /// The active schema and its validation mode, `strict` or `warn`.
    schema: Option<(Value, &'static str)>,
    /// A strict schema that was not activated because existing documents violate it.
    rejected_schema: Option<Value>,
}

/// The expected state of the database.
#[derive(Clone, Debug)]
pub struct DatabaseModel {
    revision: u64,
    collections: BTreeMap<String, ModelCollection>,
}

/// Result of an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct ModelResult {
    /// The revision that the response reports.
    pub revision: u64,
    /// Whether it changed anything.
    pub changed: bool,
    /// The expected response.
    pub answer: OperationResponse,
    /// `(collection name, succeeds)` if the operation starts an index build or schema check. That
    /// background work finishes at the next revision.
    pub settles: Option<(String, bool)>,
}

/// The response to an operation.
#[derive(Clone, Debug, PartialEq)]
pub enum OperationResponse {
    /// Success without a result.
    Done,
    /// A rejection with this error code.
    Refused(&'static str),
    /// The documents that were written or read.
    Documents(Vec<ExpectedDocument>),
    /// The numbers of matched and modified documents.
    Affected(u64, u64),
}

/// A document with `id` and `_revision` but no timestamps, or `None` if it does not exist.
pub type ExpectedDocument = Option<Value>;

impl ModelDocument {
    /// The document as a client sees it, with `id` and `_revision`.
    fn to_response(&self, id: &str) -> Value {
        let mut response = pieces::document(id, &self.fields);
        response["_revision"] = json!(self.revision);
        response
    }
}

type RefusalCode = &'static str;

/// An operation's staged writes, by collection and ID. `None` deletes the document.
type DocumentChanges = BTreeMap<(String, String), Option<Value>>;

impl DatabaseModel {
    /// An empty database at `revision`.
    pub fn new(revision: u64) -> Self {
        Self { revision, collections: BTreeMap::new() }
    }

    /// The last revision.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The names of all collections.
    pub fn collections(&self) -> impl Iterator<Item = &str> {
        self.collections.keys().map(String::as_str)
    }

    /// The documents of a collection that match `filter`, sorted by ID.
    pub fn list(&self, collection: &str, filter: &Value) -> Vec<Value> {
        let docs = self.collections.get(collection).into_iter().flat_map(|found| &found.docs);
        docs.map(|(id, doc)| doc.to_response(id))
            .filter(|response| matches(filter, response))
            .collect()
    }

    /// Executes `op`, including any background work that it starts.
    pub fn play(&mut self, op: &ModelOperation) -> ModelResult {
        let before = self.clone();
        let decided = match op {
            ModelOperation::Create(name) => self.create(name),
            ModelOperation::Drop(name) => self.drop(name),
            ModelOperation::CreateIndex(name, index) => self.create_index(name, index),
            ModelOperation::DropIndex(name, index) => self.drop_index(name, index),
            ModelOperation::SetSchema(name, schema, validation) => {
                self.set_schema(name, schema.as_ref(), validation)
            }
            ModelOperation::Insert(name, documents) => self.insert(name, documents, false),
            ModelOperation::Upsert(name, documents) => self.insert(name, documents, true),
            ModelOperation::One(step) => self.execute_single(step),
            ModelOperation::Bulk(name, filter, change, max) => {
                self.bulk(name, filter, change.as_ref(), *max)
            }
            ModelOperation::Transact(steps, read_back) => self.transact(steps, *read_back),
        };
        match decided {
            Ok(AcceptedOperation { changed, answer, settles }) => {
                let revision = if changed { self.revision + 1 } else { self.revision };
                self.revision = revision + u64::from(settles.is_some());
                ModelResult { revision, changed, answer, settles }
            }
            Err(code) => {
                *self = before;
                ModelResult {
                    revision: self.revision,
                    changed: false,
                    answer: OperationResponse::Refused(code),
                    settles: None,
                }
            }
        }
    }

    fn collection(&mut self, name: &str) -> Result<&mut ModelCollection, RefusalCode> {
        self.collections.get_mut(name).ok_or("collection_not_found")
    }

    fn create(&mut self, name: &str) -> Result<AcceptedOperation, RefusalCode> {
        if self.collections.contains_key(name) {
            return Err("collection_exists");
        }
        self.collections.insert(
            name.to_owned(),
            ModelCollection { created: self.revision + 1, ..ModelCollection::default() },
        );
        Ok(AcceptedOperation::done(true))
    }

    fn drop(&mut self, name: &str) -> Result<AcceptedOperation, RefusalCode> {
        self.collections
            .remove(name)
            .map(|_| AcceptedOperation::done(true))
            .ok_or("collection_not_found")
    }

    fn create_index(
        &mut self,
        name: &str,
        index: &IndexDefinition,
    ) -> Result<AcceptedOperation, RefusalCode> {
        let collection = self.collection(name)?;
        if collection.indexes.contains_key(&index.name) {
            return Err("index_exists");
        }
        let is_valid = !has_duplicate_key(index, &collection.docs);
        collection.indexes.insert(index.name.clone(), (index.clone(), is_valid));
        Ok(AcceptedOperation {
            settles: Some((name.to_owned(), is_valid)),
            ..AcceptedOperation::done(true)
        })
    }

    fn drop_index(&mut self, name: &str, index: &str) -> Result<AcceptedOperation, RefusalCode> {
        self.collection(name)?
            .indexes
            .remove(index)
            .map(|_| AcceptedOperation::done(true))
            .ok_or("index_not_found")
    }

    fn set_schema(
        &mut self,
        name: &str,
        requested: Option<&Value>,
        validation: &'static str,
    ) -> Result<AcceptedOperation, RefusalCode> {
        let collection = self.collection(name)?;
        let requested = requested.map(|schema| (schema.clone(), validation));
        // Setting the same schema in `warn` mode repeats its check.
        let warns = matches!(requested, Some((_, "warn")));
        if requested == collection.schema && !warns {
            return Ok(AcceptedOperation::done(collection.rejected_schema.take().is_some()));
        }
        collection.rejected_schema = None;
        match requested {
            Some((schema, "strict")) => {
                let is_valid = collection.docs.values().all(|doc| fits(&schema, &doc.fields));
                match is_valid {
                    true => collection.schema = Some((schema, "strict")),
                    false => collection.rejected_schema = Some(schema),
                }
                Ok(AcceptedOperation {
                    settles: Some((name.to_owned(), is_valid)),
                    ..AcceptedOperation::done(true)
                })
            }
            other => {
                collection.schema = other;
                Ok(AcceptedOperation {
                    settles: warns.then(|| (name.to_owned(), true)),
                    ..AcceptedOperation::done(true)
                })
            }
        }
    }

    /// Inserts documents. If `is_upsert` is true, existing ones are replaced (an upsert).
    fn insert(
        &mut self,
        name: &str,
        documents: &[(String, Value)],
        is_upsert: bool,
    ) -> Result<AcceptedOperation, RefusalCode> {
        self.collection(name)?;
        let mut staged = DocumentChanges::new();
        for (id, fields) in documents {
            if !is_upsert && self.read_current(&staged, name, id).is_some() {
                return Err("already_exists");
            }
            self.write(&mut staged, name, id, fields.clone())?;
        }
        self.commit(staged)?;
        Ok(self.respond_with_documents(
            documents.iter().map(|(id, _)| (name, id.as_str())),
            !documents.is_empty(),
        ))
    }

    /// Executes a single-document operation outside a transaction.
    fn execute_single(
        &mut self,
        step: &DocumentOperation,
    ) -> Result<AcceptedOperation, RefusalCode> {
        let mut staged = DocumentChanges::new();
        self.stage_operation(&mut staged, step)?;
        let changed = self.commit(staged)?;
        match step.action {
            DocumentAction::Delete => Ok(AcceptedOperation::done(true)),
            _ => Ok(self
                .respond_with_documents([(step.collection.as_str(), step.id.as_str())], changed)),
        }
    }

    /// Patches all documents that match `filter`, or deletes them if there is no `change`.
    fn bulk(
        &mut self,
        name: &str,
        filter: &Value,
        change: Option<&Value>,
        max: Option<u64>,
    ) -> Result<AcceptedOperation, RefusalCode> {
        let docs = self.collection(name)?.docs.clone();
        let found: Vec<_> =
            docs.iter().filter(|(id, doc)| matches(filter, &doc.to_response(id))).collect();
        if max.is_some_and(|max| found.len() as u64 > max) {
            return Err("too_many_affected");
        }
        let mut staged = DocumentChanges::new();
        for (id, doc) in &found {
            match change {
                None => drop(staged.insert((name.to_owned(), (*id).clone()), None)),
                Some(change) => {
                    let after = apply_change(&doc.fields, change).ok_or("update_not_applicable")?;
                    if after != doc.fields {
                        self.write(&mut staged, name, id, after)?;
                    }
                }
            }
        }
        let (matched, modified) = (found.len() as u64, staged.len() as u64);
        let changed = self.commit(staged)?;
        Ok(AcceptedOperation {
            changed,
            answer: OperationResponse::Affected(matched, modified),
            settles: None,
        })
    }

    /// Executes a transaction. If `read_back` is set, the client read that many revisions ago, and
    /// any later change to a document of `steps` is a conflict.
    fn transact(
        &mut self,
        steps: &[DocumentOperation],
        read_back: Option<u64>,
    ) -> Result<AcceptedOperation, RefusalCode> {
        let mut staged = DocumentChanges::new();
        let before = self.clone();
        let mut is_written_by_step = Vec::new();
        for step in steps {
            self.collection(&step.collection)?;
            let read = read_back.map(|back| pieces::before(self.revision, back));
            if read.is_some_and(|read| self.last_change(&step.collection, &step.id) > read) {
                return Err("conflict");
            }
            let was_written = staged.contains_key(&(step.collection.clone(), step.id.clone()));
            let staged_before = staged.clone();
            self.stage_operation(&mut staged, step)
                .map_err(|code| if code == "precondition_failed" { "conflict" } else { code })?;
            // Record whether the transaction has written this document yet. If so, the step returns
            // the committed version, and otherwise the version from before the transaction.
            is_written_by_step.push(was_written || staged != staged_before);
        }
        let changed = self.commit(staged)?;
        let response =
            steps.iter().zip(is_written_by_step).map(|(step, is_written)| match step.action {
                DocumentAction::Delete => None,
                _ => {
                    let from = if is_written { &*self } else { &before };
                    let revision = self.revision + u64::from(changed);
                    let response = from
                        .doc(&step.collection, &step.id)
                        .map(|doc| doc.to_response(&step.id))?;
                    debug_assert!(
                        response["_revision"].as_u64() <= Some(revision),
                        "a document cannot be newer than the transaction"
                    );
                    Some(response)
                }
            });
        Ok(AcceptedOperation {
            changed,
            answer: OperationResponse::Documents(response.collect()),
            settles: None,
        })
    }

    /// Checks one operation's precondition and stages its write.
    fn stage_operation(
        &self,
        staged: &mut DocumentChanges,
        step: &DocumentOperation,
    ) -> Result<(), RefusalCode> {
        let DocumentOperation { collection, id, condition, action: what } = step;
        if !self.collections.contains_key(collection) {
            return Err("collection_not_found");
        }
        let base = self.doc(collection, id).map(|doc| doc.revision);
        let current = self.read_current(staged, collection, id);
        let holds = match condition {
            None => true,
            Some(DocumentPrecondition::Exists) => current.is_some(),
            Some(DocumentPrecondition::Absent) => current.is_none(),
            Some(DocumentPrecondition::Revision(back)) => {
                base == Some(pieces::before(self.revision, *back))
            }
            Some(DocumentPrecondition::Matches(filter)) => {
                current.as_ref().is_some_and(|current| matches(filter, current))
            }
        };
        if !holds {
            return Err("precondition_failed");
        }
        match what {
            DocumentAction::Insert(_) if current.is_some() => Err("already_exists"),
            DocumentAction::Insert(fields) | DocumentAction::Put(fields) => {
                self.write(staged, collection, id, fields.clone())
            }
            DocumentAction::Patch(change) => {
                let current = current.ok_or("not_found")?;
                let after = apply_change(&current, change).ok_or("update_not_applicable")?;
                if after == current { Ok(()) } else { self.write(staged, collection, id, after) }
            }
            DocumentAction::PatchOrCreate(change) => {
                let after = apply_change(current.as_ref().unwrap_or(&json!({})), change)
                    .ok_or("update_not_applicable")?;
                if current.as_ref() == Some(&after) {
                    Ok(())
                } else {
                    self.write(staged, collection, id, after)
                }
            }
            DocumentAction::Delete => {
                current.ok_or("not_found")?;
                staged.insert((collection.clone(), id.clone()), None);
                Ok(())
            }
            DocumentAction::Get => Ok(()),
        }
    }

    fn doc(&self, collection: &str, id: &str) -> Option<&ModelDocument> {
        self.collections.get(collection)?.docs.get(id)
    }

    /// The revision that last wrote or deleted the document, or made its collection.
    fn last_change(&self, collection: &str, id: &str) -> u64 {
        let Some(found) = self.collections.get(collection) else { return 0 };
        let written = self.doc(collection, id).map(|doc| doc.revision);
        written.or(found.deleted_at.get(id).copied()).unwrap_or(0).max(found.created)
    }

    /// A document's current fields, including staged writes.
    fn read_current(&self, staged: &DocumentChanges, collection: &str, id: &str) -> Option<Value> {
        match staged.get(&(collection.to_owned(), id.to_owned())) {
            Some(staged) => staged.clone(),
            None => self.doc(collection, id).map(|doc| doc.fields.clone()),
        }
    }

    /// Validates a document against a strict schema and stages it.
    fn write(
        &self,
        staged: &mut DocumentChanges,
        collection: &str,
        id: &str,
        fields: Value,
    ) -> Result<(), RefusalCode> {
        let schema = self.collections.get(collection).and_then(|found| found.schema.as_ref());
        if schema
            .is_some_and(|(schema, validation)| *validation == "strict" && !fits(schema, &fields))
        {
            return Err("schema_violation");
        }
        staged.insert((collection.to_owned(), id.to_owned()), Some(fields));
        Ok(())
    }

    /// Commits staged writes at the next revision and checks the unique indexes. Returns whether
    /// anything changed.
    fn commit(&mut self, staged: DocumentChanges) -> Result<bool, RefusalCode> {
        let revision = self.revision + 1;
        let mut changed = false;
        for ((collection, id), fields) in staged {
            let ModelCollection { docs, deleted_at, .. } = self.collection(&collection)?;
            match fields {
                Some(fields) => drop(docs.insert(id, ModelDocument { revision, fields })),
                None if docs.remove(&id).is_some() => drop(deleted_at.insert(id, revision)),
                None => continue,
            }
            changed = true;
        }
        let mut all_indexes = self
            .collections
            .values()
            .flat_map(|found| found.indexes.values().map(move |one| (one, found)));
        match all_indexes
            .any(|((index, is_valid), found)| *is_valid && has_duplicate_key(index, &found.docs))
        {
            true => Err("unique_violation"),
            false => Ok(changed),
        }
    }

    /// Builds a response with the documents at these pairs of collection and ID.
    fn respond_with_documents<'a>(
        &self,
        document_keys: impl IntoIterator<Item = (&'a str, &'a str)>,
        changed: bool,
    ) -> AcceptedOperation {
        let response = document_keys
            .into_iter()
            .map(|(name, id)| self.doc(name, id).map(|doc| doc.to_response(id)));
        AcceptedOperation {
            changed,
            answer: OperationResponse::Documents(response.collect()),
            settles: None,
        }
    }
}

/// Result of an accepted operation.
struct AcceptedOperation {
    changed: bool,
    answer: OperationResponse,
    settles: Option<(String, bool)>,
}

impl AcceptedOperation {
    fn done(changed: bool) -> Self {
        Self { changed, answer: OperationResponse::Done, settles: None }
    }
}

/// Whether two documents have the same values in a unique index, where none of them is null or
/// missing.
fn has_duplicate_key(index: &IndexDefinition, docs: &BTreeMap<String, ModelDocument>) -> bool {
    let mut seen = BTreeSet::new();
    index.unique
        && docs
            .values()
            .flat_map(|doc| list_unique_keys(index, &doc.fields))
            .any(|key| !seen.insert(key))
}

/// A document's keys in a unique index: every combination of its non-null values in the fields.
fn list_unique_keys(index: &IndexDefinition, fields: &Value) -> BTreeSet<Vec<String>> {
    if index.filter.as_ref().is_some_and(|filter| !matches(filter, fields)) {
        return BTreeSet::new();
    }
    let mut all: BTreeSet<Vec<String>> = [Vec::new()].into();
    for field in &index.fields {
        let path = field.strip_suffix(".desc").unwrap_or(field);
        let values: BTreeSet<String> = reached(fields, path)
            .into_iter()
            .filter(|value| !value.is_null())
            .map(canonicalize)
            .collect();
        all = all
            .iter()
            .flat_map(|key| values.iter().map(|v| [&key[..], std::slice::from_ref(v)].concat()))
            .collect();
    }
    all
}

/// A canonical string for a value, in which `1` and `1.0` are equal.
fn canonicalize(value: &Value) -> String {
    match value {
        Value::Number(number) => format!("{:?}", number.as_f64()),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(canonicalize).collect::<Vec<_>>().join(","))
        }
        other => other.to_string(),
    }
}
