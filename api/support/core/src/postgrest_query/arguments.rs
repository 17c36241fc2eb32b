//! Parameters of stored queries, such as `city=eq.$city`. Arguments are bound after parsing, which
//! prevents injection.

use std::collections::BTreeMap;

use aerodb_engine::order::{DISTANCE, RELEVANCE};
use serde_json::Value;

use super::condition::{ColumnCondition, ColumnOperator, RowCondition};
use super::scan;

/// The arguments of a call, by parameter name without the `$`.
pub type QueryArguments = BTreeMap<String, Value>;

/// The name of a parameter that has no argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingArgument(pub String);

/// A segment of a parameterized string.
enum TextPart<'t> {
    Plain(&'t str),
    /// The name after a `$`.
    Parameter(&'t str),
}

/// The names of the parameters in `text`.
pub fn parameters(text: &str) -> Vec<&str> {
    let names = split_parameters(text).into_iter().filter_map(|part| match part {
        TextPart::Parameter(name) => Some(name),
        TextPart::Plain(_) => None,
    });
    names.collect()
}

/// Substitutes arguments for the parameters in `text`. Returns `None` if any of them is null.
pub fn bind_text(
    text: &str,
    arguments: &QueryArguments,
) -> Result<Option<String>, MissingArgument> {
    let mut bound = String::with_capacity(text.len());
    for part in split_parameters(text) {
        match part {
            TextPart::Plain(plain) => bound.push_str(plain),
            TextPart::Parameter(name) => match text_of(find_argument(name, arguments)?) {
                Some(value) => bound.push_str(&value),
                None => return Ok(None),
            },
        }
    }
    Ok(Some(bound))
}

impl RowCondition {
    /// Substitutes arguments for this condition's parameters. As in SQL, a comparison with null is
    /// neither true nor false.
    pub fn bind(self, arguments: &QueryArguments) -> Result<Self, MissingArgument> {
        let all = |items: Vec<Self>| {
            items.into_iter().map(|item| item.bind(arguments)).collect::<Result<Vec<_>, _>>()
        };
        let ColumnCondition { path, as_text, operator, operand, .. } = match self {
            Self::All(items) => return Ok(Self::All(all(items)?)),
            Self::Any(items) => return Ok(Self::Any(all(items)?)),
            Self::Not(condition) => return Ok(Self::Not(Box::new(condition.bind(arguments)?))),
            Self::Selected(_) | Self::Unknown => return Ok(self),
            Self::Compare(ref compared) if parameters(&compared.operand).is_empty() => {
                return Ok(self);
            }
            Self::Compare(compared) => compared,
        };
        let json_array = match (operator, &split_parameters(&operand)[..]) {
            (
                ColumnOperator::Contains | ColumnOperator::ContainedBy,
                [TextPart::Parameter(name)],
            ) => arguments.get(*name).filter(|value| value.is_array()).map(Value::to_string),
            _ => None,
        };
        let compare = |operator, operand| {
            let padding = String::new();
            Self::Compare(ColumnCondition { path, as_text, operator, operand, padding, json_array })
        };
        let (bound, has_null) = match operator {
            ColumnOperator::In => bind_list(&operand, ('(', ')'), arguments)?,
            ColumnOperator::Contains | ColumnOperator::ContainedBy | ColumnOperator::Overlaps => {
                match bind_json(&operand, arguments)? {
                    Some(json) => (json, false),
                    None => bind_list(&operand, ('{', '}'), arguments)?,
                }
            }
            // A distance from null is null.
            ColumnOperator::Around(_) if is_one_null(&operand, arguments)? => {
                return Ok(Self::Unknown);
            }
            ColumnOperator::Around(_) => match bind_json(&operand, arguments)? {
                Some(json) => (json, false),
                None => (bind_text(&operand, arguments)?.unwrap_or_default(), false),
            },
            _ => match (bind_text(&operand, arguments)?, operator) {
                (Some(bound), _) => (bound, false),
                (None, ColumnOperator::Is) => ("null".to_owned(), false),
                (None, ColumnOperator::Distinct) => {
                    let operand = "not_null".to_owned();
                    return Ok(compare(ColumnOperator::Is, operand));
                }
                (None, _) => return Ok(Self::Unknown),
            },
        };
        let compared = compare(operator, bound);
        // As in SQL, `IN` with a null element is unknown, not false, if nothing else matches.
        Ok(if has_null { Self::Any(vec![compared, Self::Unknown]) } else { compared })
    }

    /// Whether the search that the sort key `rank` depends on is missing from `conditions` because
    /// its argument was null.
    pub fn lack_search(conditions: &[Self], rank: &str) -> bool {
        let has = |test: &dyn Fn(&Self) -> bool| conditions.iter().any(|it| it.has(test));
        let is_ranking = |condition: &Self| match condition {
            Self::Compare(ColumnCondition { operator: ColumnOperator::Text { .. }, .. }) => {
                rank == RELEVANCE
            }
            Self::Compare(ColumnCondition {
                operator: ColumnOperator::Around("$near"), ..
            }) => rank == DISTANCE,
            _ => false,
        };
        has(&|condition| matches!(condition, Self::Unknown)) && !has(&is_ranking)
    }

    /// Whether `test` is true for any comparison, at any depth.
    pub(super) fn has(&self, test: &dyn Fn(&Self) -> bool) -> bool {
        match self {
            Self::All(items) | Self::Any(items) => items.iter().any(|item| item.has(test)),
            Self::Not(condition) => condition.has(test),
            Self::Compare(_) | Self::Selected(_) | Self::Unknown => test(self),
        }
    }
}

/// Whether one of the parameters in `operand` is null.
fn is_one_null(operand: &str, arguments: &QueryArguments) -> Result<bool, MissingArgument> {
    let given = parameters(operand).into_iter().map(|name| find_argument(name, arguments));
    Ok(given.collect::<Result<Vec<_>, _>>()?.into_iter().any(Value::is_null))
}

fn find_argument<'a>(
    name: &str,
    arguments: &'a QueryArguments,
) -> Result<&'a Value, MissingArgument> {
    arguments.get(name).ok_or_else(|| MissingArgument(name.to_owned()))
}

fn split_parameters(text: &str) -> Vec<TextPart<'_>> {
    let (mut parts, mut begin, mut from) = (Vec::new(), 0, 0);
    while let Some(at) = text[from..].find('$').map(|at| from + at) {
        let name = name_of(&text[at + 1..]);
        from = at + 1 + name.len();
        if !name.is_empty() {
            parts.push(TextPart::Plain(&text[begin..at]));
            parts.push(TextPart::Parameter(name));
            begin = from;
        }
    }
    parts.push(TextPart::Plain(&text[begin..]));
    parts.retain(|part| !matches!(part, TextPart::Plain("")));
    parts
}

/// Returns the parameter name at the start of `text`, or an empty string. An amount such as `$5` is
/// not a parameter.
fn name_of(text: &str) -> &str {
    let word = |text: &str| {
        let is_part = |character: char| character.is_ascii_alphanumeric() || character == '_';
        text.find(|character| !is_part(character)).unwrap_or(text.len())
    };
    match text.strip_prefix("auth.") {
        _ if text.starts_with(|first: char| first.is_ascii_digit()) => "",
        Some(rest) => &text[..text.len() - rest.len() + word(rest)],
        None => &text[..word(text)],
    }
}

/// Converts an argument to a string, or to `None` for null.
fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

/// Binds a list operand such as `($a,$b)` or `$all`. Also returns whether any element is null.
fn bind_list(
    operand: &str,
    (open, close): (char, char),
    arguments: &QueryArguments,
) -> Result<(String, bool), MissingArgument> {
    let inner = operand.strip_prefix(open).and_then(|text| text.strip_suffix(close));
    let mut elements: Vec<Option<String>> = Vec::new();
    for element in scan::elements(inner.unwrap_or(operand)) {
        let given = match &split_parameters(element.trim())[..] {
            [TextPart::Parameter(name)] => find_argument(name, arguments)?,
            _ => {
                elements.push(bind_text(&scan::unquoted(element), arguments)?);
                continue;
            }
        };
        match given {
            Value::Array(items) => elements.extend(items.iter().map(text_of)),
            // Clients use this array syntax in URLs.
            Value::String(text) if text.starts_with('{') && text.ends_with('}') => {
                let items = scan::elements(&text[1..text.len() - 1]);
                let items = items.into_iter().map(|item| scan::unquoted(item.trim()).into_owned());
                elements.extend(items.map(Some));
            }
            value => elements.push(text_of(value)),
        }
    }
    let has_null = elements.contains(&None);
    let quoted = elements.iter().flatten().map(|element| quote_element(element));
    Ok((format!("{open}{}{close}", quoted.collect::<Vec<_>>().join(",")), has_null))
}

fn quote_element(element: &str) -> String {
    format!("\"{}\"", element.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Binds `operand` if it is JSON or a parameter whose argument is an object.
fn bind_json(operand: &str, arguments: &QueryArguments) -> Result<Option<String>, MissingArgument> {
    if let [TextPart::Parameter(name)] = &split_parameters(operand)[..] {
        let value = find_argument(name, arguments)?;
        return Ok(value.is_object().then(|| value.to_string()));
    }
    match serde_json::from_str(operand) {
        Ok(json @ (Value::Object(_) | Value::Array(_))) => {
            Ok(Some(within_json(json, arguments)?.to_string()))
        }
        _ => Ok(None),
    }
}

fn within_json(json: Value, arguments: &QueryArguments) -> Result<Value, MissingArgument> {
    Ok(match json {
        Value::String(text) => match &split_parameters(&text)[..] {
            [TextPart::Parameter(name)] => find_argument(name, arguments)?.clone(),
            _ => bind_text(&text, arguments)?.map_or(Value::Null, Value::String),
        },
        Value::Array(items) => {
            let items = items.into_iter().map(|item| within_json(item, arguments));
            Value::Array(items.collect::<Result<_, _>>()?)
        }
        Value::Object(members) => {
            let members = members.into_iter();
            let members = members.map(|(name, value)| Ok((name, within_json(value, arguments)?)));
            Value::Object(members.collect::<Result<_, MissingArgument>>()?)
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::TableSchema;
    use super::*;

    fn bound(condition: &str, arguments: Value) -> Result<String, MissingArgument> {
        let arguments = arguments.as_object().unwrap().clone().into_iter().collect();
        let (name, value) = condition.split_once('=').unwrap();
        let condition = RowCondition::parameter(name, value).unwrap().bind(&arguments)?;
        Ok(condition.filter(&TableSchema::default(), false).unwrap().to_string())
    }

    #[test]
    fn arguments_take_the_places_of_parameters() {
        let arguments = json!({ "a": "x,y\"", "n": 5, "list": ["b", "c,d"], "none": null,
            "object": { "k": 1 }, "url": "{b,c}", "auth.uid": "ann" });
        for (condition, plain) in [
            ("t=eq.$n", "t=eq.5"),
            ("t=like.*$n*", "t=like.*5*"),
            ("t=eq.$5", "t=eq.$5"),
            ("t=eq.$auth.uid", "t=eq.ann"),
            ("t=in.($n,z)", "t=in.(5,z)"),
            ("t=in.$list", r#"t=in.(b,"c,d")"#),
            ("t=in.$url", "t=in.(b,c)"),
            ("t=cs.{$n}", "t=cs.{5}"),
            ("t=ov.$list", r#"t=ov.{b,"c,d"}"#),
            ("t=cs.$object", r#"t=cs.{"k":1}"#),
            (r#"t=cs.{"k":"$n"}"#, r#"t=cs.{"k":5}"#),
            ("t=is.$none", "t=is.null"),
            ("t=isdistinct.$none", "t=is.not_null"),
            ("or=(t.eq.$n,t.eq.$none)", "or=(t.eq.5,or())"),
        ] {
            let expected = bound(plain, json!({})).unwrap();
            assert_eq!(bound(condition, arguments.clone()).unwrap(), expected, "{condition}");
        }
        let list = bound("t=in.($a)", arguments.clone()).unwrap();
        assert_eq!(list, r#"{"t":{"$in":["x,y\""]}}"#);
        assert_eq!(bound("t=eq.$b", arguments), Err(MissingArgument("b".into())));
    }

    #[test]
    fn comparisons_with_null_select_nothing() {
        let nothing = bound("or=()", json!({})).unwrap();
        for condition in [
            "t=eq.$a",
            "t=not.eq.$a",
            "t=not.gt.$a",
            "t=like.*$a*",
            "t=wfts.$a",
            "t=near.$a",
            r#"t=near.{"vector":"$a","exact":true}"#,
        ] {
            assert_eq!(bound(condition, json!({ "a": null })).unwrap(), nothing, "{condition}");
        }
        let list = bound("t=not.in.($a,b)", json!({ "a": null })).unwrap();
        assert!(list.contains(&nothing), "{list}");
    }
}
