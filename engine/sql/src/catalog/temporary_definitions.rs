//! Resolves the definitions and the names of temporary tables, which the catalog does not contain.

use std::sync::Arc;

use super::{SearchPath, SqlCatalog};
use crate::base::limits::{COLUMNS_MAX, too_complex};
use crate::base::{FullName, SqlResult, sqlstate};
use crate::catalog::names::choose_name;
use crate::catalog::system::LISTED_TEMPORARY_SCHEMA;
use crate::catalog::{ColumnDefinition, IndexDefinition, SqlTable, TableDefinition, TableField};
use crate::syntax::commands::table_commands::{
    KeySyntax, LikePart, TableElement, TemporaryTableSyntax,
};
use crate::syntax::keywords::{ColumnSource, IndexKind};
use crate::syntax::tree::QualifiedName;
use crate::value::{RowType, SqlType};

pub(crate) const TEMPORARY_SCHEMA: &str = "pg_temp";
/// The ID of every temporary table, which is just below those of views.
pub(crate) const TEMPORARY_TABLE_ID: u32 = (3 << 30) - 1;

pub(crate) fn is_temporary_schema(name: &str) -> bool {
    name == TEMPORARY_SCHEMA || name == LISTED_TEMPORARY_SCHEMA
}

/// Gives an unnamed index or unique key a name with the suffix `label` that is free in `table`.
pub(crate) fn name_key(table: &TableDefinition, key: &KeySyntax, label: &str) -> KeySyntax {
    let mut name = key.name.clone();
    if name.is_none() && key.kind != IndexKind::Primary {
        let is_taken = |name: &str| table.indexes.iter().any(|index| index.name == name);
        name = Some(choose_name(&table.name, &key.columns.join("_"), label, is_taken));
    }
    KeySyntax { name, columns: key.columns.clone(), kind: key.kind }
}

/// Adds a key or an index to a temporary table.
pub(crate) fn add_key(table: &mut TableDefinition, key: &KeySyntax) -> SqlResult<()> {
    let mut fields = Vec::new();
    for name in &key.columns {
        let Some(at) = table.columns.iter().position(|column| column.name == *name) else {
            bail!(sqlstate::UNDEFINED_COLUMN, "column \"{name}\" named in key does not exist")
        };
        table.columns[at].is_not_null |= key.kind == IndexKind::Primary;
        fields.push(TableField::Column(at));
    }
    let name = key.name.clone().unwrap_or_else(|| match key.kind {
        IndexKind::Primary => format!("{}_pkey", table.name),
        _ => format!("{}_{}_key", table.name, key.columns.join("_")),
    });
    let index = IndexDefinition { name, fields, kind: key.kind, is_partial: false };
    if !table.indexes.contains(&index) {
        table.indexes.push(index);
    }
    Ok(())
}

impl SqlCatalog {
    pub(crate) fn has_relation(&self, name: &QualifiedName, path: SearchPath<'_>) -> bool {
        self.find_view(name, path).is_some() || self.find_readable_table(name, path).is_ok()
    }

    /// Finds the temporary table `name` in `tables`. It hides a permanent relation of that name,
    /// unless `path` lists that relation's schema before `pg_temp`.
    pub(crate) fn find_temporary<'t>(
        &self,
        tables: &'t [Arc<SqlTable>],
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> Option<&'t Arc<SqlTable>> {
        let table = tables.iter().find(|table| table.definition.name == name.name)?;
        let path = path.unwrap_or_default();
        let is_visible = match (&name.schema, path.iter().position(|it| it == TEMPORARY_SCHEMA)) {
            (Some(schema), _) => is_temporary_schema(schema),
            (None, Some(end)) => !self.has_relation(name, Some(&path[..end])),
            (None, None) => true,
        };
        is_visible.then_some(table)
    }

    /// The current version of an enum or an array of enums. Other types are returned unchanged.
    pub(crate) fn refresh_enum(&self, former: &SqlType) -> SqlType {
        match former {
            SqlType::Array(element) => self.refresh_enum(element).to_array(),
            SqlType::Enum(known) => {
                let current =
                    self.types.get(&FullName::new(known.schema.clone(), known.name.clone()));
                current.unwrap_or(former).clone()
            }
            _ => former.clone(),
        }
    }

    /// Whether a function creates a temporary table with this name.
    pub(crate) fn can_be_temporary(&self, name: &QualifiedName) -> bool {
        let mut functions = self.functions.values().flatten();
        functions.any(|it| it.syntax.program.summary.temporary_tables.contains(&name.name))
    }

    /// Builds the definition for `CREATE TEMPORARY TABLE`. `selected` is the row type of its `AS`
    /// query, and `existing` lists the temporary tables that `LIKE` can copy.
    pub(crate) fn define_temporary(
        &self,
        syntax: &TemporaryTableSyntax,
        selected: Option<&RowType>,
        existing: &[Arc<SqlTable>],
        path: SearchPath<'_>,
    ) -> SqlResult<TableDefinition> {
        let mut columns = Vec::new();
        for (at, (name, column_type)) in selected.iter().flat_map(|it| &it.fields).enumerate() {
            let name = syntax.column_names.get(at).unwrap_or(name).clone();
            let column_type = column_type.clone();
            columns.push(ColumnDefinition {
                name,
                column_type,
                is_not_null: false,
                source: ColumnSource::Plain,
            });
        }
        let mut table = TableDefinition {
            id: TEMPORARY_TABLE_ID,
            schema: TEMPORARY_SCHEMA.to_owned(),
            name: syntax.name.clone(),
            columns,
            declared_types: selected.map(|it| it.declared.clone()).unwrap_or_default(),
            checks: syntax.checks.clone(),
            ..TableDefinition::default()
        };
        for element in &syntax.elements {
            self.add_temporary_columns(&mut table, element, existing, path)?;
        }
        syntax.keys.iter().try_for_each(|key| add_key(&mut table, key))?;
        Ok(table)
    }

    /// Adds columns and constraints to a temporary table. With `IF NOT EXISTS` (`is_optional`), a
    /// column that already exists is skipped, and so are its constraints.
    pub(crate) fn extend_temporary(
        &self,
        table: &mut TableDefinition,
        added: &[TemporaryTableSyntax],
        path: SearchPath<'_>,
    ) -> SqlResult<()> {
        let mut keys: Vec<&KeySyntax> = Vec::new();
        for clause in added {
            if let [TableElement::Column(column)] = &clause.elements[..]
                && table.columns.iter().any(|known| known.name == column.name)
            {
                if clause.is_optional {
                    continue;
                }
                bail!(sqlstate::DUPLICATE_COLUMN, "column \"{}\" already exists", column.name);
            }
            for element in &clause.elements {
                self.add_temporary_columns(table, element, &[], path)?;
            }
            table.checks.extend_from_slice(&clause.checks);
            keys.extend(&clause.keys);
        }
        // A key can name a column that a later clause adds.
        for key in keys {
            let key = name_key(table, key, "key");
            add_key(table, &key)?;
        }
        Ok(())
    }

    /// Gives `table` the primary and unique keys of `model`. Other indexes change no result.
    fn copy_keys(&self, table: &mut TableDefinition, model: &SqlTable) -> SqlResult<()> {
        let name_field = |field: &TableField| match field {
            TableField::Column(at) => model.definition.columns.get(*at).map(|it| it.name.clone()),
            TableField::Undeclared(_) => None,
        };
        let mut is_complete =
            self.triggers(model).iter().all(|trigger| trigger.enforced_constraint().is_none());
        for index in model.definition.indexes.iter().filter(|it| it.kind != IndexKind::Plain) {
            match index.fields.iter().map(name_field).collect::<Option<Vec<_>>>() {
                Some(columns) if !index.is_partial && !columns.is_empty() => {
                    let is_primary = index.fields == model.definition.indexed_key;
                    let kind = if is_primary { IndexKind::Primary } else { index.kind };
                    add_key(table, &KeySyntax { name: None, columns, kind })?;
                }
                _ => is_complete = false,
            }
        }
        if !is_complete {
            refuse!(
                "a partial, expression or exclusion constraint on a temporary table",
                "Add EXCLUDING INDEXES."
            );
        }
        Ok(())
    }

    /// Adds the column that `element` declares, or the columns that `LIKE model` copies. The
    /// model can be one of the `existing` temporary tables.
    fn add_temporary_columns(
        &self,
        table: &mut TableDefinition,
        element: &TableElement,
        existing: &[Arc<SqlTable>],
        path: SearchPath<'_>,
    ) -> SqlResult<()> {
        match element {
            TableElement::Column(column) => {
                table.declared_types.push(self.resolve_declared(&column.declared, path));
                table.columns.push(ColumnDefinition {
                    name: column.name.clone(),
                    column_type: self.resolve_type(&column.declared, path)?,
                    is_not_null: column.is_not_null || column.serial.is_some(),
                    source: column.source.clone(),
                });
            }
            TableElement::Like { model: name, parts } => {
                let view = self.find_view(name, path).map(|view| &view.table);
                let model = match self.find_temporary(existing, name, path).or(view) {
                    Some(model) => model,
                    None => self.find_readable_table(name, path)?,
                };
                let mut columns = model.definition.columns.clone();
                let primary_keys =
                    model.definition.indexes.iter().filter(|it| it.kind == IndexKind::Primary);
                for (at, column) in columns.iter_mut().enumerate() {
                    // An auto-generated primary key is nullable in the model's definition, so that
                    // inserts can omit it. The copy generates no values, and must be `NOT NULL`.
                    column.is_not_null |= primary_keys
                        .clone()
                        .any(|key| key.fields.contains(&TableField::Column(at)));
                    let is_copied = match column.source {
                        ColumnSource::Default(_) => parts.contains(&LikePart::Defaults),
                        ColumnSource::Generated(_) => parts.contains(&LikePart::Generated),
                        _ => false,
                    };
                    if !is_copied {
                        column.source = ColumnSource::Plain;
                    }
                }
                table.declared_types.extend_from_slice(&model.row_type.declared[..columns.len()]);
                table.columns.append(&mut columns);
                if parts.contains(&LikePart::Constraints) {
                    table.checks.extend_from_slice(&model.definition.checks);
                }
                if parts.contains(&LikePart::Indexes) {
                    self.copy_keys(table, model)?;
                }
            }
        }
        if table.columns.len() > COLUMNS_MAX {
            return Err(too_complex("columns_max", COLUMNS_MAX));
        }
        Ok(())
    }
}
