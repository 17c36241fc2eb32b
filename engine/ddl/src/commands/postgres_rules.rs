//! The database setting `aerodb.postgres_rules`, and the storage parameters of tables.
//!
//! The setting turns on PostgreSQL's stricter rules for roles, privileges and publications. Clients
//! then cannot read a table's history unless it has the parameter `aerodb.client_history`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::annotations::OptionChange;
use super::database_settings::read_setting_name;
use super::reader::DefinitionReader;
use crate::model::grants::{GrantObject, GrantSet};
use crate::model::names::free_name;
use crate::model::roles::{INHERITING_INTERNAL_ROLES, is_internal_role};
use crate::model::{API_ROLES, DefinitionModel, ModelTable, describe_key};
use crate::rendering::settings::{CLIENT_HISTORY, COLLECTION, TEMPORARY_MARK};
use crate::syntax::cursor::{StatementCursor, refuse};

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

/// Removes the grants to internal roles, and the default privileges of custom roles. Without the
/// setting, they are skipped when definitions are loaded, so none may be stored.
fn remove_dependent_grants(model: &mut DefinitionModel) {
    let roles = model.roles.clone();
    model.edit_all_grants(|grants| {
        grants.remove_if(|grant| match grant.object {
            GrantObject::Future { .. } => {
                !API_ROLES.contains(&grant.role.as_str()) && !roles.get(&grant.role).is_for_logins()
            }
            _ => is_internal_role(&grant.role),
        })
    });
    for name in INHERITING_INTERNAL_ROLES {
        model.roles.edit(name, |role| role.groups.clear());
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
        // Without the setting, a custom role can be a member only of `authenticated`.
        let other_membership =
            self.model.roles.list_memberships().into_iter().find(|(role, member)| {
                *role != "authenticated"
                    && !is_internal_role(member)
                    && !self.model.roles.get(member).is_for_logins()
            });
        if let Some((role, member)) = other_membership
            && !is_on
        {
            let what = format!("the membership of {member} in {role} without {POSTGRES_RULES}");
            return Err(refuse(&what, "Revoke it first."));
        }
        if is_on && !self.model.postgres_rules {
            self.warn_of_unpublished_tables();
        }
        if !is_on {
            remove_dependent_grants(&mut self.model);
            if self.model.edit_all_grants(GrantSet::clear_service_revocations) {
                let message = "service_role regains the privileges that were revoked from it";
                self.notify("warning", message.to_owned());
            }
        }
        self.model.postgres_rules = is_on;
        self.is_stale = true;
        Ok(true)
    }

    fn warn_of_unpublished_tables(&mut self) {
        let model = &self.model;
        let closed = model.tables.iter().filter(|(key, table)| {
            key.schema == "public" && !table.has_client_history && !model.is_published(key)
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
