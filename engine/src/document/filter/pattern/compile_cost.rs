//! Estimates what it costs to resolve the character classes of a pattern, from its syntax tree.
//!
//! Under `(?i)`, `regex-syntax` visits every code point of each `\p` class, each bracketed class
//! and each operand of a set operation. The size of the result says nothing about that work, and
//! it cannot be interrupted.

use regex_syntax::ast::{
    Ast, ClassBracketed, ClassPerl, ClassPerlKind, ClassSet, ClassSetItem, ClassUnicode,
    ClassUnicodeKind, Flag, Flags,
};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{Class, HirKind};

/// Work units for each byte of a pattern.
const PATTERN_BYTE_UNITS: usize = 250;
/// Work units for case folding one code point.
const FOLDED_CODE_POINT_UNITS: usize = 2;
/// Work units for copying and merging the table of `\w` or `\p{Name}`.
const TABLE_UNITS: usize = 15_000;
/// Work units for `\p{name=value}`. The `Age` property merges a table for each Unicode version.
const PROPERTY_VALUE_UNITS: usize = 200_000;

/// The number of Unicode code points.
const ALL_CODE_POINTS: usize = 0x11_0000;
/// An upper bound of the code points in `\w`.
const WORD_CODE_POINTS: usize = 160_000;
/// An upper bound of the code points in `\d`, `\s` or an ASCII class.
const SMALL_CLASS_CODE_POINTS: usize = 1_000;

/// The estimated work units of translating `ast`, the syntax tree of `pattern`.
pub(super) fn estimate_units(pattern: &str, ast: &Ast) -> usize {
    let units = pattern.len() * PATTERN_BYTE_UNITS;
    let mut estimate = CostEstimate { pattern, ignores_case: false, units };
    estimate.add_expression(ast);
    estimate.units
}

/// Walks a syntax tree and adds up its cost in `units`. Each method for a character class also
/// returns an upper bound on the class's code points, which determines the cost of case folding an
/// enclosing class. The parser's nesting limit bounds the recursion.
struct CostEstimate<'a> {
    pattern: &'a str,
    ignores_case: bool,
    units: usize,
}

impl CostEstimate<'_> {
    fn add_expression(&mut self, ast: &Ast) {
        match ast {
            Ast::Empty(_) | Ast::Literal(_) | Ast::Dot(_) | Ast::Assertion(_) => {}
            Ast::Flags(set) => self.apply_flags(&set.flags),
            Ast::ClassUnicode(class) => _ = self.add_unicode_class(class),
            Ast::ClassPerl(class) => _ = self.add_perl_class(class),
            Ast::ClassBracketed(class) => _ = self.add_bracketed_class(class),
            Ast::Repetition(repetition) => self.add_expression(&repetition.ast),
            Ast::Group(group) => {
                let outer = self.ignores_case;
                if let Some(flags) = group.flags() {
                    self.apply_flags(flags);
                }
                self.add_expression(&group.ast);
                self.ignores_case = outer;
            }
            Ast::Alternation(list) => list.asts.iter().for_each(|ast| self.add_expression(ast)),
            Ast::Concat(list) => list.asts.iter().for_each(|ast| self.add_expression(ast)),
        }
    }

    fn apply_flags(&mut self, flags: &Flags) {
        self.ignores_case = flags.flag_state(Flag::CaseInsensitive).unwrap_or(self.ignores_case);
    }

    fn add_bracketed_class(&mut self, class: &ClassBracketed) -> usize {
        let code_points = self.add_set(&class.kind);
        self.add_folding(code_points, class.negated)
    }

    fn add_set(&mut self, set: &ClassSet) -> usize {
        match set {
            ClassSet::Item(item) => self.add_item(item),
            ClassSet::BinaryOp(operation) => {
                let (left, right) = (self.add_set(&operation.lhs), self.add_set(&operation.rhs));
                self.add_folding(left, false) + self.add_folding(right, false)
            }
        }
    }

    fn add_item(&mut self, item: &ClassSetItem) -> usize {
        match item {
            ClassSetItem::Empty(_) => 0,
            ClassSetItem::Literal(_) => 1,
            ClassSetItem::Range(range) => count_range(range.start.c, range.end.c),
            ClassSetItem::Ascii(class) => self.add_folding(SMALL_CLASS_CODE_POINTS, class.negated),
            ClassSetItem::Unicode(class) => self.add_unicode_class(class),
            ClassSetItem::Perl(class) => self.add_perl_class(class),
            ClassSetItem::Bracketed(class) => self.add_bracketed_class(class),
            ClassSetItem::Union(list) => list.items.iter().map(|item| self.add_item(item)).sum(),
        }
    }

    /// These classes are folded only as part of a bracketed class.
    fn add_perl_class(&mut self, class: &ClassPerl) -> usize {
        let code_points = match class.kind {
            ClassPerlKind::Word => {
                self.units += TABLE_UNITS;
                WORD_CODE_POINTS
            }
            ClassPerlKind::Digit | ClassPerlKind::Space => SMALL_CLASS_CODE_POINTS,
        };
        if class.negated { ALL_CODE_POINTS } else { code_points }
    }

    fn add_unicode_class(&mut self, class: &ClassUnicode) -> usize {
        self.units += match class.kind {
            ClassUnicodeKind::NamedValue { .. } => PROPERTY_VALUE_UNITS,
            ClassUnicodeKind::OneLetter(_) | ClassUnicodeKind::Named(_) => TABLE_UNITS,
        };
        let code_points = if self.ignores_case { self.count_property(class) } else { 0 };
        self.add_folding(code_points, class.is_negated())
    }

    /// The code points of `class` before any negation; zero if the property is unknown, which the
    /// translation reports.
    fn count_property(&self, class: &ClassUnicode) -> usize {
        let mut positive = class.clone();
        positive.negated ^= class.is_negated();
        let hir = Translator::new().translate(self.pattern, &Ast::class_unicode(positive));
        let Ok(hir) = hir else { return 0 };
        let HirKind::Class(Class::Unicode(class)) = hir.kind() else { return 1 };
        class.ranges().iter().map(|range| count_range(range.start(), range.end())).sum()
    }

    /// Counts the case folding of a class, which precedes its negation. Folding adds at most a few
    /// thousand code points, which the bound ignores.
    fn add_folding(&mut self, code_points: usize, is_negated: bool) -> usize {
        let code_points = code_points.min(ALL_CODE_POINTS);
        if self.ignores_case {
            self.units += code_points * FOLDED_CODE_POINT_UNITS;
        }
        if is_negated { ALL_CODE_POINTS } else { code_points }
    }
}

fn count_range(first: char, last: char) -> usize {
    (last as usize).saturating_sub(first as usize) + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::filter::pattern::ParsedPattern;

    #[test]
    fn each_folding_of_a_wide_class_is_counted() {
        for (pattern, foldings) in [
            (r"[\p{Any}\S]", 0),
            (r"(?is)^.*oslo[^a]\S\W\P{Greek}$", 0),
            (r"(?i)^[\w.+-]+@\p{L}+$", 0),
            (r"(?i:a)[\S]((?i)a)[\S](?i)(?-i)[\S]", 0),
            (r"(?i)\p{Any}", 1),
            (r"(?i)\P{Any}", 1),
            (r"a(?i)b|[\s\S]", 1),
            (r"(?i)[\x00-\x{10FFFF}]{9}", 1),
            (r"(?i)[a[^b]]", 1),
            (r"(?i)[a[b[\D]]]", 3),
            (r"(?i)[\W&&\D]", 3),
            (r"(?i)[\p{Any}\p{Any}]", 3),
        ] {
            let units = ParsedPattern::parse(pattern).unwrap().estimate_units();
            // Rounded up from nine tenths.
            let counted =
                (units / FOLDED_CODE_POINT_UNITS + ALL_CODE_POINTS / 10) / ALL_CODE_POINTS;
            assert_eq!(counted, foldings, "{pattern}: {units}");
        }
    }
}
