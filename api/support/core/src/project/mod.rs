//! Project files: the interface through which each service exports its configuration as files and
//! turns files into writes. `/admin/project` combines the parts.

mod schema;
mod secrets;

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto as proto;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::caller::Caller;
use aerodb_api_http::error::Problem;

pub use schema::FileSchema;
pub use secrets::{ProjectSecrets, secret_name, thing_part, variable_part};

/// Files by path. A path such as `webhooks/orders` consists of a resource kind and a name.
pub type ProjectFiles = BTreeMap<String, Value>;

/// Adds a file's changes to the single write of a push.
pub type FileWrite = Box<dyn FnOnce(SystemWrite) -> Result<SystemWrite, Problem> + Send>;

/// One service's part of the project configuration.
pub trait ProjectPart: Sync {
    /// Whether the file `kind/name` belongs to this service.
    fn has_file(&self, kind: &str, name: &str) -> bool;

    /// The JSON Schema of each kind of file that [`Self::plan`] reads.
    fn describe_files(&self) -> Vec<FileSchema>;

    /// Exports the service's files from `view`, without IDs, timestamps or revisions, and with
    /// secrets replaced by their names.
    ///
    /// # Errors
    /// If the state cannot be read.
    fn files(&self, view: &StateView) -> Result<ProjectFiles, Problem>;

    /// Validates a file and plans its changes.
    ///
    /// # Errors
    /// If the file is invalid. Error paths are relative to the file.
    fn plan(
        &self,
        context: &PushContext,
        path: (&str, &str),
        wanted: Value,
        secrets: &mut ProjectSecrets,
    ) -> Result<PlannedFile, Problem>;

    /// Adds the deletion of a file's resource to `write`.
    ///
    /// # Errors
    /// If the resource cannot be deleted.
    fn remove(
        &self,
        context: &PushContext,
        path: (&str, &str),
        write: SystemWrite,
    ) -> Result<SystemWrite, Problem>;
}

/// The initial state of a push and its effect on collections.
pub struct PushContext {
    /// The state that the files are compared with.
    pub view: Arc<StateView>,
    /// The caller of the push.
    pub caller: Caller,
    /// The cluster time.
    pub now_ms: u64,
    /// The collections that will exist after the push. The value is `None` for those that it
    /// creates or changes.
    pub collections: BTreeMap<String, Option<Arc<proto::Collection>>>,
}

impl PushContext {
    /// Checks that a collection will exist after the push.
    ///
    /// # Errors
    /// If it will not.
    pub fn check_collection(&self, name: &str) -> Result<(), Problem> {
        match self.collections.contains_key(name) {
            true => Ok(()),
            false => Err(Problem::collection_not_found(name)),
        }
    }
}

/// The planned changes for one file.
pub struct PlannedFile {
    /// The normalized file, as [`ProjectPart::files`] will return it after the push.
    pub file: Value,
    /// Whether a secret's value changes, which is not visible in the file.
    pub has_new_secret: bool,
    /// The write to apply if the file has changed.
    pub write: FileWrite,
}

/// Deserializes a file strictly.
///
/// # Errors
/// If a field is unknown, missing or invalid.
pub fn read_file<T: DeserializeOwned>(file: Value) -> Result<T, Problem> {
    serde_json::from_value(file).map_err(|error| Problem::parameter("", error.to_string()))
}

/// Serializes `value` as a file.
///
/// # Errors
/// If it cannot be serialized as JSON, which is a bug.
pub fn file_of(value: &impl Serialize) -> Result<Value, Problem> {
    serde_json::to_value(value).map_err(Problem::internal)
}
