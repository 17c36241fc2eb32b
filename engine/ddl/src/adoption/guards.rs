//! Finds the *guards* of a PostgreSQL database that is being migrated (the *source*): triggers,
//! rules and check constraints that narrow what a policy allows. If a guard cannot be migrated, the
//! operations that it protects are denied to clients.
//!
//! A trigger is a guard if it can reject a write, skip it, or replace a value that the caller
//! wrote. Bookkeeping is not: timestamps, counters, defaults for missing values, columns derived
//! from the same row, and writes to other tables.

use std::collections::BTreeSet;

use aerodb_sql::{CodeFacts, FullName};

use super::skipped::TableCheck;
use super::source::SourceDatabase;
use super::tables::SourceTable;
use super::trigger_effects::{AssignedValue, ColumnOverride, TriggerEffects};
use super::triggers::{SourceTrigger, TriggerAction};
use crate::model::columns::ColumnKind;
use crate::model::is_key;
use crate::model::names::is_app_schema;
use crate::model::plan::NoteSubject;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::translation::layout::TableLayout;
use crate::translation::policies::AccessRestriction;

/// Trigger functions of PostgreSQL and its extensions that restrict nothing.
const HARMLESS_FUNCTIONS: [&str; 4] = [
    "moddatetime",
    "suppress_redundant_updates_trigger",
    "tsvector_update_trigger",
    "tsvector_update_trigger_column",
];

/// Finds the guards of a source.
pub(super) struct GuardSearch<'s> {
    source: &'s SourceDatabase,
    /// The columns that any policy may read, each with its table.
    trusted: BTreeSet<(&'s FullName, &'s str)>,
}

impl TableLayout {
    /// Returns the tables, columns and functions that each policy condition uses.
    pub fn list_policy_facts(&self) -> impl Iterator<Item = CodeFacts> {
        let conditions = self.policies.iter().flat_map(|it| it.using.iter().chain(&it.check));
        conditions.map(|condition| CodeFacts::of_expression(condition))
    }
}

impl SourceDatabase {
    /// Whether all that `trigger` does is to write the time of an update into the row.
    pub fn sets_change_time(&self, trigger: &SourceTrigger) -> bool {
        if !trigger.is_before_row || !trigger.operations.contains(&"update") {
            return false;
        }
        let Some(body) = self.find_trigger_function(trigger).and_then(|it| it.outline.as_ref())
        else {
            return trigger.function().is_some_and(|FullName { name, .. }| name == "moddatetime");
        };
        let effects = TriggerEffects::find(body, "update");
        !effects.can_skip
            && !effects.has_other_statements
            && !effects.overrides.is_empty()
            && effects.overrides.iter().all(|it| it.value == AssignedValue::CurrentTime)
    }
}

impl<'s> GuardSearch<'s> {
    /// Collects the columns that policies name, directly or in the functions that they call.
    pub(super) fn new(source: &'s SourceDatabase) -> Self {
        let mut trusted = BTreeSet::new();
        for table in &source.tables {
            for code in table.list_policy_facts().map(|code| source.collect_reachable_facts(code)) {
                let is_read = |other: &&SourceTable| {
                    code.relations().any(|it| it.can_mean(&other.key.schema, &other.key.name))
                };
                for read in source.tables.iter().filter(is_read).chain([table]) {
                    let columns =
                        read.columns.iter().filter(|it| code.identifiers.contains(&it.name));
                    trusted.extend(columns.map(|column| (&read.key, column.name.as_str())));
                }
            }
        }
        Self { source, trusted }
    }

    /// Whether a policy may read this column.
    pub(super) fn is_trusted(&self, table: &FullName, column: &str) -> bool {
        self.trusted.contains(&(table, column))
    }

    /// Returns the restrictions for the `triggers` that guard `table`. For tables in the schema
    /// `auth`, use `list_auth_guards`.
    pub(super) fn list_trigger_guards(
        &self,
        table: &FullName,
        triggers: &[SourceTrigger],
    ) -> Vec<AccessRestriction> {
        let mut guards: Vec<AccessRestriction> = Vec::new();
        // Of Supabase's own tables, only `storage.objects` is handled here.
        let FullName { schema, .. } = table;
        if !is_app_schema(schema) && !is_key(table, "storage", "objects") {
            return guards;
        }
        for trigger in triggers.iter().filter(|trigger| trigger.table == *table) {
            let kind = if trigger.function().is_some() { "trigger" } else { "rule" };
            let subject = NoteSubject::Other(format!("{kind} {}", trigger.name));
            let advice = if trigger.action == TriggerAction::Also {
                "replace the rule with a trigger"
            } else {
                "write a policy whose `check` enforces the same rule, or make these writes in a \
                 function"
            };
            for &operation in &trigger.operations {
                let Some(effect) = self.describe_effect(trigger, operation) else { continue };
                let reason = format!("{effect}, but it is not migrated");
                // Operations that one trigger restricts for the same reason share a restriction.
                match guards.last_mut().filter(|it| it.subject == subject && it.reason == reason) {
                    Some(known) => known.operations.push(operation),
                    None => guards.push(AccessRestriction {
                        operations: vec![operation],
                        role: None,
                        subject: subject.clone(),
                        reason,
                        advice: advice.to_owned(),
                        place: trigger.place.clone(),
                    }),
                }
            }
        }
        guards
    }

    /// Returns the names of the guard triggers in the schema `auth`. `is_wanted` selects them by
    /// table name and operation.
    pub(super) fn list_auth_guards(&self, is_wanted: fn(&str, &str) -> bool) -> Vec<String> {
        let guards = self.source.triggers.iter().filter(|trigger| {
            let mut operations =
                trigger.operations.iter().filter(|it| is_wanted(&trigger.table.name, it));
            trigger.table.schema == "auth"
                && operations.any(|it| self.describe_effect(trigger, it).is_some())
        });
        guards.map(|trigger| trigger.name.clone()).collect()
    }

    /// Returns the restrictions for the check constraints in `lost`, which are not migrated.
    pub(super) fn list_check_guards(&self, lost: &[TableCheck]) -> Vec<AccessRestriction> {
        let reason = "the constraint is not migrated";
        let guards = lost.iter();
        let restrict = |check: &TableCheck| AccessRestriction {
            operations: vec!["insert", "update"],
            role: None,
            subject: format!("check {}", check.name).into(),
            reason: reason.to_owned(),
            advice: "write a policy whose `check` enforces the same rule".to_owned(),
            place: check.place.clone(),
        };
        guards.map(restrict).collect()
    }

    /// Returns a restriction on all operations of `table` if the source has a PostgREST
    /// `db_pre_request` function that may reject requests.
    pub(super) fn find_request_guard(&self, table: &FullName) -> Option<AccessRestriction> {
        let function = self.source.settings.pre_request.as_ref()?;
        let call = CodeFacts::of_expression(&format!("{}()", function.name));
        // A function that is missing, or is written neither in SQL nor in PL/pgSQL (`is_foreign`),
        // cannot be analyzed. It is assumed to reject requests.
        let has_readable_body =
            call.calls.iter().flat_map(|it| self.source.find_routines(it)).any(|it| !it.is_foreign);
        let can_reject =
            is_app_schema(&table.schema) && (!has_readable_body || self.source.raises_error(call));
        can_reject.then(|| AccessRestriction {
            operations: ROW_OPERATIONS.to_vec(),
            role: None,
            subject: format!("function {}", function.name).into(),
            reason: "`pgrst.db_pre_request` may run this function before each request, and the \
                     function can reject requests"
                .to_owned(),
            advice:
                "write policies that make the same checks. If the setting is not needed, add a \
                     file with `alter role authenticator reset pgrst.db_pre_request;` to the \
                     sources"
                    .to_owned(),
            place: function.place.clone(),
        })
    }

    /// How a trigger restricts an operation, if it does.
    fn describe_effect(&self, trigger: &SourceTrigger, operation: &str) -> Option<String> {
        let name = match &trigger.action {
            _ if trigger.is_disabled => return None,
            TriggerAction::Instead => return Some("the rule replaces the write".to_owned()),
            TriggerAction::Also => {
                return Some("the rule can reject the write".to_owned());
            }
            TriggerAction::Function(FullName { schema, name }) if is_app_schema(schema) => name,
            _ => return None,
        };
        // The body is unknown if a skipped statement may have replaced the function
        // (`is_uncertain`), or if it is not PL/pgSQL that parses (no `outline`).
        let routine = self.source.find_trigger_function(trigger).filter(|it| !it.is_uncertain);
        let Some(body) = routine.and_then(|it| it.outline.as_ref()) else {
            return (!HARMLESS_FUNCTIONS.contains(&name.as_str()))
                .then(|| format!("the behavior of the trigger function {name} is unknown"));
        };
        let effects = TriggerEffects::find(body, operation);
        if self.source.raises_error(effects.facts) {
            return Some("the trigger can reject the write".to_owned());
        }
        if trigger.is_before_row && effects.can_skip {
            return Some("the trigger can skip the write".to_owned());
        }
        // Assignments to `NEW` take effect only before a row is inserted or updated.
        if !trigger.is_before_row || operation == "delete" {
            return None;
        }
        let guarded =
            effects.overrides.iter().find(|it| !self.is_bookkeeping(&trigger.table, it))?;
        Some(match &guarded.column {
            None => "the trigger replaces the row that the caller writes".to_owned(),
            Some(column) => format!("the trigger overrides what the caller writes to {column}"),
        })
    }

    /// Whether an assignment such as `NEW.updated_at := now()` has no bearing on access control.
    fn is_bookkeeping(&self, table: &FullName, assigned: &ColumnOverride) -> bool {
        let Some(column) = &assigned.column else { return false };
        let field = self.source.find_table(table).and_then(|it| it.find_field(column));
        let is_time = field
            .is_some_and(|it| matches!(it.kind, ColumnKind::DateTime | ColumnKind::LocalDateTime));
        match assigned.value {
            // Without the trigger, a client could forge a value that a policy relies on.
            _ if self.is_trusted(table, column) => false,
            AssignedValue::CurrentTime | AssignedValue::Incremented | AssignedValue::Derived => {
                true
            }
            // Clearing a timestamp counts as bookkeeping, but clearing another column does not.
            AssignedValue::Null => is_time,
            AssignedValue::Other => false,
        }
    }
}
