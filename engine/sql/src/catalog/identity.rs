//! Identifies types and functions as objects on which definitions can depend.

use std::sync::Arc;

use super::{SearchPath, SqlCatalog, SqlFunction, expand_search_path};
use crate::base::FullName;
use crate::catalog::names::{CatalogObject, InputType};
use crate::syntax::tree::QualifiedName;
use crate::value::SqlType;

impl SqlCatalog {
    /// The name of an enum, of a composite type, or of the relation that has this row type.
    pub(crate) fn find_type_key(&self, wanted: &SqlType) -> Option<&FullName> {
        if !matches!(wanted, SqlType::Row(_) | SqlType::Enum(_)) {
            return None;
        }
        let is_wanted = |(key, known): &(&FullName, &SqlType)| match (known, wanted) {
            (SqlType::Row(known), SqlType::Row(wanted)) => Arc::ptr_eq(known, wanted),
            (_, SqlType::Enum(wanted)) => key.schema == wanted.schema && key.name == wanted.name,
            _ => false,
        };
        self.types.iter().find(is_wanted).map(|(key, _)| key)
    }

    /// The relation or user-defined type `name`.
    pub(crate) fn identify_type(
        &self,
        name: &QualifiedName,
        path: SearchPath<'_>,
    ) -> Option<CatalogObject> {
        let key = expand_search_path(name, path)
            .find(|key| self.types.contains_key(key) || self.domains.contains_key(key))?;
        if self.tables.contains_key(&key) || self.views.contains_key(&key) {
            Some(CatalogObject::Relation(key))
        } else {
            Some(CatalogObject::Type(key))
        }
    }

    /// The object that stands for one of this catalog's functions.
    pub fn identify_function(&self, function: &SqlFunction) -> CatalogObject {
        let describe = |input: &SqlType| {
            let element = input.element().unwrap_or(input);
            let element = match self.find_type_key(element) {
                Some(key) => key.clone(),
                None => FullName::new("pg_catalog", element.to_string()),
            };
            InputType { element, is_array: input.element().is_some() }
        };
        let inputs = function.inputs().zip(&function.input_variants);
        let inputs = inputs.map(|((_, input, _), variant)| {
            variant.identify(input).unwrap_or_else(|| describe(input))
        });
        let (schema, name) = function.name();
        CatalogObject::Function { key: FullName::new(schema, name), inputs: inputs.collect() }
    }
}
