//! Finds the tables, views and functions through which anonymous callers can read or write without
//! any policy. Such an object is called *open*.

use aerodb_sql::{FullName, SqlResult};

use super::{SchemaAdvisor, SchemaFinding};
use crate::rendering::quote_key;

impl SchemaAdvisor<'_> {
    /// Returns up to two findings: one for the open tables and views, and one for the
    /// `SECURITY DEFINER` functions that `anon` can call. Each names all of its objects, and has
    /// the `REVOKE` statement that makes them inaccessible to all clients.
    pub fn list_open_objects(&self) -> SqlResult<Vec<SchemaFinding>> {
        // The model lists a materialized view as both a table and a view. Count it only once.
        let views = self.model.views().keys().filter(|key| !self.model.tables().contains_key(key));
        let tables = self.model.tables().keys().filter(|key| self.is_open_table(key));
        let relations = tables.chain(views.filter(|key| self.is_open_view(key)));
        let relations: Vec<_> = relations.map(quote_key).collect();
        let definers = self.list_anonymous_definers()?.into_iter();
        let functions = definers.filter(|it| it.needed_by.is_none()).map(|it| it.object).collect();

        let mut findings = Vec::new();
        for (kind, names) in [("table", relations), ("function", functions)] {
            if !names.is_empty() {
                let object = names.join(", ");
                let sql = format!("revoke all on {kind} {object} from public, anon, authenticated");
                findings.push(SchemaFinding { object, sql: Some(sql), ..Default::default() });
            }
        }
        Ok(findings)
    }

    fn is_open_table(&self, key: &FullName) -> bool {
        let Some(table) = self.model.tables().get(key) else { return false };
        let mut grantees = table.grants.list_roles();
        !table.has_row_security && grantees.any(|it| self.can_reach("anon", &key.schema, it))
    }

    /// Whether `anon` can use the view with its owner's rights. A `security_invoker` view is not
    /// open, because it shows no more than its tables do.
    fn is_open_view(&self, key: &FullName) -> bool {
        let Some(view) = self.model.views().get(key) else { return false };
        !view.is_invoker
            && view.grants.list_roles().any(|role| self.can_reach("anon", &key.schema, role))
    }
}
