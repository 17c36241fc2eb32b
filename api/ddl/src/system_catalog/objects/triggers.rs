//! Triggers, with the clauses that the interpreter does not keep, and their definitions.

use std::collections::BTreeMap;

use aerodb_sql::SqlResult;

use super::derive_oid;
use super::namespaces::{SearchPath, print_name};
use super::relations::RelationEntry;
use crate::model::{PartKind, is_key};
use crate::rendering::{is_generated, quote_string};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::names::ObjectKey;
use crate::syntax::tokens::tokenize;
use crate::syntax::triggers::read_plain_trigger;
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::quoting::{list_names, quote_key, quote_name};
use crate::system_catalog::snapshot::CatalogSnapshot;
use crate::system_catalog::texts::{PrintedText, TextStyle};

/// The schema of the functions whose triggers implement rules and materialized views.
const GUARD_SCHEMA: &str = "aerodb_guards";
/// The events in the order in which PostgreSQL prints them, with their bits in `tgtype`.
const EVENT_BITS: [(&str, i32); 4] =
    [("INSERT", 4), ("DELETE", 8), ("UPDATE", 16), ("TRUNCATE", 32)];

#[derive(Default)]
pub(crate) struct TriggerEntry {
    pub(crate) oid: Oid,
    pub(crate) name: String,
    pub(crate) table: ObjectKey,
    pub(crate) is_disabled: bool,
    /// `BEFORE`, `AFTER` or `INSTEAD OF`.
    pub(crate) timing: String,
    /// The columns of `UPDATE OF`.
    pub(crate) columns: Vec<String>,
    pub(crate) is_deferrable: bool,
    pub(crate) is_deferred: bool,
    pub(crate) old_table: Option<String>,
    pub(crate) new_table: Option<String>,
    pub(crate) condition: Option<String>,
    pub(crate) function: ObjectKey,
    pub(crate) arguments: Vec<String>,
    event_bits: i32,
    is_constraint: bool,
    is_per_row: bool,
}

impl TriggerEntry {
    fn parse(stored: &str) -> SqlResult<Self> {
        let plain = read_plain_trigger(stored)?;
        let tokens = tokenize(&plain.source);
        let mut cursor = StatementCursor::new(&plain.source, &tokens);
        cursor.eat_any(&["create or replace", "create"]);
        let mut entry = Self {
            is_disabled: plain.is_disabled,
            is_constraint: cursor.eat("constraint"),
            ..Self::default()
        };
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
            "BEFORE" => 2,
            "INSTEAD OF" => 64,
            _ => 0,
        };
        self.event_bits | timing | i32::from(self.is_per_row)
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

    fn parse_triggers(&self, relation: &RelationEntry) -> Vec<TriggerEntry> {
        let (schema, name) = &relation.key;
        let view = self.compiled.view(schema, name).map(|view| &view.table);
        let table = view.or_else(|| self.compiled.table(schema, name));
        let triggers = table.into_iter().flat_map(|table| self.compiled.triggers(table));
        let entries =
            triggers.filter(|it| !is_generated(it.source())).map(|trigger| TriggerEntry {
                oid: self.find_part_oid(&relation.key, PartKind::Trigger, trigger.name()),
                ..TriggerEntry::parse(trigger.source()).expect("a trigger that has compiled")
            });
        entries.collect()
    }

    pub(crate) fn list_triggers(&self, relation: &RelationEntry) -> Vec<TriggerEntry> {
        self.parse_triggers(relation)
            .into_iter()
            .filter(|it| it.function.0 != GUARD_SCHEMA)
            .collect()
    }

    pub(crate) fn list_rules(&self, relation: &RelationEntry) -> Vec<TriggerEntry> {
        self.parse_triggers(relation).into_iter().filter(TriggerEntry::is_rule).collect()
    }

    /// The OID of the function `key` that has no inputs. It can be built in, like `moddatetime`.
    pub(crate) fn find_trigger_function(&self, key: &ObjectKey) -> Oid {
        let mut overloads = self.compiled.list_overloads(&key.0, &key.1).iter();
        match overloads.find(|function| function.inputs().next().is_none()) {
            Some(function) => self.find_function_oid(function),
            None => derive_oid(&["function", &key.1]),
        }
    }

    pub(crate) fn print_trigger_condition(&self, trigger: &TriggerEntry) -> Option<PrintedText> {
        let condition = trigger.condition.as_ref()?;
        Some(self.mark_approximate(&trigger.table, format!("({condition})")))
    }

    pub(crate) fn print_trigger_action(
        &self,
        trigger: &TriggerEntry,
        path: SearchPath<'_>,
    ) -> String {
        let is_visible =
            super::namespaces::list_search_schemas(path).contains(&trigger.function.0.as_str());
        let arguments: Vec<_> = trigger.arguments.iter().map(|it| quote_string(it)).collect();
        let function = print_name(&trigger.function, is_visible);
        format!("EXECUTE FUNCTION {function}({})", arguments.join(", "))
    }

    /// PostgreSQL's `pg_get_triggerdef`.
    pub(crate) fn print_trigger(
        &self,
        trigger: &TriggerEntry,
        style: TextStyle,
        path: SearchPath<'_>,
    ) -> PrintedText {
        let mut events = trigger.list_events().join(" OR ");
        if !trigger.columns.is_empty() {
            events =
                events.replace("UPDATE", &format!("UPDATE OF {}", list_names(&trigger.columns)));
        }
        let table = match style {
            TextStyle::Plain => quote_key(&trigger.table),
            TextStyle::Pretty => self.print_relation(&trigger.table, path),
        };
        let kind = if trigger.is_constraint { "CONSTRAINT TRIGGER" } else { "TRIGGER" };
        let name = quote_name(&trigger.name);
        let mut text = format!("CREATE {kind} {name} {} {events} ON {table}", trigger.timing);
        if trigger.is_constraint {
            text += if trigger.is_deferrable { " DEFERRABLE" } else { " NOT DEFERRABLE" };
            text +=
                if trigger.is_deferred { " INITIALLY DEFERRED" } else { " INITIALLY IMMEDIATE" };
        }
        if trigger.old_table.is_some() || trigger.new_table.is_some() {
            text += " REFERENCING";
        }
        for (rows, name) in [("OLD", &trigger.old_table), ("NEW", &trigger.new_table)] {
            text.extend(name.as_ref().map(|name| format!(" {rows} TABLE AS {}", quote_name(name))));
        }
        let mut printed = PrintedText::exact(format!("{text} FOR EACH {}", trigger.level()));
        if let Some(condition) = self.print_trigger_condition(trigger) {
            printed.append(" WHEN ", condition.restyle(style).enclose("(", ")"));
        }
        printed.append(" ", PrintedText::exact(self.print_trigger_action(trigger, path)));
        printed
    }
}
