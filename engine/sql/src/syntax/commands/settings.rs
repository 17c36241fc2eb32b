//! Parses `SET name TO value`, which functions and jobs run as a call of `set_config`.

use crate::base::SqlResult;
use crate::base::quoting::quote_string;
use crate::syntax::rewrite::write_tokens;
use crate::syntax::tokens::TokenCursor;

/// The setting with the role that a connection has started with, which `RESET ROLE` restores.
pub(crate) const INITIAL_ROLE: &str = "aerodb.initial_role";

/// A `SET` statement.
pub(in crate::syntax) struct SettingSyntax {
    pub(in crate::syntax) name: String,
    /// Empty for `DEFAULT`.
    pub(in crate::syntax) values: Vec<String>,
    /// Whether the value ends with the transaction.
    is_local: bool,
}

impl SettingSyntax {
    pub(in crate::syntax) fn is_next(cursor: &TokenCursor<'_>) -> bool {
        cursor.is_at("set") && !cursor.is_at("set constraints")
    }

    pub(in crate::syntax) fn read(cursor: &mut TokenCursor<'_>) -> SqlResult<Self> {
        let is_local = cursor.is_at("set local");
        cursor.eat_any(&["set local", "set session", "set"]);
        let mut name = "timezone".to_owned();
        if !cursor.eat("time zone") {
            name = cursor.read_list(".", TokenCursor::read_name)?.join(".");
            cursor.eat_any(&["to", "="]);
        }
        let mut values = Vec::new();
        if !cursor.eat("default") {
            values = cursor.read_list(",", |cursor| {
                let value = cursor.read_string().or_else(|_| cursor.read_name());
                Ok(value.unwrap_or_else(|_| write_tokens(cursor.take_until(&[","]))))
            })?;
        }
        if !cursor.is_done() && !cursor.is_at(";") {
            refuse!(format!("this form of SET {name}"), "Write SET name TO value.");
        }
        Ok(Self { name, values, is_local })
    }

    /// Reads `RESET` of the role or of a custom setting, if that is next.
    pub(in crate::syntax) fn eat_reset(cursor: &mut TokenCursor<'_>) -> Option<Self> {
        let mut ahead = cursor.clone();
        ahead.expect("reset").ok()?;
        let name = ahead.read_list(".", TokenCursor::read_name).ok()?.join(".");
        if name != "role" && !name.contains('.') {
            return None;
        }
        *cursor = ahead;
        Some(Self { name, values: Vec::new(), is_local: false })
    }

    pub(in crate::syntax) fn write_call(&self) -> String {
        let name = quote_string(&self.name);
        let value = if self.values.is_empty() && self.name == "role" {
            format!("coalesce(pg_catalog.current_setting('{INITIAL_ROLE}', true), 'none')")
        } else if self.values.is_empty() {
            // A null resets the setting.
            "null".to_owned()
        } else {
            quote_string(&self.values.join(", "))
        };
        format!("pg_catalog.set_config({name}, {value}, {})", self.is_local)
    }
}
