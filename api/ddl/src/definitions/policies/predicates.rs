//! The parts of a policy that no filter expresses become `$sql` predicates. The other parts stay
//! filters, so that indexes serve them.

use std::collections::BTreeSet;

use aerodb_engine::filter::PREDICATE_BYTES_MAX;
use aerodb_sql::RowCondition;
use sqlparser::ast::{BinaryOperator, Expr};

use super::decide::chain;
use super::formula::Formula;
use super::lookup::is_for;
use super::scope::{CallerClass, DatabaseFacts, Refusal, RuleScope};
use crate::definitions::routines::called_bodies;
use crate::definitions::sql::{bare, parse_expression};
use crate::definitions::tokens::{SqlToken, TokenCursor, WrittenName, tokenize};
use crate::{PolicyStatement, TableSchema};

/// The key of a predicate in a filter.
const PREDICATE: &str = "$sql";
/// Settings that describe the HTTP request, which predicates cannot read.
const REQUEST_SETTINGS: [&str; 4] =
    ["request.headers", "request.cookies", "request.method", "request.path"];

/// A policy as it applies to one class of callers.
pub(super) struct PolicyTranslation<'s> {
    pub(super) facts: &'s DatabaseFacts<'s>,
    pub(super) table: &'s TableSchema,
    pub(super) policy: &'s PolicyStatement,
    pub(super) caller: &'s CallerClass,
}

impl PolicyTranslation<'_> {
    /// Whether the server runs SQL for this database.
    pub(super) fn has_interpreter(&self) -> bool {
        self.facts.schema.interpreter.is_some() || self.facts.schema.policy_problems.is_some()
    }

    /// The condition `text` as a filter if that is possible, and otherwise with predicates.
    pub(super) fn translate_condition(&self, text: &str) -> Result<Formula, Refusal> {
        match self.translate_to_filter(text) {
            Err(_) if self.has_interpreter() => self.translate_with_predicates(text),
            formula => formula,
        }
    }

    pub(super) fn translate_to_filter(&self, text: &str) -> Result<Formula, Refusal> {
        let expression = parse_expression(text)
            .map_err(|error| Refusal::of(text, &format!("cannot read the file: {error}")))?;
        if self.has_interpreter() && self.is_recursive(text) {
            return Err(Refusal::of(
                text,
                "the policies of the tables that it reads are recursive",
            ));
        }
        let formula = self.decide(&expression)?;
        match formula.too_long() {
            Some(reason) => Err(Refusal::of(text, &reason)),
            None => Ok(formula),
        }
    }

    /// The condition `text` as a formula that has no variable which a caller can lack.
    pub(super) fn translate_with_predicates(&self, text: &str) -> Result<Formula, Refusal> {
        self.facts.spend(1 + text.len() / 64)?;
        // A filter could hide the recursion, which the server reports as PostgreSQL does.
        let expression = parse_expression(text).ok().filter(|_| !self.is_recursive(text));
        let split = expression.and_then(|expression| self.split(&expression).ok());
        match split.filter(|formula| formula.too_long().is_none()) {
            Some(formula) => Ok(formula),
            None => self.build_predicate(text),
        }
    }

    fn decide(&self, expression: &Expr) -> Result<Formula, Refusal> {
        RuleScope::of_policy(self.facts, self.caller, self.table).decide(expression, true, 0)
    }

    /// `AND` and `OR` are true by whether their operands are, so each can be translated alone.
    fn split(&self, expression: &Expr) -> Result<Formula, Refusal> {
        let expression = bare(expression);
        if let Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } =
            expression
        {
            let parts = chain(expression, op).into_iter().map(|part| self.split(part));
            let parts = parts.collect::<Result<Vec<_>, _>>()?;
            let is_conjunction = *op == BinaryOperator::And;
            return Ok(if is_conjunction { Formula::all(parts) } else { Formula::any(parts) });
        }
        match self.decide(expression) {
            Ok(formula) if !formula.may_lack() => Ok(formula),
            _ => self.build_predicate(&expression.to_string()),
        }
    }

    fn build_predicate(&self, source: &str) -> Result<Formula, Refusal> {
        self.facts.spend(1 + source.len() / 64)?;
        match self.find_problem(source) {
            Some(problem) => Err(Refusal::of(source, &problem)),
            None => Ok(Formula::test(PREDICATE, source.into())),
        }
    }

    /// Why the server could not evaluate the predicate `source`.
    fn find_problem(&self, source: &str) -> Option<String> {
        let (schema, table) = (self.facts.schema, self.table);
        if source.len() > PREDICATE_BYTES_MAX {
            return Some(format!("the condition exceeds {PREDICATE_BYTES_MAX} bytes"));
        }
        let mut code = tokenize(source);
        code.extend(called_bodies(schema, &code).into_iter().flatten());
        if let Some(name) = TokenCursor(&code).literals().find(|it| REQUEST_SETTINGS.contains(it)) {
            return Some(format!("a policy cannot read the setting {name}"));
        }
        let checked = match (&schema.interpreter, &schema.policy_problems) {
            (Some(catalog), _) => {
                let table = catalog.table(&table.schema, &table.name).map(|it| &**it);
                RowCondition::bind(catalog, table, source).map(drop)
            }
            (None, Some(problems)) => {
                let key = (table.schema.clone(), table.name.clone(), self.policy.name.clone());
                if let Some(problem) = problems.get(&key) {
                    return Some(problem.clone());
                }
                RowCondition::check_syntax(source)
            }
            (None, None) => return Some("SQL is not installed".to_owned()),
        };
        checked.err().map(|error| error.message.clone())
    }

    /// Whether the subqueries of `text` lead to a table whose read policies lead back to it.
    fn is_recursive(&self, text: &str) -> bool {
        self.reaches_cycle(&tokenize(text), &mut Vec::new(), &mut BTreeSet::new())
    }

    fn reaches_cycle(
        &self,
        code: &[SqlToken],
        active: &mut Vec<(String, String)>,
        seen: &mut BTreeSet<(String, String)>,
    ) -> bool {
        TokenCursor(code).read_tables().map(WrittenName::resolve).any(|key| {
            if !seen.insert(key.clone()) {
                return active.contains(&key);
            }
            let tables = self.facts.schema.tables.iter();
            let read =
                tables.filter(|it| it.row_security && it.schema == key.0 && it.name == key.1);
            let policies = read.flat_map(|table| &table.policies).filter(|policy| {
                matches!(&*policy.operation, "select" | "all") && is_for(policy, self.caller.role())
            });
            let code: Vec<_> =
                policies.flat_map(|it| &it.using).flat_map(|it| tokenize(it)).collect();
            active.push(key);
            let is_cycle = self.facts.spend(1 + code.len() / 16).is_ok()
                && self.reaches_cycle(&code, active, seen);
            active.pop();
            is_cycle
        })
    }
}
