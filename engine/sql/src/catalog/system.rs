//! The interface to PostgreSQL's system catalog: `pg_catalog`, `information_schema`, and functions
//! such as `to_regclass`. The interpreter knows none of their content.
//!
//! The [`SystemLibrary`] declares the relations and functions. Like the registry of built-in
//! functions, it is the same for every database. A [`SystemCatalog`] has the rows for one version
//! of the definitions, and comes from [`crate::CatalogHost::open_system_catalog`].

use std::sync::{Arc, OnceLock};

use crate::base::{SqlError, SqlMeter, SqlResult};
use crate::builtins::system::install_functions;
pub use crate::builtins::system::{PRINT_FUNCTION, SystemFunction};
use crate::catalog::{SearchPath, SqlTable, expand_search_path};
use crate::plan::host::{ScanPage, ScanRequest};
use crate::run::SqlSession;
pub use crate::run::connection::listed_settings::ListedSetting;
pub use crate::run::temporary_tables::listing::{
    CatalogVersion, LISTED_TEMPORARY_SCHEMA, TemporaryRelation,
};
pub use crate::syntax::keywords::IndexOptions;
pub use crate::syntax::keywords::SerialKind;
use crate::syntax::tree::QualifiedName;
use crate::value::wire::{WireColumn, WireType};
use crate::value::{DeclaredType, SqlType, SqlValue, StructuredType};

/// The schemas of the system relations.
pub const SYSTEM_SCHEMAS: [&str; 2] = ["pg_catalog", "information_schema"];

/// The function that computes `TG_RELID` from the schema and the name of a table.
pub const RELATION_OID_FUNCTION: &str = "pg_catalog.tg_relid";

/// Declares the system relations and functions.
pub trait SystemLibrary: Sync {
    /// The relation with this name. Fails for one that only PostgreSQL has.
    fn find_relation(&self, schema: &str, name: &str) -> SqlResult<Option<&Arc<SqlTable>>>;

    /// All functions.
    fn list_functions(&self) -> Vec<SystemFunction>;

    /// The value of a constant setting, such as `server_version`.
    fn read_setting(&self, name: &str) -> Option<&str>;
}

/// The content of the system relations for one version of the definitions. It checks the caller's
/// rights, and charges for its work regardless of what it has cached.
pub trait SystemCatalog: Send + Sync {
    /// Reads rows of a system relation.
    fn scan(
        &self,
        request: &ScanRequest<'_>,
        context: &mut SystemContext<'_, '_>,
    ) -> SqlResult<ScanPage>;

    /// How many rows a scan would examine.
    fn estimate_rows(&self, request: &ScanRequest<'_>) -> SqlResult<usize>;

    /// How clients know a type. A domain is described as its base type.
    fn identify_type(&self, _resolved: &SqlType, _declared: &DeclaredType) -> WireType {
        WireType::UNKNOWN
    }

    /// How clients know a column of a table.
    fn identify_column(&self, _table: &SqlTable, _name: &str) -> Option<WireColumn> {
        None
    }

    /// The type that a client names by its OID.
    fn find_type(&self, oid: u32) -> SqlResult<SqlType> {
        bail!(crate::base::sqlstate::UNDEFINED_OBJECT, "type with OID {oid} does not exist")
    }

    /// The details that [`Self::find_type`] omits.
    fn find_declared_type(&self, _oid: u32) -> DeclaredType {
        DeclaredType::default()
    }

    /// Calls a [`SystemFunction`]. A cast to a type such as `regclass` calls the function with the
    /// name of that type, and passes `text` or an `oid`. A set is returned as an array.
    fn call(
        &self,
        name: &str,
        arguments: &[SqlValue],
        result: &SqlType,
        context: &mut SystemContext<'_, '_>,
    ) -> SqlResult<SqlValue>;
}

/// How much of the source text of definitions the running code can read. It can contain secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceAccess {
    /// Nothing.
    Denied,
    /// The text without literals and comments.
    Redacted,
    /// Everything of the objects that its role owns, and the rest as with `Redacted`.
    Owned,
    /// Everything.
    Full,
}

/// The state of the session that reads a [`SystemCatalog`].
pub struct SystemContext<'c, 'a> {
    session: &'c mut SqlSession<'a>,
    path: SearchPath<'c>,
}

impl SystemContext<'_, '_> {
    /// The meter of the call.
    pub fn meter(&mut self) -> &mut SqlMeter {
        &mut self.session.meter
    }

    /// The time of the transaction, in microseconds since 1970.
    pub fn now_micros(&self) -> i64 {
        self.session.host.now_micros()
    }

    /// The search path, unless it is the default.
    pub fn search_path(&self) -> Option<&[String]> {
        self.path
    }

    /// The value of `current_user`.
    pub fn role(&self) -> &str {
        self.session.current_role()
    }

    /// What the running code can read of the source text of definitions.
    pub fn source_access(&self) -> SourceAccess {
        if self.session.has_owner_rights() {
            SourceAccess::Full
        } else if self.session.confinement.login.is_some()
            && self.session.confinement.authors.is_empty()
        {
            SourceAccess::Owned
        } else if self.session.host.can_list_definitions() {
            SourceAccess::Redacted
        } else {
            SourceAccess::Denied
        }
    }

    /// The size in bytes of a table. It reveals rows that policies hide, so clients cannot read it.
    /// For a temporary table, `id` is its OID.
    pub fn measure_table(&self, id: u32) -> SqlResult<u64> {
        if self.source_access() == SourceAccess::Denied {
            bail!(
                crate::base::sqlstate::INSUFFICIENT_PRIVILEGE,
                "permission denied for the size of a table"
            );
        }
        if let Some(bytes) = self.session.temporary.measure_table(id)? {
            return Ok(bytes);
        }
        self.session.host.measure_table(id)
    }

    /// The number of committed rows of the table `id`, including those that policies hide.
    pub fn count_committed_rows(&self, id: u32) -> SqlResult<Option<u64>> {
        self.session.host.count_committed_rows(id)
    }

    /// Whether a materialized view can be read, which it cannot after `WITH NO DATA`.
    pub fn is_populated(&mut self, view: &SqlTable) -> SqlResult<bool> {
        Ok(self.session.host.is_populated(view)? != Some(false))
    }

    /// The last value of the sequence `schema.name`, or null if it is unused or hidden.
    pub fn read_last_value(&mut self, name: &str) -> SqlResult<SqlValue> {
        self.session.read_last_sequence_value(name)
    }

    /// The last value that a `serial` or identity column of a temporary table has drawn.
    pub fn read_temporary_serial(&self, table: &str, column: &str) -> Option<i64> {
        self.session.temporary.find_last_serial(table, column)
    }

    /// Charges for building something that the catalog then caches. A call pays once for each
    /// `key`, which the catalog chooses to identify the cached part.
    pub fn charge_build(&mut self, key: (u32, u32), steps: usize) -> SqlResult<()> {
        let meter = &mut self.session.meter;
        if meter.catalog_builds.insert(key) { meter.spend(steps) } else { Ok(()) }
    }

    /// If the session has temporary tables, returns the catalog that `extend` builds by adding them
    /// to `base`. The session keeps it until either changes.
    pub fn load_extended_catalog(
        &mut self,
        base: &CatalogVersion,
        extend: impl FnOnce(&[TemporaryRelation]) -> Arc<dyn SystemCatalog>,
    ) -> SqlResult<Option<Arc<dyn SystemCatalog>>> {
        self.session.load_extended_catalog(base, extend)
    }

    /// Warns that a definition is not printed as in PostgreSQL, or fails if the host needs that.
    pub fn report_inexact_definition(&mut self, reason: &SqlError) -> SqlResult<()> {
        self.session.host.accept_inexact_definition(reason)?;
        let message = format!("a definition is shown as it was written: {}", reason.message);
        self.session.host.report_notice("warning", &message);
        Ok(())
    }

    /// The rows of `pg_settings`. `constants` names the settings of the [`SystemLibrary`].
    pub fn list_settings(&mut self, constants: &[&str]) -> SqlResult<Vec<ListedSetting>> {
        self.session.list_settings(constants)
    }

    /// The value of `quote_all_identifiers`.
    pub fn quotes_all_identifiers(&self) -> bool {
        self.session.settings.get("quote_all_identifiers").is_some_and(|value| &**value == "on")
    }

    /// The session's time zone.
    pub fn zone(&self) -> &crate::value::SessionZone {
        &self.session.meter.zone
    }

    /// Fails unless the current role has `USAGE` on `schema`.
    pub fn authorize_schema(&self, schema: &str) -> SqlResult<()> {
        self.session.authorize_schema(schema)
    }
}

static INSTALLED: OnceLock<&'static dyn SystemLibrary> = OnceLock::new();

/// Makes the names of `library` known to all catalogs. Later calls have no effect.
pub fn install_library(library: &'static dyn SystemLibrary) {
    INSTALLED.get_or_init(|| {
        install_functions(library.list_functions());
        library
    });
}

pub(crate) fn read_setting(name: &str) -> Option<String> {
    INSTALLED.get()?.read_setting(name).map(str::to_owned)
}

/// The system relation `name`. Every search path includes `pg_catalog`.
pub(crate) fn find_relation(
    name: &QualifiedName,
    path: SearchPath<'_>,
) -> SqlResult<Option<&'static Arc<SqlTable>>> {
    let Some(installed) = INSTALLED.get() else { return Ok(None) };
    let implied = name.schema.is_none().then(|| "pg_catalog".to_owned());
    for schema in implied.into_iter().chain(expand_search_path(name, path).map(|key| key.schema)) {
        if SYSTEM_SCHEMAS.contains(&schema.as_str())
            && let Some(table) = installed.find_relation(&schema, &name.name)?
        {
            return Ok(Some(table));
        }
    }
    Ok(None)
}

impl SqlSession<'_> {
    pub(crate) fn scan_system_relation(
        &mut self,
        request: &ScanRequest<'_>,
    ) -> SqlResult<ScanPage> {
        let catalog = self.host.open_system_catalog()?;
        if matches!(request.table.definition.name.as_str(), "pg_locks" | "pg_stat_activity") {
            self.refuse_after_sleep("reading locks or sessions")?;
        }
        self.late_reads.record_catalog();
        catalog.scan(request, &mut SystemContext { session: self, path: None })
    }

    pub(crate) fn call_system_function(
        &mut self,
        name: &str,
        arguments: &[SqlValue],
        result: &SqlType,
        path: SearchPath<'_>,
    ) -> SqlResult<SqlValue> {
        self.check_postponed_lookup(name, arguments)?;
        if let ("to_regclass" | "regclass", [SqlValue::Text(relation)]) = (name, arguments)
            && let Some(temporary) = self.identify_temporary(relation, path)
        {
            return Ok(temporary);
        }
        let catalog = self.host.open_system_catalog()?;
        if matches!(name, "pg_blocking_pids" | "pg_cancel_backend" | "pg_terminate_backend") {
            self.refuse_after_sleep(name)?;
        }
        if name.starts_with("to_reg") {
            self.late_reads.record_catalog();
        }
        catalog.call(name, arguments, result, &mut SystemContext { session: self, path })
    }

    /// Converts a value. Unlike [`SqlValue::cast`], it can produce types such as `regclass`.
    #[inline]
    pub(crate) fn cast_value(
        &mut self,
        value: SqlValue,
        source: &SqlType,
        target: &SqlType,
        path: SearchPath<'_>,
    ) -> SqlResult<SqlValue> {
        if target.has_object_names() && source != target {
            return self.look_up_objects(value, source, target, path);
        }
        self.resolve_relative_times(value, target)?.cast(source, target, &mut self.meter)
    }

    /// Casts a name or OID to a type such as `regclass`, by looking it up in the system catalog.
    fn look_up_objects(
        &mut self,
        value: SqlValue,
        source: &SqlType,
        target: &SqlType,
        path: SearchPath<'_>,
    ) -> SqlResult<SqlValue> {
        if value.is_null() {
            return Ok(value);
        }
        if let SqlType::Structured(StructuredType::ObjectName(class)) = target {
            let is_number = matches!(value, SqlValue::Int(_)) || value.as_oid().is_some();
            let input = if is_number { SqlType::OID } else { SqlType::Text };
            let argument = value.cast(source, &input, &mut self.meter)?;
            return self.call_system_function(class.type_name(), &[argument], target, path);
        }

        // The target is an array such as `regclass[]`, so look up each element.
        let array = match value {
            SqlValue::Array(_) => value,
            other => other.cast(source, &SqlType::Text.to_array(), &mut self.meter)?,
        };
        array.require_one_dimension()?;
        let element = target.element().unwrap_or(target);
        let mut items = Vec::new();
        for item in array.items() {
            let object = self.look_up_objects(item.clone(), &SqlType::Unknown, element, path)?;
            self.meter.retain(object.measure().0)?;
            items.push(object);
        }
        Ok(array.with_items(items))
    }
}
