//! A separate model of a transaction that spills rows to the log before it commits ("Hidden writes"
//! in docs/design/replication.md).
//!
//! The table has two rows, and every write increments one. Each state is compared with a table that
//! changes only at commits. Raft is left to [`DecideModel`](crate::DecideModel), so a step is
//! applied at once.

mod properties;
mod rules;
mod steps;

pub use rules::OmittedHiddenRule;
use stateright::{Model, Property};

/// The value of each row, which is also its version.
type RowValues = [u8; 2];
/// The rows that the transaction has in memory.
type RowOverlay = [Option<OverlayRow>; 2];

/// The row that another command can write.
const SHARED_ROW: usize = 0;
/// The row that a child can reference. A write changes its key.
const PARENT_ROW: usize = 1;
/// Enough to spill a row twice, and keep a third write in memory.
const WRITES_MAX: u8 = 3;

/// The model.
#[derive(Clone, Copy, Debug)]
pub struct HiddenModel {
    /// The rule that is omitted.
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
    /// A step of its `TRUNCATE` deletes this stored row, which counts as a new version.
    Clear(usize),
    /// It sets its savepoint.
    Save,
    /// It rolls back to the savepoint, and releases it.
    RollBackToSavepoint,
    /// It commits, with the rows that are still in memory.
    Commit,
    /// It rolls back.
    RollBack,
    /// The leader reverts one step of a transaction that has rolled back.
    Revert,
    /// A new leader starts from the stored state, as after a failover or the restore of a backup.
    Recover,
    /// A command that ignores locks increments the shared row.
    WriteElsewhere,
    /// Another table gets a row that references the parent row.
    InsertChild,
    /// A rival, which has had a row lock in the table from the start, waits for the transaction.
    RivalWaits,
    /// The rival ends.
    RivalEnds,
    /// The watermark advances as far as it can.
    Compact,
    /// The committed range is forgotten.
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct OverlayRow {
    replaced: u8,
    value: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct StepUndo {
    revision: usize,
    row: usize,
    replaced: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ModelSavepoint {
    steps: usize,
    overlay: RowOverlay,
    increments: RowValues,
}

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
    undo: Vec<StepUndo>,
    /// The revision of a step that has written no change event.
    step_without_event: Option<usize>,
    range: Option<ModelRange>,
    /// The oldest revision that is retained.
    watermark: usize,
    /// A transaction with an older snapshot conflicts with the table's writes.
    conflict_revision: usize,
    /// Every serializable transaction with an older snapshot fails.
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

    /// The revision to which a read at `revision` refers.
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
        // Without a rule, only its own property counts, because others may be violated sooner.
        properties.retain(|it| self.omitted.is_none_or(|rule| rule.property() == it.name));
        properties
    }
}
