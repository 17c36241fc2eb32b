//! Prints the definitions of a snapshot as PostgreSQL does. `aerodb_sql::print` prints their
//! expressions and queries.

mod constraints;
mod indexes;
mod references;
mod relations;
mod routines;
mod schema;
mod triggers;

use aerodb_sql::FullName;
use aerodb_sql::print::{DefinitionPrinter, RowContext, TextStyle};

pub(super) use references::{REDACTED_MARK, TextKind, TextReference};
pub(super) use routines::ArgumentList;
pub(super) use schema::VisibleSchema;

use super::objects::SearchPath;
use super::quoting::quote_key;
use super::snapshot::CatalogSnapshot;

/// The path with which every user-defined name gets its schema.
const EMPTY_PATH: SearchPath<'static> = Some(&[]);

pub(crate) struct CatalogPrinter<'p> {
    pub(super) catalog: &'p CatalogSnapshot,
    pub(super) path: SearchPath<'p>,
    pub(super) style: TextStyle,
    pub(super) sql: DefinitionPrinter<'p>,
}

impl CatalogPrinter<'_> {
    fn print_condition(&mut self, table: &FullName, source: &str) -> String {
        self.sql.print_expression(source, "boolean", RowContext::Table(table))
    }

    /// The relation of an index, trigger or rule. Only the pretty style can omit its schema.
    fn print_target(&self, key: &FullName) -> String {
        match self.style {
            TextStyle::Plain => quote_key(key),
            TextStyle::Pretty => self.catalog.print_relation(key, self.path),
        }
    }
}
