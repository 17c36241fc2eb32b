//! Below feature level 11, pauses deciding while a large write is replicated and applied as one
//! entry. Commands would otherwise iterate over its pending documents.

use super::Epoch;

/// The entry for which deciding is paused.
pub(super) struct LargeCommit {
    seq: u64,
}

impl Epoch<'_> {
    /// Pauses deciding for the large write in the entry under construction.
    pub(super) fn begin_large_commit(&mut self) {
        if self.decider.feature_level() < aerodb_proto::FEATURE_LEVEL_11 {
            self.large_commit = Some(LargeCommit { seq: self.decider.next_seq() });
        }
    }

    /// Resumes deciding if the large write is applied.
    pub(super) fn end_large_commit(&mut self) {
        self.large_commit.take_if(|it| it.seq <= self.applied_seq);
    }
}
