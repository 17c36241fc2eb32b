//! Converts the triggers on the `auth` tables. They ran as the database's owner, and now run as
//! `supabase_auth_admin` unless their function is `SECURITY DEFINER`.

use std::collections::BTreeSet;
use std::ops::Range;

use aerodb_engine::sql::StoredTrigger;
use aerodb_sql::FullName;
use aerodb_sql::catalog::names::apply_edits;

use super::AccessConversion;
use crate::commands::routines::make_definer;
use crate::model::ModelFunction;
use crate::rendering::quote_key;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::signatures::find_signature;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::triggers::TriggerParts;

/// Ends the name of the copy of a function that also serves the triggers of other tables.
const COPY_SUFFIX: &str = "_for_auth";

/// The function that a `CREATE FUNCTION` or `CREATE TRIGGER` statement names.
struct NamedFunction {
    key: FullName,
    /// Where the name is in the statement, including the space after it.
    bytes: Range<usize>,
}

impl NamedFunction {
    fn read(cursor: &mut StatementCursor<'_>) -> Option<Self> {
        cursor.eat_any(&["function", "procedure"])?;
        let start = cursor.offset();
        let key = cursor.read_key().ok()?;
        Some(Self { key, bytes: start..cursor.offset() })
    }

    /// The function that `source` creates, if it can be that of a trigger.
    fn of_definition(source: &str) -> Option<Self> {
        let tokens = tokenize(source);
        let mut cursor = StatementCursor::new(source, &tokens);
        cursor.take_until(&["function"]);
        let function = Self::read(&mut cursor)?;
        TokenCursor(&tokens).contains("returns trigger").then_some(function)
    }

    fn of_trigger(trigger: &StoredTrigger) -> Option<Self> {
        let tokens = tokenize(&trigger.source);
        let mut cursor = StatementCursor::new(&trigger.source, &tokens);
        cursor.take_until(&["execute"]);
        cursor.expect("execute").ok()?;
        Self::read(&mut cursor)
    }

    fn rename_in(self, source: &str, key: &FullName) -> String {
        apply_edits(source, vec![(self.bytes, quote_key(key))])
    }
}

fn is_on_auth_table(trigger: &StoredTrigger) -> bool {
    TriggerParts::read(&trigger.source).is_ok_and(|parts| parts.table.schema == "auth")
}

fn is_definer(source: &str) -> bool {
    TokenCursor(&tokenize(source)).contains("security definer")
}

fn list_functions<'t>(triggers: impl Iterator<Item = &'t StoredTrigger>) -> BTreeSet<FullName> {
    triggers.filter_map(NamedFunction::of_trigger).map(|function| function.key).collect()
}

impl AccessConversion<'_> {
    /// Makes the function of each such trigger `SECURITY DEFINER`. If other triggers use it too,
    /// they must not gain the owner's rights, so a copy is changed instead.
    pub(super) fn convert_auth_triggers(&mut self) {
        let service_triggers = self.model.service_triggers.iter();
        let wanted = list_functions(service_triggers.clone().filter(|it| is_on_auth_table(it)));
        if wanted.is_empty() {
            return;
        }
        let others = service_triggers.filter(|it| !is_on_auth_table(it));
        let shared = list_functions(others.chain(self.model.triggers.values().flatten()));

        for position in 0..self.model.functions.len() {
            let function = self.model.functions[position].clone();
            let Some(named) = NamedFunction::of_definition(&function.source) else { continue };
            let key = named.key.clone();
            if !wanted.contains(&key) || is_definer(&function.source) {
                continue;
            }
            let copy_key = FullName::new(&key.schema, format!("{}{COPY_SUFFIX}", key.name));
            let is_shared = shared.contains(&key);
            let source = if is_shared {
                named.rename_in(&function.source, &copy_key)
            } else {
                function.source.clone()
            };
            let Ok(source) = make_definer(&source) else { continue };
            // A file can have changed the body since the cluster was converted.
            let signature = find_signature(&source);
            let is_converted = |stored: &ModelFunction| {
                is_definer(&stored.source) && find_signature(&stored.source) == signature
            };
            if !self.cluster.is_none_or(|it| it.functions.iter().any(is_converted)) {
                continue;
            }
            if is_shared {
                self.model.functions.push(ModelFunction { source, ..function });
                self.redirect_auth_triggers(&key, &copy_key);
            } else {
                self.model.functions[position].source = source;
            }
        }
    }

    fn redirect_auth_triggers(&mut self, from: &FullName, to: &FullName) {
        for trigger in self.model.service_triggers.iter_mut().filter(|it| is_on_auth_table(it)) {
            if let Some(called) = NamedFunction::of_trigger(trigger)
                && called.key == *from
            {
                trigger.source = called.rename_in(&trigger.source, to);
            }
        }
    }
}
