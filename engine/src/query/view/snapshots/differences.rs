//! Compares the documents of a collection at two revisions.

use std::cmp::Ordering;

use super::past_rows::{PastRows, RowScope, RowWalk};
use crate::document::body::BodyHeader;
use crate::document::json;
use crate::document::query_error::QueryError;
use crate::prepare::fields_of;
use crate::query::view::StateView;
use crate::query::view::history::as_of::BorrowedDocument;
use crate::query::view::scan::deadline::DeadlineCheck;
use crate::storage::error::Error;

/// The number of documents compared between two checks of the deadline.
const COMPARED_PER_CHECK: u64 = 1_024;

/// A collection as it was at a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PastCollection {
    /// The collection's ID, or 0 if it did not exist and so has no documents.
    pub id: u32,
    /// A revision at which it can be read.
    pub revision: u64,
}

/// How a document changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DifferenceKind {
    /// It did not exist before.
    Added,
    /// Its fields differ.
    Changed,
    /// It no longer exists.
    Deleted,
}

/// A document that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentDifference {
    /// The document's id.
    pub id: String,
    /// How it changed.
    pub kind: DifferenceKind,
}

/// Some of the documents that differ, and how many there are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DifferencePage {
    /// The differences, sorted by ID.
    pub items: Vec<DocumentDifference>,
    /// Whether more differences follow.
    pub more: bool,
    /// The total numbers of added, changed and deleted documents after the requested ID.
    pub counts: [u64; 3],
}

impl StateView {
    /// Up to `limit` documents after the ID `after` that differ between two revisions, and their
    /// total number.
    ///
    /// # Errors
    /// When it takes too long, or the storage fails.
    pub fn differences(
        &self,
        (before, now): (PastCollection, PastCollection),
        after: Option<&str>,
        limit: usize,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<DifferencePage, QueryError> {
        let [before, now] = [before, now].map(|side| PastCollection {
            id: side.id,
            revision: self.stable_revision(side.id, side.revision),
        });
        // Columns that were dropped after the compared revisions still count.
        let mut view: Option<Self> = None;
        for side in [before, now] {
            let revision =
                if before.id == now.id { before.revision.max(now.revision) } else { side.revision };
            if self.catalog.column_changes(side.id).last().is_some_and(|it| it.revision > revision)
            {
                view = Some(view.as_ref().unwrap_or(self).with_columns_at(side.id, revision));
            }
        }
        let view = view.as_ref().unwrap_or(self);
        // Partitions are compared on their own, unless only one side has them.
        let (mut before, mut now) = (PastRows::from(before), PastRows::from(now));
        match (
            self.has_rows_in_partitions(before.id, before.revision)?,
            self.has_rows_in_partitions(now.id, now.revision)?,
        ) {
            (true, false) if now.id != 0 => before.scope = RowScope::Partitions,
            (false, true) if before.id != 0 => now.scope = RowScope::Partitions,
            _ => {}
        }
        let mut walk = DifferenceWalk::new(view, before, now, after, expired);
        let mut page = DifferencePage::default();
        while let Some(found) = walk.next()? {
            page.counts[found.kind as usize] += 1;
            match page.items.len() < limit {
                true => page.items.push(found),
                false => page.more = true,
            }
        }
        Ok(page)
    }
}

/// The documents that differ, by id.
pub(super) struct DifferenceWalk<'v> {
    before: RowWalk<'v>,
    now: RowWalk<'v>,
    /// Whether both sides are the same collection, in which equal revisions mean the same version.
    is_same_collection: bool,
    has_begun: bool,
    compared: u64,
    expired: DeadlineCheck<'v>,
}

impl<'v> DifferenceWalk<'v> {
    pub(super) fn new(
        view: &'v StateView,
        before: PastRows,
        now: PastRows,
        after: Option<&str>,
        expired: DeadlineCheck<'v>,
    ) -> Self {
        Self {
            before: RowWalk::new(view, before, after, expired),
            now: RowWalk::new(view, now, after, expired),
            is_same_collection: before.id == now.id && before.scope == now.scope,
            has_begun: false,
            compared: 0,
            expired,
        }
    }

    /// The next difference.
    pub(super) fn next(&mut self) -> Result<Option<DocumentDifference>, QueryError> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.before.advance()?;
            self.now.advance()?;
        }
        loop {
            self.compared += 1;
            if self.compared.is_multiple_of(COMPARED_PER_CHECK) && (self.expired)() {
                return Err(QueryError::TooExpensive("the snapshot comparison timed out".into()));
            }
            let (found, order) = match (self.before.current()?, self.now.current()?) {
                (None, None) => return Ok(None),
                (Some(before), None) => {
                    (Some(build_difference(&before, DifferenceKind::Deleted)?), Ordering::Less)
                }
                (None, Some(now)) => {
                    (Some(build_difference(&now, DifferenceKind::Added)?), Ordering::Greater)
                }
                (Some(before), Some(now)) => match before.id.cmp(now.id) {
                    Ordering::Less => {
                        (Some(build_difference(&before, DifferenceKind::Deleted)?), Ordering::Less)
                    }
                    Ordering::Greater => {
                        (Some(build_difference(&now, DifferenceKind::Added)?), Ordering::Greater)
                    }
                    Ordering::Equal => {
                        let is_same = self.is_same_collection && before.revision == now.revision
                            || has_same_fields(before.body, now.body)?;
                        let found = match is_same {
                            true => None,
                            false => Some(build_difference(&now, DifferenceKind::Changed)?),
                        };
                        (found, Ordering::Equal)
                    }
                },
            };
            if order.is_le() {
                self.before.advance()?;
            }
            if order.is_ge() {
                self.now.advance()?;
            }
            if found.is_some() {
                return Ok(found);
            }
        }
    }
}

fn build_difference(
    document: &BorrowedDocument<'_>,
    kind: DifferenceKind,
) -> Result<DocumentDifference, QueryError> {
    let id = String::from_utf8(document.id.to_vec()).map_err(|e| Error::malformed("an id", e))?;
    Ok(DocumentDifference { id, kind })
}

/// Whether two versions have the same fields, regardless of when they were written.
fn has_same_fields(a: &[u8], b: &[u8]) -> Result<bool, QueryError> {
    if let (Some(head_a), Some(head_b)) = (BodyHeader::of(a), BodyHeader::of(b)) {
        return Ok(a[head_a.end..] == b[head_b.end..]);
    }
    Ok(fields(a)? == fields(b)?)
}

/// The fields of a document without its ID and system fields, as canonical JSON.
pub(super) fn fields(body: &[u8]) -> Result<Vec<u8>, Error> {
    let document = json::parse_row(body).map_err(|e| Error::malformed("a document", e))?;
    Ok(fields_of(document).to_bytes())
}

#[cfg(test)]
mod tests {
    #[test]
    fn restored_fields_keep_json_null_and_the_text_of_json() {
        let members = "\"a\": \tnull,\"b\": \t[1, 2]}";
        let fields = super::fields(format!("{{\"id\":\"1\",{members}").as_bytes()).unwrap();
        assert_eq!(fields, format!("{{{members}").as_bytes());
    }
}
