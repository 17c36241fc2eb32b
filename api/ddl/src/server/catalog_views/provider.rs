//! Implements the traits through which the engine and the interpreter reach the system catalog.

use std::sync::Arc;

use aerodb_engine::sql::{CatalogProvider, CatalogSources, install_catalog_provider};
use aerodb_sql::system::{SystemCatalog, SystemContext, SystemFunction, SystemLibrary};
use aerodb_sql::{ScanPage, ScanRequest, SqlResult, SqlTable, SqlType, SqlValue};

use super::declarations::{PG_CATALOG, SETTINGS, find_declaration};
use super::snapshot::CatalogSnapshot;
use super::{functions, scan};
use crate::server::cursor::refuse;
use crate::server::load::load_stored;
use crate::server::{StoredCatalog, StoredCollection, run_guarded};

/// Makes `pg_catalog` and `information_schema` available to all SQL in this process. A node must
/// call it before it opens its state.
pub fn install_system_catalog() {
    install_catalog_provider(&DefinitionProvider);
}

struct DefinitionProvider;

impl SystemLibrary for DefinitionProvider {
    fn find_relation(&self, schema: &str, name: &str) -> SqlResult<Option<&Arc<SqlTable>>> {
        if name.starts_with("pg_") != (schema == PG_CATALOG) {
            return Ok(None);
        }
        let Some(relation) = find_declaration(name) else { return Ok(None) };
        let Some(table) = &relation.table else {
            let what = format!("the system relation {schema}.{name}");
            return Err(refuse(&what, "Use the relations that the SQL reference lists."));
        };
        Ok(Some(table))
    }

    fn list_functions(&self) -> Vec<SystemFunction> {
        functions::list_signatures()
    }

    fn read_setting(&self, name: &str) -> Option<&str> {
        let setting = SETTINGS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        setting.map(|(_, value)| value)
    }
}

impl CatalogProvider for DefinitionProvider {
    fn describe(&self, sources: &CatalogSources<'_>) -> SqlResult<Arc<dyn SystemCatalog>> {
        let collections = sources.collections.iter().map(|collection| {
            StoredCollection {
                name: collection.name.clone(),
                table: collection.sql_table.as_deref().cloned(),
                has_integer_ids: collection.integer_ids,
            }
            .into()
        });
        let stored = StoredCatalog {
            definitions: sources.definitions.clone(),
            collections: collections.collect(),
            ..StoredCatalog::default()
        };
        let model = run_guarded(|| load_stored(&stored)).map_err(|failure| failure.error)?;
        Ok(Arc::new(CatalogSnapshot::new(model, sources.schema)))
    }
}

impl SystemCatalog for CatalogSnapshot {
    fn scan(
        &self,
        request: &ScanRequest<'_>,
        context: &mut SystemContext<'_, '_>,
    ) -> SqlResult<ScanPage> {
        scan::read_page(self, request, context)
    }

    fn estimate_rows(&self, request: &ScanRequest<'_>) -> SqlResult<usize> {
        Ok(scan::estimate_rows(self, request))
    }

    fn call(
        &self,
        name: &str,
        arguments: &[SqlValue],
        result: &SqlType,
        context: &mut SystemContext<'_, '_>,
    ) -> SqlResult<SqlValue> {
        functions::call_function(self, name, arguments, result, context)
    }
}

/// A catalog without rows, for queries that run only to check their names and types.
pub(in crate::server) struct EmptyCatalog;

impl SystemCatalog for EmptyCatalog {
    fn scan(&self, _: &ScanRequest<'_>, _: &mut SystemContext<'_, '_>) -> SqlResult<ScanPage> {
        Ok(ScanPage::default())
    }

    fn estimate_rows(&self, _: &ScanRequest<'_>) -> SqlResult<usize> {
        Ok(0)
    }

    fn call(
        &self,
        _: &str,
        _: &[SqlValue],
        _: &SqlType,
        _: &mut SystemContext<'_, '_>,
    ) -> SqlResult<SqlValue> {
        Ok(SqlValue::Null)
    }
}
