//! Renders the partitions of a table as DDL, and their bounds as SQL conditions on a row.

use aerodb_sql::{FullName, SharedPartition, SqlResult};

use super::quote_key;
use crate::model::partitions::{PartitionBound, PartitionLink, TablePartitioning};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

/// Splits a list at its outer commas.
pub(crate) fn split_list(list: &str) -> SqlResult<Vec<String>> {
    let tokens = tokenize(list);
    StatementCursor::new(list, &tokens).read_list(|it| Ok(it.take_until(&[","]).to_owned()))
}

/// Renders the condition that `keys` sort lexicographically before a range's `bound`. For the keys
/// `(a, b)` and the bound `(1, 2)`, it is equivalent to `a < 1 or a = 1 and b < 2`.
fn render_below(keys: &[String], bound: &[String]) -> String {
    // Start at the last key, because each key falls back on the later ones to break a tie.
    let mut condition = "false".to_owned();
    for (key, value) in keys.iter().zip(bound).rev() {
        condition = match value.to_ascii_lowercase().as_str() {
            "minvalue" => "false".to_owned(),
            "maxvalue" => "true".to_owned(),
            _ if condition == "false" => format!("(({key}) < ({value}))"),
            _ => format!("(({key}) < ({value}) or ({key}) = ({value}) and {condition})"),
        };
    }
    condition
}

pub(crate) fn render_bound(bound: &PartitionBound) -> String {
    match bound {
        PartitionBound::Default => "default".to_owned(),
        PartitionBound::List(values) => format!("for values in ({})", values.join(", ")),
        PartitionBound::Range { from, to } => {
            format!("for values from ({}) to ({})", from.join(", "), to.join(", "))
        }
        PartitionBound::Hash { modulus, remainder } => {
            format!("for values with (modulus {modulus}, remainder {remainder})")
        }
    }
}

/// The statement that makes the table `key` a partition.
pub(crate) fn render_attachment(key: &FullName, link: &PartitionLink) -> String {
    format!(
        "alter table {} attach partition {} {}",
        quote_key(&link.parent),
        quote_key(key),
        render_bound(&link.bound)
    )
}

/// Conditions on the partition key. A row belongs to the partition if it meets any of them.
pub(crate) fn render_tests(bound: &PartitionBound, key: &str) -> Vec<String> {
    match bound {
        PartitionBound::Default => Vec::new(),
        PartitionBound::Hash { modulus, remainder } => {
            vec![format!("aerodb_guards.hash_remainder({modulus}, {key}) = {remainder}")]
        }
        PartitionBound::List(values) => {
            let mut tests = vec![format!("({key}) in ({})", values.join(", "))];
            if values.iter().any(|it| it.eq_ignore_ascii_case("null")) {
                tests.push(format!("({key}) is null"));
            }
            tests
        }
        PartitionBound::Range { from, to } => {
            let keys = split_list(key).unwrap_or_default();
            let below_start = render_below(&keys, from);
            let below_end = render_below(&keys, to);
            vec![format!("{below_end} and not {below_start} and ({key}) is not null")]
        }
    }
}

impl TablePartitioning {
    /// The condition for the rows that `bound` accepts, among partitions with the bounds `all`. It
    /// can be null instead of false.
    pub(crate) fn render_membership<'b>(
        &self,
        bound: &PartitionBound,
        all: impl Iterator<Item = &'b PartitionBound>,
    ) -> String {
        let render = |bound: &PartitionBound| {
            (*bound != PartitionBound::Default).then(|| render_tests(bound, &self.key).join(" or "))
        };
        render(bound)
            .unwrap_or_else(|| SharedPartition::render_default_condition(all.filter_map(render)))
    }

    /// The clause that follows the table's columns.
    pub(crate) fn render_clause(&self) -> String {
        format!(" partition by {} ({})", self.method, self.key)
    }

    /// The statements that create the partitions of the shared table `parent`.
    pub(super) fn render_shared_partitions(&self, parent: &str) -> Vec<String> {
        let render = |(key, bound): (&FullName, &PartitionBound)| {
            format!("create table {} partition of {parent} {}", quote_key(key), render_bound(bound))
        };
        self.shared_bounds.iter().map(render).collect()
    }
}
