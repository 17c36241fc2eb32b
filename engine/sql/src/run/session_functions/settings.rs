//! Configuration parameters: `current_setting` and `set_config`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::SessionCall;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::settings::SettingFunction;
use crate::run::connection::ConnectionSettings;
use crate::syntax::commands::definitions::is_tuning_setting;
use crate::syntax::keywords::SettingLifetime;
use crate::value::SqlValue::*;
use crate::value::datetime::styles::ValueStyles;
use crate::value::{JsonValue, SessionZone, SqlValue};

/// The maximum number of parameters that one session can set.
const SETTINGS_MAX: usize = 64;

/// A value up to this size that replaces another counts as no memory, so that a trigger can set one
/// for any number of rows.
const UNCOUNTED_VALUE_BYTES_MAX: usize = 256;

/// The parameters that let a function called through `rpc()` change the HTTP response.
const RESPONSE_SETTINGS: [&str; 2] = ["response.headers", "response.status"];

/// The parameter that names the running operation of the storage API.
pub const STORAGE_OPERATION_SETTING: &str = "storage.operation";

/// The parameters that a session has set, by lowercase name. A savepoint keeps a clone.
pub(crate) type SessionSettings = Arc<BTreeMap<Arc<str>, Arc<str>>>;

impl crate::run::SqlSession<'_> {
    /// The values of `response.headers` and `response.status`, if they are set.
    pub fn list_response_settings(&self) -> BTreeMap<String, String> {
        let read = |name: &str| {
            let value = self.settings.get(name).filter(|value| !value.is_empty())?;
            Some((name.to_owned(), value.to_string()))
        };
        RESPONSE_SETTINGS.into_iter().filter_map(read).collect()
    }

    /// The value of the parameter with this lowercase name, if it is known.
    pub(crate) fn look_up_setting(&self, name: &str) -> SqlResult<Option<Arc<str>>> {
        if let Some(value) = self.settings.get(name) {
            return Ok(Some(value.clone()));
        }
        if self.catalog.database_settings.contains(name) {
            if name == crate::catalog::SUPABASE_DEFAULT_GRANTS {
                return Ok(Some(Arc::from("on")));
            }
            // The setting has a database-wide value that AeroDB does not store. Refuse to read it,
            // because null or a catchable error would silently differ from PostgreSQL's result.
            refuse!(
                format!("reading the database setting \"{name}\""),
                "Its value is not stored. Keep it in a table, or call set_config first."
            );
        }
        let is_connected = self.connection.is_some();
        let value = match name {
            other if is_connected && !["aerodb.postgres_rules", "timezone"].contains(&other) => {
                ConnectionSettings(self.settings.clone()).show(other)
            }
            "request.jwt.claims" => self.host.caller().claims.as_ref().map(JsonValue::to_string),
            "role" => Some(self.host.caller().role.clone()),
            "aerodb.postgres_rules" => Some("on".to_owned()),
            "timezone" => Some(self.meter.zone.name().to_owned()),
            "session_replication_role" => {
                let is_replica = self.host.trigger_mode() == crate::catalog::TriggerMode::Replica;
                Some(if is_replica { "replica" } else { "origin" }.to_owned())
            }
            other => self
                .host
                .read_setting(other)
                .or_else(|| crate::catalog::system::read_setting(other)),
        };
        Ok(value.map(Arc::from))
    }

    /// `set_config` on a PostgreSQL connection, where it is equivalent to `SET`.
    fn change_connection_setting(
        &mut self,
        name: &str,
        value: Option<&str>,
        lifetime: SettingLifetime,
    ) -> SqlResult<SqlValue> {
        if ConnectionSettings::is_transaction_mode(name) {
            refuse!(format!("set_config of {name}"), "Use SET TRANSACTION.");
        }
        // A statement keeps the triggers with which it has started.
        if name == "session_replication_role" {
            let current = self.settings.get(name).map(|it| &**it);
            let is_replica = |value: &str| value.trim().eq_ignore_ascii_case("replica");
            if value.is_some_and(is_replica) != current.is_some_and(is_replica) {
                refuse!(format!("changing {name} within a statement"), "Run SET before it.");
            }
        }
        if super::identity::list_caller_settings().any(|setting| setting == name) {
            self.authorize_identity_change(name)?;
        } else if name.contains('.') {
            self.host.authorize_setting(name)?;
        }
        self.meter.spend(4 * self.settings.len() + value.map_or(0, str::len))?;
        let mut settings = ConnectionSettings(self.settings.clone());
        settings.set(name, value, lifetime)?;
        if name == "timezone" || ValueStyles::PARAMETERS.contains(&name) {
            self.set_zone(settings.zone());
        }
        let shown = SqlValue::text(settings.get(name).unwrap_or_default());
        self.replace_settings(settings.0).map(|()| shown)
    }
}

/// `current_setting(name, missing_ok)`.
fn read_setting(context: &mut SessionCall<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let name = arguments[0].str().to_ascii_lowercase();
    match context.session.look_up_setting(&name)? {
        None if !arguments[1].is_true() => {
            bail!(sqlstate::UNDEFINED_OBJECT, "unrecognized configuration parameter \"{name}\"")
        }
        value => Ok(value.map_or(Null, Text)),
    }
}

/// `set_config(name, value, is_local)`.
fn change_setting(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let Text(name) = &a[0] else {
        bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name")
    };
    let name = name.to_ascii_lowercase();
    let value: Arc<str> = if let Text(value) = &a[1] { value.clone() } else { "".into() };
    context.session.refuse_other_authors("set a parameter")?;
    context.session.effect_count += 1;
    if context.session.connection.is_some() {
        let value = (!a[1].is_null()).then_some(&*value);
        let lifetime =
            if a[2].is_true() { SettingLifetime::Transaction } else { SettingLifetime::Session };
        return context.session.change_connection_setting(&name, value, lifetime);
    }
    if name == "timezone" {
        let zone = SessionZone::find(&value);
        let is_valid_on_connection = || {
            let mut settings = ConnectionSettings(Arc::default());
            settings.set(&name, Some(&*value), SettingLifetime::Session).is_ok()
        };
        context.session.set_zone(zone.map_err(|it| it.restricted_if(is_valid_on_connection()))?);
        return Ok(SqlValue::text(context.session.meter.zone.name()));
    }
    let session = &mut *context.session;
    if crate::run::session_functions::is_identity_setting(&name)
        && session.can_change_identity
        && session.trigger_depth == 0
    {
        return session.change_identity(&name, &value, a[2].is_true()).map(|()| Text(value));
    }
    // A custom parameter has a dot in its name. `request.*` is excluded: it describes the caller,
    // and policies and the host would not see the change.
    let is_custom = name.contains('.')
        && name != "aerodb.postgres_rules"
        && !name.starts_with("request.")
        && !name.starts_with("response.");
    let is_response = context.session.is_in_rpc && RESPONSE_SETTINGS.contains(&name.as_str());
    if !is_custom && !is_response && !is_tuning_setting(&name) {
        refuse!(format!("setting \"{name}\""), "Set only custom parameters, such as app.mode.");
    }
    let session = &mut *context.session;
    if is_custom {
        session.host.authorize_setting(&name)?;
    }
    if session.settings.len() >= SETTINGS_MAX && !session.settings.contains_key(&*name) {
        return Err(crate::base::SqlError::limit(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            "settings_max",
            SETTINGS_MAX,
        ));
    }
    session.meter.spend(session.settings.len())?;
    if value.len() > UNCOUNTED_VALUE_BYTES_MAX || !session.settings.contains_key(&*name) {
        session.meter.hold_for_call(name.len() + value.len())?;
    }
    Arc::make_mut(&mut session.settings).insert(name.into(), value.clone());
    Ok(Text(value))
}

fn read_operation(context: &mut SessionCall<'_, '_>, _: &[SqlValue]) -> SqlResult<SqlValue> {
    read_setting(context, &[SqlValue::text(STORAGE_OPERATION_SETTING), Bool(true)])
}

/// Whether the current storage API operation is in `names`. The prefix `storage.` is optional.
fn match_operation(context: &mut SessionCall<'_, '_>, names: &[SqlValue]) -> SqlResult<SqlValue> {
    let shorten = |name: &SqlValue| name.to_string().trim_start_matches("storage.").to_owned();
    let running = shorten(&read_operation(context, &[])?);
    Ok(Bool(!running.is_empty() && names.iter().any(|name| shorten(name) == running)))
}

pub(super) fn call(
    function: SettingFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        SettingFunction::AllowAnyOperation => match_operation(c, a[0].items()),
        SettingFunction::StorageOperation => read_operation(c, a),
        SettingFunction::AllowOnlyOperation => match_operation(c, a),
        SettingFunction::Read => read_setting(c, a),
        SettingFunction::Change => change_setting(c, a),
    }
}
