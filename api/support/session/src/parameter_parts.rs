//! Sends the leader the input that is too large for a statement's request. Its source and
//! parameters go ahead of it in parts, and the leader pulls the rows of `COPY FROM` while it runs.

use aerodb_proto::interactive_request::Action;
use aerodb_proto::{InteractiveRequest, RunSql, SqlConnectionCall, SqlResults};
use aerodb_raft::CopyRows;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use crate::DatabaseSession;
use crate::errors::build_hinted_error;

/// The maximum size of the source in one request, and of the parameters.
const PART_BYTES_MAX: usize = 2 << 20;
/// How a leader of 0.4.0, which cannot pull rows, refuses a `COPY` that comes without them.
const OLDER_LEADER_MESSAGE: &str = "COPY FROM STDIN here is not supported";

fn explain_older_leader(error: SqlError) -> SqlError {
    if error.code != sqlstate::FEATURE_NOT_SUPPORTED || error.message != OLDER_LEADER_MESSAGE {
        return error;
    }
    let message = "COPY FROM with more than 1 MiB of rows is unavailable through this node, \
                   because the leader runs an older version";
    let hint = "Finish the upgrade or promote an upgraded node, then retry.";
    build_hinted_error(sqlstate::CANNOT_CONNECT_NOW, message, hint)
}

impl DatabaseSession {
    /// Sends all parts of `source` except the last, which remains in it.
    pub(crate) async fn send_leading_source(&mut self, source: &mut String) -> SqlResult<()> {
        if source.len() <= PART_BYTES_MAX {
            return Ok(());
        }
        // An older leader would ignore these parts, and take the last one for the statement.
        self.require_feature_level("A statement of more than 1 MiB")?;
        let mut rest = source.as_str();
        while rest.len() > PART_BYTES_MAX {
            let (part, unsent) = rest.split_at(rest.floor_char_boundary(PART_BYTES_MAX));
            rest = unsent;
            let call = SqlConnectionCall { is_partial: true, ..Default::default() };
            let request = RunSql {
                statements: vec![part.to_owned()],
                connection: Some(Box::new(call)),
                ..RunSql::default()
            };
            Box::pin(self.run_request(Action::Run(request))).await?;
        }
        *source = rest.to_owned();
        Ok(())
    }

    /// Sends all parts of the parameters except the last, which it leaves in `call`.
    pub(crate) async fn send_leading_parts(
        &mut self,
        call: &mut SqlConnectionCall,
    ) -> SqlResult<()> {
        while call.parameters.len() > PART_BYTES_MAX {
            let parameters = call.parameters.split_to(PART_BYTES_MAX);
            let part = SqlConnectionCall { parameters, is_partial: true, ..Default::default() };
            Box::pin(self.run_transfer(part)).await?;
        }
        Ok(())
    }

    /// Runs `request`, a `COPY FROM` of `rows`. A few rows travel with it, which saves a round
    /// trip.
    pub(crate) async fn run_copy_request(
        &mut self,
        mut request: InteractiveRequest,
        rows: &CopyRows,
    ) -> SqlResult<SqlResults> {
        if let Some(batches) = rows.read_if_small()?
            && let Some(Action::Run(RunSql { connection: Some(call), .. })) = &mut request.action
        {
            call.parameters = batches;
            call.has_row_batches = true;
            return self.run_hinted_request(request).await;
        }
        request.copy_source = Some(rows.id());
        let results = self.run_hinted_request(request).await.map_err(explain_older_leader)?;
        // With `WHERE false`, the statement need not read its rows, but the client can still fail.
        self.interrupt.guard(rows.wait_for_end()).await?;
        Ok(results)
    }
}
