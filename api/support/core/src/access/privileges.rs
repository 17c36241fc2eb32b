//! Privileges on tables and columns, which PostgreSQL checks before it reads a row.

use aerodb_engine::StateView;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::field_access::FieldAccess;
use aerodb_engine::sql::interpreter::base::sqlstate::INVALID_OBJECT_DEFINITION;
use aerodb_engine::sql::{check_service_revocation, to_failure};
use aerodb_raft::ReadConsistency;

use super::{check_open, find_field_access};
use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The rows that a caller's write to a table can affect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WriteScope {
    /// The policies decide for each row.
    Rows,
    /// The caller has the privilege on a SQL table, but no policy applied at this revision. An
    /// insert still goes to the leader, where invalid values and BEFORE triggers fail first.
    Nothing(u64),
    /// Like `Nothing`, for a delete that PostgreSQL runs without evaluating the read policies.
    /// Evaluating them would raise an error.
    Unread(u64),
}

/// The columns of `table` to which `caller` can apply `operation`, as far as this node knows. Fails
/// if the caller lacks the privilege on the table.
pub fn find_granted_fields(
    state: &ApiState,
    caller: &Caller,
    table: &str,
    operation: AccessOperation,
) -> Result<FieldAccess, Problem> {
    check_service_privilege(state, caller, table, operation)?;
    let view = state.local()?;
    view.check_privilege(table, &caller.who(&view)?, operation)?;
    match view.collection(table) {
        Some(collection) => find_field_access(&view, caller, &collection, operation),
        None => Ok(FieldAccess::default()),
    }
}

/// Refuses what was revoked from `service_role`, if `caller` has that role.
fn check_service_privilege(
    state: &ApiState,
    caller: &Caller,
    table: &str,
    operation: AccessOperation,
) -> Result<(), Problem> {
    if !caller.is_service() {
        return Ok(());
    }
    Ok(check_service_revocation(&state.catalog(), table, operation)
        .map_err(|it| to_failure(&it))?)
}

/// As [`check_open`], for a write to `table` that also needs the privileges `others`.
pub async fn authorize_table_write(
    state: &ApiState,
    caller: &Caller,
    table: &str,
    action: AccessOperation,
    others: &[AccessOperation],
) -> Result<WriteScope, Problem> {
    for operation in others {
        check_service_privilege(state, caller, table, *operation)?;
    }
    let check = |view: &StateView| -> Result<(), Problem> {
        let who = caller.who(view)?;
        let needed = std::iter::once(&action).chain(others);
        let failures = needed.filter_map(|it| view.check_privilege(table, &who, *it).err());
        // PostgreSQL finds recursive policies before it checks privileges.
        let is_recursion = |problem: &Problem| {
            problem.sql().is_some_and(|it| it.sqlstate == INVALID_OBJECT_DEFINITION)
        };
        failures.map(Problem::from).min_by_key(|it| !is_recursion(it)).map_or(Ok(()), Err)
    };
    let refusal = match check_open(state, caller, table, &[action]).await {
        Err(problem) if !matches!(problem.code(), Code::Forbidden | Code::Unauthorized) => {
            return Err(problem);
        }
        opened => opened.err(),
    };
    if !caller.is_bound_by_policies() || (refusal.is_none() && check(&*state.local()?).is_ok()) {
        return refusal.map_or(Ok(WriteScope::Rows), Err);
    }
    // This node may not have applied a new grant yet.
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    if action == AccessOperation::Delete && view.is_delete_unread(table, &caller.who(&view)?) {
        return Ok(WriteScope::Unread(view.revision()));
    }
    check(&view)?;
    if view.affects_no_rows(table, &caller.who(&view)?, action) {
        return Ok(WriteScope::Nothing(view.revision()));
    }
    refusal.map_or(Ok(WriteScope::Rows), Err)
}
