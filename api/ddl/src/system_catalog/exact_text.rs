//! Prints simple conditions and defaults exactly as PostgreSQL does. Other expressions give `None`.

use sqlparser::ast::{BinaryOperator, Expr, InTarget, UnaryOperator, Value};

use super::quoting::quote_name;
use crate::model::ModelColumn;
use crate::rendering::{quote_string, render_type};
use crate::translation::sql::{bare, name_of, parse_expression, type_text};

/// The nesting of operators that is printed.
const DEPTH_MAX: usize = 32;
/// Calls without arguments, with their types.
const CALLS: [(&str, &str); 5] = [
    ("auth.email()", "text"),
    ("auth.role()", "text"),
    ("auth.uid()", "uuid"),
    ("gen_random_uuid()", "uuid"),
    ("now()", "timestamp with time zone"),
];
/// The types whose values PostgreSQL compares without a cast.
const COMPARED_TYPES: [&str; 6] =
    ["boolean", "date", "integer", "text", "timestamp with time zone", "uuid"];

struct TypedText {
    text: String,
    type_name: String,
}

impl TypedText {
    fn new(text: String, type_name: &str) -> Self {
        Self { text, type_name: type_name.to_owned() }
    }
}

/// Integers of different sizes need no casts, so they count as one type.
fn name_type(column: &ModelColumn) -> String {
    let column_type = &column.column_type;
    if column_type.is_integer() { "integer".to_owned() } else { render_type(column_type) }
}

pub(super) fn print_condition(source: &str, columns: &[ModelColumn]) -> Option<String> {
    print_as(&parse_expression(source).ok()?, "boolean", columns, 0)
}

/// `type_name` is the printed type of the column, without its length or precision.
pub(super) fn print_default(source: &str, type_name: &str, is_enum: bool) -> Option<String> {
    let parsed = parse_expression(source).ok()?;
    let value = match bare(&parsed) {
        Expr::Cast { expr, data_type, .. }
            if type_text(data_type).trim_start_matches("public.") == type_name
                && matches!(&**expr, Expr::Value(it) if !matches!(it.value, Value::Number(..))) =>
        {
            &**expr
        }
        other => other,
    };
    let Expr::Value(literal) = value else {
        let keyword = source.to_uppercase();
        if matches!(keyword.as_str(), "CURRENT_DATE" | "CURRENT_TIMESTAMP") {
            return Some(keyword);
        }
        // PostgreSQL does not show the cast to the type of the column.
        return Some(print_typed(value, &[], 0)?.text);
    };
    match &literal.value {
        Value::Null => Some(format!("NULL::{type_name}")),
        Value::SingleQuotedString(text) => {
            let is_unchanged = is_enum
                || matches!(type_name, "text" | "character varying" | "json")
                || (type_name == "jsonb" && matches!(text.as_str(), "{}" | "[]"))
                || (type_name.ends_with("[]") && text == "{}");
            is_unchanged.then(|| format!("{}::{type_name}", quote_string(text)))
        }
        _ => Some(print_typed(value, &[], 0)?.text),
    }
}

fn print_as(expr: &Expr, wanted: &str, columns: &[ModelColumn], depth: usize) -> Option<String> {
    let printed = print_typed(expr, columns, depth + 1)?;
    (printed.type_name == wanted).then_some(printed.text)
}

fn print_typed(expr: &Expr, columns: &[ModelColumn], depth: usize) -> Option<TypedText> {
    if depth > DEPTH_MAX {
        return None;
    }
    let print_column = |name: String| {
        let column = columns.iter().find(|it| it.name == name)?;
        Some(TypedText::new(quote_name(&name), &name_type(column)))
    };
    match bare(expr) {
        Expr::Identifier(name) => print_column(name_of(name)),
        Expr::CompoundIdentifier(parts) => print_column(name_of(parts.last()?)),
        Expr::Value(literal) => match &literal.value {
            Value::Boolean(value) => Some(TypedText::new(value.to_string(), "boolean")),
            Value::Number(digits, _) => {
                Some(TypedText::new(digits.parse::<i32>().ok()?.to_string(), "integer"))
            }
            Value::SingleQuotedString(text) => {
                Some(TypedText::new(format!("'{}'::text", text.replace('\'', "''")), "text"))
            }
            _ => None,
        },
        Expr::Cast { expr, data_type, .. } if type_text(data_type) == "text" => {
            Some(TypedText::new(print_as(expr, "text", columns, depth)?, "text"))
        }
        Expr::Function(function) => {
            let call = function.to_string().to_lowercase().replace('"', "");
            let (_, type_name) = CALLS.into_iter().find(|it| it.0 == call)?;
            Some(TypedText::new(call, type_name))
        }
        other => {
            let test = print_test(other, columns, depth + 1)?;
            Some(TypedText::new(format!("({test})"), "boolean"))
        }
    }
}

/// Prints a boolean operator with its operands, without the parentheses around them all.
fn print_test(expr: &Expr, columns: &[ModelColumn], depth: usize) -> Option<String> {
    use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let print = |operand: &Expr| print_typed(operand, columns, depth);
    let expect = |operand: &Expr, wanted: &str| print_as(operand, wanted, columns, depth);
    Some(match expr {
        Expr::IsNull(operand) => format!("{} IS NULL", print(operand)?.text),
        Expr::IsNotNull(operand) => format!("{} IS NOT NULL", print(operand)?.text),
        Expr::UnaryOp { op: UnaryOperator::Not, expr } => {
            format!("NOT {}", expect(expr, "boolean")?)
        }
        Expr::BinaryOp { left, op: op @ (And | Or), right } => {
            let first = expect(left, "boolean")?;
            // PostgreSQL flattens a chain of one operator.
            let is_chain = matches!(bare(left), Expr::BinaryOp { op: inner, .. } if inner == op);
            let first = if is_chain { &first[1..first.len() - 1] } else { first.as_str() };
            format!("{first} {op} {}", expect(right, "boolean")?)
        }
        Expr::BinaryOp { left, op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq), right } => {
            let first = print(left).filter(|it| COMPARED_TYPES.contains(&it.type_name.as_str()))?;
            format!("{} {op} {}", first.text, expect(right, &first.type_name)?)
        }
        Expr::In { expr, target: InTarget::List(list), negated, .. }
            if list.len() > 1 && list.iter().all(|it| matches!(it, Expr::Value(_))) =>
        {
            let items = list.iter().map(|it| expect(it, "text")).collect::<Option<Vec<_>>>()?;
            let operator = if *negated { "<> ALL" } else { "= ANY" };
            format!("{} {operator} (ARRAY[{}])", expect(expr, "text")?, items.join(", "))
        }
        _ => return None,
    })
}
