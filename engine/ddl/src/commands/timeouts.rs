//! `ALTER ROLE ... SET statement_timeout`. It takes effect only with `aerodb.postgres_rules`, so an
//! invalid value is an error only then.

use aerodb_sql::{SqlError, SqlResult, sqlstate};

use super::database_settings::read_setting_name;
use super::reader::DefinitionReader;
use crate::syntax::cursor::{StatementCursor, refuse};

/// The units of a duration, in milliseconds.
const UNITS: [(&str, f64); 7] =
    [("", 1.0), ("us", 1e-3), ("ms", 1.0), ("s", 1e3), ("min", 6e4), ("h", 3.6e6), ("d", 8.64e7)];

fn parse_milliseconds(value: &str) -> Option<u64> {
    let number = value.trim_end_matches(char::is_alphabetic);
    let (_, factor) = UNITS.iter().find(|(unit, _)| *unit == &value[number.len()..])?;
    let milliseconds = (number.trim().parse::<f64>().ok()? * factor).round();
    (0.0..=f64::from(i32::MAX)).contains(&milliseconds).then_some(milliseconds as u64)
}

impl DefinitionReader {
    /// Applies the `SET` or `RESET` of `ALTER ROLE` if it concerns the timeout.
    pub(super) fn read_timeout(
        &mut self,
        mut cursor: StatementCursor<'_>,
        role: &str,
    ) -> SqlResult<()> {
        let is_reset = cursor.eat_any(&["set", "reset"]) == Some("reset");
        if !matches!(read_setting_name(&mut cursor).as_deref(), Ok("statement_timeout" | "all")) {
            return Ok(());
        }
        cursor.eat_any(&["to", "="]);
        // The planner does not know the session's timeout.
        if self.model.postgres_rules && cursor.eat("from current") {
            return Err(refuse("SET statement_timeout FROM CURRENT", "Write the value instead."));
        }
        if is_reset || cursor.eat_any(&["default", "from current"]).is_some() {
            self.model.statement_timeouts_ms.remove(role);
            return Ok(());
        }
        let value = cursor.take_until(&[]).trim_matches(['\'', '"', ' ']);
        if let Some(milliseconds) = parse_milliseconds(value) {
            self.model.statement_timeouts_ms.insert(role.to_owned(), milliseconds);
        } else if self.model.postgres_rules {
            let message =
                format!("invalid statement_timeout \"{value}\": expected a duration such as '8s'");
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        }
        Ok(())
    }
}
