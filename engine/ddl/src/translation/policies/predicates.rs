//! Falls back to *predicates* for the parts of a policy that no filter expresses. A predicate is
//! SQL that the interpreter evaluates for each row.
//!
//! `owner = auth.uid() AND length(title) > 3` becomes
//! `{"owner": "$auth.uid", "$sql": "length(title) > 3"}`, so an index on `owner` still helps.

use aerodb_engine::filter::PREDICATE_BYTES_MAX;
use aerodb_sql::RowCondition;
use sqlparser::ast::{BinaryOperator, Expr};

use super::facts::{CallerClass, DatabaseFacts, FilterObstacle, Refusal};
use super::formula::Formula;
use super::translator::FilterTranslator;
use crate::translation::layout::TableLayout;
use crate::translation::sql::{bare, chain};

/// The key of a predicate in a filter.
const PREDICATE: &str = "$sql";
/// PostgREST exposes cookies in this setting. AeroDB does not, because they can be credentials.
const COOKIES_SETTING: &str = "request.cookies";
/// The length of SQL that costs one step of the translation's work budget.
const SOURCE_BYTES_PER_STEP: usize = 64;

/// A policy as it applies to one class of callers.
pub(super) struct PolicyTranslation<'s> {
    pub(super) facts: &'s DatabaseFacts<'s>,
    pub(super) table: &'s TableLayout,
    pub(super) caller: &'s CallerClass,
}

impl PolicyTranslation<'_> {
    /// Calls `build` with a function that translates conditions into pure filters. If that fails
    /// and the interpreter is available, calls it again with one that can use predicates.
    pub(super) fn try_translations<T>(
        &self,
        build: impl Fn(&dyn Fn(&str) -> Result<Formula, Refusal>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        if !self.facts.has_interpreter() {
            return build(&|text| self.translate_to_filter(text));
        }
        build(&|text| self.translate_to_filter(text))
            .or_else(|_| build(&|text| self.translate_with_predicates(text)))
    }

    /// Translates the condition `text`. Predicates are preferred to a filter with a variable that
    /// some callers lack, because such a filter admits nothing for them.
    pub(super) fn translate_condition(&self, text: &str) -> Result<Formula, Refusal> {
        let formula = self.try_translations(|translate| translate(text))?;
        if formula.may_lack() && self.facts.has_interpreter() {
            return Ok(self.translate_with_predicates(text).unwrap_or(formula));
        }
        Ok(formula)
    }

    /// The cache key of the condition `text`.
    fn build_cache_key(&self, text: &str) -> (String, String, String) {
        (self.table.key.0.clone(), self.table.key.1.clone(), text.to_owned())
    }

    fn translate_to_filter(&self, text: &str) -> Result<Formula, Refusal> {
        let formula = self
            .translate_cached(text)
            .map_err(|obstacle| self.explain_obstacle(text, obstacle))?;
        match formula.too_long() {
            Some(reason) => Err(Refusal::of(text, &reason)),
            None => Ok(formula),
        }
    }

    /// Uses filters for the operands that have one, and predicates for the rest. If that fails or
    /// is too long, the whole condition becomes one predicate.
    fn translate_with_predicates(&self, text: &str) -> Result<Formula, Refusal> {
        self.facts
            .spend(1 + text.len() / SOURCE_BYTES_PER_STEP)
            .map_err(|obstacle| obstacle.locate("policy"))?;
        let split =
            self.facts.cache.parse(text).ok().and_then(|it| self.translate_operands(&it).ok());
        match split.filter(|formula| formula.too_long().is_none()) {
            Some(formula) => Ok(formula),
            None => self.build_predicate(text),
        }
    }

    /// Translates `source` into a pure filter, and caches the result.
    fn translate_cached(&self, source: &str) -> Result<Formula, FilterObstacle> {
        let facts = self.facts;
        facts.cache.filters.find_or(
            (self.build_cache_key(source), self.caller.role().to_owned()),
            || {
                FilterTranslator::new(facts, self.caller, facts.policy_use)
                    .translate(self.table, source)
            },
        )
    }

    /// Names the first operand of `AND` or `OR` in `source` that has no filter.
    fn explain_obstacle(&self, source: &str, obstacle: FilterObstacle) -> Refusal {
        // With the interpreter, a predicate replaces the filter, so the user never sees this
        // refusal and the operand need not be found.
        if self.facts.has_interpreter() {
            return obstacle.locate("policy");
        }
        let expression = match self.facts.cache.parse(source) {
            Ok(expression) => expression,
            Err(error) => {
                return Refusal::of(source, &format!("cannot parse the condition: {error}"));
            }
        };
        let expression = bare(&expression);
        if let Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } =
            expression
        {
            for part in chain(expression, op).into_iter().map(Expr::to_string) {
                if let Err(obstacle) = self.translate_cached(&part) {
                    return self.explain_obstacle(&part, obstacle);
                }
            }
        }
        obstacle.locate(&expression.to_string())
    }

    /// Translates each operand of `AND` and `OR` separately. This is safe with nulls, because only
    /// whether an operand is true matters for whether the whole is.
    fn translate_operands(&self, expression: &Expr) -> Result<Formula, Refusal> {
        let expression = bare(expression);
        if let Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } =
            expression
        {
            let parts = chain(expression, op).into_iter().map(|part| self.translate_operands(part));
            let parts = parts.collect::<Result<Vec<_>, _>>()?;
            let is_conjunction = *op == BinaryOperator::And;
            return Ok(if is_conjunction { Formula::all(parts) } else { Formula::any(parts) });
        }
        let source = expression.to_string();
        match self.translate_cached(&source) {
            Ok(formula) if !formula.may_lack() => Ok(formula),
            _ => self.build_predicate(&source),
        }
    }

    /// Returns `{"$sql": source}`, or an error if the interpreter could not evaluate `source`.
    pub(super) fn build_predicate(&self, source: &str) -> Result<Formula, Refusal> {
        self.facts
            .spend(1 + source.len() / SOURCE_BYTES_PER_STEP)
            .map_err(|obstacle| obstacle.locate("policy"))?;
        let problems = &self.facts.cache.problems;
        let problem =
            problems.find_or(self.build_cache_key(source), || self.find_predicate_error(source));
        match problem {
            Some(problem) => Err(Refusal::of(source, &problem)),
            None => Ok(Formula::test(PREDICATE, source.into())),
        }
    }

    /// Why the server could not evaluate the predicate `source`.
    fn find_predicate_error(&self, source: &str) -> Option<String> {
        let table = self.table;
        if source.len() > PREDICATE_BYTES_MAX {
            return Some(format!("the condition exceeds {PREDICATE_BYTES_MAX} bytes"));
        }
        if self.facts.bind_condition(table, source).uses.settings.contains(COOKIES_SETTING) {
            return Some(format!("a policy cannot read the setting {COOKIES_SETTING}"));
        }
        let catalog = self.facts.catalog;
        let table = catalog.table(&table.key.0, &table.key.1).map(|it| &**it);
        RowCondition::bind(catalog, table, source).err().map(|error| error.message.clone())
    }
}
