//! `CHECK` constraints become keywords of the JSON Schema, where these say the same. A check holds
//! for null, and so do the keywords.

use aerodb_ddl::expressions::{
    arguments, bare, chain, name_of, parse_expression, parts_of, text_of, type_text, uncast,
};
use aerodb_ddl::{ColumnField, ColumnKind};
use serde_json::{Map, Number, Value, json};
use sqlparser::ast::{BinaryOperator, Expr, InTarget, UnaryOperator, Value as Literal};

use super::syntax::boolean;

/// The names that a check can use, each with its field.
pub(super) type CheckedColumns<'c> = [(&'c str, &'c ColumnField)];

/// What a check says of a field.
type FieldKeywords = (String, Value);

/// Adds what a check says to the schemas of the fields. False: it does not fit there.
pub(super) fn add_check(
    text: &str,
    columns: &CheckedColumns<'_>,
    properties: &mut Map<String, Value>,
) -> bool {
    let Ok(expression) = parse_expression(text) else { return false };
    let parts = chain(&expression, &BinaryOperator::And).into_iter();
    let Some(keywords) = parts.map(|part| keywords(part, columns)).collect::<Option<Vec<_>>>()
    else {
        return false;
    };
    // Ids are no fields of the schema.
    if keywords.iter().any(|(field, _)| !properties.contains_key(field)) {
        return false;
    }
    for (field, value) in keywords {
        let (Some(Value::Object(property)), Value::Object(value)) =
            (properties.get_mut(&field), value)
        else {
            return false;
        };
        add_keywords(property, value);
    }
    true
}

/// Adds keywords to a schema, beside those that it has.
pub(super) fn add_keywords(property: &mut Map<String, Value>, more: Map<String, Value>) {
    if more.keys().any(|keyword| property.contains_key(keyword)) {
        let all = property.entry("allOf").or_insert_with(|| json!([]));
        if let Value::Array(all) = all {
            all.push(Value::Object(more));
        }
    } else {
        property.extend(more);
    }
}

/// What a value of a check is.
enum CheckedValue {
    /// A column.
    Column(usize),
    /// The length of a text.
    Length(usize),
    /// The length of an array; an empty one has none.
    Items(usize),
    /// A constant.
    Constant(String),
}

fn keywords(part: &Expr, columns: &CheckedColumns<'_>) -> Option<FieldKeywords> {
    let value = |expression: &Expr| checked_value(expression, columns);
    match bare(part) {
        Expr::BinaryOp { left, op, right } => match (value(left)?, value(right)?) {
            (subject, CheckedValue::Constant(text)) => compared(&subject, op, &text, columns),
            (CheckedValue::Constant(text), subject) => {
                compared(&subject, &mirrored(op), &text, columns)
            }
            _ => None,
        },
        Expr::Between { expr, negated: false, low, high } => {
            let subject = value(expr)?;
            let (CheckedValue::Constant(low), CheckedValue::Constant(high)) =
                (value(low)?, value(high)?)
            else {
                return None;
            };
            let (field, mut keywords) = compared(&subject, &BinaryOperator::GtEq, &low, columns)?;
            let (_, Value::Object(above)) =
                compared(&subject, &BinaryOperator::LtEq, &high, columns)?
            else {
                return None;
            };
            keywords.as_object_mut()?.extend(above);
            Some((field, keywords))
        }
        Expr::In { expr, target: InTarget::List(items), negated: false, .. } => {
            one_of(&value(expr)?, items, columns)
        }
        Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => match uncast(right) {
            Expr::Array(items) => one_of(&value(left)?, &items.elem, columns),
            _ => None,
        },
        _ => None,
    }
}

fn checked_value(expression: &Expr, columns: &CheckedColumns<'_>) -> Option<CheckedValue> {
    let column = |name: &str| columns.iter().position(|(known, _)| *known == name);
    Some(match bare(expression) {
        Expr::Identifier(name) => CheckedValue::Column(column(&name_of(name))?),
        Expr::Value(value) => CheckedValue::Constant(match &value.value {
            Literal::Number(number, _) => number.clone(),
            Literal::Boolean(value) => value.to_string(),
            other => text_of(other)?.to_owned(),
        }),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match checked_value(expr, columns)? {
            CheckedValue::Constant(number) => CheckedValue::Constant(format!("-{number}")),
            _ => return None,
        },
        Expr::Cast { expr, data_type, .. } => match checked_value(expr, columns)? {
            CheckedValue::Column(at) => {
                let from = columns[at].1.type_name.as_str();
                let to = type_text(data_type);
                let is_text = from.starts_with("character varying") || from.contains('.');
                let is_number =
                    matches!(from, "integer" | "bigint" | "smallint" | "numeric" | "real")
                        && matches!(&*to, "numeric" | "double precision" | "bigint");
                (from == to || (is_text && to == "text") || is_number)
                    .then_some(CheckedValue::Column(at))?
            }
            other => other,
        },
        Expr::Function(function) => {
            let arguments = arguments(function)?;
            let CheckedValue::Column(at) = checked_value(arguments.first()?, columns)? else {
                return None;
            };
            match parts_of(&function.name).last()?.as_str() {
                "length" | "char_length" | "character_length" => CheckedValue::Length(at),
                "cardinality" | "array_length" => CheckedValue::Items(at),
                _ => return None,
            }
        }
        _ => return None,
    })
}

fn mirrored(operator: &BinaryOperator) -> BinaryOperator {
    match operator {
        BinaryOperator::Lt => BinaryOperator::Gt,
        BinaryOperator::LtEq => BinaryOperator::GtEq,
        BinaryOperator::Gt => BinaryOperator::Lt,
        BinaryOperator::GtEq => BinaryOperator::LtEq,
        other => other.clone(),
    }
}

fn compared(
    subject: &CheckedValue,
    operator: &BinaryOperator,
    text: &str,
    columns: &CheckedColumns<'_>,
) -> Option<FieldKeywords> {
    let field = |at: usize| columns[at].1.name.clone();
    match subject {
        CheckedValue::Column(at) => {
            let column = columns[*at].1;
            let value = constant(text, &column.kind)?;
            let is_number = value.is_number();
            let keywords = match operator {
                BinaryOperator::Eq => json!({ "enum": [value, null] }),
                BinaryOperator::NotEq => json!({ "not": { "const": value } }),
                BinaryOperator::Gt if is_number => json!({ "exclusiveMinimum": value }),
                BinaryOperator::GtEq if is_number => json!({ "minimum": value }),
                BinaryOperator::Lt if is_number => json!({ "exclusiveMaximum": value }),
                BinaryOperator::LtEq if is_number => json!({ "maximum": value }),
                _ => return None,
            };
            Some((field(*at), keywords))
        }
        CheckedValue::Length(at) | CheckedValue::Items(at) => {
            let number = text.parse::<u64>().ok()?;
            let is_text = matches!(subject, CheckedValue::Length(_));
            let (least, most) =
                if is_text { ("minLength", "maxLength") } else { ("minItems", "maxItems") };
            let bounds = match operator {
                BinaryOperator::Gt => (Some(number + 1), None),
                BinaryOperator::GtEq => (Some(number), None),
                BinaryOperator::Lt => (None, Some(number.checked_sub(1)?)),
                BinaryOperator::LtEq => (None, Some(number)),
                BinaryOperator::Eq => (Some(number), Some(number)),
                _ => return None,
            };
            // `array_length` of an empty array is null, for which a check holds.
            if !is_text && bounds.0.is_some() {
                return None;
            }
            let keywords = [(least, bounds.0), (most, bounds.1)].into_iter();
            let keywords =
                keywords.filter_map(|(name, bound)| Some((name.to_owned(), Value::from(bound?))));
            Some((field(*at), Value::Object(keywords.collect())))
        }
        CheckedValue::Constant(_) => None,
    }
}

fn one_of(
    subject: &CheckedValue,
    items: &[Expr],
    columns: &CheckedColumns<'_>,
) -> Option<FieldKeywords> {
    let CheckedValue::Column(at) = subject else { return None };
    let column = columns[*at].1;
    let value = |item: &Expr| match checked_value(item, columns)? {
        CheckedValue::Constant(text) => constant(&text, &column.kind),
        _ => None,
    };
    let mut values = items.iter().map(value).collect::<Option<Vec<_>>>()?;
    values.push(Value::Null);
    Some((column.name.clone(), json!({ "enum": values })))
}

/// A constant as documents have it.
fn constant(text: &str, kind: &ColumnKind) -> Option<Value> {
    match kind {
        ColumnKind::Text => Some(json!(text)),
        ColumnKind::Integer | ColumnKind::Number => number(text),
        ColumnKind::Boolean => boolean(text).map(Value::from),
        _ => None,
    }
}

/// A number as JSON has it, with all its digits.
pub(super) fn number(text: &str) -> Option<Value> {
    if let Ok(integer) = text.parse::<i64>() {
        return Some(integer.into());
    }
    Number::from_f64(text.parse().ok()?).map(Value::Number)
}
