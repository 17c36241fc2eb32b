//! Evaluates the bounds of a table's partitions, and builds its [`PartitionSet`].

mod pruning;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::base::{SqlError, SqlResult, contain_panics, sqlstate};
use crate::bind::bind_query;
use crate::catalog::names::{quote_always, quote_name};
use crate::catalog::partitions::{KeyPart, KeyValue, PartitionGroup, cover_prefix};
use crate::catalog::{PartitionBound, PartitionMethod, PartitionSet, SqlCatalog, SqlTable};
use crate::run::eval::scalar::ScalarExpression;
use crate::value::{SqlType, SqlValue};

/// The most work units for evaluating one value of a bound.
const BOUND_STEPS_MAX: u64 = 100_000;

/// The keys that one partition accepts, unless it is a hash or default partition.
type KeyRanges = Vec<Range<Vec<KeyValue>>>;

fn report_overlap(table: &SqlTable, other: &SqlTable) -> SqlError {
    error!(
        sqlstate::INVALID_OBJECT_DEFINITION,
        "partition \"{}\" would overlap partition \"{}\"",
        table.definition.name,
        other.definition.name
    )
}

/// The text of `source`, if it is a string or an integer that needs no evaluation.
fn read_literal(source: &str) -> Option<&str> {
    let string = source.strip_prefix('\'').and_then(|it| it.strip_suffix('\''));
    string.filter(|it| !it.contains('\'')).or(source.parse::<i64>().is_ok().then_some(source))
}

impl KeyPart {
    fn bind(
        catalog: &SqlCatalog,
        table: &SqlTable,
        method: PartitionMethod,
        source: &str,
    ) -> SqlResult<Self> {
        let expression = table.parse_row_expression(source)?;
        let bare = source.trim_start_matches(['(', ' ']).trim_end_matches([')', ' ']);
        let column = table.definition.columns.iter().position(|it| {
            quote_always(&it.name) == bare || quote_name(&it.name) == bare.to_ascii_lowercase()
        });
        let (row_type, at) = match column {
            Some(at) => (table.row_type.clone(), at),
            None => {
                (bind_query(catalog, None, &expression, 0, &table.field_types, &[]).0?.row_type, 0)
            }
        };
        let has_byte_order =
            row_type.declared_types().get(at).is_some_and(|it| it.has_byte_order());
        Ok(Self {
            expression,
            column,
            value_type: row_type.fields()[at].1.clone(),
            // Other methods only test for equality.
            is_linguistic: method == PartitionMethod::Range && !has_byte_order,
        })
    }

    /// Evaluates a value of a bound.
    fn evaluate_bound(&self, catalog: &SqlCatalog, source: &str) -> SqlResult<KeyValue> {
        if source.eq_ignore_ascii_case("minvalue") {
            return Ok(KeyValue::Minimum);
        }
        if source.eq_ignore_ascii_case("maxvalue") {
            return Ok(KeyValue::Maximum);
        }
        let value_type = &self.value_type;
        let value = match read_literal(source) {
            Some(text) => SqlValue::parse(text, value_type)?,
            None => {
                // A fraction is rounded by a cast, but is not valid input for an integer.
                let is_integer =
                    matches!(value_type, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
                let cast = if is_integer { format!("::{value_type}") } else { String::new() };
                let text = ScalarExpression::bind_in(
                    catalog,
                    &format!("({source}){cast}::text"),
                    &SqlType::Text,
                )?;
                match text.evaluate_row(&[], BOUND_STEPS_MAX)? {
                    SqlValue::Text(text) => SqlValue::parse(&text, value_type)?,
                    _ => SqlValue::Null,
                }
            }
        };
        Ok(self.encode(value))
    }
}

impl PartitionSet {
    fn build(catalog: &SqlCatalog, parent: &SqlTable, group: &PartitionGroup) -> SqlResult<Self> {
        let Some(scheme) = &parent.definition.partitioning else {
            bail!(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "table \"{}\" is not partitioned",
                parent.definition.name
            );
        };
        let key =
            scheme.key.iter().map(|source| KeyPart::bind(catalog, parent, scheme.method, source));
        let mut set = Self {
            method: scheme.method,
            key: key.collect::<SqlResult<_>>()?,
            tables: Vec::new(),
            ranges: Vec::new(),
            remainders: BTreeMap::new(),
            default: None,
        };
        let mut members = Vec::new();
        for table in group.members.values() {
            let Some(link) = &table.definition.partition_of else { continue };
            // Rows pass between the two tables by position.
            let names = table.row_type.fields().iter().map(|(name, _)| name);
            if !names.eq(parent.row_type.fields().iter().map(|(name, _)| name)) {
                bail!(
                    sqlstate::INVALID_OBJECT_DEFINITION,
                    "partition \"{}\" has other columns than table \"{}\": detach it",
                    table.definition.name,
                    parent.definition.name
                );
            }
            members.push((set.list_ranges(catalog, table, &link.bound)?, &link.bound, table));
        }
        members.sort_by_cached_key(|(ranges, bound, _)| {
            let remainder = match bound {
                PartitionBound::Hash { modulus, remainder } => (*modulus, *remainder),
                _ => (0, 0),
            };
            (ranges.is_empty(), ranges.iter().map(|it| it.start.clone()).min(), remainder)
        });
        for (ranges, bound, table) in members {
            set.add_partition(table, bound, ranges)?;
        }
        set.ranges.sort_by(|(a, _), (b, _)| a.start.cmp(&b.start));
        set.ranges.dedup();
        for [(earlier, first), (later, second)] in set.ranges.array_windows() {
            if later.start < earlier.end {
                return Err(report_overlap(&set.tables[*second], &set.tables[*first]));
            }
        }
        Ok(set)
    }

    fn list_ranges(
        &self,
        catalog: &SqlCatalog,
        table: &SqlTable,
        bound: &PartitionBound,
    ) -> SqlResult<KeyRanges> {
        let evaluate = |sources: &[String]| -> SqlResult<Vec<KeyValue>> {
            if sources.len() != self.key.len() {
                bail!(
                    sqlstate::INVALID_TABLE_DEFINITION,
                    "a bound must specify exactly one value per partitioning column"
                );
            }
            self.key
                .iter()
                .zip(sources)
                .map(|(part, source)| part.evaluate_bound(catalog, source))
                .collect()
        };
        match bound {
            PartitionBound::Default | PartitionBound::Hash { .. } => Ok(Vec::new()),
            PartitionBound::List(values) => {
                values.chunks(1).map(|it| evaluate(it).map(cover_prefix)).collect()
            }
            PartitionBound::Range { from, to } => {
                let range = evaluate(from)?..evaluate(to)?;
                if range.start.contains(&KeyValue::Null) || range.end.contains(&KeyValue::Null) {
                    bail!(
                        sqlstate::INVALID_OBJECT_DEFINITION,
                        "cannot specify NULL in range bound"
                    );
                }
                if range.is_empty() {
                    bail!(
                        sqlstate::INVALID_OBJECT_DEFINITION,
                        "empty range bound specified for partition \"{}\"",
                        table.definition.name
                    );
                }
                Ok(vec![range])
            }
        }
    }

    /// Appends `table`. Hash partitions must come in the order of their moduli.
    fn add_partition(
        &mut self,
        table: &Arc<SqlTable>,
        bound: &PartitionBound,
        ranges: KeyRanges,
    ) -> SqlResult<()> {
        let position = self.tables.len();
        let mut overlapped = None;
        match bound {
            PartitionBound::Default => overlapped = self.default.replace(position),
            PartitionBound::Hash { modulus, remainder } => {
                let modulus = modulus.cast_unsigned();
                let remainder = remainder.cast_unsigned();
                for (smaller, tables) in &self.remainders {
                    if !modulus.is_multiple_of(*smaller) {
                        bail!(
                            sqlstate::INVALID_OBJECT_DEFINITION,
                            "every hash partition modulus must be a factor of the next larger \
                             modulus"
                        );
                    }
                    overlapped = overlapped.or(tables.get(&(remainder % smaller)).copied());
                }
                self.remainders.entry(modulus).or_default().insert(remainder, position);
            }
            PartitionBound::List(_) | PartitionBound::Range { .. } => {
                self.ranges.extend(ranges.into_iter().map(|range| (range, position)));
            }
        }
        if let Some(other) = overlapped {
            return Err(report_overlap(table, &self.tables[other]));
        }
        self.tables.push(table.clone());
        Ok(())
    }
}

impl SqlCatalog {
    /// The partition that accepts `row`, which is written to `table` without a statement.
    ///
    /// # Errors
    /// If there is none, or `table` is another partition.
    pub fn route_row(&self, table: &SqlTable, row: &[SqlValue]) -> SqlResult<&Arc<SqlTable>> {
        let set = self.load_partitions(table)?;
        let key = set.key.iter().map(|part| match part.column {
            Some(at) => Ok(row[at].clone()),
            None => ScalarExpression::bind_program(self, &part.expression, &table.field_types)?
                .evaluate_row(row, BOUND_STEPS_MAX),
        });
        set.require_partition(table, &key.collect::<SqlResult<Vec<_>>>()?)
    }

    /// The partitions of `table`, or those of its parent if it is a partition.
    ///
    /// # Errors
    /// If a bound is invalid or overlaps another one.
    pub fn load_partitions(&self, table: &SqlTable) -> SqlResult<&PartitionSet> {
        let Some((parent, group)) = self.find_partition_group(table) else {
            bail!(
                sqlstate::UNDEFINED_TABLE,
                "the partitioned table of \"{}\" does not exist",
                table.definition.name
            );
        };
        let set =
            group.set.get_or_init(|| contain_panics(|| PartitionSet::build(self, parent, group)));
        set.as_ref().map_err(Clone::clone)
    }
}
