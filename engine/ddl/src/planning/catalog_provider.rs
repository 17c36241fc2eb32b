//! Provides `pg_catalog` and `information_schema` to the engine and the interpreter. This crate
//! depends on both of them, so they reach it through traits that are registered at startup.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use aerodb_engine::sql::{CatalogProvider, CatalogSources, install_catalog_provider};
use aerodb_proto::SqlOwnerRole;
use aerodb_sql::catalog::system::{SystemFunction, SystemLibrary};
use aerodb_sql::{SqlResult, SqlTable, SystemCatalog};

use super::loaded_model::{AccessRules, LoadedModel};
use super::stored_collections::CollectionConverter;
use super::{StoredCatalog, run_guarded};
use crate::syntax::cursor::refuse;
use crate::system_catalog::declarations::{PG_CATALOG, SETTINGS, find_declaration};
use crate::system_catalog::functions::list_signatures;
use crate::system_catalog::snapshot::CatalogSnapshot;

/// Makes `pg_catalog` and `information_schema` available to all SQL in this process. A node must
/// call it before it opens its state.
pub fn install_system_catalog() {
    install_catalog_provider(&DefinitionProvider);
}

struct DefinitionProvider;

impl SystemLibrary for DefinitionProvider {
    fn find_relation(&self, schema: &str, name: &str) -> SqlResult<Option<&Arc<SqlTable>>> {
        // Both schemas share one list of declarations. Those named `pg_*` are in `pg_catalog`.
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
        list_signatures()
    }

    fn read_setting(&self, name: &str) -> Option<&str> {
        let setting = SETTINGS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        setting.map(|(_, value)| value)
    }
}

impl CatalogProvider for DefinitionProvider {
    fn describe(&self, sources: &CatalogSources<'_>) -> SqlResult<Arc<dyn SystemCatalog>> {
        let snapshot = inspect_model(sources, |loaded| {
            if loaded.is_independent {
                CatalogSnapshot::of_typed_tables(loaded.model.clone(), sources.schema)
            } else {
                CatalogSnapshot::new(loaded.model.clone(), sources.schema)
            }
        });
        Ok(Arc::new(snapshot?))
    }

    fn describe_role(&self, sources: &CatalogSources<'_>, name: &str) -> SqlResult<SqlOwnerRole> {
        Ok(inspect_model(sources, |loaded| loaded.model.clone())?.describe_owner_role(name))
    }
}

/// What the last call of [`inspect_model`] has converted and loaded.
#[derive(Default)]
struct LatestModel {
    converter: CollectionConverter,
    loaded: Option<LoadedModel>,
}

fn inspect_model<T>(
    sources: &CatalogSources<'_>,
    inspect: impl FnOnce(&LoadedModel) -> T,
) -> SqlResult<T> {
    static LATEST: LazyLock<Mutex<LatestModel>> = LazyLock::new(Mutex::default);
    let mut latest = LATEST.lock().unwrap_or_else(PoisonError::into_inner);
    let stored = StoredCatalog {
        definitions: sources.definitions.clone().into(),
        collections: latest.converter.convert(sources.collections),
        ..StoredCatalog::default()
    };
    let earlier = latest.loaded.as_ref();
    let loaded = run_guarded(|| LoadedModel::new(&stored, AccessRules::Stored, earlier));
    Ok(inspect(latest.loaded.insert(loaded.map_err(|failure| failure.error)?)))
}
