//! Reads the functions of a PostgreSQL database that is being migrated (the *source*), including
//! those that AeroDB cannot run. Their [`CodeFacts`] list the tables, functions and settings that
//! they use, from which the migration decides whether they restrict access.
//!
//! `lenient` is the reader that has applied the source's statements and recorded the skipped ones.
//! Its *model* holds the definitions that it accepted.

use std::collections::BTreeSet;

use aerodb_sql::{
    BodySignature, CodeFacts, CodeFeature, FullName, QualifiedName, StatementOutline,
};

use super::skipped::{is_skipped, list_created};
use super::source::{SourceDatabase, SqlStatement};
use crate::model::names::is_app_schema;
use crate::planning::lenient::{ObjectKind, StatementSubject};
use crate::syntax::signatures::CREATE_VERBS;
use crate::syntax::tokens::{TokenCursor, tokenize};

/// A function or procedure.
#[derive(Debug, Default)]
pub struct SourceRoutine {
    /// Its schema and name.
    pub name: FullName,
    /// What it returns.
    pub result: RoutineResult,
    /// The statement that creates it.
    pub source: SqlStatement,
    /// The number of input parameters.
    pub(super) arguments: usize,
    /// Its last argument has the type `json` or `jsonb`.
    pub(super) takes_json: bool,
    /// Whether it is `SECURITY DEFINER`.
    pub(super) is_definer: bool,
    pub(super) body: String,
    /// It is written neither in SQL nor in PL/pgSQL, and so has no facts.
    pub(super) is_foreign: bool,
    pub(super) facts: CodeFacts,
    /// The statements of a PL/pgSQL body that parses.
    pub(super) outline: Option<StatementOutline>,
    /// It may catch errors.
    pub(super) has_handler: bool,
    /// Its statement was skipped, so its privileges are unknown.
    pub(super) is_skipped: bool,
    /// A statement that was skipped may have replaced it.
    pub(super) is_uncertain: bool,
    /// The roles with `EXECUTE`.
    pub(super) executors: BTreeSet<String>,
}

/// The `RETURNS` clause of a function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoutineResult {
    /// It has none, like a procedure.
    #[default]
    Unstated,
    /// `void`.
    Void,
    /// `trigger`.
    Trigger,
    /// `event_trigger`.
    EventTrigger,
    /// Any other type, or a set.
    Values,
}

impl SourceRoutine {
    /// Reads a `CREATE FUNCTION` statement. Options that it does not know are ignored.
    pub(super) fn read(text: &str, place: &str) -> Option<Self> {
        let tokens = tokenize(text);
        let mut cursor = TokenCursor(&tokens);
        if !cursor.eat_any(&CREATE_VERBS) {
            return None;
        }
        let source = SqlStatement { text: text.to_owned(), place: place.to_owned() };
        let mut routine =
            Self { name: cursor.qualified_name()?.resolve(), source, ..Self::default() };
        let signature = routine.read_signature(&mut cursor)?;
        let mut language = "sql".to_owned();
        while let Some(next) = cursor.0.first() {
            if cursor.starts_with("begin atomic") || cursor.starts_with("return") {
                text[next.offset..].clone_into(&mut routine.body);
                break;
            } else if cursor.eat("as") {
                cursor.literals().next().unwrap_or_default().clone_into(&mut routine.body);
            } else if cursor.eat("language") {
                language = cursor.0.first()?.text.to_lowercase();
            } else if cursor.eat("security definer") {
                routine.is_definer = true;
            } else {
                // Skip one token.
                cursor.0 = &cursor.0[1..];
            }
        }
        routine.analyze(&language, &signature);
        Some(routine)
    }

    /// Reads the parameters and the result.
    fn read_signature<'t>(&mut self, cursor: &mut TokenCursor<'t>) -> Option<BodySignature<'t>> {
        let mut signature = BodySignature::default();
        let mut has_outputs = false;
        for mut parameter in cursor.parenthesized()? {
            let mut declared = parameter.take_until(&["default", "="]);
            if !declared.starts_with("out") {
                self.arguments += 1;
                self.takes_json =
                    matches!(declared.0.last().and_then(|it| it.name()), Some("json" | "jsonb"));
            }
            has_outputs |= declared.eat_any(&["out", "inout", "in out"]);
            declared.eat_any(&["in", "variadic"]);
            let name = declared.name().unwrap_or_default();
            // If nothing follows the first word, that word is the type of an unnamed parameter.
            signature.parameters.push(if declared.0.is_empty() { "" } else { name });
        }
        if cursor.eat("returns table") {
            signature
                .parameters
                .extend(cursor.parenthesized()?.iter_mut().filter_map(TokenCursor::name));
            signature.returns_set = true;
            self.result = RoutineResult::Values;
        } else if cursor.eat("returns") {
            signature.returns_set = cursor.eat("setof");
            self.result = match cursor.qualified_name()?.name.as_str() {
                "void" => RoutineResult::Void,
                "trigger" => RoutineResult::Trigger,
                "event_trigger" => RoutineResult::EventTrigger,
                _ => RoutineResult::Values,
            };
            signature.is_trigger = self.result == RoutineResult::Trigger;
            // `has_value` says that `RETURN` takes an expression, which output parameters rule out.
            signature.has_value =
                signature.is_trigger || (self.result == RoutineResult::Values && !has_outputs);
        }
        Some(signature)
    }

    /// Parses the body, and sets `is_foreign`, `outline`, `has_handler` and `facts`.
    fn analyze(&mut self, language: &str, signature: &BodySignature<'_>) {
        self.is_foreign = !matches!(language, "sql" | "plpgsql");
        if self.is_foreign {
            return;
        }
        if language == "plpgsql" {
            self.outline = StatementOutline::parse_function(&self.body, signature).ok();
            self.has_handler = self.outline.as_ref().is_none_or(has_handler);
        }
        self.facts = CodeFacts::of_script(&self.source.text);
        // If the whole `CREATE FUNCTION` does not parse, analyze its body alone. An unquoted body
        // (`RETURN ...` or `BEGIN ATOMIC`), which ends the statement, is not a script by itself.
        if self.facts.has(CodeFeature::InvalidSyntax) {
            if let Some(outline) = &self.outline {
                self.facts = outline.collect_facts();
            } else if language == "sql" && !self.source.text.ends_with(&self.body) {
                self.facts = CodeFacts::of_script(&self.body);
            }
        }
    }
}

fn has_handler(statement: &StatementOutline) -> bool {
    statement.handlers.is_some() || statement.lists.iter().flatten().any(has_handler)
}

/// Whether code may ask who the caller is.
pub(super) fn depends_on_caller(code: &CodeFacts) -> bool {
    code.has(CodeFeature::InvalidSyntax)
        || !code.read_settings.is_empty()
        || code.calls.iter().chain(code.relations()).any(|it| it.schema.as_deref() == Some("auth"))
        || ["current_user", "current_role", "session_user"]
            .iter()
            .any(|it| code.identifiers.contains(*it))
}

impl SourceDatabase {
    /// Lists all functions. One whose statement AeroDB could not apply comes before the version
    /// that it would have replaced.
    pub(super) fn list_routines(&self) -> Vec<SourceRoutine> {
        let lenient = &self.lenient;
        let mut routines = Vec::new();
        for part in list_created(lenient, ObjectKind::Function) {
            let routine = SourceRoutine::read(&part.text, self.find_place(part.origin));
            // Its grants are unknown, so assume PostgreSQL's default: anyone can execute it.
            let executors = ["public".to_owned()].into();
            routines.extend(routine.map(|it| SourceRoutine { is_skipped: true, executors, ..it }));
        }
        for function in lenient.reader.model.functions.iter() {
            let subject = StatementSubject::read(&function.source);
            let routine = SourceRoutine::read(
                &function.source,
                self.find_place(lenient.find_origin(&subject)),
            );
            routines.extend(routine.map(|routine| SourceRoutine {
                is_uncertain: is_skipped(lenient, &subject),
                executors: function.grants.list_roles().map(str::to_owned).collect(),
                ..routine
            }));
        }
        routines
    }

    /// Returns the functions to which the name `called` can refer. Matches in `public` hide those
    /// in other schemas.
    pub(super) fn find_routines(&self, called: &QualifiedName) -> Vec<&SourceRoutine> {
        let mut found: Vec<_> = self
            .routines
            .iter()
            .filter(|it| called.can_mean(&it.name.schema, &it.name.name))
            .collect();
        if found.iter().any(|routine| routine.name.schema == "public") {
            found.retain(|routine| routine.name.schema == "public");
        }
        found
    }

    /// Returns `code` merged with the facts of the app's functions that it calls, directly or
    /// indirectly.
    pub(super) fn collect_reachable_facts(&self, mut code: CodeFacts) -> CodeFacts {
        let mut pending: Vec<_> = code.calls.iter().cloned().collect();
        while let Some(called) = pending.pop() {
            for routine in
                self.find_routines(&called).into_iter().filter(|it| is_app_schema(&it.name.schema))
            {
                pending.extend(routine.facts.calls.difference(&code.calls).cloned());
                code.merge(&routine.facts);
            }
        }
        code
    }

    /// Whether `code`, or a function that it calls, may raise an error on purpose.
    pub(super) fn raises_error(&self, code: CodeFacts) -> bool {
        let reachable = self.collect_reachable_facts(code);
        reachable.has(CodeFeature::DeliberateError) || reachable.has(CodeFeature::InvalidSyntax)
    }
}
