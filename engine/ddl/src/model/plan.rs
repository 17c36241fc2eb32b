//! The plan for migrating a project to AeroDB: request bodies for the admin API, and notes that
//! tell the user what behaves differently or is not migrated.

use std::fmt;

use serde::{Serialize, Serializer};
use serde_json::{Map, Value};

/// A whole project in AeroDB's terms, before anything is written.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ProjectPlan {
    /// What the project was read from, such as `PostgreSQL 15.8, dump of 2026-12-20`.
    pub origin: String,
    /// The collections, with referenced ones first where possible.
    pub collections: Vec<CollectionPlan>,
    /// The buckets of files.
    pub buckets: Vec<BucketPlan>,
    /// The access rules for files, as bodies of `POST /admin/collections/_objects/policies`.
    pub file_policies: Vec<Value>,
    /// What differs about access to files. The report lists these with the collection `_objects`.
    #[serde(skip)]
    pub file_notes: Vec<PlanNote>,

    /// Stored queries that replace views and SQL functions, as names and bodies of
    /// `PUT /admin/queries/{name}`. They are created after the collections.
    pub queries: Vec<(String, Value)>,
    /// The triggers that restrict sign-ups and are not migrated, so that sign-up must be disabled.
    #[serde(skip)]
    pub lost_sign_up_guards: Vec<String>,
    /// The triggers that restrict changes to existing accounts and are not migrated.
    #[serde(skip)]
    pub lost_account_guards: Vec<String>,
    /// How many users can sign in, if that is known.
    pub users: Option<u64>,
    /// The notes that concern no single collection.
    pub notes: Vec<PlanNote>,
}

/// The collection for one source table.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CollectionPlan {
    /// The name of the collection.
    pub name: String,
    /// The name of the source table, such as `public.todos`.
    pub source: String,
    /// Members of `POST /admin/collections` without `name` and `references`: `schema`, `defaults`,
    /// `ids`, `id_name`.
    pub definition: Map<String, Value>,
    /// Entries of `references`. They are added after all documents have been copied.
    pub references: Vec<Value>,
    /// Bodies of `POST /admin/collections/{collection}/indexes`.
    pub indexes: Vec<Value>,
    /// Bodies of `POST /admin/collections/{collection}/policies`. They are set at the end: until
    /// then the collection is closed to users.
    pub policies: Vec<Value>,
    /// How many documents there are, if that is known without reading them.
    pub documents: Option<u64>,
    /// What behaves differently or is not migrated.
    pub notes: Vec<PlanNote>,
}

/// A bucket of files.
#[derive(Clone, Debug, Default, Serialize)]
pub struct BucketPlan {
    /// The body of `POST /storage/v1/bucket`, with its `id`.
    pub definition: Map<String, Value>,
    /// How many files it has, if that is known.
    pub files: Option<u64>,
    /// The total size of its files, if that is known.
    pub bytes: Option<u64>,
}

/// What a reader of the report has to know about a table, column, policy or function.
#[derive(Clone, Debug, Serialize)]
pub struct PlanNote {
    /// How much it matters.
    pub kind: NoteKind,
    /// Why it is noted. Code decides by this and by the subject, never by the text.
    #[serde(skip)]
    pub cause: NoteCause,
    /// What it is about, such as `policy "team members"` or `column price`.
    pub subject: NoteSubject,
    /// Where the subject is defined, such as `schema.sql:120`. It can be empty.
    pub place: String,
    /// What is different, or why the subject cannot be migrated.
    pub text: String,
    /// What to do instead; empty if there is nothing to do.
    pub advice: String,
}

impl PlanNote {
    /// A note without a place or advice.
    pub fn new(kind: NoteKind, subject: impl Into<NoteSubject>, text: impl Into<String>) -> Self {
        let place = String::new();
        let advice = String::new();
        Self {
            kind,
            cause: NoteCause::Other,
            subject: subject.into(),
            place,
            text: text.into(),
            advice,
        }
    }

    /// The same note, with its cause.
    pub fn because(self, cause: NoteCause) -> Self {
        Self { cause, ..self }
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
    /// The subject is migrated, but behaves differently.
    Differs,
    /// The subject is not migrated.
    Missing,
    /// The source's format cannot show whether it is complete or intact.
    Unverified,
}

/// Why something is noted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NoteCause {
    /// Operations are denied to callers.
    AccessDenied,
    /// A table without row-level security is open to the roles that have grants.
    RowSecurityOff,
    /// Document IDs are derived from several columns.
    DerivedIds,
    /// A PostGIS column is stored as a string.
    GeometryAsText,
    /// No query can use an index.
    UnusedIndex,
    /// Users can sign in without a check of the source, such as MFA.
    WeakerSignIn,
    /// Something else that does not affect the app's behavior.
    Informational,
    /// Anything else.
    Other,
}

/// What a note is about, with its name. It is serialized as it is displayed.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum NoteSubject {
    /// A schema.
    Schema(String),
    /// A table, with its schema.
    Table(String),
    /// A column.
    Column(String),
    /// An index that is not unique.
    Index(String),
    /// A unique index or constraint.
    UniqueIndex(String),
    /// A constraint that a generated trigger enforces.
    RowConstraint(String),
    /// A foreign key.
    ForeignKey(String),
    /// One policy.
    Policy(String),
    /// All policies of this table.
    Policies(String),
    /// The users that have this role.
    RoleUsers(String),
    /// An extension.
    Extension(String),
    /// A job of `pg_cron`.
    Job(String),
    /// An auth hook, or its function.
    AuthHook(String),
    /// The privileges of the whole source.
    Grants,
    /// A description that is only displayed.
    Other(String),
}

impl fmt::Display for NoteSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Schema(name) => write!(f, "schema {name}"),
            Self::Table(name) => write!(f, "table {name}"),
            Self::Column(name) => write!(f, "column {name}"),
            Self::Index(name) => write!(f, "index {name}"),
            Self::UniqueIndex(name) => write!(f, "unique index {name}"),
            Self::RowConstraint(name) => write!(f, "constraint {name}"),
            Self::ForeignKey(name) => write!(f, "foreign key {name}"),
            Self::Policy(name) => write!(f, "policy {name:?}"),
            Self::Policies(name) => write!(f, "policies of {name}"),
            Self::RoleUsers(name) => write!(f, "users with the role {name:?}"),
            Self::Extension(name) => write!(f, "extension {name}"),
            Self::Job(name) => write!(f, "job {name}"),
            Self::AuthHook(name) => write!(f, "auth hook {name}"),
            Self::Grants => f.write_str("grants"),
            Self::Other(description) => f.write_str(description),
        }
    }
}

impl Serialize for NoteSubject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl From<String> for NoteSubject {
    fn from(description: String) -> Self {
        Self::Other(description)
    }
}

impl From<&str> for NoteSubject {
    fn from(description: &str) -> Self {
        Self::Other(description.to_owned())
    }
}
