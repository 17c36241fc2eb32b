//! The traits between the interpreter and the system catalog: `SystemCatalog` provides the rows and
//! functions of `pg_catalog`, and `SystemContext` gives it access to the calling session.

use std::sync::Arc;

use super::{ScanPage, ScanRequest};
use crate::base::{SqlError, SqlResult};
use crate::catalog::SqlTable;
use crate::catalog::system::{CatalogVersion, ListedSetting, SourceAccess, TemporaryRelation};
use crate::value::wire::{WireColumn, WireType};
use crate::value::{DeclaredType, SqlMeter, SqlType, SqlValue};

/// The content of the system relations for one version of the definitions. It checks the caller's
/// rights, and charges for its work regardless of what it has cached.
pub trait SystemCatalog: Send + Sync {
    /// Reads rows of a system relation.
    fn scan(
        &self,
        request: &ScanRequest<'_>,
        context: &mut dyn SystemContext,
    ) -> SqlResult<ScanPage>;

    /// How many rows a scan would examine.
    fn estimate_rows(&self, request: &ScanRequest<'_>) -> SqlResult<usize>;

    /// The type as the wire protocol describes it to clients. A domain is described as its base
    /// type.
    fn identify_type(&self, _resolved: &SqlType, _declared: &DeclaredType) -> WireType {
        WireType::UNKNOWN
    }

    /// The column of a table as the wire protocol identifies it to clients.
    fn identify_column(&self, _table: &SqlTable, _name: &str) -> Option<WireColumn> {
        None
    }

    /// The type that a client names by its OID.
    fn find_type(&self, oid: u32) -> SqlResult<SqlType> {
        bail!(crate::base::sqlstate::UNDEFINED_OBJECT, "type with OID {oid} does not exist")
    }

    /// The declared details of the type `oid`, which the `SqlType` of [`Self::find_type`] lacks.
    fn find_declared_type(&self, _oid: u32) -> DeclaredType {
        DeclaredType::default()
    }

    /// Calls a `SystemFunction`. A cast to a type such as `regclass` calls the function with the
    /// name of that type, and passes `text` or an `oid`. A set is returned as an array.
    fn call(
        &self,
        name: &str,
        arguments: &[SqlValue],
        result: &SqlType,
        context: &mut dyn SystemContext,
    ) -> SqlResult<SqlValue>;
}

/// The state of the session that reads a [`SystemCatalog`].
pub trait SystemContext {
    /// The meter of the call.
    fn meter(&mut self) -> &mut SqlMeter;

    /// The time of the transaction, in microseconds since 1970.
    fn now_micros(&self) -> i64;

    /// The search path, unless it is the default.
    fn search_path(&self) -> Option<&[String]>;

    /// The value of `current_user`.
    fn role(&self) -> &str;

    /// What the running code can read of the source text of definitions.
    fn source_access(&self) -> SourceAccess;

    /// The size in bytes of a table. It reveals rows that policies hide, so clients cannot read it.
    /// For a temporary table, `id` is its OID.
    fn measure_table(&self, id: u32) -> SqlResult<u64>;

    /// The number of committed rows of the table `id`, including those that policies hide.
    fn count_committed_rows(&self, id: u32) -> SqlResult<Option<u64>>;

    /// Whether a materialized view can be read, which it cannot after `WITH NO DATA`.
    fn is_populated(&mut self, view: &SqlTable) -> SqlResult<bool>;

    /// The last value of the sequence `schema.name`, or null if it is unused or hidden.
    fn read_last_value(&mut self, name: &str) -> SqlResult<SqlValue>;

    /// The last value that a `serial` or identity column of a temporary table has drawn.
    fn read_temporary_serial(&self, table: &str, column: &str) -> Option<i64>;

    /// Charges for building something that the catalog then caches. A call pays once for each
    /// `key`, which the catalog chooses to identify the cached part.
    fn charge_build(&mut self, key: (u32, u32), units: usize) -> SqlResult<()>;

    /// If the session has temporary tables, returns the catalog that `extend` builds by adding them
    /// to `base`. The session keeps it until either changes.
    fn load_extended_catalog(
        &mut self,
        base: &CatalogVersion,
        extend: &dyn Fn(&[TemporaryRelation]) -> Arc<dyn SystemCatalog>,
    ) -> SqlResult<Option<Arc<dyn SystemCatalog>>>;

    /// Reports that a printed definition differs from PostgreSQL's. This is a warning, or an error
    /// if the host requires the exact text.
    fn report_inexact_definition(&mut self, reason: &SqlError) -> SqlResult<()>;

    /// The rows of `pg_settings`. `constants` names the settings of the `SystemLibrary`.
    fn list_settings(&mut self, constants: &[&str]) -> SqlResult<Vec<ListedSetting>>;

    /// The value of `quote_all_identifiers`.
    fn quotes_all_identifiers(&self) -> bool;

    /// The session's time zone.
    fn zone(&self) -> &crate::value::SessionZone;

    /// Fails unless the current role has `USAGE` on `schema`.
    fn authorize_schema(&self, schema: &str) -> SqlResult<()>;
}
