//! Scans the relations of the system catalog, and calls its functions.

use std::sync::Arc;

use crate::base::{SqlError, SqlResult};
use crate::catalog::system::{CatalogVersion, ListedSetting, SourceAccess, TemporaryRelation};
use crate::catalog::{SearchPath, SqlTable};
use crate::plan::host::{ScanPage, ScanRequest, SystemCatalog, SystemContext};
use crate::run::SqlSession;
use crate::value::{SqlMeter, SqlType, SqlValue, StructuredType};

/// The state of the session that reads a [`SystemCatalog`].
struct CatalogReader<'c, 'a> {
    session: &'c mut SqlSession<'a>,
    path: SearchPath<'c>,
}

impl SystemContext for CatalogReader<'_, '_> {
    fn meter(&mut self) -> &mut SqlMeter {
        &mut self.session.meter
    }

    fn now_micros(&self) -> i64 {
        self.session.host.now_micros()
    }

    fn search_path(&self) -> Option<&[String]> {
        self.path
    }

    fn role(&self) -> &str {
        self.session.current_role()
    }

    fn source_access(&self) -> SourceAccess {
        if self.session.has_owner_rights() {
            SourceAccess::Full
        } else if self.session.confinement.login.is_some()
            && self.session.confinement.authors.is_empty()
        {
            // A login role sees the source of its own objects, but not while it runs stored code
            // that a login role has written, which could pass that source on.
            SourceAccess::Owned
        } else if self.session.host.can_list_definitions() {
            SourceAccess::Redacted
        } else {
            SourceAccess::Denied
        }
    }

    fn measure_table(&self, id: u32) -> SqlResult<u64> {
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

    fn count_committed_rows(&self, id: u32) -> SqlResult<Option<u64>> {
        self.session.host.count_committed_rows(id)
    }

    fn is_populated(&mut self, view: &SqlTable) -> SqlResult<bool> {
        // `None` means that the view was never refreshed, which counts as populated.
        Ok(self.session.host.is_populated(view)? != Some(false))
    }

    fn read_last_value(&mut self, name: &str) -> SqlResult<SqlValue> {
        self.session.read_last_sequence_value(name)
    }

    fn read_temporary_serial(&self, table: &str, column: &str) -> Option<i64> {
        self.session.temporary.find_last_serial(table, column)
    }

    fn charge_build(&mut self, key: (u32, u32), units: usize) -> SqlResult<()> {
        let meter = &mut self.session.meter;
        if meter.catalog_builds.insert(key) { meter.spend(units) } else { Ok(()) }
    }

    fn load_extended_catalog(
        &mut self,
        base: &CatalogVersion,
        extend: &dyn Fn(&[TemporaryRelation]) -> Arc<dyn SystemCatalog>,
    ) -> SqlResult<Option<Arc<dyn SystemCatalog>>> {
        self.session.load_extended_catalog(base, extend)
    }

    fn report_inexact_definition(&mut self, reason: &SqlError) -> SqlResult<()> {
        self.session.host.accept_inexact_definition(reason)?;
        let message = format!("a definition is shown as it was written: {}", reason.message);
        self.session.host.report_notice("warning", &message);
        Ok(())
    }

    fn list_settings(&mut self, constants: &[&str]) -> SqlResult<Vec<ListedSetting>> {
        self.session.list_settings(constants)
    }

    fn quotes_all_identifiers(&self) -> bool {
        self.session.settings.get("quote_all_identifiers").is_some_and(|value| &**value == "on")
    }

    fn zone(&self) -> &crate::value::SessionZone {
        &self.session.meter.zone
    }

    fn authorize_schema(&self, schema: &str) -> SqlResult<()> {
        self.session.authorize_schema(schema)
    }
}

impl SqlSession<'_> {
    /// Reads a page of a relation in `pg_catalog` or `information_schema`.
    pub(crate) fn scan_system_relation(
        &mut self,
        request: &ScanRequest<'_>,
    ) -> SqlResult<ScanPage> {
        let catalog = self.host.open_system_catalog()?;
        catalog.scan(request, &mut CatalogReader { session: self, path: None })
    }

    /// Calls a function that the system catalog implements, such as `to_regclass`.
    pub(crate) fn call_system_function(
        &mut self,
        name: &str,
        arguments: &[SqlValue],
        result: &SqlType,
        path: SearchPath<'_>,
    ) -> SqlResult<SqlValue> {
        // DDL in a function runs after the statement, so refuse a lookup that it could affect.
        self.check_postponed_lookup(name, arguments)?;
        // Temporary tables belong to the session, so look for one before asking the catalog.
        if let ("to_regclass" | "regclass", [SqlValue::Text(relation)]) = (name, arguments)
            && let Some(temporary) = self.identify_temporary(relation, path)
        {
            return Ok(temporary);
        }
        let catalog = self.host.open_system_catalog()?;
        catalog.call(name, arguments, result, &mut CatalogReader { session: self, path })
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
