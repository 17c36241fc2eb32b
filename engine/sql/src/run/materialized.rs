//! `REFRESH MATERIALIZED VIEW`. The rows are in a table, whose guard trigger names the view that
//! has the query.

use crate::catalog::{SearchPath, TriggerAction};
use crate::syntax::tree::QualifiedName;
use crate::{MATERIALIZED_SCHEMA, SqlResult, SqlSession};

fn quote_relation(schema: &str, name: &str) -> String {
    format!("\"{}\".\"{}\"", schema.replace('"', "\"\""), name.replace('"', "\"\""))
}

impl SqlSession<'_> {
    /// Replaces the rows of the materialized view `name` by the result of its query.
    pub(crate) fn refresh_view(&mut self, name: &str, path: SearchPath<'_>) -> SqlResult<()> {
        self.meter.spend(8 * name.len())?;
        let (catalog, name) = (self.catalog, QualifiedName::parse(name)?);
        let is_view = catalog.find_view(&name, path).is_some();
        let table = (!is_view).then(|| catalog.find_table(&name, path)).transpose()?;
        let mut triggers = table.into_iter().flat_map(|table| catalog.triggers(table));
        let guard = triggers.find(|trigger| trigger.action == TriggerAction::Materialized);
        let Some((table, query)) = table.zip(guard.and_then(|it| it.syntax.arguments.first()))
        else {
            bail!("42809", "\"{}\" is not a materialized view", name.name);
        };
        if !self.is_definer && !self.host.caller().is_owner {
            bail!("42501", "must be owner of materialized view {}", name.name);
        }
        let table = quote_relation(&table.definition.schema, &table.definition.name);
        let query = quote_relation(MATERIALIZED_SCHEMA, query);
        let was_refreshing = std::mem::replace(&mut self.is_refreshing, true);
        let result = self.run_generated(&format!("delete from {table}")).and_then(|()| {
            self.run_generated(&format!("insert into {table} select * from {query}"))
        });
        self.is_refreshing = was_refreshing;
        result
    }
}
