//! Waits for the index builds and validations that definitions start, and reports their failures.

use std::sync::Arc;
use std::time::Duration;

use aerodb_api_core::catalog_change::settle::{
    are_references_building, report_schema_failure, wait_until_done,
};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::CollectionProperty;
use aerodb_engine::StateView;
use aerodb_proto as proto;
use proto::IndexState;
use proto::catalog_change::Change;
use tokio::time::Instant;

use crate::base::errors::OBJECT;

/// How often the native routes' wait of one second is repeated for work that no constraint needs.
const WAITS_MAX: usize = 10;
/// The time between two waits.
const WAIT_TIME_MIN: Duration = Duration::from_millis(100);

/// Work on the existing documents of a collection.
enum BackgroundWork {
    /// The build of the index with this name.
    Index(String),
    UniqueIndex(String),
    References,
    Schema,
}

/// The background work of one catalog change, by collection.
pub(crate) struct StartedBuilds(Vec<(String, BackgroundWork)>);

impl StartedBuilds {
    /// The work that `changes` start.
    pub(crate) fn of(changes: &[Change]) -> Self {
        let mut started = Vec::new();
        for change in changes {
            match change {
                Change::CreateIndex(proto::CreateIndex { collection, index: Some(index) }) => {
                    let work = if index.unique {
                        BackgroundWork::UniqueIndex
                    } else {
                        BackgroundWork::Index
                    };
                    started.push((collection.clone(), work(index.name.clone())));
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

    /// Waits for the work that started at `revision`, and for constraints however long they take.
    /// Returns a warning for each other index that is unfinished.
    pub(crate) async fn wait(
        &self,
        state: &ApiState,
        revision: u64,
    ) -> Result<Vec<proto::SqlNotice>, Problem> {
        let look = |view: &StateView| {
            let unfinished = self.list_unfinished(view)?;
            let is_done = unfinished.is_empty();
            Ok(Some((unfinished, is_done)))
        };
        let (mut unfinished, mut waits): (Vec<_>, _) = (self.0.iter().collect(), 0);
        let is_constraint =
            |it: &&(String, BackgroundWork)| !matches!(it.1, BackgroundWork::Index(_));
        while unfinished.iter().any(|it| waits < WAITS_MAX || is_constraint(it)) {
            let started = Instant::now();
            unfinished = wait_until_done(state, revision, look).await?.unwrap_or(unfinished);
            if !unfinished.is_empty() {
                // The wait returns at once while the node shuts down.
                tokio::time::sleep_until(started + WAIT_TIME_MIN).await;
            }
            waits += 1;
        }
        unfinished.dedup_by_key(|it| it.0.clone());
        let warn = |(name, _): &(String, BackgroundWork)| proto::SqlNotice {
            level: "warning".to_owned(),
            message: format!(
                "the existing rows of \"{name}\" are still being indexed; check the result with \
                 `aerodb collection describe {name}`"
            ),
        };
        Ok(unfinished.into_iter().map(warn).collect())
    }

    /// The work that is in progress, or the first failure.
    fn list_unfinished(&self, view: &StateView) -> Result<Vec<&(String, BackgroundWork)>, Problem> {
        let mut unfinished = Vec::new();
        for started in &self.0 {
            let Some(collection) = view.collection(&started.0) else { continue };
            if is_in_progress(&collection, &started.1)? {
                unfinished.push(started);
            }
        }
        Ok(unfinished)
    }
}

/// Whether `change` indexes or validates an existing table, which happens after the command.
pub(crate) fn starts_build(all: &[Change], change: &Change) -> bool {
    let is_created = |name: &str| {
        all.iter().any(|it| matches!(it, Change::CreateCollection(new) if new.name == name))
    };
    match change {
        Change::CreateIndex(change) => !is_created(&change.collection),
        // New foreign keys and a new JSON Schema are validated afterwards, except for a JSON Schema
        // that comes with a change of columns: that one takes effect at once.
        Change::ChangeSettings(change) => {
            change.references.is_some() || (change.schema.is_some() && change.columns.is_none())
        }
        _ => false,
    }
}

/// The user collections with an index or a schema that is not in force yet, by name.
pub(crate) fn list_unfinished(view: &StateView) -> Vec<Arc<proto::Collection>> {
    let mut all = view.list_with(CollectionProperty::UnfinishedIndex);
    all.extend(view.list_with(CollectionProperty::UncheckedSchema));
    all.retain(|collection| !collection.name.starts_with('_'));
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all.dedup_by_key(|collection| collection.id);
    all
}

/// A warning for each SQL table with a constraint that its rows violate. One remains if the node
/// that would have undone it stopped during the validation.
pub(crate) fn list_unenforced(view: &StateView) -> Vec<proto::SqlNotice> {
    let tables = list_unfinished(view).into_iter().filter(|it| it.sql_table.is_some());
    let suspects = tables.filter(|table| {
        table.next_schema.is_some()
            || table.indexes.iter().any(|it| it.state() == IndexState::Failed)
    });
    let failures = suspects.filter_map(|collection| is_building(&collection).err());
    let warn = |problem: Problem| proto::SqlNotice {
        level: "warning".to_owned(),
        message: format!(
            "{}. It is not enforced; drop it, fix the rows and create it again",
            problem.detail()
        ),
    };
    failures.map(warn).collect()
}

/// Whether any work on the collection is in progress, or the first failure.
pub(crate) fn is_building(collection: &proto::Collection) -> Result<bool, Problem> {
    let indexes = collection.indexes.iter().map(|index| BackgroundWork::Index(index.name.clone()));
    let mut all = indexes.chain([BackgroundWork::References, BackgroundWork::Schema]);
    all.try_fold(false, |is_found, work| Ok(is_in_progress(collection, &work)? || is_found))
}

fn is_in_progress(collection: &proto::Collection, work: &BackgroundWork) -> Result<bool, Problem> {
    let table = &collection.name;
    // No statement depends on a staged index or a conversion, which belong to an upgrade.
    let mut indexes = collection.indexes.iter().filter(|it| !it.is_staged() && !it.is_conversion);
    let mut failed = indexes.clone().filter(|it| it.state() == IndexState::Failed);
    match work {
        BackgroundWork::Index(name) | BackgroundWork::UniqueIndex(name) => {
            if let Some(index) = failed.find(|index| index.name == *name) {
                let detail =
                    format!("could not build index \"{name}\" of \"{table}\": {}", index.failure);
                return Err(Problem::new(Code::IndexFailed, detail).with(OBJECT, table.as_str()));
            }
            Ok(indexes.any(|index| index.name == *name && index.state() == IndexState::Building))
        }
        BackgroundWork::References => {
            if let Some(index) = failed.find(|index| index.reference.is_some()) {
                let detail =
                    format!("rows of \"{table}\" violate a foreign key: {}", index.failure);
                let problem = Problem::new(Code::ReferenceFailed, detail);
                return Err(problem.with(OBJECT, table.as_str()));
            }
            Ok(are_references_building(collection))
        }
        BackgroundWork::Schema => match &collection.next_schema {
            Some(next) if next.failed => Err(report_schema_failure(next, table)),
            next => Ok(next.is_some()),
        },
    }
}
