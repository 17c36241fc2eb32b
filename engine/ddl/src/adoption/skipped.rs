//! Looks up the statements that were skipped while reading a PostgreSQL database for migration.
//!
//! [`LenientReader`] does not fail on a statement that AeroDB cannot apply, but records it as a
//! [`SkippedPart`]. A *place* is the file and line of a statement, for the migration report.

use aerodb_sql::FullName;

use super::source::SourceDatabase;
use crate::planning::lenient::{
    LenientReader, ObjectKind, SkippedPart, StatementAction, StatementSubject,
};
use crate::syntax::tokens::{TokenCursor, tokenize};

/// A `CHECK` constraint.
#[derive(Clone, Debug, Default)]
pub struct TableCheck {
    /// The name.
    pub name: String,
    /// The condition, which is not false for any row.
    pub expression: String,
    /// It is `NOT VALID`, so existing rows can violate it.
    pub is_unvalidated: bool,
    /// The file and line of the statement that creates the constraint.
    pub place: String,
}

/// The skipped statements that would create an object of this kind.
pub(super) fn list_created(
    lenient: &LenientReader,
    kind: ObjectKind,
) -> impl Iterator<Item = &SkippedPart> {
    lenient.list_current(kind).filter(|part| part.subject.action == StatementAction::Create)
}

/// Whether a skipped statement would have replaced or changed this object.
pub(super) fn is_skipped(lenient: &LenientReader, subject: &StatementSubject) -> bool {
    lenient.list_current(subject.kind).any(|part| {
        let other = &part.subject;
        other.key == subject.key
            && match other.action {
                StatementAction::Grant | StatementAction::Revoke => false,
                // A standalone object, such as a view, is identified by its key alone.
                _ if subject.kind.is_whole() => true,
                // For a part of a table, such as a trigger, the key names only the table.
                action => action == StatementAction::Create && other.name == subject.name,
            }
    })
}

/// The condition of the first `CHECK` clause of a constraint or a domain.
pub(super) fn find_check_condition(statement: &str) -> Option<&str> {
    let tokens = tokenize(statement);
    let mut cursor = TokenCursor(&tokens);
    cursor.take_until(&["check"]);
    cursor.eat("check (");
    let condition = cursor.take_until(&[")"]).0;
    Some(&statement[condition.first()?.offset..condition.last()?.end])
}

impl SourceDatabase {
    /// The file and line of the statement with the index `origin`.
    pub(super) fn find_place(&self, origin: usize) -> &str {
        self.statements.get(origin).map_or("", |statement| statement.place.as_str())
    }

    /// Returns the file and line of the statement that creates an object. For a constraint or an
    /// index, `key` is the table and `name` is the object's own name.
    pub(super) fn locate(&self, kind: ObjectKind, key: &FullName, name: &str) -> String {
        self.find_place(self.lenient.find_origin(&StatementSubject::new(kind, key, name)))
            .to_owned()
    }

    /// The checks of a table that `lenient` has left out.
    pub(super) fn list_skipped_checks(
        &self,
        lenient: &LenientReader,
        key: &FullName,
    ) -> Vec<TableCheck> {
        let describe = |part: &SkippedPart| TableCheck {
            name: part.subject.name.clone(),
            expression: find_check_condition(&part.text).unwrap_or(&part.text).to_owned(),
            is_unvalidated: false,
            place: self.find_place(part.origin).to_owned(),
        };
        let parts = list_created(lenient, ObjectKind::Check);
        parts.filter(|part| part.subject.key == *key).map(describe).collect()
    }
}
