//! Adaptive scans: a list in the order of ids that alternates between a scan by id and another
//! access path.
//!
//! A scan by ID fills a page early only if matches are spread evenly over the IDs. Often they are
//! not, because IDs correlate with creation time, and so do filters such as "open orders". This is
//! the ski rental problem. Once the scan has read as many non-matching documents as the alternative
//! is expected to cost, the alternative resumes after the last ID. Both yield all matches in ID
//! order, so none is lost or repeated.
//!
//! An alternative that covers the filter wastes no reads, so the page costs at most about twice as
//! much as the better path. Otherwise the paths take turns, each twice as long as the previous one,
//! and the total stays within a small multiple of the better path.

use super::run::{MemberReads, QueryRun};
use super::source::SourceDocument;
use crate::document::json::Value;
use crate::document::query_error::QueryError;
use crate::query::view::cursor::PagePosition;
use crate::query::view::plan::{AccessPath, PlanCandidate, PlannedAccess, estimate_document_cost};

/// The access path that alternates with a scan by id.
pub(in crate::query::view) struct AlternativePath {
    access: PlannedAccess,
    /// Its expected cost, in documents that a scan reads.
    cost: f64,
}

impl AlternativePath {
    /// Chooses the cheapest ordered alternative to the first of `paths`, the scan by ID. `None`
    /// unless that scan is chosen and ordered, and the alternative is cheaper than scanning all its
    /// `documents`.
    pub(in crate::query::view) fn choose(
        paths: &[(PlannedAccess, PlanCandidate)],
        documents: f64,
    ) -> Option<Self> {
        let ((scan, candidate), others) = paths.split_first()?;
        if !candidate.chosen || !scan.is_ordered() {
            return None;
        }
        let worst = documents * estimate_document_cost(scan);
        let others =
            others.iter().filter(|(access, path)| access.is_ordered() && path.cost < worst);
        let (access, path) = others.min_by(|(_, a), (_, b)| a.cost.total_cmp(&b.cost))?;
        Some(Self { access: access.clone(), cost: path.cost })
    }

    /// The text that the explanation of `scan` gets about this alternative.
    pub(in crate::query::view) fn note(&self, scan: &PlannedAccess) -> String {
        let path = match self.access.path() {
            AccessPath::Index(name) => format!("index {name}"),
            _ => "a combination of scans".to_owned(),
        };
        format!(
            "; switches to {path} after examining {} non-matching documents",
            self.plan_turn(scan, 0).1
        )
    }

    /// The access path for `turn`, counted from 0, and how many non-matching documents it can read.
    fn plan_turn<'a>(&'a self, scan: &'a PlannedAccess, turn: i32) -> (&'a PlannedAccess, u64) {
        let access = if turn % 2 == 0 { scan } else { &self.access };
        (access, (self.cost * 2_f64.powi(turn) / estimate_document_cost(access)).round() as u64)
    }
}

impl QueryRun<'_> {
    /// Calls `visit` with each matching document after `start` and its parsed members (null if none
    /// were parsed), until it returns false.
    pub(in crate::query::view) fn visit_matches(
        &self,
        access: &PlannedAccess,
        start: Option<&PagePosition>,
        read: MemberReads,
        mut visit: impl FnMut(&SourceDocument<'_>, &Value) -> Result<bool, QueryError>,
    ) -> Result<(), QueryError> {
        if self.view.has_rows_in_partitions(self.collection.id, self.revision)? {
            return self.visit_partitions(read, &mut visit);
        }
        let Some(alternative) = self.alternative else {
            return self.visit_path(access, start, u64::MAX, read, &mut visit).map(drop);
        };
        let mut last: Option<PagePosition> = None;
        for turn in 0.. {
            let (path, misses_max) = alternative.plan_turn(access, turn);
            last = self.visit_path(path, last.as_ref().or(start), misses_max, read, &mut visit)?;
            if last.is_none() {
                break;
            }
            // A read on the request's thread gives up here, because the page is slower than
            // estimated.
            self.check_time()?;
            if turn == 0 {
                self.view.record_index_use(self.collection, &alternative.access);
            }
            self.actual.lock().switched = true;
        }
        Ok(())
    }
}
