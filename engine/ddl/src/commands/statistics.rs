//! DDL for extended statistics, which only the system catalog reports.
//!
//! A duplicate replaces the known object, and a missing one is not an error: earlier releases did
//! not store them, and reverting a migration does not remove them.

use aerodb_sql::{FullName, SqlResult};

use super::reader::DefinitionReader;
use crate::model::inert_parts::{ExtendedStatistics, InertPart, decode_key, identify_statistics};
use crate::model::{ObjectName, ObjectPart, choose_name, report_missing_relation};
use crate::syntax::cursor::StatementCursor;

/// The kinds of statistics on several columns, with their letters in `stxkind`.
const STATISTICS_KINDS: [(&str, &str); 3] =
    [("ndistinct", "d"), ("dependencies", "f"), ("mcv", "m")];
/// The letter of statistics on expressions.
const EXPRESSION_KIND: &str = "e";

impl DefinitionReader {
    fn add_inert_part(&mut self, relation: &FullName, inert: InertPart) {
        self.model.store_inert_part(relation, inert);
        self.touch_record(&ObjectName::Relation(relation.clone()));
    }

    pub(super) fn drop_inert_part(&mut self, relation: &FullName, part: &ObjectPart) {
        let object = ObjectName::Relation(relation.clone());
        self.model.objects.edit(&object).parts.remove(part);
        self.touch_record(&object);
    }

    /// Reads what follows `CREATE STATISTICS`.
    pub(super) fn create_statistics(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if not exists");
        let is_named = !cursor.is_at("on") && !cursor.is_at("(");
        let key = if is_named { Some(cursor.read_key()?) } else { None };
        let wanted = if cursor.is_at("(") {
            cursor.read_group(StatementCursor::read_name)?
        } else {
            Vec::new()
        };
        cursor.expect("on")?;
        let targets = cursor.read_list(|cursor| {
            let source = if cursor.is_at("(") {
                cursor.take_group()?
            } else {
                cursor.take_until(&[",", "from"])
            };
            Ok(decode_key(source))
        })?;
        cursor.expect("from")?;
        let table = cursor.read_table()?;
        if self.is_strict() && !self.model.has_object(&ObjectName::Relation(table.clone()), None) {
            return Err(report_missing_relation(&table));
        }

        let mut kinds = Vec::new();
        for (name, letter) in STATISTICS_KINDS {
            if targets.len() > 1 && (wanted.is_empty() || wanted.iter().any(|it| it == name)) {
                kinds.push(letter.to_owned());
            }
        }
        if targets.iter().any(|target| target.is_expression) {
            kinds.push(EXPRESSION_KIND.to_owned());
        }
        let exists =
            |key: &FullName| !self.model.list_holders(&identify_statistics(key)).is_empty();
        let key = key.unwrap_or_else(|| {
            let names: Vec<_> = targets
                .iter()
                .map(|it| if it.is_expression { "expr" } else { it.source.as_str() })
                .collect();
            let is_taken = |name: &str| exists(&FullName::new(table.schema.clone(), name));
            FullName::new(
                table.schema.clone(),
                choose_name(&table.name, &names.join("_"), "stat", is_taken),
            )
        });
        if is_optional && exists(&key) {
            return Ok(());
        }
        self.forget_statistics(&key);
        self.add_inert_part(
            &table,
            InertPart::from_statistics(&ExtendedStatistics { key, kinds, targets }),
        );
        Ok(())
    }

    /// Reads what follows `DROP STATISTICS`.
    pub(super) fn drop_statistics(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        cursor.eat("if exists");
        for key in cursor.read_list(StatementCursor::read_key)? {
            self.forget_statistics(&key);
        }
        cursor.read_cascade();
        Ok(())
    }

    fn forget_statistics(&mut self, key: &FullName) {
        let part = identify_statistics(key);
        for table in self.model.list_holders(&part) {
            self.drop_inert_part(&table, &part);
        }
    }
}
