//! Adds domains, and resolves the types in signatures, where a domain stands for its base type.

use std::sync::Arc;

use crate::base::{FullName, SqlResult};
use crate::catalog::{
    ColumnDefinition, SearchPath, SqlCatalog, SqlTable, TableDefinition, expand_search_path,
};
use crate::syntax::keywords::ColumnSource;
use crate::syntax::tree::TypeSyntax;
use crate::value::{DeclaredDomain, SqlType};

/// Returns the placeholder type if `syntax` is `anyelement` or `anyarray`.
pub(crate) fn find_placeholder(syntax: &TypeSyntax) -> Option<SqlType> {
    let TypeSyntax::Named(name, _) = syntax else { return None };
    match (name.schema.as_deref(), name.name.as_str()) {
        (None | Some("pg_catalog"), "anyelement") => Some(SqlType::Unknown),
        (None | Some("pg_catalog"), "anyarray") => Some(SqlType::Unknown.to_array()),
        _ => None,
    }
}

impl SqlCatalog {
    /// Adds a domain. Each of `checks` is a constraint's name and its condition on `value`. A
    /// domain without constraints is just another name for `base`. Any other is stored as a table
    /// with the single column `value`, which carries the constraints.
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
        if let Some(placeholder) = find_placeholder(syntax) {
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
