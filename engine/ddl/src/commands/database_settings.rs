//! `ALTER DATABASE ... SET` of custom settings, such as `app.settings.url`. The values are often
//! secrets, and definitions are pulled into project files, so only the names are stored. The
//! interpreter refuses to read these settings.
//!
//! `aerodb.supabase_default_grants` is stored among those names while it is on, because version
//! 0.4.0 preserves it there. That version renders it with `FROM CURRENT`.

use aerodb_sql::{SUPABASE_DEFAULT_GRANTS, SqlResult};

use super::api_settings::DATABASE_SETTINGS;
use super::connection_objects::{is_at_exposure, read_exposure};
use super::postgres_rules::{read_boolean, read_postgres_rules};
use super::reader::DefinitionReader;
use crate::syntax::cursor::{StatementCursor, exceed};
use crate::translation::custom_settings::is_custom_setting;

/// The maximum number of custom settings of the database.
const DATABASE_SETTINGS_MAX: usize = 1_000;

/// Reads a name of any number of parts. Names of settings are case-insensitive even in quotes.
pub(crate) fn read_setting_name(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    let mut parts = vec![cursor.read_name()?];
    while cursor.eat(".") {
        parts.push(cursor.read_name()?);
    }
    Ok(parts.join(".").to_ascii_lowercase())
}

impl DefinitionReader {
    pub(super) fn alter_database(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        cursor.read_name()?;
        if is_at_exposure(*cursor) {
            self.model.api_settings.exposes_connection_objects = read_exposure(cursor)?;
            return Ok(());
        }
        if cursor.is_at("owner to") {
            return super::reader::read_owner(cursor);
        }
        if self.read_api_setting(cursor, &DATABASE_SETTINGS)? {
            return Ok(());
        }
        if cursor.is_at("reset all") {
            self.model.database_settings.clear();
            self.is_stale = true;
            return self.change_parameter_default(cursor, None);
        }
        if read_postgres_rules(cursor)? {
            return Ok(());
        }
        let start = *cursor;
        let verb = cursor.eat_any(&["set", "reset"]);
        let name = read_setting_name(cursor).ok().filter(|name| is_custom_setting(name));
        let (Some(verb), Some(name)) = (verb, name) else {
            *cursor = start;
            return self.change_parameter_default(cursor, None);
        };
        self.is_stale = true;
        if verb == "reset" || cursor.eat_any(&["to default", "= default"]).is_some() {
            self.model.database_settings.remove(&name);
            return Ok(());
        }
        if name == SUPABASE_DEFAULT_GRANTS {
            return self.switch_supabase_default_grants(cursor);
        }
        if !cursor.eat("from current") {
            cursor.eat_any(&["to", "="]).ok_or_else(|| cursor.reject("TO or ="))?;
            if cursor.take_until(&[]).is_empty() {
                return Err(cursor.reject("a value"));
            }
        }
        let message = format!(
            "the value of the setting {name} is not stored, so SQL that reads it fails; keep the \
             value in a table"
        );
        self.notify("warning", message);
        self.model.database_settings.insert(name);
        if self.model.database_settings.len() > DATABASE_SETTINGS_MAX {
            return Err(exceed("database_settings_max", DATABASE_SETTINGS_MAX));
        }
        Ok(())
    }

    /// Reads what follows the name of the setting.
    fn switch_supabase_default_grants(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let is_on = if !self.is_strict() && cursor.eat("from current") {
            true
        } else {
            cursor.eat_any(&["to", "="]).ok_or_else(|| cursor.reject("TO or ="))?;
            read_boolean(cursor, SUPABASE_DEFAULT_GRANTS)?
        };
        if is_on {
            self.model.database_settings.insert(SUPABASE_DEFAULT_GRANTS.to_owned());
        } else {
            self.model.database_settings.remove(SUPABASE_DEFAULT_GRANTS);
        }
        Ok(())
    }
}
