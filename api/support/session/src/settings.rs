//! `SET`, `RESET`, `SHOW` and `DISCARD`, and the parameters that the client is told about.

use std::sync::Arc;

use aerodb_ddl::NameResolution;
use aerodb_engine::StateView;
use aerodb_engine::view::InitialGrants;
use aerodb_proto::SqlNotice;
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::ValueDecoder;
use aerodb_sql::{
    ConnectionSettings, ConnectionState, DiscardTarget, RowType, SessionZone, SettingChange,
    SettingLifetime, SqlError, SqlResult, SqlType, SqlValue,
};

use crate::DatabaseSession;
use crate::errors::build_hinted_error;

/// The parameters whose changes are sent to the client.
const REPORTED_PARAMETERS: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];
/// The levels of `client_min_messages` in ascending order. `INFO` is always sent.
const MESSAGE_LEVELS: [&str; 5] = ["debug", "log", "notice", "warning", "error"];
const READ_ONLY: &str = "transaction_read_only";
const DEFAULT_READ_ONLY: &str = "default_transaction_read_only";

/// The columns of `SHOW name`, or of `SHOW ALL`.
pub(crate) fn describe_show(name: Option<&str>) -> SqlResult<Arc<RowType>> {
    let names = match name {
        Some(name) => {
            let known = ConnectionSettings::list_names().find(|it| it.eq_ignore_ascii_case(name));
            vec![known.unwrap_or(name)]
        }
        None => vec!["name", "setting", "description"],
    };
    RowType::new(names.into_iter().map(|name| (name.to_owned(), SqlType::Text)).collect())
}

impl DatabaseSession {
    /// The time zone in which values are sent and received.
    pub fn zone(&self) -> SessionZone {
        self.variables.settings.zone()
    }

    /// The schemas of the search path, unless that is only `public`.
    pub fn search_path(&self, view: &StateView) -> Option<Vec<String>> {
        self.variables.settings.search_path(view.sql_schema().catalog(), self.caller.login_role())
    }

    /// How the session reads the names and times in definitions.
    pub fn resolve_names(&self, view: &StateView) -> NameResolution {
        let path = self.search_path(view).unwrap_or_default();
        NameResolution::of(&self.variables.settings, &self.initial_settings, &path)
    }

    /// Whether a definition would mean the same in a new session.
    pub fn has_plain_settings(&self, view: &StateView) -> bool {
        let settings = &self.variables.settings;
        self.resolve_names(view) == NameResolution::Default
            && !settings.has_custom_parameters()
            && settings.assumed_role().is_none()
            && !self.is_read_only()
    }

    /// Converts values from text, in the session's time zone.
    pub fn build_decoder(&self) -> ValueDecoder {
        let now_micros = self.read_transaction_time_ms().cast_signed() * 1_000;
        ValueDecoder { zone: self.zone(), now_micros }
    }

    /// The value of a configuration parameter.
    pub fn read_setting(&self, name: &str) -> Option<String> {
        self.variables.settings.show(&name.to_ascii_lowercase())
    }

    /// The reported parameters that have changed since the last call; at first, all of them.
    pub fn take_changed_parameters(&mut self) -> Vec<(&'static str, String)> {
        let current = &self.variables.settings;
        let reported = self.reported_settings.replace(current.clone());
        if reported.as_ref() == Some(current) {
            return Vec::new();
        }
        let changed = REPORTED_PARAMETERS.into_iter().filter_map(|name| {
            let key = name.to_ascii_lowercase();
            if reported.as_ref().is_some_and(|reported| reported.get(&key) == current.get(&key)) {
                return None;
            }
            Some((name, current.show(&key)?))
        });
        changed.collect()
    }

    /// The pending notices that `client_min_messages` admits.
    pub fn take_notices(&mut self) -> Vec<SqlNotice> {
        let rank = |level: &str| MESSAGE_LEVELS.iter().position(|known| level.starts_with(known));
        let mut notices = std::mem::take(&mut self.notices);
        notices.retain(|notice| {
            let minimum = self.variables.settings.get("client_min_messages").and_then(rank);
            rank(&notice.level).is_none_or(|rank| Some(rank) >= minimum)
        });
        notices
    }

    /// Applies the settings of the startup message, and keeps the result as the values that `RESET`
    /// restores. A read-only login defaults to read-only transactions.
    pub(crate) async fn apply_startup_settings(
        &mut self,
        parameters: Vec<(String, String)>,
    ) -> SqlResult<()> {
        if !self.caller.can_run_transactions() {
            self.variables.settings.set(DEFAULT_READ_ONLY, Some("on"), SettingLifetime::Session)?;
            self.variables.settings.end_transaction();
        }
        for (name, value) in parameters {
            let name = name.to_ascii_lowercase();
            let lifetime = SettingLifetime::Session;
            self.change_setting(&SettingChange { name, value: Some(value), lifetime }).await?;
        }
        self.variables.settings.end_transaction();
        self.variables.settings.keep_initial_role();
        self.initial_settings = self.variables.settings.clone();
        Ok(())
    }

    pub(crate) async fn run_set(&mut self, changes: &[SettingChange]) -> SqlResult<()> {
        let is_local = changes.iter().any(|it| it.lifetime == SettingLifetime::Transaction);
        if is_local && self.transaction.is_autocommit {
            self.warn("SET LOCAL and SET TRANSACTION can only be used in transaction blocks");
        }
        for change in changes {
            self.change_setting(change).await?;
        }
        Ok(())
    }

    pub(crate) async fn run_reset(&mut self, name: Option<&str>) -> SqlResult<()> {
        let Some(name) = name.map(str::to_owned) else {
            return self.variables.settings.reset_all(&self.initial_settings);
        };
        let change = SettingChange { name, value: None, lifetime: SettingLifetime::Session };
        self.change_setting(&change).await
    }

    /// Validates a change on a copy of the settings, and applies it only if all checks pass.
    async fn change_setting(&mut self, change: &SettingChange) -> SqlResult<()> {
        let name = change.name.as_str();
        let mut settings = self.variables.settings.clone();
        // `RESET` and `SET ... TO DEFAULT` have no value, and restore the one from startup.
        let value =
            change.value.as_deref().or_else(|| self.initial_settings.find_restoring_value(name));
        settings.set(name, value, change.lifetime)?;
        if !self.caller.can_run_transactions() && change.value.is_some() {
            check_read_only_login(name, &settings)?;
        }
        // If a login role is refused, this node may not have applied its latest membership yet.
        if self.caller.login_role().is_some()
            && self.authorize_setting(&*self.view()?, change, &settings).is_err()
        {
            let view = Box::pin(self.read_session_view()).await?;
            self.authorize_setting(&view, change, &settings)?;
        }
        if settings.is_replica() && !self.caller.is_developer() {
            let message = format!("permission denied to set parameter \"{name}\"");
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        // The transactions of a script are serializable whatever it sets.
        let has_effect = self.script.is_none() || name == READ_ONLY;
        if has_effect && settings.get(name) != self.variables.settings.get(name) {
            self.check_mode_change(name, &settings)?;
        }
        // Check a new role locally first. If it is unknown, this node may be lagging, so check
        // again after a linearizable read.
        if settings.assumed_role() != self.variables.settings.assumed_role()
            && settings.check_role(self.view()?.sql_schema().catalog()).is_err()
        {
            let view = Box::pin(self.read_session_view()).await?;
            settings.check_role(view.sql_schema().catalog())?;
        }
        self.variables.settings = settings;
        Ok(())
    }

    /// Fails if a login role cannot make `change`, which has resulted in `settings`.
    fn authorize_setting(
        &self,
        view: &StateView,
        change: &SettingChange,
        settings: &ConnectionSettings,
    ) -> SqlResult<()> {
        let Some(login) = self.caller.login_role() else { return Ok(()) };
        let name = change.name.as_str();
        let value = settings.get(name).unwrap_or_default();
        if name == "session_authorization" && change.value.is_some() && value != login {
            let message = "permission denied to set session authorization";
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        view.sql_schema().catalog().authorize_login_setting(login, name, value)
    }

    /// Refuses queries with `row_security = off` under a role that policies apply to. Such a client
    /// expects an error instead of silently filtered rows.
    pub(crate) fn check_row_security(&self) -> SqlResult<()> {
        let settings = &self.variables.settings;
        if let Some(role) = settings.assumed_role().or(self.caller.login_role())
            && role != "service_role"
            && settings.get("row_security") == Some("off")
            && (self.caller.login_role() != Some(role)
                || self.view()?.is_subject_to_policies(role)?)
        {
            let message = format!("row_security = off is not supported for role \"{role}\"");
            let hint = "Run RESET row_security or RESET ROLE.";
            return Err(build_hinted_error(sqlstate::FEATURE_NOT_SUPPORTED, message, hint));
        }
        Ok(())
    }

    /// Refuses `SET TRANSACTION` after the first query or savepoint, except for `READ ONLY`.
    fn check_mode_change(&self, name: &str, changed: &ConnectionSettings) -> SqlResult<()> {
        let transaction = &self.transaction;
        let has_begun = transaction.has_queried
            || transaction.leader.is_some()
            || !transaction.savepoints.is_empty();
        let is_restriction = name == READ_ONLY && changed.get(name) == Some("on");
        if has_begun && ConnectionSettings::is_transaction_mode(name) && !is_restriction {
            let message = format!("{name} must be set before any query or savepoint");
            return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
        }
        Ok(())
    }

    /// Returns the rows of `SHOW name`, or of `SHOW ALL` if `name` is `None`.
    pub(crate) fn list_shown_rows(&self, name: Option<&str>) -> SqlResult<Vec<Vec<SqlValue>>> {
        let Some(name) = name else {
            let mut names: Vec<_> = ConnectionSettings::list_names().collect();
            names.sort_by_cached_key(|name| name.to_ascii_lowercase());
            let rows = names.into_iter().map(|name| {
                let value = self.read_setting(name).unwrap_or_default();
                Vec::from([name, value.as_str(), ""].map(SqlValue::text))
            });
            return Ok(rows.collect());
        };
        let mut value = self.read_setting(name);
        // This setting belongs to the database instead of the session.
        if name == "aerodb.postgres_rules" {
            value = Some("on".to_owned());
        }
        if name == aerodb_sql::EXPOSE_CONNECTION_OBJECTS {
            let grants = self.view()?.choose_initial_grants(self.caller.login());
            value = Some(if grants == InitialGrants::All { "on" } else { "off" }.to_owned());
        }
        let value = value.ok_or_else(|| {
            let message = format!("unrecognized configuration parameter \"{name}\"");
            SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
        })?;
        Ok(vec![vec![SqlValue::text(value)]])
    }

    /// Runs `DISCARD`, and returns its command tag.
    pub(crate) async fn discard(&mut self, target: DiscardTarget) -> SqlResult<&'static str> {
        Ok(match target {
            DiscardTarget::All => {
                self.refuse_in_transaction("DISCARD ALL")?;
                self.leader.release_session_locks().await;
                let settings = self.initial_settings.clone();
                self.variables = ConnectionState { settings, ..ConnectionState::default() };
                self.unlisten(None);
                // An error later in the pipeline must not bring the former role back.
                self.commit().await.map(|()| "DISCARD ALL")?
            }
            DiscardTarget::Sequences => {
                self.variables.sequence_values.clear();
                self.variables.latest_sequence = None;
                "DISCARD SEQUENCES"
            }
            DiscardTarget::Plans => "DISCARD PLANS",
            DiscardTarget::Temp => {
                self.variables.temporary_tables.0.clear();
                self.variables.temporary_functions = Default::default();
                "DISCARD TEMP"
            }
        })
    }
}

/// Refuses a setting with which a read-only login would change its role or JWT claims. Transaction
/// modes need no check, because they cannot make such a login writable.
fn check_read_only_login(name: &str, changed: &ConnectionSettings) -> SqlResult<()> {
    let is_identity = name == "session_authorization"
        || name.starts_with("request.")
        || (name == "role" && changed.get(name) != Some("none"));
    if is_identity {
        let message = format!("permission denied to set \"{name}\" with a read-only login");
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
    }
    Ok(())
}
