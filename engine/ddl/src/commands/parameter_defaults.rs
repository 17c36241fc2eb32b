//! Stores the defaults of configuration parameters that `ALTER DATABASE` and `ALTER ROLE` set. A
//! `role` of `None` stands for the database.
//!
//! The defaults of the database and of logins apply to new PostgreSQL connections, and the
//! database's time zone also applies to HTTP requests. An API role, such as `anon`, stores only
//! `statement_timeout`.

use aerodb_proto::SqlParameterDefault;
use aerodb_sql::{
    ConnectionSettings, SessionCommand, SettingChange, SettingLifetime, SqlResult,
    parse_session_script,
};

use super::database_settings::read_setting_name;
use super::reader::{DefinitionReader, accept_setting};
use crate::model::roles::can_be_login;
use crate::syntax::cursor::{StatementCursor, exceed, refuse};

const STATEMENT_TIMEOUT: &str = "statement_timeout";
/// The timeouts of connections. If one cannot be stored, the statement fails instead of only
/// warning, because a connection would otherwise run without that limit.
const TIMEOUTS: [&str; 5] = [
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "lock_timeout",
    STATEMENT_TIMEOUT,
    "transaction_timeout",
];
/// The maximum size of one value. It keeps the defaults well below the size limit of a connection's
/// settings, so that they cannot prevent a connection from starting.
const DEFAULT_BYTES_MAX: usize = 1 << 10;

/// Parses what follows `SET`, with the parser that connections use.
fn read_change(mut cursor: StatementCursor<'_>) -> SqlResult<SettingChange> {
    let start = cursor;
    let statement = format!("set {}", cursor.take_until(&[]));
    let change = match parse_session_script(&statement).unwrap_or_default().pop() {
        Some((_, SessionCommand::Set(mut changes))) => changes.pop(),
        _ => None,
    };
    change.ok_or_else(|| start.reject("a parameter and its value"))
}

/// The settings of a new connection after `change`.
fn apply_change(change: &SettingChange) -> SqlResult<ConnectionSettings> {
    let mut settings = ConnectionSettings::default();
    settings.set(&change.name, change.value.as_deref(), SettingLifetime::Session)?;
    Ok(settings)
}

/// Whether what follows `SET` is equivalent to a parameter's default, in any spelling.
pub(super) fn restates_default(cursor: StatementCursor<'_>) -> bool {
    let Ok(change) = read_change(cursor) else { return false };
    let Ok(settings) = apply_change(&change) else { return false };
    match change.name.as_str() {
        "client_encoding" | "escape_string_warning" | "lc_messages" => true,
        "extra_float_digits" => settings.zone().is_default(),
        name => {
            ConnectionSettings::can_have_default(name)
                && settings.get(name) == ConnectionSettings::default().get(name)
        }
    }
}

impl DefinitionReader {
    /// Parses and applies the `SET` or `RESET` of `ALTER ROLE`, or of `ALTER DATABASE` if `role` is
    /// `None`.
    pub(super) fn change_parameter_default(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        role: Option<&str>,
    ) -> SqlResult<()> {
        let role = match role {
            Some("current_role" | "current_user" | "session_user") => Some("postgres"),
            other => other,
        };
        if cursor.eat("reset all") {
            self.remove_default(role, STATEMENT_TIMEOUT);
            self.model.parameter_defaults.retain(|default| default.role.as_deref() != role);
            return Ok(());
        }
        let Some(verb) = cursor.eat_any(&["set", "reset"]) else {
            return Err(cursor.refuse_next("Only settings can be changed."));
        };
        let assignment = *cursor;
        let name =
            if cursor.eat("time zone") { "timezone".into() } else { read_setting_name(cursor)? };
        cursor.take_until(&[]);
        self.remove_default(role, &name);
        if verb == "reset" {
            return Ok(());
        }

        // Scripts and HTTP requests ignore most defaults. This check passes if that makes no
        // difference, because the parameter has no effect or the value is its built-in default.
        let no_effect_check = accept_setting(&mut { assignment });
        let applies_to_connections = role.is_none_or(can_be_login);
        // An API role stores only its timeout.
        if !applies_to_connections && name == STATEMENT_TIMEOUT {
            return self.store_default(role, assignment);
        }
        if !applies_to_connections || !ConnectionSettings::can_have_default(&name) {
            return no_effect_check;
        }
        // `FROM CURRENT` cannot be stored. For a default without effect, that is only a warning.
        if no_effect_check.is_ok()
            && assignment.ends_with("from current")
            && !TIMEOUTS.contains(&name.as_str())
        {
            let message = format!("the default of {name} is not stored; that needs a value");
            self.notify("warning", message);
            return Ok(());
        }
        // Warn if the default seems to cover migrations and HTTP requests, which will ignore it.
        let is_database_zone = name == "timezone" && role.is_none_or(|it| it == "all");
        if no_effect_check.is_err()
            && !is_database_zone
            && role.is_none_or(|it| ["all", "postgres", "service_role"].contains(&it))
        {
            if name == "default_transaction_read_only"
                && role != Some("postgres")
                && self.is_strict()
                && self.refuses_unapplied()
            {
                let alternative = "It would not stop the writes of HTTP requests. Set it for each \
                                   login, and revoke the privileges of clients.";
                return Err(refuse(&format!("this default of {name}"), alternative));
            }
            let message = format!(
                "the default of {name} applies to PostgreSQL connections, but not to migrations \
                 or HTTP requests"
            );
            self.notify("warning", message);
        }
        self.store_default(role, assignment)
    }

    fn remove_default(&mut self, role: Option<&str>, name: &str) {
        self.model.parameter_defaults.retain(|it| it.role.as_deref() != role || it.name != name);
        if let (Some(role), STATEMENT_TIMEOUT) = (role, name) {
            self.model.statement_timeouts_ms.remove(role);
        }
    }

    /// Validates and stores the `assignment` that follows `SET`. A role's `statement_timeout` is
    /// stored separately from the other defaults. `TO DEFAULT` stores nothing.
    fn store_default(
        &mut self,
        role: Option<&str>,
        assignment: StatementCursor<'_>,
    ) -> SqlResult<()> {
        // `FROM CURRENT` needs the session's settings, which the planner does not know.
        if assignment.ends_with("from current") {
            return Err(refuse("SET FROM CURRENT", "Write the value instead."));
        }
        let change = read_change(assignment)?;
        let Some(written) = &change.value else { return Ok(()) };
        if written.len() > DEFAULT_BYTES_MAX {
            return Err(exceed("default_bytes_max", DEFAULT_BYTES_MAX));
        }
        let settings = apply_change(&change)?;
        let name = change.name;
        if let (Some(role), STATEMENT_TIMEOUT) = (role, name.as_str()) {
            let timeout = settings.read_timeout(&name).unwrap_or_default();
            self.model.statement_timeouts_ms.insert(role.to_owned(), timeout.as_millis() as u64);
            return Ok(());
        }
        let value = settings.get(&name).unwrap_or_default().to_owned();
        let defaults = &mut self.model.parameter_defaults;
        defaults.push(SqlParameterDefault { role: role.map(str::to_owned), name, value });
        defaults.sort_by(|a, b| a.role.cmp(&b.role).then_with(|| a.name.cmp(&b.name)));
        Ok(())
    }
}
