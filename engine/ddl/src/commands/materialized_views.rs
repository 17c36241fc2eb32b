//! Materialized views. Each becomes a table for its rows, a view for its query, and a trigger that
//! names that view and refuses every write besides those of `REFRESH`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, MATERIALIZED_SCHEMA, SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::model::materialized_views::GUARD_FUNCTION;
use crate::model::{
    DefinitionModel, choose_name, describe_key, report_duplicate_relation, report_missing_relation,
};
use crate::rendering::{quote_key, quote_string};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::tokenize;

/// The internal suffix that [`split_creation`] adds to show that a `REFRESH` follows. Creation
/// without it is refused, because a policy could mistake the empty table for the query's result.
const REFRESH_FOLLOWS: &str = "aerodb refresh follows";
const DATA_CLAUSES: [&str; 2] = ["with no data", "with data"];

/// Splits `CREATE MATERIALIZED VIEW` into its definition and the statement that fills it.
pub(super) fn split_creation(text: &str) -> Option<[String; 2]> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.expect("create materialized view").ok()?;
    if cursor.ends_with(REFRESH_FOLLOWS) {
        return None;
    }
    let mut ahead = cursor;
    let is_optional = ahead.eat("if not exists");
    let name = quote_key(&ahead.read_key().ok()?);
    let definition = cursor.take_until(&DATA_CLAUSES);
    let data = cursor.eat_any(&DATA_CLAUSES).unwrap_or("with data");
    let mut refresh = format!("refresh materialized view {name} {data}");
    // With `IF NOT EXISTS`, this internal clause keeps an existing view from being refreshed.
    refresh.extend(is_optional.then_some(" aerodb if new"));
    cursor
        .is_done()
        .then(|| [format!("create materialized view {definition} {REFRESH_FOLLOWS}"), refresh])
}

impl DefinitionModel {
    /// The materialized view whose query is in `view`.
    pub(super) fn find_materialized_view(&self, view: &FullName) -> Option<&FullName> {
        if view.schema != MATERIALIZED_SCHEMA {
            return None;
        }
        self.tables().keys().find(|key| self.find_query_view(key).as_ref() == Some(view))
    }
}

impl DefinitionReader {
    /// Reads what follows `CREATE MATERIALIZED VIEW`.
    pub(super) fn create_materialized_view(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        if !cursor.ends_with(REFRESH_FOLLOWS) {
            let alternative = "Create it in a migration, or with `aerodb sql`.";
            return Err(refuse("creating a materialized view here", alternative));
        }
        let is_optional = cursor.eat("if not exists");
        let key = cursor.read_key()?;
        let columns = cursor.is_at("(").then(|| cursor.take_group()).transpose()?;
        let columns = columns.map(|names| format!("({names})")).unwrap_or_default();
        cursor.eat("using heap");
        if cursor.eat("with") {
            cursor.take_group()?;
        }
        cursor.eat_default_tablespace("tablespace");
        if cursor.is_at("using") || cursor.is_at("tablespace") {
            return Err(cursor.refuse_next("Remove this clause."));
        }
        cursor.expect("as")?;
        let query = cursor.take_until(&[REFRESH_FOLLOWS]);
        cursor.expect(REFRESH_FOLLOWS)?;
        if self.model.has_relation(&key) {
            return self.fail_unless(is_optional, report_duplicate_relation(&key));
        }
        let locate = |name: &str| FullName::new(MATERIALIZED_SCHEMA, name);
        let name = choose_name(&key.name, "", "query", |it| self.model.has_relation(&locate(it)));
        let table = quote_key(&key);
        let view = quote_key(&locate(&name));
        self.is_stale |= self.model.schemas.insert(MATERIALIZED_SCHEMA.to_owned());
        for statement in [
            format!("create view {view} {columns} with (security_invoker = on) as {query}"),
            format!("create table {table} as select * from {view} with no data"),
            format!(
                "create trigger \"!materialized view\" before insert or update or delete \
                 on {table} for each row execute function {GUARD_FUNCTION}({})",
                quote_string(&name)
            ),
        ] {
            self.apply_plain(&statement).map_err(|mut error| {
                error.position = None;
                error
            })?;
        }
        // A materialized view cannot have policies, so `auto_enable_rls` would close it for good.
        self.edit_table(&key, USE_COLLECTION_API)?.has_row_security = false;
        Ok(())
    }

    pub(super) fn drop_materialized_views(
        &mut self,
        keys: &[FullName],
        is_optional: bool,
        cascades: bool,
    ) -> SqlResult<()> {
        self.collect_routines();
        for key in keys.iter().filter(|key| self.model.find_query_view(key).is_none()) {
            if self.model.has_relation(key) {
                let message = format!("\"{}\" is not a materialized view", describe_key(key));
                return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
            }
            if !is_optional {
                return Err(report_missing_relation(key));
            }
        }
        self.drop_tables(keys, is_optional, cascades)
    }
}
