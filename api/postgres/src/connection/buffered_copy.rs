//! `COPY FROM` below feature level 11, where the leader expects all rows in one array parameter.
//! A read-only login also takes this path until its write is refused, and so uses no disk space.

use aerodb_sql::SqlValue;
use aerodb_sql::base::sqlstate;

use super::ClientConnection;
use super::copy::CopiedRows;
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
    /// Receives all rows into memory, runs `insert`, and returns the number of rows inserted.
    pub(super) async fn copy_through_memory(
        &mut self,
        mut insert: ClientStatement,
        mut copied: CopiedRows,
        is_last: bool,
    ) -> ConnectionResult<u64> {
        let mut memory = self.storage.memory.open_lease();
        let mut rows = Vec::new();
        while self.receive_row(&mut copied).await.map_err(recommend_import)? {
            let row = copied.decode_row().map_err(|error| recommend_import(error.into()))?;
            memory.grow(SqlValue::count_bytes(std::slice::from_ref(&row)))?;
            rows.push(row);
        }
        insert.copy = Some(CopyInput::Parameter);
        self.run_copy_insert(&insert, vec![SqlValue::array(rows)], is_last)
            .await
            .map_err(recommend_import)
    }
}
