//! Remembers the planner's latest results. A migration plans each file several times, and each
//! plan starts from the result of the one before, so most parsing would otherwise be repeated.
//! Every result depends only on its key, so the caches cannot change what is planned.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use aerodb_engine::sql::SqlSchema;

use super::changes::StoredState;
use super::load::load_stored;
use super::model::DefinitionModel;
use super::reader::DefinitionReader;
use super::translate::translate_model;
use super::{
    CollectionChange, DefinitionError, DefinitionPlan, ScriptStatement, SqlFile, StoredCatalog,
};
use crate::ProjectPlan;

/// The results of one kind that are kept.
const ENTRIES_MAX: usize = 4;

/// Keys and their results, the newest first.
struct RecentResults<K, V>(Mutex<VecDeque<Arc<(K, V)>>>);

type LoadedState = (DefinitionModel, SqlSchema, ProjectPlan);
/// The native collections, and the sorted sources.
type SourcesKey = (BTreeMap<String, bool>, Vec<String>);

static STATES: RecentResults<StoredCatalog, LoadedState> = RecentResults::new();
static MODELS: RecentResults<SourcesKey, DefinitionModel> = RecentResults::new();
static PLANS: RecentResults<(StoredCatalog, Vec<String>), DefinitionPlan> = RecentResults::new();

impl<K, V> RecentResults<K, V> {
    const fn new() -> Self {
        Self(Mutex::new(VecDeque::new()))
    }

    fn find(&self, matches: impl Fn(&K) -> bool) -> Option<Arc<(K, V)>> {
        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        entries.into_iter().find(|entry| matches(&entry.0))
    }

    fn add(&self, key: K, value: V) {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.push_front(Arc::new((key, value)));
        entries.truncate(ENTRIES_MAX);
    }
}

/// The order of collections means nothing.
fn is_same_catalog(left: &StoredCatalog, right: &StoredCatalog) -> bool {
    let [left_tables, right_tables] = [left, right].map(|catalog| {
        let tables =
            catalog.collections.iter().map(|it| (&it.name, (&it.table, it.has_integer_ids)));
        tables.collect::<BTreeMap<_, _>>()
    });
    left_tables == right_tables
        && left.definitions == right.definitions
        && left.is_below_level_9 == right.is_below_level_9
        && left.is_below_level_10 == right.is_below_level_10
}

/// Reads, compiles and translates the stored definitions.
pub(super) fn load_state(stored: &StoredCatalog) -> Result<StoredState<'_>, DefinitionError> {
    if let Some(entry) = STATES.find(|known| is_same_catalog(known, stored)) {
        let (model, compiled, plan) = entry.1.clone();
        return Ok(StoredState { stored, model, compiled, plan });
    }
    let mut reader = DefinitionReader::new(load_stored(stored)?);
    // Any earlier schema lends the statements that it has parsed.
    let earlier = STATES.find(|_| true).map(|entry| entry.1.1.clone());
    (reader.compiled, reader.is_stale) = (earlier, true);
    let compiled = reader.compile()?.clone();
    let plan = translate_model(&reader.model, &compiled);
    STATES.add(stored.clone(), (reader.model.clone(), compiled.clone(), plan.clone()));
    Ok(StoredState { stored, model: reader.model, compiled, plan })
}

fn has_routines(model: &DefinitionModel) -> bool {
    !(model.functions.is_empty()
        && model.views.is_empty()
        && model.triggers.is_empty()
        && model.service_triggers.is_empty())
}

/// The result of `read`, which applies `sources` to `model`. Sources have no functions, views or
/// triggers, so those of `model` stay as they are.
pub(super) fn read_model(
    model: DefinitionModel,
    sources: &[SqlFile<'_>],
    read: impl FnOnce(DefinitionModel) -> Result<DefinitionModel, DefinitionError>,
) -> Result<DefinitionModel, DefinitionError> {
    let mut texts: Vec<_> = sources.iter().map(|file| file.content.to_owned()).collect();
    texts.sort_unstable();
    let key = (model.native_collections.clone(), texts);
    if let Some(entry) = MODELS.find(|known| *known == key) {
        let DefinitionModel { functions, views, triggers, service_triggers, .. } = model;
        return Ok(DefinitionModel {
            functions,
            views,
            triggers,
            service_triggers,
            ..entry.1.clone()
        });
    }
    let (had_routines, model) = (has_routines(&model), read(model)?);
    if !had_routines && !has_routines(&model) {
        MODELS.add(key, model.clone());
    }
    Ok(model)
}

/// The result of `plan`, which plans `statements` on `stored`.
pub(super) fn plan_once(
    stored: &StoredCatalog,
    statements: &[ScriptStatement<'_>],
    plan: impl FnOnce() -> Result<DefinitionPlan, DefinitionError>,
) -> Result<DefinitionPlan, DefinitionError> {
    let texts: Vec<_> = statements.iter().map(|it| it.text.to_owned()).collect();
    if let Some(entry) = PLANS.find(|known| known.1 == texts && is_same_catalog(&known.0, stored)) {
        return Ok(entry.1.clone());
    }
    let planned = plan()?;
    // The value of an added column can depend on the time, which is not part of the key.
    let has_value = |it: &CollectionChange| it.list_column_changes().any(|it| !it.value.is_empty());
    if !planned.collections.iter().any(has_value) {
        PLANS.add((stored.clone(), texts), planned.clone());
    }
    Ok(planned)
}
