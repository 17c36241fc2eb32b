//! Reserves the working memory of a query from the node's budget as the query grows.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use aerodb_api_http::budget::Reservation;
use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::sql::interpreter::{set_memory_contended, with_memory_pool};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::ApiState;
use super::query_threads::wait_without_slot;
use crate::caller::Caller;

/// One query's memory reservation, and the conditions that cancel a wait for more memory.
#[derive(Clone)]
pub(super) struct QueryMemory {
    pub(super) reservation: Arc<Reservation>,
    pub(super) deadline: Instant,
    pub(super) abandoned: CancellationToken,
    /// Provides timers to the query's thread.
    pub(super) runtime: Handle,
}

impl QueryMemory {
    /// Runs `query` on this thread, which blocks while memory is short. If the query did not get
    /// its memory, that error replaces its result.
    pub(super) fn run<T>(self, query: impl FnOnce() -> T) -> Result<T, Problem> {
        let refusal = Rc::new(Cell::new(None));
        let recorded = refusal.clone();
        let reserve = move |bytes| {
            let grown = wait_without_slot(|| self.runtime.block_on(self.grow(bytes)));
            set_memory_contended(self.reservation.is_contended());
            grown.map_err(|problem| recorded.set(Some(problem))).is_ok()
        };
        let result = with_memory_pool(reserve, query);
        refusal.take().map_or(Ok(result), Err)
    }

    async fn grow(&self, bytes: usize) -> Result<(), Problem> {
        let growth = tokio::time::timeout_at(self.deadline.into(), self.reservation.grow(bytes));
        let Some(Ok(grown)) = self.abandoned.run_until_cancelled(growth).await else {
            let detail = "the query timed out while it waited for memory: retry later";
            return Err(Problem::new(Code::Overloaded, detail));
        };
        grown
    }
}

impl ApiState {
    /// Reserves `bytes` of the budget for queries, for work that does not run on a query thread.
    ///
    /// # Errors
    /// `overloaded` if the budget stays full.
    pub async fn reserve_query_memory(
        &self,
        caller: &Caller,
        bytes: usize,
    ) -> Result<Reservation, Problem> {
        let reservation = self.front().budgets().queries.open(caller.budget_caller());
        reservation.grow(bytes).await?;
        Ok(reservation)
    }
}
