//! The timeouts that `ALTER DATABASE` and `ALTER ROLE` set. Those of the database and of logins
//! apply to new connections. The `statement_timeout` of an API role takes effect only with
//! `aerodb.postgres_rules`, so an invalid value for such a role is an error only then.

use aerodb_proto::SqlDefaultTimeout;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::database_settings::read_setting_name;
use super::reader::DefinitionReader;
use crate::model::roles::can_be_login;
use crate::syntax::cursor::{StatementCursor, refuse};

const STATEMENT_TIMEOUT: &str = "statement_timeout";
const TIMEOUTS: [&str; 5] = [
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "lock_timeout",
    STATEMENT_TIMEOUT,
    "transaction_timeout",
];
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
    /// Applies a `SET` or `RESET` if it concerns a timeout. `role` is `None` for the database.
    pub(super) fn read_timeout(
        &mut self,
        mut cursor: StatementCursor<'_>,
        role: Option<&str>,
    ) -> SqlResult<()> {
        let role = match role {
            Some("current_role" | "current_user" | "session_user") => Some("postgres"),
            other => other,
        };
        if cursor.eat("reset all") {
            for name in TIMEOUTS {
                self.store_timeout(role, name, None);
            }
            return Ok(());
        }
        let Some(verb) = cursor.eat_any(&["set", "reset"]) else { return Ok(()) };
        let Ok(name) = read_setting_name(&mut cursor) else { return Ok(()) };
        if !TIMEOUTS.contains(&name.as_str()) {
            return Ok(());
        }
        let has_effect = role.is_none_or(can_be_login)
            || (self.model.postgres_rules && name == STATEMENT_TIMEOUT);
        cursor.eat_any(&["to", "="]);
        // The planner does not know the session's timeout.
        if has_effect && cursor.eat("from current") {
            return Err(refuse(&format!("SET {name} FROM CURRENT"), "Write the value instead."));
        }
        if verb == "reset" || cursor.eat_any(&["default", "from current"]).is_some() {
            self.store_timeout(role, &name, None);
            return Ok(());
        }
        let value = cursor.take_until(&[]).trim_matches(['\'', '"', ' ']);
        if let Some(milliseconds) = parse_milliseconds(value) {
            self.store_timeout(role, &name, Some(milliseconds));
        } else if has_effect {
            let message = format!("invalid {name} \"{value}\": expected a duration such as '8s'");
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        }
        Ok(())
    }

    /// Sets a timeout, or removes it if `milliseconds` is `None`.
    fn store_timeout(&mut self, role: Option<&str>, name: &str, milliseconds: Option<u64>) {
        if name == STATEMENT_TIMEOUT
            && let Some(role) = role
        {
            let timeouts = &mut self.model.statement_timeouts_ms;
            timeouts.remove(role);
            timeouts.extend(milliseconds.map(|milliseconds| (role.to_owned(), milliseconds)));
        } else if role.is_none_or(can_be_login) {
            let timeouts = &mut self.model.default_timeouts;
            timeouts.retain(|timeout| timeout.role.as_deref() != role || timeout.name != name);
            timeouts.extend(milliseconds.map(|milliseconds| SqlDefaultTimeout {
                role: role.map(str::to_owned),
                name: name.to_owned(),
                milliseconds,
            }));
            timeouts.sort_by(|a, b| a.role.cmp(&b.role).then_with(|| a.name.cmp(&b.name)));
        }
    }
}
