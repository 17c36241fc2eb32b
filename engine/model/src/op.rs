//! The client operations that tests run against both the model and the real database.

use serde_json::{Value, json};

/// An operation. The first `String` of a variant is the collection's name, without the prefix that
/// isolates test cases from each other.
#[derive(Clone, Debug, PartialEq)]
pub enum ModelOperation {
    /// Creates a collection.
    Create(String),
    /// Drops a collection.
    Drop(String),
    /// Creates an index.
    CreateIndex(String, IndexDefinition),
    /// Drops the index with this name.
    DropIndex(String, String),
    /// Sets the schema and its validation mode. `None` removes the schema.
    SetSchema(String, Option<Value>, &'static str),
    /// Inserts documents: their ids and fields.
    Insert(String, Vec<(String, Value)>),
    /// Inserts documents, and replaces those whose ids exist.
    Upsert(String, Vec<(String, Value)>),
    /// Writes one document.
    One(DocumentOperation),
    /// A write by filter: the filter, a patch (`None` deletes), and an optional limit on matches.
    Bulk(String, Value, Option<Value>, Option<u64>),
    /// A transaction, with an optional read revision given as a distance from the current one.
    Transact(Vec<DocumentOperation>, Option<u64>),
}

/// An operation on one document.
#[derive(Clone, Debug, PartialEq)]
pub struct DocumentOperation {
    /// The collection's name.
    pub collection: String,
    /// The document's ID.
    pub id: String,
    /// The precondition, if any.
    pub condition: Option<DocumentPrecondition>,
    /// The action to perform.
    pub action: DocumentAction,
}

/// What a [`DocumentOperation`] does.
#[derive(Clone, Debug, PartialEq)]
pub enum DocumentAction {
    /// Creates the document. Only in a transaction; otherwise use [`ModelOperation::Insert`].
    Insert(Value),
    /// Creates or replaces the document.
    Put(Value),
    /// A merge patch, or update operators.
    Patch(Value),
    /// A patch that creates a missing document: it is applied to one without fields.
    PatchOrCreate(Value),
    /// Deletes the document.
    Delete,
    /// Reads the document. Only in a transaction.
    Get,
}

/// A condition on a document.
#[derive(Clone, Debug, PartialEq)]
pub enum DocumentPrecondition {
    /// The document exists.
    Exists,
    /// The document does not exist.
    Absent,
    /// The document was last written this many revisions ago.
    Revision(u64),
    /// It matches this filter. Only in a transaction.
    Matches(Value),
}

/// The definition of an index.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexDefinition {
    /// Its name.
    pub name: String,
    /// Its fields, as `path` or `path.desc`.
    pub fields: Vec<String>,
    /// Whether it is a unique index.
    pub unique: bool,
    /// Only documents that match have entries.
    pub filter: Option<Value>,
}

impl IndexDefinition {
    /// The request body that creates the index.
    pub fn body(&self) -> Value {
        json!({ "name": self.name, "fields": self.fields, "unique": self.unique, "filter": self.filter })
    }
}

/// Builds request bodies, which the tests of the engine and of the HTTP API share.
pub mod pieces {
    use super::{DocumentAction, DocumentOperation, DocumentPrecondition, Value, json};

    /// `revision - back`, but at least 1.
    pub fn before(revision: u64, back: u64) -> u64 {
        revision.saturating_sub(back).max(1)
    }

    /// A document with its id.
    pub fn document(id: &str, fields: &Value) -> Value {
        let mut document = fields.clone();
        document["id"] = json!(id);
        document
    }

    /// The body of a transaction at `revision`, in collections whose names begin with `prefix`.
    pub fn transaction(
        steps: &[DocumentOperation],
        read_back: Option<u64>,
        prefix: &str,
        revision: u64,
    ) -> Value {
        let operations: Vec<Value> =
            steps.iter().map(|step| operation(step, prefix, revision)).collect();
        let mut body = json!({ "operations": operations });
        if let Some(back) = read_back {
            body["read_revision"] = json!(before(revision, back));
        }
        body
    }

    fn operation(step: &DocumentOperation, prefix: &str, revision: u64) -> Value {
        let mut body =
            json!({ "collection": format!("{prefix}{}", step.collection), "id": step.id });
        let (op, key, value) = match &step.action {
            DocumentAction::Insert(fields) => ("insert", "document", fields.clone()),
            DocumentAction::Put(fields) => ("put", "document", fields.clone()),
            DocumentAction::Patch(change) | DocumentAction::PatchOrCreate(change) => {
                ("patch", "patch", change.clone())
            }
            DocumentAction::Delete => ("delete", "", Value::Null),
            DocumentAction::Get => ("get", "", Value::Null),
        };
        body["op"] = json!(op);
        if !key.is_empty() {
            body[key] = value;
        }
        if matches!(step.action, DocumentAction::PatchOrCreate(_)) {
            body["upsert"] = json!(true);
        }
        match &step.condition {
            None => {}
            Some(DocumentPrecondition::Exists) => body["if_exists"] = json!(true),
            Some(DocumentPrecondition::Absent) => body["if_absent"] = json!(true),
            Some(DocumentPrecondition::Revision(back)) => {
                body["if_revision"] = json!(before(revision, *back))
            }
            Some(DocumentPrecondition::Matches(filter)) => body["if"] = filter.clone(),
        }
        body
    }
}
