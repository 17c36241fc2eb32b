//! Reads PostgreSQL (including Supabase), PocketBase and MongoDB projects, maps them to AeroDB
//! collections, users, buckets and files, and reports what cannot be migrated. This crate only
//! reads the source; `aerodb move` writes the result to a cluster.

#[cfg(test)]
mod damage_tests;
mod error;
pub mod mongodb;
pub mod pocketbase;
pub mod postgres;
mod providers;
mod record;
mod storable;

use std::io::Read;

pub use aerodb_ddl::{
    AdoptionPlan, BucketPlan, CollectionPlan, IdCounter, NoteCause, NoteKind, NoteSubject,
    PlanNote, ProjectPlan, is_app_schema,
};
pub use error::SourceError;
pub use record::{SourceDocument, SourceFile, SourceIdentity, SourceUser};

/// Records one after the other, as they come from a source. Behind one that is wrong the others
/// follow, unless its error [ends the reading](SourceError::ends_reading).
pub type RecordStream<'a, T> = Box<dyn Iterator<Item = Result<T, SourceError>> + 'a>;

/// A project as another product keeps it. Each of the streams can be read again from its beginning,
/// and then has the same records in the same order unless the project has changed.
pub trait SourceProject: Send {
    /// What the project consists of. Reads as much as that takes, and changes nothing.
    fn plan(&mut self) -> Result<ProjectPlan, SourceError>;

    /// The SQL definitions that the cluster can run, or why there are none. `absent` names the
    /// collections that are not migrated. `None` if the source has no such definitions.
    fn plan_sql(&mut self, _absent: &[String]) -> Option<Result<AdoptionPlan, String>> {
        None
    }

    /// The version and name of each migration file that the source records as applied.
    fn list_applied_migrations(&mut self) -> Result<Vec<(String, String)>, SourceError> {
        Ok(Vec::new())
    }

    /// The documents of a collection of the plan.
    fn documents(
        &mut self,
        collection: &str,
    ) -> Result<RecordStream<'_, SourceDocument>, SourceError>;

    /// The people who can sign in.
    fn users(&mut self) -> Result<RecordStream<'_, SourceUser>, SourceError>;

    /// The files of all buckets, without their content.
    fn files(&mut self) -> Result<RecordStream<'_, SourceFile>, SourceError>;

    /// The content of a file. `None`: the source has only the names of files, and their content
    /// comes from the project's own storage service.
    fn open_file(&mut self, file: &SourceFile)
    -> Result<Option<Box<dyn Read + Send>>, SourceError>;
}
