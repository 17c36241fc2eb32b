//! The interface between sessions and the service that plans their DDL (`api/sql`).
//!
//! A *definition* is a DDL statement. It is *staged* while only its own transaction can see it. An
//! *online* statement runs outside a transaction, so that it blocks no writers.

use std::sync::Arc;

use aerodb_api_http::error::Problem;
use aerodb_ddl::MigrationBucket;
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::ConnectionSettings;
use aerodb_proto::{SqlNotice, SqlTransaction, SystemWrite};
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;

/// What a statement outside a transaction may do if it has to rewrite rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RewriteMode {
    /// It fails, and changes nothing.
    Atomic,
    /// It runs as a migration, whose intermediate states are visible.
    Batched,
}

/// A statement that runs outside a transaction, with the settings of its connection.
pub struct OnlineStatement {
    /// Its SQL.
    pub text: String,
    /// The schemas in which unqualified names are looked up.
    pub search_path: Vec<String>,
    /// The parameters of its connection.
    pub settings: ConnectionSettings,
    /// What it may do if it has to rewrite rows.
    pub mode: RewriteMode,
}

/// Plans the DDL of sessions. The service behind `/admin/sql` implements it.
pub trait DefinitionService: Send + Sync {
    /// Returns the empty list of staged definitions for a transaction that starts from `view`.
    fn begin(
        &self,
        state: &ApiState,
        caller: &Caller,
        view: Arc<StateView>,
    ) -> Arc<dyn StagedDefinitions>;

    /// Runs a statement online, so that it blocks no writers, or runs `VACUUM FULL`. `cancel`
    /// stops the build of an index, which is then dropped.
    fn run_without_transaction<'a>(
        &self,
        state: &'a ApiState,
        caller: &'a Caller,
        statement: OnlineStatement,
        cancel: CancellationToken,
    ) -> BoxFuture<'a, Result<Vec<SqlNotice>, Problem>>;
}

/// The definitions that a transaction has staged so far. It is immutable, so a savepoint can keep a
/// reference to it and restore that on rollback.
pub trait StagedDefinitions: Send + Sync {
    /// The catalog after these definitions, without the transaction's rows.
    fn view(&self) -> Arc<StateView>;

    /// Plans the next statements together, with `path` as the search path. If the transaction
    /// `has_written`, the planner must assume that any table has rows.
    fn plan(
        &self,
        statements: Vec<String>,
        path: Vec<String>,
        settings: ConnectionSettings,
        has_written: bool,
    ) -> BoxFuture<'_, Result<PlannedDefinition, Problem>>;

    /// Turns the leader's refusal of an operation into an error of its statement. `part` is its
    /// position in the latest plan.
    fn explain_refusal(&self, problem: Problem, part: usize) -> Problem;

    /// Whether the leader has anything to commit.
    fn has_changes(&self) -> bool;

    /// The changes of buckets, which only a migration file can have. They commit with its record.
    fn list_bucket_changes(&self) -> Vec<MigrationBucket>;

    /// The audit entry that commits with the transaction.
    fn build_audit_entry(&self) -> Result<SystemWrite, Problem>;

    /// Waits for the index builds that the commit at `revision` has started. Returns warnings.
    fn wait_for_builds(&self, revision: u64) -> BoxFuture<'_, Vec<SqlNotice>>;
}

/// The plan of consecutive statements.
pub struct PlannedDefinition {
    /// The work for the leader, in parts that each fit into one message.
    pub operations: Vec<SqlTransaction>,
    /// The planner's messages.
    pub notices: Vec<SqlNotice>,
    /// Whether it should run online if it is outside a transaction.
    pub prefers_online: bool,
    /// The transaction's staged definitions after the leader has run `operations`.
    pub staged: Arc<dyn StagedDefinitions>,
}
