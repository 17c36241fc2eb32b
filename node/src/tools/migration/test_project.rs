//! An in-memory source project for tests.

use std::io::Read;

use aerodb_migration::{
    ProjectPlan, RecordStream, SourceDocument, SourceError, SourceFile, SourceProject, SourceUser,
};
use serde_json::Map;

#[derive(Default)]
pub(super) struct TestProject {
    /// JSON documents or read errors. `Err(true)` is fatal.
    pub(super) documents: Vec<Result<&'static str, bool>>,
    /// The metadata size of each user, in bytes.
    pub(super) users: Vec<usize>,
}

impl SourceProject for TestProject {
    fn plan(&mut self) -> Result<ProjectPlan, SourceError> {
        Ok(ProjectPlan::default())
    }

    fn documents(&mut self, _: &str) -> Result<RecordStream<'_, SourceDocument>, SourceError> {
        let document = |given: &Result<&'static str, bool>| match *given {
            Ok(json) => Ok(SourceDocument { json: json.to_owned(), place: String::new() }),
            Err(false) => Err(SourceError::new("bad")),
            Err(true) => Err(SourceError::new("lost").end_reading()),
        };
        Ok(Box::new(self.documents.iter().map(document)))
    }

    fn users(&mut self) -> Result<RecordStream<'_, SourceUser>, SourceError> {
        let user = |bytes: &usize| {
            let picture = ("picture".to_owned(), "x".repeat(*bytes).into());
            Ok(SourceUser { user_metadata: Map::from_iter([picture]), ..SourceUser::default() })
        };
        Ok(Box::new(self.users.iter().map(user)))
    }

    fn files(&mut self) -> Result<RecordStream<'_, SourceFile>, SourceError> {
        Ok(Box::new(std::iter::empty()))
    }

    fn open_file(&mut self, _: &SourceFile) -> Result<Option<Box<dyn Read + Send>>, SourceError> {
        Ok(None)
    }
}
