//! Finds the partitions that can have rows for the conditions of a scan. Operands are values by
//! then, so parameters, joins and stable functions prune like constants.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use crate::catalog::partitions::{KeyPart, KeyValue, cover_prefix};
use crate::catalog::{PartitionMethod, PartitionSet, SqlTable, TableField};
use crate::plan::host::{ScanCondition, ScanOperator, ScanTest};
use crate::value::{SqlType, SqlValue};

/// The positions of some partitions. `None` stands for all.
type Selection = Option<BTreeSet<usize>>;

impl KeyPart {
    /// The tests of this part among `conditions`.
    fn list_tests<'c>(
        &self,
        conditions: &'c [ScanCondition<'c>],
    ) -> impl Iterator<Item = &'c ScanTest<'c>> {
        conditions.iter().filter_map(|condition| match condition {
            ScanCondition::Test(test)
                if test.functions.is_empty()
                    && self.column.is_some_and(|at| *test.field == TableField::Column(at)) =>
            {
                Some(test)
            }
            _ => None,
        })
    }

    /// Whether `value` compares like the keys. The bytes of a string do not.
    fn is_comparable(&self, value: &SqlValue) -> bool {
        !matches!(value, SqlValue::Bytes(_)) || self.value_type == SqlType::Bytea
    }

    /// The only values that `conditions` allow, if they list some.
    fn find_values(&self, conditions: &[ScanCondition<'_>]) -> Option<Vec<SqlValue>> {
        let lists = self.list_tests(conditions).filter_map(|test| match test.operator {
            ScanOperator::Equal => Some(std::slice::from_ref(&test.value)),
            ScanOperator::In => Some(test.value.items()),
            ScanOperator::IsNull => Some(&[SqlValue::Null][..]),
            _ => None,
        });
        let lists = lists.filter(|values| values.iter().all(|it| self.is_comparable(it)));
        lists.min_by_key(|values| values.len()).map(<[SqlValue]>::to_vec)
    }

    /// The keys that start with `prefix`, and whose next part passes the comparisons among
    /// `conditions`. Returns `None` if there are no comparisons.
    fn find_range(
        &self,
        prefix: &[KeyValue],
        conditions: &[ScanCondition<'_>],
    ) -> Option<Range<Vec<KeyValue>>> {
        let mut range = None;
        for test in self.list_tests(conditions).filter(|it| self.is_comparable(&it.value)) {
            let equal = cover_prefix([prefix, &[self.encode(test.value.clone())]].concat());
            let whole =
                || [prefix, &[KeyValue::Minimum]].concat()..[prefix, &[KeyValue::Null]].concat();
            let allowed = match test.operator {
                ScanOperator::Less => whole().start..equal.start,
                ScanOperator::LessOrEqual => whole().start..equal.end,
                ScanOperator::Greater => equal.end..whole().end,
                ScanOperator::GreaterOrEqual => equal.start..whole().end,
                _ => continue,
            };
            let known = range.unwrap_or_else(whole);
            range = Some(known.start.max(allowed.start)..known.end.min(allowed.end));
        }
        range
    }
}

impl PartitionSet {
    /// The partitions that can have a row that meets `conditions`, in the order of their bounds.
    pub fn prune(&self, conditions: &[ScanCondition<'_>]) -> Vec<&Arc<SqlTable>> {
        match self.select(conditions) {
            Some(positions) => positions.into_iter().map(|at| &self.tables[at]).collect(),
            None => self.tables.iter().collect(),
        }
    }

    fn select(&self, conditions: &[ScanCondition<'_>]) -> Selection {
        let mut selected = self.select_by_tests(conditions);
        for condition in conditions {
            let ScanCondition::AnyOf(branches) = condition else { continue };
            let branches: Option<Vec<_>> = branches.iter().map(|it| self.select(it)).collect();
            let Some(branches) = branches else { continue };
            let mut union: BTreeSet<usize> = branches.into_iter().flatten().collect();
            if let Some(earlier) = &selected {
                union.retain(|position| earlier.contains(position));
            }
            selected = Some(union);
        }
        selected
    }

    fn select_by_tests(&self, conditions: &[ScanCondition<'_>]) -> Selection {
        // The possible values of the leading parts. Only one part can have several, so that the
        // number of combinations stays within the size of the conditions.
        let mut prefixes = vec![Vec::new()];
        let mut known_parts = 0;
        for part in &self.key {
            let Some(values) = part.find_values(conditions) else { break };
            if prefixes.len() > 1 && values.len() > 1 {
                break;
            }
            let extend = |prefix: &Vec<SqlValue>| -> Vec<Vec<SqlValue>> {
                values.iter().map(|value| [prefix, std::slice::from_ref(value)].concat()).collect()
            };
            prefixes = prefixes.iter().flat_map(extend).collect();
            known_parts += 1;
        }
        let Some(next) = self.key.get(known_parts) else {
            return Some(prefixes.iter().filter_map(|key| self.locate(key)).collect());
        };
        // The values of a list are not sorted in the order of strings.
        let is_sorted = self.method == PartitionMethod::Range
            || (self.method == PartitionMethod::List
                && !matches!(
                    next.value_type,
                    SqlType::Text | SqlType::Varchar(_) | SqlType::Citext
                ));
        if !is_sorted {
            return None;
        }

        let mut selected = BTreeSet::new();
        for prefix in prefixes {
            let prefix: Vec<_> =
                self.key.iter().zip(prefix).map(|(part, it)| part.encode(it)).collect();
            let compared = next.find_range(&prefix, conditions);
            // A null in a part without a condition sends its row to the default partition.
            let excludes_nulls = compared.is_some()
                && known_parts + 1 == self.key.len()
                && !prefix.contains(&KeyValue::Null);
            let range = match compared {
                Some(range) => range,
                None if prefix.is_empty() => return None,
                None => cover_prefix(prefix),
            };
            let is_covered = self.add_overlapping(&range, &mut selected);
            if !(is_covered && excludes_nulls) {
                selected.extend(self.default);
            }
        }
        Some(selected)
    }

    /// Adds the partitions that overlap `wanted`, and returns whether they contain all of it.
    fn add_overlapping(
        &self,
        wanted: &Range<Vec<KeyValue>>,
        selected: &mut BTreeSet<usize>,
    ) -> bool {
        let first = self.ranges.partition_point(|(range, _)| range.end <= wanted.start);
        let mut covered_to = &wanted.start;
        for (range, position) in
            self.ranges[first..].iter().take_while(|(it, _)| it.start < wanted.end)
        {
            selected.insert(*position);
            if range.start <= *covered_to {
                covered_to = &range.end;
            }
        }
        *covered_to >= wanted.end
    }
}
