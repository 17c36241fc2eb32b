//! Lowers `OVER` and `WITHIN GROUP` clauses.

use sqlparser::ast::{self, Expr};

use super::expr::TreeLowering;
use crate::base::SqlResult;
use crate::base::sqlstate::{SYNTAX_ERROR, UNDEFINED_OBJECT, WINDOWING_ERROR, WRONG_OBJECT_TYPE};
use crate::syntax::rewrite::calls::{CURRENT_ROW, EXCLUSIONS, UNBOUNDED_OFFSET};
use crate::syntax::tree::{CallSyntax, WindowSyntax};
use crate::syntax::window_frame::{FrameBound, FrameUnit, WindowFrame};

/// Whether `expr` is the reserved `name` that `rewrite::calls` has substituted for a clause.
fn is_marker(expr: &Expr, name: &str) -> bool {
    matches!(expr, Expr::Identifier(ident) if ident.value == name)
}

impl TreeLowering<'_> {
    /// Adds `WITHIN GROUP (ORDER BY keys)` to an ordered-set aggregate such as `percentile_cont`,
    /// or to a hypothetical-set aggregate such as `rank`.
    pub(in crate::syntax) fn lower_within_group(
        &mut self,
        call: &mut CallSyntax,
        keys: &[ast::OrderByExpr],
    ) -> SqlResult<()> {
        if keys.is_empty() {
            return Ok(());
        }
        if call.is_distinct || !call.order.is_empty() {
            bail!(SYNTAX_ERROR, "cannot use DISTINCT or a second ORDER BY with WITHIN GROUP");
        }
        call.has_within_group = true;
        match keys {
            // The sorted value becomes the first argument of an ordinary aggregate.
            [key] if call.is_ordered_set() => call.arguments.insert(0, self.lower_expr(&key.expr)?),
            _ if call.is_hypothetical_set() => {}
            _ => bail!(WRONG_OBJECT_TYPE, "{} cannot have this WITHIN GROUP clause", call.name),
        }
        call.order = self.lower_all(keys, Self::lower_order)?;
        Ok(())
    }

    pub(in crate::syntax) fn lower_named_window(
        &mut self,
        name: &ast::Ident,
    ) -> SqlResult<WindowSyntax> {
        let name = self.lower_ident(name)?;
        let Some(window) = self.windows.get(&name).cloned() else {
            bail!(UNDEFINED_OBJECT, "window \"{name}\" does not exist");
        };
        self.descend(|this| this.lower_window(&window))
    }

    /// Lowers a window such as `(w ORDER BY a ROWS 2 PRECEDING)`, which extends a copy of the named
    /// window `w`.
    pub(in crate::syntax) fn lower_window(
        &mut self,
        written: &ast::WindowSpec,
    ) -> SqlResult<WindowSyntax> {
        let ast::WindowSpec { window_name, partition_by, order_by, window_frame } = written;
        let mut window = WindowSyntax::default();
        if let Some(name) = window_name {
            window = self.lower_named_window(name)?;
            // PostgreSQL forbids copying a frame, adding `PARTITION BY` and replacing `ORDER BY`.
            // The binder reports the error.
            window.overrides_base |= window.frame.is_some()
                || !partition_by.is_empty()
                || (!order_by.is_empty() && !window.order.is_empty());
        }
        window.partition.extend(self.lower_all(partition_by, Self::lower_expr)?);
        window.order.extend(self.lower_all(order_by, Self::lower_order)?);
        if let Some(ast::WindowFrame { units, start_bound, end_bound }) = window_frame {
            let unit = match units {
                ast::WindowFrameUnits::Rows => FrameUnit::Rows,
                ast::WindowFrameUnits::Range => FrameUnit::Range,
                ast::WindowFrameUnits::Groups => FrameUnit::Groups,
            };
            let mut frame = WindowFrame { unit, ..WindowFrame::DEFAULT };
            let mut offsets = Vec::new();
            frame.start = read_bound(start_bound, &mut frame, &mut offsets);
            if let Some(end_bound) = end_bound {
                frame.end = read_bound(end_bound, &mut frame, &mut offsets);
            }
            if frame.start == FrameBound::UnboundedFollowing
                || frame.end == FrameBound::UnboundedPreceding
            {
                bail!(WINDOWING_ERROR, "the frame cannot start after its end");
            }
            window.frame = Some(frame);
            window.offsets = self.lower_all(offsets, Self::lower_expr)?;
        }
        Ok(window)
    }
}

/// Classifies `bound`, and adds its offset to `offsets`. If `rewrite::calls` has put an `EXCLUDE`
/// clause into it, sets that in `frame`.
pub(crate) fn read_bound<'e>(
    bound: &'e ast::WindowFrameBound,
    frame: &mut WindowFrame,
    offsets: &mut Vec<&'e Expr>,
) -> FrameBound {
    use FrameBound::*;
    let (offset, with_offset, unbounded) = match bound {
        ast::WindowFrameBound::CurrentRow => return CurrentRow,
        ast::WindowFrameBound::Preceding(offset) => (offset, Preceding, UnboundedPreceding),
        ast::WindowFrameBound::Following(offset) => (offset, Following, UnboundedFollowing),
    };
    let Some(mut offset) = offset.as_deref() else { return unbounded };
    // `sqlparser` lacks `EXCLUDE`, so the clause arrives inside the offset, as in
    // `2 OR "exclude ties" PRECEDING`. `CURRENT ROW` and `UNBOUNDED` have no offset to attach it
    // to, so they then arrive as reserved names in that position.
    if let Expr::BinaryOp { left, op: ast::BinaryOperator::Or, right } = offset
        && let Some((_, exclusion)) = EXCLUSIONS.iter().find(|it| is_marker(right, it.0))
    {
        frame.exclusion = *exclusion;
        offset = left;
    }
    if is_marker(offset, CURRENT_ROW) {
        CurrentRow
    } else if is_marker(offset, UNBOUNDED_OFFSET) {
        unbounded
    } else {
        offsets.push(offset);
        with_offset
    }
}
