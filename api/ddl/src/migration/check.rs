//! Replays migration files on an empty catalog, and reports every statement that would fail.
//!
//! Each file is planned as a node plans it, so both refuse the same files. A refused file is read
//! again in the lenient mode, which finds its other refusals and keeps the rest for later files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{Index, IndexField};
use aerodb_sql::{SqlError, SqlFunction, SqlResult, SqlStatement};
use serde::Serialize;

use super::dumps::{ReplicaSections, SkippedStatement, expand_copies};
use super::{MigrationInputs, plan_migration};
use crate::commands::blocks::is_defining;
use crate::commands::data_statements::check_statement;
use crate::commands::reader::DefinitionReader;
use crate::commands::script::{ScriptStatement, StatementKind, classify_script};
use crate::commands::table_copies::expand_script;
use crate::derivation::list_collections;
use crate::derivation::records::describe_definitions;
use crate::model::DefinitionModel;
use crate::planning::lenient::{LenientReader, ObjectKind, StatementAction, StatementSubject};
use crate::planning::stored_state::StoredState;
use crate::planning::{DefinitionPlan, SqlFile, StoredCatalog, apply_plan, run_guarded};
use crate::rendering::settings::POSTGRES_RULES_ON;
use crate::syntax::tokens::{TokenCursor, beginning, flatten_tokens, tokenize};
use crate::system_catalog::uses_catalog;

/// Longer data statements are lists of rows, which only the planner examines.
const BOUND_BYTES_MAX: usize = 64 << 10;
/// The schemas whose functions AeroDB supplies.
const SUPPLIED_SCHEMAS: [&str; 2] = ["aerodb_guards", "pgmq"];

/// One statement that would fail.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SqlDiagnostic {
    /// The name of the file. It is empty for a table, and a function with a computed name.
    pub file: String,
    /// The line in the file.
    pub line: u64,
    /// The object, or the first words of the statement.
    pub object: String,
    /// The code of the error.
    pub sqlstate: String,
    /// What is unsupported or wrong.
    pub message: String,
    /// What to do instead.
    pub alternative: Option<String>,
    /// The refused object that it needs, if that is why it fails.
    pub caused_by: Option<String>,
}

/// The result of [`check_migrations`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct CheckReport {
    /// The statements that stop a migration, in the order of the files.
    pub refused: Vec<SqlDiagnostic>,
    /// The statements of functions and blocks that fail if they are reached.
    pub failing: Vec<SqlDiagnostic>,
    /// How many functions were bound.
    pub function_count: usize,
    /// The file that could not be read. Later files and the functions are not examined.
    pub stopped_at: Option<String>,
    /// For the schema and name of each table, whether the files add it to `supabase_realtime`.
    #[serde(skip)]
    pub is_published: BTreeMap<(String, String), bool>,
}

/// A statement of a file.
struct SourceStatement<'f> {
    file: &'f str,
    line: u64,
    /// Empty for a data statement that cannot call a function for its definitions.
    text: String,
    /// Whether it is a `SELECT`, a `CALL` or a `DO` block.
    is_code: bool,
}

impl SourceStatement<'_> {
    fn mentions(&self, name: &str) -> bool {
        flatten_tokens(&self.text).iter().any(|token| token.name() == Some(name))
    }
}

struct MigrationChecker<'f> {
    catalog: StoredCatalog,
    inputs: MigrationInputs,
    /// Its origins are indexes into `statements`.
    lenient: LenientReader,
    statements: Vec<SourceStatement<'f>>,
    report: CheckReport,
}

/// Checks `files`, which a new cluster would apply in this order.
pub fn check_migrations(
    files: &[SqlFile<'_>],
    has_postgres_rules: bool,
    now_micros: i64,
) -> SqlResult<CheckReport> {
    run_guarded(|| {
        let mut checker = MigrationChecker {
            catalog: StoredCatalog { now_micros, ..StoredCatalog::default() },
            inputs: MigrationInputs::default(),
            lenient: LenientReader::new(DefinitionReader::new(DefinitionModel::default())),
            statements: Vec::new(),
            report: CheckReport::default(),
        };
        checker.inputs.blocks.now_micros = now_micros;
        if has_postgres_rules {
            checker.plan(POSTGRES_RULES_ON)?;
        }
        for file in files {
            if let Err(error) = checker.check_file(*file) {
                checker.report.refused.push(describe(file.name, 1, "the file", &error));
                checker.report.stopped_at = Some(file.name.to_owned());
                return Ok(checker.report);
            }
        }
        checker.bind_functions()?;
        let tables = checker.lenient.reader.model.tables.iter();
        checker.report.is_published =
            tables.map(|(key, it)| (key.clone(), it.is_published)).collect();
        Ok(checker.report)
    })
    .map_err(|failure| failure.error)
}

/// Describes an error whose position is relative to the line `start`.
fn describe(file: &str, start: u64, object: &str, error: &SqlError) -> SqlDiagnostic {
    let general = match error.code.as_str() {
        "42883" => Some("Use a supported function or operator, or define a function in SQL."),
        "42704" => Some("Create it first. For the type of an extension, use text or jsonb."),
        _ => None,
    };
    SqlDiagnostic {
        file: file.to_owned(),
        line: start + error.position.map_or(0, |position| position.line.saturating_sub(1)),
        object: object.to_owned(),
        sqlstate: error.code.clone(),
        message: error.message.clone(),
        alternative: error.hint.clone().or(general.map(str::to_owned)),
        caused_by: None,
    }
}

/// Compiles the definitions with their unique indexes, which `ON CONFLICT` needs.
fn compile_with_indexes(stored: &StoredState<'_>) -> SqlSchema {
    let mut collections = list_collections(&stored.model, Some(&stored.derivation));
    for collection in &mut collections {
        let Some(plan) = stored.plan.collections.iter().find(|it| it.name == collection.name)
        else {
            continue;
        };
        for body in plan.indexes.iter().filter(|body| body["unique"] == true) {
            let fields = body["fields"].as_array().into_iter().flatten().map(|field| IndexField {
                path: field["path"].as_str().unwrap_or_default().to_owned(),
                descending: false,
            });
            // Binding only asks whether there is a filter.
            let filter: &'static str = if body["filter"].is_null() { "" } else { "{}" };
            Arc::make_mut(collection).indexes.push(Index {
                name: body["name"].as_str().unwrap_or_default().to_owned(),
                fields: fields.collect(),
                unique: true,
                filter: filter.into(),
                ..Index::default()
            });
        }
    }
    let definitions = describe_definitions(&stored.model);
    SqlSchema::compile(collections.iter().map(Arc::as_ref), &definitions, Some(&stored.compiled))
}

impl<'f> MigrationChecker<'f> {
    /// Plans a script as a node does. Nothing changes if it is refused.
    fn plan(&mut self, script: &str) -> SqlResult<()> {
        let (mut catalog, mut inputs) = (self.catalog.clone(), self.inputs.clone());
        let mut review =
            |before: &StoredCatalog, plan: &DefinitionPlan| Ok(apply_plan(before, plan));
        plan_migration(&mut catalog, &mut inputs, script, &mut review)?;
        (self.catalog, self.inputs) = (catalog, inputs);
        Ok(())
    }

    /// Gives the lenient reader the current definitions.
    fn load_reader(&mut self) -> SqlResult<()> {
        let stored = StoredState::load(&self.catalog).map_err(|failure| failure.error)?;
        self.lenient.reader = stored.start_reader();
        Ok(())
    }

    fn check_file(&mut self, file: SqlFile<'f>) -> SqlResult<()> {
        let content = file.content.trim_start_matches('\u{feff}');
        let script = expand_copies(content)?;
        let script = expand_script(&script)?;
        let mut statements = classify_script(&script)?;
        let replica = ReplicaSections::extract(&mut statements);
        statements.retain(|it| {
            matches!(it.kind, StatementKind::Definition | StatementKind::Data)
                && SkippedStatement::recognize(it, replica.contains(it.position)).is_none()
        });
        let (first, known) = (self.statements.len(), self.lenient.skipped.len());
        self.statements.extend(statements.iter().map(|it| {
            let is_code = matches!(it.command.as_str(), "SELECT" | "CALL" | "DO");
            let text = if is_code || it.kind == StatementKind::Definition { it.text } else { "" };
            let (line, text) = (it.position.line, text.to_owned());
            SourceStatement { file: file.name, line, text, is_code }
        }));
        let refusal = self.plan(content).err();
        self.load_reader()?;
        let mut outcome = Ok(());
        if refusal.is_some() {
            outcome = self.read_leniently(&statements, first);
        } else {
            let numbered = statements.iter().zip(first..);
            for (statement, origin) in numbered.filter(|it| it.0.kind != StatementKind::Data) {
                self.lenient.start_statement(origin);
                self.lenient.follow(statement.text);
            }
        }
        let skipped = &self.lenient.skipped[known..];
        let parts = skipped.iter().map(|part| {
            let (name, line) =
                self.statements.get(part.origin).map_or((file.name, 1), |it| (it.file, it.line));
            let caused_by = part.cause.clone();
            SqlDiagnostic { caused_by, ..describe(name, line, &part.describe(), &part.error) }
        });
        let mut refused: Vec<_> = parts.collect();
        let origins: BTreeSet<usize> = skipped.iter().map(|part| part.origin).collect();
        // The lenient mode does not plan the steps, which can have refusals of their own.
        if let Some(error) = refusal.filter(|_| outcome.is_ok())
            && refused.iter().all(|it| it.message != error.message)
        {
            refused.push(describe(file.name, 1, "the file", &error));
        }
        for (statement, origin) in statements.iter().zip(first..) {
            if outcome.is_ok() && !origins.contains(&origin) {
                let found = self.bind_data(file.name, statement)?;
                let is_block = statement.command == "DO";
                let list = if is_block { &mut self.report.failing } else { &mut refused };
                list.extend(found);
            }
        }
        refused.sort_by_key(|it| it.line);
        self.report.refused.extend(refused);
        outcome
    }

    /// Applies what is accepted of a refused file, whose first statement has the origin `first`.
    fn read_leniently(
        &mut self,
        statements: &[ScriptStatement<'_>],
        first: usize,
    ) -> SqlResult<()> {
        let lenient = &mut self.lenient;
        lenient.context = self.inputs.blocks.clone();
        lenient.context.written_tables.clear();
        for (statement, origin) in statements.iter().zip(first..) {
            lenient.start_statement(origin);
            for text in lenient.read(statement.text) {
                if text.len() <= BOUND_BYTES_MAX
                    && let Err(mut error) = check_statement(lenient.reader.compile()?, &text)
                {
                    error.position = error.position.filter(|_| text == statement.text);
                    lenient.refuse(&text, error);
                }
            }
        }
        let plan = StoredState::load(&self.catalog).and_then(|old| lenient.settle(&old));
        self.inputs.blocks = lenient.context.clone();
        let plan = plan.map_err(|mut failure| {
            failure.error.position = None;
            failure.error
        })?;
        self.catalog = apply_plan(&self.catalog, &plan);
        let collections = &self.catalog.collections;
        self.inputs.populated.retain(|name| collections.iter().any(|it| it.name == *name));
        self.load_reader()
    }

    /// The unsupported features of a data statement, which a node finds only when it runs it. The
    /// definitions are those at the end of its file, so other errors mean nothing.
    fn bind_data(
        &mut self,
        file: &str,
        statement: &ScriptStatement<'_>,
    ) -> SqlResult<Vec<SqlDiagnostic>> {
        let text = statement.text;
        let is_bound = statement.kind == StatementKind::Data
            && text.len() <= BOUND_BYTES_MAX
            && !uses_catalog(TokenCursor(&tokenize(text)));
        let Some(parsed) = is_bound.then(|| SqlStatement::parse(text).ok()).flatten() else {
            return Ok(Vec::new());
        };
        let errors = self.lenient.reader.compile()?.catalog().list_statement_errors(&parsed);
        let unsupported = errors.iter().filter(|error| error.code == "0A000");
        let line = statement.position.line;
        Ok(unsupported.map(|error| describe(file, line, &beginning(text), error)).collect())
    }

    fn bind_functions(&mut self) -> SqlResult<()> {
        let stored = StoredState::load(&self.catalog).map_err(|failure| failure.error)?;
        let compiled = compile_with_indexes(&stored);
        let catalog = compiled.catalog();
        for function in catalog.functions() {
            let ((schema, name), source) = (function.name(), function.source());
            let calls_it = |it: &SourceStatement<'_>| it.is_code && it.mentions(name);
            // The planner runs a helper of the migrations itself.
            if SUPPLIED_SCHEMAS.contains(&schema)
                || (is_defining(source) && self.statements.iter().any(calls_it))
            {
                continue;
            }
            self.report.function_count += 1;
            let (subject, mut seen) = (StatementSubject::read(source), BTreeSet::new());
            for mut error in catalog.list_body_errors(function) {
                if !seen.insert(error.message.clone()) {
                    continue;
                }
                let found = self.find_definition(function);
                error.position = error.position.filter(|_| found.is_some_and(|it| !it.is_code));
                let (file, line) = found.map_or(("", 1), |it| (it.file, it.line));
                let object = format!("function {schema}.{name}");
                let caused_by = self.lenient.find_cause(&subject, source, &error);
                let diagnostic = describe(file, line, &object, &error);
                self.report.failing.push(SqlDiagnostic { caused_by, ..diagnostic });
            }
        }
        self.report.failing.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        Ok(())
    }

    /// The statement that created a function, or else the latest one that names it.
    fn find_definition(&self, function: &SqlFunction) -> Option<&SourceStatement<'f>> {
        let (schema, name) = function.name();
        let latest = || self.statements.iter().rev();
        let creates_it = |statement: &&SourceStatement<'f>| {
            let subject = StatementSubject::read(&statement.text);
            subject.is(StatementAction::Create, ObjectKind::Function)
                && (subject.key.0.as_str(), subject.key.1.as_str()) == (schema, name)
        };
        latest()
            .find(|it| it.text == function.source())
            .or_else(|| latest().find(creates_it))
            .or_else(|| latest().find(|it| it.mentions(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(contents: &[&str]) -> CheckReport {
        let names = contents.iter().zip(["1.sql", "2.sql"]);
        let files: Vec<_> = names.map(|(content, name)| SqlFile { name, content }).collect();
        check_migrations(&files, true, 0).unwrap()
    }

    fn list_places(diagnostics: &[SqlDiagnostic]) -> Vec<(&str, u64, Option<&str>)> {
        diagnostics.iter().map(|it| (it.file.as_str(), it.line, it.caused_by.as_deref())).collect()
    }

    #[test]
    fn one_run_reports_every_refusal_and_its_dependents() {
        let report = check(&[
            "create table notes (id bigint primary key);
             create function f() returns int language plv8 as 'return 1';
             create aggregate total(int) (sfunc = int4pl, stype = int);
             alter table notes add column body text;",
            "create view bodies as select body from notes;
             create view ones as select f();",
        ]);
        let expected = [("1.sql", 2, None), ("1.sql", 3, None), ("2.sql", 2, Some("function f"))];
        assert_eq!(list_places(&report.refused), expected, "{report:?}");
        assert!(report.refused.iter().all(|it| it.alternative.is_some()), "{report:?}");
    }

    #[test]
    fn statements_of_functions_are_bound_even_if_no_call_reaches_them() {
        let report = check(&["create table notes (id bigint primary key, body text unique);
             create function f() returns void language plpgsql as $$
             declare r record;
             begin
               for r in select * from notes loop
                 if false then perform absent(r.body); end if;
                 perform r.title;
               end loop;
               execute 'select 1 as one' into r;
               perform r.one;
               insert into notes values (1, '') on conflict (body) do nothing;
             end $$;"]);
        assert!(report.refused.is_empty(), "{report:?}");
        let expected = [("1.sql", 6, None), ("1.sql", 7, None)];
        assert_eq!(list_places(&report.failing), expected, "{report:?}");
    }

    #[test]
    fn a_branch_of_a_trigger_function_needs_to_fit_only_one_table() {
        let report = check(&["create table a (id bigint primary key, x int);
             create table b (id bigint primary key, y int);
             create function f() returns trigger language plpgsql as $$ begin
               if tg_table_name = 'a' then perform new.x; else perform new.y; end if;
               perform new.z;
               return new;
             end $$;
             create trigger t before insert on a for each row execute function f();
             create trigger t before insert on b for each row execute function f();"]);
        assert_eq!(list_places(&report.failing), [("1.sql", 5, None)], "{report:?}");
    }
}
