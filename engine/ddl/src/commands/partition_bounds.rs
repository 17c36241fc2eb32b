//! Parses the bounds of partitions, such as `FOR VALUES FROM (1) TO (10)`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use crate::model::partitions::PartitionBound;
use crate::rendering::partitions::split_list;
use crate::syntax::cursor::StatementCursor;

/// Reads `DEFAULT` or a `FOR VALUES` clause.
pub(super) fn read_bound(
    cursor: &mut StatementCursor<'_>,
    method: &str,
) -> SqlResult<PartitionBound> {
    let invalid = || {
        SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            format!("invalid bound specification for a {method} partition"),
        )
    };
    let kinds = ["default", "for values in", "for values from", "for values with"];
    match (cursor.eat_any(&kinds), method) {
        (Some("default"), "list" | "range") => Ok(PartitionBound::Default),
        (Some("for values in"), "list") => {
            split_list(cursor.take_group()?).map(PartitionBound::List)
        }
        (Some("for values from"), "range") => {
            let from = split_list(cursor.take_group()?)?;
            cursor.expect("to")?;
            Ok(PartitionBound::Range { from, to: split_list(cursor.take_group()?)? })
        }
        (Some("for values with"), "hash") => {
            let options = cursor.read_group(|it| Ok((it.read_name()?, it.read_integer()?)))?;
            let find_option = |wanted: &str| {
                options.iter().find(|(name, _)| name == wanted).map(|(_, value)| *value)
            };
            match (find_option("modulus"), find_option("remainder")) {
                (Some(modulus), Some(remainder)) if (0..modulus).contains(&remainder) => {
                    Ok(PartitionBound::Hash { modulus, remainder })
                }
                _ => Err(invalid()),
            }
        }
        _ => Err(invalid()),
    }
}
