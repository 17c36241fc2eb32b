//! Keeps expensive commands from blocking the decide task, on which all writes are serialized.
//!
//! A command is first tried on that task with a *grant*, which is a work limit. Callers that are
//! subject to row-level security get only a fraction of the full limit. A command that exceeds its
//! grant or the limits of an ordinary write is discarded and *deferred*: it is retried on a worker
//! thread, as a [detached run](super::detached). One that is expected to exceed such a fraction is
//! deferred without an attempt.
//!
//! The proposer in `raft` chooses the grants. It tracks each caller's time under an *account* name
//! (also called the holder), and throttles callers that exceed their share.

use aerodb_proto::bulk_write::Action;
use aerodb_proto::command::Op;
use aerodb_proto::{Command, Refusal};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{RowOperation, SqlState};

use super::admission::caller;
use super::base::detachable::{can_detach, may_write_large};
use super::base::error::{DecideError, refuse_with_sqlstate};
use super::base::{CommandNumber, CommandVerdict, OperationDecision, refusal};
use super::conflicts::journal::WriteHold;
use super::decider::Decider;
use super::detached::DetachedRun;
use super::locks::LockWait;
use super::sql;
use super::transactions::PreparedCommit;
use crate::catalog::Catalog;
use crate::catalog::credential::Principal;
use crate::catalog::sql::SQL_ERROR;
use crate::storage::error::Error;

/// The work limit is divided by these for [`WorkGrant::Minimal`], [`WorkGrant::Small`] and
/// [`WorkGrant::Large`].
const MINIMAL_FRACTION: u64 = 1_000;
const SMALL_FRACTION: u64 = 100;
const LARGE_FRACTION: u64 = 20;

/// What the decide task may spend on a command. The first three grants limit only callers to whom
/// policies apply.
pub enum WorkGrant {
    /// About 1 ms.
    Minimal,
    /// About 10 ms.
    Small,
    /// About 50 ms.
    Large,
    /// The full work limit. A command that exceeds it is refused instead of deferred.
    Whole,
    /// The command has run on the worker, and only has to be validated.
    Detached(DetachedRun),
    /// The command commits its run, after [`CommandDeferral::WritingBatches`].
    AfterBatches,
    /// The command commits this interactive transaction. It is never deferred.
    Commit(PreparedCommit),
    /// Nothing: the command is refused with `rate_limited`, unless it was decided before.
    Denied(DenialReason),
}

/// Why a command is refused with `rate_limited`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialReason {
    /// Its caller has used its share, or too many commands are waiting.
    Busy {
        /// When a retry can succeed.
        retry_after_ms: u64,
    },
    /// Its detached runs repeatedly conflicted with other writes.
    Conflicts,
    /// Its run exceeded the time limit.
    TooSlow,
    /// It has waited too long for a lock of a connection.
    LockTimeout,
}

impl DenialReason {
    /// The shortest time after which a caller should retry.
    pub const RETRY_AFTER_MS_MIN: u64 = 1_000;

    pub(super) fn to_refusal(self) -> Refusal {
        let (detail, retry_after_ms) = match self {
            Self::Busy { retry_after_ms } => (
                "the leader has no time left for this caller's expensive writes: retry later, or \
                 send fewer of them at once",
                retry_after_ms,
            ),
            Self::Conflicts => (
                "other writes kept changing the rows that this large transaction uses, and nothing \
                 was changed: retry later, or write in batches with `aerodb update` or `aerodb \
                 delete`",
                0,
            ),
            Self::LockTimeout => (
                "a PostgreSQL connection holds a lock that this write needs, and nothing was \
                 changed: retry later, or end its transaction",
                0,
            ),
            Self::TooSlow => (
                "the transaction took too long, and nothing was changed: add an index, or write in \
                 batches with `aerodb update` or `aerodb delete`",
                0,
            ),
        };
        let retry_after_ms = retry_after_ms.max(Self::RETRY_AFTER_MS_MIN);
        let mut refused = Refusal { retry_after_ms, ..refusal("rate_limited", detail) };
        if self == Self::LockTimeout {
            refused.sql = refuse_with_sqlstate(sqlstate::LOCK_NOT_AVAILABLE, detail).sql;
        }
        refused
    }
}

/// The class of a caller, by which the leader schedules its expensive commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerKind {
    /// A caller without credentials. All of them have one account.
    Anonymous,
    /// A user to whom policies apply.
    User,
    /// A key, an operator, a scheduled job or a service.
    Trusted,
}

/// Why a command that has had no effect must be decided again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandDeferral {
    /// It needs a detached run, which is charged to this account.
    Expensive(String, CallerKind),
    /// Its detached run is valid, and has queued hidden batches. Keep the journal, and grant
    /// [`WorkGrant::AfterBatches`] once [`super::LockTable::has_run_batches`] is false.
    WritingBatches {
        /// The size of the run's changes.
        effect_bytes: usize,
    },
    /// It must wait, because it would conflict with the detached run in progress.
    Held,
    /// Its detached run conflicted with other writes. The hold describes the writes that must wait
    /// for a retry to succeed.
    Conflict(WriteHold),
    /// Its detached run has read the `xmin` of its own rows, and another write took that revision.
    Reserved {
        /// The revision that is reserved for its later runs.
        xmin: u64,
        /// As in [`Self::Conflict`], or [`WriteHold::Nothing`] if the run had no conflict.
        hold: WriteHold,
    },
    /// It needs a lock that a connection holds. Pass the wait to [`Decider::resume_wait`].
    Locked(LockWait),
}

/// The result of [`Decider::decide_within`].
pub struct SharedVerdict {
    /// The verdict, unless the command is deferred.
    pub verdict: Result<CommandVerdict, CommandDeferral>,
    /// The account to charge; see [`Decider::find_caller_account`].
    pub holder: Option<String>,
}

impl WorkGrant {
    /// The work limit for a caller to whom policies apply.
    pub(super) fn count_units(&self, steps_max: u64) -> u64 {
        match self {
            Self::Minimal => steps_max / MINIMAL_FRACTION,
            Self::Small => steps_max / SMALL_FRACTION,
            Self::Large => steps_max / LARGE_FRACTION,
            Self::Whole
            | Self::Detached(_)
            | Self::AfterBatches
            | Self::Commit(_)
            | Self::Denied(_) => steps_max,
        }
    }
}

/// The work units that `command` is expected to take, or 0 if only an attempt can tell. There is an
/// estimate for a write by filter that fires triggers, because its search has counted the rows.
pub(super) fn estimate_units(catalog: &Catalog, command: &Command) -> u64 {
    let Some(Op::Bulk(bulk)) = &command.op else { return 0 };
    let operation = match bulk.action {
        Some(Action::Delete(_)) => RowOperation::Delete,
        Some(Action::Patch(_)) | None => RowOperation::Update,
    };
    let schema = catalog.sql();
    let is_table = schema.table(bulk.collection_id).is_some();
    if is_table && schema.has_triggers(bulk.collection_id, operation) {
        bulk.candidates.len() as u64 * sql::TRIGGER_ROW_WORK_UNITS
    } else {
        0
    }
}

/// Whether a failed command could succeed on the worker, whose limits are higher.
pub(super) fn exceeds_ordinary_limits(
    decided: &Result<OperationDecision, DecideError>,
    principal: Option<&Principal>,
) -> bool {
    let Err(DecideError::Refused(refused)) = decided else { return false };
    match (refused.code.as_str(), &refused.sql) {
        ("too_large", _) => may_write_large(principal),
        // The caller has used its share of the SQL work units on the decide task.
        ("rate_limited", _) => true,
        // `program_limit_exceeded` and `out_of_memory`.
        (SQL_ERROR, Some(failure)) => [sqlstate::PROGRAM_LIMIT_EXCEEDED, sqlstate::OUT_OF_MEMORY]
            .contains(&SqlState::decode(&failure.sqlstate)),
        _ => false,
    }
}

/// The account of a command: the name under which its caller's use of the leader's time is tracked.
fn name_account(command: &Command, principal: Option<&Principal>) -> String {
    let is_request = matches!(command.op, Some(Op::RunSql(_)));
    sql::rate_limit_key(principal, command.caller.as_ref(), is_request).to_owned()
}

/// The deferral of a command that needs a detached run.
pub(super) fn defer_as_expensive(
    command: &Command,
    principal: Option<&Principal>,
) -> CommandDeferral {
    CommandDeferral::Expensive(name_account(command, principal), classify_caller(principal))
}

/// The account to charge for time on the decide task. Only deferrable commands of callers to whom
/// policies apply are charged.
pub(super) fn find_charged_account(
    command: &Command,
    principal: Option<&Principal>,
) -> Option<String> {
    let is_bound = principal.is_some_and(Principal::is_bound_by_policies);
    (is_bound && can_detach(command)).then(|| name_account(command, principal))
}

fn classify_caller(principal: Option<&Principal>) -> CallerKind {
    match principal {
        Some(Principal::Anonymous) => CallerKind::Anonymous,
        Some(principal) if principal.is_bound_by_policies() => CallerKind::User,
        _ => CallerKind::Trusted,
    }
}

impl Decider {
    /// The `seq` after which the state has the effects of all commands decided so far.
    pub fn decided_seq(&self) -> u64 {
        self.seq + u64::from(!self.building.effects.is_empty())
    }

    /// The account that is charged for the time that `command` takes on the decide task, or `None`
    /// if policies do not apply to its caller.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_caller_account(
        &self,
        command: &Command,
        now_ms: u64,
    ) -> Result<Option<String>, Error> {
        let principal = caller::check(&self.overlay, command, now_ms)?.ok().flatten();
        Ok(find_charged_account(command, principal.as_ref()))
    }

    /// Like [`Decider::decide`], but defers a command that exceeds `grant` or is held.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn decide_within(
        &mut self,
        number: Option<CommandNumber>,
        command: &Command,
        now_ms: u64,
        grant: WorkGrant,
    ) -> Result<SharedVerdict, Error> {
        let mut holder = None;
        self.begin_locking(command);
        let verdict = self.try_decide((number, command), now_ms, grant, &mut holder)?;
        self.end_locking(command, verdict.as_ref().ok());
        Ok(SharedVerdict { verdict, holder })
    }
}
