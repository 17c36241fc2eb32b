//! The configuration parameters of a connection, which `SET` and `set_config` both change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::parameters::{self, find_parameter, list_parameters};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::SqlCatalog;
use crate::run::session_functions::SessionSettings;
use crate::run::session_functions::identity::{ROLE, SESSION_ROLE, find_assumed_role};
use crate::syntax::commands::settings::INITIAL_ROLE;
use crate::syntax::keywords::SettingLifetime;
use crate::value::SessionZone;
use crate::value::datetime::styles::ValueStyles;

/// The maximum total size of a connection's settings, which are sent with each of its writes.
const SETTINGS_BYTES_MAX: usize = 64 << 10;
/// The bytes that each setting counts in addition to its name and value.
const SETTING_OVERHEAD_BYTES: usize = 128;
/// `SET LOCAL name` saves the previous value under the key `Outer name`, for the commit to restore.
/// No setting can have such a key, because names are lowercase.
const OUTER_PREFIX: &str = "Outer ";
/// The parameters that `SET TRANSACTION` changes, and those that hold their defaults.
const TRANSACTION_MODES: [(&str, &str); 3] = [
    ("transaction_isolation", "default_transaction_isolation"),
    ("transaction_read_only", "default_transaction_read_only"),
    ("transaction_deferrable", "default_transaction_deferrable"),
];

/// The timeouts that replace a built-in limit, even with their default value of 0. Restoring the
/// default therefore unsets them.
const LIMIT_OVERRIDES: [&str; 2] = ["idle_in_transaction_session_timeout", "transaction_timeout"];

/// The parameters that a connection has set, by lowercase name. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionSettings(pub(crate) SessionSettings);

impl ConnectionSettings {
    /// The inverse of [`Self::to_map`].
    pub fn from_map(values: &BTreeMap<String, String>) -> Self {
        let values = values.iter().map(|(name, value)| (Arc::from(&**name), Arc::from(&**value)));
        Self(Arc::new(values.collect()))
    }

    /// The form that is sent between nodes.
    pub fn to_map(&self) -> BTreeMap<String, String> {
        self.0.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    }

    /// The estimated memory of the settings.
    pub fn count_bytes(&self) -> usize {
        self.0.iter().map(|(name, value)| name.len() + value.len() + SETTING_OVERHEAD_BYTES).sum()
    }

    /// The names of the parameters that have defaults, as PostgreSQL spells them.
    pub fn list_names() -> impl Iterator<Item = &'static str> {
        list_parameters().map(|parameter| parameter.name)
    }

    /// Whether `SET TRANSACTION` changes the parameter.
    pub fn is_transaction_mode(name: &str) -> bool {
        TRANSACTION_MODES.iter().any(|(mode, _)| *mode == name)
    }

    /// The value or the default of the parameter with this lowercase name.
    pub fn get(&self, name: &str) -> Option<&str> {
        if let Some(value) = self.0.get(name) {
            return Some(value);
        }
        match TRANSACTION_MODES.iter().find(|(mode, _)| *mode == name) {
            Some((_, default)) => self.get(default),
            None => find_parameter(name).map(|parameter| parameter.default),
        }
    }

    /// Whether the parameter is a timeout that is unset, so that its built-in limit applies.
    pub fn keeps_built_in_limit(&self, name: &str) -> bool {
        LIMIT_OVERRIDES.contains(&name) && !self.0.contains_key(name)
    }

    /// The value with which [`Self::set`] restores the current state of the parameter.
    pub fn find_restoring_value(&self, name: &str) -> Option<&str> {
        if self.keeps_built_in_limit(name) { None } else { self.get(name) }
    }

    /// Like [`Self::get`], but includes the server's constants.
    pub fn show(&self, name: &str) -> Option<String> {
        self.get(name).map(str::to_owned).or_else(|| crate::catalog::system::read_setting(name))
    }

    /// The value of a timeout, unless it is disabled.
    pub fn read_timeout(&self, name: &str) -> Option<Duration> {
        parameters::parse_timeout(self.0.get(name)?).filter(|timeout| !timeout.is_zero())
    }

    /// The time zone and the styles of values.
    pub fn zone(&self) -> SessionZone {
        let zone = self
            .0
            .get("timezone")
            .and_then(|name| SessionZone::from_setting(name))
            .unwrap_or_default();
        let settings = self.0.iter().map(|(name, value)| (&**name, &**value));
        zone.with_styles(ValueStyles::from_settings(settings))
    }

    /// The string from which [`SessionZone::of_connection`] rebuilds [`Self::zone`].
    pub fn encode_zone(&self) -> String {
        let mut lines = vec![self.get("timezone").unwrap_or_default().to_owned()];
        for name in ValueStyles::PARAMETERS {
            lines.extend(self.0.get(name).map(|value| format!("{name}={value}")));
        }
        lines.join("\n")
    }

    /// Whether `session_replication_role` is `replica`.
    pub fn is_replica(&self) -> bool {
        self.0.get("session_replication_role").is_some_and(|role| &**role == "replica")
    }

    /// Whether an application has set a parameter of its own, such as `app.tenant`.
    pub fn has_custom_parameters(&self) -> bool {
        let is_custom = |name: &str| name.contains('.') && !name.contains("aerodb.");
        self.0.iter().any(|(name, value)| is_custom(name) && !value.is_empty())
    }

    /// Whether a database or role can have a default for the parameter with this lowercase name.
    pub fn can_have_default(name: &str) -> bool {
        find_parameter(name).is_some()
            && !name.contains('.')
            && ![ROLE, SESSION_ROLE, "session_replication_role"].contains(&name)
            && !Self::is_transaction_mode(name)
    }

    /// The schemas of the search path, unless that is only `public`. `"$user"` is the schema that
    /// is named after the current role, if that role can log in.
    pub fn search_path(&self, catalog: &SqlCatalog, login: Option<&str>) -> Option<Vec<String>> {
        let user_schema = self.assumed_role().or(login).filter(|role| {
            catalog.logins.roles.contains_key(*role) && catalog.schema_grantees.contains_key(*role)
        });
        let Some(value) = self.0.get("search_path") else {
            return user_schema.map(|schema| vec![schema.to_owned(), "public".to_owned()]);
        };
        let mut schemas: Vec<String> = Vec::new();
        for schema in parameters::parse_search_path(value)? {
            if schema == "$user" {
                schemas.extend(user_schema.map(str::to_owned));
            } else if !schema.is_empty() {
                schemas.push(schema);
            }
        }
        (schemas != ["public"]).then_some(schemas)
    }

    /// The role whose privileges replace those of the login.
    pub fn assumed_role(&self) -> Option<&str> {
        find_assumed_role(&self.0).map(|role| &**role)
    }

    /// Makes `RESET ROLE` in a function return to the current role, if one is set.
    pub fn keep_initial_role(&mut self) {
        if let Some(role) = self.0.get(ROLE).cloned() {
            self.store(INITIAL_ROLE, &role, SettingLifetime::Session);
        }
    }

    /// Fails unless the connection can have its role.
    pub fn check_role(&self, catalog: &SqlCatalog) -> SqlResult<()> {
        self.assumed_role().map_or(Ok(()), |role| catalog.check_assumable(role))
    }

    /// Changes the parameter with this lowercase name. `None` restores its default.
    pub fn set(
        &mut self,
        name: &str,
        value: Option<&str>,
        lifetime: SettingLifetime,
    ) -> SqlResult<()> {
        let measure = |name: &str, value: &str| name.len() + value.len() + SETTING_OVERHEAD_BYTES;
        let others = self.0.iter().filter(|(other, _)| &***other != name);
        let other_bytes: usize = others.map(|(name, value)| measure(name, value)).sum();
        if other_bytes + measure(name, value.unwrap_or_default()) > SETTINGS_BYTES_MAX {
            let code = sqlstate::PROGRAM_LIMIT_EXCEEDED;
            let mut error = SqlError::limit(code, "settings_bytes_max", SETTINGS_BYTES_MAX);
            error.hint = Some("Keep large values in a table.".to_owned());
            return Err(error);
        }
        let is_unset = value.is_none() && LIMIT_OVERRIDES.contains(&name);
        let value = self.normalize(name, value)?;
        // `SET SESSION AUTHORIZATION` also undoes `SET ROLE`.
        if name == SESSION_ROLE {
            self.store(ROLE, "none", lifetime);
        }
        // A new default does not affect the running transaction.
        if let Some((mode, _)) = TRANSACTION_MODES.iter().find(|(_, default)| *default == name) {
            let current = self.get(mode).unwrap_or_default().to_owned();
            self.store(mode, &current, SettingLifetime::Transaction);
        }
        self.store(name, &value, lifetime);
        if is_unset {
            Arc::make_mut(&mut self.0).remove(name);
        }
        Ok(())
    }

    /// Checks that the parameter may be set to `value`, and returns the form to store.
    fn normalize(&self, name: &str, value: Option<&str>) -> SqlResult<String> {
        // These values must fail instead of resetting the role. Otherwise an app that sets the role
        // from a missing claim would run with the owner's rights.
        if let (ROLE | SESSION_ROLE, Some(role @ "")) | (SESSION_ROLE, Some(role @ "none")) =
            (name, value)
        {
            bail!(sqlstate::INVALID_PARAMETER_VALUE, "role \"{role}\" does not exist");
        }
        // Only `postgres` may switch to another role.
        if name == ROLE
            && let Some(role) = value
            && let Some(login) = self.get(SESSION_ROLE)
            && login != "postgres"
            && !["none", login].contains(&role)
        {
            bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied to set role \"{role}\"");
        }
        if let Some(parameter) = find_parameter(name) {
            let current = self.get(name).unwrap_or_default();
            return parameter.normalize(value.unwrap_or(parameter.default), current);
        }
        if ["aerodb.postgres_rules", crate::catalog::EXPOSE_CONNECTION_OBJECTS].contains(&name)
            || name == crate::catalog::SUPABASE_DEFAULT_GRANTS
            || crate::catalog::system::read_setting(name).is_some()
        {
            return Err(parameters::refuse_change(name));
        }
        // Custom settings, such as `app.tenant`, take any value.
        if !name.contains('.') {
            bail!(sqlstate::UNDEFINED_OBJECT, "unrecognized configuration parameter \"{name}\"");
        }
        Ok(value.unwrap_or_default().to_owned())
    }

    /// Stores a value. The first local change saves the previous value for the commit to restore,
    /// and a session-wide change discards that saved value.
    fn store(&mut self, name: &str, value: &str, lifetime: SettingLifetime) {
        let outer_key = Arc::<str>::from(format!("{OUTER_PREFIX}{name}"));
        let current = Arc::<str>::from(self.find_restoring_value(name).unwrap_or_default());
        let values = Arc::make_mut(&mut self.0);
        if lifetime == SettingLifetime::Transaction || Self::is_transaction_mode(name) {
            values.entry(outer_key).or_insert(current);
        } else {
            values.remove(&outer_key);
        }
        values.insert(name.into(), value.into());
    }

    /// Ends the effect of `SET LOCAL` and `SET TRANSACTION`, at a commit.
    pub fn end_transaction(&mut self) {
        let before = self.0.clone();
        for (key, outer) in before.iter() {
            let Some(name) = key.strip_prefix(OUTER_PREFIX) else { continue };
            let values = Arc::make_mut(&mut self.0);
            values.remove(key);
            let was_unset = outer.is_empty() && LIMIT_OVERRIDES.contains(&name);
            if was_unset || Self::is_transaction_mode(name) {
                values.remove(name);
            } else {
                values.insert(name.into(), outer.clone());
            }
        }
    }

    /// Runs `RESET ALL`, which keeps the role and the modes of the transaction.
    pub fn reset_all(&mut self, initial: &Self) -> SqlResult<()> {
        let before = self.0.clone();
        for name in before.keys().map(|name| &**name) {
            let is_kept = name.starts_with(OUTER_PREFIX)
                || [ROLE, SESSION_ROLE].contains(&name)
                || Self::is_transaction_mode(name);
            if !is_kept {
                self.set(name, initial.find_restoring_value(name), SettingLifetime::Session)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::keywords::SettingLifetime::{Session, Transaction};

    #[test]
    fn values_are_validated_and_normalized() {
        for (name, value, expected) in [
            ("statement_timeout", "120000", Ok("2min")),
            ("lock_timeout", "1.5 s", Ok("1500ms")),
            ("lock_timeout", "-1", Err(sqlstate::INVALID_PARAMETER_VALUE)),
            ("client_encoding", "'utf-8'", Ok("UTF8")),
            ("client_encoding", "sql_ascii", Ok("SQL_ASCII")),
            ("client_encoding", "LATIN1", Err(sqlstate::FEATURE_NOT_SUPPORTED)),
            ("timezone", "asia/tokyo", Ok("Asia/Tokyo")),
            ("timezone", "-7", Ok("<-07>+07")),
            ("timezone", "nowhere", Err(sqlstate::INVALID_PARAMETER_VALUE)),
            ("unknown", "1", Err(sqlstate::UNDEFINED_OBJECT)),
        ] {
            let mut settings = ConnectionSettings::default();
            let result = settings.set(name, Some(value), Session);
            let shown = result.as_ref().map(|()| settings.get(name).unwrap());
            assert_eq!(shown.map_err(|error| error.code), expected, "{name} = {value}");
        }
    }

    #[test]
    fn every_default_is_a_valid_value() {
        for parameter in list_parameters() {
            match parameter.normalize(parameter.default, "") {
                Ok(value) => assert_eq!(value, parameter.default, "{}", parameter.name),
                Err(error) => {
                    assert_eq!(error.code, sqlstate::CANT_CHANGE_RUNTIME_PARAM, "{error}")
                }
            }
        }
    }

    #[test]
    fn a_built_in_limit_returns_when_its_override_ends() {
        for name in LIMIT_OVERRIDES {
            let initial = ConnectionSettings::default();
            let mut settings = initial.clone();
            settings.set(name, Some("0"), Transaction).unwrap();
            assert!(!settings.keeps_built_in_limit(name));
            settings.end_transaction();
            assert!(settings.keeps_built_in_limit(name));

            settings.set(name, Some("0"), Session).unwrap();
            settings.set(name, None, Transaction).unwrap();
            assert!(settings.keeps_built_in_limit(name));
            settings.end_transaction();
            assert!(!settings.keeps_built_in_limit(name));

            settings.reset_all(&initial).unwrap();
            assert!(settings.keeps_built_in_limit(name));
            assert_eq!(settings.get(name), Some("0"));
        }
    }

    #[test]
    fn local_values_end_with_the_transaction() {
        let mut settings = ConnectionSettings::default();
        settings.set("app.a", Some("kept"), Session).unwrap();
        settings.set("app.a", Some("local"), Transaction).unwrap();
        settings.set("role", Some("anon"), Transaction).unwrap();
        settings.set("default_transaction_read_only", Some("on"), Session).unwrap();
        assert_eq!(settings.get("transaction_read_only"), Some("off"));
        settings.end_transaction();
        assert_eq!(settings.get("app.a"), Some("kept"));
        assert_eq!(settings.assumed_role(), None);
        assert_eq!(settings.get("transaction_read_only"), Some("on"));
    }
}
