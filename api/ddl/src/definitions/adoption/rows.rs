//! What remains to be done for the copied rows: ID counters to advance, and keys to verify.

use std::collections::BTreeMap;

use super::script::{find_sequence, quote_key, quote_name};
use super::{ObjectKey, PartSelection, key_of, name_part};
use crate::definitions::names::RowKey;
use crate::definitions::references::is_sql_key;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::{ForeignKey, SqlStatement, TableSchema};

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

/// The table, the column and the sequence in `ALTER TABLE … ADD GENERATED … (SEQUENCE NAME …)`.
fn read_identity(statement: &SqlStatement) -> Option<((ObjectKey, String), ObjectKey)> {
    let tokens = statement.text.contains("SEQUENCE NAME").then(|| tokenize(&statement.text))?;
    let mut cursor = TokenCursor(&tokens);
    cursor.eat_any(&["alter table only", "alter table"]).then_some(())?;
    let table = cursor.qualified_name()?.resolve();
    let column = cursor.eat("alter column").then(|| cursor.name())??;
    let sequence = cursor.after_each("sequence name").next()?.qualified_name()?.resolve();
    Some(((table, column.to_owned()), sequence))
}

fn render_key_check(table: &TableSchema, key: &ForeignKey, referenced: &[String]) -> String {
    let own: Vec<_> = key.columns.iter().map(|it| format!("child.{}", quote_name(it))).collect();
    let pairs = own.iter().zip(referenced);
    let equal: Vec<_> =
        pairs.map(|(own, it)| format!("parent.{} = {own}", quote_name(it))).collect();
    format!(
        "select {} from {} child where {} is not null \
         and not exists (select 1 from {} parent where {}) limit 1",
        own.join(", "),
        quote_key(&key_of(table)),
        own.join(" is not null and "),
        quote_key(&key.table),
        equal.join(" and ")
    )
}

impl PartSelection<'_> {
    /// The counter of each collection that has integer IDs.
    pub(super) fn list_id_counters(&self, source: &[SqlStatement]) -> BTreeMap<String, IdCounter> {
        let identities: BTreeMap<_, _> = source.iter().filter_map(read_identity).collect();
        let tables = self.tables.iter().filter(|(table, _)| RowKey::of(table) == RowKey::Integer);
        let counters = tables.filter_map(|(table, name)| {
            let id = table.columns.iter().find(|it| table.primary_key == [it.name.as_str()])?;
            let sequence = find_sequence(id)
                .or_else(|| identities.get(&(key_of(table), id.name.clone())).cloned())
                .unwrap_or_else(|| {
                    (table.schema.clone(), format!("{}_{}_seq", table.name, id.name))
                });
            let position = self.schema.sequence_values.get(&sequence);
            let last =
                position.map_or(0, |(value, is_used)| value.saturating_sub(i64::from(!is_used)));
            let maximum: i64 = match id.sql_type.as_str() {
                "smallint" => i16::MAX.into(),
                "integer" => i32::MAX.into(),
                _ => i64::MAX,
            };
            let (last, maximum) = (last.max(0).unsigned_abs(), maximum.unsigned_abs());
            Some((name.clone(), IdCounter { last, maximum }))
        });
        counters.collect()
    }

    /// The checks of the installed keys that only SQL enforces.
    pub(super) fn list_key_checks(&self) -> Vec<KeyCheck> {
        let mut checks = Vec::new();
        for (table, name) in self.list_adopted() {
            for key in table.foreign_keys.iter().filter(|key| is_sql_key(self.schema, key)) {
                let subject = format!("foreign key {}", key.name);
                let target = self.schema.tables.iter().find(|it| key_of(it) == key.table);
                let is_installed =
                    self.has_table(&key.table) && self.has(&name_part(table, subject.as_str()));
                let Some(target) = target.filter(|_| is_installed) else { continue };
                let referenced =
                    if key.referred.is_empty() { &target.primary_key } else { &key.referred };
                let query = render_key_check(table, key, referenced);
                checks.push(KeyCheck { subject: format!("{name}, {subject}"), query });
            }
        }
        checks
    }
}
