//! Decides which conditions can be pushed down into a definer view, which reads with its owner's
//! rights.
//!
//! Inside the view, a condition also runs on rows that the view hides. It must therefore be
//! leakproof: it must neither fail on their values nor pass them to an arbitrary function.

use crate::base::limits::{BARRIER_OPERANDS_MAX, with_stack};
use crate::plan::patterns::is_call_of;
use crate::plan::*;

impl BarrierPlan {
    /// Rewrites `condition` into a leakproof form, or returns `None` if there is none. Its parts
    /// that do not depend on the row are moved to `operands`, and evaluated before any row is read.
    pub(crate) fn make_leakproof(
        &self,
        condition: &BoundExpr,
        operands: &mut Vec<BoundExpr>,
    ) -> Option<BoundExpr> {
        let operands_before = operands.len();
        let leakproof = self.rewrite(condition, operands);
        if leakproof.is_none() {
            operands.truncate(operands_before);
        }
        leakproof
    }

    fn rewrite(&self, expr: &BoundExpr, operands: &mut Vec<BoundExpr>) -> Option<BoundExpr> {
        if matches!(expr.kind, ExprKind::Constant(_) | ExprKind::Slot(_) | ExprKind::Variable(_)) {
            return Some(expr.clone());
        }
        // This part reads none of the view's slots (the positions that hold its row values).
        // Replace it with one of the slots that are reserved for `operands` after the view's.
        if !expr.reads(|slot| self.slots.contains(&slot)) {
            if expr.is_volatile() || operands.len() == BARRIER_OPERANDS_MAX {
                return None;
            }
            let slot = self.slots.end + operands.len();
            operands.push(expr.clone());
            return Some(BoundExpr::slot(slot, expr.result.clone()));
        }
        let is_leakproof = matches!(
            expr.kind,
            ExprKind::Compare(_)
                | ExprKind::Quantified { test: ElementTest::Compare(_) | ElementTest::Search, .. }
                | ExprKind::And
                | ExprKind::Or
                | ExprKind::Not
                | ExprKind::Member(_)
        );
        if !is_leakproof && !["is null", "is not null", "@@"].iter().any(|it| is_call_of(expr, it))
        {
            return None;
        }
        let rewritten = with_stack(|| {
            expr.operands.iter().map(|it| self.rewrite(it, operands)).collect::<Option<_>>()
        })?;
        Some(BoundExpr::new(expr.kind.clone(), rewritten, expr.result.clone()))
    }
}
