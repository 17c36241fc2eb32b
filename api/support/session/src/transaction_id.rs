//! Obtains the value of `txid_current()` from the leader, for reads that run on this node.

use aerodb_api_core::sql::{TRANSACTION_ID_QUERY, allocate_transaction_id};
use aerodb_proto::interactive_request::Action;
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::unpack_rows;
use aerodb_sql::{SqlError, SqlResult, SqlValue};

use crate::DatabaseSession;
use crate::queries::BoundQuery;

impl DatabaseSession {
    /// Returns the ID of the transaction. If that can still write, it starts on the leader, so that
    /// its later statements get the same ID there.
    pub(crate) async fn fetch_transaction_id(&mut self) -> SqlResult<i64> {
        if self.transaction.leader.is_none() && (self.commits_alone() || !self.may_write_later()) {
            let allocating = allocate_transaction_id(&self.state, &self.caller);
            let allocated = self.interrupt.guard(allocating).await?;
            return allocated.map_err(|problem| self.report_problem(&problem));
        }
        let query = BoundQuery { text: TRANSACTION_ID_QUERY, ..BoundQuery::default() };
        let request = self.build_request(&query);
        let mut results = self.run_request(Action::Run(request)).await?;
        let result = results.results.pop().and_then(|it| it.connection).unwrap_or_default();
        if let [SqlValue::Int(id)] = unpack_rows(&result.rows)?.concat()[..] {
            return Ok(id);
        }
        Err(SqlError::new(sqlstate::INTERNAL_ERROR, "the leader has returned no transaction ID"))
    }
}
