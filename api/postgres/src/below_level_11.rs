//! The fallbacks for clusters below feature level 11, where a transaction must fit into one log
//! entry. The leader then expects all rows of `COPY FROM` in one array parameter. DDL that is too
//! large for a transaction runs *online*: the catalog change commits first, and existing rows are
//! indexed and validated afterwards.
//!
//! Delete this module, its calls and `CopyInput::Parameter` when a node can no longer run below
//! level 11.

use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_proto::FEATURE_LEVEL_11;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_always;
use aerodb_sql::syntax::commands::protocol_commands::CopiedTable;
use aerodb_sql::value::wire::copy::CopyDecoder;
use aerodb_sql::{RowType, SqlError, SqlResult, SqlType, SqlValue};

use crate::connection::ClientConnection;
use crate::connection::copy::quote_table;
use crate::connection::statements::ClientStatement;
use crate::session::CopyInput;
use crate::wire::errors::{ConnectionError, ConnectionResult};

fn exceeds_limit(error: &SqlError) -> bool {
    [sqlstate::PROGRAM_LIMIT_EXCEEDED, sqlstate::OUT_OF_MEMORY].contains(&error.code)
}

/// Whether autocommit DDL that has failed with `error` should be retried online. This applies only
/// if it has exceeded a limit and the caller may run online DDL. A `DO` block is never retried that
/// way, because it must stay atomic.
pub(crate) fn should_retry_online(
    state: &ApiState,
    caller: &Caller,
    tag: &str,
    error: &SqlError,
) -> bool {
    state.feature_level() < FEATURE_LEVEL_11
        && exceeds_limit(error)
        && caller.is_developer()
        && tag != "DO"
}

/// Adds a hint about `aerodb import` if the data has exceeded a limit.
fn recommend_import(mut failure: ConnectionError) -> ConnectionError {
    if let ConnectionError::Statement(error) = &mut failure
        && exceeds_limit(error)
    {
        error.hint =
            Some("COPY is one transaction. Split the data, or use `aerodb import`.".to_owned());
    }
    failure
}

impl ClientConnection<'_> {
    /// Prepares a statement that inserts the rows in `$1` into the columns `names`.
    pub(crate) async fn prepare_array_insert(
        &mut self,
        table: &CopiedTable,
        names: &str,
        filter: &str,
        row_type: &Arc<RowType>,
    ) -> SqlResult<ClientStatement> {
        let text = format!(
            "insert into {} ({names}) overriding system value \
             select {names} from pg_catalog.unnest($1) as {}{filter}",
            quote_table(table),
            quote_always(&table.name.name),
        );
        self.prepare_text(&text, &[Some(SqlType::Row(row_type.clone()).to_array())]).await
    }

    /// Receives all rows into memory, runs `insert`, and returns the number of rows inserted.
    pub(crate) async fn copy_through_memory(
        &mut self,
        mut insert: ClientStatement,
        mut copied: CopyDecoder,
        is_last: bool,
    ) -> ConnectionResult<u64> {
        let mut memory = self.storage.memory.open_lease();
        let mut rows = Vec::new();
        while self.receive_row(&mut copied).await.map_err(recommend_import)? {
            let fields = copied.decode_row().map_err(|error| recommend_import(error.into()))?;
            let row = SqlValue::row(copied.row_type(), fields);
            memory.grow(SqlValue::count_bytes(std::slice::from_ref(&row)))?;
            rows.push(row);
        }
        insert.copy = Some(CopyInput::Parameter);
        self.run_copy_insert(&insert, vec![SqlValue::array(rows)], is_last)
            .await
            .map_err(recommend_import)
    }
}
