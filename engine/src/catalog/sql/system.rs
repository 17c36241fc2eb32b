//! Connects `pg_catalog` and `information_schema` to the engine. Their content comes from the crate
//! that understands SQL definitions, which depends on this one.

use std::sync::{Arc, OnceLock};

use aerodb_proto::{SqlDefinitions, SqlOwnerRole};
use aerodb_sql::catalog::system::{SystemLibrary, install_library};
use aerodb_sql::{SqlResult, SystemCatalog};

use super::SqlSchema;
use super::errors::unsupported;
use crate::catalog::CollectionsById;

/// One version of the definitions.
pub struct CatalogSources<'s> {
    /// The user collections and those of service views, with only the fields that SQL reads.
    pub collections: &'s CollectionsById,
    /// The definitions that belong to no collection.
    pub definitions: &'s Arc<SqlDefinitions>,
    /// Their compiled form.
    pub schema: &'s Arc<SqlSchema>,
}

/// Implements the system catalog.
pub trait CatalogProvider: SystemLibrary {
    /// Describes `sources`. The result must depend on nothing else.
    ///
    /// # Errors
    /// When the stored definitions cannot be read.
    fn describe(&self, sources: &CatalogSources<'_>) -> SqlResult<Arc<dyn SystemCatalog>>;

    /// Derives the privileges and policies of the custom role `name`.
    ///
    /// # Errors
    /// When the stored definitions cannot be read.
    fn describe_role(&self, sources: &CatalogSources<'_>, name: &str) -> SqlResult<SqlOwnerRole>;
}

static PROVIDER: OnceLock<&'static dyn CatalogProvider> = OnceLock::new();

/// Sets the provider of this process. Call it before an engine opens, because stored views can name
/// system relations. Later calls have no effect.
pub fn install_catalog_provider(provider: &'static dyn CatalogProvider) {
    let installed: &'static dyn CatalogProvider = *PROVIDER.get_or_init(|| provider);
    install_library(installed);
}

pub(super) fn find_provider() -> SqlResult<&'static dyn CatalogProvider> {
    let refuse = || unsupported("this binary has no system catalog", "Run the SQL on a node.");
    PROVIDER.get().copied().ok_or_else(refuse)
}
