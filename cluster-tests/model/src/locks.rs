//! A separate model of the READ COMMITTED transactions of two connections, which wait for locks
//! while the leader decides ordinary commands.
//!
//! A statement takes a snapshot of the applied state and, in a later step, its lock. It runs again
//! if the lock was held or its key has changed since the snapshot. Sessions and Raft are left to
//! [`DecideModel`](crate::DecideModel).
//!
//! The leader *decides* a write by assigning its revision, and applies it later. An *ordinary
//! command* is a write outside a transaction, and an *epoch* is one leader's period of deciding.
//! Each [`OmittedLockRule`] disables one safeguard, to show that the checker then finds a
//! violation.

use clap::ValueEnum;
use stateright::{Model, Property};

const CONNECTIONS: usize = 2;
const ROWS: usize = 2;
/// The lock keys that follow those of the rows.
const CONSTRAINT_KEY: usize = ROWS;
const PARENT_KEY: usize = ROWS + 1;
const KEYS: usize = ROWS + 2;

const CONSTRAINT_HOLDS: &str = "an exclusion constraint admits one of the overlapping rows";
const GUARD_HOLDS: &str = "a statement sees what earlier holders of its lock have written";
const NO_LOST_UPDATE: &str = "a commit replaces the row version that it read";
const JOBS_ARE_DISTINCT: &str = "committed outbox jobs have distinct IDs";
const LOCKED_ROWS_COMMIT: &str = "a commit conflicts only with a write that ignores locks";
const NO_DEADLOCK: &str = "transactions never wait for each other";
const RESPONSE_IS_TRUE: &str = "an acknowledged transaction is committed, and a failed one is not";

/// A rule to omit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OmittedLockRule {
    /// An exclusion constraint is checked without a lock.
    ConstraintUnlocked,
    /// The journal has only written keys, and lacks the locks that a commit has released.
    ReleaseNotJournaled,
    /// The journal lacks the locks of ordinary commands.
    CommandLockNotJournaled,
    /// A commit trusts its locks, and does not check the versions of its rows.
    CommitUnchecked,
    /// The ID of an outbox job derives from the revision of the statement's snapshot.
    OutboxIdShared,
    /// Ordinary commands do not wait for locks.
    CommandIgnoresLocks,
    /// A wait that closes a cycle is allowed.
    DeadlockUndetected,
    /// A new epoch refuses a resent commit without looking up its sequence number.
    CommitNotLookedUp,
}

impl OmittedLockRule {
    /// The property that is violated without it.
    #[must_use]
    pub const fn property(self) -> &'static str {
        match self {
            Self::ConstraintUnlocked => CONSTRAINT_HOLDS,
            Self::ReleaseNotJournaled | Self::CommandLockNotJournaled => GUARD_HOLDS,
            Self::CommitUnchecked => NO_LOST_UPDATE,
            Self::OutboxIdShared => JOBS_ARE_DISTINCT,
            Self::CommandIgnoresLocks => LOCKED_ROWS_COMMIT,
            Self::DeadlockUndetected => NO_DEADLOCK,
            Self::CommitNotLookedUp => RESPONSE_IS_TRUE,
        }
    }
}

/// The model.
#[derive(Clone, Copy, Debug)]
pub struct LockModel {
    /// The rule that is omitted.
    pub omitted: Option<OmittedLockRule>,
}

/// A step of the model. A number identifies a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockAction {
    /// The connection's next statement takes its snapshot.
    TakeSnapshot(usize),
    /// The statement requests its lock, and stages its write unless it must run again.
    Execute(usize),
    /// The leader validates and decides the commit.
    Commit(usize),
    /// The client rolls back, or its lease or a time limit expires.
    RollBack(usize),
    /// The client gets the response to its commit.
    Respond(usize),
    /// The leader decides an ordinary command.
    DecideCommand,
    /// The leader decides a write that ignores locks, which stands for any gap in locking.
    WriteUnlocked,
    /// The oldest decided revision is committed and applied.
    Apply,
    /// The epoch ends, and loses its locks, its transactions and its uncommitted revisions.
    EndEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ModelStatement {
    /// Adds one to this row.
    Increment(usize),
    /// Inserts a booking, unless there is one. All bookings overlap.
    Book,
    /// Locks a parent without changing it, and inserts a child unless there is one.
    AddChild,
    /// Adds a job to the outbox.
    Enqueue,
}

/// The statements of each connection. The ordinary command is the first connection's first one.
type LockScenario = [&'static [ModelStatement]; CONNECTIONS];

const SCENARIOS: [LockScenario; 4] = {
    use ModelStatement::{AddChild, Book, Enqueue, Increment};
    [
        [&[Increment(0), Increment(1)], &[Increment(1), Increment(0)]],
        [&[Book, Increment(0)], &[Book]],
        [&[AddChild], &[Increment(0), AddChild]],
        [&[Enqueue], &[Enqueue]],
    ]
};

/// The data at one revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct ModelTables {
    /// A row's value is also its version.
    rows: [u8; ROWS],
    bookings: u8,
    children: u8,
    /// A bit for each job ID.
    jobs: u16,
    has_committed: [bool; CONNECTIONS],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct StagedChanges {
    /// The version that each incremented row had.
    previous: [Option<u8>; ROWS],
    bookings: u8,
    children: u8,
    jobs: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum ConnectionStage {
    #[default]
    Idle,
    /// A statement has a snapshot at this revision.
    Running(usize),
    /// A statement waits for this key.
    Waiting(usize),
    /// The transaction has this revision, unless its entry is lost.
    Decided(usize),
    Acknowledged,
    Failed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct ModelConnection {
    stage: ConnectionStage,
    statements_done: usize,
    staged: StagedChanges,
}

/// A state of the model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LockModelState {
    scenario: LockScenario,
    /// The data at each decided revision.
    decided: Vec<ModelTables>,
    /// The last revision that is committed and applied.
    applied: usize,
    connections: [ModelConnection; CONNECTIONS],
    /// The connection that holds the lock on each key.
    holders: [Option<usize>; KEYS],
    /// The revision of each key's last write or release.
    journal: [usize; KEYS],
    /// The number of allocated job IDs.
    job_ids: usize,
    has_decided_command: bool,
    has_written_unlocked: bool,
    has_broken_deadlock: bool,
    is_last_epoch: bool,
    violated: Option<&'static str>,
}

impl LockModelState {
    fn read_latest(&self) -> ModelTables {
        self.decided.last().copied().unwrap_or_default()
    }

    fn find_next_statement(&self, id: usize) -> Option<ModelStatement> {
        self.scenario[id].get(self.connections[id].statements_done).copied()
    }

    /// The connection that holds the key for which connection `id` waits.
    fn find_blocker(&self, id: usize) -> Option<usize> {
        let ConnectionStage::Waiting(key) = self.connections[id].stage else { return None };
        self.holders[key]
    }

    fn release_locks(&mut self, id: usize) {
        for holder in &mut self.holders {
            holder.take_if(|holder| *holder == id);
        }
    }

    fn fail(&mut self, id: usize) {
        self.release_locks(id);
        self.connections[id] =
            ModelConnection { stage: ConnectionStage::Failed, ..ModelConnection::default() };
    }

    fn is_outdated(&self, staged: StagedChanges) -> bool {
        let mut rows = staged.previous.into_iter().zip(self.read_latest().rows);
        rows.any(|(previous, current)| previous.is_some_and(|previous| previous != current))
    }

    /// Applies the next decided revision, and releases its locks. Returns `None` if there is none.
    fn apply(&mut self) -> Option<()> {
        self.applied += 1;
        self.decided.get(self.applied)?;
        for id in 0..CONNECTIONS {
            if self.connections[id].stage == ConnectionStage::Decided(self.applied) {
                self.release_locks(id);
            }
        }
        Some(())
    }

    fn is_response_true(&self, id: usize) -> bool {
        let has_committed = self.decided[self.applied].has_committed[id];
        match self.connections[id].stage {
            ConnectionStage::Acknowledged => has_committed,
            ConnectionStage::Failed => !has_committed,
            _ => true,
        }
    }
}

impl LockModel {
    fn omits(self, rule: OmittedLockRule) -> bool {
        self.omitted == Some(rule)
    }

    /// Records a violation of `property` unless it `holds`. If a rule is omitted, only that rule's
    /// property is checked, because others may break first.
    fn require(self, state: &mut LockModelState, property: &'static str, holds: bool) {
        if !holds && self.omitted.is_none_or(|rule| rule.property() == property) {
            state.violated = Some(property);
        }
    }

    /// Takes a step; `None` if it is not possible in `state`.
    fn step(self, state: &mut LockModelState, action: LockAction) -> Option<()> {
        use ConnectionStage::{Acknowledged, Decided, Idle, Running, Waiting};
        let stages = state.connections.map(|connection| connection.stage);
        match action {
            LockAction::TakeSnapshot(id)
                if matches!(stages[id], Idle | Waiting(_)) && state.find_blocker(id).is_none() =>
            {
                state.find_next_statement(id)?;
                state.connections[id].stage = Running(state.applied);
            }
            LockAction::Execute(id) => self.execute(state, id)?,
            LockAction::Commit(id)
                if stages[id] == Idle && state.find_next_statement(id).is_none() =>
            {
                self.commit(state, id);
            }
            LockAction::RollBack(id) if matches!(stages[id], Idle | Waiting(_)) => state.fail(id),
            LockAction::Respond(id) if matches!(stages[id], Decided(at) if at <= state.applied) => {
                state.connections[id].stage = Acknowledged;
            }
            LockAction::DecideCommand if !state.has_decided_command => {
                self.decide_command(state)?;
            }
            LockAction::WriteUnlocked if !state.has_written_unlocked => {
                state.has_written_unlocked = true;
                self.decide_inline(state, ModelStatement::Increment(0));
            }
            LockAction::Apply => state.apply()?,
            LockAction::EndEpoch if !state.is_last_epoch => self.end_epoch(state),
            _ => return None,
        }
        Some(())
    }

    fn find_key(self, statement: ModelStatement) -> Option<usize> {
        match statement {
            ModelStatement::Increment(row) => Some(row),
            ModelStatement::Book if self.omits(OmittedLockRule::ConstraintUnlocked) => None,
            ModelStatement::Book => Some(CONSTRAINT_KEY),
            ModelStatement::AddChild => Some(PARENT_KEY),
            ModelStatement::Enqueue => None,
        }
    }

    /// Requests the lock of a running statement, and stages its write. The statement counts as done
    /// only if it neither has to wait nor has an outdated snapshot.
    fn execute(self, state: &mut LockModelState, id: usize) -> Option<()> {
        let ConnectionStage::Running(snapshot) = state.connections[id].stage else { return None };
        let statement = state.find_next_statement(id)?;
        state.connections[id].stage = ConnectionStage::Idle;
        if let Some(key) = self.find_key(statement) {
            let holder = *state.holders[key].get_or_insert(id);
            if holder != id {
                state.connections[id].stage = ConnectionStage::Waiting(key);
                let is_cycle = state.find_blocker(holder) == Some(id);
                if is_cycle && !self.omits(OmittedLockRule::DeadlockUndetected) {
                    state.has_broken_deadlock = true;
                    state.fail(id);
                }
                return Some(());
            }
            if state.journal[key] > snapshot {
                // The statement keeps its lock, and runs again on a newer snapshot.
                return Some(());
            }
        }
        let mut staged = state.connections[id].staged;
        self.stage(state, statement, snapshot, &mut staged);
        state.connections[id].staged = staged;
        state.connections[id].statements_done += 1;
        Some(())
    }

    /// Adds to `staged` what `statement` writes when it reads the revision `snapshot`.
    fn stage(
        self,
        state: &mut LockModelState,
        statement: ModelStatement,
        snapshot: usize,
        staged: &mut StagedChanges,
    ) {
        let tables = state.decided[snapshot];
        match statement {
            ModelStatement::Increment(row) => staged.previous[row] = Some(tables.rows[row]),
            ModelStatement::Book => staged.bookings = u8::from(tables.bookings == 0),
            ModelStatement::AddChild => staged.children = u8::from(tables.children == 0),
            ModelStatement::Enqueue if self.omits(OmittedLockRule::OutboxIdShared) => {
                staged.jobs = 1 << snapshot;
            }
            ModelStatement::Enqueue => {
                staged.jobs = 1 << state.job_ids;
                state.job_ids += 1;
            }
        }
    }

    fn commit(self, state: &mut LockModelState, id: usize) {
        let staged = std::mem::take(&mut state.connections[id].staged);
        if state.is_outdated(staged) && !self.omits(OmittedLockRule::CommitUnchecked) {
            let has_cause = state.has_written_unlocked;
            self.require(state, LOCKED_ROWS_COMMIT, has_cause);
            state.fail(id);
            return;
        }
        let revision = self.append_revision(state, staged);
        state.decided[revision].has_committed[id] = true;
        state.connections[id].stage = ConnectionStage::Decided(revision);
        for (journaled, holder) in state.journal.iter_mut().zip(state.holders) {
            if holder == Some(id) && !self.omits(OmittedLockRule::ReleaseNotJournaled) {
                *journaled = revision;
            }
        }
    }

    fn decide_command(self, state: &mut LockModelState) -> Option<()> {
        let statement = state.scenario[0][0];
        let key = self.find_key(statement);
        let is_held = key.is_some_and(|key| state.holders[key].is_some());
        if is_held && !self.omits(OmittedLockRule::CommandIgnoresLocks) {
            return None;
        }
        state.has_decided_command = true;
        let revision = self.decide_inline(state, statement);
        if let Some(key) = key
            && !self.omits(OmittedLockRule::CommandLockNotJournaled)
        {
            state.journal[key] = revision;
        }
        Some(())
    }

    /// Runs `statement` on the latest decided state, and returns its revision.
    fn decide_inline(self, state: &mut LockModelState, statement: ModelStatement) -> usize {
        let latest = state.decided.len() - 1;
        let mut staged = StagedChanges::default();
        self.stage(state, statement, latest, &mut staged);
        self.append_revision(state, staged)
    }

    fn append_revision(self, state: &mut LockModelState, staged: StagedChanges) -> usize {
        let revision = state.decided.len();
        let mut tables = state.read_latest();
        let is_current = !state.is_outdated(staged);
        self.require(state, NO_LOST_UPDATE, is_current);
        self.require(state, JOBS_ARE_DISTINCT, tables.jobs & staged.jobs == 0);
        for (row, previous) in staged.previous.into_iter().enumerate() {
            if let Some(previous) = previous {
                tables.rows[row] = previous + 1;
                state.journal[row] = revision;
            }
        }
        tables.bookings += staged.bookings;
        tables.children += staged.children;
        tables.jobs |= staged.jobs;
        self.require(state, CONSTRAINT_HOLDS, tables.bookings <= 1);
        self.require(state, GUARD_HOLDS, tables.children <= 1);
        state.decided.push(tables);
        revision
    }

    fn end_epoch(self, state: &mut LockModelState) {
        state.is_last_epoch = true;
        state.decided.truncate(state.applied + 1);
        state.journal = [0; KEYS];
        state.holders = [None; KEYS];
        for id in 0..CONNECTIONS {
            let connection = state.connections[id];
            match connection.stage {
                ConnectionStage::Acknowledged | ConnectionStage::Failed => {}
                // The next epoch finds the outcome under the commit's sequence number.
                ConnectionStage::Decided(revision)
                    if revision <= state.applied
                        && !self.omits(OmittedLockRule::CommitNotLookedUp) => {}
                // The client has seen nothing, so its first statement is sent to the next epoch.
                _ if connection.statements_done == 0 => {
                    state.connections[id] = ModelConnection::default();
                }
                _ => state.fail(id),
            }
        }
    }
}

impl Model for LockModel {
    type State = LockModelState;
    type Action = LockAction;

    fn init_states(&self) -> Vec<LockModelState> {
        let begin = |scenario| LockModelState {
            scenario,
            decided: vec![ModelTables::default()],
            ..LockModelState::default()
        };
        SCENARIOS.map(begin).to_vec()
    }

    fn actions(&self, state: &LockModelState, actions: &mut Vec<LockAction>) {
        if state.violated.is_some() {
            return;
        }
        for id in 0..CONNECTIONS {
            actions.extend([
                LockAction::TakeSnapshot(id),
                LockAction::Execute(id),
                LockAction::Commit(id),
                LockAction::RollBack(id),
                LockAction::Respond(id),
            ]);
        }
        actions.extend([
            LockAction::DecideCommand,
            LockAction::WriteUnlocked,
            LockAction::Apply,
            LockAction::EndEpoch,
        ]);
    }

    fn next_state(&self, last: &LockModelState, action: LockAction) -> Option<LockModelState> {
        let mut state = last.clone();
        self.step(&mut state, action)?;
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let always = Property::<Self>::always;
        let sometimes = Property::<Self>::sometimes;
        vec![
            always(CONSTRAINT_HOLDS, |_, state| state.violated != Some(CONSTRAINT_HOLDS)),
            always(GUARD_HOLDS, |_, state| state.violated != Some(GUARD_HOLDS)),
            always(NO_LOST_UPDATE, |_, state| state.violated != Some(NO_LOST_UPDATE)),
            always(JOBS_ARE_DISTINCT, |_, state| state.violated != Some(JOBS_ARE_DISTINCT)),
            always(LOCKED_ROWS_COMMIT, |_, state| state.violated != Some(LOCKED_ROWS_COMMIT)),
            always(NO_DEADLOCK, |_, state| {
                (0..CONNECTIONS).any(|id| state.find_blocker(id).is_none())
            }),
            always(RESPONSE_IS_TRUE, |_, state| {
                (0..CONNECTIONS).all(|id| state.is_response_true(id))
            }),
            sometimes("a statement waits", |_, state| state.find_blocker(0).is_some()),
            sometimes("all writers of one row commit", |_, state| {
                // Both transactions increment both rows. Two other writes increment the first.
                state.decided[state.applied].rows == [4, 2]
            }),
            sometimes("the survivor of a deadlock commits", |_, state| {
                state.has_broken_deadlock
                    && state.connections[0].stage == ConnectionStage::Acknowledged
            }),
        ]
    }
}
