//! Defines a refused table part by part, so that one unsupported clause does not hide the others
//! or make every later statement about the table fail.
//!
//! `CREATE TABLE t (id int, area geometry)` is retried as an empty table with one `ALTER TABLE ADD`
//! for each item. `area` then becomes a `text` column, and only its type is reported as skipped.

use std::ops::Range;

use aerodb_sql::{FullName, SqlError, SqlResult};

use super::subject::{ObjectKind, StatementAction, StatementSubject, split_alteration, take_item};
use super::{LenientReader, SkippedPart};
use crate::commands::tables::COLUMN_OPTIONS;
use crate::model::report_duplicate_relation;
use crate::rendering::{quote_key, quote_name};
use crate::syntax::cursor::{START, StatementCursor, advance_position, refuse};
use crate::syntax::tokens::{TokenCursor, tokenize};

/// The words after which a keyword continues the same option, as `NULL` does in `NOT NULL`.
const CONNECTIVES: [&str; 5] = ["by", "default", "is", "not", "set"];

/// Places an error at the byte `offset` of the statement `text`.
fn locate(mut error: SqlError, text: &str, offset: usize) -> SqlError {
    error.position = Some(advance_position(START, &text[..offset]));
    error
}

/// The options that follow a column's type.
fn split_options(cursor: &mut StatementCursor<'_>) -> Vec<String> {
    let mut options = Vec::<String>::new();
    let mut is_continued = false;
    loop {
        let is_name = cursor.is_at("constraint");
        let option = cursor.take_until(&COLUMN_OPTIONS);
        match options.last_mut() {
            _ if option.is_empty() => return options,
            Some(last) if is_continued => *last = format!("{last} {option}"),
            _ => options.push(option.to_owned()),
        }
        let last = tokenize(option).pop();
        is_continued = is_name || last.is_some_and(|it| CONNECTIVES.iter().any(|word| it.is(word)));
    }
}

/// Replaces `SET DEFAULT` and `SET NULL (columns)` in a foreign key by `NO ACTION`, so that the key
/// itself can be kept. Returns `None` if there is no such action.
fn replace_key_actions(definition: &str) -> Option<String> {
    let tokens = tokenize(definition);
    let mut replaced = String::new();
    let mut copied = 0;
    for at in TokenCursor(&tokens).positions() {
        let mut cursor = StatementCursor::new(definition, at.0);
        if cursor.eat_any(&["on delete", "on update"]).is_none() {
            continue;
        }
        let start = cursor.offset();
        if cursor.eat("set default") || cursor.is_at("set null (") && cursor.eat("set null") {
            if cursor.is_at("(") {
                cursor.take_group().ok()?;
            }
            replaced += &definition[copied..start];
            replaced += "no action ";
            copied = cursor.offset();
        }
    }
    (copied > 0).then(|| replaced + &definition[copied..])
}

impl LenientReader {
    /// Applies the supported parts of a statement about a table that failed with `error`, and
    /// records the others. Returns false if it has done neither.
    pub(super) fn salvage(&mut self, text: &str, error: &SqlError) -> bool {
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        if cursor.eat_any(&["create table", "create unlogged table"]).is_some() {
            return self.salvage_table(cursor, error).is_ok();
        }
        let found =
            split_alteration(text).filter(|it| self.reader.model.tables().contains_key(&it.0));
        let Some((key, actions)) = found else { return false };
        for action in actions {
            self.salvage_action(&key, &text[action.clone()], (text, action.start));
        }
        true
    }

    /// Reads what follows `CREATE TABLE`.
    fn salvage_table(
        &mut self,
        mut cursor: StatementCursor<'_>,
        error: &SqlError,
    ) -> SqlResult<()> {
        cursor.eat("if not exists");
        let text = cursor.text;
        let key = cursor.read_key()?;
        let name = quote_key(&key);
        if self.reader.model.has_relation(&key) {
            return Err(report_duplicate_relation(&key));
        }
        if cursor.is_at("as") {
            self.try_apply(&format!("{text}\nwith no data"))?;
            self.skip_clause(&key, text, error.clone());
            return Ok(());
        }
        if cursor.eat("partition of") {
            let parent = quote_key(&cursor.read_key()?);
            self.try_apply(&format!("create table {name} (like {parent})"))?;
            self.skip_clause(&key, text, error.clone());
            return Ok(());
        }
        let items = cursor.read_group(|cursor| Ok((cursor.is_at("like"), take_item(cursor))))?;
        let tail = cursor;
        let mut copies = Vec::new();
        let parents = cursor.eat("inherits").then(|| cursor.read_group(StatementCursor::read_key));
        let parents = parents.transpose()?.unwrap_or_default();
        for parent in parents.iter().filter(|it| self.reader.model.tables().contains_key(it)) {
            copies.push(format!(
                "like {} including defaults including constraints",
                quote_key(parent)
            ));
        }
        copies.extend(items.iter().filter(|it| it.0).map(|it| text[it.1.clone()].to_owned()));
        self.try_apply(&format!("create table {name} ({})", copies.join(", ")))?;
        let known = self.skipped.len();
        let own = items.into_iter().filter(|(is_copy, item)| !is_copy && !item.is_empty());
        self.salvage_items(&key, text, own.map(|it| it.1).collect());
        if let Some(FullName { schema, name: parent }) = parents.first() {
            let what = format!("a child table of {schema}.{parent}");
            let alternative =
                "It becomes a separate table; copy its rows if the parent needs them.";
            self.skip_clause(&key, text, tail.locate(refuse(&what, alternative)));
        } else if self.skipped.len() == known {
            // Every item was accepted, so the error must come from a clause of the whole table.
            self.skip_clause(&key, text, error.clone());
        }
        Ok(())
    }

    /// Adds the columns and then the constraints that `items` of `text` define.
    fn salvage_items(&mut self, key: &FullName, text: &str, items: Vec<Range<usize>>) {
        let identify = |item: Range<usize>| {
            let action = format!("add {}", &text[item.clone()]);
            (StatementSubject::read(&format!("alter table t {action}")), action, item.start)
        };
        let mut items: Vec<_> = items.into_iter().map(identify).collect();
        items.sort_by_key(|item| item.0.kind != ObjectKind::Column);
        for (subject, action, offset) in items {
            // A child table can repeat what it inherits.
            let is_inherited = self.reader.model.tables().get(key).is_some_and(|table| {
                if subject.kind == ObjectKind::Column {
                    table.find_column(&subject.name).is_some()
                } else {
                    !subject.name.is_empty() && table.has_constraint(&subject.name)
                }
            });
            if !is_inherited {
                self.salvage_action(key, &action, (text, offset));
            }
        }
    }

    /// Applies one action of `ALTER TABLE`. `place` is the statement that has it, and its offset.
    fn salvage_action(&mut self, key: &FullName, action: &str, place: (&str, usize)) {
        let statement = format!("alter table {} {action}", quote_key(key));
        let Err(error) = self.try_apply(&statement) else { return };
        if replace_key_actions(&statement).is_some_and(|it| self.try_apply(&it).is_ok()) {
            let alternative = "The key refuses such a change instead; use a trigger.";
            let error = refuse("this action of a foreign key", alternative);
            return self.skip_clause(key, &statement, locate(error, place.0, place.1));
        }
        let subject = StatementSubject::read(&statement);
        if !subject.is(StatementAction::Create, ObjectKind::Column)
            || self.salvage_column(key, action, place).is_err()
        {
            self.refuse(&statement, locate(error, place.0, place.1));
        }
    }

    /// Adds a column without its unsupported options, and as text if its type is unsupported.
    fn salvage_column(
        &mut self,
        key: &FullName,
        action: &str,
        place: (&str, usize),
    ) -> SqlResult<()> {
        let tokens = tokenize(action);
        let mut cursor = StatementCursor::new(action, &tokens);
        cursor.eat_any(&["add column", "add"]);
        cursor.eat("if not exists");
        let name = cursor.read_name()?;
        let written = cursor.take_until(&COLUMN_OPTIONS);
        let head = format!("alter table {} add column {}", quote_key(key), quote_name(&name));
        let mut accepted = format!("{head} {written}");
        let mut refused = Vec::new();
        let type_error = self.probe(&accepted).err();
        if let Some(error) = &type_error {
            refused.push((ObjectKind::Column, name.clone(), accepted, error.clone()));
            let is_array = written.ends_with(']');
            accepted = format!("{head} text{}", if is_array { "[]" } else { "" });
        }
        // Add the options one at a time, and keep those that are accepted.
        for option in split_options(&mut cursor) {
            let extended = format!("{accepted} {option}");
            let Err(error) = self.probe(&extended) else {
                accepted = extended;
                continue;
            };
            let tokens = tokenize(&option);
            let mut rest = TokenCursor(&tokens);
            let constraint_name = rest.eat("constraint").then(|| rest.name()).flatten();
            let (kind, label) = match rest.name() {
                Some("check") => (ObjectKind::Check, "check"),
                Some("references") => (ObjectKind::Constraint, "fkey"),
                Some("primary" | "unique") => (ObjectKind::Constraint, "key"),
                _ => (ObjectKind::Column, ""),
            };
            let part = match constraint_name {
                _ if kind == ObjectKind::Column => name.clone(),
                Some(constraint_name) => constraint_name.to_owned(),
                None => format!("{}_{name}_{label}", key.name),
            };
            refused.push((kind, part, format!("{head} text {option}"), error));
        }
        self.try_apply(&accepted)?;
        if type_error.is_some() {
            self.replaced_types.insert((key.clone(), name), written.to_owned());
        }
        for (kind, name, text, error) in refused {
            let subject = StatementSubject::new(kind, key, &name);
            self.skip_part(subject, &text, locate(error, place.0, place.1));
        }
        Ok(())
    }

    /// Whether a definition would be accepted.
    fn probe(&self, text: &str) -> SqlResult<()> {
        let mut reader = self.reader.clone();
        reader.units = 0;
        reader.apply(text)
    }

    /// Records a clause of `CREATE TABLE` that belongs to no column or constraint.
    fn skip_clause(&mut self, key: &FullName, text: &str, error: SqlError) {
        self.skip_part(StatementSubject::new(ObjectKind::Other, key, ""), text, error);
    }

    fn skip_part(&mut self, subject: StatementSubject, text: &str, error: SqlError) {
        let origin = self.origin;
        let cause = self.find_cause(&subject, text, &error);
        let text = text.to_owned();
        self.skipped.push(SkippedPart { subject, origin, text, error, cause, is_current: true });
    }
}
