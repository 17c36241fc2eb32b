//! Lowers `GROUP BY`, and expands `ROLLUP`, `CUBE` and `GROUPING SETS` into one list of sets.
//!
//! The sets of several elements are multiplied: `GROUP BY a, ROLLUP (b, c)` has the sets `(a, b,
//! c)`, `(a, b)` and `(a)`.

use sqlparser::ast::{self, Expr};

use super::expr::TreeLowering;
use crate::base::SqlResult;
use crate::base::limits::{GROUPING_SET_KEYS_MAX, GROUPING_SETS_MAX, too_complex};
use crate::syntax::rewrite::normalize::{DISTINCT_SETS, GROUPING_SETS};
use crate::syntax::tree::{GroupingSyntax, SyntaxExpr};

/// Grouping sets, each as positions in the list of keys.
type KeySets = Vec<Vec<usize>>;

/// The arguments of `expr`, if it is a plain call of `name`.
pub(crate) fn match_call<'e>(expr: &'e Expr, name: &str) -> Option<Vec<&'e Expr>> {
    let Expr::Function(function) = expr else { return None };
    let [ast::ObjectNamePart::Identifier(called)] = &function.name.0[..] else { return None };
    let ast::FunctionArguments::List(list) = &function.args else { return None };
    if !called.value.eq_ignore_ascii_case(name) {
        return None;
    }
    let arguments = list.args.iter().map(|argument| match argument {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    arguments.collect()
}

fn count_keys(sets: &[Vec<usize>]) -> usize {
    sets.iter().map(Vec::len).sum()
}

impl TreeLowering<'_> {
    pub(in crate::syntax) fn lower_grouping(
        &mut self,
        elements: &[Expr],
    ) -> SqlResult<GroupingSyntax> {
        let mut grouping = GroupingSyntax::default();
        for element in elements {
            // `normalize` has turned the keyword of `GROUP BY DISTINCT` into this reserved name.
            if matches!(element, Expr::Identifier(name) if name.value == DISTINCT_SETS) {
                grouping.is_distinct = true;
                continue;
            }
            let sets = self.lower_sets(element, &mut grouping.keys)?;
            grouping.sets = match (&mut grouping.sets[..], &sets[..]) {
                ([], _) => sets,
                // A plain `GROUP BY a, b` has one set, which grows without counting against limits.
                ([only], [added]) => {
                    only.extend(added);
                    continue;
                }
                (earlier, _) => self.multiply_sets(earlier, &sets)?,
            };
        }
        Ok(grouping)
    }

    /// Adds a list of sets to the statement's total, and fails if that exceeds a limit.
    fn charge_sets(&mut self, set_count: usize, key_count: usize) -> SqlResult<()> {
        self.grouping_set_keys += set_count + key_count;
        if set_count > GROUPING_SETS_MAX {
            return Err(too_complex("grouping_sets_max", GROUPING_SETS_MAX));
        }
        if self.grouping_set_keys > GROUPING_SET_KEYS_MAX {
            return Err(too_complex("grouping_set_keys_max", GROUPING_SET_KEYS_MAX));
        }
        Ok(())
    }

    /// The union of each set in `left` with each set in `right`.
    fn multiply_sets(&mut self, left: &[Vec<usize>], right: &[Vec<usize>]) -> SqlResult<KeySets> {
        let key_count = count_keys(left) * right.len() + count_keys(right) * left.len();
        self.charge_sets(left.len() * right.len(), key_count)?;
        let mut product = Vec::new();
        for first in left {
            product.extend(right.iter().map(|second| [&first[..], &second[..]].concat()));
        }
        Ok(product)
    }

    /// Returns the sets of one element of `GROUP BY`, and appends its expressions to `keys`.
    fn lower_sets(&mut self, element: &Expr, keys: &mut Vec<SyntaxExpr>) -> SqlResult<KeySets> {
        let mut sets = vec![Vec::new()];
        if let Some(nested) = match_call(element, GROUPING_SETS) {
            sets.clear();
            for element in nested {
                sets.extend(self.descend(|this| this.lower_sets(element, keys))?);
            }
            // Concatenating the lists copies no keys, so only the sets are charged.
            self.charge_sets(sets.len(), 0)?;
        } else if let Some(units) = match_call(element, "rollup") {
            // `ROLLUP (a, b)` gives every prefix, longest first: `(a, b)`, `(a)` and `()`.
            let mut prefix = Vec::new();
            for unit in units {
                prefix.extend(self.lower_key_list(unit, keys)?);
                self.charge_sets(sets.len(), prefix.len())?;
                sets.insert(0, prefix.clone());
            }
        } else if let Some(units) = match_call(element, "cube") {
            for unit in units {
                // `CUBE` gives every subset, so each unit is either included or left out.
                let choices = [self.lower_key_list(unit, keys)?, Vec::new()];
                sets = self.multiply_sets(&sets, &choices)?;
            }
        } else {
            sets[0] = self.lower_key_list(element, keys)?;
        }
        Ok(sets)
    }

    /// Adds keys, and returns their positions. Parentheses make a list of keys, not a row.
    fn lower_key_list(&mut self, unit: &Expr, keys: &mut Vec<SyntaxExpr>) -> SqlResult<Vec<usize>> {
        let first = keys.len();
        let mut pending = vec![unit];
        while let Some(next) = pending.pop() {
            match next {
                Expr::Tuple(items) => pending.extend(items.iter().rev()),
                Expr::Nested(inner) => pending.push(inner),
                key => keys.push(self.lower_expr(key)?),
            }
        }
        Ok((first..keys.len()).collect())
    }
}
