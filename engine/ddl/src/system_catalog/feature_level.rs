//! Keeps the system catalog out of stored definitions until all nodes have it.

use aerodb_sql::names::BoundNames;
use aerodb_sql::{ExpressionContext, ObjectClass, SqlCatalog, SqlResult, SqlType, StructuredType};

use crate::model::{DefinitionModel, ValueSource};
use crate::syntax::cursor::refuse;
use crate::syntax::names::ObjectKey;

fn has_new_type(used: &SqlType) -> bool {
    match used {
        SqlType::Structured(StructuredType::ObjectName(class)) => *class != ObjectClass::Relation,
        SqlType::Array(element) => has_new_type(element),
        SqlType::Row(row) => row.fields().iter().any(|(_, field)| has_new_type(field)),
        _ => false,
    }
}

/// Refuses what nodes below feature level 10 cannot bind. The bodies of functions are bound when
/// they run, so on those nodes only the call fails.
pub(crate) fn refuse_catalog_uses(model: &DefinitionModel, catalog: &SqlCatalog) -> SqlResult<()> {
    let is_needed = |names: SqlResult<BoundNames>| names.is_ok_and(|it| it.needs_system_catalog);
    let objects = ("storage".to_owned(), "objects".to_owned());
    let mut tables = model.tables.keys().chain([&objects]);
    let is_used = model.views.values().any(|view| is_needed(catalog.bind_query_names(&view.query)))
        || catalog.functions().any(|function| {
            has_new_type(function.result_type())
                || function.inputs().any(|(_, input, _)| has_new_type(input))
        })
        || tables.any(|key| {
            let context =
                ExpressionContext { table: Some(key.clone()), ..ExpressionContext::default() };
            list_expressions(model, key)
                .into_iter()
                .any(|source| is_needed(catalog.bind_expression_names(source, &context)))
        });
    if is_used {
        let what = "a definition that uses the system catalog below feature level 10";
        return Err(refuse(what, "Finish the upgrade of all nodes."));
    }
    Ok(())
}

fn list_expressions<'m>(model: &'m DefinitionModel, key: &ObjectKey) -> Vec<&'m String> {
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
