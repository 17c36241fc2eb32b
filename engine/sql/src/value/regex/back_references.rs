//! Narrows down where a match with back references can end.
//!
//! To the automaton, `(.)\1+` is `..+`, so it offers every end for every start, and checking them
//! all takes quadratic time. This pass compares the repeated text as it goes, which usually leaves
//! one end or none.

use std::ops::Range;

use super::classes::list_cases;
use super::compiler::{CapturePlan, CaptureStep};
use super::simulation::RegexSearch;
use super::tree::{RepeatCount, ScanDirection};
use crate::base::SqlResult;

/// The maximum number of partial matches. With more, the caller checks every end instead.
const PARTIAL_MATCHES_MAX: usize = 128;

/// The capture groups that have matched so far, each as its number and its byte range in the text.
pub(super) type CaptureTrail = Vec<(usize, Range<usize>)>;

pub(super) fn find_group(trail: &CaptureTrail, number: usize) -> Option<Range<usize>> {
    trail.iter().find(|it| it.0 == number).map(|it| it.1.clone())
}

/// One way in which the beginning of a pattern matches.
#[derive(Default)]
pub(super) struct PartialMatch {
    pub(super) end: usize,
    /// The groups that it has captured, except those inside repetitions.
    pub(super) trail: CaptureTrail,
}

impl RegexSearch<'_> {
    /// The positions in `range` at which `count` copies of the text of `group` can end.
    pub(super) fn list_copy_ends(
        &mut self,
        group: Range<usize>,
        range: Range<usize>,
        count: RepeatCount,
    ) -> SqlResult<Vec<usize>> {
        // Any number of copies of an empty string ends where it starts.
        if group.is_empty() {
            return Ok(vec![range.start]);
        }
        let ignores_case = self.regex.ignores_case;
        let has_ascii_rules = self.regex.has_ascii_rules;
        let fold = |it: char| {
            if ignores_case && (it.is_ascii() || !has_ascii_rules) { list_cases(it)[0] } else { it }
        };
        let mut rest = self.text[range.clone()].chars();
        let mut ends = Vec::new();
        for copies in 0..=count.max.unwrap_or(usize::MAX) {
            let remaining = rest.as_str().len();
            if copies >= count.min {
                self.budget.memory().retain(size_of::<usize>())?;
                ends.push(range.end - remaining);
            }
            let mut expected = self.text[group.clone()].chars();
            let is_copy = expected.all(|it| rest.next().map(fold) == Some(fold(it)));
            self.budget.spend_units(1 + (remaining - rest.as_str().len()) / 4)?;
            if !is_copy {
                break;
            }
        }
        Ok(ends)
    }

    /// Lists the ways in which `plan` can continue the partial match `before`. The list can have
    /// false positives. Returns `None` if it gets too long. The caller releases its memory.
    pub(super) fn extend_match(
        &mut self,
        plan: &CapturePlan,
        before: &PartialMatch,
    ) -> SqlResult<Option<Vec<PartialMatch>>> {
        let rest = before.end..self.text.len();
        // Compound steps recurse and return. A leaf step yields the positions where it can end.
        let ends = match &plan.step {
            CaptureStep::Group(number, body) => {
                let mut matches = self.extend_match(body, before)?;
                for it in matches.iter_mut().flatten() {
                    it.trail.push((*number, before.end..it.end));
                }
                return Ok(matches);
            }
            CaptureStep::Sequence(parts) => {
                let mut matches = self.extend_match(&parts[0], before)?;
                for part in &parts[1..] {
                    let Some(earlier) = &matches else { break };
                    matches = self.extend_matches(std::slice::from_ref(part), earlier)?;
                }
                return Ok(matches);
            }
            CaptureStep::Alternatives(branches) => {
                return self.extend_matches(branches, std::slice::from_ref(before));
            }
            CaptureStep::BackReference(number, count)
                if let Some(group) = find_group(&before.trail, *number) =>
            {
                self.list_copy_ends(group, rest, *count)?
            }
            // The automaton handles the rest, including references to groups that are not in the
            // trail. It does not compare repeated text, which causes the false positives.
            _ => self.list_stops(plan.states, ScanDirection::Forward, rest)?,
        };
        if ends.len() > PARTIAL_MATCHES_MAX {
            return Ok(None);
        }
        self.budget.memory().retain(ends.len() * size_of_val(&before.trail[..]))?;
        Ok(Some(
            ends.into_iter().map(|end| PartialMatch { end, trail: before.trail.clone() }).collect(),
        ))
    }

    /// Continues each of the `earlier` matches with each of `branches`.
    fn extend_matches(
        &mut self,
        branches: &[CapturePlan],
        earlier: &[PartialMatch],
    ) -> SqlResult<Option<Vec<PartialMatch>>> {
        self.budget.spend_units(1)?;
        let mut all = Vec::new();
        for branch in branches {
            for before in earlier {
                match self.extend_match(branch, before)? {
                    Some(more) if all.len() + more.len() <= PARTIAL_MATCHES_MAX => all.extend(more),
                    _ => return Ok(None),
                }
            }
        }
        Ok(Some(all))
    }
}
