//! `COPY FROM` below feature level 11, where the leader expects all rows in one array parameter.
//!
//! Delete this module, its calls and `CopyInput::Parameter` when a node can no longer run below
//! level 11.

use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_always;
use aerodb_sql::syntax::commands::protocol_commands::CopiedTable;
use aerodb_sql::value::wire::copy::CopyDecoder;
use aerodb_sql::{RowType, SqlResult, SqlType, SqlValue};

use super::ClientConnection;
use super::copy::quote_table;
use super::statements::ClientStatement;
use crate::session::CopyInput;
use crate::wire::errors::{ConnectionError, ConnectionResult};

/// Adds a hint about `aerodb import` if the data has exceeded a limit.
fn recommend_import(mut failure: ConnectionError) -> ConnectionError {
    if let ConnectionError::Statement(error) = &mut failure
        && [sqlstate::PROGRAM_LIMIT_EXCEEDED, sqlstate::OUT_OF_MEMORY].contains(&error.code)
    {
        error.hint =
            Some("COPY is one transaction. Split the data, or use `aerodb import`.".to_owned());
    }
    failure
}

impl ClientConnection<'_> {
    /// Prepares a statement that inserts the rows in `$1` into the columns `names`.
    pub(super) async fn prepare_array_insert(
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
    pub(super) async fn copy_through_memory(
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
