//! Waits for the index builds and validations that definitions start, and reports their failures.

use aerodb_engine::StateView;
use aerodb_proto as proto;
use proto::IndexState;
use proto::catalog_change::Change;

use super::super::settle::wait_until_done;
use super::super::{references, settings};
use super::errors::OBJECT;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// How often the native routes' wait of one second is repeated. Later statements of the script may
/// depend on a constraint.
const WAITS_MAX: usize = 10;

/// Work on the existing documents of a collection.
enum BackgroundWork {
    /// The build of the index with this name.
    Index(String),
    References,
    Schema,
}

/// The background work of one catalog change, by collection.
pub(super) struct StartedBuilds(Vec<(String, BackgroundWork)>);

impl StartedBuilds {
    /// The work that `changes` start.
    pub(super) fn of(changes: &[Change]) -> Self {
        let mut started = Vec::new();
        for change in changes {
            match change {
                Change::CreateIndex(proto::CreateIndex { collection, index: Some(index) }) => {
                    started.push((collection.clone(), BackgroundWork::Index(index.name.clone())));
                }
                Change::ChangeSettings(change) => {
                    let references = change.references.as_ref().map(|_| BackgroundWork::References);
                    let schema = change.schema.as_ref().map(|_| BackgroundWork::Schema);
                    let work = references.into_iter().chain(schema);
                    started.extend(work.map(|work| (change.collection.clone(), work)));
                }
                _ => {}
            }
        }
        Self(started)
    }

    /// Waits for the work that started at `revision`. Returns a warning for what is unfinished.
    pub(super) async fn wait(
        &self,
        state: &ApiState,
        revision: u64,
    ) -> Result<Vec<proto::SqlNotice>, Problem> {
        let look = |view: &StateView| {
            let unfinished = self.list_unfinished(view)?;
            let is_done = unfinished.is_empty();
            Ok(Some((unfinished, is_done)))
        };
        let mut unfinished: Vec<&str> = self.0.iter().map(|(name, _)| name.as_str()).collect();
        for _ in 0..WAITS_MAX {
            if unfinished.is_empty() {
                break;
            }
            unfinished = wait_until_done(state, revision, look).await?.unwrap_or(unfinished);
        }
        unfinished.dedup();
        let warn = |name: &str| proto::SqlNotice {
            level: "warning".to_owned(),
            message: format!(
                "the existing rows of \"{name}\" are still being indexed or validated. A \
                 constraint that they violate will not be enforced; check the result with \
                 `aerodb collection describe {name}`"
            ),
        };
        Ok(unfinished.into_iter().map(warn).collect())
    }

    /// The collections whose work is in progress, or the first failure.
    fn list_unfinished(&self, view: &StateView) -> Result<Vec<&str>, Problem> {
        let mut unfinished = Vec::new();
        for (name, work) in &self.0 {
            let Some(collection) = view.collection(name) else { continue };
            if is_in_progress(&collection, work)? {
                unfinished.push(name.as_str());
            }
        }
        Ok(unfinished)
    }
}

/// Whether any work on the collection is in progress, or the first failure.
pub(super) fn is_building(collection: &proto::Collection) -> Result<bool, Problem> {
    let indexes = collection.indexes.iter().map(|index| BackgroundWork::Index(index.name.clone()));
    let mut all = indexes.chain([BackgroundWork::References, BackgroundWork::Schema]);
    all.try_fold(false, |is_found, work| Ok(is_in_progress(collection, &work)? || is_found))
}

fn is_in_progress(collection: &proto::Collection, work: &BackgroundWork) -> Result<bool, Problem> {
    let table = &collection.name;
    let mut failed = collection.indexes.iter().filter(|it| it.state() == IndexState::Failed);
    match work {
        BackgroundWork::Index(name) => {
            if let Some(index) = failed.find(|index| index.name == *name) {
                let detail =
                    format!("could not build index \"{name}\" of \"{table}\": {}", index.failure);
                return Err(Problem::new(Code::IndexFailed, detail).with(OBJECT, table.as_str()));
            }
            let mut indexes = collection.indexes.iter();
            Ok(indexes.any(|index| index.name == *name && index.state() == IndexState::Building))
        }
        BackgroundWork::References => {
            if let Some(index) = failed.find(|index| index.reference.is_some()) {
                let detail =
                    format!("rows of \"{table}\" violate a foreign key: {}", index.failure);
                let problem = Problem::new(Code::ReferenceFailed, detail);
                return Err(problem.with(OBJECT, table.as_str()));
            }
            Ok(references::are_building(collection))
        }
        BackgroundWork::Schema => match &collection.next_schema {
            Some(next) if next.failed => Err(settings::failed(next, table)),
            next => Ok(next.is_some()),
        },
    }
}
