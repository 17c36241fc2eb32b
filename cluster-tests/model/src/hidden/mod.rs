//! A separate model of a transaction that spills rows to the log before it commits ("Hidden writes"
//! in docs/design/replication.md).
//!
//! Each spill is a *hidden batch* with its own revision. Before the first one, the transaction
//! *marks* the table, and everyone else then reads it at the revision before the mark. The commit
//! turns the mark into a *range* of revisions, and a read inside that range is *settled*:
//! redirected to the revision before the mark. The *owner* is the spilling transaction, and the
//! *rival* is another transaction that holds a row lock.
//!
//! The table has two rows, and every write increments one. Each state is compared with a reference
//! table that changes only at commits. Replication is covered by
//! [`DecideModel`](crate::DecideModel), so here a batch is applied at once.

mod batches;
mod properties;
mod rules;

pub use rules::OmittedHiddenRule;
use stateright::{Model, Property};

/// The value of each row, which is also its version.
type RowValues = [u8; 2];
/// The rows that the transaction has in memory.
type RowOverlay = [Option<OverlayRow>; 2];

/// The row that another command can write.
const SHARED_ROW: usize = 0;
/// The row that a foreign key in another table can reference. Any write counts as changing its key.
const PARENT_ROW: usize = 1;
/// Enough to spill a row twice, and keep a third write in memory.
const WRITES_MAX: u8 = 3;

/// The model of hidden writes, optionally with one safety rule omitted.
#[derive(Clone, Copy, Debug)]
pub struct HiddenModel {
    /// The rule to omit, to show that a property is violated without it.
    pub omitted: Option<OmittedHiddenRule>,
}

/// A step of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HiddenAction {
    /// The transaction increments this row in memory.
    Write(usize),
    /// It requests the table lock.
    LockTable,
    /// It gets the lock, and marks the table.
    Mark,
    /// It moves this row to the log.
    Spill(usize),
    /// A batch of its `TRUNCATE` deletes this stored row, which counts as a new version.
    Clear(usize),
    /// It sets its savepoint.
    Save,
    /// It rolls back to the savepoint, and releases it.
    RollBackToSavepoint,
    /// It commits, with the rows that are still in memory.
    Commit,
    /// It rolls back.
    RollBack,
    /// The leader reverts one batch of a transaction that has rolled back.
    Revert,
    /// A new leader starts from the stored state, as after a failover or the restore of a backup.
    Recover,
    /// A command that ignores locks increments the shared row.
    WriteElsewhere,
    /// Another table gets a row that references the parent row.
    InsertChild,
    /// A rival, which has had a row lock in the table from the start, waits for the transaction.
    RivalWaits,
    /// The rival ends, and releases its row lock.
    RivalEnds,
    /// The watermark (the oldest retained revision) advances as far as it can.
    Compact,
    /// The record of the committed range is deleted.
    ForgetRange,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum OwnerStage {
    #[default]
    Running,
    Locking,
    Reverting,
    Ended,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum RivalStage {
    #[default]
    Running,
    Waiting,
    Ended,
}

/// A row that the transaction has changed in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct OverlayRow {
    /// The stored version that the change is based on.
    replaced: u8,
    value: u8,
}

/// The undo record of one hidden batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct BatchUndo {
    revision: usize,
    row: usize,
    replaced: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ModelSavepoint {
    batches: usize,
    overlay: RowOverlay,
    increments: RowValues,
}

/// The revisions of a committed transaction, from the one before its mark to its commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ModelRange {
    before: usize,
    commit: usize,
}

/// The transaction's memory on the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct OwnerMemory {
    writes: u8,
    overlay: RowOverlay,
    savepoint: Option<ModelSavepoint>,
    /// What a correct commit would add to each row.
    increments: RowValues,
}

/// A state of the model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct HiddenModelState {
    /// The stored rows at each revision, including hidden writes.
    stored: Vec<RowValues>,
    /// What readers must see at each revision.
    expected: Vec<RowValues>,
    /// The latest rows according to the index.
    index: RowValues,
    /// The latest rows according to a cache that all readers share.
    cache: RowValues,
    /// The revision before the open mark.
    mark: Option<usize>,
    undo: Vec<BatchUndo>,
    /// The revision of a batch that has written no change event.
    batch_without_event: Option<usize>,
    range: Option<ModelRange>,
    /// The oldest revision that is retained.
    watermark: usize,
    /// The revision at which the table's latest write counts for conflict detection. A transaction
    /// with an older snapshot conflicts with it.
    conflict_revision: usize,
    /// The revision of the latest catalog change, which fails every serializable transaction that
    /// has an older snapshot.
    catalog_revision: usize,
    stage: OwnerStage,
    owner: OwnerMemory,
    rival: RivalStage,
    has_other_write: bool,
    has_child: bool,
}

impl HiddenModelState {
    fn revision(&self) -> usize {
        self.stored.len() - 1
    }

    fn stored_rows(&self) -> RowValues {
        self.stored[self.revision()]
    }

    fn expected_rows(&self) -> RowValues {
        self.expected[self.revision()]
    }
}

impl HiddenModel {
    fn omits(self, rule: OmittedHiddenRule) -> bool {
        self.omitted == Some(rule)
    }

    /// Returns the revision that a read at `revision` actually sees. Inside an open mark or a
    /// committed range, that is the revision before the mark.
    fn settle(self, state: &HiddenModelState, revision: usize) -> usize {
        match (state.mark, state.range) {
            (Some(before), _) if !self.omits(OmittedHiddenRule::MarkIgnored) => {
                revision.min(before)
            }
            (_, Some(ModelRange { before, commit }))
                if revision < commit && !self.omits(OmittedHiddenRule::RangeIgnored) =>
            {
                revision.min(before)
            }
            _ => revision,
        }
    }
}

impl Model for HiddenModel {
    type State = HiddenModelState;
    type Action = HiddenAction;

    fn init_states(&self) -> Vec<HiddenModelState> {
        vec![HiddenModelState {
            stored: vec![[0; 2]],
            expected: vec![[0; 2]],
            ..HiddenModelState::default()
        }]
    }

    fn actions(&self, _: &HiddenModelState, actions: &mut Vec<HiddenAction>) {
        actions.extend([SHARED_ROW, PARENT_ROW].map(HiddenAction::Write));
        actions.extend([SHARED_ROW, PARENT_ROW].map(HiddenAction::Spill));
        actions.extend([SHARED_ROW, PARENT_ROW].map(HiddenAction::Clear));
        actions.extend([
            HiddenAction::LockTable,
            HiddenAction::Mark,
            HiddenAction::Save,
            HiddenAction::RollBackToSavepoint,
            HiddenAction::Commit,
            HiddenAction::RollBack,
            HiddenAction::Revert,
            HiddenAction::Recover,
            HiddenAction::WriteElsewhere,
            HiddenAction::InsertChild,
            HiddenAction::RivalWaits,
            HiddenAction::RivalEnds,
            HiddenAction::Compact,
            HiddenAction::ForgetRange,
        ]);
    }

    fn next_state(
        &self,
        last: &HiddenModelState,
        action: HiddenAction,
    ) -> Option<HiddenModelState> {
        let mut state = last.clone();
        self.step(&mut state, action)?;
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = properties::list_properties();
        // If a rule is omitted, check only the property that it protects, because the checker could
        // otherwise report the violation of another property first.
        properties.retain(|it| self.omitted.is_none_or(|rule| rule.property() == it.name));
        properties
    }
}
