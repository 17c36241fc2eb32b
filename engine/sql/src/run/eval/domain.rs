//! Domains (`CREATE DOMAIN`): checks function arguments, results, variables and casts against their
//! constraints.
//!
//! A domain is represented as a table whose only column, `value`, has its type and constraints.

use std::sync::Arc;

use crate::base::{FullName, SqlResult, sqlstate};
use crate::catalog::{
    ColumnDefinition, DomainColumn, SearchPath, SqlCatalog, SqlFunction, SqlTable, TableDefinition,
    expand_search_path,
};
use crate::run::SqlSession;
use crate::syntax::keywords::ColumnSource;
use crate::syntax::tree::{QualifiedName, TypeSyntax};
use crate::value::{DeclaredDomain, SqlType, SqlValue};

impl SqlCatalog {
    /// Adds a domain. `checks` are pairs of a name and an expression of `value`. Without any
    /// constraint, the domain is just another name for `base`.
    pub fn add_domain(
        &mut self,
        (schema, name): (&str, &str),
        base: &str,
        is_not_null: bool,
        checks: Vec<(String, String)>,
    ) -> SqlResult<()> {
        let key = FullName::new(schema, name);
        let mut declared = self.parse_declared_type(base)?.without_domain();
        let declared_types = vec![declared.clone()];
        declared.domain = Some(DeclaredDomain { key: Arc::new(key.clone()), is_array: false });
        let base = self.parse_type(base)?;
        self.declared_domains.insert(key.clone(), declared);
        if !is_not_null && checks.is_empty() {
            return self.add_type(schema, name, base);
        }
        let value = ColumnDefinition {
            name: "value".to_owned(),
            column_type: base,
            is_not_null,
            source: ColumnSource::Plain,
        };
        let definition = TableDefinition {
            name: name.to_owned(),
            columns: vec![value],
            declared_types,
            checks,
            ..Default::default()
        };
        let domain = crate::base::contain_panics(|| SqlTable::new(definition))?;
        self.domains.insert(key, Arc::new(domain));
        Ok(())
    }

    /// Finds the constrained domain that `syntax` names. For an array, looks up the element type.
    pub(crate) fn find_domain(
        &self,
        syntax: &TypeSyntax,
        path: SearchPath<'_>,
    ) -> Option<&Arc<SqlTable>> {
        if let TypeSyntax::Array(element) = syntax {
            return self.find_domain(element, path);
        }
        let TypeSyntax::Named(name, _) = syntax else { return None };
        expand_search_path(name, path).find_map(|key| self.domains.get(&key))
    }

    /// Resolves a type in a signature, where a domain stands for its base type. PostgreSQL ignores
    /// lengths and precisions there.
    pub(crate) fn resolve_signature_type(&self, syntax: &TypeSyntax) -> SqlResult<SqlType> {
        if let Some(placeholder) = crate::bind::expr::polymorphic::find_placeholder(syntax) {
            return Ok(placeholder);
        }
        match self.find_domain(syntax, None) {
            Some(domain) if matches!(syntax, TypeSyntax::Array(_)) => {
                Ok(domain.field_types[0].base().to_array())
            }
            Some(domain) => Ok(domain.field_types[0].base()),
            None => Ok(self.resolve_type(syntax, None)?.base()),
        }
    }
}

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
