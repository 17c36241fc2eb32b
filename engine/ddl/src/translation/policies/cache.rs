//! Memoizes the steps of policy translation. The same condition is needed many times: for each
//! role, for the check of updated rows, and for each subquery that reads its table.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use aerodb_sql::FullName;
use aerodb_sql::plan::logical::LogicalSource;
use sqlparser::ast::Expr;

use super::facts::FilterObstacle;
use super::formula::Formula;
use crate::translation::layout::TableLayout;
use crate::translation::sql::parse_expression;

/// The results of one function, by its arguments.
pub(super) struct ResultCache<K, V>(RefCell<BTreeMap<K, V>>);

impl<K, V> Default for ResultCache<K, V> {
    fn default() -> Self {
        Self(RefCell::new(BTreeMap::new()))
    }
}

impl<K: Ord, V: Clone> ResultCache<K, V> {
    /// Returns the cached result, or computes and stores it. The map is not borrowed while
    /// `compute` runs, so `compute` can use the cache recursively.
    pub(super) fn find_or(&self, key: K, compute: impl FnOnce() -> V) -> V {
        if let Some(known) = self.0.borrow().get(&key) {
            return known.clone();
        }
        let value = compute();
        self.0.borrow_mut().insert(key, value.clone());
        value
    }
}

/// A table's schema and name, and a condition on its rows.
type ConditionKey = (String, String, String);

/// The memory address of a function, and the search path of its caller. The address cannot be
/// reused, because the cached expression that calls the function keeps it alive.
type CallKey = (usize, Option<Vec<String>>);

/// What has been translated for one database.
#[derive(Default)]
pub(crate) struct TranslationCache {
    /// Syntax trees or parse errors, by SQL source.
    expressions: ResultCache<String, Result<Rc<Expr>, String>>,
    /// By a table's schema and name.
    pub(super) layouts: ResultCache<FullName, Option<Arc<TableLayout>>>,
    pub(super) conditions: ResultCache<ConditionKey, Rc<LogicalSource>>,
    pub(super) bodies: ResultCache<CallKey, Option<Rc<LogicalSource>>>,
    /// Translated conditions, by condition and caller's role.
    pub(super) filters: ResultCache<(ConditionKey, String), Result<Formula, FilterObstacle>>,
    /// Why the interpreter cannot evaluate a condition, or `None` if it can.
    pub(super) problems: ResultCache<ConditionKey, Option<String>>,
}

impl TranslationCache {
    pub(super) fn parse(&self, text: &str) -> Result<Rc<Expr>, String> {
        self.expressions.find_or(text.to_owned(), || parse_expression(text).map(Rc::new))
    }
}
