//! Parses `SET name TO value`, which functions and jobs run as a call of `set_config`.

use crate::base::SqlResult;
use crate::base::quoting::quote_string;
use crate::syntax::rewrite::write_tokens;
use crate::syntax::tokens::TokenCursor;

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

    pub(in crate::syntax) fn write_call(&self) -> String {
        let name = quote_string(&self.name);
        // A null resets the setting.
        let value = if self.values.is_empty() {
            "null".to_owned()
        } else {
            quote_string(&self.values.join(", "))
        };
        format!("pg_catalog.set_config({name}, {value}, {})", self.is_local)
    }
}
