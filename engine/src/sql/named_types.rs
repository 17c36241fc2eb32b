//! Adds the stored domains and composite types to an interpreter catalog that has the enums.

use aerodb_proto::{SqlColumn, SqlCompositeType, SqlDefinitions, SqlDomain};
use aerodb_sql::{RowType, SqlCatalog, SqlResult, SqlType};

use super::DefinitionProblem;

/// Returns the problems of the types that could not be added.
pub(super) fn add_named_types(
    catalog: &mut SqlCatalog,
    definitions: &SqlDefinitions,
) -> Vec<DefinitionProblem> {
    let mut problems = Vec::new();
    let mut report = |schema: &str, name: &str, added: SqlResult<()>| {
        let object = format!("type {schema}.{name}");
        problems.extend(added.err().map(|error| DefinitionProblem { object, error }));
    };
    for domain in &definitions.domains {
        report(&domain.schema, &domain.name, add_domain(catalog, domain));
    }
    for composite in &definitions.composite_types {
        report(&composite.schema, &composite.name, add_composite(catalog, composite));
    }
    problems
}

fn add_domain(catalog: &mut SqlCatalog, domain: &SqlDomain) -> SqlResult<()> {
    let base = catalog.parse_type(&domain.base_type)?;
    let checks = domain.checks.iter().map(|it| (it.name.clone(), it.expression.clone())).collect();
    catalog.add_domain(
        (domain.schema.as_str(), domain.name.as_str()),
        base,
        domain.not_null,
        checks,
    )
}

fn add_composite(catalog: &mut SqlCatalog, composite: &SqlCompositeType) -> SqlResult<()> {
    let resolve =
        |field: &SqlColumn| catalog.parse_type(&field.sql_type).map(|it| (field.name.clone(), it));
    let fields = composite.fields.iter().map(resolve).collect::<SqlResult<_>>()?;
    catalog.add_type(&composite.schema, &composite.name, SqlType::Row(RowType::new(fields)?))
}
