//! Prints the definitions of indexes.

use aerodb_sql::FullName;

use super::CatalogPrinter;
use super::schema::is_on_path;
use crate::model::{IndexKey, ModelIndex};
use crate::rendering::quote_string;
use crate::system_catalog::objects::{KeyOptions, RelationEntry, RelationKind, print_name};
use crate::system_catalog::quoting::{list_names, quote_name};

/// Prints `name=value` pairs in parentheses.
fn print_options<'o>(options: impl IntoIterator<Item = &'o str>) -> String {
    let print = |option: &str| match option.split_once('=') {
        Some((name, value)) if quote_name(value) != value => {
            format!("{name}={}", quote_string(value))
        }
        _ => option.to_owned(),
    };
    format!("({})", options.into_iter().map(print).collect::<Vec<_>>().join(", "))
}

impl CatalogPrinter<'_> {
    /// A column or an expression, without its options.
    pub(crate) fn print_index_key(&mut self, table: &RelationEntry, key: &IndexKey) -> String {
        if key.is_expression {
            self.sql.print_table_key(&key.source, &table.key).enclosed
        } else {
            quote_name(&key.source)
        }
    }

    pub(super) fn print_index_expressions(
        &mut self,
        table: &RelationEntry,
        index: &ModelIndex,
    ) -> String {
        let mut expressions = Vec::new();
        for key in index.keys.iter().filter(|key| key.is_expression) {
            expressions.push(self.sql.print_table_key(&key.source, &table.key).expression);
        }
        expressions.join(", ")
    }

    fn print_key_options(&self, key: &IndexKey, options: &KeyOptions<'_>) -> String {
        let mut text = String::new();
        if !options.collation.is_empty() {
            text += &format!(" COLLATE {}", quote_name(options.collation));
        }
        let class = &options.class;
        if !class.is_default || !options.class_options.is_empty() {
            let key = self.catalog.locate(&FullName::new(class.schema(), class.name.clone()), None);
            text += &format!(" {}", print_name(&key, is_on_path(&key.schema, self.path)));
        }
        if !options.class_options.is_empty() {
            text += &format!(" {}", print_options(options.class_options.split(',')));
        }
        text + match (key.is_descending, options.nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, false) => " DESC NULLS LAST",
            (true, true) => " DESC",
        }
    }

    pub(super) fn print_included(&mut self, table: &RelationEntry, index: &ModelIndex) -> String {
        if index.included.is_empty() {
            return String::new();
        }
        // The columns of a constraint are only recorded, and do not follow a rename.
        if index.included.iter().any(|name| self.catalog.find_column(table, name).is_none()) {
            self.sql.record_deviation("an INCLUDE column that was renamed or dropped");
            return String::new();
        }
        format!(" INCLUDE ({})", list_names(&index.included))
    }

    /// The part of a definition that starts with `USING`. An exclusion constraint has `operators`.
    pub(super) fn print_index_body(
        &mut self,
        table: &RelationEntry,
        index: &ModelIndex,
        operators: &[String],
    ) -> String {
        let mut keys = Vec::new();
        for (position, key) in index.keys.iter().enumerate() {
            let mut text = self.print_index_key(table, key);
            text +=
                &self.print_key_options(key, &self.catalog.describe_key(table, index, position));
            text.extend(operators.get(position).map(|operator| format!(" WITH {operator}")));
            keys.push(text);
        }
        format!("USING {} ({}){}", index.method, keys.join(", "), self.print_included(table, index))
    }

    /// PostgreSQL's `pg_get_indexdef`. `entry` is that of the index.
    pub(crate) fn print_index(&mut self, entry: &RelationEntry, index: &ModelIndex) -> String {
        let table = self.catalog.find_root(entry);
        let target = self.print_target(&table.key);
        let unique = if index.is_unique { "UNIQUE " } else { "" };
        let only = if table.kind == RelationKind::PartitionedTable { "ONLY " } else { "" };
        let mut text =
            format!("CREATE {unique}INDEX {} ON {only}{target} ", quote_name(&index.name));
        text += &self.print_index_body(table, index, &[]);
        text.extend(index.has_equal_nulls.then_some(" NULLS NOT DISTINCT"));
        let options = self.catalog.list_options(entry);
        if !options.is_empty() {
            text += &format!(" WITH {}", print_options(options));
        }
        if let Some(condition) = &index.condition {
            text += &format!(" WHERE {}", self.print_condition(&table.key, condition));
        }
        text
    }
}
