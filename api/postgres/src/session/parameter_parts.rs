//! Splits parameters that are too large for one request into parts, and sends them to the leader
//! ahead of their statement.

use std::ops::Range;

use aerodb_api_http::panics;
use aerodb_proto::SqlConnectionCall;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{ParameterSpool, SqlError, SqlResult};
use bytes::Bytes;

use super::DatabaseSession;

/// The maximum size of the parameters in one request.
const PART_BYTES_MAX: usize = 2 << 20;

impl DatabaseSession {
    /// Sends all parts of the parameters except the last, which it leaves in `call`.
    pub(super) async fn send_leading_parts(
        &mut self,
        call: &mut SqlConnectionCall,
        copy: Option<&ParameterSpool>,
    ) -> SqlResult<()> {
        let Some(spool) = copy else {
            while call.parameters.len() > PART_BYTES_MAX {
                self.send_part(call.parameters.split_to(PART_BYTES_MAX)).await?;
            }
            return Ok(());
        };
        let mut start = 0;
        while spool.len() - start > PART_BYTES_MAX as u64 {
            let end = start + PART_BYTES_MAX as u64;
            let part = self.read_part(spool, start..end).await?;
            self.send_part(part).await?;
            start = end;
        }
        call.parameters = self.read_part(spool, start..spool.len()).await?;
        call.has_row_batches = true;
        Ok(())
    }

    async fn read_part(&self, spool: &ParameterSpool, range: Range<u64>) -> SqlResult<Bytes> {
        let spool = spool.clone();
        match self.interrupt.guard(panics::spawn_blocking(move || spool.read(range))).await? {
            Ok(part) => part.map(Bytes::from),
            Err(error) => Err(SqlError::new(sqlstate::INTERNAL_ERROR, error.to_string())),
        }
    }

    async fn send_part(&mut self, parameters: Bytes) -> SqlResult<()> {
        let part = SqlConnectionCall { parameters, is_partial: true, ..Default::default() };
        Box::pin(self.run_transfer(part)).await.map(drop)
    }
}
