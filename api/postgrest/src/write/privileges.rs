//! What a write requires of its caller before any row is read.

use aerodb_engine::StateView;
use aerodb_engine::credential::AccessOperation;

use crate::request::{ConflictResolution, RequestPreferences, RowFormat};
use aerodb_api_core::access::check_open;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::error::{Code, Problem};

/// What a caller's write can achieve.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteScope {
    /// The policies decide for each row.
    Rows,
    /// The caller has the privilege on a SQL table, but no policy applied at this revision. An
    /// insert still goes to the leader, where invalid values and BEFORE triggers fail first.
    Nothing(u64),
}

/// The privileges that PostgreSQL requires for the statement that PostgREST would run.
fn list_privileges(
    action: AccessOperation,
    preferences: RequestPreferences,
) -> impl Iterator<Item = AccessOperation> {
    let is_insert = action == AccessOperation::Insert;
    let reads = !is_insert
        || preferences.returns_rows
        || preferences.resolution.is_some()
        || matches!(preferences.form, RowFormat::Object { .. });
    let merges = is_insert && preferences.resolution == Some(ConflictResolution::Merge);
    let others = [(reads, AccessOperation::Select), (merges, AccessOperation::Update)];
    [action]
        .into_iter()
        .chain(others.into_iter().filter_map(|(is_needed, it)| is_needed.then_some(it)))
}

/// Refuses a caller who cannot make the write, whatever rows it concerns.
pub(super) async fn authorize_write(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    action: AccessOperation,
    preferences: RequestPreferences,
) -> Result<WriteScope, Problem> {
    let check = |view: &StateView| -> Result<(), Problem> {
        let (who, mut needed) = (caller.who(view)?, list_privileges(action, preferences));
        Ok(needed.try_for_each(|it| view.check_privilege(collection, &who, it))?)
    };
    let refusal = match check_open(state, caller, collection, &[action]).await {
        Err(problem) if !matches!(problem.code(), Code::Forbidden | Code::Unauthorized) => {
            return Err(problem);
        }
        opened => opened.err(),
    };
    if !caller.is_bound_by_policies() || (refusal.is_none() && check(&*state.local()?).is_ok()) {
        return refusal.map_or(Ok(WriteScope::Rows), Err);
    }
    // This node may not have applied a new grant yet.
    let current = Freshness { mode: FreshnessMode::Linearizable, as_of: None };
    let (view, _) = state.read(caller, current.consistency()).await?;
    check(&view)?;
    if view.affects_no_rows(collection, &caller.who(&view)?, action) {
        return Ok(WriteScope::Nothing(view.revision()));
    }
    refusal.map_or(Ok(WriteScope::Rows), Err)
}
