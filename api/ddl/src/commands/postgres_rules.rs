//! The setting `aerodb.postgres_rules`, and the storage parameter that exempts a table's history
//! from it.

use aerodb_sql::{SqlError, SqlResult};

use super::database_settings::read_setting_name;
use super::reader::DefinitionReader;
use crate::derivation::auth_grants::remove_auth_grants;
use crate::model::{ModelTable, describe_key};
use crate::rendering::settings::CLIENT_HISTORY;
use crate::syntax::cursor::{StatementCursor, refuse};

const POSTGRES_RULES: &str = "aerodb.postgres_rules";

fn read_boolean(cursor: &mut StatementCursor<'_>, name: &str) -> SqlResult<bool> {
    let start = *cursor;
    match cursor.take_until(&[","]).trim_matches(['\'', '"']).to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" | "default" => Ok(false),
        _ => {
            let message = format!("parameter \"{name}\" requires a Boolean value");
            Err(start.locate(SqlError::new("22023", message)))
        }
    }
}

impl DefinitionReader {
    /// Reads the `SET` or `RESET` of `ALTER DATABASE`, and returns whether it is about this
    /// setting. Otherwise the cursor does not move.
    pub(super) fn read_postgres_rules(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<bool> {
        let mut ahead = *cursor;
        let verb = ahead.eat_any(&["set", "reset"]);
        if verb.is_none() || !read_setting_name(&mut ahead).is_ok_and(|it| it == POSTGRES_RULES) {
            return Ok(false);
        }
        *cursor = ahead;
        let is_on = if verb == Some("reset") {
            false
        } else if cursor.eat("from current") {
            self.model.postgres_rules
        } else {
            cursor.eat_any(&["to", "="]).ok_or_else(|| cursor.reject("TO or ="))?;
            read_boolean(cursor, POSTGRES_RULES)?
        };
        let needing = self.model.memberships.iter().find(|(role, _)| role != "authenticated");
        if let Some((role, member)) = needing.filter(|_| !is_on) {
            let what = format!("the membership of {member} in {role} without {POSTGRES_RULES}");
            return Err(refuse(&what, "Revoke it first."));
        }
        if is_on && !self.model.postgres_rules {
            self.warn_of_unpublished_tables();
        }
        if !is_on {
            remove_auth_grants(&mut self.model);
            if self.model.clear_service_revocations() {
                let message = "service_role regains the privileges that were revoked from it";
                self.notify("warning", message.to_owned());
            }
        }
        (self.model.postgres_rules, self.is_stale) = (is_on, true);
        Ok(true)
    }

    fn warn_of_unpublished_tables(&mut self) {
        let model = &self.model;
        let closed = model.tables.iter().filter(|(key, table)| {
            key.0 == "public" && !table.has_client_history && !model.is_published(key)
        });
        let names = closed.map(|(key, _)| describe_key(key)).collect::<Vec<_>>().join(", ");
        if !names.is_empty() {
            let message = format!(
                "clients get realtime changes only for the tables in the publication \
                 supabase_realtime, which lacks {names}"
            );
            self.notify("warning", message);
        }
    }
}

/// Reads a list of storage parameters to set or reset. Returns the names of PostgreSQL's own, which
/// only tune it.
pub(super) fn read_storage_parameters(
    cursor: &mut StatementCursor<'_>,
    table: &mut ModelTable,
    is_set: bool,
) -> SqlResult<Vec<String>> {
    let parameters = cursor.read_group(|cursor| {
        let (name, has_value) = (read_setting_name(cursor)?, cursor.eat("="));
        if name == CLIENT_HISTORY {
            table.has_client_history = is_set && (!has_value || read_boolean(cursor, &name)?);
        } else if name.starts_with("aerodb.") {
            return Err(SqlError::new("22023", format!("unrecognized parameter \"{name}\"")));
        } else if has_value {
            cursor.take_until(&[","]);
        }
        Ok(name)
    });
    Ok(parameters?.into_iter().filter(|name| name != CLIENT_HISTORY).collect())
}
