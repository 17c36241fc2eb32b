//! Pairs each trigger's statement with its state. Catalog records keep the two in separate fields.

use std::collections::BTreeMap;

use aerodb_proto::{SqlDefinitions, SqlTableSchema, SqlTriggerState};
use aerodb_sql::{SqlTrigger, TriggerState};

/// A trigger as the catalog stores it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredTrigger {
    /// The `CREATE TRIGGER` statement.
    pub source: String,
    /// A disabled trigger has the default state here, and a condition that is never true.
    pub state: TriggerState,
}

impl From<&SqlTrigger> for StoredTrigger {
    fn from(trigger: &SqlTrigger) -> Self {
        Self { source: trigger.source().to_owned(), state: trigger.state() }
    }
}

impl StoredTrigger {
    /// The triggers of a collection.
    pub fn decode_table(table: &SqlTableSchema) -> Vec<Self> {
        table.triggers.iter().map(|source| Self::decode(source, &table.trigger_states)).collect()
    }

    /// The triggers of service tables and views.
    pub fn decode_shared(definitions: &SqlDefinitions) -> Vec<Self> {
        let states = &definitions.service_trigger_states;
        definitions.service_triggers.iter().map(|source| Self::decode(source, states)).collect()
    }

    fn decode(source: &str, states: &BTreeMap<String, i32>) -> Self {
        let state = match states.get(source).and_then(|it| SqlTriggerState::try_from(*it).ok()) {
            Some(SqlTriggerState::Replica) => TriggerState::Replica,
            Some(SqlTriggerState::Always) => TriggerState::Always,
            Some(SqlTriggerState::Origin) | None => TriggerState::Origin,
        };
        Self { source: source.to_owned(), state }
    }

    /// The statements of `triggers`, for a record.
    pub fn encode_sources(triggers: &[Self]) -> Vec<String> {
        triggers.iter().map(|trigger| trigger.source.clone()).collect()
    }

    /// The states of `triggers` other than the default, for a record.
    pub fn encode_states(triggers: &[Self]) -> BTreeMap<String, i32> {
        let mut states = BTreeMap::new();
        for trigger in triggers {
            let state = match trigger.state {
                TriggerState::Replica => SqlTriggerState::Replica,
                TriggerState::Always => SqlTriggerState::Always,
                TriggerState::Origin | TriggerState::Disabled => continue,
            };
            states.insert(trigger.source.clone(), i32::from(state));
        }
        states
    }
}
