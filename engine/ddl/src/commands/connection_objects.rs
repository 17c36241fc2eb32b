//! Parses and applies the setting `aerodb.expose_connection_objects`. If it is on, the objects that
//! PostgreSQL connections create get Supabase's default grants, and so are accessible through the
//! HTTP API. It is set for the database, and a single login can turn it off for itself.
//!
//! `RESET ALL` does not reset this setting, because that could expose later objects unnoticed.

use aerodb_sql::{EXPOSE_CONNECTION_OBJECTS, SqlResult};

use super::database_settings::read_setting_name;
use super::postgres_rules::read_boolean;
use super::reader::DefinitionReader;
use crate::syntax::cursor::{StatementCursor, refuse};

/// Whether `cursor` is at a `SET` or `RESET` of this setting.
pub(super) fn is_at_exposure(mut cursor: StatementCursor<'_>) -> bool {
    cursor.eat_any(&["set", "reset"]).is_some()
        && read_setting_name(&mut cursor).is_ok_and(|name| name == EXPOSE_CONNECTION_OBJECTS)
}

/// Parses the `SET` or `RESET`, and returns the new value, or `None` if it restores the default.
pub(super) fn read_exposure(cursor: &mut StatementCursor<'_>) -> SqlResult<Option<bool>> {
    let verb = cursor.eat_any(&["set", "reset"]);
    read_setting_name(cursor)?;
    if verb == Some("reset") || cursor.eat_any(&["to default", "= default"]).is_some() {
        return Ok(None);
    }
    cursor.eat_any(&["to", "="]).ok_or_else(|| cursor.reject("TO or ="))?;
    read_boolean(cursor, EXPOSE_CONNECTION_OBJECTS).map(Some)
}

impl DefinitionReader {
    /// Applies the `SET` or `RESET` of this setting in `ALTER ROLE login`. It can only be turned
    /// off for a login, which adds that login to the sorted list `private_logins`.
    pub(super) fn change_login_exposure(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        login: String,
    ) -> SqlResult<()> {
        if ["all", "current_role", "current_user", "session_user"].contains(&login.as_str()) {
            let what = format!("{EXPOSE_CONNECTION_OBJECTS} for {login}");
            return Err(refuse(&what, "Name the login, or use ALTER DATABASE."));
        }
        let logins = &mut self.model.api_settings.private_logins;
        match read_exposure(cursor)? {
            Some(true) => {
                let what = format!("turning {EXPOSE_CONNECTION_OBJECTS} on for one login");
                return Err(refuse(&what, "Use RESET, or ALTER DATABASE."));
            }
            Some(false) => {
                if let Err(position) = logins.binary_search(&login) {
                    logins.insert(position, login);
                }
            }
            None => logins.retain(|name| *name != login),
        }
        Ok(())
    }
}
