//! Leaves out the code that needs a skipped object, or that would decide on incomplete rows.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::base::sqlstate;
use aerodb_sql::{CodeFacts, FullName, QualifiedName, SqlError, SqlResult};

use super::routines::{RoutineResult, SourceRoutine};
use super::skipped::{find_check_condition, is_skipped};
use crate::model::names::is_app_schema;
use crate::planning::lenient::{LenientReader, ObjectKind, StatementAction, StatementSubject};
use crate::rendering::{quote_key, render_policy};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::system_catalog::is_supported_relation;

/// A function, view, trigger, policy or check, with the names that it uses.
struct CodeUnit {
    subject: StatementSubject,
    text: String,
    calls: BTreeSet<QualifiedName>,
    relations: BTreeSet<QualifiedName>,
    is_definer: bool,
    is_trigger_function: bool,
    /// It can catch errors.
    has_handler: bool,
}

impl CodeUnit {
    fn read(subject: StatementSubject, text: &str) -> Self {
        let function = SourceRoutine::read(text, "").unwrap_or_default();
        let facts = match subject.kind {
            ObjectKind::Function => function.facts,
            ObjectKind::Check => {
                CodeFacts::of_expression(find_check_condition(text).unwrap_or(text))
            }
            _ => CodeFacts::of_script(text),
        };
        Self {
            text: text.to_owned(),
            relations: facts.relations().cloned().collect(),
            calls: facts.calls,
            is_definer: function.is_definer,
            is_trigger_function: function.result == RoutineResult::Trigger,
            has_handler: function.has_handler,
            subject,
        }
    }

    /// Whether it may use the function, view or table `key`. Any overload counts, because a call
    /// could resolve to one that stays.
    fn uses(&self, kind: ObjectKind, key: &FullName) -> bool {
        let names = if kind == ObjectKind::Function { &self.calls } else { &self.relations };
        names.iter().any(|it| it.can_mean(&key.schema, &key.name))
    }

    fn is_callable(&self) -> bool {
        self.subject.kind.is_whole()
    }
}

fn list_units(lenient: &mut LenientReader) -> Vec<CodeUnit> {
    lenient.reader.collect_routines();
    let (model, mut units) = (&lenient.reader.model, Vec::new());
    let functions = model.functions.iter().map(|function| function.source.clone());
    for source in functions.chain(lenient.list_triggers()) {
        units.push(CodeUnit::read(StatementSubject::read(&source), &source));
    }
    let mut add = |kind, key: &FullName, name: &str, text: &str| {
        units.push(CodeUnit::read(StatementSubject::new(kind, key, name), text));
    };
    for (key, view) in model.views() {
        add(ObjectKind::View, key, "", &view.query);
    }
    for (key, policy) in lenient.list_policies() {
        add(ObjectKind::Policy, &key, &policy.name, &render_policy(&policy, &quote_key(&key)));
    }
    for (key, table) in model.tables() {
        for check in &table.checks {
            add(ObjectKind::Check, key, &check.name, &format!("check ({})", check.expression));
        }
    }
    units
}

/// The tables of which callers can read fewer rows than in the source.
pub(super) fn list_hidden_tables(lenient: &LenientReader) -> BTreeSet<FullName> {
    let policies = lenient.list_current(ObjectKind::Policy).filter(|part| {
        let tokens = tokenize(&part.text);
        let mut cursor = TokenCursor(&tokens);
        cursor.take_until(&["policy"]);
        cursor.take_until(&["for", "using", "with"]);
        !cursor.eat_any(&["for insert", "for update", "for delete"])
    });
    policies.map(|part| part.subject.key.clone()).collect()
}

/// Extends `found` to the units that `spreads` accepts and that use one in `found`.
fn spread<T: Clone>(
    units: &[CodeUnit],
    mut found: BTreeMap<usize, T>,
    spreads: impl Fn(&CodeUnit, &CodeUnit) -> bool,
) -> BTreeMap<usize, T> {
    let mut pending: Vec<_> = found.iter().map(|(at, value)| (*at, value.clone())).collect();
    while let Some((source, value)) = pending.pop() {
        for (at, unit) in units.iter().enumerate() {
            if !found.contains_key(&at) && spreads(&units[source], unit) {
                found.insert(at, value.clone());
                pending.push((at, value.clone()));
            }
        }
    }
    found
}

fn is_used_by(used: &CodeUnit, user: &CodeUnit) -> bool {
    used.is_callable() && user.uses(used.subject.kind, &used.subject.key)
}

/// The units that decide about access on the rows of a hidden table, with that table. They could
/// miss the row that should make them refuse a request.
fn list_misled(units: &[CodeUnit], hidden: &BTreeSet<FullName>) -> BTreeMap<usize, FullName> {
    let readers =
        units.iter().enumerate().filter(|it| !it.1.is_definer).filter_map(|(at, unit)| {
            Some((at, hidden.iter().find(|key| unit.uses(ObjectKind::Table, key))?.clone()))
        });
    let mut readers =
        spread(units, readers.collect(), |used, user| !user.is_definer && is_used_by(used, user));
    if readers.is_empty() {
        return readers;
    }
    // Code that authorizes a call of a definer, which clients cannot call directly, is a guard too.
    let definers = units
        .iter()
        .enumerate()
        .filter(|it| it.1.is_definer && it.1.subject.key.schema != "public");
    let callers = spread(units, definers.map(|it| (it.0, ())).collect(), is_used_by);
    let functions: Vec<_> = readers.keys().map(|at| &units[*at]).collect();
    let calls_reader = |unit: &CodeUnit| {
        functions.iter().any(|it| it.subject.kind == ObjectKind::Function && is_used_by(it, unit))
    };
    readers.retain(|at, _| {
        let unit = &units[*at];
        match unit.subject.kind {
            ObjectKind::Function => callers.contains_key(at) && !unit.is_trigger_function,
            ObjectKind::View => callers.contains_key(at) || calls_reader(unit),
            // Triggers on users run without a caller.
            _ => unit.subject.key.schema != "auth",
        }
    });
    readers
}

/// Something that each function names and the server lacks, by the function's source.
fn list_missing_names(
    lenient: &mut LenientReader,
    units: &[CodeUnit],
) -> SqlResult<BTreeMap<String, String>> {
    lenient.reader.units = 0;
    let (catalog, mut missing) = (lenient.reader.compile()?.catalog(), BTreeMap::new());
    for unit in units.iter().filter(|unit| unit.subject.kind == ObjectKind::Function) {
        let overloads =
            catalog.list_overloads(&unit.subject.key.schema, &unit.subject.key.name).iter();
        let source = catalog.truncate_identifiers(&unit.text);
        let own = overloads.filter(|function| function.source() == source);
        let calls = own.flat_map(|function| catalog.list_missing_calls(function));
        let relations = unit.relations.iter().filter_map(|it| match &it.schema {
            _ if is_supported_relation(it) => None,
            Some(schema) if !is_app_schema(schema) => {
                catalog.table(schema, &it.name).is_none().then(|| format!("{schema}.{}", it.name))
            }
            None if it.name.starts_with("pg_") => Some(it.name.clone()),
            _ => None,
        });
        let worst = calls.chain(relations).min_by_key(|name| is_http_call(name));
        missing.extend(worst.map(|name| (unit.text.clone(), name)));
    }
    Ok(missing)
}

/// Whether `name` is a request function of the extension `http`. These always fail here, but an
/// exception handler around one already expects requests to fail.
fn is_http_call(name: &str) -> bool {
    let name = name.strip_prefix("extensions.").unwrap_or(name);
    ["http", "http_delete", "http_get", "http_head", "http_patch", "http_post", "http_put"]
        .contains(&name)
}

fn remove_unit(lenient: &mut LenientReader, unit: &CodeUnit) {
    let (model, subject) = (&mut lenient.reader.model, &unit.subject);
    match subject.kind {
        ObjectKind::View => {
            model.objects.views_mut().remove(&subject.key);
        }
        ObjectKind::Check => {
            if let Some(table) = model.objects.tables_mut().get_mut(&subject.key) {
                table.checks.retain(|check| check.name != subject.name);
            }
        }
        // Skipping a policy replaces its conditions.
        ObjectKind::Policy => {}
        _ => lenient.remove_source(&unit.text),
    }
    lenient.reader.is_stale = true;
}

/// The reasons for which `units` have to be left out now, by their positions.
fn list_problems(
    lenient: &LenientReader,
    units: &[CodeUnit],
    (absent, missing): (&BTreeSet<FullName>, &BTreeMap<String, String>),
) -> BTreeMap<usize, String> {
    let mut lost: Vec<_> =
        absent.iter().map(|key| StatementSubject::new(ObjectKind::Table, key, "")).collect();
    for part in lenient.skipped.iter().filter(|part| part.is_current) {
        let is_lost = match part.subject.kind {
            ObjectKind::Function | ObjectKind::View => {
                !matches!(part.subject.action, StatementAction::Grant | StatementAction::Revoke)
            }
            ObjectKind::Table => !lenient.reader.model.tables().contains_key(&part.subject.key),
            _ => false,
        };
        lost.extend(is_lost.then(|| part.subject.clone()));
    }
    let mut problems = BTreeMap::new();
    for (at, unit) in units.iter().enumerate() {
        if let Some(used) = lost.iter().find(|it| unit.uses(it.kind, &it.key)) {
            let used = StatementSubject::new(used.kind, &used.key, "").describe("");
            problems.insert(at, format!("it uses {used}, which is not migrated to SQL"));
        }
    }
    for (at, table) in list_misled(units, &list_hidden_tables(lenient)) {
        let reason = format!(
            "it reads {} as the caller, who can see fewer rows than in the source",
            table.name
        );
        problems.entry(at).or_insert(reason);
    }
    // A function fails when it reaches a missing name, unless a handler hides that error.
    let handlers = units.iter().enumerate().filter(|it| it.1.has_handler).map(|it| (it.0, ()));
    let handlers = handlers.filter(|_| !missing.is_empty()).collect();
    for at in spread(units, handlers, |user, used| is_used_by(used, user)).into_keys() {
        if let Some(name) = missing.get(&units[at].text).filter(|name| !is_http_call(name)) {
            problems.entry(at).or_insert(format!("it uses {name}, which is not available"));
        }
    }
    problems
}

/// Removes the skipped code from the model, and skips what depends on it or on the `absent` tables.
/// Returns the functions that stay although they name something which is missing, with that name.
pub(super) fn skip_dependents(
    lenient: &mut LenientReader,
    absent: &BTreeSet<FullName>,
) -> SqlResult<Vec<(StatementSubject, String)>> {
    let mut units = list_units(lenient);
    let missing = list_missing_names(lenient, &units)?;
    loop {
        let is_replaced = |unit: &mut CodeUnit| {
            (unit.is_callable() || unit.subject.kind == ObjectKind::Trigger)
                && is_skipped(lenient, &unit.subject)
        };
        for unit in units.extract_if(.., is_replaced).collect::<Vec<_>>() {
            remove_unit(lenient, &unit);
        }
        let problems = list_problems(lenient, &units, (absent, &missing));
        if problems.is_empty() {
            let failing = |unit: CodeUnit| Some((unit.subject, missing.get(&unit.text)?.clone()));
            return Ok(units.into_iter().filter_map(failing).collect());
        }
        for (removed, (at, reason)) in problems.into_iter().enumerate() {
            let unit = units.remove(at - removed);
            remove_unit(lenient, &unit);
            lenient.skip(
                unit.subject,
                &unit.text,
                SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, reason),
            );
        }
    }
}
