//! Publications other than `supabase_realtime`. Nothing can subscribe to them, so they consist only
//! of annotations for the system catalog. A table records the publications that name it, so that
//! its memberships follow when it is renamed or dropped.

use std::ops::Range;

use aerodb_sql::catalog::names::{apply_edits, list_row_references, quote_always};

use super::publications::PUBLICATION;
use super::{AnnotationKind, ModelObjects, ObjectName, ObjectPart};
use crate::syntax::tokens::tokenize;

/// The entry of a table in a publication.
#[derive(Clone, PartialEq)]
pub(crate) struct PublicationMembership {
    pub(crate) publication: String,
    /// The column list as SQL. Empty for all columns.
    pub(crate) columns: String,
    /// The row filter as SQL. Empty for all rows.
    pub(crate) filter: String,
}

/// Where a list of names has `column`.
fn locate_in_list(list: &str, column: &str) -> Vec<Range<usize>> {
    let named = tokenize(list).into_iter().filter(|token| token.name() == Some(column));
    named.map(|token| token.offset..token.end).collect()
}

/// Where a row filter reads `column`. A filter never runs, so one that does not parse is ignored.
fn locate_in_filter(filter: &str, column: &str) -> Vec<Range<usize>> {
    let references = list_row_references(filter).unwrap_or_default();
    references.into_iter().filter(|it| it.name == column).map(|it| it.bytes).collect()
}

impl PublicationMembership {
    pub(crate) fn lists_column(&self, column: &str) -> bool {
        !locate_in_list(&self.columns, column).is_empty()
    }

    pub(crate) fn uses_column(&self, column: &str) -> bool {
        self.lists_column(column) || !locate_in_filter(&self.filter, column).is_empty()
    }
}

impl ModelObjects {
    /// The name and the object of each publication.
    pub(crate) fn list_inert_publications(&self) -> Vec<(&str, &ObjectName)> {
        let mut publications = Vec::new();
        for object in self.list_global() {
            let ObjectName::Publication(name) = object else { continue };
            if name != PUBLICATION {
                publications.push((name.as_str(), object));
            }
        }
        publications
    }

    pub(crate) fn list_memberships(&self, table: &ObjectName) -> Vec<PublicationMembership> {
        let (entries, _) = self.list_values(table, AnnotationKind::Publications).as_chunks::<3>();
        let decode = |entry: &[String; 3]| {
            let [publication, columns, filter] = entry.clone();
            PublicationMembership { publication, columns, filter }
        };
        entries.iter().map(decode).collect()
    }

    /// Returns whether `change` had an effect.
    pub(crate) fn edit_memberships(
        &mut self,
        table: &ObjectName,
        change: impl FnOnce(&mut Vec<PublicationMembership>),
    ) -> bool {
        let mut memberships = self.list_memberships(table);
        change(&mut memberships);
        if memberships == self.list_memberships(table) {
            return false;
        }
        let values = memberships.into_iter().flat_map(|it| [it.publication, it.columns, it.filter]);
        self.annotate(table, AnnotationKind::Publications, values.collect());
        true
    }

    pub(crate) fn rename_published_column(&mut self, table: &ObjectName, from: &str, to: &str) {
        let replace = |source: &str, ranges: Vec<Range<usize>>| {
            apply_edits(source, ranges.into_iter().map(|range| (range, quote_always(to))).collect())
        };
        self.edit_memberships(table, |memberships| {
            for member in memberships {
                member.columns = replace(&member.columns, locate_in_list(&member.columns, from));
                member.filter = replace(&member.filter, locate_in_filter(&member.filter, from));
            }
        });
    }

    pub(crate) fn publishes_all_tables(&self, publication: &ObjectName) -> bool {
        self.find_annotation(publication, &ObjectPart::WHOLE, AnnotationKind::AllTables).is_some()
    }
}
