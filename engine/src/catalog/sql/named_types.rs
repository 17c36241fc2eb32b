//! Registers stored collations, domains and composite types in the SQL interpreter's catalog. A
//! composite type can use a table's row type, so these are added in two passes: before and after
//! the tables.

use aerodb_proto::{SqlColumn, SqlCompositeType, SqlDefinitions, SqlDomain};
use aerodb_sql::{FullName, RowType, SqlCatalog, SqlResult, SqlType, TextOrder};

use super::DefinitionProblem;

fn describe_problem(schema: &str, name: &str, added: SqlResult<()>) -> Option<DefinitionProblem> {
    added.err().map(|error| DefinitionProblem { object: format!("type {schema}.{name}"), error })
}

/// Returns the problems of the collations that could not be added.
pub(crate) fn add_collations(
    catalog: &mut SqlCatalog,
    definitions: &SqlDefinitions,
) -> Vec<DefinitionProblem> {
    let mut problems = Vec::new();
    for it in &definitions.collations {
        match TextOrder::from_locale(&it.locale, !it.is_nondeterministic) {
            Ok(order) => {
                catalog.collations.insert(FullName::new(&it.schema, &it.name), order);
            }
            Err(error) => {
                let object = format!("collation {}.{}", it.schema, it.name);
                problems.push(DefinitionProblem { object, error });
            }
        }
    }
    problems
}

/// Returns the problems of the domains that could not be added.
pub(crate) fn add_domains(
    catalog: &mut SqlCatalog,
    definitions: &SqlDefinitions,
) -> Vec<DefinitionProblem> {
    let domains = definitions.domains.iter();
    domains
        .filter_map(|it| describe_problem(&it.schema, &it.name, add_domain(catalog, it)))
        .collect()
}

/// Adds the composite types that already resolve, and returns the others. Adding them before the
/// tables prevents a newer collection from taking a type's name.
pub(crate) fn add_early_composites<'d>(
    catalog: &mut SqlCatalog,
    definitions: &'d SqlDefinitions,
    previous: Option<&SqlCatalog>,
) -> Vec<&'d SqlCompositeType> {
    add_composites(catalog, definitions.composite_types.iter().collect(), previous)
}

/// Adds the composite types that had to wait for the tables, and returns their problems.
pub(crate) fn add_late_composites(
    catalog: &mut SqlCatalog,
    types: Vec<&SqlCompositeType>,
    previous: Option<&SqlCatalog>,
) -> Vec<DefinitionProblem> {
    let unresolved = add_composites(catalog, types, previous);
    let add = |it: &SqlCompositeType| {
        describe_problem(&it.schema, &it.name, add_composite(catalog, it, previous))
    };
    unresolved.into_iter().filter_map(add).collect()
}

/// Adds `types`, each after those of them that it contains. Returns the ones that do not resolve.
fn add_composites<'d>(
    catalog: &mut SqlCatalog,
    mut types: Vec<&'d SqlCompositeType>,
    previous: Option<&SqlCatalog>,
) -> Vec<&'d SqlCompositeType> {
    loop {
        let waiting = types.len();
        types.retain(|it| add_composite(catalog, it, previous).is_err());
        if types.len() == waiting {
            return types;
        }
    }
}

fn add_domain(catalog: &mut SqlCatalog, domain: &SqlDomain) -> SqlResult<()> {
    let checks = domain.checks.iter().map(|it| (it.name.clone(), it.expression.clone())).collect();
    catalog.add_domain(
        (domain.schema.as_str(), domain.name.as_str()),
        &domain.base_type,
        domain.not_null,
        checks,
    )
}

fn add_composite(
    catalog: &mut SqlCatalog,
    composite: &SqlCompositeType,
    previous: Option<&SqlCatalog>,
) -> SqlResult<()> {
    let resolve =
        |field: &SqlColumn| catalog.parse_type(&field.sql_type).map(|it| (field.name.clone(), it));
    let fields = composite.fields.iter().map(resolve).collect::<SqlResult<_>>()?;
    let declared = composite.fields.iter().map(|it| catalog.parse_declared_type(&it.sql_type));
    let row_type = RowType::with_declared(fields, &declared.collect::<SqlResult<Vec<_>>>()?)?;
    // The unchanged tables of `previous` are reused, and refer to the type by its address.
    let known = previous
        .and_then(|it| it.find_same_composite(&composite.schema, &composite.name, &row_type));
    catalog.add_type(&composite.schema, &composite.name, SqlType::Row(known.unwrap_or(row_type)))
}
