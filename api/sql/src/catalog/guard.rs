//! Refuses native changes to the parts of a collection that SQL defines. Otherwise the collection
//! would contradict the statements from which later definitions and project files start.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;

use super::ownership::OBJECTS;
use super::{ownership, stored};
use crate::base::planner_threads::run_planner;

/// Refuses a change to the schema, the defaults, the foreign keys or `client_history` of a table.
pub async fn check_settings(
    state: &ApiState,
    caller: &Caller,
    change: &proto::ChangeSettings,
) -> Result<(), Problem> {
    let changes_columns = change.schema.is_some()
        || change.drop_schema
        || change.validation.is_some()
        || change.defaults.is_some();
    if !changes_columns && change.references.is_none() && change.client_history.is_none() {
        return Ok(());
    }
    let name = &change.collection;
    let Some(table) = find_table(state, caller, name).await? else { return Ok(()) };
    if changes_columns {
        return Err(refuse("the schema or defaults", name, "ALTER TABLE"));
    }
    if change.client_history.is_some() {
        return Err(refuse(
            "`client_history`",
            name,
            "ALTER TABLE ... SET (aerodb.client_history)",
        ));
    }
    let wanted = change.references.as_ref().map_or(&[][..], |new| &new.references);
    match table.references.iter().find(|defined| !wanted.contains(defined)) {
        Some(lost) => {
            let what = format!("the reference on {:?}", lost.field);
            Err(refuse(&what, name, "ALTER TABLE ... DROP CONSTRAINT"))
        }
        None => Ok(()),
    }
}

/// Refuses to drop an index that SQL defines.
pub async fn check_index(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    index: &str,
) -> Result<(), Problem> {
    let table = find_table(state, caller, collection).await?;
    if table.is_some_and(|table| table.indexes.iter().any(|defined| defined.name == index)) {
        let alternative = "DROP INDEX or ALTER TABLE ... DROP CONSTRAINT";
        return Err(refuse(&format!("index {index:?}"), collection, alternative));
    }
    Ok(())
}

/// Refuses to change or drop a policy that SQL defines.
pub async fn check_policy(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    policy: &str,
) -> Result<(), Problem> {
    let table = find_table(state, caller, collection).await?;
    if table.is_some_and(|table| table.policies.iter().any(|defined| defined.name == policy)) {
        let alternative =
            "ALTER POLICY, DROP POLICY, REVOKE or ALTER TABLE ... ENABLE ROW LEVEL SECURITY";
        return Err(refuse(&format!("policy {policy:?}"), collection, alternative));
    }
    Ok(())
}

/// What SQL defines in the collection `name`, if anything.
async fn find_table(
    state: &ApiState,
    caller: &Caller,
    name: &str,
) -> Result<Option<proto::NativeTable>, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    if name != OBJECTS && view.collection(name).is_none_or(|found| found.sql_table.is_none()) {
        return Ok(None);
    }
    if let Some(recorded) = ownership::read_recorded(&view, name) {
        return Ok(Some(recorded));
    }
    let import = move || ownership::list_owned(&view, &stored::read_catalog(&view));
    Ok(run_planner(state, caller, import).await?.remove(name))
}

fn refuse(what: &str, collection: &str, alternative: &str) -> Problem {
    let detail = format!(
        "cannot change {what} of {collection:?}, which SQL defines: use {alternative} with `aerodb \
         sql` or POST /admin/sql"
    );
    Problem::new(Code::DefinedInSql, detail)
}
