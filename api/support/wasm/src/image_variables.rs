//! The environment variables that an image depends on, because its top-level code has read them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use wasmtime::{Result, ensure};

/// The distinct variables that top-level code can read, and the length of their names.
const READS_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 1_024;

/// The variables that an image is built with.
#[derive(Default)]
pub struct ImageVariables {
    /// By name.
    pub values: BTreeMap<String, String>,
    /// The names whose values the code must not see. Reading one abandons the image.
    pub withheld: BTreeSet<String>,
}

/// What top-level code has found out about the variables.
#[derive(Clone, Default)]
pub struct VariableReads {
    /// `None` for a variable that was absent.
    values: BTreeMap<String, Option<String>>,
    /// All names, if the code has listed them.
    names: Option<Vec<String>>,
}

impl fmt::Debug for VariableReads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

impl VariableReads {
    /// Whether the code would find the same in `variables`.
    pub fn are_current(&self, variables: &BTreeMap<String, String>) -> bool {
        self.values.iter().all(|(name, value)| variables.get(name) == value.as_ref())
            && self.names.as_ref().is_none_or(|names| names.iter().eq(variables.keys()))
    }

    /// Whether a value that was read contains `text`.
    pub fn contain(&self, text: &str) -> bool {
        self.values.values().flatten().any(|value| value.contains(text))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.values.is_empty() && self.names.is_none()
    }

    /// Whether the code has seen a value or a name.
    pub(crate) fn has_content(&self) -> bool {
        self.names.is_some() || self.values.values().any(Option::is_some)
    }
}

/// Serves variables while an image is built.
pub(crate) struct VariableRecorder {
    variables: ImageVariables,
    reads: VariableReads,
}

impl VariableRecorder {
    pub(crate) fn new(variables: ImageVariables) -> Self {
        Self { variables, reads: VariableReads::default() }
    }

    pub(crate) fn read(&mut self, name: String) -> Result<Option<String>> {
        ensure!(name.len() <= NAME_BYTES_MAX, "the name of a variable is too long");
        ensure!(self.reads.values.len() < READS_MAX, "too many variables are read");
        ensure!(!self.variables.withheld.contains(&name), "{name} differs between invocations");
        let value = self.variables.values.get(&name).cloned();
        self.reads.values.insert(name, value.clone());
        Ok(value)
    }

    pub(crate) fn list_names(&mut self) -> Vec<String> {
        self.reads.names.insert(self.variables.values.keys().cloned().collect()).clone()
    }

    pub(crate) fn into_reads(self) -> VariableReads {
        self.reads
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn reads_are_outdated_by_any_change_that_the_code_could_see() {
        let values = to_map(&[("A", "1"), ("KEY", "secret")]);
        let withheld = BTreeSet::from(["KEY".to_owned()]);
        let mut recorder = VariableRecorder::new(ImageVariables { values, withheld });
        assert!(recorder.read("KEY".into()).is_err());
        assert_eq!(recorder.read("B".into()).unwrap(), None);
        assert!(!recorder.reads.has_content());
        recorder.read("A".into()).unwrap();
        assert!(recorder.reads.has_content());
        assert!(recorder.reads.are_current(&to_map(&[("A", "1"), ("C", "3")])));
        for changed in [&[("A", "2")][..], &[], &[("A", "1"), ("B", "")]] {
            assert!(!recorder.reads.are_current(&to_map(changed)), "{changed:?}");
        }
        recorder.list_names();
        assert!(recorder.reads.are_current(&to_map(&[("A", "1"), ("KEY", "other")])));
        assert!(!recorder.reads.are_current(&to_map(&[("A", "1"), ("C", "3")])));
    }
}
