//! The safety rules that the model can omit, and the property that each one protects. Omitting a
//! rule must violate that property, which shows that the rule is needed and that the model tests
//! it. The parent module defines the terms.

use clap::ValueEnum;

use super::properties::{CONFLICTS, FEED, PROGRESS, READS, REFERENCES, STORAGE};

/// A rule to omit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OmittedHiddenRule {
    /// Readers ignore an open mark.
    MarkIgnored,
    /// A hidden row enters a shared cache.
    HiddenRowCached,
    /// A mark changes the catalog.
    MarkInCatalog,
    /// Another command writes to a marked table.
    MarkedTableWritten,
    /// Deadlock detection ignores the table lock.
    DeadlockUndetected,
    /// A child does not wait for a spilled change of its parent's key.
    SpilledParentUnlocked,
    /// Batches take no revision.
    RevisionShared,
    /// The version that a row replaces is not checked.
    VersionUnchecked,
    /// A row from before the savepoint leaves memory.
    OlderRowSpilled,
    /// The oldest batch is reverted first.
    RevertedInOrder,
    /// A revert leaves index entries.
    IndexNotReverted,
    /// A revert leaves history and events.
    HistoryNotReverted,
    /// A Raft snapshot or backup lacks the mark.
    MarkNotStored,
    /// A new leader leaves the mark.
    MarkNotReverted,
    /// A read or named snapshot inside a committed range is not settled.
    RangeIgnored,
    /// The watermark passes an open mark.
    WatermarkNotPinned,
    /// A range is forgotten before the watermark passes it.
    RangeForgottenEarly,
    /// The feed delivers hidden batches.
    StepsDelivered,
    /// A subscriber that resumes inside a range misses its earlier batches.
    CursorNotSettled,
    /// Others conflict with the batches instead of the commit.
    ConflictAtStep,
    /// `TRUNCATE` writes no change events.
    TruncateWithoutEvents,
    /// `TRUNCATE` keeps no earlier versions.
    TruncateWithoutHistory,
}

impl OmittedHiddenRule {
    /// The property that is violated without it.
    #[must_use]
    pub const fn property(self) -> &'static str {
        match self {
            Self::MarkInCatalog | Self::ConflictAtStep => CONFLICTS,
            Self::HistoryNotReverted
            | Self::StepsDelivered
            | Self::CursorNotSettled
            | Self::TruncateWithoutEvents => FEED,
            Self::DeadlockUndetected | Self::MarkNotReverted => PROGRESS,
            Self::MarkIgnored
            | Self::HiddenRowCached
            | Self::RevisionShared
            | Self::RangeIgnored
            | Self::WatermarkNotPinned
            | Self::RangeForgottenEarly
            | Self::TruncateWithoutHistory => READS,
            Self::SpilledParentUnlocked => REFERENCES,
            Self::MarkedTableWritten
            | Self::VersionUnchecked
            | Self::OlderRowSpilled
            | Self::RevertedInOrder
            | Self::IndexNotReverted
            | Self::MarkNotStored => STORAGE,
        }
    }
}
