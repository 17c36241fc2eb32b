//! [`CatalogHost`], the host capability for the system catalog and for JSON Schemas, and its
//! fallback for the hosts that implement `WithoutCatalog`.

use std::sync::Arc;

use crate::base::{SqlError, SqlResult};
use crate::plan::host::SystemCatalog;
use crate::value::SqlMeter;

/// Provides the system catalog, and compiles JSON Schemas.
pub trait CatalogHost {
    /// The system catalog for the definitions that the call runs with.
    fn open_system_catalog(&mut self) -> SqlResult<Arc<dyn SystemCatalog>>;

    /// Called when the code reads a definition whose text differs from what PostgreSQL would print.
    /// Fails with `reason` if the host cannot allow that, because a migration could branch on the
    /// text.
    fn accept_inexact_definition(&mut self, reason: &SqlError) -> SqlResult<()>;

    /// Compiles a JSON Schema, and charges for it.
    fn compile_json_schema(
        &self,
        source: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<Arc<dyn CompiledJsonSchema>>;
}

/// A host that refuses to read the system catalog and to validate JSON Schemas.
pub trait WithoutCatalog {}

impl<Host: WithoutCatalog> CatalogHost for Host {
    fn open_system_catalog(&mut self) -> SqlResult<Arc<dyn SystemCatalog>> {
        refuse!("reading the system catalog in this context", "Read it in a query or a function.")
    }

    fn accept_inexact_definition(&mut self, _: &SqlError) -> SqlResult<()> {
        Ok(())
    }

    fn compile_json_schema(
        &self,
        _: &str,
        _: &mut SqlMeter,
    ) -> SqlResult<Arc<dyn CompiledJsonSchema>> {
        refuse!("validating a JSON Schema in this context", "Do it in a query or a function.")
    }
}

/// The result of [`CatalogHost::compile_json_schema`].
pub trait CompiledJsonSchema: Send + Sync {
    /// Its approximate memory.
    fn count_bytes(&self) -> usize;

    /// Whether `json` is valid under the schema.
    fn accepts(&self, json: &str, meter: &mut SqlMeter) -> SqlResult<bool>;
}
