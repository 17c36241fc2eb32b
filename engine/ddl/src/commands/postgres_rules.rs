//! The storage parameters of tables, and the database setting `aerodb.postgres_rules`. That is
//! always on, and is accepted because dumps and scripts contain it.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::annotations::OptionChange;
use super::database_settings::read_setting_name;
use super::script::ScriptStatement;
use crate::model::ModelTable;
use crate::model::names::free_name;
use crate::rendering::settings::{CLIENT_HISTORY, COLLECTION, INDEXED_KEY, TEMPORARY_MARK};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::{TokenCursor, tokenize};

const POSTGRES_RULES: &str = "aerodb.postgres_rules";

pub(super) fn read_boolean(cursor: &mut StatementCursor<'_>, name: &str) -> SqlResult<bool> {
    let start = *cursor;
    match cursor.take_until(&[","]).trim_matches(['\'', '"']).to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" | "default" => Ok(false),
        _ => {
            let message = format!("parameter \"{name}\" requires a Boolean value");
            Err(start.locate(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)))
        }
    }
}

/// Whether `statement` sets `aerodb.postgres_rules`. Files with one need no conversion.
pub(crate) fn states_postgres_rules(statement: &ScriptStatement<'_>) -> bool {
    statement.command == "ALTER DATABASE"
        && TokenCursor(&tokenize(statement.text)).contains("postgres_rules")
}

/// Reads the `SET` or `RESET` of `ALTER DATABASE`, and returns whether it is about
/// `aerodb.postgres_rules`. Otherwise the cursor does not move.
pub(super) fn read_postgres_rules(cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
    let mut ahead = *cursor;
    let verb = ahead.eat_any(&["set", "reset"]);
    if verb.is_none() || !read_setting_name(&mut ahead).is_ok_and(|it| it == POSTGRES_RULES) {
        return Ok(false);
    }
    *cursor = ahead;
    if verb == Some("reset")
        || cursor.eat_any(&["from current", "to default", "= default"]).is_some()
    {
        return Ok(true);
    }
    cursor.eat_any(&["to", "="]).ok_or_else(|| cursor.reject("TO or ="))?;
    if read_boolean(cursor, POSTGRES_RULES)? {
        return Ok(true);
    }
    let alternative = "PostgreSQL's access rules always apply. Grant the privileges, publish the \
                       tables or set aerodb.client_history where clients need them.";
    Err(refuse(&format!("turning {POSTGRES_RULES} off"), alternative))
}

/// Reads an action of `ALTER TABLE` that sets or resets only `aerodb.client_history`, and returns
/// the new value. For any other action, the cursor does not move.
pub(super) fn read_client_history(cursor: &mut StatementCursor<'_>) -> SqlResult<Option<bool>> {
    let mut ahead = *cursor;
    let Some(change) = OptionChange::read(&mut ahead) else { return Ok(None) };
    let mut table = ModelTable::default();
    let mut names = ahead;
    let names = names.read_group(|cursor| {
        let name = read_setting_name(cursor)?;
        cursor.take_until(&[","]);
        Ok(name)
    })?;
    if names != [CLIENT_HISTORY] {
        return Ok(None);
    }
    read_storage_parameters(&mut ahead, &mut table, change)?;
    *cursor = ahead;
    Ok(Some(table.has_client_history))
}

/// The storage parameters that the caller must handle.
#[derive(Default)]
pub(super) struct StorageParameters {
    /// The value of `aerodb.collection`, which names the table's collection.
    pub collection: Option<String>,
    /// The names of PostgreSQL's tuning parameters, such as `fillfactor`, which have no effect.
    pub inert: Vec<String>,
}

/// Reads a list of storage parameters to set or reset.
pub(super) fn read_storage_parameters(
    cursor: &mut StatementCursor<'_>,
    table: &mut ModelTable,
    change: OptionChange,
) -> SqlResult<StorageParameters> {
    let invalid = |message| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message);
    let mut parameters = StorageParameters::default();
    cursor.read_group(|cursor| {
        let name = read_setting_name(cursor)?;
        let has_value = cursor.eat("=");
        if name == CLIENT_HISTORY {
            table.has_client_history =
                change == OptionChange::Set && (!has_value || read_boolean(cursor, &name)?);
        } else if name == COLLECTION {
            let collection = if has_value { cursor.read_string()? } else { String::new() };
            // `free_name` sanitizes a name, so it returns only valid ones unchanged.
            if change == OptionChange::Set && free_name(&collection, |_| false) != collection {
                return Err(invalid(format!("invalid collection name \"{collection}\"")));
            }
            parameters.collection = Some(collection);
        } else if name == INDEXED_KEY && change == OptionChange::Set {
            table.move_key_to_index();
        } else if name == TEMPORARY_MARK {
            // It is recorded as an annotation, for the system catalog.
        } else if name.starts_with("aerodb.") {
            return Err(invalid(format!("unrecognized parameter \"{name}\"")));
        } else {
            if has_value {
                cursor.take_until(&[","]);
            }
            parameters.inert.push(name);
        }
        Ok(())
    })?;
    Ok(parameters)
}
