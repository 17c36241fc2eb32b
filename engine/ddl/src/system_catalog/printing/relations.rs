//! Prints views, rules, partitions and the defaults of columns.

use aerodb_sql::FullName;
use aerodb_sql::print::{PrintedKey, RowContext};

use super::{CatalogPrinter, EMPTY_PATH};
use crate::model::ValueSource;
use crate::model::partitions::{PartitionBound, TablePartitioning};
use crate::rendering::partitions::split_list;
use crate::rendering::quote_string;
use crate::syntax::triggers::RULE_PREFIX;
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::objects::{ColumnEntry, RelationEntry};
use crate::system_catalog::quoting::quote_name;

impl CatalogPrinter<'_> {
    /// The default or the generation expression of a column.
    pub(super) fn print_column_expression(
        &mut self,
        relation: &RelationEntry,
        column: &ColumnEntry,
    ) -> Option<String> {
        let (source, context) = match &column.source {
            ValueSource::Plain | ValueSource::Identity { .. } => return None,
            ValueSource::Default(source) => (source, RowContext::Empty),
            ValueSource::Generated(source) => (source, RowContext::Table(&relation.key)),
            ValueSource::Sequence(sequence) => {
                let name = quote_string(&self.catalog.print_relation(sequence, self.path));
                return Some(format!("nextval({name}::regclass)"));
            }
        };
        let type_name = self.catalog.format_type(column.column_type, EMPTY_PATH);
        Some(self.sql.print_expression(source, &type_name, context))
    }

    /// PostgreSQL's `pg_get_viewdef`.
    pub(crate) fn print_view(&mut self, relation: &RelationEntry) -> Option<String> {
        let view = self.catalog.find_view(relation)?;
        let names: Vec<_> =
            self.catalog.list_columns(relation).iter().map(|it| it.name.clone()).collect();
        Some(self.sql.print_view(&view.query, &names) + ";")
    }

    /// PostgreSQL's `pg_get_ruledef`.
    pub(crate) fn print_rule(&mut self, oid: Oid) -> Option<String> {
        let catalog = self.catalog;
        // `DO INSTEAD NOTHING` rules are stored as triggers with a prefixed name.
        if let Some(rule) = catalog.triggers().get(&oid).filter(|it| it.is_rule()) {
            let name = quote_name(rule.name.trim_start_matches(RULE_PREFIX));
            let event = rule.list_events().concat();
            let table = self.print_target(&rule.table);
            let head = format!("CREATE RULE {name} AS\n    ON {event} TO {table}");
            return Some(head + " DO INSTEAD NOTHING;");
        }
        // PostgreSQL also reports the query of each view as a rule, named `_RETURN`.
        let view = catalog.relations().iter().find(|it| !it.is_system && it.rule_oid() == oid)?;
        let name = self.print_target(&view.key);
        let head = format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD");
        Some(format!("{head} {}", self.print_view(view)?))
    }

    /// Prints each column or expression of `PARTITION BY`.
    fn list_partition_keys(
        &mut self,
        table: &FullName,
        partitioning: &TablePartitioning,
    ) -> Vec<PrintedKey> {
        let keys = split_list(&partitioning.key).unwrap_or_else(|_| vec![partitioning.key.clone()]);
        keys.iter().map(|key| self.sql.print_table_key(key, table)).collect()
    }

    /// PostgreSQL's `pg_get_partkeydef`.
    pub(crate) fn print_partition_key(&mut self, table: &RelationEntry) -> Option<String> {
        let partitioning = self.catalog.find_table(table)?.partitioning.as_ref()?;
        let keys = self.list_partition_keys(&table.key, partitioning);
        let keys: Vec<_> = keys.into_iter().map(|key| key.enclosed).collect();
        Some(format!("{} ({})", partitioning.method.to_uppercase(), keys.join(", ")))
    }

    pub(super) fn print_partition_bound(&mut self, partition: &RelationEntry) -> Option<String> {
        let table = self.catalog.find_root(partition);
        let partitioning = self.catalog.find_table(table)?.partitioning.as_ref()?;
        let bound = &self.catalog.find_table(partition)?.partition_of.as_ref()?.bound;
        let keys = self.list_partition_keys(&table.key, partitioning);
        Some(self.print_bound(bound, &keys))
    }

    fn print_bound(&mut self, bound: &PartitionBound, keys: &[PrintedKey]) -> String {
        let mut print = |values: &[String]| -> String {
            let mut printed = Vec::new();
            // A range has one value per key. A list has many values for one key, hence `cycle`.
            for (value, key) in values.iter().zip(keys.iter().cycle()) {
                printed.push(match value.to_uppercase().as_str() {
                    keyword @ ("MINVALUE" | "MAXVALUE") => keyword.to_owned(),
                    _ => self.sql.print_bound(value, &key.type_name),
                });
            }
            printed.join(", ")
        };
        match bound {
            PartitionBound::Default => "DEFAULT".to_owned(),
            PartitionBound::List(values) => format!("FOR VALUES IN ({})", print(values)),
            PartitionBound::Range { from, to } => {
                format!("FOR VALUES FROM ({}) TO ({})", print(from), print(to))
            }
            PartitionBound::Hash { modulus, remainder } => {
                format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})")
            }
        }
    }
}
