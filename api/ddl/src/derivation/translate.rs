//! Passes the model to the translation that `aerodb move` also uses. Defaults, generated columns,
//! checks and triggers are left out, because the interpreter runs them.

use std::collections::BTreeSet;

use aerodb_engine::sql::SqlSchema;
use serde_json::Value;

use super::foreign_keys::is_service_key;
use super::index_forms::{apply_forms, note_unused};
use super::row_constraints::{adapt_constraints, lacks_native_form};
use crate::model::names::EXTENSIONS_SCHEMA;
use crate::model::plan::ProjectPlan;
use crate::model::roles::is_server_role;
use crate::model::source_schema::{
    DatabaseSchema, SchemaGrant, TableColumn, TableGrant, TableIndex, TableSchema,
};
use crate::model::{
    ColumnType, DefinitionModel, ElementType, IndexKey, ModelIndex, ModelTable, format_origin,
    is_key,
};
use crate::syntax::names::ObjectKey;
use crate::translation::columns::COMPOSITE_TYPE;
use crate::translation::plan_tables;

/// The part of a model that is translated.
pub(crate) struct TranslationScope<'m> {
    pub(crate) translated: BTreeSet<&'m ObjectKey>,
    /// The translated tables, and those on which they depend.
    pub(crate) described: BTreeSet<&'m ObjectKey>,
    /// Whether the policies of files are translated.
    pub(crate) has_files: bool,
}

/// The native form of the tables in `scope`.
pub(super) fn translate_tables(
    model: &DefinitionModel,
    compiled: &SqlSchema,
    scope: &TranslationScope<'_>,
) -> ProjectPlan {
    let mut schema = describe_database(model, compiled, &scope.described);
    super::role_access::resolve_roles(model, &mut schema);
    let mut plan = plan_tables(&schema, &|table| {
        let key = (table.schema.clone(), table.name.clone());
        scope.translated.contains(&key) || scope.has_files && is_key(&key, "storage", "objects")
    });
    if model.postgres_rules {
        super::role_access::exclude_custom_roles(&mut plan);
    }
    super::search_indexes::add_search_indexes(model, &scope.translated, &mut plan);
    adapt_constraints(model, &scope.translated, &mut plan);
    note_unused(model, compiled.catalog(), &scope.translated, &mut plan);
    for collection in &mut plan.collections {
        // The interpreter checks `NOT NULL`, after BEFORE triggers and with its SQLSTATE.
        if let Some(Value::Object(schema)) = collection.definition.get_mut("schema") {
            schema.remove("required");
            let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
            properties.into_iter().flat_map(|all| all.values_mut()).for_each(allow_null);
        }
    }
    plan
}

fn allow_null(property: &mut Value) {
    if let Some(name) = property.get_mut("type").filter(|name| name.is_string()) {
        *name = Value::Array(vec![name.take(), "null".into()]);
        if let Some(Value::Array(labels)) = property.get_mut("enum") {
            labels.push(Value::Null);
        }
    }
}

fn describe_database(
    model: &DefinitionModel,
    compiled: &SqlSchema,
    tables: &BTreeSet<&ObjectKey>,
) -> DatabaseSchema {
    let mut schema =
        DatabaseSchema { has_all_grants: true, runs_in_server: true, ..Default::default() };
    schema.interpreter = Some(compiled.catalog().clone());
    schema.exposed_schemas = model.exposed_schemas.iter().cloned().collect();
    schema.served_schemas = model.api_settings.hides_public.then(Vec::new);
    for (name, has_integer_ids) in &model.native_collections {
        let sql_type = if *has_integer_ids { "bigint" } else { "text" }.to_owned();
        let id = TableColumn { name: "id".into(), sql_type, not_null: true, ..Default::default() };
        schema.tables.push(TableSchema {
            schema: "public".to_owned(),
            name: name.clone(),
            columns: vec![id],
            primary_key: vec!["id".to_owned()],
            row_security: true,
            ..TableSchema::default()
        });
    }
    for (key, table) in tables.iter().filter_map(|key| model.tables.get_key_value(*key)) {
        schema.tables.push(describe_table(model, key, table));
        schema.grants.extend(table.column_grants.describe(key));
        let grants = table.grants.iter().filter(|(role, _)| !is_server_role(role));
        schema.grants.extend(grants.map(|(role, operation)| TableGrant {
            schema: key.0.clone(),
            table: Some(key.1.clone()),
            roles: vec![role.clone()],
            operations: vec![*operation],
            ..TableGrant::default()
        }));
    }
    schema.tables.push(TableSchema {
        schema: "storage".to_owned(),
        name: "objects".to_owned(),
        row_security: true,
        policies: model.file_policies.clone(),
        ..TableSchema::default()
    });
    let enums = model.enums.iter();
    schema.enums =
        enums.map(|(key, labels)| (format!("{}.{}", key.0, key.1), labels.clone())).collect();
    // The model lists every grant, so the default one on `public` must not be assumed.
    let public = || "public".to_owned();
    schema.schema_grants.push(SchemaGrant { schema: public(), role: public(), revoked: true });
    schema.schema_grants.extend(model.schema_usage.iter().map(|(name, role)| SchemaGrant {
        schema: name.clone(),
        role: role.clone(),
        revoked: false,
    }));
    // As in Supabase, every role can use this schema.
    schema.schema_grants.push(SchemaGrant {
        schema: EXTENSIONS_SCHEMA.to_owned(),
        role: public(),
        revoked: false,
    });
    schema
}

fn describe_table(model: &DefinitionModel, key: &ObjectKey, table: &ModelTable) -> TableSchema {
    let columns = table.columns.iter().map(|column| TableColumn {
        name: column.name.clone(),
        sql_type: if model.is_composite(&column.column_type) {
            COMPOSITE_TYPE.to_owned()
        } else {
            describe_type(model.resolve_type(&column.column_type))
        },
        not_null: column.is_not_null,
        is_inexact: table.inexact_columns.contains(&column.name),
        stored_form: model.find_stored_form(table, column),
        ..TableColumn::default()
    });
    let indexes = table.indexes.iter().filter(|index| !lacks_native_form(model, table, index));
    TableSchema {
        schema: key.0.clone(),
        name: key.1.clone(),
        columns: columns.collect(),
        primary_key: table.primary_key.clone(),
        foreign_keys: table.foreign_keys.iter().filter(|it| !is_service_key(it)).cloned().collect(),
        indexes: indexes
            .flat_map(|index| apply_forms(model, table, index, describe_index(table, index)))
            .collect(),
        row_security: table.has_row_security,
        policies: table.policies.clone(),
        place: format_origin(table.origin),
        ..TableSchema::default()
    }
}

pub(crate) fn describe_type(column_type: &ColumnType) -> String {
    let element = match &column_type.element {
        ElementType::BuiltIn(name) => match name.split_once('(') {
            Some(("timestamp", _)) => "timestamp without time zone".to_owned(),
            Some(("timestamptz", _)) => "timestamp with time zone".to_owned(),
            _ => name.clone(),
        },
        ElementType::Named((schema, name)) => format!("{schema}.{name}"),
    };
    if column_type.is_array { element + "[]" } else { element }
}

pub(crate) fn describe_index(table: &ModelTable, index: &ModelIndex) -> TableIndex {
    let describe = |key: &IndexKey| {
        let column = table.find_column(&key.source).filter(|_| !key.is_expression);
        let is_text = column.is_some_and(|it| describe_type(&it.column_type) == "text");
        if is_text && matches!(index.method.as_str(), "gin" | "gist" | "spgist") {
            // An ordered index would refuse long strings, and serve none of the same queries.
            format!("(show_trgm({}))", crate::rendering::quote_name(&key.source))
        } else if key.is_expression {
            format!("({})", key.source)
        } else if key.is_descending {
            format!("{} desc", key.source)
        } else {
            key.source.clone()
        }
    };
    TableIndex {
        name: index.name.clone(),
        columns: index.keys.iter().map(describe).collect(),
        unique: index.is_unique,
        method: index.method.clone(),
        condition: index.condition.clone(),
        nulls_equal: false,
        place: format_origin(index.origin),
    }
}
