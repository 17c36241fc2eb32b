//! Lists the configuration parameters of a session for `pg_settings`.

use super::ConnectionSettings;
use super::parameters::{ParameterKind, find_parameter};
use crate::base::SqlResult;
use crate::catalog::system::ListedSetting;
use crate::run::SqlSession;
use crate::value::SqlValue;

/// The parameters that PostgreSQL omits from `pg_settings`. It also omits custom parameters, such
/// as `app.tenant`.
const UNLISTED_SETTINGS: [&str; 4] =
    ["default_with_oids", "is_superuser", "role", "session_authorization"];
/// The work units for looking up one parameter.
const SETTING_UNITS: usize = 16;

impl ListedSetting {
    /// Builds the row for the parameter `name`. `shown` is its value as `current_setting` returns
    /// it.
    fn new(name: &str, shown: &str) -> Self {
        let parameter = find_parameter(name);
        let kind = parameter.map_or(ParameterKind::ReadOnly, |it| it.kind);
        let mut listed = Self {
            name: name.to_owned(),
            value: shown.to_owned(),
            default: parameter.map_or(shown, |it| it.default).to_owned(),
            is_settable: !matches!(kind, ParameterKind::ReadOnly),
            ..Self::default()
        };
        listed.type_name = match kind {
            ParameterKind::Boolean | ParameterKind::FixedBoolean => "bool",
            ParameterKind::Choice(all) => {
                listed.choices = Some(all.split('|').map(str::to_owned).collect());
                "enum"
            }
            ParameterKind::Quantity(range) => {
                let print = |amount| SqlValue::Float(amount).to_string();
                for value in [&mut listed.value, &mut listed.default] {
                    if let Some(amount) = range.parse(value) {
                        *value = print(amount);
                    }
                }
                listed.unit = range.unit;
                listed.bounds = Some((print(range.min), print(range.max)));
                if range.is_integer { "integer" } else { "real" }
            }
            ParameterKind::ReadOnly if matches!(shown, "on" | "off") => "bool",
            ParameterKind::ReadOnly if shown.parse::<i32>().is_ok() => "integer",
            _ => "string",
        };
        listed
    }
}

impl SqlSession<'_> {
    /// Lists the parameters that `current_setting` knows. `constants` names the server's fixed
    /// parameters, such as `server_version`.
    pub(crate) fn list_settings(&mut self, constants: &[&str]) -> SqlResult<Vec<ListedSetting>> {
        let mut names = constants.to_vec();
        names.push("aerodb.postgres_rules");
        for name in ConnectionSettings::list_names() {
            if !UNLISTED_SETTINGS.contains(&name) {
                names.push(name);
            }
        }
        names.sort_by_cached_key(|name| name.to_ascii_lowercase());
        names.dedup();

        let mut listed = Vec::new();
        for name in names {
            if let Some(shown) = self.look_up_setting(&name.to_ascii_lowercase())? {
                listed.push(ListedSetting::new(name, &shown));
            }
        }
        self.meter.spend(listed.iter().map(|it| SETTING_UNITS + it.value.len()).sum())?;
        Ok(listed)
    }
}
