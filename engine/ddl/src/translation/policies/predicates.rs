//! Falls back to *predicates* for the parts of a policy that no filter expresses. A predicate is
//! SQL that the interpreter evaluates for each row.
//!
//! `owner = auth.uid() AND length(title) > 3` becomes
//! `{"owner": "$auth.uid", "$sql": "length(title) > 3"}`, so an index on `owner` still helps.
//!
//! A condition takes the first of these forms that works. The last two need the interpreter.
//!
//! 1. A pure filter: `translate_to_filter`.
//! 2. A filter or a predicate for each operand of `AND` and `OR`: `split_operands`.
//! 3. One predicate for the whole condition: `build_predicate`.
//!
//! A [`FilterObstacle`] is the reason why an expression has no filter. Its method `locate` adds the
//! clause to quote, which gives a [`Refusal`], the error that the user sees.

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
/// The length of SQL that costs one unit of the translation's work budget.
const SOURCE_BYTES_PER_UNIT: usize = 64;
/// What a refusal quotes if it is not about a particular clause.
const WHOLE_POLICY: &str = "policy";

/// Translates the SQL of one condition, such as a policy's `USING` clause.
type TranslateClause<'t> = &'t dyn Fn(&str) -> Result<Formula, Refusal>;

/// A policy as it applies to one class of callers.
pub(super) struct PolicyTranslation<'s> {
    pub(super) facts: &'s DatabaseFacts<'s>,
    pub(super) table: &'s TableLayout,
    pub(super) caller: &'s CallerClass,
}

impl PolicyTranslation<'_> {
    /// Builds the rules of a policy from pure filters or, if that fails, with predicates.
    ///
    /// `build_rules` receives the translator for its clauses. It is retried as a whole, because it
    /// can fail even if every clause has a filter: the filters may need too many rules.
    pub(super) fn try_translations<T>(
        &self,
        build_rules: impl Fn(TranslateClause<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let from_filters = build_rules(&|text| {
            let filter = self.translate_to_filter(text)?;
            // A mistyped operand must not keep the claims of the others from being converted.
            if filter.may_lack()
                && self.facts.has_interpreter()
                && self.load_predicate_error(text).is_some()
            {
                return Ok(self.translate_with_predicates(text).unwrap_or(filter));
            }
            Ok(filter)
        });
        if from_filters.is_ok() || !self.facts.has_interpreter() {
            return from_filters;
        }
        build_rules(&|text| self.translate_with_predicates(text))
    }

    /// Translates the single condition `text`.
    pub(super) fn translate_condition(&self, text: &str) -> Result<Formula, Refusal> {
        let filter = self.translate_to_filter(text);
        if !self.facts.has_interpreter() {
            return filter;
        }
        let Ok(filter) = filter else { return self.translate_with_predicates(text) };
        // A filter admits nothing for callers who lack one of its variables, such as a metadata
        // field, so predicates are preferred to such a filter.
        let uses_optional_variable = filter.may_lack();
        if uses_optional_variable {
            return Ok(self.translate_with_predicates(text).unwrap_or(filter));
        }
        Ok(filter)
    }

    /// Charges the translation's work budget for processing `source`.
    fn charge_for(&self, source: &str) -> Result<(), Refusal> {
        let units = 1 + source.len() / SOURCE_BYTES_PER_UNIT;
        self.facts.spend(units).map_err(|obstacle| obstacle.locate(WHOLE_POLICY))
    }

    /// The cache key of the condition `text`.
    fn build_cache_key(&self, text: &str) -> (String, String, String) {
        (self.table.key.schema.clone(), self.table.key.name.clone(), text.to_owned())
    }

    /// Translates `text` into a pure filter that is within the size limit of a policy.
    fn translate_to_filter(&self, text: &str) -> Result<Formula, Refusal> {
        let formula =
            self.load_filter(text).map_err(|obstacle| self.explain_obstacle(text, obstacle))?;
        match formula.too_long() {
            Some(size_error) => Err(Refusal::of(text, &size_error)),
            None => Ok(formula),
        }
    }

    /// Uses filters for the operands that have one, and predicates for the rest. If that fails or
    /// is too long, the whole condition becomes one predicate.
    fn translate_with_predicates(&self, text: &str) -> Result<Formula, Refusal> {
        self.charge_for(text)?;
        if let Ok(expression) = self.facts.cache.parse(text)
            && let Ok(formula) = self.split_operands(&expression)
            && formula.too_long().is_none()
        {
            return Ok(formula);
        }
        self.build_predicate(text)
    }

    /// Translates `source` into a pure filter, and caches the result.
    fn load_filter(&self, source: &str) -> Result<Formula, FilterObstacle> {
        let facts = self.facts;
        facts.cache.filters.find_or(
            (self.build_cache_key(source), self.caller.role().to_owned()),
            || {
                let mut translator = FilterTranslator::new(facts, self.caller, facts.policy_use);
                let filter = translator.translate(self.table, source);
                if filter.is_ok()
                    || !facts.has_interpreter()
                    || self.load_predicate_error(source).is_none()
                {
                    return filter;
                }
                // Released versions accepted mistyped comparisons, such as that of a `uuid` column
                // with a text claim. Only a filter can evaluate them.
                translator.has_predicate_form = false;
                translator.translate(self.table, source)
            },
        )
    }

    /// Names the first operand of `AND` or `OR` in `source` that has no filter.
    fn explain_obstacle(&self, source: &str, obstacle: FilterObstacle) -> Refusal {
        // With the interpreter, a predicate replaces the filter, so the user never sees this
        // refusal and the operand need not be found.
        if self.facts.has_interpreter() {
            return obstacle.locate(WHOLE_POLICY);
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
                if let Err(obstacle) = self.load_filter(&part) {
                    return self.explain_obstacle(&part, obstacle);
                }
            }
        }
        obstacle.locate(&expression.to_string())
    }

    /// Translates each operand of `AND` and `OR` separately. This is safe with nulls, because only
    /// whether an operand is true matters for whether the whole is.
    fn split_operands(&self, expression: &Expr) -> Result<Formula, Refusal> {
        let expression = bare(expression);
        if let Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } =
            expression
        {
            let parts = chain(expression, op).into_iter().map(|part| self.split_operands(part));
            let parts = parts.collect::<Result<Vec<_>, _>>()?;
            let is_conjunction = *op == BinaryOperator::And;
            return Ok(if is_conjunction { Formula::all(parts) } else { Formula::any(parts) });
        }
        let source = expression.to_string();
        match self.load_filter(&source) {
            Ok(formula) if !formula.may_lack() => Ok(formula),
            // A mistyped operand has no predicate.
            Ok(formula) if self.load_predicate_error(&source).is_some() => Ok(formula),
            // The operand has no filter, or its filter uses an optional variable.
            _ => self.build_predicate(&source),
        }
    }

    /// Returns `{"$sql": source}`, or an error if the interpreter could not evaluate `source`.
    pub(super) fn build_predicate(&self, source: &str) -> Result<Formula, Refusal> {
        self.charge_for(source)?;
        match self.load_predicate_error(source) {
            Some(error) => Err(Refusal::of(source, &error)),
            None => Ok(Formula::test(PREDICATE, source.into())),
        }
    }

    fn load_predicate_error(&self, source: &str) -> Option<String> {
        let cached_errors = &self.facts.cache.problems;
        cached_errors.find_or(self.build_cache_key(source), || self.find_predicate_error(source))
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
        let table = catalog.table(&table.key.schema, &table.key.name).map(|it| &**it);
        RowCondition::bind(catalog, table, source).err().map(|error| error.message.clone())
    }
}
