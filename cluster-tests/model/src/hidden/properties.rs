//! The invariants of the hidden-writes model, and the situations that it must reach at least once.
//! The parent module defines the terms.

use stateright::Property;

use super::{
    HiddenModel, HiddenModelState, OmittedHiddenRule, OwnerStage, PARENT_ROW, RivalStage, RowValues,
};

pub(super) const READS: &str = "a read at a retained revision returns the committed rows";
pub(super) const STORAGE: &str = "an unmarked table and its index hold the committed rows";
pub(super) const FEED: &str = "the feed delivers each commit's net changes at its revision";
pub(super) const CONFLICTS: &str = "other transactions conflict with commits, and not with marks";
pub(super) const REFERENCES: &str = "a child has its parent";
pub(super) const PROGRESS: &str = "no writer waits forever";

pub(super) fn list_properties() -> Vec<Property<HiddenModel>> {
    let always = Property::<HiddenModel>::always;
    let sometimes = Property::<HiddenModel>::sometimes;
    vec![
        always(READS, |model, state| model.has_correct_reads(state)),
        always(STORAGE, |_, state| {
            let expected = state.expected_rows();
            state.mark.is_some() || (state.stored_rows() == expected && state.index == expected)
        }),
        always(FEED, |model, state| model.has_correct_feed(state)),
        always(CONFLICTS, |_, state| {
            let accepted = &state.expected[state.conflict_revision..];
            state.catalog_revision == 0
                && accepted.iter().all(|rows| *rows == state.expected_rows())
        }),
        always(REFERENCES, |_, state| !state.has_child || state.expected_rows()[PARENT_ROW] == 0),
        always(PROGRESS, |_, state| {
            !state.is_deadlocked() && (state.mark.is_none() || state.stage != OwnerStage::Ended)
        }),
        sometimes("spilled rows commit", |_, state| {
            state.range.is_some_and(|it| state.stored[it.commit - 1] != state.stored[it.before])
        }),
        sometimes("several steps are reverted", |_, state| {
            state.stage == OwnerStage::Reverting && state.undo.len() > 1
        }),
        sometimes("a range is forgotten", |_, state| {
            state.range.is_none() && state.expected_rows()[PARENT_ROW] > 0
        }),
    ]
}

impl HiddenModelState {
    pub(super) fn is_deadlocked(&self) -> bool {
        self.stage == OwnerStage::Locking && self.rival == RivalStage::Waiting
    }
}

/// The rows before and after a change, if they differ.
fn find_change(before: RowValues, after: RowValues) -> Option<[RowValues; 2]> {
    (before != after).then_some([before, after])
}

impl HiddenModel {
    fn has_correct_reads(self, state: &HiddenModelState) -> bool {
        state.cache == state.expected_rows()
            && (state.watermark..=state.revision()).all(|revision| {
                let settled = self.settle(state, revision);
                settled >= state.watermark && state.stored[settled] == state.expected[revision]
            })
    }

    fn has_correct_feed(self, state: &HiddenModelState) -> bool {
        (state.watermark..state.revision()).all(|cursor| {
            let expected = find_change(state.expected[cursor], state.expected[cursor + 1]);
            self.read_next_change(state, cursor) == expected
        })
    }

    /// What a subscriber that resumes from `cursor` gets for the next revision.
    fn read_next_change(self, state: &HiddenModelState, cursor: usize) -> Option<[RowValues; 2]> {
        let revision = cursor + 1;
        let is_hidden = self.settle(state, revision) != revision;
        if is_hidden && !self.omits(OmittedHiddenRule::StepsDelivered) {
            return None;
        }
        let before = if self.omits(OmittedHiddenRule::CursorNotSettled) {
            cursor
        } else {
            self.settle(state, cursor)
        };
        let has_event = (before + 1..=revision).any(|at| {
            state.stored[at] != state.stored[at - 1] && state.batch_without_event != Some(at)
        });
        if has_event { find_change(state.stored[before], state.stored[revision]) } else { None }
    }
}
