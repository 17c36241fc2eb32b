//! Runs `EXECUTE`. Its source is parsed and bound each time, and both are charged.

use super::QuerySite;
use crate::catalog::ProgramCache;
use crate::limits::{DYNAMIC_SOURCE_BYTES_MAX, too_complex};
use crate::syntax::program::{ProgramSyntax, RowCommand};
use crate::syntax::tokens::{parse_query, tokenize};
use crate::{QueryResult, RowType, SqlResult, SqlSession, SqlType, SqlValue, split_script};

/// Steps for starting the parser, and for each byte that it reads.
const PARSE_STEPS: usize = 256;
const PARSE_STEPS_PER_BYTE: usize = 8;

impl SqlSession<'_> {
    /// Runs `command` as [`Self::run_query`] does. Only a static statement counts as a write.
    pub(super) fn run_command(
        &mut self,
        site: &QuerySite<'_>,
        command: &RowCommand,
        rows_max: usize,
    ) -> SqlResult<(QueryResult, bool, bool)> {
        let (script, parameters) = match command {
            RowCommand::Static(id) => return self.run_query(site, *id, rows_max),
            RowCommand::Dynamic(script, parameters) => (*script, parameters),
        };
        let SqlValue::Text(script) = self.evaluate_as(site, script, &SqlType::Text)? else {
            bail!("22004", "query string argument of EXECUTE is null");
        };
        if script.len() > DYNAMIC_SOURCE_BYTES_MAX {
            return Err(too_complex("dynamic_source_bytes_max", DYNAMIC_SOURCE_BYTES_MAX));
        }
        self.meter.spend(script.len() * PARSE_STEPS_PER_BYTE)?;
        let (mut values, mut types) = (Vec::new(), Vec::new());
        for parameter in parameters {
            let (value, value_type) = self.evaluate(site, *parameter)?;
            self.meter.reserve(value.measure().0)?;
            values.push(value);
            types.push(value_type);
        }
        let site = QuerySite { values: &values, types: &types, ..*site };
        self.run_script(&site, &script, rows_max).map_err(|mut error| {
            // A position in the string would be taken for one in the function.
            error.position = None;
            error
        })
    }

    /// Returns the result of the last statement. The values of `site` are `$1`, `$2` and so on.
    fn run_script(
        &mut self,
        site: &QuerySite<'_>,
        script: &str,
        rows_max: usize,
    ) -> SqlResult<(QueryResult, bool, bool)> {
        let row_type = RowType::new(Vec::new())?;
        let mut output = (QueryResult { row_type, rows: Vec::new(), row_count: 0 }, false, false);
        // Without room for plans, binding is charged.
        let cache = &ProgramCache { variable_types: Vec::new(), plans: Vec::new() };
        for source in split_script(script)? {
            self.meter.spend(PARSE_STEPS + site.values.len())?;
            let positional = (0..site.values.len()).collect();
            let mut program = ProgramSyntax { positional, ..Default::default() };
            let query = parse_query(tokenize(source)?, &mut program.summary)?;
            program.queries.push((query, None));
            let site = QuerySite { program: &program, cache, ..*site };
            (output.0, output.1, _) = self.run_query(&site, 0, rows_max)?;
        }
        Ok(output)
    }
}
