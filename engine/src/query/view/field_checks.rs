//! Checks a query against field-level permissions.

use aerodb_proto::Collection;

use super::ListQuery;
use crate::catalog::field_access::{FieldAccess, FieldDenied, top_field};
use crate::document::json::FieldPath;

impl FieldAccess {
    /// Checks the fields that a query reads, before policies are added to its filter.
    ///
    /// # Errors
    /// If it filters, sorts, groups, aggregates, selects or excerpts a hidden field.
    pub fn check_query(
        &self,
        collection: &Collection,
        query: &ListQuery,
    ) -> Result<(), FieldDenied> {
        if self.is_all() {
            return Ok(());
        }
        // Without `..`, so that a new member of a query has to be considered here.
        let ListQuery {
            filter,
            select,
            excerpts,
            order,
            grouping,
            policy_conditions: _,
            cursor_revision: _,
            limit: _,
            bytes_max: _,
            offset: _,
            cursor: _,
            count: _,
            as_of: _,
            caller: _,
        } = query;
        if let Some(filter) = filter {
            self.check_filter(collection, filter)?;
        }
        let mut paths: Vec<&FieldPath> = excerpts.iter().collect();
        paths.extend(select.iter().flat_map(|select| select.paths()));
        match grouping {
            // The order of groups refers to the fields of the response.
            Some(grouping) => grouping.each_path(&mut |path| paths.push(path)),
            None => paths.extend(order.keys().iter().map(|key| &key.path)),
        }
        paths.into_iter().try_for_each(|path| self.check(top_field(path)))
    }
}
