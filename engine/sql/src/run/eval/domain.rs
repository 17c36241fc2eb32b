//! Domains (`CREATE DOMAIN`): checks function arguments, results, variables and casts against their
//! constraints.
//!
//! A domain is represented as a table whose only column, `value`, has its type and constraints.

use crate::base::{FullName, SqlResult, sqlstate};
use crate::catalog::{DomainColumn, SearchPath, SqlFunction};
use crate::run::SqlSession;
use crate::syntax::tree::{QualifiedName, TypeSyntax};
use crate::value::{SqlType, SqlValue};

impl SqlSession<'_> {
    /// Fails if a column of a function's `result` violates its declared domain.
    pub(in crate::run) fn check_result_domains(
        &mut self,
        function: &SqlFunction,
        result: &SqlValue,
    ) -> SqlResult<()> {
        if self.catalog.domains.is_empty() {
            return Ok(());
        }
        let syntax = &function.syntax;
        let outputs = function.outputs.iter().map(|slot| &syntax.parameters[*slot].declared);
        let columns = outputs.chain(syntax.returns.iter().filter(|_| function.outputs.is_empty()));
        let rows =
            if function.returns_set() { result.items() } else { std::slice::from_ref(result) };
        for (at, declared) in columns.enumerate() {
            if self.catalog.find_domain(declared, None).is_none() {
                continue;
            }
            for row in rows {
                let value =
                    if function.outputs.len() > 1 { row.items().get(at) } else { Some(row) };
                value.map_or(Ok(()), |value| self.check_domain(declared, value))?;
            }
        }
        Ok(())
    }

    /// Fails if the domain of `column` does not allow its value in `row`.
    pub(in crate::run) fn check_domain_column(
        &mut self,
        column: &DomainColumn,
        row: &[SqlValue],
    ) -> SqlResult<()> {
        self.check_named_domain(&column.domain, column.is_array, &row[column.position])
    }

    /// Fails if a field of `row` violates its domain. A null field counts as missing.
    pub(crate) fn check_field_domains(&mut self, row: &SqlValue) -> SqlResult<()> {
        let SqlValue::Row(row_type, values) = row else { return Ok(()) };
        for (declared, value) in row_type.declared.iter().zip(values.iter()) {
            if let Some(domain) = &declared.domain
                && !value.is_null()
            {
                self.check_named_domain(&domain.key, domain.is_array, value)?;
            }
        }
        Ok(())
    }

    pub(crate) fn check_named_domain(
        &mut self,
        domain: &FullName,
        is_array: bool,
        value: &SqlValue,
    ) -> SqlResult<()> {
        let FullName { schema, name } = domain.clone();
        let named = TypeSyntax::Named(
            QualifiedName { schema: Some(schema), name },
            crate::base::SourcePosition::default(),
        );
        let declared = if is_array { TypeSyntax::Array(Box::new(named)) } else { named };
        self.check_domain(&declared, value)
    }

    /// Fails if `declared` is a domain that does not allow `value`.
    pub(crate) fn check_domain(
        &mut self,
        declared: &TypeSyntax,
        value: &SqlValue,
    ) -> SqlResult<()> {
        self.check_domain_on(declared, None, value)
    }

    /// Like [`Self::check_domain`], but resolves the type name in the search path `path`.
    pub(in crate::run) fn check_domain_on(
        &mut self,
        declared: &TypeSyntax,
        path: SearchPath<'_>,
        value: &SqlValue,
    ) -> SqlResult<()> {
        let Some(domain) = self.catalog.find_domain(declared, path).cloned() else { return Ok(()) };
        if let TypeSyntax::Array(element) = declared {
            return value
                .clone()
                .flatten()
                .items()
                .iter()
                .try_for_each(|item| self.check_domain_on(element, path, item));
        }
        let (name, types) = (&domain.definition.name, &domain.field_types);
        if value.is_null() && domain.definition.columns[0].is_not_null {
            bail!(sqlstate::NOT_NULL_VIOLATION, "domain {name} does not allow null values");
        }
        // The base type can have a length or a precision.
        let row = [value.clone().cast(&types[0].base(), &types[0], &mut self.meter)?];
        for (constraint, check) in &domain.checks {
            // A check can call a function that takes the domain, so limit the recursion depth.
            let author = self.find_table_author(&domain);
            let result = self
                .descend(|it| it.evaluate_standalone(author, check, &row, types, &SqlType::Bool))?;
            if result == SqlValue::Bool(false) {
                let error = error!(
                    sqlstate::CHECK_VIOLATION,
                    "value for domain {name} violates check constraint \"{constraint}\""
                );
                return Err(error.with_constraint(constraint));
            }
        }
        Ok(())
    }
}
