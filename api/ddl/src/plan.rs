//! What a project becomes: definitions as the API takes them, and notes about what differs.

use serde::Serialize;
use serde_json::{Map, Value};

/// A whole project in AeroDB's terms, before anything is written.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ProjectPlan {
    /// What the project was read from, such as `PostgreSQL 15.8, dump of 2026-12-20`.
    pub origin: String,
    /// The collections, those that others refer to first where that is possible.
    pub collections: Vec<CollectionPlan>,
    /// The buckets of files.
    pub buckets: Vec<BucketPlan>,
    /// Bodies of `POST /admin/collections/_objects/policies`: who may do what with files.
    pub file_policies: Vec<Value>,
    /// What differs about access to files. The report lists these with the collection `_objects`.
    #[serde(skip)]
    pub file_notes: Vec<PlanNote>,
    /// How PostgreSQL responds to the operations that the policies leave closed.
    #[serde(skip)]
    pub closed_access: Vec<aerodb_proto::SqlClosedAccess>,
    /// Stored queries, in the place of views and functions in SQL: names, and bodies of
    /// `PUT /admin/queries/{name}`. They are set once the collections are there.
    pub queries: Vec<(String, Value)>,
    /// The triggers that restrict sign-ups and are not migrated, so that sign-up must be disabled.
    #[serde(skip)]
    pub lost_sign_up_guards: Vec<String>,
    /// The triggers that restrict changes to existing accounts and are not migrated.
    #[serde(skip)]
    pub lost_account_guards: Vec<String>,
    /// How many users can sign in, if that is known.
    pub users: Option<u64>,
    /// What differs or cannot come, beside what the collections say themselves.
    pub notes: Vec<PlanNote>,
}

/// A collection that is made of a table.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CollectionPlan {
    /// What it is called in AeroDB.
    pub name: String,
    /// What the table is called where it comes from, such as `public.todos`.
    pub source: String,
    /// Members of `POST /admin/collections` without `name` and `references`: `schema`, `defaults`,
    /// `ids`, `id_name`.
    pub definition: Map<String, Value>,
    /// Entries of `references`. They are set once all documents are there.
    pub references: Vec<Value>,
    /// Bodies of `POST /admin/collections/{collection}/indexes`.
    pub indexes: Vec<Value>,
    /// Bodies of `POST /admin/collections/{collection}/policies`. They are set at the end: until
    /// then the collection is closed to users.
    pub policies: Vec<Value>,
    /// How many documents there are, if that is known without reading them.
    pub documents: Option<u64>,
    /// What differs or cannot come.
    pub notes: Vec<PlanNote>,
}

/// A bucket of files.
#[derive(Clone, Debug, Default, Serialize)]
pub struct BucketPlan {
    /// The body of `POST /storage/v1/bucket`, with its `id`.
    pub definition: Map<String, Value>,
    /// How many files it has, if that is known.
    pub files: Option<u64>,
    /// Their bytes together, if that is known.
    pub bytes: Option<u64>,
}

/// What a reader of the report has to know about a table, column, policy or function.
#[derive(Clone, Debug, Serialize)]
pub struct PlanNote {
    /// How much it matters.
    pub kind: NoteKind,
    /// What it is about, such as `policy "team members"` or `column price`.
    pub subject: String,
    /// Where it stands, such as `schema.sql:120`; empty if it has no place.
    pub place: String,
    /// What is different, or why it cannot come.
    pub text: String,
    /// What to do instead; empty if there is nothing to do.
    pub advice: String,
}

impl PlanNote {
    /// A note without a place or advice.
    pub fn new(kind: NoteKind, subject: impl Into<String>, text: impl Into<String>) -> Self {
        let (place, advice) = (String::new(), String::new());
        Self { kind, subject: subject.into(), place, text: text.into(), advice }
    }

    /// The same note, with its location in the source.
    pub fn at(mut self, place: &str) -> Self {
        place.clone_into(&mut self.place);
        self
    }

    /// The same note, with what to do.
    pub fn advise(mut self, advice: &str) -> Self {
        advice.clone_into(&mut self.advice);
        self
    }
}

/// How much a note matters.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NoteKind {
    /// It comes, and behaves differently.
    Differs,
    /// It stays behind.
    Missing,
    /// The source's format cannot show whether it is complete or intact.
    Unverified,
}
