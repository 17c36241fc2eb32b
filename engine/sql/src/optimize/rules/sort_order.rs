//! Asks a scan to return its rows in the order of the sort above it.

use super::index_conditions::strip_utf8_encoding;
use super::index_search::request_nearest;
use crate::base::limits::with_stack;
use crate::catalog::TableField;
use crate::optimize::substitute;
use crate::plan::host::ScanOrder;
use crate::plan::*;
use crate::syntax::tree::{JoinKind, SortDirection};
use crate::value::{JsonOrder, SqlType, TextOrder};

type SortKeys = [(BoundExpr, SortDirection)];

impl SortDirection {
    /// Adapts the direction to the type and the collation of `key`.
    pub(crate) fn for_key(self, key: &BoundExpr) -> Self {
        let text_order = if TextOrder::varies_by_field(&key.result) {
            TextOrder::Fields
        } else {
            self.text_order.max(key.text_order()).to_implicit()
        };
        Self { json_order: JsonOrder::of(&key.result), text_order, ..self }
    }
}

impl ScanPlan {
    /// Translates the leading `keys` into a scan order, up to the first key that is not a column of
    /// the table or that repeats a column.
    fn find_order(&self, keys: &SortKeys) -> ScanOrder {
        let mut order = ScanOrder { encoded_columns: Vec::new(), keys: Vec::new() };
        for (key, direction) in keys {
            // A key of the form `convert_to(column, 'UTF8')` sorts the column by bytes.
            let encoded = strip_utf8_encoding(key);
            let Some(TableField::Column(at)) = self.find_field(encoded.unwrap_or(key)) else {
                break;
            };
            // No index has the order of `"char"` or of an ICU collation.
            if matches!(direction.text_order, TextOrder::Char | TextOrder::Icu(_))
                || order.keys.iter().any(|key| key.0 == at)
            {
                break;
            }
            if encoded.is_some() || direction.text_order == TextOrder::Bytes {
                order.encoded_columns.push(at);
            }
            order.keys.push((at, *direction));
        }
        order
    }

    pub(super) fn is_indexed(&self, key: &BoundExpr) -> bool {
        let indexes = &self.table.definition.indexes;
        self.find_field(strip_utf8_encoding(key).unwrap_or(key))
            .is_some_and(|field| indexes.iter().any(|index| index.fields.contains(&field)))
    }
}

/// Asks the scan below `plan` to sort by the leading `keys`, if nothing in between reorders rows.
/// Returns the slot of that scan's first column, which identifies the scan.
fn request_order(plan: &mut PlanNode, keys: &SortKeys) -> Option<usize> {
    let (first, _) = keys.first()?;
    with_stack(|| match plan {
        // Among alternative join orders, ask the first that can provide the sort order. Skip those
        // whose first table has the sort column but no index on it.
        PlanNode::Choice(candidates, _) => {
            candidates.iter_mut().filter(|it| it.can_provide_order).find_map(|candidate| {
                let start = candidate.plan.find_first_scan();
                if start.is_some_and(|it| it.find_field(first).is_some() && !it.is_indexed(first)) {
                    return None;
                }
                let scan = request_order(&mut candidate.plan, keys)?;
                candidate.is_ordered = true;
                Some(scan)
            })
        }
        PlanNode::Filter(input, _) => request_order(input, keys),
        PlanNode::Project(input, outputs, base) => {
            // Express each key in terms of the projection's input. Of the computed outputs, only
            // `convert_to(column, 'UTF8')` can be passed down.
            let rewrite = |key: &BoundExpr| {
                let output = key.as_slot().and_then(|slot| outputs.get(slot.checked_sub(*base)?));
                let encoded = output.filter(|output| strip_utf8_encoding(output).is_some());
                encoded.cloned().or_else(|| substitute(key, outputs, *base))
            };
            let keys = keys.iter().map_while(|(key, direction)| Some((rewrite(key)?, *direction)));
            request_order(input, &keys.collect::<Vec<_>>())
        }
        PlanNode::Join(join) if join.kind != JoinKind::Full => {
            if let Some(scan) = request_order(&mut join.sides[0], keys) {
                return Some(scan);
            }
            // If the left side has at most one row, the right side determines the order.
            let left = join.sides[0].as_scan()?;
            if left.rate_access(&left.conditions) != AccessClass::Unique {
                return None;
            }
            join.ordered_scan = request_order(join.lookup.as_mut()?, keys);
            join.ordered_scan
        }
        PlanNode::Barrier(barrier) => request_order(&mut barrier.input, keys),
        PlanNode::Scan(scan) if scan.search.is_none() => {
            scan.order = Some(scan.find_order(keys)).filter(|order| !order.keys.is_empty());
            scan.order.is_some().then_some(scan.base)
        }
        _ => None,
    })
}

impl SortPlan {
    /// Pushes the sort order down to a scan in the already optimized input. `is_limited` means that
    /// a `LIMIT` follows the sort.
    pub(crate) fn request_order(&mut self, is_limited: bool) {
        let read = |at: usize| BoundExpr::slot(self.slots.start + at, SqlType::Unknown);
        let keys: Vec<_> =
            self.keys.iter().map(|(at, direction)| (read(*at), *direction)).collect();
        self.ordered_scan = request_order(&mut self.input, &keys);
        // `ORDER BY distance LIMIT n` can use a vector index.
        if is_limited
            && let Some((key, direction)) = keys.first()
            && !direction.is_descending
            && !direction.nulls_first
        {
            self.is_by_distance = request_nearest(&mut self.input, key);
        }
    }
}

pub(super) fn request_index_order(plan: &mut PlanNode) {
    match plan {
        // Assume that there is no limit. A `Limit` node above repeats the request.
        PlanNode::Sort(sort) => sort.request_order(false),
        PlanNode::Limit { input, limit: Some(_), ties, .. } => {
            if let PlanNode::Sort(sort) = &mut **input {
                sort.request_order(ties.is_empty());
            }
        }
        _ => {}
    }
}
