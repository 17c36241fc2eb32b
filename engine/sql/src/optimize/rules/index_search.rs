//! Finds the conditions and orders that a text or vector index can serve.

use aerodb_search::text::TextLanguage;

use crate::base::limits::with_stack;
use crate::catalog::TableField;
use crate::optimize::{reads_any, substitute};
use crate::plan::patterns::is_call_of;
use crate::plan::*;
use crate::syntax::tree::JoinKind;
use crate::value::{SqlType, SqlValue};

/// The distance operators, with the names that vector indexes use.
const DISTANCES: [(&str, &str); 3] = [("<=>", "cosine"), ("<->", "euclidean"), ("<#>", "product")];

fn find_language(configuration: &BoundExpr) -> Option<TextLanguage> {
    match &configuration.kind {
        ExprKind::Constant(SqlValue::Text(name)) => TextLanguage::from_name(name),
        ExprKind::Cast(..) => find_language(configuration.operands.first()?),
        _ => None,
    }
}

impl ScanPlan {
    /// Recognizes `column @@ query`, where the `tsquery` can be computed before the scan.
    pub(crate) fn find_text_search(&self, condition: &BoundExpr) -> Option<SearchPlan> {
        let [a, b] = &condition.operands[..] else { return None };
        // `@@` takes its operands in either order.
        let (text, query) = if a.result == SqlType::TEXT_QUERY { (b, a) } else { (a, b) };
        if !is_call_of(condition, "@@")
            || query.result != SqlType::TEXT_QUERY
            || !self.is_row_independent(query)
        {
            return None;
        }
        let by_default = TextConversion::Analyzed(Some(TextLanguage::English));
        let (text, conversion) = match &text.operands[..] {
            [configuration, field] if is_call_of(text, "to_tsvector") => {
                (field, TextConversion::Analyzed(find_language(configuration)))
            }
            [field] if is_call_of(text, "to_tsvector") => (field, by_default),
            _ if text.result == SqlType::TEXT_VECTOR => (text, TextConversion::Stored),
            _ => (text, by_default),
        };
        // Skip JSON, because a text index does not contain the strings inside a JSON object.
        if matches!(text.result, SqlType::Json | SqlType::Jsonb) {
            return None;
        }
        let field = self.find_field(text)?;
        Some(SearchPlan { field, distance: None, operand: query.clone(), conversion })
    }

    fn find_vector_field(&self, expr: &BoundExpr) -> Option<TableField> {
        let is_converted = matches!(expr.kind, ExprKind::Cast(SqlType::Dynamic, _));
        self.find_field(if is_converted { &expr.operands[0] } else { expr })
    }

    fn find_vector_search(&self, key: &BoundExpr) -> Option<SearchPlan> {
        let [a, b] = &key.operands[..] else { return None };
        let (_, distance) = DISTANCES.into_iter().find(|(symbol, _)| is_call_of(key, symbol))?;
        [(a, b), (b, a)].into_iter().find_map(|(column, vector)| {
            let field =
                self.find_vector_field(column).filter(|_| self.is_row_independent(vector))?;
            let (operand, conversion) = (vector.clone(), TextConversion::Stored);
            Some(SearchPlan { field, distance: Some(distance), operand, conversion })
        })
    }
}

/// Asks the scan below `plan` for the rows with the smallest `key`, if that is a vector distance.
/// Returns whether a scan accepted. The request never enters a definer view, because rows that the
/// view hides would displace visible rows from the nearest neighbors.
pub(crate) fn request_nearest(plan: &mut PlanNode, key: &BoundExpr) -> bool {
    if let PlanNode::Choice(candidates, _) = plan {
        let found = candidates
            .iter_mut()
            .position(|it| it.can_provide_order && request_nearest(&mut it.plan, key));
        let Some(at) = found else { return false };
        *plan = candidates.swap_remove(at).plan;
        return true;
    }
    with_stack(|| match plan {
        PlanNode::Filter(input, _) => request_nearest(input, key),
        PlanNode::Project(input, outputs, base) => {
            let computed = key.as_slot().and_then(|slot| outputs.get(slot.checked_sub(*base)?));
            let key = computed.cloned().or_else(|| substitute(key, outputs, *base));
            key.is_some_and(|key| request_nearest(input, &key))
        }
        PlanNode::Join(join) => {
            join.kind != JoinKind::Full
                && !reads_any(key, &join.slots[1])
                && request_nearest(&mut join.sides[0], key)
        }
        PlanNode::Scan(scan) if scan.search.is_none() => {
            scan.search = scan.find_vector_search(key);
            scan.search.is_some()
        }
        _ => false,
    })
}

pub(super) fn request_text_search(plan: &mut PlanNode, conditions: &[BoundExpr]) {
    if let PlanNode::Scan(scan) = plan {
        scan.search = conditions.iter().find_map(|it| scan.find_text_search(it));
    }
}
