//! The result of a migration: record counts in the source and the cluster, and the rejected items.

use serde::Serialize;

use crate::shared::output::{Align, TextTable};
use crate::shared::units;

/// Maximum rejections and remarks listed. Further rejections are only counted.
const LISTED_MAX: usize = 200;
/// Maximum examples per collection of documents modified in the cluster.
const KEPT_NAMED_MAX: usize = 5;
/// The name under which users are counted.
pub(super) const USER_COUNTS: &str = "(users)";

/// An item that could not be migrated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct RefusedRecord {
    /// Its location in the source, or its name.
    pub(super) place: String,
    pub(super) why: String,
}

/// The record counts of one collection, of users, or of files.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct RecordCounts {
    /// The collection's name, `(users)` or `(files)`.
    pub(super) name: String,
    /// Records of the source.
    pub(super) source: u64,
    /// Records that the cluster has afterwards, if that is known.
    pub(super) cluster: Option<u64>,
    pub(super) created: u64,
    pub(super) updated: u64,
    pub(super) unchanged: u64,
    /// Records that were modified in the cluster and are kept.
    pub(super) kept: u64,
    /// Records that were deleted in the cluster and are not restored.
    pub(super) deleted: u64,
    pub(super) refused: u64,
}

/// The result of a move.
#[derive(Debug, Default, Serialize)]
pub(super) struct MoveResult {
    pub(super) records: Vec<RecordCounts>,
    /// Functions that were deployed.
    pub(super) functions: Vec<String>,
    /// The first [`LISTED_MAX`] rejected items.
    pub(super) refused: Vec<RefusedRecord>,
    pub(super) refused_count: u64,
    /// Informational notes.
    pub(super) remarks: Vec<String>,
    /// Whether the user interrupted the run.
    pub(super) is_interrupted: bool,
}

impl MoveResult {
    /// Whether the cluster has any of the source's records.
    pub(super) fn has_moved(&self) -> bool {
        let is_here = |counts: &RecordCounts| {
            counts.created + counts.updated + counts.unchanged + counts.kept > 0
        };
        self.records.iter().any(is_here)
    }

    /// Records a rejected item, with its reason on one line.
    pub(super) fn refuse(&mut self, place: impl Into<String>, why: impl AsRef<str>) {
        self.add_refused(RefusedRecord { place: place.into(), why: one_line(why.as_ref()) });
    }

    /// Counts a rejected item, and lists it unless the list is full.
    pub(super) fn add_refused(&mut self, refused: RefusedRecord) {
        self.refused_count += 1;
        if self.refused.len() < LISTED_MAX {
            self.refused.push(refused);
        }
    }

    /// Adds a remark unless the list is full.
    pub(super) fn remark(&mut self, text: impl Into<String>) {
        if self.remarks.len() < LISTED_MAX {
            self.remarks.push(text.into());
        }
    }

    /// Reports the records that were modified or deleted in the cluster. `named` has examples of
    /// modified ones.
    pub(super) fn remark_kept(&mut self, counts: &RecordCounts, named: &[String]) {
        if counts.kept > 0 {
            let some = named[..named.len().min(KEPT_NAMED_MAX)].join(", ");
            let more = if counts.kept as usize > KEPT_NAMED_MAX { ", …" } else { "" };
            self.remark(format!(
                "{}: kept {} modified in the cluster since the last migration ({some}{more}); use \
                 --replace to overwrite with the source's version",
                counts.name,
                units::plural(counts.kept, "record")
            ));
        }
        if counts.deleted > 0 {
            self.remark(format!(
                "{}: skipped {} deleted in the cluster since the last migration; use --replace to \
                 restore",
                counts.name,
                units::plural(counts.deleted, "record")
            ));
        }
    }

    /// Compares the records that were read under `name` with the number that the source reported
    /// beforehand, and with the number in the cluster.
    pub(super) fn compare_counts(&mut self, name: &str, expected: Option<u64>) {
        let Some(counts) = self.records.iter().find(|counts| counts.name == name) else { return };
        let (read, cluster) = (counts.source, counts.cluster);
        let migrated = counts.created + counts.updated + counts.unchanged + counts.kept;
        if let Some(expected) = expected.filter(|expected| *expected != read) {
            self.refuse(name, format!("the source has {expected} records, but {read} were read"));
        }
        // Not a failure: every write was acknowledged, and there are legitimate causes.
        if let Some(cluster) = cluster.filter(|cluster| *cluster < migrated) {
            self.remark(format!(
                "{name}: {migrated} records were migrated, but the cluster has {cluster}; the \
                 others have expired, were deleted, or appear more than once in the source"
            ));
        }
    }

    /// Renders the result as plain text.
    pub(super) fn text(&self) -> String {
        let names = ["", "source", "cluster", "new", "updated", "unchanged", "kept", "refused"];
        let mut table = TextTable::new(
            names.map(|name| (name, if name.is_empty() { Align::Left } else { Align::Right })),
        );
        for counts in &self.records {
            let numbers = [
                Some(counts.source),
                counts.cluster,
                Some(counts.created),
                Some(counts.updated),
                Some(counts.unchanged),
                Some(counts.kept + counts.deleted),
                Some(counts.refused),
            ];
            let numbers = numbers.map(|number| number.map(units::count).unwrap_or_default());
            table.row([counts.name.clone()].into_iter().chain(numbers));
        }
        let mut text = table.to_string();
        if !self.functions.is_empty() {
            text.push_str(&format!("\n\nFunctions: {}", self.functions.join(", ")));
        }
        for remark in &self.remarks {
            text.push_str(&format!("\nnote: {remark}"));
        }
        if self.refused_count > 0 {
            text.push_str("\n\nFailed to migrate:");
            for RefusedRecord { place, why } in &self.refused {
                text.push_str(&format!("\n  {place}: {why}"));
            }
            let more = self.refused_count - self.refused.len() as u64;
            if more > 0 {
                text.push_str(&format!("\n  and {} more", units::count(more)));
            }
        }
        text
    }
}

/// Collapses all whitespace, including line breaks, to single spaces.
pub(super) fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_compared_with_the_source_and_the_cluster() {
        let check = |expected: Option<u64>, cluster: u64, failures: u64, remarks: usize| {
            let counts = RecordCounts {
                name: "todos".into(),
                source: 10,
                cluster: Some(cluster),
                created: 10,
                ..RecordCounts::default()
            };
            let mut result = MoveResult { records: vec![counts], ..MoveResult::default() };
            result.compare_counts("todos", expected);
            assert_eq!((result.refused_count, result.remarks.len()), (failures, remarks));
        };
        check(Some(10), 10, 0, 0);
        check(None, 12, 0, 0);
        check(Some(11), 10, 1, 0);
        check(Some(10), 9, 0, 1);
    }

    #[test]
    fn result_says_what_did_not_come_and_why() {
        let mut result = MoveResult::default();
        let counts = RecordCounts {
            name: "todos".into(),
            source: 1_200,
            cluster: Some(1_199),
            created: 1_198,
            kept: 1,
            refused: 1,
            ..RecordCounts::default()
        };
        result.remark_kept(&counts, &["t7".into()]);
        result.records.push(counts);
        result.refuse("data.sql:12", "too\n  long");
        let text = result.text();
        assert!(text.contains("todos   1,200    1,199  1,198"), "{text}");
        assert!(text.contains("data.sql:12: too long") && text.contains("(t7)"), "{text}");
        (0..LISTED_MAX).for_each(|_| result.refuse("x", "y"));
        assert!(result.text().ends_with("and 1 more"));
    }
}
