//! The values of the configuration file by their dotted keys, with `env(NAME)` resolved.
//!
//! As in the Supabase CLI, keys are case-insensitive, a string can stand for any type, and the
//! variable `SUPABASE_API_MAX_ROWS` overrides `api.max_rows`.

use std::collections::{BTreeMap, BTreeSet};

use jsonc_parser::{ParseOptions, parse_to_serde_value};
use serde_json::{Map, Value};

/// The keys that the Supabase CLI has renamed: the deprecated name, and the current one.
const RENAMED_KEYS: [(&str, &str); 2] = [
    ("auth.email.enable_signup", "auth.email.enabled"),
    ("auth.sms.enable_signup", "auth.sms.enabled"),
];

type Table = Map<String, Value>;

/// A value if the key is set, or why it is invalid. Errors never quote a value.
pub(super) type ValueResult<T> = Result<Option<T>, String>;

#[derive(Default)]
pub(super) struct ConfigValues {
    /// The items of a list are joined by commas.
    entries: BTreeMap<String, String>,
    variables: BTreeMap<String, String>,
    /// The unresolved `[remotes.*]` sections, by name.
    pub(super) remotes: Table,
    /// The keys whose value comes from the selected section.
    remote_keys: BTreeSet<String>,
}

/// The name in `env(NAME)`. After resolution, that form means that the variable is not set.
pub(crate) fn find_variable_name(text: &str) -> Option<&str> {
    text.strip_prefix("env(")?.strip_suffix(')')
}

fn parse_toml(text: &str) -> Result<Table, String> {
    toml::from_str(text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        format!("line {}: {}", before.filter(|it| *it == b'\n').count() + 1, error.message())
    })
}

fn parse_json(text: &str) -> Result<Table, String> {
    let options = ParseOptions { allow_missing_commas: false, ..ParseOptions::default() };
    match parse_to_serde_value(text, &options) {
        Ok(Value::Object(table)) => Ok(table),
        Ok(_) => Err("expected a JSON object".to_owned()),
        Err(error) => Err(format!("line {}: {}", error.line_display(), error.kind())),
    }
}

/// The variable that overrides `key`.
fn name_override(key: &str) -> String {
    format!("SUPABASE_{}", key.replace('.', "_").to_uppercase())
}

impl ConfigValues {
    /// The extension of `file_name` gives the format.
    pub(super) fn parse(
        file_name: &str,
        text: &str,
        variables: BTreeMap<String, String>,
    ) -> Result<Self, String> {
        let table = if file_name.ends_with(".toml") { parse_toml(text) } else { parse_json(text) };
        Self::from_table(&table?, variables)
    }

    fn from_table(table: &Table, mut variables: BTreeMap<String, String>) -> Result<Self, String> {
        variables.retain(|_, value| !value.is_empty());
        let mut values = Self { variables, ..Self::default() };
        values.add_table("", table)?;
        Ok(values)
    }

    fn add_table(&mut self, prefix: &str, table: &Table) -> Result<(), String> {
        for (name, value) in table.iter().filter(|(_, value)| !value.is_null()) {
            let key = format!("{prefix}{}", name.to_lowercase());
            if let Value::Object(inner) = value {
                if key == "remotes" {
                    self.remotes.extend(inner.clone());
                }
                self.add_table(&format!("{key}."), inner)?;
                continue;
            }
            let resolved = self.resolve(value);
            if self.entries.insert(key.clone(), resolved).is_some() {
                return Err(format!("{key} is set twice"));
            }
        }
        Ok(())
    }

    fn resolve(&self, value: &Value) -> String {
        match value {
            Value::String(text) => {
                let Some(name) = find_variable_name(text) else { return text.clone() };
                self.variables.get(name).unwrap_or(text).clone()
            }
            Value::Array(items) => {
                items.iter().map(|it| self.resolve(it)).collect::<Vec<_>>().join(",")
            }
            other => other.to_string(),
        }
    }

    /// The keys of `[remotes.NAME]` alone. No variable overrides them.
    pub(super) fn read_section(
        &self,
        name: &str,
        variables: BTreeMap<String, String>,
    ) -> Result<Self, String> {
        let table = self.remotes.get(name).and_then(Value::as_object);
        let table = table.ok_or_else(|| format!("invalid remotes.{name}: expected a table"))?;
        Ok(Self { entries: Self::from_table(table, variables)?.entries, ..Self::default() })
    }

    /// Replaces top-level values by those of `section`, and forgets the other sections.
    pub(super) fn overlay(&mut self, section: Self) {
        self.entries.retain(|key, _| !key.starts_with("remotes."));
        for (key, value) in section.entries {
            self.variables.remove(&name_override(&key));
            self.remote_keys.insert(key.clone());
            self.entries.insert(key, value);
        }
    }

    /// Whether the selected section has the key `path`, or a key in the table `path`.
    pub(super) fn is_remote(&self, path: &str) -> bool {
        let mut rests = self.remote_keys.iter().filter_map(|key| key.strip_prefix(path));
        rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    /// The name under which a deprecated `key` has its value. Within one source of values, the
    /// current name takes precedence.
    pub(super) fn choose_name(&self, key: &'static str) -> &'static str {
        let rank = |name: &str| {
            let is_overridden = self.variables.contains_key(&name_override(name));
            (self.is_remote(name), is_overridden, self.get(name).is_some())
        };
        match RENAMED_KEYS.into_iter().find(|(deprecated, _)| *deprecated == key) {
            Some((_, current)) if rank(current) >= rank(key) => current,
            _ => key,
        }
    }

    pub(super) fn list_keys(&self) -> impl Iterator<Item = &str> {
        self.entries.keys().map(String::as_str)
    }

    /// The keys of the file and the variables that can override a key, with their values.
    pub(super) fn list_entries(&self) -> impl Iterator<Item = (&String, &String)> {
        self.entries.iter().chain(self.variables.iter().filter(|it| it.0.starts_with("SUPABASE_")))
    }

    /// The names of the tables directly within `section`.
    pub(super) fn list_tables(&self, section: &str) -> BTreeSet<&str> {
        let inner = self.list_keys().filter_map(|key| key.strip_prefix(section)?.strip_prefix('.'));
        inner.filter_map(|key| Some(key.rsplit_once('.')?.0)).collect()
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.variables
            .get(&name_override(key))
            .or_else(|| self.entries.get(key))
            .map(String::as_str)
    }

    pub(super) fn read<T>(
        &self,
        key: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> ValueResult<T> {
        let Some(text) = self.get(key) else { return Ok(None) };
        if let Some(name) = text.split(',').find_map(find_variable_name) {
            return Err(format!("{key} needs the environment variable {name}, which is not set"));
        }
        parse(text.trim()).map(Some).ok_or_else(|| format!("invalid {key}: expected {expected}"))
    }

    pub(super) fn read_bool(&self, key: &str) -> ValueResult<bool> {
        self.read(key, "true or false", |text| match text.to_lowercase().as_str() {
            "true" | "t" | "1" => Some(true),
            "false" | "f" | "0" | "" => Some(false),
            _ => None,
        })
    }

    /// An empty string counts as omitted.
    pub(super) fn read_string(&self, key: &str) -> ValueResult<String> {
        let text = self.read(key, "a string", |text| Some(text.to_owned()))?;
        Ok(text.filter(|text| !text.is_empty()))
    }

    pub(super) fn read_integer(&self, key: &str) -> ValueResult<u64> {
        self.read(key, "a whole number", |text| text.parse().ok())
    }

    pub(super) fn read_list(&self, key: &str) -> ValueResult<Vec<String>> {
        self.read(key, "a list", |text| {
            let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
            Some(items.map(str::to_owned).collect())
        })
    }

    pub(super) fn read_seconds(&self, key: &str) -> ValueResult<u64> {
        self.read(key, "a duration such as \"1h30m\"", |text| {
            let time: jiff::SignedDuration = if text == "0" { "0s" } else { text }.parse().ok()?;
            Some(u64::try_from(time.as_millis()).ok()?.div_ceil(1_000))
        })
    }

    /// All units are binary, so `5MB` equals `5MiB`.
    pub(super) fn read_bytes(&self, key: &str) -> ValueResult<u64> {
        self.read(key, "a size such as \"50MiB\"", |text| {
            let text = text.to_lowercase();
            let (number, unit) =
                text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
            let unit = unit.strip_suffix("ib").or(unit.strip_suffix('b')).unwrap_or(unit);
            let power = ["", "k", "m", "g", "t", "p"].iter().position(|it| *it == unit)?;
            let number = number.trim().parse::<f64>().ok().filter(|it| *it >= 0.0)?;
            Some((number * (1_u64 << (10 * power)) as f64) as u64)
        })
    }
}
