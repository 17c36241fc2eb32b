//! Lists the configuration parameters of a session for `pg_settings`.

use super::ConnectionSettings;
use super::parameters::parse_timeout;
use crate::base::SqlResult;
use crate::run::SqlSession;
use crate::syntax::commands::definitions::is_tuning_setting;

/// PostgreSQL omits these from the list, as it does custom parameters such as `app.tenant`.
const UNLISTED_SETTINGS: [&str; 4] =
    ["default_with_oids", "is_superuser", "role", "session_authorization"];
/// The units of memory. Each is 1,024 times the previous one.
const MEMORY_UNITS: [&str; 5] = ["B", "kB", "MB", "GB", "TB"];
/// The steps for looking up one parameter.
const SETTING_STEPS: usize = 16;

/// A row of `pg_settings`.
pub struct ListedSetting {
    /// The name as PostgreSQL spells it.
    pub name: String,
    /// The current value, as a number of `unit`s if there is a unit.
    pub value: String,
    /// The base unit of a duration or an amount of memory.
    pub unit: Option<&'static str>,
}

/// Converts an amount such as `4MB` to units of `unit_bytes`.
fn convert_memory(shown: &str, unit_bytes: f64) -> Option<String> {
    let number = shown.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let suffix = &shown[number.len()..];
    let power = MEMORY_UNITS.iter().position(|unit| *unit == suffix)?;
    let bytes = number.trim().parse::<f64>().ok()? * (1_u64 << (10 * power)) as f64;
    Some((bytes / unit_bytes).round().to_string())
}

impl ListedSetting {
    /// `shown` is the result of `current_setting`.
    fn new(name: &str, shown: &str) -> Self {
        let (unit, amount) = match name {
            "maintenance_work_mem" | "work_mem" => (Some("kB"), convert_memory(shown, 1_024.0)),
            "effective_cache_size" | "temp_buffers" => {
                (Some("8kB"), convert_memory(shown, 8_192.0))
            }
            _ if name.ends_with("_timeout") || name.contains("_min_duration") => {
                (Some("ms"), parse_timeout(shown).map(|it| it.as_millis().to_string()))
            }
            _ => (None, None),
        };
        Self { name: name.to_owned(), value: amount.unwrap_or_else(|| shown.to_owned()), unit }
    }
}

impl SqlSession<'_> {
    /// Lists the parameters that `current_setting` knows. `constants` names those of the server.
    pub(crate) fn list_settings(&mut self, constants: &[&str]) -> SqlResult<Vec<ListedSetting>> {
        let mut names = constants.to_vec();
        names.push("aerodb.postgres_rules");
        for name in ConnectionSettings::list_names() {
            if !UNLISTED_SETTINGS.contains(&name) {
                names.push(name);
            }
        }
        for (name, value) in self.settings.iter() {
            if is_tuning_setting(name) && !value.is_empty() {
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
        self.meter.spend(listed.iter().map(|it| SETTING_STEPS + it.value.len()).sum())?;
        Ok(listed)
    }
}
