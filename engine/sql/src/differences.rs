//! Warnings for statements that run, but whose result can differ from PostgreSQL's.

use crate::SqlSession;

/// A known difference from PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KnownDifference {
    EarlyEffects,
    SubqueryLocks,
    UnfetchedLocks,
}

impl KnownDifference {
    fn describe(self) -> &'static str {
        match self {
            Self::EarlyEffects => {
                "a cursor or loop has run the side effects of all its rows when it opened: call \
                 the function separately for each fetched row"
            }
            Self::SubqueryLocks => {
                "locking a view or subquery can lock rows that the outer query discards: lock the \
                 table directly"
            }
            Self::UnfetchedLocks => {
                "a cursor or loop has locked rows that it did not fetch: add LIMIT to its query"
            }
        }
    }
}

impl SqlSession<'_> {
    /// Warns of `difference`, once per session.
    pub(crate) fn warn_of(&mut self, difference: KnownDifference) {
        let is_about_locks =
            matches!(difference, KnownDifference::SubqueryLocks | KnownDifference::UnfetchedLocks);
        // Only an interactive transaction keeps its locks after the call.
        if is_about_locks && !self.host.is_interactive() {
            return;
        }
        if self.reported_differences.insert(difference) {
            self.host.report_notice("warning", difference.describe());
        }
    }
}
