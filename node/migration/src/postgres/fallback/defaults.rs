//! Defaults of columns.

use aerodb_ddl::expressions::{arguments, bare, parse_expression, parts_of, text_of, uncast};
use aerodb_ddl::{ColumnKind, format_integer_id};
use aerodb_sql::CodeFacts;
use serde_json::{Value, json};
use sqlparser::ast::{Expr, UnaryOperator, Value as Literal};

use super::checks::number;
use super::syntax::boolean;

/// The default that new documents get.
#[derive(Debug, PartialEq)]
pub(super) enum DefaultValue {
    /// This value, or a variable.
    Value(Value),
    /// None, or null.
    Null,
    /// One that AeroDB has no counterpart of.
    Unknown,
}

/// What a default in SQL becomes for values of `kind`.
pub(super) fn default_value(text: &str, kind: &ColumnKind) -> DefaultValue {
    let Ok(expression) = parse_expression(text) else { return DefaultValue::Unknown };
    let value = uncast(&expression);
    if matches!(value, Expr::Value(value) if value.value == Literal::Null) {
        return DefaultValue::Null;
    }
    variable(value, kind)
        .or_else(|| constant(value, kind))
        .map_or(DefaultValue::Unknown, DefaultValue::Value)
}

/// Whether a default calls one of the usual generators of UUIDs.
pub(super) fn generates_uuid(default: &str) -> bool {
    CodeFacts::of_expression(default).calls.iter().any(|call| {
        matches!(call.name.as_str(), "gen_random_uuid" | "uuidv4" | "uuidv7")
            || call.name.starts_with("uuid_generate_")
    })
}

fn variable(value: &Expr, kind: &ColumnKind) -> Option<Value> {
    let Expr::Function(function) = value else { return None };
    let name = parts_of(&function.name);
    let name: Vec<_> = name.iter().map(String::as_str).collect();
    let is_time = matches!(kind, ColumnKind::DateTime | ColumnKind::LocalDateTime);
    match name[..] {
        ["auth", "uid"] if *kind == ColumnKind::Text => Some(json!("$auth.uid")),
        ["auth", "email"] if *kind == ColumnKind::Text => Some(json!("$auth.email")),
        [
            "now"
            | "current_timestamp"
            | "transaction_timestamp"
            | "statement_timestamp"
            | "clock_timestamp"
            | "localtimestamp",
        ] if is_time => Some(json!("$now")),
        // `timezone('utc'::text, now())`, as Supabase's table editor once wrote it.
        ["timezone"] if is_time => {
            let arguments = arguments(function)?;
            let [zone, time] = arguments[..] else { return None };
            let is_utc = matches!(uncast(zone), Expr::Value(zone)
                if text_of(&zone.value).is_some_and(|zone| zone.eq_ignore_ascii_case("utc")));
            variable(uncast(time), &ColumnKind::DateTime).filter(|_| is_utc)
        }
        _ => None,
    }
}

fn constant(value: &Expr, kind: &ColumnKind) -> Option<Value> {
    if let Expr::Array(items) = value {
        let ColumnKind::Array(element) = kind else { return None };
        let items = items.elem.iter().map(|item| constant(uncast(item), element));
        return items.collect::<Option<Vec<_>>>().map(Value::from);
    }
    let text = match bare(value) {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match uncast(expr) {
            Expr::Value(value) => match &value.value {
                Literal::Number(number, _) => format!("-{number}"),
                _ => return None,
            },
            _ => return None,
        },
        Expr::Value(value) => match &value.value {
            Literal::Number(number, _) => number.clone(),
            Literal::Boolean(value) => value.to_string(),
            other => text_of(other)?.to_owned(),
        },
        _ => return None,
    };
    match kind {
        ColumnKind::Text => Some(escaped(json!(text))),
        ColumnKind::Integer | ColumnKind::Number => number(&text),
        ColumnKind::IntegerId => text.parse().ok().map(|id| json!(format_integer_id(id))),
        ColumnKind::Boolean => boolean(&text).map(Value::from),
        ColumnKind::Json => serde_json::from_str(&text).ok().map(escaped),
        ColumnKind::Date if text.len() == 10 => {
            text.parse::<jiff::civil::Date>().ok().map(|_| json!(text))
        }
        ColumnKind::Array(element) => {
            let items = text.strip_prefix('{')?.strip_suffix('}')?;
            if items.contains(['{', '"', '\\']) {
                return None;
            }
            let items = items.split(',').map(str::trim_ascii).filter(|item| !item.is_empty());
            let item = |item: &str| match **element {
                ColumnKind::Text => Some(escaped(json!(item))),
                ColumnKind::Integer | ColumnKind::Number => number(item),
                _ => None,
            };
            items.map(item).collect::<Option<Vec<_>>>().map(Value::from)
        }
        _ => None,
    }
}

/// A value whose texts are no variables: `$` begins one.
fn escaped(value: Value) -> Value {
    match value {
        Value::String(text) if text.starts_with('$') => Value::String(format!("${text}")),
        Value::Array(items) => items.into_iter().map(escaped).collect(),
        Value::Object(members) => {
            members.into_iter().map(|(name, value)| (name, escaped(value))).collect()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_become_values_and_variables() {
        let list = ColumnKind::Array(Box::new(ColumnKind::Text));
        for (sql, kind, value) in [
            ("now()", ColumnKind::DateTime, json!("$now")),
            ("CURRENT_TIMESTAMP", ColumnKind::DateTime, json!("$now")),
            ("timezone('utc'::text, now())", ColumnKind::DateTime, json!("$now")),
            ("auth.uid()", ColumnKind::Text, json!("$auth.uid")),
            ("'draft'::public.status", ColumnKind::Text, json!("draft")),
            ("'$5'::text", ColumnKind::Text, json!("$$5")),
            ("'{}'::text[]", list.clone(), json!([])),
            ("ARRAY[]::text[]", list.clone(), json!([])),
            ("'{a,b}'::text[]", list, json!(["a", "b"])),
            ("'{}'::jsonb", ColumnKind::Json, json!({})),
            ("'-1'::integer", ColumnKind::Integer, json!(-1)),
            ("(0)::numeric", ColumnKind::Number, json!(0)),
            ("1.50", ColumnKind::Number, json!(1.5)),
            ("false", ColumnKind::Boolean, json!(false)),
            ("7", ColumnKind::IntegerId, json!("0000000000000007")),
        ] {
            assert_eq!(default_value(sql, &kind), DefaultValue::Value(value), "{sql}");
        }
        assert_eq!(default_value("NULL::text", &ColumnKind::Text), DefaultValue::Null);
        for unknown in ["gen_random_uuid()", "lower('A')", "now() + '1 day'::interval"] {
            assert_eq!(
                default_value(unknown, &ColumnKind::Text),
                DefaultValue::Unknown,
                "{unknown}"
            );
        }
    }
}
