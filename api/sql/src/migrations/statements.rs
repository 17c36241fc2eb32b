//! Runs a DDL statement under `aerodb.batched_ddl` as a batched migration. The CLI
//! normally advances a migration step by step; for a PostgreSQL connection, this node does.

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::snapshots::SNAPSHOTS;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;

use super::SqlMigrationFile;
use super::online_request::NO_TRANSACTION;
use super::runner::MigrationRunner;
use crate::catalog::migration_records::{MigrationPhase, SCRIPT_PREFIX};

const UNFINISHED_HINT: &str =
    "The change is unfinished. Run `aerodb migration resume` or `aerodb migration revert`.";

/// Applies `statement` in batches, under a snapshot from which it can be reverted.
pub(crate) async fn run_in_steps(
    state: &ApiState,
    caller: &Caller,
    statement: &str,
    time_zone: &str,
) -> Result<Vec<proto::SqlNotice>, Problem> {
    let id = rand::random::<u32>();
    let version = format!("{SCRIPT_PREFIX}{id:08x}");
    let snapshot = format!("migration-step-{id:08x}");
    let made_by = caller.id().to_owned();
    let create = proto::CreateSnapshot { name: snapshot.clone(), made_by, ..Default::default() };
    state.write(caller, None, proto::command::Op::CreateSnapshot(create)).await?;
    let file = SqlMigrationFile {
        version: version.clone(),
        name: "connection".to_owned(),
        sql: format!("{statement}\n;\n{NO_TRANSACTION}\n"),
    };

    let runner = MigrationRunner { state, caller };
    let result = runner.run_to_end(file, snapshot.clone(), time_zone).await;
    if let Err(problem) = &result {
        // If the migration cannot be abandoned, keep its snapshot so that it can be reverted.
        runner.abandon(&version).await?;
        if runner.read_current(&version).await?.is_some() {
            return Err(report_unfinished(problem));
        }
    }
    state.write_as_service(SystemWrite::new().delete(&SNAPSHOTS, &snapshot)?, None).await?;
    let message = "the statement ran in batches, because aerodb.batched_ddl is on".to_owned();
    result.map(|()| vec![proto::SqlNotice { level: "notice".to_owned(), message }])
}

fn report_unfinished(problem: &Problem) -> Problem {
    let failure = problem.sql().cloned().unwrap_or_else(|| proto::SqlFailure {
        sqlstate: aerodb_engine::sql::interpreter::base::sqlstate::OBJECT_IN_USE.to_string(),
        message: problem.detail().to_owned(),
        ..Default::default()
    });
    proto::SqlFailure { hint: UNFINISHED_HINT.to_owned(), ..failure }.into()
}

impl MigrationRunner<'_> {
    async fn run_to_end(
        &self,
        file: SqlMigrationFile,
        snapshot: String,
        time_zone: &str,
    ) -> Result<(), Problem> {
        let version = file.version.clone();
        let (view, _) = self.state.read(self.caller, ReadConsistency::Linearizable).await?;
        self.start(view, file, snapshot, time_zone).await?;
        loop {
            self.advance(&version).await?;
            match self.read_current(&version).await?.map(|it| it.run.progress.phase) {
                Some(MigrationPhase::Running) => {}
                Some(_) => return self.finish(&version).await,
                None => {
                    let detail = "another client has finished or reverted the change";
                    return Err(Problem::new(Code::OutcomeUnknown, detail));
                }
            }
        }
    }
}
