//! Determines whether SQL definitions can read the settings that describe an HTTP request, or
//! make a read send notifications.
//!
//! An example is a trigger that calls `current_setting('request.headers')`.

use aerodb_proto::{SqlDefinitions, SqlTableDeclaration, SqlTableSchema};
use aerodb_sql::{CodeFacts, CodeFeature, STORAGE_OPERATION_SETTING, SqlCatalog};

/// The settings that exist only if a definition reads them.
pub(crate) const REQUEST_SETTINGS: [&str; 4] =
    ["request.headers", "request.method", "request.path", STORAGE_OPERATION_SETTING];
/// The functions of the schema `storage` that read one of them.
const STORAGE_FUNCTIONS: [&str; 3] = ["operation", "allow_only_operation", "allow_any_operation"];

fn is_in_script(source: &str) -> bool {
    reads_request(&CodeFacts::of_script(source))
}

fn is_in_expression(source: &str) -> bool {
    !source.is_empty() && reads_request(&CodeFacts::of_expression(source))
}

/// Whether any function, trigger, view or domain may read a request setting.
pub(super) fn is_request_read(catalog: &SqlCatalog, definitions: &SqlDefinitions) -> bool {
    let mut domain_checks = definitions.domains.iter().flat_map(|domain| &domain.checks);
    catalog.functions().any(|function| reads_request(function.facts()))
        || catalog.all_triggers().any(|trigger| is_in_script(trigger.source()))
        || definitions.views.iter().any(|view| is_in_script(&view.query))
        || domain_checks.any(|check| is_in_expression(&check.expression))
        || is_in_script(&definitions.source)
}

/// Whether the definition of `table` may read a request setting.
pub(super) fn is_request_read_by_table(table: &SqlTableSchema) -> bool {
    let is_declared = |declaration: &SqlTableDeclaration| {
        let conditions = declaration.policies.iter().flat_map(|it| [&it.using, &it.check]);
        let predicates = declaration.indexes.iter().map(|index| &index.condition);
        let keys = declaration.indexes.iter().flat_map(|index| &index.keys);
        conditions.chain(predicates).flatten().any(|it| is_in_expression(it))
            || keys.filter(|key| key.is_expression).any(|key| is_in_expression(&key.source))
    };
    // The expressions of a declaration are much shorter than the source.
    table.declaration.as_deref().map_or_else(|| is_in_script(&table.source), is_declared)
        || table.columns.iter().any(|column| is_in_expression(&column.expression))
        || table.checks.iter().any(|check| is_in_expression(&check.expression))
}

/// Whether the analyzed code may read a request setting. Computed setting names (`None`), dynamic
/// SQL and code that cannot be parsed all count as reads.
fn reads_request(facts: &CodeFacts) -> bool {
    let is_called = |name: &&str| facts.calls.iter().any(|call| call.can_mean("storage", name));
    let mut settings = facts.read_settings.iter().map(Option::as_deref);
    settings.any(|name| name.is_none_or(|name| REQUEST_SETTINGS.contains(&name)))
        || STORAGE_FUNCTIONS.iter().any(is_called)
        || facts.has(CodeFeature::DynamicSql)
        || facts.has(CodeFeature::InvalidSyntax)
}

/// Whether a read policy of `tables` may call `pg_notify`.
pub(super) fn has_notifying_policy<'t>(
    catalog: &SqlCatalog,
    tables: impl Iterator<Item = &'t SqlTableSchema>,
) -> bool {
    let mut facts = CodeFacts::default();
    for policy in tables.filter_map(|it| it.declaration.as_ref()).flat_map(|it| &it.policies) {
        if let Some(condition) = &policy.using
            && matches!(policy.operation.as_str(), "all" | "select")
        {
            facts.merge(&CodeFacts::of_expression(condition));
        }
    }
    catalog.add_reachable_code(&mut facts);
    facts.calls.iter().any(|call| call.name == "pg_notify")
}
