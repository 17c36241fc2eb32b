//! Finds matches with their groups, by the rules in PostgreSQL's manual: the whole match is chosen
//! first, and then its parts choose their lengths from left to right.
//!
//! Each `assign` method receives a range that the automaton of its plan matches. Only a back
//! reference can make it fail, and then the next division of the range is tried.
//!
//! For `(a*)(ab)` on `aaab`, the whole match is `0..4`. The first group could end at 3, 2, 1 or 0,
//! and takes 2, the longest choice after which the rest still matches. The ranges that groups have
//! taken so far are called the *trail*.

use std::collections::BTreeSet;
use std::ops::Range;

use super::back_references::{CaptureTrail, PartialMatch, find_group};
use super::compiler::{CapturePlan, CaptureStep, StateSpan};
use super::simulation::RegexSearch;
use super::tree::ScanDirection::{Backward, Forward};
use super::tree::{LengthPreference, RepeatCount};
use crate::base::SqlResult;
use crate::base::limits::with_stack;

/// The whole match, then each group.
pub(crate) type MatchGroups = Vec<Option<Range<usize>>>;

/// The memory that is counted for each repetition of a group.
const REPETITION_BYTES: usize = 48;
/// How many end positions a non-greedy repetition lists at first. The first can be that of an empty
/// match, so two include one that makes progress.
const FIRST_ENDS: usize = 2;
/// Searching this many entries of the trail costs one unit of the work budget.
const TRAIL_ENTRIES_PER_UNIT: usize = 8;

/// A repetition, with the ends that are left to try for it.
struct OpenRepetition {
    start: usize,
    ends: std::vec::IntoIter<usize>,
    /// Whether `ends` started with only the [`FIRST_ENDS`] shortest matches.
    is_partial: bool,
}

/// Whether another repetition may follow the first `repetitions`, of which the latest has matched
/// `latest`. Together, all repetitions must reach the position `end`.
fn can_repeat_again(
    count: RepeatCount,
    repetitions: usize,
    latest: Range<usize>,
    end: usize,
) -> bool {
    let remaining_bytes = end - latest.end;
    if remaining_bytes == 0 || count.max == Some(repetitions) {
        return false;
    }
    // A repetition may be empty only if too little text remains to reach the minimum otherwise.
    let missing_repetitions = count.min.saturating_sub(repetitions);
    !latest.is_empty() || missing_repetitions >= remaining_bytes
}

impl RegexSearch<'_> {
    pub(crate) fn is_match(&mut self) -> SqlResult<bool> {
        if self.regex.has_back_references {
            return Ok(self.find_groups(0)?.is_some());
        }
        Ok(self.find_span(0, None)?.is_some())
    }

    /// Like [`Self::find_groups`], but saves the work of finding the groups if it can.
    pub(crate) fn find_whole(&mut self, from: usize) -> SqlResult<Option<MatchGroups>> {
        if self.regex.has_back_references {
            return self.find_groups(from);
        }
        Ok(self.find_span(from, Some(self.regex.plan.preference))?.map(|it| vec![Some(it)]))
    }

    /// The first match that starts at or after `from`.
    pub(crate) fn find_groups(&mut self, mut from: usize) -> SqlResult<Option<MatchGroups>> {
        let regex = self.regex;
        // With back references, the automaton decides only the start, so it can stop early.
        let preference = if regex.has_back_references {
            LengthPreference::Shortest
        } else {
            regex.plan.preference
        };
        let origin = from;
        while let Some(span) = self.find_span(from, Some(preference))? {
            let is_retry = from > origin;
            if is_retry && span.start == self.text.len() && !self.retries_at_end(origin)? {
                break;
            }
            let groups =
                self.with_scratch_memory(|search| search.find_span_groups(span.clone()))?;
            // If a back reference has ruled out this start, retry one character later.
            match self.text[span.start..].chars().next() {
                Some(skipped) if groups.is_none() => from = span.start + skipped.len_utf8(),
                _ => return Ok(groups),
            }
        }
        Ok(None)
    }

    /// Whether PostgreSQL tries an empty match at the end of the text after back references have
    /// failed. It resumes one character after each candidate's end, but not at the end of the text.
    fn retries_at_end(&mut self, mut from: usize) -> SqlResult<bool> {
        while from < self.text.len()
            && let Some(candidate) = self.find_span(from, None)?
        {
            let Some(next) = self.text[candidate.end..].chars().next() else { return Ok(true) };
            from = candidate.end + next.len_utf8();
        }
        Ok(false)
    }

    /// Finds the groups of `span`. Back references can require another end, or rule out all.
    fn find_span_groups(&mut self, span: Range<usize>) -> SqlResult<Option<MatchGroups>> {
        let regex = self.regex;
        let ends = if regex.has_back_references {
            self.list_possible_ends(span.start)?
        } else {
            vec![span.end]
        };
        for end in ends {
            // Group 0 is the whole match.
            let mut trail = vec![(0, span.start..end)];
            if self.assign(&regex.plan, span.start..end, &mut trail)? {
                let mut groups = vec![None; regex.group_count + 1];
                for (number, range) in trail {
                    groups[number] = Some(range);
                }
                return Ok(Some(groups));
            }
        }
        Ok(None)
    }

    /// Where a match with back references may end, the preferred position first.
    fn list_possible_ends(&mut self, start: usize) -> SqlResult<Vec<usize>> {
        let regex = self.regex;
        let empty = PartialMatch { end: start, ..PartialMatch::default() };
        let Some(matches) = self.extend_match(&regex.plan, &empty)? else {
            // There are too many partial matches to list, so try every end of the automaton.
            return self.list_ends(&regex.plan, start..self.text.len());
        };
        let possible: BTreeSet<usize> = matches.iter().map(|it| it.end).collect();
        let Some(last) = possible.last() else { return Ok(Vec::new()) };
        let mut ends = self.list_ends(&regex.plan, start..*last)?;
        ends.retain(|end| possible.contains(end));
        Ok(ends)
    }

    /// Releases the memory that `run` retains.
    fn with_scratch_memory<T>(&mut self, run: impl FnOnce(&mut Self) -> T) -> T {
        let bytes_before = self.budget.memory().statement_bytes;
        let result = with_stack(|| run(self));
        self.budget.memory().statement_bytes = bytes_before;
        result
    }

    /// The ends of the matches of `plan` at the start of `range`, the preferred one first.
    fn list_ends(&mut self, plan: &CapturePlan, range: Range<usize>) -> SqlResult<Vec<usize>> {
        let mut ends = self.list_stops(plan.states, Forward, range)?;
        if plan.preference == LengthPreference::Longest {
            ends.reverse();
        }
        Ok(ends)
    }

    /// Adds the groups of `plan` to `trail`, which is unchanged after a failure.
    fn assign(
        &mut self,
        plan: &CapturePlan,
        range: Range<usize>,
        trail: &mut CaptureTrail,
    ) -> SqlResult<bool> {
        self.budget.spend_units(1)?;
        let mark = trail.len();
        let is_match = self.with_scratch_memory(|search| match &plan.step {
            CaptureStep::Opaque => Ok(true),
            CaptureStep::Group(number, body) => {
                trail.push((*number, range.clone()));
                search.assign(body, range, trail)
            }
            CaptureStep::BackReference(number, count) => {
                search.budget.spend_units(trail.len() / TRAIL_ENTRIES_PER_UNIT)?;
                let Some(group) = find_group(trail, *number) else { return Ok(false) };
                Ok(search.list_copy_ends(group, range.clone(), *count)?.last() == Some(&range.end))
            }
            CaptureStep::Sequence(parts) => search.assign_sequence(parts, range, trail),
            CaptureStep::Alternatives(branches) => search.assign_first(branches, range, trail),
            // An empty range is zero repetitions or one empty one. Only the latter sets groups.
            CaptureStep::Repeat(body, count) if range.is_empty() => {
                let can_skip = count.min == 0;
                // As in PostgreSQL, no repetition follows one that reaches the end of the range.
                if count.min > 1 || (can_skip && body.preference == LengthPreference::Shortest) {
                    return Ok(can_skip);
                }
                Ok(search.assign_first(std::slice::from_ref(&**body), range, trail)? || can_skip)
            }
            CaptureStep::Repeat(body, count) => search.assign_repeat(body, *count, range, trail),
        })?;
        if !is_match {
            trail.truncate(mark);
        }
        Ok(is_match)
    }

    /// Assigns the groups of the first of `branches` that matches all of `range`.
    fn assign_first(
        &mut self,
        branches: &[CapturePlan],
        range: Range<usize>,
        trail: &mut CaptureTrail,
    ) -> SqlResult<bool> {
        for branch in branches {
            if self.list_stops(branch.states, Forward, range.clone())?.last() == Some(&range.end)
                && self.assign(branch, range.clone(), trail)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Divides `range` among consecutive `parts`. The first part can end only where a backward scan
    /// shows that the others can start. Those positions are tried in its order of preference.
    fn assign_sequence(
        &mut self,
        parts: &[CapturePlan],
        range: Range<usize>,
        trail: &mut CaptureTrail,
    ) -> SqlResult<bool> {
        let [first, .., last] = parts else { return self.assign(&parts[0], range, trail) };
        let mut ends = self.list_ends(first, range.clone())?;
        // A single end needs no check, because the whole sequence is known to match. The ends can
        // be in ascending or descending order.
        if let [a, .., b] = ends[..] {
            let rest = StateSpan { entry: first.states.exit, exit: last.states.exit };
            let starts = self.list_stops(rest, Backward, a.min(b)..range.end)?;
            ends.retain(|end| starts.binary_search(end).is_ok());
        }
        let mark = trail.len();
        for end in ends {
            if self.assign(first, range.start..end, trail)?
                && self.with_scratch_memory(|it| {
                    it.assign_sequence(&parts[1..], end..range.end, trail)
                })?
            {
                return Ok(true);
            }
            trail.truncate(mark);
        }
        Ok(false)
    }

    /// Lists where one repetition of `body` can end. A non-greedy one gets only its first ends,
    /// which usually suffice, because listing all of them each time would take quadratic time.
    fn start_repetition(
        &mut self,
        body: &CapturePlan,
        range: Range<usize>,
    ) -> SqlResult<OpenRepetition> {
        let start = range.start;
        let is_partial = body.preference == LengthPreference::Shortest;
        let ends = if is_partial {
            self.list_first_stops(body.states, Forward, range, FIRST_ENDS)?
        } else {
            self.list_ends(body, range)?
        };
        Ok(OpenRepetition { start, ends: ends.into_iter(), is_partial })
    }

    /// Divides a non-empty range into repetitions of `body` by a depth-first search. The stack has
    /// one entry per repetition, and `tried` prevents visiting a position twice with the same
    /// count. Only the groups of the last repetition are kept.
    fn assign_repeat(
        &mut self,
        body: &CapturePlan,
        count: RepeatCount,
        range: Range<usize>,
        trail: &mut CaptureTrail,
    ) -> SqlResult<bool> {
        let mark = trail.len();
        let mut tried = BTreeSet::new();
        let mut stack = vec![self.start_repetition(body, range.clone())?];
        while let Some(last) = stack.last_mut() {
            let start = last.start;
            let Some(end) = last.ends.next() else {
                // No end is left. Try the full list if it was cut short, and otherwise backtrack.
                if std::mem::take(&mut last.is_partial) {
                    last.ends = self.list_ends(body, start..range.end)?.into_iter();
                } else {
                    stack.pop();
                }
                continue;
            };
            let repetitions = stack.len();
            let is_last = end == range.end && repetitions >= count.min;
            // Without a maximum, all counts from the minimum on are equivalent.
            let distinct_count =
                if count.max.is_some() { repetitions } else { repetitions.min(count.min) };
            let progress = (end, distinct_count);
            let is_dead_end = !can_repeat_again(count, repetitions, start..end, range.end)
                || tried.contains(&progress);
            if !is_last && is_dead_end {
                continue;
            }
            trail.truncate(mark);
            // The groups of earlier repetitions matter only if a back reference can reject them.
            if (is_last || self.regex.has_back_references)
                && !self.assign(body, start..end, trail)?
            {
                continue;
            }
            if is_last {
                return Ok(true);
            }
            self.budget.memory().retain(REPETITION_BYTES)?;
            tried.insert(progress);
            stack.push(self.start_repetition(body, end..range.end)?);
        }
        Ok(false)
    }
}
