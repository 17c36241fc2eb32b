//! Collects the [`CodeFacts`] (reads, writes, calls and features) of scripts and `DO` blocks.
//!
//! Dynamic SQL is analyzed through *templates*: the strings that the code builds, with a
//! placeholder name for each part that is computed at run time.

use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use super::{CodeFacts, CodeFeature};
use crate::base::{SqlResult, contain_panics};
use crate::syntax::commands::copy_from::starts_copy;
use crate::syntax::commands::definitions::{FunctionSyntax, SqlStatement, TopLevelSyntax};
use crate::syntax::plpgsql::outline::StatementOutline;
use crate::syntax::tokens::{TokenCursor, parse_query, split_script, starts_query, tokenize};
use crate::syntax::tree::{SyntaxSummary, TypeSyntax};

/// The first words of definitions.
const DEFINITION_VERBS: [&str; 6] = ["create", "alter", "drop", "grant", "revoke", "comment on"];
/// What precedes the target of a write.
const WRITE_VERBS: [&str; 6] =
    ["insert into", "merge into", "update", "delete from", "truncate", "refresh materialized view"];
/// The start of a statement that is read if the whole is too large to parse.
const HEAD_BYTES: usize = 1024;

impl CodeFacts {
    /// The facts of statements, including the functions, triggers and policies that they create.
    pub fn of_script(script: &str) -> Self {
        let mut facts = Self::default();
        for source in split_script(script).unwrap_or_else(|_| vec![script]) {
            if contain_panics(|| facts.add_statement(source)).is_err() {
                facts.features.insert(CodeFeature::InvalidSyntax);
                facts.merge(&Self::of_head(source));
            }
            facts.templates.clear();
        }
        facts
    }

    /// Collects only the target tables of a write, from the first kilobyte of `statement`.
    pub fn of_head(statement: &str) -> Self {
        let head = tokenize_start(&statement[..statement.floor_char_boundary(HEAD_BYTES)]);
        let mut facts = Self::default();
        let mut cursor = TokenCursor::new(&head);
        if cursor.eat("copy") {
            facts.writes.extend(cursor.read_qualified().ok());
        } else {
            facts.add_write_targets(cursor);
        }
        facts
    }

    /// The facts of an expression.
    pub fn of_expression(source: &str) -> Self {
        Self::of_script(&format!("select ({source}\n)"))
    }

    fn add_statement(&mut self, source: &str) -> SqlResult<()> {
        let tokens = tokenize(source)?;
        let mut cursor = TokenCursor::new(&tokens);
        if cursor.eat_any(&["do language plpgsql", "do"]).is_some() {
            self.merge(&StatementOutline::parse_block(&cursor.read_string()?)?.collect_facts());
            return Ok(());
        }
        self.add_command(&tokens);
        if cursor.eat_any(&["create or replace", "create"]).is_none() {
            return Ok(());
        }
        match cursor.eat_any(&[
            "policy",
            "function",
            "procedure",
            "aggregate",
            "trigger",
            "constraint trigger",
        ]) {
            Some("policy") => self.add_policy(cursor),
            Some(_) => self.add_routine(&SqlStatement::parse(source)?),
            None => {}
        }
        Ok(())
    }

    fn add_routine(&mut self, statement: &SqlStatement) {
        match &statement.0 {
            TopLevelSyntax::CreateFunction { function, .. } => self.merge(&function.facts),
            TopLevelSyntax::CreateTrigger { trigger, .. } => {
                self.calls.insert(trigger.function.clone());
                if let Some(facts) =
                    trigger.condition.as_ref().and_then(|it| it.summary.facts.as_ref())
                {
                    self.merge(facts);
                }
            }
            _ => {}
        }
    }

    /// Reads what follows `CREATE POLICY`.
    fn add_policy(&mut self, mut cursor: TokenCursor<'_>) {
        const CLAUSES: [&str; 2] = ["using", "with check"];
        cursor.take_until(&CLAUSES);
        while cursor.eat_any(&CLAUSES).is_some() {
            let select = TokenWithSpan::wrap(Token::make_keyword("SELECT"));
            self.add_command(&[&[select], cursor.take_until(&CLAUSES)].concat());
        }
    }

    /// Adds a query, a write or a definition, without looking into the bodies that it defines.
    pub(in crate::syntax) fn add_command(&mut self, tokens: &[TokenWithSpan]) {
        let cursor = TokenCursor::new(tokens);
        if DEFINITION_VERBS.iter().any(|verb| cursor.is_at(verb)) {
            self.features.insert(CodeFeature::Definition);
            self.role_settings.extend(read_role_setting(cursor));
            return;
        }
        if starts_query(&cursor) || starts_copy(&cursor, "from stdin") {
            // Lend the facts to the parser, which adds those of the query.
            let facts = Some(Box::new(std::mem::take(self)));
            let mut summary = SyntaxSummary { facts, ..SyntaxSummary::default() };
            let parsed = parse_query(tokens.to_vec(), &mut summary);
            *self = *summary.facts.unwrap_or_default();
            if parsed.is_err() {
                self.features.insert(CodeFeature::InvalidSyntax);
            }
        }
        self.add_write_targets(cursor);
    }

    /// Reads the start of a write. The rest of a template need not be valid.
    fn add_write_targets(&mut self, mut cursor: TokenCursor<'_>) {
        let Some(verb) = cursor.eat_any(&WRITE_VERBS) else { return };
        if matches!(verb, "delete from" | "truncate") {
            self.features.insert(CodeFeature::Deletion);
        }
        cursor.eat_any(&["table", "concurrently"]);
        let targets = cursor.read_list(",", |cursor| {
            cursor.eat("only");
            cursor.read_qualified()
        });
        self.writes.extend(targets.unwrap_or_default());
    }

    /// If the code uses `EXECUTE`, analyzes all of its strings as possible statements, because any
    /// of them could reach `EXECUTE` through a variable.
    pub(in crate::syntax) fn add_executed_strings(&mut self) {
        let templates = std::mem::take(&mut self.templates);
        if !self.has(CodeFeature::DynamicSql) {
            return;
        }
        let mut executed = Self::default();
        for template in templates {
            for statement in tokenize_start(&template).split(|it| it.token == Token::SemiColon) {
                // The body of a nested `DO` block is not analyzed, so assume that it has DDL.
                if TokenCursor::new(statement).is_at("do") {
                    executed.features.insert(CodeFeature::Definition);
                }
                executed.add_command(statement);
            }
        }
        executed.templates.clear();
        // Many strings are fragments or not SQL at all, so a syntax error in one means nothing.
        executed.features.remove(&CodeFeature::InvalidSyntax);
        self.merge(&executed);
    }

    /// Whether the value of the first expression is a string with a query or a write.
    pub(in crate::syntax) fn builds_data_statement(&self) -> bool {
        let tokens = tokenize_start(self.first_value.as_deref().unwrap_or_default());
        let cursor = TokenCursor::new(&tokens);
        starts_query(&cursor) || WRITE_VERBS.iter().any(|verb| cursor.is_at(verb))
    }
}

impl SqlStatement {
    /// The facts of the function that the statement creates.
    pub fn function_facts(&self) -> Option<&CodeFacts> {
        let TopLevelSyntax::CreateFunction { function, .. } = &self.0 else { return None };
        Some(&function.facts)
    }
}

impl FunctionSyntax {
    /// Completes the facts that the parser has collected for the body and the defaults.
    pub(in crate::syntax) fn with_facts(mut self) -> Self {
        self.facts.merge(&self.program.summary.facts.take().unwrap_or_default());
        self.facts.types.extend(self.parameters.iter().filter_map(|it| it.type_name.clone()));
        for default in self.parameters.iter_mut().filter_map(|it| it.default.as_mut()) {
            self.facts.merge(&default.summary.facts.take().unwrap_or_default());
        }
        self.facts.add_executed_strings();
        let variables = self.program.variables.iter().filter_map(|it| it.declared.as_ref());
        let parameters = self.parameters.iter().map(|parameter| &parameter.declared);
        for declared in variables.chain(parameters).chain(&self.returns) {
            if let TypeSyntax::TypeOf(path, _) = declared {
                self.facts.identifiers.extend(path.iter().cloned());
            }
        }
        self
    }
}

/// The setting that an `ALTER ROLE` changes, and whether it gets a value.
fn read_role_setting(mut cursor: TokenCursor<'_>) -> Option<(String, bool)> {
    cursor.eat_any(&["alter role", "alter user"])?;
    cursor.advance();
    if cursor.eat("in database") {
        cursor.advance();
    }
    let is_set = cursor.eat_any(&["set", "reset"])? == "set";
    let name = cursor.read_list(".", TokenCursor::read_name).ok()?;
    Some((name.join(".").to_ascii_lowercase(), is_set))
}

/// The tokens before the first lexical error, such as a string that a later fragment closes.
fn tokenize_start(source: &str) -> Vec<TokenWithSpan> {
    let mut tokens = Vec::new();
    let _ =
        Tokenizer::new(&PostgreSqlDialect {}, source).tokenize_with_location_into_buf(&mut tokens);
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    tokens
}
