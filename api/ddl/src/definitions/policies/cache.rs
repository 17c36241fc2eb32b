//! Results that the translation needs many times: for each role, for the check of updated rows, and
//! for each lookup into a table.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use sqlparser::ast::Expr;

use super::formula::Formula;
use super::scope::Refusal;
use crate::definitions::columns::CollectionColumn;
use crate::definitions::sql::parse_expression;

/// The results of one function, by its arguments.
pub(super) struct ResultCache<K, V>(RefCell<BTreeMap<K, V>>);

impl<K, V> Default for ResultCache<K, V> {
    fn default() -> Self {
        Self(RefCell::new(BTreeMap::new()))
    }
}

impl<K: Ord, V: Clone> ResultCache<K, V> {
    /// `compute` can use this cache too.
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

/// What has been translated for one database.
#[derive(Default)]
pub(in crate::definitions) struct TranslationCache {
    expressions: ResultCache<String, Result<Rc<Expr>, String>>,
    /// By a table's schema and name.
    pub(super) columns: ResultCache<(String, String), Rc<[CollectionColumn]>>,
    /// Also by the caller's role, and whether the filter must be exact.
    pub(super) filters: ResultCache<(ConditionKey, String, bool), Result<Formula, Refusal>>,
    /// The parts of conditions that have predicates, also by the caller's role.
    pub(super) parts: ResultCache<(ConditionKey, String), Result<Formula, Refusal>>,
    pub(super) calls: std::cell::OnceCell<super::volatile::CallGraph>,
    /// Why a predicate does not compile.
    pub(super) problems: ResultCache<ConditionKey, Option<String>>,
}

impl TranslationCache {
    pub(super) fn parse(&self, text: &str) -> Result<Rc<Expr>, String> {
        self.expressions.find_or(text.to_owned(), || parse_expression(text).map(Rc::new))
    }
}
