//! Lists the check constraints, views and extensions of a PostgreSQL database that is being
//! migrated (the *source*). Checks and extensions include those that were *skipped*, which means
//! that AeroDB could not apply their statements.
//!
//! `lenient` is the reader that has applied the source's statements and recorded the skipped ones.
//! Its *model* holds the definitions that it accepted.

use aerodb_sql::FullName;

use super::skipped::{TableCheck, is_skipped, list_created};
use super::source::SourceDatabase;
use super::tables::SourceTable;
use crate::model::{ModelCheck, ModelColumn};
use crate::planning::lenient::{ObjectKind, StatementSubject};

/// The part name with which `locate` finds an object itself, instead of one of its constraints.
const WHOLE_OBJECT: &str = "";

/// The constraints that a column has through its domain.
#[derive(Default)]
pub struct DomainConstraints {
    /// Whether the domain is `NOT NULL`.
    pub is_not_null: bool,
    /// The domain's check constraints, in which `VALUE` stands for the column.
    pub checks: Vec<TableCheck>,
}

/// A view of a source.
pub struct SourceView<'s> {
    /// Its schema and name.
    pub key: &'s FullName,
    /// `None` if the view renames its columns, or if a skipped statement may have changed it.
    pub query: Option<&'s str>,
    /// The file and line of its `CREATE VIEW`.
    pub place: String,
}

fn to_table_check(check: &ModelCheck, place: String) -> TableCheck {
    let ModelCheck { name, expression, is_unvalidated } = check.clone();
    TableCheck { name, expression, is_unvalidated, place }
}

impl SourceDatabase {
    /// The checks of a table.
    pub fn list_checks(&self, table: &SourceTable) -> Vec<TableCheck> {
        let locate = |check: &ModelCheck| {
            to_table_check(check, self.locate(ObjectKind::Check, &table.key, &check.name))
        };
        table
            .checks
            .iter()
            .map(locate)
            .chain(self.list_skipped_checks(&self.lenient, &table.key))
            .collect()
    }

    /// Returns the constraints of the domain of `column`. Returns `None` for any other type,
    /// including an array of a domain.
    pub fn find_domain(&self, column: &ModelColumn) -> Option<DomainConstraints> {
        let key = column.column_type.named()?;
        let domain = self.lenient.reader.model.domains().get(key)?;
        let checks = domain
            .checks
            .iter()
            .map(|it| to_table_check(it, self.locate(ObjectKind::Type, key, WHOLE_OBJECT)));
        (!column.column_type.is_array).then(|| DomainConstraints {
            is_not_null: domain.is_not_null,
            checks: checks.collect(),
        })
    }

    /// The views that the reader has accepted. The others are reported as skipped.
    pub fn list_views(&self) -> impl Iterator<Item = SourceView<'_>> {
        self.lenient.reader.model.views().iter().map(|(key, view)| {
            let is_plain = view.columns.is_empty()
                && !is_skipped(
                    &self.lenient,
                    &StatementSubject::new(ObjectKind::View, key, WHOLE_OBJECT),
                );
            SourceView {
                key,
                query: is_plain.then_some(view.query.as_str()),
                place: self.locate(ObjectKind::View, key, WHOLE_OBJECT),
            }
        })
    }

    /// The name of each extension, and where it is created.
    pub fn list_extensions(&self) -> Vec<(&str, String)> {
        // Statements about extensions are recorded under this placeholder key, and differ by name.
        let public = FullName::new("public", String::new());
        let created = self.lenient.reader.model.extensions.iter();
        let created =
            created.map(|name| (name.as_str(), self.locate(ObjectKind::Extension, &public, name)));
        let skipped = list_created(&self.lenient, ObjectKind::Extension);
        let skipped =
            skipped.map(|it| (it.subject.name.as_str(), self.find_place(it.origin).to_owned()));
        created.chain(skipped).collect()
    }
}
