//! Runs `REFRESH MATERIALIZED VIEW`.
//!
//! A materialized view is stored as a table with the rows, and a view in [`MATERIALIZED_SCHEMA`]
//! with the query. A guard trigger on the table blocks other writes, and its argument names that
//! view.

use crate::base::quoting::quote_always;
use crate::base::{SqlResult, sqlstate};
use crate::catalog::{MATERIALIZED_SCHEMA, SearchPath, TriggerAction};
use crate::run::SqlSession;
use crate::syntax::tree::QualifiedName;

fn quote_relation(schema: &str, name: &str) -> String {
    format!("{}.{}", quote_always(schema), quote_always(name))
}

/// How a materialized view is refreshed.
#[derive(Clone, Copy)]
pub(crate) struct RefreshOptions {
    /// False for `WITH NO DATA`, after which the view cannot be read.
    pub(crate) has_data: bool,
    /// Whether the refresh is part of `CREATE ... IF NOT EXISTS`, which must not change an existing
    /// view.
    pub(crate) is_initial: bool,
    /// `CONCURRENTLY`, which needs a populated view.
    pub(crate) is_concurrent: bool,
}

impl SqlSession<'_> {
    /// Replaces the rows of the materialized view `name` by the result of its query.
    pub(crate) fn refresh_view(
        &mut self,
        name: &str,
        options: RefreshOptions,
        path: SearchPath<'_>,
    ) -> SqlResult<()> {
        self.meter.spend(8 * name.len())?;
        let (catalog, name) = (self.catalog, QualifiedName::parse(name)?);
        let is_view = catalog.find_view(&name, path).is_some();
        let table = (!is_view).then(|| catalog.find_table(&name, path)).transpose()?;
        let mut triggers = table.into_iter().flat_map(|table| catalog.triggers(table));
        let guard = triggers.find(|trigger| trigger.action == TriggerAction::Materialized);
        let Some((table, query)) = table.zip(guard.and_then(|it| it.syntax.arguments.first()))
        else {
            bail!(sqlstate::WRONG_OBJECT_TYPE, "\"{}\" is not a materialized view", name.name);
        };
        if !self.owns_table(table) {
            bail!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "must be owner of materialized view {}",
                name.name
            );
        }
        let was_populated = self.host.is_populated(table)?;
        if options.is_initial && was_populated.is_some() {
            return Ok(());
        }
        if options.is_concurrent && (was_populated == Some(false) || !options.has_data) {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "CONCURRENTLY cannot be used with a materialized view without data"
            );
        }
        if was_populated != Some(options.has_data) {
            self.host.set_populated(table, options.has_data)?;
        }
        let author = self.find_table_author(table);
        let table = quote_relation(&table.definition.schema, &table.definition.name);
        let query = quote_relation(MATERIALIZED_SCHEMA, query);
        let was_refreshing = std::mem::replace(&mut self.is_refreshing, true);
        let result = self.run_as_author(author, |session| {
            session.run_generated(&format!("delete from {table}"))?;
            if !options.has_data {
                return Ok(());
            }
            session.run_generated(&format!("insert into {table} select * from {query}"))
        });
        self.is_refreshing = was_refreshing;
        result
    }
}
