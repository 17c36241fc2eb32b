//! Transactions in a cluster below feature level 11, where each must fit into one command.

use aerodb_ddl::{MigrationStep, StepAction};
use aerodb_proto as proto;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::read_sql_outcome;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The size of the data statements of an atomic file.
const STATEMENTS_BYTES_MAX: usize = 1 << 20;

/// Fails with the reason why a file is too long to be atomic.
pub(super) fn check_file_size(steps: &[MigrationStep]) -> Result<(), String> {
    let statements = steps.iter().flat_map(|step| match &step.action {
        StepAction::Run(statements) | StepAction::Load(statements) => statements.as_slice(),
        _ => &[],
    });
    if statements.map(String::len).sum::<usize>() > STATEMENTS_BYTES_MAX {
        return Err(format!("its data statements exceed {STATEMENTS_BYTES_MAX} bytes"));
    }
    Ok(())
}

/// Commits `operation` together with `record`, and returns the revision and the results.
pub(super) async fn commit_steps(
    state: &ApiState,
    caller: &Caller,
    operation: proto::SqlTransaction,
    record: proto::SystemWrite,
) -> Result<(u64, proto::SqlResults), Problem> {
    let command = proto::Command {
        op: Some(proto::command::Op::SqlTransaction(operation)),
        audit: Some(record),
        ..Default::default()
    };
    let outcome = state.submit(caller, command).await?;
    let revision = outcome.revision;
    Ok((revision, read_sql_outcome(state, caller, outcome)?))
}
