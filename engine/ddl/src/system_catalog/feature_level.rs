//! Rejects definitions that use the system catalog while the cluster is below feature level 10.
//!
//! During a rolling upgrade, older nodes could not bind a stored definition such as `CREATE VIEW
//! names AS SELECT relname FROM pg_class`.

use aerodb_sql::catalog::names::BoundNames;
use aerodb_sql::{
    ExpressionContext, FullName, ObjectClass, SqlCatalog, SqlResult, SqlType, StructuredType,
};

use crate::model::{DefinitionModel, ValueSource};
use crate::syntax::cursor::refuse;

/// Whether `used` contains an OID alias type that older nodes lack: any except `regclass`.
fn contains_catalog_type(used: &SqlType) -> bool {
    match used {
        SqlType::Structured(StructuredType::ObjectName(class)) => *class != ObjectClass::Relation,
        SqlType::Array(element) => contains_catalog_type(element),
        SqlType::Row(row) => row.fields().iter().any(|(_, field)| contains_catalog_type(field)),
        _ => false,
    }
}

/// Fails if a view, function signature or table expression needs the system catalog. Function
/// bodies are not checked: they are bound when they run, so on older nodes only the call fails.
pub(crate) fn refuse_catalog_uses(model: &DefinitionModel, catalog: &SqlCatalog) -> SqlResult<()> {
    if is_used_by_views(model, catalog)
        || is_used_by_signatures(catalog)
        || is_used_by_tables(model, catalog)
    {
        let what = "a definition that uses the system catalog below feature level 10";
        return Err(refuse(what, "Finish the upgrade of all nodes."));
    }
    Ok(())
}

fn needs_system_catalog(names: SqlResult<BoundNames>) -> bool {
    names.is_ok_and(|names| names.needs_system_catalog)
}

fn is_used_by_views(model: &DefinitionModel, catalog: &SqlCatalog) -> bool {
    model.views.values().any(|view| needs_system_catalog(catalog.bind_query_names(&view.query)))
}

fn is_used_by_signatures(catalog: &SqlCatalog) -> bool {
    catalog.functions().any(|function| {
        contains_catalog_type(function.result_type())
            || function.inputs().any(|(_, input, _)| contains_catalog_type(input))
    })
}

fn is_used_by_tables(model: &DefinitionModel, catalog: &SqlCatalog) -> bool {
    // This built-in table is not among the model's tables, but it can have policies.
    let storage_objects = FullName::new("storage", "objects");
    model.tables.keys().chain([&storage_objects]).any(|key| {
        let context =
            ExpressionContext { table: Some(key.clone()), ..ExpressionContext::default() };
        list_expressions(model, key)
            .into_iter()
            .any(|source| needs_system_catalog(catalog.bind_expression_names(source, &context)))
    })
}

/// Returns the SQL of the policies, checks, defaults and generated columns of the table `key`.
fn list_expressions<'m>(model: &'m DefinitionModel, key: &FullName) -> Vec<&'m String> {
    let policies = model.list_policies_on(key).iter();
    let mut sources: Vec<_> = policies.flat_map(|it| it.using.iter().chain(&it.check)).collect();
    let Some(table) = model.tables.get(key) else { return sources };
    sources.extend(table.checks.iter().map(|check| &check.expression));
    for column in &table.columns {
        if let ValueSource::Default(source) | ValueSource::Generated(source) = &column.source {
            sources.push(source);
        }
    }
    sources
}
