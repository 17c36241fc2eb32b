//! `ALTER TABLE ... RENAME COLUMN`.

use aerodb_sql::{SqlError, SqlResult};

use super::cursor::{StatementCursor, refuse};
use super::model::{ObjectKey, ValueSource};
use super::reader::DefinitionReader;
use super::render::quote_name;
use super::tables::USE_COLLECTION_API;
use crate::definitions::tokens::{TokenCursor, tokenize};

impl DefinitionReader {
    /// Reads what follows `RENAME`.
    pub(super) fn rename_column(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &ObjectKey,
    ) -> SqlResult<()> {
        cursor.eat("column");
        let from = cursor.read_name()?;
        cursor.expect("to")?;
        let to = cursor.read_name()?;
        self.spend(self.measure_model())?;
        // In a subquery, the name may be another table's column.
        let ambiguous = self.remove_policies(|table, condition| {
            condition.0.iter().any(|token| token.name() == Some(from.as_str()))
                && condition.read_tables().any(|read| table == key || read.resolve() == *key)
        })?;
        if let Some(policy) = ambiguous.first() {
            let what = format!("renaming column {from}, which a subquery in {policy} may read,");
            return Err(refuse(&what, "Drop the policy first, and create it again afterwards."));
        }
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if table.find_column(&to).is_some() {
            return Err(SqlError::new("42701", format!("column \"{to}\" already exists")));
        }
        table.require_column(&from)?.name.clone_from(&to);
        table.rewritten_columns.extend([from.clone(), to.clone()]);
        table.column_grants.rename_column(&from, Some(&to));
        let rename = |name: &mut String| {
            if *name == from {
                name.clone_from(&to);
            }
        };
        let substitute = |source: &mut String| *source = replace_column(source, &from, &to);
        table.primary_key.iter_mut().for_each(rename);
        table.foreign_keys.iter_mut().flat_map(|it| &mut it.columns).for_each(rename);
        table.checks.iter_mut().map(|it| &mut it.expression).for_each(substitute);
        for policy in &mut table.policies {
            policy.using.iter_mut().chain(&mut policy.check).for_each(substitute);
        }
        for column in &mut table.columns {
            if let ValueSource::Generated(expression) = &mut column.source {
                substitute(expression);
            }
        }
        for index in &mut table.indexes {
            index.condition.iter_mut().for_each(substitute);
            for part in &mut index.keys {
                if part.is_expression {
                    substitute(&mut part.source);
                } else {
                    rename(&mut part.source);
                }
            }
        }
        let references = self.model.tables.values_mut().flat_map(|it| &mut it.foreign_keys);
        references.filter(|it| it.table == *key).flat_map(|it| &mut it.referred).for_each(rename);
        let owners = self.model.sequences.values_mut().filter_map(|it| it.owner.as_mut());
        owners.filter(|it| it.0 == *key).map(|it| &mut it.1).for_each(rename);
        (self.is_stale, self.revalidates_all) = (true, true);
        Ok(())
    }
}

/// Replaces a name wherever it is not a function, a qualifier or the type of a cast.
fn replace_column(expression: &str, from: &str, to: &str) -> String {
    let tokens = tokenize(expression);
    let (mut replaced, mut copied) = (String::new(), 0);
    for (at, token) in tokens.iter().enumerate().filter(|(_, it)| it.name() == Some(from)) {
        let is_cast = tokens[..at].last().is_some_and(|it| it.is(":"));
        if !is_cast && !TokenCursor(&tokens[at + 1..]).eat_any(&["(", "."]) {
            replaced.push_str(&expression[copied..token.offset]);
            replaced.push_str(&quote_name(to));
            copied = token.end;
        }
    }
    replaced + &expression[copied..]
}
