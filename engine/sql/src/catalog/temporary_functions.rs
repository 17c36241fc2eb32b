//! The functions that a connection has created in `pg_temp`. Its node keeps their definitions, and
//! a statement that names that schema runs with a copy of the catalog that includes them.

use std::borrow::Cow;
use std::sync::Arc;

use super::SqlCatalog;
use super::temporary_definitions::TEMPORARY_SCHEMA;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::syntax::commands::definitions::SqlStatement;
use crate::syntax::tokens::{TokenCursor, tokenize};

/// The maximum total size of one connection's temporary function definitions.
const FUNCTION_BYTES_MAX: usize = 1 << 20;

/// The `CREATE` statements of a connection's temporary functions. A clone shares them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemporaryFunctions(Vec<Arc<str>>);

impl TemporaryFunctions {
    /// The size of the definitions.
    pub fn count_bytes(&self) -> usize {
        self.0.iter().map(|source| source.len()).sum()
    }

    /// The definitions that the statement `source` may need: all of them if it mentions `pg_temp`,
    /// and otherwise none. As in PostgreSQL, the search path never finds a temporary function, so a
    /// call must name that schema. A false match only costs time.
    pub fn list_needed(&self, source: &str) -> Vec<String> {
        if self.0.is_empty() || !source.to_ascii_lowercase().contains(TEMPORARY_SCHEMA) {
            return Vec::new();
        }
        self.0.iter().map(|source| String::from(&**source)).collect()
    }

    /// Whether the DDL `source` creates or drops a temporary function.
    pub fn is_changed_by(source: &str) -> bool {
        let Ok(tokens) = tokenize(source) else { return false };
        let mut cursor = TokenCursor::new(&tokens);
        if cursor.eat_any(&["create or replace", "create", "drop"]).is_none()
            || cursor.eat_any(&["function", "procedure"]).is_none()
        {
            return false;
        }
        cursor.eat("if exists");
        cursor.read_qualified().is_ok_and(|it| it.schema.as_deref() == Some(TEMPORARY_SCHEMA))
    }

    /// Applies the `CREATE` or `DROP` statement `source`, and returns the new set of functions.
    ///
    /// # Errors
    /// If the statement is invalid, or the functions exceed their limit.
    pub fn apply(&self, catalog: &SqlCatalog, source: &str) -> SqlResult<Self> {
        let statement = SqlStatement::parse(&catalog.truncate_identifiers(source))?;
        if statement.dropped_names().iter().any(|name| name.schema != TEMPORARY_SCHEMA) {
            refuse!("dropping temporary and permanent functions at once", "Drop them separately.");
        }
        let permanent = catalog.without_temporary_functions();
        let mut catalog = permanent.with_temporary_functions(&self.0).into_owned();
        catalog.define(&statement)?;
        let mut changed = Self::default();
        for function in catalog.functions().filter(|it| it.name().0 == TEMPORARY_SCHEMA) {
            // A temporary function records no owner, so as a definer it would run with the rights
            // of `postgres`.
            if function.is_definer() {
                refuse!("SECURITY DEFINER on a temporary function", "Use a permanent function.");
            }
            changed.0.push(Arc::from(function.source()));
        }
        if changed.count_bytes() > FUNCTION_BYTES_MAX {
            let code = sqlstate::PROGRAM_LIMIT_EXCEEDED;
            return Err(SqlError::limit(code, "temporary_function_bytes_max", FUNCTION_BYTES_MAX));
        }
        Ok(changed)
    }
}

impl SqlCatalog {
    /// Returns this catalog with the temporary functions that `sources` create. They replace any
    /// that a migration in progress has created.
    pub fn with_temporary_functions(&self, sources: &[impl AsRef<str>]) -> Cow<'_, Self> {
        if sources.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut catalog = self.without_temporary_functions();
        for source in sources {
            // Ignore an error. It means that a type in the signature was dropped, and in PostgreSQL
            // that drops the function too.
            let _ = SqlStatement::parse(source.as_ref()).and_then(|it| catalog.define(&it));
        }
        Cow::Owned(catalog)
    }

    fn without_temporary_functions(&self) -> Self {
        let mut catalog = self.clone();
        for key in self.functions.keys().filter(|key| key.schema == TEMPORARY_SCHEMA) {
            catalog.functions.remove(key);
        }
        catalog.schema_grantees.remove(TEMPORARY_SCHEMA);
        catalog.reset_default_grantees();
        catalog.clear_plans();
        catalog
    }
}
