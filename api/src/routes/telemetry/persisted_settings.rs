//! Runtime settings that survive restarts, stored as one document per node.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use serde::{Deserialize, Serialize};

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::state::{NodeSetting, SettingSource};
use aerodb_api_http::error::Problem;

pub(crate) const COLLECTION: SystemCollection =
    SystemCollection { name: "_node_settings", indexes: &[], history_seconds: 0 };

/// The persisted settings of one node.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct PersistedSettings {
    /// Values in command-line syntax, by setting name.
    pub(super) values: BTreeMap<String, String>,
}

impl PersistedSettings {
    pub(super) fn read(view: &StateView, node: u64) -> Result<Self, Problem> {
        Ok(COLLECTION.get::<Self>(view, &node.to_string())?.unwrap_or_default())
    }

    /// Replaces the value of `name` with the one in `settings`, or removes it.
    pub(super) fn update(&mut self, name: &str, settings: &[NodeSetting]) {
        let setting = settings.iter().find(|setting| setting.name == name);
        let changed = setting.filter(|setting| {
            matches!(setting.source, SettingSource::Changed | SettingSource::Persisted)
        });
        match changed.and_then(|setting| setting.value.clone()) {
            Some(value) => self.values.insert(name.to_owned(), value),
            None => self.values.remove(name),
        };
    }

    /// Marks the changed `settings` whose current value is the persisted one.
    pub(super) fn mark_sources(&self, settings: &mut [NodeSetting]) {
        for setting in settings.iter_mut().filter(|it| it.source == SettingSource::Changed) {
            if self.values.get(&setting.name) == setting.value.as_ref() {
                setting.source = SettingSource::Persisted;
            }
        }
    }

    /// The write that stores them, unless they have changed since `revision`.
    pub(super) fn write(&self, node: u64, revision: u64) -> Result<SystemWrite, Problem> {
        Ok(SystemWrite::new().put(&COLLECTION, &node.to_string(), self)?.read_at(revision))
    }
}
