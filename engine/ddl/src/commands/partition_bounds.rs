//! Parses and renders the bounds of partitions, such as `FOR VALUES FROM (1) TO (10)`. All
//! partitions share one collection, so their bounds become one check that some partition accepts
//! each row.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::foreign_tables::render_refusal;
use crate::model::partitions::PartitionBound;
use crate::rendering::partitions::split_list;
use crate::syntax::cursor::StatementCursor;

impl PartitionBound {
    /// Reads `DEFAULT` or a `FOR VALUES` clause.
    pub(crate) fn read(cursor: &mut StatementCursor<'_>, method: &str) -> SqlResult<Self> {
        let invalid = || {
            SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                format!("invalid bound specification for a {method} partition"),
            )
        };
        let kinds = ["default", "for values in", "for values from", "for values with"];
        match (cursor.eat_any(&kinds), method) {
            (Some("default"), "list" | "range") => Ok(Self::Default),
            (Some("for values in"), "list") => split_list(cursor.take_group()?).map(Self::List),
            (Some("for values from"), "range") => {
                let from = split_list(cursor.take_group()?)?;
                cursor.expect("to")?;
                Ok(Self::Range { from, to: split_list(cursor.take_group()?)? })
            }
            (Some("for values with"), "hash") => {
                let options = cursor.read_group(|it| Ok((it.read_name()?, it.read_integer()?)))?;
                let find_option = |wanted: &str| {
                    options.iter().find(|(name, _)| name == wanted).map(|(_, value)| *value)
                };
                match (find_option("modulus"), find_option("remainder")) {
                    (Some(modulus), Some(remainder)) if (0..modulus).contains(&remainder) => {
                        Ok(Self::Hash { modulus, remainder })
                    }
                    _ => Err(invalid()),
                }
            }
            _ => Err(invalid()),
        }
    }

    /// Whether two default or hash partitions overlap. Other bounds are compared once their key has
    /// a type.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Hash { modulus: a, remainder: x }, Self::Hash { modulus: b, remainder: y }) => {
                // As in PostgreSQL, one modulus must divide the other. The partitions then overlap
                // if their remainders are equal modulo the smaller one.
                a.max(b) % a.min(b) != 0 || (x - y) % a.min(b) == 0
            }
            _ => matches!((self, other), (Self::Default, Self::Default)),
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

/// Renders the SQL condition that one of `bounds` accepts the partition key `key`. Returns `None`
/// if they accept every row.
pub(super) fn render_condition<'b>(
    key: &str,
    bounds: impl Iterator<Item = &'b PartitionBound>,
) -> Option<String> {
    let mut tests = Vec::new();
    let mut moduli = Vec::new();
    for bound in bounds {
        match bound {
            PartitionBound::Default => return None,
            PartitionBound::Hash { modulus, .. } => moduli.push(*modulus),
            _ => tests.extend(bound.render_tests(key)),
        }
    }
    if let Some(&largest) = moduli.iter().max() {
        // If the partitions do not cover all remainders, every write is refused.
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
