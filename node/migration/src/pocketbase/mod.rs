//! Projects in PocketBase: its SQLite file, and the folder of its files.

mod auth_options;
mod collections;
mod database;
mod documents;
mod fields;
mod files;
mod hooks;
mod indexes;
mod plan;
mod references;
mod rows;
mod rules;
mod schema;
mod users;

#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::{
    ProjectPlan, RecordStream, SourceDocument, SourceError, SourceFile, SourceProject, SourceUser,
};
use collections::{ProjectCollection, read_collections};
use database::ProjectDatabase;
use files::FileFolder;
use rules::UserRoles;

/// Opens the folder `pb_data` of a project, or a `data.db` alone. No file in it changes, though
/// SQLite may leave an empty log beside the database. PocketBase may run meanwhile: all is read as
/// it is now.
///
/// # Errors
/// When there is no such project, or its database cannot be read.
pub fn open(data_dir: &Path) -> Result<PocketBaseProject, SourceError> {
    let database = ProjectDatabase::open(data_dir)?;
    let collections = read_collections(&database)?;
    let files = FileFolder::new(database.folder().join("storage"));
    let roles = UserRoles::of(&collections);
    Ok(PocketBaseProject { database, collections, files, roles, confirms_emails: false })
}

/// A project in PocketBase.
pub struct PocketBaseProject {
    database: ProjectDatabase,
    /// All collections, without those of the system.
    collections: Vec<ProjectCollection>,
    files: FileFolder,
    /// What rules ask of users, as roles.
    roles: UserRoles,
    /// Users who could sign in with an unverified email address are migrated as verified.
    confirms_emails: bool,
}

impl PocketBaseProject {
    /// Sets whether users who could sign in with an unverified email address are migrated as
    /// verified. Otherwise they cannot sign in until they verify it.
    #[must_use]
    pub fn with_confirmed_emails(mut self, confirms_emails: bool) -> Self {
        self.confirms_emails = confirms_emails;
        self
    }
}

impl SourceProject for PocketBaseProject {
    fn plan(&mut self) -> Result<ProjectPlan, SourceError> {
        plan::plan(self)
    }

    fn documents(
        &mut self,
        collection: &str,
    ) -> Result<RecordStream<'_, SourceDocument>, SourceError> {
        let found = self.collections.iter().find(|one| one.target == collection && one.is_table());
        let found = found
            .ok_or_else(|| SourceError::new(format!("collection `{collection}` does not exist")))?;
        let documents = documents::documents(&self.database, found)?;
        Ok(Box::new(documents.map(|document| document.map(|(document, _)| document))))
    }

    fn users(&mut self) -> Result<RecordStream<'_, SourceUser>, SourceError> {
        users::users(&self.database, &self.collections, &self.roles, self.confirms_emails)
    }

    fn files(&mut self) -> Result<RecordStream<'_, SourceFile>, SourceError> {
        let files = self.files.files(&self.database, &self.collections)?;
        Ok(Box::new(files.filter(|file| !matches!(file, Ok(file) if file.bytes.is_none()))))
    }

    fn open_file(
        &mut self,
        file: &SourceFile,
    ) -> Result<Option<Box<dyn Read + Send>>, SourceError> {
        let path = Path::new(&file.key);
        let opened = File::open(path).map_err(|error| {
            SourceError::new(error)
                .at(path.display())
                .advise("restore the file to the PocketBase storage directory")
        });
        Ok(Some(Box::new(opened?)))
    }
}
