//! Resolves the names of relations, functions and types. An unqualified name is looked up in each
//! schema of the search path in turn.

use std::sync::Arc;

use super::{SearchPath, SqlCatalog, SqlFunction, expand_search_path};
use crate::base::{FullName, SqlError, SqlResult, sqlstate};
use crate::builtins;
use crate::catalog::absent::{
    can_be_built_in, explain_missing_type, is_absent_type, report_absent,
};
use crate::catalog::{SqlTable, SqlView, TableDefinition, TableField, system};
use crate::syntax::keywords::{ColumnSource, IndexKind};
use crate::syntax::sql_json::SQL_JSON_FUNCTIONS;
use crate::syntax::tree::{QualifiedName, TypeSyntax};
use crate::value::{DeclaredType, SqlType, TextOrder};

/// The maximum length of a table's name, as in PostgreSQL.
const TABLE_NAME_BYTES_MAX: usize = 63;

/// The name of the primary key's column, if it has only one.
fn find_id_column(table: &TableDefinition) -> Option<&str> {
    let key = table.indexes.iter().find(|index| index.kind == IndexKind::Primary)?;
    let [TableField::Column(at)] = key.fields[..] else { return None };
    Some(&table.columns[at].name)
}

fn name_id_sequence(table: &TableDefinition) -> Option<FullName> {
    Some(FullName::new(table.schema.clone(), table.id_sequence.clone()?))
}

impl SqlCatalog {
    /// The order of a built-in or user-defined collation.
    pub(crate) fn find_collation(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> SqlResult<TextOrder> {
        if matches!(name.schema.as_deref(), None | Some("pg_catalog"))
            && let Some(order) = TextOrder::find_built_in(&name.name)
        {
            return Ok(order);
        }
        let order = expand_search_path(name, path).find_map(|key| self.collations.get(&key));
        order.copied().ok_or_else(|| {
            error!(sqlstate::UNDEFINED_OBJECT, "collation \"{name}\" does not exist")
        })
    }

    /// A table that can be written to.
    pub(crate) fn find_table(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> SqlResult<&Arc<SqlTable>> {
        let table = self.find_readable_table(name, path)?;
        if table.is_system {
            refuse!(format!("changing the system relation \"{name}\""), "Use a DDL statement.");
        }
        Ok(table)
    }

    /// A table, or else a system relation.
    pub(crate) fn find_readable_table(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> SqlResult<&Arc<SqlTable>> {
        if self.find_view(name, path).is_some() {
            refuse!(format!("changing the view \"{name}\""), "Use the table that it reads.");
        }
        // Report pgsodium tables as unsupported only if the app has created the extension.
        // Otherwise they are ordinary missing relations.
        if self.extensions.iter().any(|it| it == "pgsodium") {
            builtins::refuse_pgsodium_object(name)?;
        }
        if let Some(table) = expand_search_path(name, path).find_map(|key| self.tables.get(&key)) {
            return Ok(table);
        }
        if expand_search_path(name, path).any(|key| self.sequences.contains_key(&key)) {
            return Err(error!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "sequence \"{name}\" cannot be used as a table in a write or definition"
            )
            .restricted());
        }
        let table = system::find_relation(name, path)?;
        table.ok_or_else(|| self.report_missing_table(name, path))
    }

    fn report_missing_table(&self, name: &QualifiedName, path: SearchPath<'_>) -> SqlError {
        let mut error = error!(sqlstate::UNDEFINED_TABLE, "relation \"{name}\" does not exist");
        let mut partitions = self.tables.values().flat_map(|it| &it.definition.shared_partitions);
        if partitions.any(|it| expand_search_path(name, path).any(|key| key == it.name)) {
            let hint = "A partition has its name again once all nodes are upgraded and the leader \
                        has converted its table. Until then, use that table.";
            error.hint = Some(hint.to_owned());
        }
        error
    }

    /// The sequence `name`, unless a table on the path has that name.
    pub(crate) fn find_readable_sequence(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> Option<FullName> {
        if expand_search_path(name, path).any(|key| self.tables.contains_key(&key)) {
            return None;
        }
        expand_search_path(name, path).find(|key| self.sequences.contains_key(key))
    }

    /// The view `name`, unless a table precedes it on the path.
    pub(crate) fn find_view(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> Option<&Arc<SqlView>> {
        if self.views.is_empty() {
            return None;
        }
        let mut keys =
            expand_search_path(name, path).take_while(|key| !self.tables.contains_key(key));
        keys.find_map(|key| self.views.get(&key))
    }

    /// The sequence that fills a column.
    pub(crate) fn find_serial_sequence(
        &self,
        (table, column): (&str, &str),
        path: SearchPath<'_>,
    ) -> SqlResult<Option<FullName>> {
        let table = &self.find_table(&QualifiedName::parse(table)?, path)?.definition;
        let Some(found) = table.columns.iter().find(|it| it.name == column) else {
            bail!(
                sqlstate::UNDEFINED_COLUMN,
                "column \"{column}\" of relation \"{}\" does not exist",
                table.name
            );
        };
        let key = match &found.source {
            ColumnSource::Default(source) | ColumnSource::Identity(source)
                if !source.is_empty() =>
            {
                let call = source.strip_prefix("nextval('").and_then(|it| it.strip_suffix("')"));
                let Some(literal) = call else { return Ok(None) };
                let name = QualifiedName::parse(&literal.replace("''", "'"))?;
                expand_search_path(&name, path).find(|key| self.sequences.contains_key(key))
            }
            _ if table.id_sequence.is_some() && find_id_column(table) == Some(column) => {
                name_id_sequence(table)
            }
            // A `serial` column still owns its sequence after `DROP DEFAULT`.
            _ => Some(FullName::new(table.schema.clone(), format!("{}_{column}_seq", table.name)))
                .filter(|key| self.sequences.contains_key(key)),
        };
        Ok(key)
    }

    /// Finds the ID sequence of a renamed table by `TABLE_COLUMN_seq` with its current names, which
    /// is what earlier versions called it.
    fn find_renamed_counter(&self, FullName { schema, name }: &FullName) -> Option<FullName> {
        let stem = name.strip_suffix("_seq")?;
        stem.match_indices('_').take_while(|(at, _)| *at <= TABLE_NAME_BYTES_MAX).find_map(
            |(at, _)| {
                let table =
                    &self.tables.get(&FullName::new(schema.clone(), &stem[..at]))?.definition;
                if find_id_column(table)? == &stem[at + 1..] {
                    name_id_sequence(table)
                } else {
                    None
                }
            },
        )
    }

    pub(crate) fn find_sequence(&self, name: &str, path: SearchPath<'_>) -> SqlResult<String> {
        let parsed = QualifiedName::parse(name)?;
        let key = expand_search_path(&parsed, path).find(|key| self.sequences.contains_key(key));
        let key = key.or_else(|| {
            expand_search_path(&parsed, path).find_map(|key| self.find_renamed_counter(&key))
        });
        key.map(|FullName { schema, name }| format!("{schema}.{name}"))
            .ok_or_else(|| error!(sqlstate::UNDEFINED_TABLE, "relation \"{name}\" does not exist"))
    }

    /// The overloads on the path. A function hides any with the same input types in later schemas.
    pub(crate) fn find_functions(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> Vec<&Arc<SqlFunction>> {
        let mut visible: Vec<&Arc<SqlFunction>> = Vec::new();
        for function in
            expand_search_path(name, path).filter_map(|key| self.functions.get(&key)).flatten()
        {
            let inputs: Vec<_> = function.inputs().map(|(_, input, _)| input.clone()).collect();
            if !visible
                .iter()
                .any(|earlier| earlier.has_signature(&inputs, &function.input_variants))
            {
                visible.push(function);
            }
        }
        visible
    }

    /// What `syntax` declares besides the type to which it resolves.
    pub(crate) fn resolve_declared(
        &self,
        syntax: &TypeSyntax,
        path: SearchPath<'_>,
    ) -> DeclaredType {
        match syntax {
            TypeSyntax::BuiltIn(built_in) => DeclaredType::default().fit(built_in),
            TypeSyntax::String(string_type) => (*string_type).into(),
            TypeSyntax::Array(element) => self.resolve_declared(element, path).to_array(),
            TypeSyntax::Named(name, _) => self
                .identify_type(name, path)
                .and_then(|named| self.declared_domains.get(named.key()).cloned())
                .unwrap_or_default(),
            TypeSyntax::TypeOf(parts, _) => {
                self.find_declared_column(parts, path).unwrap_or_default()
            }
        }
    }

    fn find_declared_column(&self, parts: &[String], path: SearchPath<'_>) -> Option<DeclaredType> {
        let (column, relation) = parts.split_last()?;
        let relation = QualifiedName::from_parts(relation.to_vec()).ok()?;
        let row_type = match self.find_view(&relation, path) {
            Some(view) => &view.row_type,
            None => &self.find_readable_table(&relation, path).ok()?.row_type,
        };
        Some(row_type.declared[row_type.find(column)?].clone())
    }

    pub(crate) fn resolve_type(
        &self,
        syntax: &TypeSyntax,
        path: SearchPath<'_>,
    ) -> SqlResult<SqlType> {
        match syntax {
            TypeSyntax::BuiltIn(built_in) => Ok(built_in.clone()),
            TypeSyntax::String(_) => Ok(SqlType::Text),
            TypeSyntax::Array(element) => match self.resolve_type(element, path)? {
                array @ SqlType::Array(_) => Ok(array),
                element => Ok(element.to_array()),
            },
            TypeSyntax::Named(name, _) if self.find_domain(syntax, path).is_some() => {
                let what = format!("the domain {name} in this position");
                refuse!(what, "Use its base type.")
            }
            TypeSyntax::Named(name, _) => {
                let named = expand_search_path(name, path).find_map(|key| self.types.get(&key));
                let named = named.or(builtins::http::find_type(name));
                if named.is_none()
                    && let Some(table) = system::find_relation(name, path)?
                {
                    return Ok(SqlType::Row(table.row_type.clone()));
                }
                // The extension can be installed in any schema.
                if named.is_none()
                    && let Some(built_in) = SqlType::from_replaceable_name(&name.name)
                {
                    return Ok(built_in);
                }
                if named.is_none() && can_be_built_in(name) && is_absent_type(&name.name) {
                    return Err(report_absent(&format!("the type {name}"), "Use text or jsonb."));
                }
                named.cloned().ok_or_else(|| {
                    let error =
                        error!(sqlstate::UNDEFINED_OBJECT, "type \"{name}\" does not exist");
                    explain_missing_type(&name.name, error)
                })
            }
            TypeSyntax::TypeOf(parts, _) => {
                let Some((column, table @ [_, ..])) = parts.split_last() else {
                    bail!(
                        sqlstate::UNDEFINED_OBJECT,
                        "variable \"{}\" does not exist",
                        parts.join(".")
                    );
                };
                let relation = QualifiedName::from_parts(table.to_vec())?;
                if let Some(view) = self.find_view(&relation, path) {
                    let field = view.row_type.fields.iter().find(|field| field.0 == *column);
                    let missing =
                        || error!(sqlstate::UNDEFINED_COLUMN, "column \"{column}\" does not exist");
                    return field.map(|field| field.1.clone()).ok_or_else(missing);
                }
                let table = self.find_readable_table(&relation, path)?;
                table.find_field(column)?;
                Ok(table
                    .row_type
                    .find(column)
                    .map_or(SqlType::Dynamic, |at| table.field_types[at].clone()))
            }
        }
    }
}

/// Whether `name` is a built-in function, or syntax that is written like one.
pub(super) fn is_built_in_call(name: &QualifiedName) -> bool {
    !builtins::find_function(name).is_empty()
        || SQL_JSON_FUNCTIONS.contains(&name.name.as_str())
        || matches!(
            name.name.as_str(),
            "coalesce" | "nullif" | "row" | "pg_typeof" | "grouping" | "merge_action"
        )
}
