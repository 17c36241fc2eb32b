//! Detects a `LIMIT 1` whose result depends on the order in which rows happen to be read.
//!
//! A slot *varies* if two candidate rows can have different values in it. An equality with a fixed
//! value fixes a slot, and a fixed unique key fixes its whole row. Plans that this cannot judge,
//! such as those with aggregates or set operations, are not reported.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::catalog::TableField;
use crate::plan::patterns::{is_one, skip_wrappers};
use crate::plan::*;
use crate::syntax::keywords::IndexKind;

/// Whether `plan` is a `LIMIT 1` without `ORDER BY`, over rows whose outputs can differ.
pub(in crate::bind) fn picks_arbitrary_row(plan: &PlanNode) -> bool {
    let PlanNode::Limit { input, limit: Some(limit), .. } = plan else { return false };
    let PlanNode::Project(source, outputs, _) = &**input else { return false };
    if !is_one(limit) {
        return false;
    }
    let Some(rows) = CandidateRows::collect(source) else { return false };
    let varying = rows.find_varying_slots();
    outputs.iter().any(|output| output.reads(|slot| varying.contains(&slot)))
}

/// The joined tables of a query, and its equalities.
#[derive(Default)]
struct CandidateRows<'p> {
    scans: Vec<&'p ScanPlan>,
    equalities: Vec<(&'p BoundExpr, &'p BoundExpr)>,
    /// The slots of boolean columns that a condition such as `WHERE is_active` fixes to true.
    flags: Vec<usize>,
}

impl<'p> CandidateRows<'p> {
    /// Returns `None` unless `source` consists only of scans, filters and joins.
    fn collect(source: &'p PlanNode) -> Option<Self> {
        let mut rows = Self::default();
        let mut pending = vec![source];
        while let Some(plan) = pending.pop() {
            match plan {
                PlanNode::Scan(scan) => rows.scans.push(scan),
                PlanNode::Choice(candidates, _) => pending.push(&candidates.first()?.plan),
                PlanNode::Filter(input, conditions) => {
                    rows.add_conditions(conditions);
                    pending.push(input);
                }
                PlanNode::Join(join) => {
                    rows.add_conditions(&join.conditions);
                    rows.equalities.extend(join.keys[0].iter().zip(&join.keys[1]));
                    pending.extend(&join.sides);
                }
                _ => return None,
            }
        }
        Some(rows)
    }

    fn add_conditions(&mut self, conditions: &'p [BoundExpr]) {
        for condition in conditions {
            match (&condition.kind, &condition.operands[..]) {
                (ExprKind::Compare(ValueComparison::EQUAL), [left, right]) => {
                    self.equalities.push((left, right));
                }
                _ => self.flags.extend(condition.as_slot()),
            }
        }
    }

    /// Starts with all columns, and removes those that are fixed until nothing changes.
    fn find_varying_slots(&self) -> BTreeSet<usize> {
        let mut varying: BTreeSet<usize> =
            self.scans.iter().copied().flat_map(list_slots).collect();
        varying.retain(|slot| !self.flags.contains(slot));
        loop {
            let count = varying.len();
            for (column, value) in self.equalities.iter().flat_map(|&(a, b)| [(a, b), (b, a)]) {
                if let Some(slot) = skip_wrappers(column).as_slot()
                    && !value.reads(|slot| varying.contains(&slot))
                {
                    varying.remove(&slot);
                }
            }
            for scan in &self.scans {
                if has_fixed_key(scan, &varying) {
                    varying.retain(|slot| !list_slots(scan).contains(slot));
                }
            }
            if varying.len() == count {
                return varying;
            }
        }
    }
}

fn list_slots(scan: &ScanPlan) -> Range<usize> {
    scan.base..scan.base + scan.table.width()
}

/// Whether no column of some unique index varies. Partial and expression indexes count too: the
/// query probably matches them, and a false warning is worse than a missing one.
fn has_fixed_key(scan: &ScanPlan, varying: &BTreeSet<usize>) -> bool {
    let is_fixed = |field: &TableField| match field {
        TableField::Column(at) => !varying.contains(&(scan.base + at)),
        TableField::Undeclared(_) => true,
    };
    let mut indexes = scan.table.definition.indexes.iter();
    indexes.any(|index| index.kind != IndexKind::Plain && index.fields.iter().all(is_fixed))
}
