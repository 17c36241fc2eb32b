//! Compares two versions of a catalog, so that the later one can reuse what was compiled or bound
//! for the earlier one. A row type is identified by its address, which an unchanged table, view or
//! composite type keeps.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::names::{BoundNames, CatalogObject};
use super::{SqlCatalog, SqlFunction, SqlTable};
use crate::base::FullName;
use crate::value::{RowType, SqlType};

impl SqlType {
    /// Like `==`, except that row types must be the same object, and not merely have equal fields.
    pub fn is_identical(&self, other: &Self) -> bool {
        match (self.element().unwrap_or(self), other.element().unwrap_or(other)) {
            (Self::Row(left), Self::Row(right)) if !Arc::ptr_eq(left, right) => false,
            _ => self == other,
        }
    }

    /// Whether this is `row_type`, or has it as an element or a field at any depth.
    fn contains_row(&self, row_type: &Arc<RowType>) -> bool {
        let Self::Row(row) = self.element().unwrap_or(self) else { return false };
        Arc::ptr_eq(row, row_type) || row.fields.iter().any(|(_, it)| it.contains_row(row_type))
    }
}

/// Whether every call binds to the two lists of overloads in the same way.
fn are_same_overloads(left: &[Arc<SqlFunction>], right: &[Arc<SqlFunction>]) -> bool {
    let is_same = |left: &SqlFunction, right: &SqlFunction| {
        let mut types = left.parameter_types.iter().zip(&right.parameter_types);
        Arc::ptr_eq(&left.syntax, &right.syntax)
            // A `%TYPE` in the signature depends on a table, which may have changed.
            && !left.has_column_types()
            && left.input_variants == right.input_variants
            && types.all(|(left, right)| left.is_identical(right))
            // Without `RETURNS`, the result follows from the parameters.
            && (left.syntax.returns.is_none() || left.result.is_identical(&right.result))
    };
    left.len() == right.len() && left.iter().all(|it| right.iter().any(|other| is_same(it, other)))
}

impl SqlCatalog {
    /// Whether both catalogs have the same extensions, collations and domains. A change of these
    /// can affect any definition.
    fn has_same_environment(&self, other: &Self) -> bool {
        let mut domains = self.domains.values().zip(other.domains.values());
        self.extensions == other.extensions
            && self.collations == other.collations
            && self.declared_domains == other.declared_domains
            && self.domains.keys().eq(other.domains.keys())
            && domains.all(|(left, right)| {
                left.definition == right.definition
                    && left.field_types[0].is_identical(&right.field_types[0])
            })
    }

    /// The unqualified names of the relations, types and functions that may differ from those of
    /// `other`. Returns `None` if the catalogs differ in a way that can affect every definition.
    pub fn list_changed_names(&self, other: &Self) -> Option<BTreeSet<String>> {
        if !self.has_same_environment(other) {
            return None;
        }
        let types = self.types.list_differences(&other.types, SqlType::is_identical);
        let functions = self
            .functions
            .list_differences(&other.functions, |left, right| are_same_overloads(left, right));
        Some(types.into_iter().chain(functions).map(|key| key.name.clone()).collect())
    }

    /// Whether `names`, which were resolved in `other`, are certain to mean the same in this
    /// catalog.
    pub(crate) fn resolves_like(&self, other: &Self, names: &BoundNames) -> bool {
        let is_same_call = |key: &FullName| {
            [key.schema.as_str(), "public"].into_iter().all(|schema| {
                let overloads = self.list_overloads(schema, &key.name);
                are_same_overloads(overloads, other.list_overloads(schema, &key.name))
            })
        };
        let is_same = |object: &CatalogObject| {
            let key = object.key();
            if matches!(object, CatalogObject::Function { .. }) {
                return is_same_call(key);
            }
            match (self.types.get(key), other.types.get(key)) {
                (Some(left), Some(right)) => left.is_identical(right),
                // A domain is unchanged, because `has_same_environment` compares all of them.
                _ => self.domains.contains_key(key),
            }
        };
        self.has_same_environment(other)
            && !names.needs_system_catalog
            && names.dependencies().all(is_same)
            && names.other_calls.iter().all(is_same_call)
    }

    /// The row type of the composite type `schema.name`, if it has the same fields as `wanted`.
    pub fn find_same_composite(
        &self,
        schema: &str,
        name: &str,
        wanted: &RowType,
    ) -> Option<Arc<RowType>> {
        let key = FullName::new(schema, name);
        let SqlType::Row(known) = self.types.get(&key)? else { return None };
        let mut fields = known.fields.iter().zip(&wanted.fields);
        let is_same = **known == *wanted
            && known.declared == wanted.declared
            && fields.all(|((_, left), (_, right))| left.is_identical(right));
        // Exclude a domain over a composite type. It resolves to the row type of its base type, and
        // reusing that would give one row type two names.
        (is_same && !self.declared_domains.contains_key(&key)).then(|| known.clone())
    }

    /// Whether the signature of a function may depend on the columns of `table`.
    pub fn may_signature_use(&self, table: &SqlTable) -> bool {
        self.functions().any(|function| {
            let mut types = function.parameter_types.iter().chain([&function.result]);
            function.has_column_types() || types.any(|it| it.contains_row(&table.row_type))
        })
    }

    /// Whether the composite type or domain `schema.name` may contain a row of `table`.
    pub fn may_type_use(&self, schema: &str, name: &str, table: &SqlTable) -> bool {
        let found = self.types.get(&FullName::new(schema, name));
        found.is_some_and(|it| it.contains_row(&table.row_type))
    }

    /// The IDs of the tables and views whose triggers differ from those in `other`.
    pub fn list_retriggered(&self, other: &Self) -> Vec<u32> {
        let ids = self.triggers.list_differences(&other.triggers, |left, right| {
            let left = left.iter().map(|it| (it.source(), it.state));
            left.eq(right.iter().map(|it| (it.source(), it.state)))
        });
        ids.into_iter().copied().collect()
    }

    /// Removes `table` and its triggers, so that another version of it can be added.
    pub fn remove_table(&mut self, table: &SqlTable) {
        let key = table.full_name();
        self.tables.remove(&key);
        self.types.remove(&key);
        self.triggers.remove(&table.definition.id);
        self.set_partition_member(table, None);
        self.clear_plans();
        self.connection_paths = Arc::default();
    }
}
