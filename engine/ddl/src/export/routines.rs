//! Functions, procedures, triggers and rules as objects.

use aerodb_sql::{FullName, SqlResult, TriggerState};

use super::objects::{ObjectKind, SchemaObject};
use super::privileges::describe_privileges;
use crate::model::DefinitionModel;
use crate::rendering::{RoutineHead, quote_key, quote_name, render_event_trigger};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::triggers::{PlainTrigger, RULE_PREFIX, read_plain_trigger, render_switch};

/// The words that can follow the result type of a function.
const OPTION_WORDS: [&str; 16] = [
    "language",
    "as",
    "return",
    "begin",
    "security",
    "immutable",
    "stable",
    "volatile",
    "strict",
    "set",
    "called",
    "parallel",
    "cost",
    "rows",
    "leakproof",
    "returns",
];

pub(super) fn add_routines(
    model: &DefinitionModel,
    objects: &mut Vec<SchemaObject>,
) -> SqlResult<()> {
    for function in model.functions.iter() {
        let (word, object) = describe_function(&function.source)?;
        let target = format!("{word} {}", object.detail);
        let grants = function.grants.iter().map(|grant| (grant.role.clone(), grant.privilege));
        let mut privileges = describe_privileges(&object.key, &target, grants.collect());
        if let Some(owner) = &function.owner {
            privileges.create.insert(0, format!("alter {target} owner to {}", quote_name(owner)));
            privileges.drop.insert(0, format!("alter {target} owner to postgres"));
        }
        objects.push(privileges);
        objects.push(object);
    }
    for trigger in &model.event_triggers {
        objects.push(SchemaObject {
            kind: ObjectKind::EventTrigger,
            key: FullName::new(trigger.function_schema.clone(), trigger.function_name.clone()),
            detail: trigger.name.clone(),
            create: render_event_trigger(trigger),
            drop: vec![format!("drop event trigger {}", quote_name(&trigger.name))],
            needs: Default::default(),
        });
    }
    for trigger in model.triggers.values().flatten().chain(&model.service_triggers) {
        objects.push(describe_trigger(read_plain_trigger(trigger)?));
    }
    Ok(())
}

/// Also returns `function` or `procedure`.
pub(super) fn describe_function(source: &str) -> SqlResult<(&'static str, SchemaObject)> {
    let RoutineHead { keyword: word, key, signature, parameters_offset } =
        RoutineHead::read(source)?;
    let name = quote_key(&key);
    let create = format!("create or replace {word} {name}{}", &source[parameters_offset..]);
    let drop = format!("drop {word} {signature}");
    Ok((word, SchemaObject::new((ObjectKind::Function, &key, &signature), create, drop)))
}

/// What `CREATE OR REPLACE` cannot change: the result type, and which parameters have defaults.
pub(super) fn list_fixed_parts(source: &str) -> (Vec<String>, usize) {
    let tokens = tokenize(source);
    let mut cursor = TokenCursor(&tokens);
    cursor.take_until(&["("]);
    let parameters = cursor.parenthesized().unwrap_or_default();
    let defaults = parameters.into_iter().filter_map(|mut parameter| {
        parameter.take_until(&["default", "="]);
        parameter.0.first()
    });
    cursor.eat("returns");
    let result = cursor.take_until(&OPTION_WORDS).0.iter().map(|token| token.text.clone());
    (result.collect(), defaults.count())
}

fn describe_trigger(trigger: PlainTrigger) -> SchemaObject {
    let PlainTrigger { name: stored_name, table: key, source, state } = trigger;
    let (table, rule) = (quote_key(&key), stored_name.strip_prefix(RULE_PREFIX));
    let word = if rule.is_some() { "rule" } else { "trigger" };
    let name = quote_name(rule.unwrap_or(&stored_name));
    let create = if rule.is_some() {
        let tokens = tokenize(&source);
        let mut cursor = TokenCursor(&tokens);
        cursor.eat_any(&["create trigger", "create or replace trigger"]);
        cursor.name();
        cursor.eat("before");
        let event = cursor.name().unwrap_or_default();
        format!("create rule {name} as on {event} to {table} do instead nothing")
    } else {
        source
    };
    let drop = format!("drop {word} {name} on {table}");
    let mut object = SchemaObject::new((ObjectKind::Trigger, &key, &stored_name), create, drop);
    if state != TriggerState::Origin {
        object.create.push(format!("alter table {table} {} {word} {name}", render_switch(state)));
    }
    object
}
