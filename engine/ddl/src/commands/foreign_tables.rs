//! Foreign tables and servers. AeroDB cannot read them, but accepts their DDL so that the rest of a
//! migration can run. A foreign table becomes a view that has its columns and fails when it is
//! read. Options are not stored, since they can hold secrets.

use aerodb_sql::{CodeFacts, SqlResult};

use super::reader::DefinitionReader;
use super::tables::COLUMN_OPTIONS;
use crate::model::{
    AnnotationKind, ObjectName, ObjectPart, describe_key, report_duplicate_relation,
};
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
        // Parse with a copy, so that `cursor` stays put for other statements. `take_until(&[])`
        // discards the rest of the statement.
        let mut ahead = *cursor;
        let verb = ahead.eat_any(&["create", "alter", "drop", "grant", "revoke"]);
        if matches!(verb, Some("grant" | "revoke")) {
            // Privileges on servers and wrappers are accepted and ignored.
            ahead.take_until(&["on"]);
            if !ahead.is_at("on foreign server") && !ahead.is_at("on foreign data wrapper") {
                return Ok(false);
            }
            ahead.take_until(&[]);
        } else if let Some(verb) = verb
            && let Some(kind) = ahead.eat_any(&SERVER_OBJECTS)
        {
            if verb == "drop" && ahead.ends_with("cascade") && self.has_foreign_tables() {
                return Err(refuse("CASCADE to foreign tables", "Drop them first."));
            }
            match kind {
                "server" => self.record_server(&mut ahead, verb, ObjectName::ForeignServer)?,
                "user mapping" => {}
                _ => self.record_server(&mut ahead, verb, ObjectName::ForeignWrapper)?,
            }
            ahead.take_until(&[]);
            let message =
                "the options of foreign servers are not stored, and their tables cannot be used";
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

    fn has_foreign_tables(&self) -> bool {
        let mut calls =
            self.model.views().values().flat_map(|view| CodeFacts::of_script(&view.query).calls);
        calls.any(|call| call.to_string() == REFUSE_FUNCTION)
    }

    /// Applies `CREATE`, `DROP` or `ALTER ... RENAME` to a foreign server or data wrapper. An
    /// unknown name is not an error, because earlier releases did not store these objects.
    fn record_server(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        verb: &str,
        identify: fn(String) -> ObjectName,
    ) -> SqlResult<()> {
        cursor.eat_any(&["if not exists", "if exists"]);
        for name in cursor.read_list(StatementCursor::read_name)? {
            let object = identify(name);
            if verb == "create" {
                // This creates the entry, which is all that represents a server or wrapper.
                self.model.objects.edit(&object);
                cursor.tokens.take_until(&["foreign"]);
                if cursor.eat("foreign data wrapper") {
                    self.set_wrapper(&object, cursor.read_name()?);
                }
            } else if verb == "drop" {
                for dropped in self.list_servers(&object).into_iter().chain([object]) {
                    self.model.objects.remove(&dropped);
                }
            } else if cursor.eat("rename to") {
                let renamed = cursor.read_name()?;
                self.model.objects.edit(&object);
                self.model.objects.rename(&object, &identify(renamed.clone()));
                for server in self.list_servers(&object) {
                    self.set_wrapper(&server, renamed.clone());
                }
            }
        }
        Ok(())
    }

    /// Records the wrapper of `server`. An unknown one is added, as an extension may provide it.
    fn set_wrapper(&mut self, server: &ObjectName, wrapper: String) {
        self.model.objects.edit(&ObjectName::ForeignWrapper(wrapper.clone()));
        self.model.objects.annotate(server, AnnotationKind::Wrapper, vec![wrapper]);
    }

    /// The servers that use `object`, if it is a wrapper.
    fn list_servers(&self, object: &ObjectName) -> Vec<ObjectName> {
        let ObjectName::ForeignWrapper(name) = object else { return Vec::new() };
        let identities = &self.model.objects;
        let uses_wrapper = |server: &&ObjectName| {
            identities
                .find_annotation(server, &ObjectPart::WHOLE, AnnotationKind::Wrapper)
                .is_some_and(|it| it.contains(name))
        };
        identities.names().filter(uses_wrapper).cloned().collect()
    }

    fn create_foreign_table(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if not exists");
        let key = cursor.read_key()?;
        if !cursor.is_at("(") || cursor.is_at("( )") {
            return Err(refuse("a foreign table without its own columns", "List the columns."));
        }
        let stops = [&COLUMN_OPTIONS[..], &["options"][..]].concat();
        // Keep only the name and type of each column: `id int not null` becomes `null::int as
        // "id"`.
        let columns = cursor.read_group(|cursor| {
            let name = cursor.read_name()?;
            let written = cursor.take_until(&stops);
            if !cursor.is_at(",") {
                cursor.take_until(&[","]);
            }
            Ok(format!("null::{written} as {}", quote_always(&name)))
        })?;
        if !cursor.eat("server") {
            return Err(cursor.refuse_next("Remove this clause."));
        }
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
