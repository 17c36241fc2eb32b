//! The extension `pgmq`. It installs ordinary functions and tables, and each queue is two tables.

use aerodb_proto::SqlDefinitions;
use aerodb_sql::{SqlResult, split_script};

use super::reader::DefinitionReader;
use crate::model::extensions::QUEUE_EXTENSION;
use crate::rendering::quote_string;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;

const INSTALLATION: &str = include_str!("queues.sql");
const READ_PREFIX: &str = "create function pgmq.read(";
/// The body of `pgmq.read` in 0.2.0. It locks no rows, and fails on every attempt if the next
/// messages exceed a limit of the call.
const LEGACY_READ_BODY: &str = "
begin
  return query execute format(
    'with hidden as (
       update pgmq.%1$I set vt = $1, read_ct = read_ct + 1
       where msg_id in (select msg_id from pgmq.%1$I
                        where vt <= now() and ($3 or message @> $4) order by msg_id limit $2)
       returning msg_id, read_ct, enqueued_at, vt, message, headers)
     select * from hidden order by msg_id', pgmq.format_table_name(queue_name, 'q'))
    using now() + vt * interval '1 second', qty, conditional = '{}'::jsonb, conditional;
end ";

/// Gives `pgmq.read` its current body, unless a user has replaced the function. `pgmq.pop` stays
/// as it is, because its row lock would need the `UPDATE` privilege, which its callers may lack.
pub(crate) fn upgrade_queue_read(definitions: &mut SqlDefinitions) {
    let Some(body) = find_read_body() else { return };
    for function in &mut definitions.functions {
        if function.source.contains(READ_PREFIX) {
            function.source = function.source.replace(LEGACY_READ_BODY, body);
        }
    }
}

fn find_read_body() -> Option<&'static str> {
    let (_, definition) = INSTALLATION.split_once(READ_PREFIX)?;
    definition.split("$$").nth(1)
}

/// Splits `SELECT pgmq.create('q')` or `pgmq.drop_queue` into a block that creates or drops the
/// tables and a query that updates the list of queues. One statement cannot do both.
pub(super) fn split_queue_call(text: &str) -> Option<[String; 2]> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat_any(&["select * from", "select from", "select"])?;
    let (schema, function) = cursor.read_key().ok()?;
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
            format!("select pgmq.{record}({name})"),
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
        let notice_count = self.notices.len();
        self.is_stale = true;
        for statement in split_script(INSTALLATION)? {
            self.apply_plain(statement).map_err(|mut error| {
                error.position = None;
                error
            })?;
        }
        // Notices about the extension's own SQL would mean nothing to the user.
        self.notices.truncate(notice_count);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{LEGACY_READ_BODY, find_read_body};
    use crate::commands::script::classify_script;
    use crate::planning::upgrade::plan_upgrade;
    use crate::planning::{StoredCatalog, apply_plan, plan_statements};

    #[test]
    fn an_upgrade_replaces_only_the_released_read_function() {
        let empty = StoredCatalog::default();
        let statements = classify_script("create extension pgmq").unwrap();
        let plan = plan_statements(&empty, &statements).map_err(|it| it.error).unwrap();
        let current = find_read_body().unwrap();
        let install = |body: &str| {
            let mut stored = apply_plan(&empty, &plan);
            // Without this record, the definitions look like those of an earlier release.
            stored.definitions.file_translation = None;
            for function in &mut stored.definitions.functions {
                function.source = function.source.replace(current, body);
            }
            stored
        };
        let edited = LEGACY_READ_BODY.replace("read_ct + 1", "read_ct + 2");
        for (before, after) in [(LEGACY_READ_BODY, current), (edited.as_str(), edited.as_str())] {
            let functions = plan_upgrade(&install(before)).unwrap().definitions.functions;
            assert!(functions.iter().any(|function| function.source.contains(after)));
            assert_eq!(functions, install(after).definitions.functions);
        }
    }
}
