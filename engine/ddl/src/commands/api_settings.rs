//! The stored settings of the API. PostgREST's are set with
//! `ALTER ROLE authenticator SET pgrst...`. The file size limit and automatic row-level security
//! are set with `ALTER DATABASE ... SET`.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::database_settings::read_setting_name;
use super::reader::DefinitionReader;
use crate::model::names::is_app_schema;
use crate::rendering::settings::{AGGREGATES, AUTO_ENABLE_RLS, FILE_SIZE_LIMIT, MAX_ROWS};
use crate::syntax::cursor::{StatementCursor, exceed, refuse};

/// The maximum number of exposed schemas besides `public`.
const EXPOSED_SCHEMAS_MAX: usize = 100;
pub(super) const DATABASE_SETTINGS: [&str; 2] = [FILE_SIZE_LIMIT, AUTO_ENABLE_RLS];

impl DefinitionReader {
    /// Applies a `SET` or `RESET` of one of `names`, and returns true. For another setting, returns
    /// false without moving the cursor. `RESET ALL` resets `names` but also returns false, so that
    /// the caller resets its other settings.
    pub(super) fn read_api_setting(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        names: &[&str],
    ) -> SqlResult<bool> {
        if cursor.is_at("reset all") {
            names.iter().try_for_each(|name| self.change_api_setting(name, None))?;
            return Ok(false);
        }
        let start = *cursor;
        let verb = cursor.eat_any(&["set", "reset"]);
        let name = read_setting_name(cursor).ok().filter(|name| names.contains(&name.as_str()));
        let (Some(verb), Some(name)) = (verb, name) else {
            *cursor = start;
            return Ok(false);
        };
        let mut value = None;
        if verb == "set" {
            cursor.eat_any(&["to", "="]).ok_or_else(|| cursor.reject("TO or ="))?;
            if !cursor.eat("default") {
                value = Some(read_value(cursor)?);
            }
        }
        self.change_api_setting(&name, value.as_deref()).map_err(|error| start.locate(error))?;
        Ok(true)
    }

    /// `None` restores the default.
    fn change_api_setting(&mut self, name: &str, value: Option<&str>) -> SqlResult<()> {
        let invalid = |expected: &str| {
            SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("invalid value for {name}: expected {expected}"),
            )
        };
        let parse_limit = |text: &str| {
            let limit = text.trim().parse::<u64>().ok().filter(|limit| *limit > 0);
            limit.ok_or_else(|| invalid("a positive integer"))
        };
        let parse_switch = |text: &str| match text.trim().to_ascii_lowercase().as_str() {
            "true" | "on" | "1" => Ok(true),
            "false" | "off" | "0" => Ok(false),
            _ => Err(invalid("true or false")),
        };
        let settings = &mut self.model.api_settings;
        match name {
            MAX_ROWS => settings.rows_max = value.map(parse_limit).transpose()?,
            FILE_SIZE_LIMIT => settings.file_bytes_max = value.map(parse_limit).transpose()?,
            AGGREGATES => settings.allows_aggregates = value.map(parse_switch).transpose()?,
            AUTO_ENABLE_RLS => {
                settings.secures_new_tables = value.map_or(Ok(false), parse_switch)?
            }
            _ => self.expose_schemas(value.unwrap_or("public"))?,
        }
        Ok(())
    }

    /// Applies `pgrst.db_schemas`, a comma-separated list whose first schema is the default one.
    fn expose_schemas(&mut self, list: &str) -> SqlResult<()> {
        let mut names = Vec::new();
        for name in list.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            if name.contains(['.', '"', '\\']) {
                let what = format!("exposing the schema {name}");
                return Err(refuse(&what, "Use a name without dots, quotes or backslashes."));
            }
            if is_app_schema(name) {
                names.push(name.to_owned());
            } else {
                self.notify("warning", format!("{name} is a system schema, and is not exposed"));
            }
        }
        let first = names.first().filter(|name| *name != "public").cloned();
        let mut exposed = BTreeSet::from_iter(names);
        let has_public = exposed.remove("public");
        if exposed.len() > EXPOSED_SCHEMAS_MAX {
            return Err(exceed("exposed_schemas_max", EXPOSED_SCHEMAS_MAX));
        }
        self.model.exposed_schemas = exposed;
        self.model.api_settings.hides_public = !has_public;
        self.model.api_settings.default_schema = first;
        Ok(())
    }
}

fn read_value(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    if let Some(word) = cursor.eat_any(&["true", "false", "on"]) {
        return Ok(word.to_owned());
    }
    cursor
        .read_string()
        .or_else(|_| cursor.read_integer().map(|number| number.to_string()))
        .or_else(|_| cursor.read_name())
}
