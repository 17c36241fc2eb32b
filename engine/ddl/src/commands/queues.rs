//! The extension `pgmq`. It installs ordinary functions and tables, and each queue is two tables.

use aerodb_sql::{FullName, SqlResult, split_script};

use super::reader::DefinitionReader;
use crate::model::extensions::QUEUE_EXTENSION;
use crate::rendering::quote_string;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

/// Splits `SELECT pgmq.create('q')` or `pgmq.drop_queue` into a block that creates or drops the
/// tables and a query that updates the list of queues. One statement cannot do both.
pub(super) fn split_queue_call(text: &str) -> Option<[String; 2]> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat_any(&["select * from", "select from", "select"])?;
    let FullName { schema, name: function } = cursor.read_key().ok()?;
    let (define, record) = match (schema.as_str(), function.as_str()) {
        (QUEUE_EXTENSION, "create") => ("create_tables", "register_queue"),
        (QUEUE_EXTENSION, "drop_queue") => ("drop_tables", "unregister_queue"),
        _ => return None,
    };
    cursor.expect("(").ok()?;
    let name = quote_string(&cursor.read_string().ok()?);
    // A `$` in the name could end the dollar-quoted block.
    (cursor.eat(")") && cursor.is_done() && !name.contains('$')).then(|| {
        [
            // `NOTIFY pgrst` makes the block a definition, which the planner runs.
            format!("do $$ begin perform pgmq.{define}({name}); notify pgrst; end $$"),
            format!("select pgmq.{record}({name}) as \"{function}\""),
        ]
    })
}

impl DefinitionReader {
    /// Creates the objects in `queues.sql`. The extension itself is not recorded, because project
    /// files would then create those objects twice.
    pub(super) fn install_queues(&mut self) -> SqlResult<()> {
        self.model.extensions.remove(QUEUE_EXTENSION);
        if self.model.has_queues() {
            return Ok(());
        }
        let notices = self.notices.len();
        self.is_stale = true;
        for statement in split_script(include_str!("queues.sql"))? {
            self.apply_plain(statement).map_err(|mut error| {
                error.position = None;
                error
            })?;
        }
        // Notices about the extension's own SQL would mean nothing to the user.
        self.notices.truncate(notices);
        Ok(())
    }
}
