//! The text form of `jsonpath`, in which PostgreSQL quotes all names and adds parentheses.

use std::fmt::{self, Formatter};

use super::{JsonPath, LAST_LEVEL, PathAccessor, PathExpr, PathPredicate};
use crate::base::limits::with_stack;
use crate::value::JsonValue;

/// How tightly an operator binds.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum PathPrecedence {
    /// The context inside brackets or parentheses, where no operator needs further parentheses.
    Enclosed,
    Or,
    And,
    Comparison,
    Sum,
    Product,
    Sign,
    Primary,
}

impl fmt::Display for JsonPath {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_strict { "strict " } else { "" })?;
        // PostgreSQL also encloses the outermost operator: `$.a + 1` prints as `($."a" + 1)`.
        write_expr(f, &self.expr, PathPrecedence::Primary)
    }
}

fn quote(text: &str) -> JsonValue {
    JsonValue::String(text.into())
}

/// Calls `write`, in parentheses unless its operator binds more tightly than the `outer` one.
fn write_operation(
    f: &mut Formatter<'_>,
    own: PathPrecedence,
    outer: PathPrecedence,
    write: impl FnOnce(&mut Formatter<'_>, PathPrecedence) -> fmt::Result,
) -> fmt::Result {
    f.write_str(if own <= outer { "(" } else { "" })?;
    with_stack(|| write(f, own))?;
    f.write_str(if own <= outer { ")" } else { "" })
}

fn write_expr(f: &mut Formatter<'_>, expr: &PathExpr, outer: PathPrecedence) -> fmt::Result {
    match expr {
        PathExpr::Root => f.write_str("$"),
        PathExpr::Current => f.write_str("@"),
        PathExpr::Last => f.write_str("last"),
        PathExpr::Variable(name) => write!(f, "${}", quote(name)),
        PathExpr::Literal(value) => write!(f, "{value}"),
        PathExpr::Chain(head, accessors) => {
            match &**head {
                PathExpr::Literal(JsonValue::Number(number)) => write!(f, "({number})")?,
                other => write_expr(f, other, outer)?,
            }
            accessors.iter().try_for_each(|accessor| write_accessor(f, accessor))
        }
        PathExpr::Sign(sign, operand) => {
            write_operation(f, PathPrecedence::Sign, outer, |f, own| {
                f.write_str(sign)?;
                write_expr(f, operand, own)
            })
        }
        PathExpr::Arithmetic(operator, sides) => {
            let is_sum = matches!(*operator, "+" | "-");
            let own = if is_sum { PathPrecedence::Sum } else { PathPrecedence::Product };
            write_operation(f, own, outer, |f, own| {
                write_expr(f, &sides[0], own)?;
                write!(f, " {operator} ")?;
                write_expr(f, &sides[1], own)
            })
        }
        PathExpr::Predicate(predicate) => write_predicate(f, predicate, outer),
    }
}

fn write_enclosed(f: &mut Formatter<'_>, prefix: &str, predicate: &PathPredicate) -> fmt::Result {
    write!(f, "{prefix}(")?;
    write_predicate(f, predicate, PathPrecedence::Enclosed)?;
    f.write_str(")")
}

fn write_predicate(
    f: &mut Formatter<'_>,
    predicate: &PathPredicate,
    outer: PathPrecedence,
) -> fmt::Result {
    match predicate {
        PathPredicate::Compare(operator, left, right) => {
            let operator = match *operator {
                "<>" => "!=",
                "starts" => "starts with",
                other => other,
            };
            write_operation(f, PathPrecedence::Comparison, outer, |f, own| {
                write_expr(f, left, own)?;
                write!(f, " {operator} ")?;
                write_expr(f, right, own)
            })
        }
        PathPredicate::Matches(expr, pattern, flags) => {
            // Print each flag once, in PostgreSQL's order.
            let flags: String = "ismxq".chars().filter(|flag| flags.contains(*flag)).collect();
            write_operation(f, PathPrecedence::Primary, outer, |f, own| {
                write_expr(f, expr, own)?;
                write!(f, " like_regex {}", quote(pattern))?;
                if flags.is_empty() { Ok(()) } else { write!(f, " flag \"{flags}\"") }
            })
        }
        PathPredicate::Combine(is_or, sides) => {
            let own = if *is_or { PathPrecedence::Or } else { PathPrecedence::And };
            write_operation(f, own, outer, |f, own| {
                write_predicate(f, &sides[0], own)?;
                f.write_str(if *is_or { " || " } else { " && " })?;
                write_predicate(f, &sides[1], own)
            })
        }
        PathPredicate::Exists(expr) => {
            f.write_str("exists (")?;
            write_expr(f, expr, PathPrecedence::Enclosed)?;
            f.write_str(")")
        }
        PathPredicate::Not(inner) => write_enclosed(f, "!", inner),
        PathPredicate::IsUnknown(inner) => {
            write_enclosed(f, "", inner)?;
            f.write_str(" is unknown")
        }
    }
}

fn write_accessor(f: &mut Formatter<'_>, accessor: &PathAccessor) -> fmt::Result {
    let name_level =
        |level: u32| if level == LAST_LEVEL { "last".to_owned() } else { level.to_string() };
    match accessor {
        PathAccessor::Member(name) => write!(f, ".{}", quote(name)),
        PathAccessor::AllMembers => f.write_str(".*"),
        PathAccessor::AllElements => f.write_str("[*]"),
        PathAccessor::Descendants(levels) => match (*levels.start(), *levels.end()) {
            (0, LAST_LEVEL) => f.write_str(".**"),
            (first, last) if first == last => write!(f, ".**{{{}}}", name_level(first)),
            (first, last) => write!(f, ".**{{{} to {}}}", name_level(first), name_level(last)),
        },
        PathAccessor::Elements(ranges) => {
            for (at, (from, to)) in ranges.iter().enumerate() {
                f.write_str(if at == 0 { "[" } else { "," })?;
                write_expr(f, from, PathPrecedence::Enclosed)?;
                if let Some(to) = to {
                    f.write_str(" to ")?;
                    write_expr(f, to, PathPrecedence::Enclosed)?;
                }
            }
            f.write_str("]")
        }
        PathAccessor::Filter(predicate) => write_enclosed(f, "?", predicate),
        PathAccessor::Method(name, arguments) => {
            let arguments: Vec<_> = arguments.iter().map(JsonValue::to_string).collect();
            write!(f, ".{name}({})", arguments.join(","))
        }
    }
}
