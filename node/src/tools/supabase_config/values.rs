//! The values of `config.toml` by their dotted keys, with `env(NAME)` resolved.
//!
//! As in the Supabase CLI, keys are case-insensitive, a string can stand for any type, and the
//! variable `SUPABASE_API_MAX_ROWS` overrides `api.max_rows`.

use std::collections::{BTreeMap, BTreeSet};

use toml::{Table, Value};

/// A value if the key is set, or why it is invalid. Errors never quote a value.
pub(super) type ValueResult<T> = Result<Option<T>, String>;

#[derive(Default)]
pub(super) struct ConfigValues {
    /// The items of a list are joined by commas.
    entries: BTreeMap<String, String>,
    variables: BTreeMap<String, String>,
}

/// The name in `env(NAME)`. After resolution, that form means that the variable is not set.
pub(crate) fn find_variable_name(text: &str) -> Option<&str> {
    text.strip_prefix("env(")?.strip_suffix(')')
}

impl ConfigValues {
    pub(super) fn parse(
        text: &str,
        mut variables: BTreeMap<String, String>,
    ) -> Result<Self, String> {
        let table: Table = toml::from_str(text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            format!("line {}: {}", before.filter(|it| *it == b'\n').count() + 1, error.message())
        })?;
        variables.retain(|_, value| !value.is_empty());
        let mut values = Self { entries: BTreeMap::new(), variables };
        values.add_table("", &table)?;
        Ok(values)
    }

    fn add_table(&mut self, prefix: &str, table: &Table) -> Result<(), String> {
        for (name, value) in table {
            let key = format!("{prefix}{}", name.to_lowercase());
            if let Value::Table(inner) = value {
                self.add_table(&format!("{key}."), inner)?;
            } else if self.entries.insert(key.clone(), self.resolve(value)).is_some() {
                return Err(format!("{key} is set twice"));
            }
        }
        Ok(())
    }

    fn resolve(&self, value: &Value) -> String {
        match value {
            Value::String(text) => find_variable_name(text)
                .and_then(|it| self.variables.get(it))
                .unwrap_or(text)
                .clone(),
            Value::Array(items) => {
                items.iter().map(|it| self.resolve(it)).collect::<Vec<_>>().join(",")
            }
            other => other.to_string(),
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
        let variable = format!("SUPABASE_{}", key.replace('.', "_").to_uppercase());
        self.variables.get(&variable).or_else(|| self.entries.get(key)).map(String::as_str)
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
