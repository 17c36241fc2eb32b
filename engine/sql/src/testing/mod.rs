//! A database in memory, for tests and fuzzing. It is also the reference for [`crate::SqlHost`].

mod built_ins;
mod disks;
mod host;
mod schema;

pub use built_ins::{BuiltInOverload, cast_value};
pub use disks::{FullDisk, MemoryDisk};
pub use host::{MemoryHost, RowPolicy};

use crate::base::{SqlLimits, SqlResult};
use crate::catalog::SqlCatalog;
use crate::run::SqlSession;
use crate::syntax::commands::definitions::SqlStatement;
use crate::syntax::tokens::split_script;
use crate::value::{JsonValue, SqlValue};

/// A catalog with its data.
pub struct MemoryDatabase {
    /// The definitions.
    pub catalog: SqlCatalog,
    /// The data and the caller.
    pub host: MemoryHost,
    /// The limits of each statement.
    pub limits: SqlLimits,
    /// The work units of the last statement or RPC.
    pub last_units: u64,
}

impl Default for MemoryDatabase {
    fn default() -> Self {
        Self {
            catalog: SqlCatalog::default(),
            host: MemoryHost::default(),
            // Generated test cases need more work units than a server allows.
            limits: SqlLimits { steps_max: 400_000, ..SqlLimits::WRITING },
            last_units: 0,
        }
    }
}

impl MemoryDatabase {
    /// Runs a script, and returns the rows of its last statement as PostgreSQL writes records. The
    /// script can also create tables, enums and sequences.
    pub fn run(&mut self, script: &str) -> SqlResult<Vec<String>> {
        let mut rows = Vec::new();
        for source in split_script(script)? {
            rows.clear();
            if schema::apply_schema_change(self, source)? {
                continue;
            }
            let statement = SqlStatement::parse(source)?;
            if statement.is_definition() {
                self.catalog.define(&statement)?;
                continue;
            }
            let result = self.with_session(|session| session.execute(&statement, &[]))?;
            rows.extend(
                result.rows.into_iter().map(|row| SqlValue::row(&result.row_type, row).to_string()),
            );
        }
        Ok(rows)
    }

    /// Calls a function of the schema `public` with a JSON object, and returns JSON.
    pub fn call(&mut self, name: &str, arguments: &str) -> SqlResult<String> {
        let names = JsonValue::list_member_names(arguments)?;
        let names: Vec<_> = names.iter().map(|name| &**name).collect();
        let function = self.catalog.find_rpc("public", name, &names)?.clone();
        Ok(self.with_session(|session| session.call(&function, arguments))?.to_json()?.to_string())
    }

    /// Runs one transaction.
    pub fn with_session<T>(&mut self, run: impl FnOnce(&mut SqlSession<'_>) -> T) -> T {
        let mut session = SqlSession::new(&self.catalog, &mut self.host, self.limits);
        let result = run(&mut session);
        self.last_units = session.meter().units();
        result
    }
}
