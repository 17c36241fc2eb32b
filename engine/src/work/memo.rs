//! The results of one command's pure evaluations, keyed by their exact inputs.
//!
//! A rehearsal fills the memo away from the decide task, which then finds the results instead of
//! computing them. An input that has changed in between is simply not found.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::maps::HashMap;

/// The most bytes of inputs in one memo. Results are about as large.
const INPUT_BYTES_MAX: usize = 32 << 20;
/// The most distinct rules in one memo. Each result that is stored searches them.
const RULES_MAX: usize = 256;

type SharedValue = Arc<dyn Any + Send + Sync>;

/// Results by input and rule. An input is a document or a pattern; a rule is what was applied to
/// it, such as a filter.
#[derive(Default)]
pub(crate) struct WorkMemo(Mutex<MemoEntries>);

#[derive(Default)]
struct MemoEntries {
    /// By input, the index of each rule and its result.
    results: HashMap<Vec<u8>, Vec<(usize, SharedValue)>>,
    rules: Vec<SharedValue>,
    input_bytes: usize,
    steps: u64,
}

impl WorkMemo {
    /// The steps that its results took, which is the most that it can save.
    pub(crate) fn steps(&self) -> u64 {
        self.0.lock().steps
    }

    pub(super) fn find<R: PartialEq + 'static, T: Clone + 'static>(
        &self,
        input: &[u8],
        rule: &R,
    ) -> Option<T> {
        let entries = self.0.lock();
        let mut results = entries.results.get(input)?.iter();
        let found = results.find(|(index, _)| entries.rules[*index].downcast_ref() == Some(rule));
        found?.1.downcast_ref().cloned()
    }

    /// Stores `result`, which took `steps`, unless the memo is full.
    pub(super) fn store<R: PartialEq + Clone + Send + Sync + 'static>(
        &self,
        input: Vec<u8>,
        rule: &R,
        result: impl Any + Send + Sync,
        steps: u64,
    ) {
        let mut entries = self.0.lock();
        let known = entries.rules.iter().rposition(|known| known.downcast_ref() == Some(rule));
        let index = known.unwrap_or(entries.rules.len());
        if index >= RULES_MAX || entries.input_bytes + input.len() > INPUT_BYTES_MAX {
            return;
        }
        if known.is_none() {
            entries.rules.push(Arc::new(rule.clone()));
        }
        entries.steps += steps;
        entries.input_bytes += input.len();
        entries.results.entry(input).or_default().push((index, Arc::new(result)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_found_only_for_its_input_and_rule() {
        let memo = WorkMemo::default();
        memo.store(b"a".to_vec(), &1_u32, "first", 1);
        memo.store(b"a".to_vec(), &2_u32, "second", 1);
        assert_eq!(memo.find(b"a", &1_u32), Some("first"));
        assert_eq!(memo.find(b"a", &2_u32), Some("second"));
        assert_eq!(memo.find::<_, &str>(b"b", &1_u32), None);
        assert_eq!(memo.find::<_, &str>(b"a", &1_u64), None);

        memo.store(vec![0; INPUT_BYTES_MAX], &1_u32, "too large", 1);
        assert_eq!(memo.0.lock().results.len(), 1);
        assert_eq!(memo.steps(), 2);
    }
}
