//! Triggers, rules and check constraints that narrow what a policy allows.
//!
//! A trigger is a guard if it can reject a write, skip it, or replace a value that the caller
//! wrote. Bookkeeping is not: timestamps, counters, defaults for missing values, columns derived
//! from the same row, and writes to other tables.

use std::collections::BTreeSet;

use super::facts::DatabaseFacts;
use crate::model::names::is_app_schema;
use crate::model::plan::NoteSubject;
use crate::model::source_schema::{
    AccessRestriction, DatabaseSchema, ROW_OPERATIONS, SqlStatement, TableCheck, TableSchema,
    TableTrigger, TriggerAction,
};
use crate::syntax::tokens::{SqlToken, TokenCursor, tokenize, without_comments};
use crate::translation::collection::list_lost_checks;
use crate::translation::routines::{called_bodies, depends_on_caller, raises_error};

/// Trigger functions of PostgreSQL and its extensions that restrict nothing.
const HARMLESS_FUNCTIONS: [&str; 4] = [
    "moddatetime",
    "suppress_redundant_updates_trigger",
    "tsvector_update_trigger",
    "tsvector_update_trigger_column",
];
/// Functions that return the current time.
const CLOCKS: [&str; 6] = [
    "now",
    "current_timestamp",
    "clock_timestamp",
    "localtimestamp",
    "statement_timestamp",
    "transaction_timestamp",
];
/// Words that only convert a time.
const TIME_WORDS: [&str; 9] =
    ["pg_catalog", "timezone", "text", "at", "time", "zone", "timestamp", "timestamptz", "with"];

/// The names of the tables and columns that any policy reads.
pub(crate) fn policy_columns(schema: &DatabaseSchema) -> BTreeSet<(String, String)> {
    let mut pairs = BTreeSet::new();
    for table in &schema.tables {
        for sql in table.policies.iter().flat_map(|it| it.using.iter().chain(&it.check)) {
            let mut tokens = tokenize(sql);
            tokens.extend(called_bodies(schema, &tokens).into_iter().flatten());
            let words: BTreeSet<&str> = tokens.iter().filter_map(SqlToken::name).collect();
            let read = schema.tables.iter().filter(|other| words.contains(other.name.as_str()));
            for read in read.chain([table]) {
                let columns = read.columns.iter().filter(|it| words.contains(it.name.as_str()));
                pairs.extend(columns.map(|column| (read.name.clone(), column.name.clone())));
            }
        }
    }
    pairs
}

/// The triggers and rules of a table that are guards.
pub(super) fn guard_triggers(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
) -> Vec<AccessRestriction> {
    let mut restrictions: Vec<AccessRestriction> = Vec::new();
    for trigger in table.triggers.iter().filter(|trigger| !trigger.is_disabled) {
        let kind = if trigger.action == TriggerAction::Instead { "rule" } else { "trigger" };
        let subject = NoteSubject::Other(format!("{kind} {}", trigger.name));
        for operation in &trigger.operations {
            let Some(effect) = guard_effect(facts, table, trigger, operation) else { continue };
            let reason = format!("{effect}, but it is not migrated");
            match restrictions.last_mut().filter(|it| it.subject == subject && it.reason == reason)
            {
                Some(known) => known.operations.push(operation),
                None => restrictions.push(AccessRestriction {
                    operations: vec![*operation],
                    role: None,
                    subject: subject.clone(),
                    reason,
                    advice: "write a policy whose `check` enforces the same rule, or make these \
                             writes in a function"
                        .to_owned(),
                    place: trigger.place.clone(),
                }),
            }
        }
    }
    if facts.schema.fails_closed {
        let rules = facts.schema.others.iter();
        restrictions.extend(rules.filter_map(|statement| guard_added_write(table, statement)));
    }
    restrictions
}

/// The action of a `DO ALSO` rule on `table` can fail, which rejects the write that caused it.
fn guard_added_write(table: &TableSchema, source: &SqlStatement) -> Option<AccessRestriction> {
    let mut words = without_comments(&source.text).split_whitespace().take(4);
    words.find(|word| word.eq_ignore_ascii_case("rule"))?;
    let tokens = tokenize(&source.text);
    let mut rule = TokenCursor(&tokens);
    rule.eat_any(&["create or replace rule", "create rule"]).then_some(())?;
    let (name, events) = (rule.name()?, rule.take_until(&["to"]));
    rule.eat("to");
    let target = rule.qualified_name()?.resolve();
    rule.take_until(&["do"]);
    rule.eat_any(&["do also", "do"]);
    let can_fail = !rule.eat_any(&["instead", "nothing", "notify"]);
    (can_fail && target.0 == table.schema && target.1 == table.name).then(|| AccessRestriction {
        operations: ROW_OPERATIONS.into_iter().filter(|it| events.contains(it)).collect(),
        role: None,
        subject: format!("rule {name}").into(),
        reason: "the rule can reject the write, but it is not migrated".to_owned(),
        advice: "replace the rule with a trigger".to_owned(),
        place: source.place.clone(),
    })
}

/// The names of the triggers that can reject or alter a new user.
pub(in crate::translation) fn list_sign_up_guards(facts: &DatabaseFacts<'_>) -> Vec<String> {
    let triggers = facts.schema.service_triggers.iter().filter(|((schema, table), trigger)| {
        schema == "auth"
            && ["users", "identities"].contains(&table.as_str())
            && !trigger.is_disabled
            && trigger.operations.contains(&"insert")
            && guard_effect(facts, &TableSchema::default(), trigger, "insert").is_some()
    });
    triggers.map(|(_, trigger)| trigger.name.clone()).collect()
}

/// The names of the triggers that can reject or alter a change to an account or its sessions.
pub(in crate::translation) fn list_account_guards(facts: &DatabaseFacts<'_>) -> Vec<String> {
    let triggers = facts.schema.service_triggers.iter().filter(|((schema, table), trigger)| {
        schema == "auth"
            && !trigger.is_disabled
            && trigger.operations.iter().any(|&operation| {
                (table != "users" || operation != "insert")
                    && guard_effect(facts, &TableSchema::default(), trigger, operation).is_some()
            })
    });
    triggers.map(|(_, trigger)| trigger.name.clone()).collect()
}

/// The check constraints that are not migrated. Unless the migration fails closed, only those count
/// that depend on the caller.
pub(super) fn guard_checks(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
) -> Vec<AccessRestriction> {
    let restrict = |check: &TableCheck, reason: &str| AccessRestriction {
        operations: vec!["insert", "update"],
        role: None,
        subject: format!("check {}", check.name).into(),
        reason: reason.to_owned(),
        advice: "write a policy whose `check` enforces the same rule".to_owned(),
        place: check.place.clone(),
    };
    let schema = facts.schema;
    if schema.fails_closed && is_app_schema(&table.schema) {
        // A SQL table enforces its domains, and `table` has only the checks that are left out.
        let is_sql = schema.installed_tables.contains(&(table.schema.clone(), table.name.clone()));
        let lost = if is_sql { table.checks.clone() } else { list_lost_checks(facts, table) };
        return lost.iter().map(|it| restrict(it, "the constraint is not migrated")).collect();
    }
    let guards = table.checks.iter().filter(|check| {
        let tokens = tokenize(&check.expression);
        depends_on_caller(&tokens)
            || called_bodies(schema, &tokens).iter().any(|body| depends_on_caller(body))
    });
    guards
        .map(|it| restrict(it, "the constraint depends on the caller and is not migrated"))
        .collect()
}

/// How a trigger restricts an operation, if it does.
fn guard_effect(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
    trigger: &TableTrigger,
    operation: &str,
) -> Option<String> {
    let TriggerAction::Function(name) = &trigger.action else {
        return Some("the rule replaces the write".to_owned());
    };
    if !is_app_schema(&name.0) {
        return None;
    }
    let mut routines = facts.schema.routines.iter();
    let routine = routines.find(|routine| routine.name == *name && routine.arguments == 0);
    let Some(routine) = routine.filter(|it| it.language == "plpgsql" && !it.is_uncertain) else {
        return (!HARMLESS_FUNCTIONS.contains(&name.1.as_str()))
            .then(|| format!("the behavior of the trigger function {} is unknown", name.1));
    };
    let tokens = reachable_code(&tokenize(&routine.body), operation);
    let body = TokenCursor(&tokens);
    if raises_error(facts.schema, &tokens) {
        return Some("the trigger can reject the write".to_owned());
    }
    if !trigger.is_before_row {
        return None;
    }
    if body.contains("return null") || (operation == "update" && body.contains("return old")) {
        return Some("the trigger can skip the write".to_owned());
    }
    if operation == "delete" {
        return None;
    }
    let is_guarded = |(column, value): &(&str, TokenCursor<'_>)| {
        let is_trusted = facts.policy_columns.contains(&(table.name.clone(), (*column).to_owned()));
        !is_default(body, column, *value) && (is_trusted || !is_bookkeeping(table, column, *value))
    };
    let (column, _) = assignments(body).into_iter().find(is_guarded)?;
    Some(match column {
        "" => "the trigger replaces the row that the caller writes".to_owned(),
        column => format!("the trigger overrides what the caller writes to {column}"),
    })
}

/// A function body without the branches of `IF TG_OP = '…' THEN` that an operation never enters.
fn reachable_code(body: &[SqlToken], operation: &str) -> Vec<SqlToken> {
    /// One open `IF`, `CASE` or block.
    struct Branch {
        is_entered: bool,
        /// An earlier branch is always taken.
        is_decided: bool,
    }
    let (mut open, mut reachable) = (Vec::<Branch>::new(), Vec::new());
    for (at, token) in body.iter().enumerate() {
        let is_after = |word: &str| at > 0 && body[at - 1].is(word);
        let next = TokenCursor(&body[at + 1..]);
        let starts_statement = [";", "begin", "then", "else", "loop"].into_iter().any(is_after);
        if token.is("if") && starts_statement {
            let holds = tests_operation(next, operation);
            open.push(Branch { is_entered: holds != Some(false), is_decided: holds == Some(true) });
        } else if token.is("begin") || (token.is("case") && !is_after("end")) {
            open.push(Branch { is_entered: true, is_decided: false });
        } else if token.is("end") && !next.starts_with("loop") {
            open.pop();
        } else if let Some(branch) = open.last_mut()
            && (token.is("elsif") || token.is("elseif") || token.is("else"))
        {
            let holds = if token.is("else") { None } else { tests_operation(next, operation) };
            branch.is_entered = !branch.is_decided && holds != Some(false);
            branch.is_decided |= holds == Some(true);
        }
        if open.iter().all(|branch| branch.is_entered) {
            reachable.push(token.clone());
        }
    }
    reachable
}

/// The value of a condition, if it is just `TG_OP = '…'`.
fn tests_operation(condition: TokenCursor<'_>, operation: &str) -> Option<bool> {
    let mut tokens = condition.0.iter().filter(|token| !token.is("(") && !token.is(")"));
    let [name, equals, value, then] = [(); 4].map(|()| tokens.next());
    (name?.is("tg_op") && equals?.is("=") && then?.is("then"))
        .then_some(value?.text.eq_ignore_ascii_case(operation))
}

/// The columns of `NEW` that a body assigns, with their values. An empty name is the whole row.
fn assignments(body: TokenCursor<'_>) -> Vec<(&str, TokenCursor<'_>)> {
    let mut found = Vec::new();
    for tokens in body.0.split(|token| token.is(";")) {
        for (at, mut cursor) in TokenCursor(tokens).positions().enumerate() {
            let is_after = |word: &str| at > 0 && tokens[at - 1].is(word);
            if !cursor.eat("new") {
                continue;
            }
            let column = if cursor.eat(".") { cursor.name().unwrap_or_default() } else { "" };
            let starts_statement =
                at == 0 || ["begin", "then", "else", "loop"].into_iter().any(is_after);
            if starts_statement && cursor.eat_any(&[": =", "=", "["]) {
                found.push((column, cursor));
            } else if is_into_target(&tokens[..at]) {
                let start = tokens[..at].iter().rposition(|token| token.is("select"));
                found.push((column, TokenCursor(&tokens[start.unwrap_or(0)..])));
            }
        }
    }
    found
}

/// Whether these tokens end with `INTO`, or with `INTO` and the start of a list.
fn is_into_target(before: &[SqlToken]) -> bool {
    let Some(at) = before.iter().rposition(|token| token.is("into")) else { return false };
    let is_insert = at > 0 && before[at - 1].is("insert");
    !is_insert
        && before[at + 1..].last().is_none_or(|last| last.is(","))
        && !TokenCursor(&before[at..]).contains("from")
}

/// Whether an assignment only fills in a value that the caller left out.
fn is_default(body: TokenCursor<'_>, column: &str, value: TokenCursor<'_>) -> bool {
    let after_column = |mut cursor: TokenCursor<'_>, phrases: &[&str]| {
        cursor.name() == Some(column) && cursor.eat_any(phrases)
    };
    let Some(start) = value.0.first().map(|token| token.offset) else { return false };
    let before = TokenCursor(&body.0[..body.0.partition_point(|token| token.offset < start)]);
    let returns_early = before
        .after_each("if new .")
        .any(|test| after_column(test, &["is not null then return new"]));
    // The innermost condition, if it is still open.
    let condition = before
        .after_each("if")
        .last()
        .filter(|rest| !rest.starts_with(";") && !rest.contains("else") && !rest.contains("elsif"));
    let is_conditional = condition.is_some_and(|mut test| {
        let condition = test.take_until(&["then"]);
        // `new.x is null`, alone or with `or new.x = ''`.
        let mut words = condition.0.iter().filter(|token| !token.is("(") && !token.is(")"));
        let missing = ["new", ".", column, "is", "null"];
        let starts = missing.iter().all(|word| words.next().is_some_and(|it| it.text == *word));
        let rest: Vec<&str> = words.map(|token| token.text.as_str()).collect();
        starts && (!rest.contains(&"or") || rest == ["or", "new", ".", column, "=", ""])
    });
    let mut value = value;
    returns_early
        || is_conditional
        || (value.eat("coalesce ( new .") && after_column(value, &[","]))
}

/// Whether a value is the current time, a counter, or derived from the new row alone.
fn is_bookkeeping(table: &TableSchema, column: &str, value: TokenCursor<'_>) -> bool {
    let words: Vec<&str> = value.0.iter().filter_map(SqlToken::name).collect();
    let mut columns = table.columns.iter();
    let is_time = columns.any(|it| it.name == column && it.sql_type.starts_with("timestamp"));
    let is_clock = |word: &&str| CLOCKS.contains(word);
    match words[..] {
        _ if column.is_empty() => false,
        ["null"] => is_time,
        ["old", kept] if kept == column => is_time && column.contains("created"),
        ["old", counted, "1"] if counted == column => value.contains("+"),
        _ if words.iter().any(is_clock) => {
            words.iter().all(|word| is_clock(word) || TIME_WORDS.contains(word))
                && !value.contains("+")
        }
        _ => {
            value.contains("new .")
                && !words.contains(&"old")
                && !depends_on_caller(value.0)
                && value.read_tables().all(|read| value.calls().any(|called| called == read))
        }
    }
}
