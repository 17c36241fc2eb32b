//! Builds the *outline* of a PL/pgSQL body while it is parsed: a tree of statements, each with its
//! byte range, the names that it reads and assigns, and its control flow.
//!
//! The migration planner uses the outline to split a `DO` block into steps. A *definition* is a DDL
//! statement, such as `CREATE TABLE`.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{ProgramParser, ReturnRules, separate_ranges};
use crate::base::{SqlResult, contain_panics};
use crate::syntax::facts::{CodeFacts, CodeFeature};
use crate::syntax::program::{RowCommand, StatementKind};
use crate::syntax::source_tokens::SourceTokens;
use crate::syntax::tokens::{tokenize, with_parser_stack};

/// The role of a statement in its block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum OutlineKind {
    /// A block with this label. Its first list is the body, and the others are handlers.
    Block(Option<String>),
    /// A loop with this label.
    Loop(Option<String>),
    /// `EXIT` or `CONTINUE` with this label.
    Exit(Option<String>),
    /// `RETURN`.
    Return,
    /// A query, a write or a call, which sets `FOUND`.
    Command,
    /// A definition, or an `EXECUTE` that may run one.
    Definition,
    /// A `RAISE` that only reports a message.
    Notice,
    /// Any other statement.
    #[default]
    Other,
}

/// A statement of a block.
#[derive(Debug, Default)]
pub struct StatementOutline {
    /// The role of the statement.
    pub kind: OutlineKind,
    /// Its bytes in the body, with the semicolon.
    pub bytes: Range<usize>,
    /// The bytes of its `EXCEPTION` clause.
    pub handlers: Option<Range<usize>>,
    /// The nested statement lists, such as a loop's body or the branches of an `IF`.
    pub lists: Vec<Vec<StatementOutline>>,
    /// The facts of its own queries and expressions. `ROW_COUNT` counts as the identifier `found`.
    pub facts: CodeFacts,
    /// The variables that it assigns itself.
    pub targets: BTreeSet<String>,
    /// The same targets in their order, each as a variable followed by any fields.
    pub target_paths: Vec<Vec<String>>,
    /// The source of its own queries. An expression has the form `SELECT expression`.
    pub queries: Vec<String>,
    /// Whether it branches like `IF`: `lists[n]` runs if `queries[n]` is the first true condition.
    /// An extra list is the `ELSE` branch.
    pub is_conditional: bool,
}

/// What the body of a function needs to know about its signature.
#[derive(Debug, Default)]
pub struct BodySignature<'s> {
    /// The names of its input and output parameters.
    pub parameters: Vec<&'s str>,
    /// Whether it returns a set.
    pub returns_set: bool,
    /// Whether `RETURN` takes an expression.
    pub has_value: bool,
    /// Whether it returns `trigger`.
    pub is_trigger: bool,
}

pub(super) struct OutlineRecorder {
    tokens: SourceTokens,
    current: StatementOutline,
    /// The statements around `current`, outermost first.
    enclosing: Vec<StatementOutline>,
}

impl StatementOutline {
    /// Parses the body of a `DO` block.
    pub fn parse_block(body: &str) -> SqlResult<Self> {
        Self::parse_function(body, &BodySignature::default())
    }

    /// Parses the body of a function, whose queries need not be supported.
    pub fn parse_function(body: &str, signature: &BodySignature<'_>) -> SqlResult<Self> {
        let rules =
            ReturnRules { returns_set: signature.returns_set, has_value: signature.has_value };
        let tokens = separate_ranges(tokenize(body)?);
        let mut parser = ProgramParser::new(&tokens, "", &signature.parameters, rules)?;
        let current = Self { kind: OutlineKind::Block(None), ..Self::default() };
        let mut recorder =
            OutlineRecorder { tokens: SourceTokens::read(body)?, current, enclosing: Vec::new() };
        // Keep queries and definitions as source text, so that unsupported ones do not fail.
        parser.is_delegated = true;
        parser.outline = Some(&mut recorder);
        contain_panics(|| with_parser_stack(|| parser.parse_plpgsql(signature.is_trigger)))?;
        Ok(recorder.current)
    }

    /// The facts of this statement and of all those inside it.
    pub fn collect_facts(&self) -> CodeFacts {
        let mut facts = CodeFacts::default();
        let mut pending = vec![self];
        while let Some(statement) = pending.pop() {
            if statement.kind == OutlineKind::Notice {
                // The strings of a message must not be analyzed as dynamic SQL. A `RAISE` has no
                // `EXECUTE` of its own, so `add_executed_strings` discards them here.
                let mut own = statement.facts.clone();
                own.add_executed_strings();
                facts.merge(&own);
            } else {
                facts.merge(&statement.facts);
            }
            pending.extend(statement.lists.iter().flatten().rev());
        }
        facts.add_executed_strings();
        facts
    }

    fn classify(&self, kind: &StatementKind) -> OutlineKind {
        match kind {
            _ if self.facts.has(CodeFeature::Definition) => OutlineKind::Definition,
            // The loop over a cursor is wrapped in a block that assigns its arguments.
            StatementKind::Block(block) => match &block.body[..] {
                // Only such generated statements share one source position.
                [first, .., last] if first.position == last.position => self.classify(&last.kind),
                _ => OutlineKind::Block(block.label.clone()),
            },
            StatementKind::Loop { label, .. } => OutlineKind::Loop(label.clone()),
            StatementKind::Exit { label, .. } => OutlineKind::Exit(label.clone()),
            StatementKind::Return(_) => OutlineKind::Return,
            // `EXECUTE` is assumed to run DDL unless it has `USING` or `INTO`, or its string starts
            // like a query or a write.
            StatementKind::Query { query: RowCommand::Dynamic(_, parameters), into, .. }
                if parameters.is_empty()
                    && into.is_empty()
                    && !self.facts.builds_data_statement() =>
            {
                OutlineKind::Definition
            }
            StatementKind::Call(_) | StatementKind::Utility(_) | StatementKind::Query { .. } => {
                OutlineKind::Command
            }
            StatementKind::Raise(raise) if raise.level.is_some() => OutlineKind::Notice,
            _ => OutlineKind::Other,
        }
    }
}

impl ProgramParser<'_> {
    /// Adds a fact about the function, or about the current statement of an outlined block.
    pub(super) fn record_feature(&mut self, feature: CodeFeature) {
        if let Some(recorder) = &mut self.outline {
            recorder.current.facts.features.insert(feature);
        } else if let Some(facts) = &mut self.program.summary.facts {
            facts.features.insert(feature);
        }
    }

    /// Records the type of a variable, which is next. With `%TYPE`, it can name another variable.
    pub(super) fn record_type(&mut self) {
        let Ok(name) = self.cursor.clone().read_qualified() else { return };
        if let Some(recorder) = &mut self.outline {
            // That variable is the first part of the name: `item` in `item.price%TYPE`.
            recorder.current.facts.identifiers.insert(name.schema.unwrap_or(name.name));
        } else if let Some(facts) = &mut self.program.summary.facts {
            facts.types.insert(name);
        }
    }

    /// Starts a nested statement list in the current statement.
    pub(super) fn record_list(&mut self) {
        if let Some(recorder) = &mut self.outline {
            recorder.current.lists.push(Vec::new());
        }
    }

    /// Records a query or a definition of the current statement.
    pub(super) fn record_command(&mut self, source: &str) {
        if let Some(recorder) = &mut self.outline {
            recorder.current.queries.push(source.to_owned());
            recorder.current.facts.add_command(&tokenize(source).unwrap_or_default());
        }
    }

    /// Records an assignment to `variable`, or to its `fields`. The cursor is after their names.
    pub(super) fn record_target(&mut self, variable: usize, fields: &[String]) {
        let Some(recorder) = &mut self.outline else { return };
        let name = &self.program.variables[variable].name;
        recorder.current.targets.insert(name.clone());
        recorder.current.target_paths.push([std::slice::from_ref(name), fields].concat());
        // Assigning to a field or an element also reads the rest of the variable.
        if !fields.is_empty() || self.cursor.is_at("[") {
            recorder.current.facts.identifiers.insert(name.clone());
        }
    }

    /// Records the start of an `EXCEPTION` clause, or its end, if the cursor is at either.
    pub(super) fn record_handlers(&mut self) {
        let Some(recorder) = &mut self.outline else { return };
        let offset = recorder.tokens.find_offset(self.cursor.position());
        if let Some(clause) = &mut recorder.current.handlers {
            clause.end = offset;
        } else if self.cursor.is_at("exception") {
            recorder.current.handlers = Some(offset..offset);
        }
    }

    /// Starts a new statement at the cursor, inside the current one.
    pub(super) fn record_start(&mut self) {
        let Some(recorder) = &mut self.outline else { return };
        recorder.enclosing.push(std::mem::take(&mut recorder.current));
        recorder.current.bytes.start = recorder.tokens.find_offset(self.cursor.position());
        // This signal to PostgREST announces that definitions have changed.
        if self.cursor.is_at("notify pgrst") {
            self.record_feature(CodeFeature::Definition);
        }
    }

    /// Completes the current statement. The cursor is at its semicolon.
    pub(super) fn record_end(&mut self, kind: &StatementKind) {
        match kind {
            StatementKind::Definition(source) => self.record_command(source),
            // The interpreter refuses commands such as `CREATE` and `GRANT`. They count as
            // definitions, except for these two, which leave the schema unchanged.
            StatementKind::Refused(verb) if !matches!(*verb, "truncate" | "reindex") => {
                self.record_feature(CodeFeature::Definition);
            }
            // Only messages such as `RAISE NOTICE` have a level; an exception has none.
            StatementKind::Raise(raise) if raise.level.is_some() => {}
            StatementKind::Raise(_)
            | StatementKind::Reraise
            | StatementKind::Assert(..)
            | StatementKind::Query { is_strict: true, .. } => {
                self.record_feature(CodeFeature::DeliberateError);
            }
            _ => {}
        }
        let Some(recorder) = &mut self.outline else { return };
        let parent = recorder.enclosing.pop().unwrap_or_default();
        let mut statement = std::mem::replace(&mut recorder.current, parent);
        statement.bytes.end = recorder.tokens.find_offset(self.cursor.position()) + 1;
        statement.kind = statement.classify(kind);
        statement.is_conditional = matches!(kind, StatementKind::Branch { selector: None, .. });
        if statement.facts.has(CodeFeature::DynamicSql) {
            statement.facts.add_executed_strings();
        }
        if let StatementKind::Diagnostics(items) = kind
            && items.iter().any(|item| item.1 == "row_count")
        {
            statement.facts.identifiers.insert("found".to_owned());
        }
        if let Some(list) = recorder.current.lists.last_mut() {
            list.push(statement);
        }
    }
}
