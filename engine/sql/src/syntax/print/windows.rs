//! Prints windows and their frames.

use sqlparser::ast;

use super::layout::{TextLayout, join_list, join_with};
use super::printer::{DefinitionPrinter, read_ident};
use super::select::{SortKey, list_sort_keys, remove_repeats};
use super::types::{CastCategory, ResolvedType};
use crate::base::SqlResult;
use crate::base::quoting::quote_printed;
use crate::syntax::lower::window::read_bound;
use crate::syntax::window_frame::{FrameBound, FrameExclusion, WindowFrame};

impl DefinitionPrinter<'_> {
    /// Prints what follows `OVER`. A window that repeats a named one is printed as its name.
    pub(super) fn print_window_use(&mut self, window: &ast::WindowType) -> SqlResult<TextLayout> {
        let name = match window {
            ast::WindowType::NamedWindow(name) => read_ident(name),
            ast::WindowType::WindowSpec(written) => {
                let printed = self.print_window(written)?;
                match self.level.windows.iter().find(|(_, named)| *named == printed) {
                    Some((name, _)) => name.clone(),
                    None => return Ok(printed),
                }
            }
        };
        Ok(layout![quote_printed(&name)])
    }

    pub(super) fn print_window(&mut self, window: &ast::WindowSpec) -> SqlResult<TextLayout> {
        let mut clauses = Vec::new();
        if let Some(base) = &window.window_name {
            clauses.push(layout![quote_printed(&read_ident(base))]);
        }
        let partition = self.print_all(&window.partition_by)?;
        if !partition.is_empty() {
            let keys = remove_repeats(partition.iter().map(|key| self.print_sorted(key)));
            clauses.push(layout!["PARTITION BY ", join_list(keys)]);
        }
        let sorted = self.print_all(window.order_by.iter().map(|key| &key.expr))?;
        if !sorted.is_empty() {
            let pairs = sorted.iter().zip(&window.order_by);
            let keys: Vec<_> =
                pairs.map(|(value, key)| SortKey::new(self.print_sorted(value), key)).collect();
            clauses.push(layout!["ORDER BY ", list_sort_keys(&keys)]);
        }
        if let Some(frame) = &window.window_frame {
            // `ROWS` and `GROUPS` offsets are counts. A `RANGE` offset is a distance between sort
            // keys: a number for numeric keys, and an interval for dates and times.
            let offset_type = match sorted.first().map(|key| key.result.base()) {
                _ if frame.units != ast::WindowFrameUnits::Range => ResolvedType::named("int8"),
                Some(key) if key.is("float4") => ResolvedType::named("float8"),
                Some(key) if key.category() == CastCategory::Number => key.clone(),
                _ => ResolvedType::named("interval"),
            };
            clauses.push(self.print_frame(frame, &offset_type)?);
        }
        Ok(layout!["(", join_with(clauses, " "), ")"])
    }

    /// Prints a frame such as `ROWS 1 PRECEDING`, whose offsets are converted to `offset_type`.
    fn print_frame(
        &mut self,
        written: &ast::WindowFrame,
        offset_type: &ResolvedType,
    ) -> SqlResult<TextLayout> {
        // The parser encodes `EXCLUDE` in a bound, from which `read_bound` moves it to `frame`.
        let mut frame = WindowFrame::DEFAULT;
        let mut bounds = Vec::new();
        for bound in [&written.start_bound].into_iter().chain(&written.end_bound) {
            let mut offsets = Vec::new();
            let keywords = match read_bound(bound, &mut frame, &mut offsets) {
                FrameBound::UnboundedPreceding => "UNBOUNDED PRECEDING",
                FrameBound::Preceding => "PRECEDING",
                FrameBound::CurrentRow => "CURRENT ROW",
                FrameBound::Following => "FOLLOWING",
                FrameBound::UnboundedFollowing => "UNBOUNDED FOLLOWING",
            };
            bounds.push(match self.print_all(offsets)?.pop() {
                Some(offset) => layout![self.convert(offset, offset_type)?.uncast(), " ", keywords],
                None => layout![keywords],
            });
        }
        let between = if bounds.len() > 1 { " BETWEEN " } else { " " };
        let exclusion = match frame.exclusion {
            FrameExclusion::NoOthers => "",
            FrameExclusion::CurrentRow => " EXCLUDE CURRENT ROW",
            FrameExclusion::Group => " EXCLUDE GROUP",
            FrameExclusion::Ties => " EXCLUDE TIES",
        };
        Ok(layout![written.units.to_string(), between, join_with(bounds, " AND "), exclusion])
    }
}
