//! Reads a result in several requests from a transaction on the leader, as a database connection
//! does. [`crate::check::results`] checks the rows.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::sql::interpreter::SqlValue;
use aerodb_engine::sql::interpreter::value::wire::unpack_rows;
use aerodb_proto as proto;
use aerodb_raft::{LeaderConnection, TransactionError};
use parking_lot::Mutex;
use proto::interactive_request::Action;
use tokio::time::sleep;

use crate::check::results::{ObservedResult, ObservedResultEnd, ResultDelivery};
use crate::connection::SimTransaction;

/// The padding gives each row a part of its own, because it counts as over 1 MiB. An array of
/// booleans needs a fraction of that on the simulated network.
const PADDED_QUERY: &str =
    "select id, n, array_fill(true, array[70000]) from counters order by id for update";
const PORTAL_QUERY: &str = "select id, n from counters order by id for update";
const PORTAL_ID: u64 = 1;

/// A query that locks and returns all counters of the `locks` workload. It restarts whenever it has
/// to wait for one of them.
#[derive(Clone, Debug)]
pub struct SimQuery {
    /// The client's delay between two requests.
    pub pause: Duration,
    /// What the client has received. It is shared, so that it outlasts a crash of the node.
    pub result: Arc<Mutex<ObservedResult>>,
}

fn find_result(outcome: &proto::Outcome) -> Option<&proto::SqlConnectionResult> {
    let Some(proto::outcome::Result::Sql(sql)) = &outcome.result else { return None };
    sql.results.last()?.connection.as_deref()
}

/// Runs one request of `transaction`. The one for a part has no statement.
async fn send_call(
    connection: &mut LeaderConnection,
    transaction: &SimTransaction,
    sql: Option<&str>,
    call: proto::SqlConnectionCall,
) -> Result<proto::Outcome, TransactionError> {
    let run = proto::RunSql {
        statements: sql.into_iter().map(str::to_owned).collect(),
        connection: Some(Box::new(call)),
        ..Default::default()
    };
    let request = proto::InteractiveRequest {
        caller: transaction.caller.clone(),
        action: Some(Action::Run(run)),
        ..Default::default()
    };
    connection.run_request(request, transaction.isolation, &transaction.control).await
}

impl SimQuery {
    /// Reads all rows. Returns the outcome of the last request, or the first refusal.
    pub(crate) async fn run(
        &self,
        connection: &mut LeaderConnection,
        transaction: &SimTransaction,
    ) -> Result<proto::Outcome, TransactionError> {
        let delivery = self.result.lock().delivery;
        let outcome = match delivery {
            ResultDelivery::Parts => self.read_parts(connection, transaction).await,
            ResultDelivery::Portal => self.read_portal(connection, transaction).await,
        };
        self.result.lock().end = match &outcome {
            Ok(last) if find_result(last).is_some() => ObservedResultEnd::Complete,
            Err(TransactionError::Lost) => ObservedResultEnd::Lost,
            Ok(_) | Err(_) => ObservedResultEnd::Unfinished,
        };
        outcome
    }

    /// The response to the query has the last rows, and lists the parts that precede them.
    async fn read_parts(
        &self,
        connection: &mut LeaderConnection,
        transaction: &SimTransaction,
    ) -> Result<proto::Outcome, TransactionError> {
        let call = proto::SqlConnectionCall { accepts_result_parts: true, ..Default::default() };
        let outcome = send_call(connection, transaction, Some(PADDED_QUERY), call).await?;
        let Some(last) = find_result(&outcome) else { return Ok(outcome) };
        for part in &last.leading_parts {
            sleep(self.pause).await;
            let call = proto::SqlConnectionCall { result_part: Some(*part), ..Default::default() };
            let fetched = send_call(connection, transaction, None, call).await?;
            let Some(result) = find_result(&fetched) else { return Ok(fetched) };
            self.receive_rows(result);
        }
        self.receive_rows(last);
        Ok(outcome)
    }

    async fn read_portal(
        &self,
        connection: &mut LeaderConnection,
        transaction: &SimTransaction,
    ) -> Result<proto::Outcome, TransactionError> {
        let mut number = 0;
        loop {
            let open_ids = vec![PORTAL_ID];
            let fetch =
                Some(proto::SqlPortalFetch { id: PORTAL_ID, number, row_count: 1, open_ids });
            let call = proto::SqlConnectionCall {
                accepts_result_parts: true,
                fetch,
                ..Default::default()
            };
            let outcome = send_call(connection, transaction, Some(PORTAL_QUERY), call).await?;
            let Some(result) = find_result(&outcome) else { return Ok(outcome) };
            self.receive_rows(result);
            if !result.is_suspended {
                return Ok(outcome);
            }
            number += 1;
            sleep(self.pause).await;
        }
    }

    fn receive_rows(&self, response: &proto::SqlConnectionResult) {
        let mut result = self.result.lock();
        result.response_count += 1;
        for row in unpack_rows(&response.rows).expect("the leader has packed these rows") {
            let [SqlValue::Text(id), SqlValue::Int(value), ..] = &row[..] else {
                panic!("a row of the result is not a counter");
            };
            result.rows.push((id.to_string(), value.cast_unsigned()));
        }
    }
}
