//! Renders the SQL that visits a table's rows in batches, and that repairs them after an upgrade.

use aerodb_proto::{SqlColumnSource, SqlTableSchema};

use super::RowSelection;
use super::rewrite::has_text_key;
use crate::planning::load::find_table_key;
use crate::rendering::{quote_always, quote_key, quote_name, quote_string};

impl RowSelection {
    /// The query for the last key of the batch of `row_count` rows that follows the key `after`. It
    /// returns no row for the final batch. A table without a key has no such query.
    pub fn render_bound_query(&self, after: Option<&str>, row_count: u64) -> Option<String> {
        let Self { table, alias, key, .. } = self;
        let column = format!("{alias}.{}", key.as_ref()?);
        Some(format!(
            "select {column}::text as aerodb_bound from {table} {alias} where {} \
             order by {} limit 1 offset {}",
            self.compare_key(">", after),
            self.encode_key(&column),
            row_count.saturating_sub(1)
        ))
    }

    /// The condition for the selected rows with keys above `after`, up to and including `last`.
    pub fn render_batch(&self, after: Option<&str>, last: Option<&str>) -> String {
        let lower = self.compare_key(">", after);
        let upper = self.compare_key("<=", last);
        format!("{lower} and {upper} and ({})", self.filter)
    }

    fn compare_key(&self, operator: &str, bound: Option<&str>) -> String {
        let (Some(key), Some(bound)) = (&self.key, bound) else { return "true".to_owned() };
        let column = self.encode_key(&format!("{}.{key}", self.alias));
        format!("{column} {operator} {}", self.encode_key(&quote_string(bound)))
    }

    fn encode_key(&self, operand: &str) -> String {
        if self.is_key_text { format!("convert_to({operand}, 'UTF8')") } else { operand.to_owned() }
    }
}

/// A stored generated column.
#[derive(Debug)]
pub struct GeneratedColumn {
    /// The column's name.
    pub name: String,
    /// The rows whose stored value differs from the result of the expression.
    pub stale_rows: RowSelection,
}

impl GeneratedColumn {
    /// Lists the generated columns of the table that `collection` stores.
    pub fn list(collection: &str, record: &SqlTableSchema) -> Vec<Self> {
        let Some(table) = find_table_key(collection, record) else { return Vec::new() };
        let mut columns = Vec::new();
        for column in record.columns.iter().filter(|it| it.source() == SqlColumnSource::Generated) {
            // Some types have no equality, so values are compared as text. Numbers are compared by
            // value, because earlier releases did not always store their scale or the sign of zero.
            let is_number = ["numeric", "real", "double precision"]
                .iter()
                .any(|name| column.sql_type.starts_with(name));
            let cast = if is_number { "" } else { "::text" };
            let stored = quote_name(&column.name);
            let computed = format!("({})::{}", column.expression, column.sql_type);
            let stale_rows = RowSelection {
                table: quote_key(&table),
                alias: quote_always(&table.name),
                key: record.primary_key.first().map(|name| quote_always(name)),
                is_key_text: has_text_key(record),
                filter: format!("{stored}{cast} is distinct from {computed}{cast}"),
            };
            columns.push(Self { name: column.name.clone(), stale_rows });
        }
        columns
    }

    /// The statement that computes the stale values again.
    pub fn render_repair(&self) -> String {
        self.render_update(&self.stale_rows.filter) + ";"
    }

    /// The statement that computes the values of the rows that meet `condition` again.
    pub fn render_update(&self, condition: &str) -> String {
        let table = &self.stale_rows.table;
        format!("update {table} set {} = default where {condition}", quote_name(&self.name))
    }
}

/// The statement that repeats an upgrade's failed checks of the rows of `collection`.
pub fn render_reindex(collection: &str, record: &SqlTableSchema) -> Option<String> {
    Some(format!("reindex table {};", quote_key(&find_table_key(collection, record)?)))
}
