//! `CREATE TABLE ... (LIKE ...)` and `CREATE TABLE ... AS`, and a pass that rewrites a migration
//! into statements that the planner supports.
//!
//! No step can both define and write, so `CREATE TABLE t AS query` becomes
//! `CREATE TABLE t AS query WITH NO DATA` and an `INSERT`. The same pass replaces temporary tables
//! and functions, TimescaleDB's hypertables, and deletions from `storage.objects`.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::apply_edits;
use aerodb_sql::{
    DeclaredType, FullName, OutlineKind, SqlError, SqlResult, SqlType, StatementOutline, StringType,
};

use super::event_commands::CopiedParts;
use super::materialized_views::split_creation;
use super::reader::DefinitionReader;
use super::script::{ScriptStatement, classify_script, find_block_body};
use super::tables::USE_COLLECTION_API;
use crate::derivation::records::describe_column;
use crate::derivation::validate::run_probe;
use crate::model::partitions::BOUNDS_CHECK;
use crate::model::roles::DEFAULT_GRANTEES;
use crate::model::table_parts::IntegerForm;
use crate::model::{
    AnnotationKind, ModelColumn, ObjectName, ObjectPart, PartKind, ValueSource, is_key,
    report_missing_relation,
};
use crate::rendering::settings::TEMPORARY_MARK;
use crate::rendering::{quote_key, quote_name, quote_string};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::signatures::{CREATE_VERBS, TEMPORARY_SCHEMA};
use crate::syntax::tokens::tokenize;

/// The ways to write the start of a temporary table's definition, after `CREATE`.
const TEMPORARY: [&str; 2] = ["temporary table", "temp table"];
const DATA_CLAUSES: [&str; 2] = ["with no data", "with data"];
const COMMIT_CLAUSES: [&str; 2] = ["on commit drop", "on commit preserve rows"];

impl DefinitionReader {
    /// Reads what follows `LIKE` in the definition of the table `key`.
    pub(super) fn copy_columns(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        const OPTIONS: [&str; 10] = [
            "all",
            "defaults",
            "constraints",
            "indexes",
            "identity",
            "generated",
            "comments",
            "storage",
            "statistics",
            "compression",
        ];
        let from = cursor.read_key()?;
        let mut included = BTreeSet::<&str>::new();
        while let Some(verb) = cursor.eat_any(&["including", "excluding"]) {
            let option = cursor.eat_any(&OPTIONS).ok_or_else(|| cursor.reject("an option"))?;
            let options = OPTIONS.into_iter().filter(|it| option == "all" || *it == option);
            for option in options {
                included.remove(option);
                included.extend((verb == "including").then_some(option));
            }
        }
        self.authorize_reading(&from)?;
        let source = if from == *key { None } else { self.model.tables().get(&from) };
        let source = source.ok_or_else(|| report_missing_relation(&from))?.clone();
        self.spend(source.columns.len() + source.indexes.len())?;
        // The kind of each copied part, its name in the source, and its name in the copy.
        let mut parts = Vec::new();
        let mut has_expressions = false;
        for mut column in source.columns.clone() {
            parts.push((PartKind::Column, column.name.clone(), column.name.clone()));
            self.require_new_column(key, &column.name)?;
            // A copy of a partitioned table is usually loaded and attached, which needs the same
            // form.
            let is_attached_id = source.is_in_partition_tree()
                && source.primary_key != [column.name.as_str()]
                && describe_column(&self.model, &source, &column).stores_integer_id;
            column.stored_form = is_attached_id.then_some(IntegerForm::Id);
            column.source = match column.source {
                ValueSource::Identity { sequence, is_always } if included.contains("identity") => {
                    let sequence = self.copy_owned_sequence(&sequence, key, &column.name)?;
                    ValueSource::Identity { sequence, is_always }
                }
                kept @ ValueSource::Generated(_) if included.contains("generated") => kept,
                kept @ (ValueSource::Default(_) | ValueSource::Sequence(_))
                    if included.contains("defaults") =>
                {
                    kept
                }
                _ => ValueSource::Plain,
            };
            has_expressions |=
                !matches!(column.source, ValueSource::Plain | ValueSource::Identity { .. });
            self.edit_table(key, USE_COLLECTION_API)?.columns.push(column);
        }
        if included.contains("constraints") {
            let checks = source.checks.iter().filter(|check| check.name != BOUNDS_CHECK).cloned();
            for check in checks {
                has_expressions = true;
                parts.push((PartKind::Constraint, check.name.clone(), check.name.clone()));
                self.edit_table(key, USE_COLLECTION_API)?.checks.push(check);
            }
        }
        if included.contains("indexes") && !source.primary_key.is_empty() {
            let name = self.choose_relation_name(key, "", "pkey");
            parts.push((PartKind::Index, source.primary_key_name.clone(), name.clone()));
            let table = self.edit_table(key, USE_COLLECTION_API)?;
            table.primary_key = source.primary_key.clone();
            table.primary_key_name = name;
        }
        let indexes =
            if included.contains("indexes") { source.indexes.clone() } else { Vec::new() };
        for mut index in indexes {
            let annotated = self.model.objects.find_annotation(
                &ObjectName::Relation(from.clone()),
                &ObjectPart::new(PartKind::Index, &index.name),
                AnnotationKind::IncludedColumns,
            );
            let name = self.name_index(key, &index, annotated.unwrap_or(&index.included));
            parts.push((PartKind::Index, index.name.clone(), name.clone()));
            index.name = name;
            index.origin = self.origin;
            self.edit_table(key, USE_COLLECTION_API)?.indexes.push(index);
        }
        let indexes = parts.iter().filter(|(kind, ..)| *kind == PartKind::Index);
        let indexes = indexes.map(|(.., name)| name.clone()).collect();
        self.copied_parts.push(CopiedParts { has_expressions, indexes });
        if included.contains("comments") {
            let original = ObjectName::Relation(from);
            let copy = ObjectName::Relation(key.clone());
            let identities = &mut self.model.objects;
            for (kind, original_name, name) in parts {
                let comment =
                    identities.find_comment(&original, &ObjectPart::new(kind, &original_name));
                if let Some(comment) = comment.map(str::to_owned) {
                    let part = ObjectPart::new(kind, &name);
                    identities.edit(&copy).parts.entry(part).or_default().comment = comment;
                }
            }
        }
        self.is_stale = true;
        Ok(())
    }

    /// Reads `[(names)] AS query`, if that follows the name of a new table, and returns the
    /// columns.
    pub(super) fn read_copied_columns(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<Option<Vec<ModelColumn>>> {
        let mut ahead = *cursor;
        let names = if ahead.is_at("as") {
            Ok(Vec::new())
        } else {
            ahead.read_group(StatementCursor::read_name)
        };
        let Ok(names) = names else { return Ok(None) };
        if !ahead.eat("as") {
            return Err(ahead.refuse_next("Remove this clause."));
        }
        *cursor = ahead;
        let mut columns = self.read_query_columns(cursor)?;
        if names.len() > columns.len() {
            return Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                "too many column names were specified",
            ));
        }
        for (column, name) in columns.iter_mut().zip(names) {
            column.name = name;
        }
        Ok(Some(columns))
    }

    /// Reads what follows `CREATE TABLE name AS`, and returns the columns.
    fn read_query_columns(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<Vec<ModelColumn>> {
        let start = *cursor;
        let query = cursor.take_until(&DATA_CLAUSES);
        if !cursor.eat("with no data") {
            let alternative = "Add WITH NO DATA and an INSERT, or run it with `aerodb migration`.";
            return Err(start.locate(refuse("CREATE TABLE AS with data here", alternative)));
        }
        let probe = format!("select * from ({}) copied limit 0", spell_query(query));
        let result = run_probe(self.compile()?, &probe).map_err(|error| start.locate(error))?;
        // A column gets the base type of a domain, so the new table would not show its use.
        self.authorize_query_types(&probe)?;
        let describe = |((name, column_type), declared): (&(String, SqlType), &DeclaredType)| {
            let written = match (declared.string_type(), column_type) {
                (Some(StringType::Name), SqlType::Text) => "name".to_owned(),
                (Some(StringType::Name), SqlType::Array(_)) => "name[]".to_owned(),
                _ => spell_type(column_type),
            };
            let tokens = tokenize(&written);
            let column_type = self.read_type(&mut StatementCursor::new(&written, &tokens));
            let column_type = column_type.map_err(|error| start.locate(error))?;
            let collation =
                self.model.normalize_collation(&column_type, self.model.derive_collation(declared));
            let name = name.clone();
            let source = ValueSource::Plain;
            Ok(ModelColumn {
                name,
                column_type,
                collation,
                is_not_null: false,
                source,
                stored_form: None,
            })
        };
        result
            .row_type
            .fields()
            .iter()
            .zip(result.row_type.declared_types())
            .map(describe)
            .collect()
    }
}

fn spell_type(column_type: &SqlType) -> String {
    match column_type {
        SqlType::Unknown => "text".to_owned(),
        SqlType::Dynamic => "jsonb".to_owned(),
        SqlType::Numeric(Some((precision, scale))) => format!("numeric({precision},{scale})"),
        SqlType::RoundedTimestamp { has_zone: false, digits } => format!("timestamp({digits})"),
        SqlType::RoundedTimestamp { has_zone: true, digits } => format!("timestamptz({digits})"),
        SqlType::RoundedTime { kind, digits } => match kind {
            aerodb_sql::TimeKind::Local => format!("time({digits})"),
            aerodb_sql::TimeKind::Zoned => format!("timetz({digits})"),
            aerodb_sql::TimeKind::Interval => format!("interval({digits})"),
        },
        SqlType::Varchar(length) => format!("varchar({length})"),
        SqlType::Structured(aerodb_sql::StructuredType::Char(length)) => {
            length.map_or("bpchar".to_owned(), |length| format!("char({length})"))
        }
        SqlType::Structured(aerodb_sql::StructuredType::Bits(length)) => format!("bit({length})"),
        SqlType::Vector(Some(dimensions)) => format!("vector({dimensions})"),
        SqlType::Enum(labels) => quote_name(&labels.name),
        SqlType::Array(element) => spell_type(element) + "[]",
        other => other.to_string(),
    }
}

/// A query on one line, without comments, and with `TABLE name` written as a `SELECT`.
fn spell_query(query: &str) -> String {
    let mut line = String::new();
    let mut copied = 0;
    for token in tokenize(query) {
        line.extend((token.offset > copied).then_some(' '));
        let is_table = copied == 0 && token.is("table");
        line.push_str(if is_table { "select * from" } else { &query[token.offset..token.end] });
        copied = token.end;
    }
    line
}

/// Rewrites a migration, keeping its line numbers. Temporary tables become ordinary ones without
/// privileges, and temporary functions get a real schema. Both are dropped at the end.
pub(crate) fn expand_script(script: &str) -> SqlResult<Cow<'_, str>> {
    let mut edits: Vec<(Range<usize>, String)> = Vec::new();
    let mut temporary = BTreeSet::new();
    let mut has_temporary_functions = false;
    let schema_creation = format!("create schema if not exists {TEMPORARY_SCHEMA}");
    let mut previous = "";
    for statement in classify_script(script)? {
        // A session plans a rewritten file again, piece by piece, and must not drop anything early.
        if std::mem::replace(&mut previous, statement.text) == schema_creation {
            continue;
        }
        let expanded = match statement.command.as_str() {
            "CREATE TABLE" => expand_table(statement.text, &mut temporary),
            "CREATE MATERIALIZED VIEW" => {
                split_creation(statement.text).map(|both| both.join("; "))
            }
            "SELECT" | "DELETE" => replace_foreign_statement(&statement),
            "CREATE FUNCTION" | "CREATE PROCEDURE" if is_temporary_function(statement.text) => {
                has_temporary_functions = true;
                Some(format!("{schema_creation}; {}", statement.text))
            }
            command => {
                release_temporary_names(command, statement.text, &mut temporary);
                None
            }
        };
        let Some(expanded) = expanded else { continue };
        let start = statement.offset_in(script);
        let lines = statement.text.lines().count().saturating_sub(expanded.lines().count());
        edits.push((start..start + statement.text.len(), expanded + &"\n".repeat(lines)));
    }
    if edits.is_empty() {
        return Ok(Cow::Borrowed(script));
    }
    let mut expanded = apply_edits(script, edits);
    if has_temporary_functions {
        expanded += &format!("\n;drop schema {TEMPORARY_SCHEMA} cascade");
    }
    Ok(Cow::Owned(expanded + &render_drops(&temporary)))
}

/// The replacement of a statement for TimescaleDB, or for Supabase's table of files.
pub(crate) fn replace_foreign_statement(statement: &ScriptStatement<'_>) -> Option<String> {
    match statement.command.as_str() {
        "SELECT" => expand_hypertable(statement.text),
        "DELETE" => expand_file_deletion(statement.text),
        _ => None,
    }
}

/// The end of a script that drops the `temporary` tables.
pub(crate) fn render_drops(temporary: &BTreeSet<String>) -> String {
    temporary.iter().map(|name| format!("\n;drop table if exists {name} cascade")).collect()
}

/// Updates `temporary` for the tables that a statement with the tag `command` drops or renames.
pub(crate) fn release_temporary_names(command: &str, text: &str, temporary: &mut BTreeSet<String>) {
    if temporary.is_empty() {
        return;
    }
    match command {
        "ALTER TABLE" | "DROP TABLE" => {
            let tokens = tokenize(text);
            let renamed = release_names(StatementCursor::new(text, &tokens), temporary);
            temporary.extend(renamed);
        }
        "DO" => release_block_names(text, temporary),
        _ => {}
    }
}

/// Whether the statement creates a table or a function that lasts only until its script ends.
pub fn creates_temporary_object(text: &str) -> bool {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    let is_creation = cursor.eat_any(&["create global", "create local", "create"]).is_some();
    is_creation && (cursor.eat_any(&TEMPORARY).is_some() || is_temporary_function(text))
}

fn is_temporary_function(text: &str) -> bool {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat_any(&CREATE_VERBS);
    cursor.read_key().is_ok_and(|FullName { schema, .. }| schema == TEMPORARY_SCHEMA)
}

/// Stops tracking the names that a statement drops or renames, since a permanent table can take
/// them afterwards. Returns the new name of a renamed temporary table.
fn release_names(
    mut cursor: StatementCursor<'_>,
    temporary: &mut BTreeSet<String>,
) -> Option<String> {
    let verb = cursor.eat_any(&["drop table", "alter table"])?;
    cursor.eat("if exists");
    cursor.eat("only");
    let keys = cursor.read_list(StatementCursor::read_key).ok()?;
    cursor.eat("*");
    let action = cursor.eat_any(&["rename to", "set schema"]);
    if verb == "alter table" && action.is_none() {
        return None;
    }
    let mut was_temporary = false;
    for key in &keys {
        was_temporary |= temporary.remove(&quote_key(key));
    }
    let action = action?;
    let FullName { schema, name } = keys.into_iter().next()?;
    let target = cursor.read_name().ok()?;
    let renamed = if action == "rename to" {
        FullName { schema, name: target }
    } else {
        FullName { schema: target, name }
    };
    let renamed = quote_key(&renamed);
    temporary.remove(&renamed);
    was_temporary.then_some(renamed)
}

/// The statements of a `DO` block may not run, so no name that they affect is dropped at the end.
/// At worst, a temporary table remains, without privileges.
fn release_block_names(text: &str, temporary: &mut BTreeSet<String>) {
    let Some(block) = find_block_body(text) else { return };
    let body = block.code.as_str();
    let mut pending = Vec::from_iter(StatementOutline::parse_block(body));
    while let Some(statement) = pending.pop() {
        if statement.kind == OutlineKind::Definition
            && let Some(source) = body.get(statement.bytes)
        {
            release_names(StatementCursor::new(source, &tokenize(source)), temporary);
        }
        pending.extend(statement.lists.into_iter().flatten());
    }
}

/// Rewrites `CREATE TEMPORARY TABLE` or `CREATE TABLE AS`, or returns `None` to leave the statement
/// alone. `temporary` has the tables to drop at the end of the script.
pub(crate) fn expand_table(text: &str, temporary: &mut BTreeSet<String>) -> Option<String> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.expect("create").ok()?;
    let is_temporary = cursor.eat_any(&TEMPORARY).is_some();
    cursor.eat_any(&["table", "unlogged table"]);
    let mut is_optional = cursor.eat("if not exists");
    let key = cursor.read_key().ok()?;
    let name = quote_key(&key);
    let columns = cursor.is_at("(").then(|| cursor.take_group());
    let columns = columns.transpose().ok()?;
    if !is_temporary {
        temporary.remove(&name);
    }
    cursor.eat_any(&COMMIT_CLAUSES);
    let query = cursor.eat("as").then(|| spell_query(cursor.take_until(&DATA_CLAUSES)));
    let has_data = cursor.eat_any(&DATA_CLAUSES) != Some("with no data");
    let definition = match (columns, &query) {
        (Some(columns), None) if is_temporary => format!("({columns})"),
        (Some(names), Some(query)) => format!("({names}) as {query} with no data"),
        (None, Some(query)) => format!("as {query} with no data"),
        _ => return None,
    };
    if !cursor.is_done() {
        return None;
    }
    // The first creation of a temporary table loses `IF NOT EXISTS`. Otherwise, the end of the
    // script could drop a permanent table of the same name.
    is_optional &= !is_temporary || !temporary.insert(name.clone());
    temporary.extend(is_temporary.then(|| name.clone()));
    let condition = if is_optional { "if not exists " } else { "" };
    let mut expanded = format!("create table {condition}{name} {definition}");
    if is_temporary {
        expanded += &format!(" with ({TEMPORARY_MARK})");
        expanded += &format!(
            "; revoke all on table {name} from public, anon, authenticated, {DEFAULT_GRANTEES}"
        );
    }
    if let Some(query) = query
        && has_data
    {
        expanded += &format!("; insert into {name} select * from ({query}) copied");
        // The rows must not be added to a table that already exists.
        if is_optional {
            if is_temporary {
                return None;
            }
            let table = quote_string(&name);
            let body =
                format!("begin if to_regclass({table}) is null then {expanded}; end if; end");
            return Some(format!("do {}", quote_string(&body)));
        }
    }
    Some(expanded)
}

/// Replaces `DELETE FROM storage.objects` by a block that fails if any file matches, because only
/// the storage API can delete a file's content.
fn expand_file_deletion(text: &str) -> Option<String> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.expect("delete from").ok()?;
    let start = cursor.offset();
    let mut clauses = cursor;
    clauses.tokens.take_until(&["using", "returning"]);
    let is_plain = clauses.is_done();
    if !is_plain || !is_key(&cursor.read_key().ok()?, "storage", "objects") {
        return None;
    }
    let body = format!(
        "begin if exists (select 1 from {}) then raise exception \
         'deleting existing files with SQL is not supported' using errcode = '0A000', \
         hint = 'Delete them through the storage API first.'; end if; end",
        spell_query(&text[start..])
    );
    Some(format!("do {}", quote_string(&body)))
}

/// Replaces `create_hypertable` by its only effect on queries: the time column becomes `NOT NULL`.
fn expand_hypertable(text: &str) -> Option<String> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat_any(&["select * from", "select"])?;
    if cursor.read_key().ok()?.name != "create_hypertable" || !cursor.eat("(") {
        return None;
    }
    let table = cursor.read_string().ok()?;
    cursor.eat_any(&[", by_range (", ","])?;
    let column = quote_name(&cursor.read_string().ok()?);
    cursor.take_until(&[]);
    while cursor.eat(")") {}
    let parts = tokenize(&table);
    let table = quote_key(&StatementCursor::new(&table, &parts).read_key().ok()?);
    cursor.is_done().then(|| format!("alter table {table} alter column {column} set not null"))
}
