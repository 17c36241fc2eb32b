//! Builds the entries of `pg_trigger`. The stored `CREATE TRIGGER` statements are parsed again,
//! because the interpreter's compiled triggers do not keep all clauses.

use std::collections::BTreeMap;

use aerodb_engine::sql::StoredTrigger;
use aerodb_sql::{FullName, SqlResult, TriggerState};

use super::derive_oid;
use super::relations::RelationEntry;
use crate::model::{PartKind, is_key};
use crate::rendering::is_generated;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;
use crate::syntax::triggers::read_plain_trigger;
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::snapshot::CatalogSnapshot;

/// The schema of the functions whose triggers implement rules and materialized views.
const GUARD_SCHEMA: &str = "aerodb_guards";
/// The events in the order in which PostgreSQL prints them, with their bits in `tgtype`.
const EVENT_BITS: [(&str, i32); 4] =
    [("INSERT", 4), ("DELETE", 8), ("UPDATE", 16), ("TRUNCATE", 32)];
// The other bits of `tgtype`.
const PER_ROW_BIT: i32 = 1;
const BEFORE_BIT: i32 = 2;
const INSTEAD_OF_BIT: i32 = 64;

#[derive(Default)]
pub(crate) struct TriggerEntry {
    pub(crate) oid: Oid,
    /// In a partition, the trigger of the partitioned table. Otherwise 0.
    pub(crate) parent: Oid,
    pub(crate) name: String,
    pub(crate) table: FullName,
    pub(crate) state: TriggerState,
    /// `BEFORE`, `AFTER` or `INSTEAD OF`.
    pub(crate) timing: String,
    /// The columns of `UPDATE OF`.
    pub(crate) columns: Vec<String>,
    pub(crate) is_deferrable: bool,
    pub(crate) is_deferred: bool,
    pub(crate) old_table: Option<String>,
    pub(crate) new_table: Option<String>,
    pub(crate) condition: Option<String>,
    pub(crate) function: FullName,
    pub(crate) arguments: Vec<String>,
    event_bits: i32,
    pub(crate) is_constraint: bool,
    is_per_row: bool,
}

impl TriggerEntry {
    fn parse(stored: &StoredTrigger) -> SqlResult<Self> {
        let plain = read_plain_trigger(stored)?;
        let tokens = tokenize(&plain.source);
        let mut cursor = StatementCursor::new(&plain.source, &tokens);
        cursor.eat_any(&["create or replace", "create"]);
        let mut entry =
            Self { state: plain.state, is_constraint: cursor.eat("constraint"), ..Self::default() };
        cursor.expect("trigger")?;
        entry.name = cursor.read_name()?;
        entry.timing =
            cursor.eat_any(&["before", "after", "instead of"]).unwrap_or_default().to_uppercase();
        while !cursor.eat("on") {
            let event = cursor.read_name()?.to_uppercase();
            entry.event_bits |=
                EVENT_BITS.into_iter().find(|it| it.0 == event).map_or(0, |it| it.1);
            if cursor.eat("of") {
                entry.columns = cursor.read_list(StatementCursor::read_name)?;
            }
            cursor.eat("or");
        }
        entry.table = cursor.read_key()?;
        while cursor.eat_any(&["execute function", "execute procedure"]).is_none() {
            entry.read_clause(&mut cursor)?;
        }
        entry.function = cursor.read_key()?;
        for argument in cursor.tokens.parenthesized().unwrap_or_default() {
            entry.arguments.extend(argument.0.last().map(|token| token.text.clone()));
        }
        Ok(entry)
    }

    fn read_clause(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        if cursor.eat_any(&["old table as", "old table"]).is_some() {
            self.old_table = Some(cursor.read_name()?);
        } else if cursor.eat_any(&["new table as", "new table"]).is_some() {
            self.new_table = Some(cursor.read_name()?);
        } else if cursor.eat("when") {
            self.condition = Some(cursor.take_group()?.to_owned());
        } else if cursor.eat("initially deferred") {
            self.is_deferrable = true;
            self.is_deferred = true;
        } else if cursor.eat("deferrable") {
            self.is_deferrable = true;
        } else if cursor.eat_any(&["for each row", "for row"]).is_some() {
            self.is_per_row = true;
        } else {
            let defaults = [
                "not deferrable",
                "initially immediate",
                "referencing",
                "for each statement",
                "for statement",
            ];
            cursor.eat_any(&defaults).ok_or_else(|| cursor.reject("EXECUTE"))?;
        }
        Ok(())
    }

    pub(crate) fn list_events(&self) -> Vec<&'static str> {
        let events = EVENT_BITS.into_iter().filter(|(_, bit)| self.event_bits & bit != 0);
        events.map(|(event, _)| event).collect()
    }

    pub(crate) fn level(&self) -> &'static str {
        if self.is_per_row { "ROW" } else { "STATEMENT" }
    }

    /// The value of `tgtype`.
    pub(crate) fn type_bits(&self) -> i32 {
        let timing = match self.timing.as_str() {
            "BEFORE" => BEFORE_BIT,
            "INSTEAD OF" => INSTEAD_OF_BIT,
            _ => 0,
        };
        let level = if self.is_per_row { PER_ROW_BIT } else { 0 };
        self.event_bits | timing | level
    }

    /// Whether it is the stored form of a `DO INSTEAD NOTHING` rule.
    pub(crate) fn is_rule(&self) -> bool {
        is_key(&self.function, GUARD_SCHEMA, "do_nothing")
    }
}

impl CatalogSnapshot {
    /// All triggers and rules.
    pub(crate) fn triggers(&self) -> &BTreeMap<Oid, TriggerEntry> {
        self.triggers.get_or_init(|| {
            let entries = self.relations().iter().flat_map(|it| self.parse_triggers(it));
            entries.map(|entry| (entry.oid, entry)).collect()
        })
    }

    /// Returns the triggers and rules of `relation`. A partition inherits its parent's row
    /// triggers.
    fn parse_triggers(&self, relation: &RelationEntry) -> Vec<TriggerEntry> {
        let parents = if relation.is_partition() {
            self.list_triggers(self.find_root(relation))
        } else {
            Vec::new()
        };
        let inherited =
            parents.into_iter().filter(|trigger| trigger.is_per_row).map(|trigger| TriggerEntry {
                oid: self.find_part_oid(&relation.key, PartKind::Trigger, &trigger.name),
                parent: trigger.oid,
                table: relation.key.clone(),
                ..trigger
            });
        let FullName { schema, name } = &relation.key;
        let view = self.compiled.view(schema, name).map(|view| &view.table);
        let table = view.or_else(|| self.compiled.table(schema, name));
        let triggers = table.into_iter().flat_map(|table| self.compiled.triggers(table));
        let entries =
            triggers.filter(|it| !is_generated(it.source())).map(|trigger| TriggerEntry {
                oid: self.find_part_oid(&relation.key, PartKind::Trigger, trigger.name()),
                ..TriggerEntry::parse(&trigger.into()).expect("a trigger that has compiled")
            });
        inherited.chain(entries).collect()
    }

    /// Returns the triggers of `relation`, except the internal ones for rules and materialized
    /// views.
    pub(crate) fn list_triggers(&self, relation: &RelationEntry) -> Vec<TriggerEntry> {
        self.parse_triggers(relation)
            .into_iter()
            .filter(|it| it.function.schema != GUARD_SCHEMA)
            .collect()
    }

    pub(crate) fn list_rules(&self, relation: &RelationEntry) -> Vec<TriggerEntry> {
        self.parse_triggers(relation).into_iter().filter(TriggerEntry::is_rule).collect()
    }

    /// The OID of the function `key` that has no inputs. It can be built in, like `moddatetime`.
    pub(crate) fn find_trigger_function(&self, key: &FullName) -> Oid {
        let mut overloads = self.compiled.list_overloads(&key.schema, &key.name).iter();
        match overloads.find(|function| function.inputs().next().is_none()) {
            Some(function) => self.find_function_oid(function),
            None => derive_oid(&["function", &key.name]),
        }
    }
}
