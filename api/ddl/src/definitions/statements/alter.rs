//! Statements `ALTER`: dumps add keys and rules with them, and migrations change what is there.

use sqlparser::ast::{
    AlterColumnOperation, AlterPolicy, AlterPolicyOperation, AlterTable, AlterTableOperation,
    AlterType, AlterTypeAddValuePosition, AlterTypeOperation, RenameTableNameKind,
};

use super::SchemaReader;
use super::create::{role_name, set_default};
use crate::attached_partition;
use crate::definitions::sql::{name_of, table_name, type_text};
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::{SqlStatement, TableSchema};

impl SchemaReader {
    pub(super) fn alter_table(&mut self, change: AlterTable, source: &SqlStatement) {
        let (schema, name) = table_name(&change.name);
        let is_it = |table: &TableSchema| table.schema == schema && table.name == name;
        let Some(position) = self.schema.tables.iter().position(is_it) else {
            // Views, sequences and Supabase's own tables have owners and defaults, too.
            return;
        };
        let mut table = std::mem::take(&mut self.schema.tables[position]);
        for operation in change.operations {
            self.alter(&mut table, operation, source);
        }
        self.schema.tables[position] = table;
    }

    fn alter(
        &mut self,
        table: &mut TableSchema,
        operation: AlterTableOperation,
        source: &SqlStatement,
    ) {
        match operation {
            AlterTableOperation::AddConstraint { constraint, .. } => {
                let known = table.checks.len();
                self.add_constraint(table, constraint, source);
                for check in &mut table.checks[known..] {
                    check.is_unvalidated =
                        TokenCursor(&tokenize(&source.text)).contains(") not valid");
                }
            }
            AlterTableOperation::AddColumn { column_def, if_not_exists, .. } => {
                let name = name_of(&column_def.name);
                if !if_not_exists || table.columns.iter().all(|column| column.name != name) {
                    self.add_column(table, &column_def, source);
                }
            }
            AlterTableOperation::EnableRowLevelSecurity => table.row_security = true,
            AlterTableOperation::DisableRowLevelSecurity => table.row_security = false,
            AlterTableOperation::AlterColumn { column_name, op } => {
                let name = name_of(&column_name);
                let Some(column) = table.columns.iter_mut().find(|column| column.name == name)
                else {
                    return;
                };
                match op {
                    AlterColumnOperation::SetNotNull => column.not_null = true,
                    AlterColumnOperation::DropNotNull => column.not_null = false,
                    AlterColumnOperation::SetDefault { value } => set_default(column, &value),
                    AlterColumnOperation::DropDefault => {
                        (column.default, column.counts_up) = (None, false);
                    }
                    AlterColumnOperation::SetDataType { data_type, .. } => {
                        column.sql_type = type_text(&data_type);
                    }
                    AlterColumnOperation::AddGenerated { .. } => {
                        (column.counts_up, column.not_null) = (true, true);
                        let tokens = tokenize(&source.text);
                        let clause = TokenCursor(&tokens).after_each("add").next();
                        let start = clause.and_then(|clause| clause.0.first());
                        column.counter = start.map(|it| source.text[it.offset..].to_owned());
                    }
                    AlterColumnOperation::GenericOptions { .. } => {}
                }
            }
            AlterTableOperation::DropColumn { column_names, .. } => {
                for name in column_names.iter().map(name_of) {
                    let has_it = |columns: &[String]| columns.contains(&name);
                    table.columns.retain(|column| column.name != name);
                    table.foreign_keys.retain(|key| !has_it(&key.columns));
                    table.indexes.retain(|index| !has_it(&index.columns));
                    table.primary_key.retain(|column| *column != name);
                    self.rename_granted_column(table, &name, None);
                }
            }
            AlterTableOperation::DropConstraint { name, .. } => {
                let name = name_of(&name);
                table.foreign_keys.retain(|key| key.name != name);
                table.indexes.retain(|index| index.name != name);
                table.checks.retain(|check| check.name != name);
                if name == format!("{}_pkey", table.name) {
                    table.primary_key.clear();
                }
            }
            AlterTableOperation::RenameColumn { old_column_name, new_column_name } => {
                let (from, to) = (name_of(&old_column_name), name_of(&new_column_name));
                rename_column(table, &from, &to);
                self.rename_granted_column(table, &from, Some(&to));
            }
            AlterTableOperation::RenameTable { table_name: to } => {
                let (RenameTableNameKind::As(to) | RenameTableNameKind::To(to)) = to;
                let (former, name) = (table.name.clone(), table_name(&to).1);
                let was = (table.schema.clone(), former);
                let is_now = (table.schema.clone(), name.clone());
                for grant in &mut self.schema.grants {
                    if grant.schema == was.0 && grant.table.as_ref() == Some(&was.1) {
                        grant.table = Some(name.clone());
                    }
                }
                table.name = name;
                let others = self.schema.tables.iter_mut().chain([table]);
                for key in others.flat_map(|table| &mut table.foreign_keys) {
                    if key.table == was {
                        key.table = is_now.clone();
                    }
                }
            }
            // Partitions that `attached_partition` recognizes are merged into their table.
            AlterTableOperation::AttachPartitionOf { partition, .. }
                if attached_partition(&source.text).is_none() =>
            {
                let (_, part) = table_name(&partition);
                let text = format!("its partition {part} becomes a separate collection");
                let subject = format!("table {}.{}", table.schema, table.name);
                self.note(
                    source,
                    &subject,
                    &text,
                    "copy its documents into this collection if the app reads them from it",
                );
            }
            _ => {}
        }
    }

    pub(super) fn alter_type(&mut self, change: AlterType) {
        let (schema, name) = table_name(&change.name);
        let name = format!("{schema}.{name}");
        let Some((_, labels)) = self.schema.enums.iter_mut().find(|(known, _)| *known == name)
        else {
            return;
        };
        match change.operation {
            AlterTypeOperation::AddValue(add) if !labels.contains(&add.value.value) => {
                let place = |label: &str| labels.iter().position(|known| known == label);
                let at = match &add.position {
                    Some(AlterTypeAddValuePosition::Before(label)) => place(&label.value),
                    Some(AlterTypeAddValuePosition::After(label)) => {
                        place(&label.value).map(|at| at + 1)
                    }
                    None => None,
                };
                labels.insert(at.unwrap_or(labels.len()), add.value.value);
            }
            AlterTypeOperation::RenameValue(rename) => {
                for label in labels.iter_mut().filter(|label| **label == rename.from.value) {
                    label.clone_from(&rename.to.value);
                }
            }
            _ => {}
        }
    }

    pub(super) fn alter_policy(&mut self, change: AlterPolicy, source: &SqlStatement) {
        let name = name_of(&change.name);
        let Some(table) = self.table(&change.table_name) else { return };
        let Some(policy) = table.policies.iter_mut().find(|policy| policy.name == name) else {
            return;
        };
        match change.operation {
            AlterPolicyOperation::Rename { new_name } => policy.name = name_of(&new_name),
            AlterPolicyOperation::Apply { to, using, with_check } => {
                if let Some(roles) = to {
                    policy.roles = roles.iter().map(role_name).collect();
                }
                if let Some(using) = using {
                    policy.using = Some(using.to_string());
                }
                if let Some(check) = with_check {
                    policy.check = Some(check.to_string());
                }
                policy.place.clone_from(&source.place);
            }
        }
    }
}

fn rename_column(table: &mut TableSchema, from: &str, to: &str) {
    let keys = table.foreign_keys.iter_mut().flat_map(|key| &mut key.columns);
    let indexed = table.indexes.iter_mut().flat_map(|index| &mut index.columns);
    let names = table.columns.iter_mut().map(|column| &mut column.name);
    for name in keys.chain(indexed).chain(names).chain(&mut table.primary_key) {
        if name == from {
            to.clone_into(name);
        }
    }
}
