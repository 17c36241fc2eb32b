//! The condition that some partition of a table accepts a row.

use aerodb_sql::{CodeFacts, SqlError, SqlResult};

use super::foreign_tables::render_refusal;
use crate::model::partitions::PartitionBound;
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::{TokenCursor, tokenize};

/// Splits a list at its outer commas.
fn split_list(list: &str) -> SqlResult<Vec<String>> {
    let tokens = tokenize(list);
    StatementCursor::new(list, &tokens).read_list(|it| Ok(it.take_until(&[","]).to_owned()))
}

/// PostgreSQL evaluates a bound once, but the check would evaluate it for each row.
fn read_values(cursor: &mut StatementCursor<'_>) -> SqlResult<Vec<String>> {
    const RELATIVE_DATES: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];
    let list = cursor.take_group()?;
    let tokens = tokenize(list);
    if !CodeFacts::of_expression(list).calls.is_empty()
        || TokenCursor(&tokens).literals().any(|value| RELATIVE_DATES.contains(&value))
    {
        return Err(refuse("a computed range bound", "Use a literal."));
    }
    split_list(list)
}

impl PartitionBound {
    /// Reads `DEFAULT` or a `FOR VALUES` clause.
    pub(crate) fn read(cursor: &mut StatementCursor<'_>, method: &str) -> SqlResult<Self> {
        let invalid = || {
            SqlError::new("42P16", format!("invalid bound specification for a {method} partition"))
        };
        let kinds = ["default", "for values in", "for values from", "for values with"];
        match (cursor.eat_any(&kinds), method) {
            (Some("default"), "list" | "range") => Ok(Self::Default),
            (Some("for values in"), "list") => split_list(cursor.take_group()?).map(Self::List),
            (Some("for values from"), "range") => {
                let from = read_values(cursor)?;
                cursor.expect("to")?;
                Ok(Self::Range { from, to: read_values(cursor)? })
            }
            (Some("for values with"), "hash") => {
                let options = cursor.read_group(|it| Ok((it.read_name()?, it.read_integer()?)))?;
                let find = |name: &str| options.iter().find(|it| it.0 == name).map(|it| it.1);
                let both =
                    find("modulus").zip(find("remainder")).filter(|it| (0..it.0).contains(&it.1));
                both.map(|(modulus, remainder)| Self::Hash { modulus, remainder })
                    .ok_or_else(invalid)
            }
            _ => Err(invalid()),
        }
    }

    /// Whether the two are known to overlap. Values are compared only by their source.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Hash { modulus: a, remainder: x }, Self::Hash { modulus: b, remainder: y }) => {
                a.max(b) % a.min(b) != 0 || (x - y) % a.min(b) == 0
            }
            _ => self == other,
        }
    }

    pub(crate) fn render(&self) -> String {
        match self {
            Self::Default => "default".to_owned(),
            Self::List(values) => format!("for values in ({})", values.join(", ")),
            Self::Range { from, to } => {
                format!("for values from ({}) to ({})", from.join(", "), to.join(", "))
            }
            Self::Hash { modulus, remainder } => {
                format!("for values with (modulus {modulus}, remainder {remainder})")
            }
        }
    }
}

/// The condition that `keys` sort before one end of a range.
fn render_below(keys: &[String], end: &[String]) -> String {
    keys.iter().zip(end).rev().fold("false".to_owned(), |rest, (key, value)| {
        match value.to_ascii_lowercase().as_str() {
            "minvalue" => "false".to_owned(),
            "maxvalue" => "true".to_owned(),
            _ if rest == "false" => format!("(({key}) < ({value}))"),
            _ => format!("(({key}) < ({value}) or ({key}) = ({value}) and {rest})"),
        }
    })
}

/// The condition on the partition key `key`, or `None` if `bounds` accept every row.
pub(super) fn render_condition<'b>(
    key: &str,
    bounds: impl Iterator<Item = &'b PartitionBound>,
) -> Option<String> {
    let keys = split_list(key).unwrap_or_default();
    let (mut tests, mut moduli) = (Vec::new(), Vec::new());
    for bound in bounds {
        match bound {
            PartitionBound::Default => return None,
            PartitionBound::Hash { modulus, .. } => moduli.push(*modulus),
            PartitionBound::List(values) => {
                tests.push(format!("({key}) in ({})", values.join(", ")));
                if values.iter().any(|it| it.eq_ignore_ascii_case("null")) {
                    tests.push(format!("({key}) is null"));
                }
            }
            PartitionBound::Range { from, to } => {
                let [from, to] = [from, to].map(|end| render_below(&keys, end));
                tests.push(format!("{to} and not {from} and ({key}) is not null"));
            }
        }
    }
    if let Some(&largest) = moduli.iter().max() {
        // Only PostgreSQL's hash functions could tell which rows lack a partition.
        let covered: i64 = moduli.iter().map(|modulus| largest / modulus).sum();
        return (covered < largest)
            .then(|| render_refusal("a write to a table with a missing hash partition"));
    }
    let arms: Vec<_> = tests.iter().map(|test| format!("when {test} then true")).collect();
    Some(if arms.is_empty() {
        "false".to_owned()
    } else {
        format!("case {} else false end", arms.join(" "))
    })
}
