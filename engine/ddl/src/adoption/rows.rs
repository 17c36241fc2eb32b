//! What remains to be done for the copied rows: counters and sequences to advance, and keys to
//! verify.

use std::collections::BTreeMap;

use aerodb_sql::FullName;

use super::AdoptionPlanner;
use super::tables::SourceTable;
use crate::model::ValueSource;
use crate::model::table_parts::ForeignKey;
use crate::planning::DefinitionPlan;
use crate::rendering::{quote_key, quote_name, quote_string};
use crate::translation::references::is_sql_key;

/// The integer IDs of a table in the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdCounter {
    /// The last value of its sequence, or 0.
    pub last: u64,
    /// The greatest value of its type.
    pub maximum: u64,
}

/// A foreign key that no native reference enforces. Migrated rows bypass such keys.
#[derive(Clone, Debug)]
pub struct KeyCheck {
    /// How the result names the key.
    pub subject: String,
    /// A query that returns the values of a row that violates it.
    pub query: String,
}

fn render_key_check(table: &SourceTable, key: &ForeignKey, referenced: &[String]) -> String {
    let own: Vec<_> = key.columns.iter().map(|it| format!("child.{}", quote_name(it))).collect();
    let pairs = own.iter().zip(referenced);
    let equal: Vec<_> =
        pairs.map(|(own, it)| format!("parent.{} = {own}", quote_name(it))).collect();
    format!(
        "select {} from {} child where {} is not null \
         and not exists (select 1 from {} parent where {}) limit 1",
        own.join(", "),
        quote_key(&table.key),
        own.join(" is not null and "),
        quote_key(&key.table),
        equal.join(" and ")
    )
}

impl AdoptionPlanner<'_> {
    /// The counter of each collection that has integer IDs.
    pub(super) fn list_id_counters(&self) -> BTreeMap<String, IdCounter> {
        let model = &self.source.lenient.reader.model;
        let counters = self.tables.iter().filter_map(|table| {
            let id = model.find_integer_id(model.tables().get(&table.key)?)?;
            let usual = FullName::new(
                table.key.schema.clone(),
                format!("{}_{}_seq", table.key.name, id.name),
            );
            let sequence = id.source.sequence().unwrap_or(&usual);
            let position = self.source.settings.sequence_values.get(sequence);
            let last =
                position.map_or(0, |(value, is_used)| value.saturating_sub(i64::from(!is_used)));
            let maximum: i64 = match table.find_field(&id.name)?.type_name.as_str() {
                "smallint" => i16::MAX.into(),
                "integer" => i32::MAX.into(),
                _ => i64::MAX,
            };
            let (last, maximum) = (last.max(0).unsigned_abs(), maximum.unsigned_abs());
            Some((table.collection.clone(), IdCounter { last, maximum }))
        });
        counters.collect()
    }

    /// The generated columns of each SQL table that has any.
    pub(super) fn list_generated_columns(&self) -> BTreeMap<String, Vec<String>> {
        let mut generated = BTreeMap::<_, Vec<_>>::new();
        for (key, table) in self.lenient.reader.model.tables() {
            for column in &table.columns {
                if matches!(column.source, ValueSource::Generated(_)) {
                    generated
                        .entry(table.name_collection(key))
                        .or_default()
                        .push(column.name.clone());
                }
            }
        }
        generated
    }

    /// The checks of the installed keys that only SQL enforces.
    pub(super) fn list_key_checks(&self) -> Vec<KeyCheck> {
        let (model, mut checks) = (&self.lenient.reader.model, Vec::new());
        for table in &self.tables {
            let name = &table.collection;
            let keys = model.tables().get(&table.key).into_iter().flat_map(|it| &it.foreign_keys);
            for key in keys.filter(|key| is_sql_key(model, key)) {
                let Some(target) = model.tables().get(&key.table) else { continue };
                let referenced =
                    if key.referred.is_empty() { &target.primary_key } else { &key.referred };
                let query = render_key_check(table, key, referenced);
                checks
                    .push(KeyCheck { subject: format!("{name}, foreign key {}", key.name), query });
            }
        }
        checks
    }

    /// The plan's `sequence_starts` and `sequence_updates`, which never move a sequence backwards.
    pub(super) fn render_sequence_updates(
        &self,
        defined: &DefinitionPlan,
    ) -> (String, Vec<String>) {
        let (mut starts, mut updates) = (String::new(), Vec::new());
        for sequence in defined.definitions.iter().flat_map(|all| &all.sequences) {
            let key = FullName::new(sequence.schema.clone(), sequence.name.clone());
            let Some(&(value, is_used)) = self.source.settings.sequence_values.get(&key) else {
                continue;
            };
            let (quoted, step, start) = (quote_key(&key), sequence.increment, sequence.start);
            let last = if is_used { value } else { value.saturating_sub(step) };
            let (name, next) = (quote_string(&quoted), last.saturating_add(step));
            if next > start {
                starts += &format!("alter sequence {quoted} start with {next};\n");
                // The value before an unused one can be below the minimum.
                let arguments = if is_used {
                    format!("greatest(nextval({name}) - {step}, {last})")
                } else {
                    format!("greatest(nextval({name}), {next}), false")
                };
                updates.push(format!(
                    "select setval({name}, {arguments}); alter sequence {quoted} start with {start}"
                ));
            }
        }
        (starts, updates)
    }
}
