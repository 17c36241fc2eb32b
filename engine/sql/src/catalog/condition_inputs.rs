//! Determines what a condition can read, directly or through functions and views.
//!
//! A PL/pgSQL body is bound only when it runs, on its caller's search path. The analysis therefore
//! follows the names that the parser has recorded, and an unqualified name into every schema.

use std::collections::BTreeSet;

use super::SqlCatalog;
use super::own_writes::can_mean;
use crate::base::SqlResult;
use crate::catalog::lookup::is_built_in_call;
use crate::catalog::view::find_program;
use crate::syntax::commands::definitions::SqlStatement;

/// The built-in functions that read the clock, and that a policy can call.
const CLOCK_FUNCTIONS: [&str; 11] = [
    "age",
    "clock_timestamp",
    "current_date",
    "current_time",
    "current_timestamp",
    "localtime",
    "localtimestamp",
    "now",
    "statement_timestamp",
    "timeofday",
    "transaction_timestamp",
];

/// Everything besides its row and its caller that can change the result of a condition.
#[derive(Debug, Default)]
pub struct ConditionInputs {
    /// The IDs of the tables that it can read.
    pub tables: BTreeSet<u32>,
    /// Whether it can read the clock.
    pub reads_time: bool,
}

impl SqlCatalog {
    /// The inputs of the expression `source`. If they are unknown, they include everything.
    pub fn find_condition_inputs(&self, source: &str) -> ConditionInputs {
        self.trace_condition(source).ok().flatten().unwrap_or_else(|| ConditionInputs {
            tables: self.tables.values().map(|table| table.definition.id).collect(),
            reads_time: true,
        })
    }

    /// Returns `None` if the condition reaches dynamic SQL.
    fn trace_condition(&self, source: &str) -> SqlResult<Option<ConditionInputs>> {
        let statement = SqlStatement::parse(&format!("select ({source}\n)"))?;
        let reach = self.follow_names(vec![&find_program(&statement)?.summary]);
        if reach.is_dynamic {
            return Ok(None);
        }
        let mut inputs = ConditionInputs::default();
        for name in reach.calls {
            inputs.reads_time |=
                CLOCK_FUNCTIONS.contains(&name.name.as_str()) && is_built_in_call(name);
        }
        for name in reach.relations {
            let tables = self.tables.iter().filter(|(key, _)| can_mean(name, key));
            inputs.tables.extend(tables.map(|(_, table)| table.definition.id));
        }
        Ok(Some(inputs))
    }
}
