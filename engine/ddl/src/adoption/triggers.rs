//! Reads the triggers and rules of a PostgreSQL database that is being migrated (the *source*),
//! including those that AeroDB cannot apply, so that their effect on access can be analyzed.
//!
//! `lenient` is the reader that has applied the source's statements and recorded the skipped ones.
//! Its *model* holds the definitions that it accepted.

use aerodb_sql::{FullName, TriggerState};

use super::routines::SourceRoutine;
use super::skipped::{is_skipped, list_created};
use super::source::SourceDatabase;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::planning::lenient::{LenientReader, ObjectKind, SkippedPart, StatementSubject};
use crate::syntax::tokens::{TokenCursor, WrittenName, tokenize};
use crate::syntax::triggers::{RULE_PREFIX, read_plain_trigger};

/// A trigger or a rule.
#[derive(Clone, Debug)]
pub struct SourceTrigger {
    /// Its name.
    pub name: String,
    /// The schema and name of its table.
    pub table: FullName,
    /// What it does.
    pub action: TriggerAction,
    /// The file and line of the statement that creates it.
    pub place: String,
    /// The operations that fire it, such as `insert`.
    pub(super) operations: Vec<&'static str>,
    /// It is `BEFORE ... FOR EACH ROW`, so it can change or skip the row.
    pub(super) is_before_row: bool,
    pub(super) is_disabled: bool,
}

/// What a trigger or a rule does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TriggerAction {
    /// It calls the function with this schema and name, which are empty if they are unknown.
    Function(FullName),
    /// It is a rule that replaces the operation.
    Instead,
    /// It is a rule that runs further statements.
    Also,
    /// It is a rule that at most sends a notification.
    Notify,
}

impl SourceTrigger {
    /// Reads `CREATE TRIGGER` or `CREATE RULE`. The parser only looks for keywords and never fails,
    /// because `text` can be dynamic SQL with placeholders for names.
    pub(super) fn read(subject: &StatementSubject, text: &str, place: &str) -> Self {
        let tokens = tokenize(text);
        let mut cursor = TokenCursor(&tokens);
        cursor.take_until(&["trigger", "rule"]);
        cursor.eat_any(&["trigger", "rule"]);
        // Skip the name, which `subject` already has.
        cursor.name();

        // Read the timing and the events. If they are unknown, assume that every write fires it.
        cursor.take_until(&["before", "after", "instead", "as"]);
        let is_before = cursor.eat("before");
        let has_timing = is_before || cursor.eat_any(&["after", "instead of", "as on"]);
        let events = cursor.take_until(&["on", "to"]).split("or");
        let mut operations = ROW_OPERATIONS.to_vec();
        operations.retain(|operation| {
            if has_timing {
                events.iter().any(|it| it.starts_with(operation))
            } else {
                *operation != "select"
            }
        });
        cursor.take_until(&["for", "execute", "do"]);
        let is_for_rows = cursor.eat_any(&["for each row", "for row"]);

        // Read the action: `EXECUTE FUNCTION` for a trigger, `DO` for a rule.
        cursor.take_until(&["execute", "do"]);
        // AeroDB stores a supported `DO INSTEAD` rule as a trigger whose name has this prefix.
        let rule = subject.name.strip_prefix(RULE_PREFIX);
        let action = if rule.is_some() || cursor.eat("do instead") {
            TriggerAction::Instead
        } else if cursor.eat_any(&["do also", "do"]) {
            if cursor.eat_any(&["nothing", "notify"]) {
                TriggerAction::Notify
            } else {
                TriggerAction::Also
            }
        } else {
            cursor.eat_any(&["execute function", "execute procedure"]);
            TriggerAction::Function(
                cursor.qualified_name().map(WrittenName::resolve).unwrap_or_default(),
            )
        };
        Self {
            name: rule.unwrap_or(&subject.name).to_owned(),
            table: subject.key.clone(),
            action,
            place: place.to_owned(),
            operations,
            is_before_row: is_before && is_for_rows,
            is_disabled: false,
        }
    }

    pub(super) fn function(&self) -> Option<&FullName> {
        if let TriggerAction::Function(name) = &self.action { Some(name) } else { None }
    }
}

impl SourceDatabase {
    /// The triggers and rules that `lenient` has left out.
    pub(super) fn list_skipped_triggers(&self, lenient: &LenientReader) -> Vec<SourceTrigger> {
        let parts = [ObjectKind::Trigger, ObjectKind::Rule].map(|kind| list_created(lenient, kind));
        let read = |part: &SkippedPart| {
            SourceTrigger::read(&part.subject, &part.text, self.find_place(part.origin))
        };
        parts.into_iter().flatten().map(read).collect()
    }

    pub(super) fn list_triggers(&self) -> Vec<SourceTrigger> {
        let mut triggers = self.list_skipped_triggers(&self.lenient);
        let model = &self.lenient.reader.model;
        for stored in model.triggers.values().flatten().chain(&model.service_triggers) {
            let subject = StatementSubject::read(&stored.source);
            if !is_skipped(&self.lenient, &subject) {
                let place = self.find_place(self.lenient.find_origin(&subject));
                let is_disabled = read_plain_trigger(stored).is_ok_and(|it| {
                    matches!(it.state, TriggerState::Disabled | TriggerState::Replica)
                });
                triggers.push(SourceTrigger {
                    is_disabled,
                    ..SourceTrigger::read(&subject, &stored.source, place)
                });
            }
        }
        triggers
    }

    pub(super) fn find_trigger_function(&self, trigger: &SourceTrigger) -> Option<&SourceRoutine> {
        let name = trigger.function()?;
        self.routines.iter().find(|routine| routine.name == *name && routine.arguments == 0)
    }

    /// Whether the function of `trigger` may raise an error on purpose.
    pub fn can_reject(&self, trigger: &SourceTrigger) -> bool {
        self.find_trigger_function(trigger).is_some_and(|it| self.raises_error(it.facts.clone()))
    }
}
