//! Foreign tables, which a replicated database cannot read. Each becomes a view that has its
//! columns and fails when it is read. Servers and options are not stored, since they hold secrets.

use aerodb_sql::SqlResult;

use super::reader::DefinitionReader;
use super::tables::COLUMN_OPTIONS;
use crate::model::{describe_key, report_duplicate_relation};
use crate::rendering::{quote_always, quote_key, quote_string};
use crate::syntax::cursor::{StatementCursor, refuse};

/// The function whose call fails with `0A000`.
const REFUSE_FUNCTION: &str = "aerodb_guards.refuse";
const SERVER_OBJECTS: [&str; 3] = ["foreign data wrapper", "server", "user mapping"];

/// A condition that fails because `what` is not supported.
pub(super) fn render_refusal(what: &str) -> String {
    format!("{REFUSE_FUNCTION}({})", quote_string(what))
}

impl DefinitionReader {
    /// Applies a statement about a foreign table or its server. Returns whether it is one.
    pub(super) fn apply_foreign_statement(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<bool> {
        let mut ahead = *cursor;
        let verb = ahead.eat_any(&["create", "alter", "drop", "grant", "revoke"]);
        if matches!(verb, Some("grant" | "revoke")) {
            ahead.take_until(&["on"]);
            if !ahead.is_at("on foreign server") && !ahead.is_at("on foreign data wrapper") {
                return Ok(false);
            }
            ahead.take_until(&[]);
        } else if verb.is_some() && ahead.eat_any(&SERVER_OBJECTS).is_some() {
            let has_tables = self.model.views.values().any(|it| it.query.contains(REFUSE_FUNCTION));
            if verb == Some("drop") && has_tables && ahead.tokens.contains("cascade") {
                return Err(refuse("CASCADE to foreign tables", "Drop them first."));
            }
            ahead.take_until(&[]);
            let message = "foreign servers are not stored, and their tables cannot be used";
            self.notify("warning", message.to_owned());
        } else if verb.is_none() || !ahead.eat("foreign table") {
            return Ok(false);
        } else if verb == Some("create") {
            self.create_foreign_table(&mut ahead)?;
        } else if verb == Some("alter") {
            self.alter_view(&mut ahead)?;
        } else {
            let is_optional = ahead.eat("if exists");
            let keys = ahead.read_list(StatementCursor::read_key)?;
            self.drop_views(&keys, is_optional, ahead.read_cascade())?;
        }
        *cursor = ahead;
        Ok(true)
    }

    fn create_foreign_table(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let (is_optional, key) = (cursor.eat("if not exists"), cursor.read_key()?);
        let stops = [&COLUMN_OPTIONS[..], &["options"][..]].concat();
        let columns = cursor.read_group(|cursor| {
            let (name, written) = (cursor.read_name()?, cursor.take_until(&stops));
            if !cursor.is_at(",") {
                cursor.take_until(&[","]);
            }
            Ok(format!("null::{written} as {}", quote_always(&name)))
        })?;
        cursor.expect("server")?;
        cursor.take_until(&[]);
        if self.model.has_relation(&key) {
            return self.fail_unless(is_optional, report_duplicate_relation(&key));
        }
        let name = describe_key(&key);
        let view = format!(
            "create view {} with (security_invoker = on) as select {} where {}",
            quote_key(&key),
            columns.join(", "),
            render_refusal(&format!("reading the foreign table {name}"))
        );
        self.apply_plain(&view).map_err(|mut error| {
            error.position = None;
            error
        })?;
        self.notify("warning", format!("foreign table {name} is defined, but using it fails"));
        Ok(())
    }
}
