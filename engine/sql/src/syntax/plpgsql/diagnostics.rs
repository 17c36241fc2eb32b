//! Parses PL/pgSQL's `RAISE` and `GET DIAGNOSTICS`. Each method starts after the statement's first
//! keyword.

use super::{ProgramParser, read_condition};
use crate::base::{SqlResult, sqlstate};
use crate::syntax::program::*;

impl ProgramParser<'_> {
    pub(super) fn read_raise(&mut self) -> SqlResult<RaiseSyntax> {
        let level =
            self.cursor.eat_any(&["exception", "warning", "notice", "info", "log", "debug"]);
        let mut raise = RaiseSyntax {
            level: level.filter(|level| *level != "exception"),
            ..Default::default()
        };
        if let Some(format) = self.cursor.eat_string() {
            let (mut part, mut characters) = (String::new(), format.chars().peekable());
            while let Some(character) = characters.next() {
                if character == '%' && characters.next_if_eq(&'%').is_none() {
                    raise.format.push(std::mem::take(&mut part));
                } else {
                    part.push(character);
                }
            }
            raise.format.push(part);
            while let Some(argument) = self.read_expression_after(&[","], &[",", "using"])? {
                raise.arguments.push(argument);
            }
            if raise.arguments.len() + 1 != raise.format.len() {
                bail!(sqlstate::SYNTAX_ERROR, "RAISE needs one parameter for each % in its format");
            }
        } else if !self.cursor.is_at("using") {
            let name = self.cursor.peek().to_string().to_lowercase();
            let code = read_condition(&mut self.cursor)?;
            raise.format.push(if name == "sqlstate" { code.to_string() } else { name });
            raise.code = Some(code);
        }
        while self.cursor.eat(if raise.options.is_empty() { "using" } else { "," }) {
            let options = [
                "errcode",
                "message",
                "detail",
                "hint",
                "constraint",
                "column",
                "table",
                "schema",
                "datatype",
            ];
            let Some(option) = self.cursor.eat_any(&options) else {
                return Err(self.cursor.reject("an option of RAISE"));
            };
            let value = self.read_expression_after(&["=", ":="], &[","])?;
            raise.options.push((option, value.ok_or_else(|| self.cursor.reject("="))?));
        }
        Ok(raise)
    }

    pub(super) fn read_diagnostics(&mut self) -> SqlResult<StatementKind> {
        let known: &[_] = if self.cursor.eat_any(&["stacked", "current"]) == Some("stacked") {
            &[
                "returned_sqlstate",
                "message_text",
                "pg_exception_detail",
                "pg_exception_hint",
                "pg_exception_context",
                "constraint_name",
                "column_name",
                "table_name",
                "schema_name",
                "pg_datatype_name",
            ]
        } else {
            &["row_count", "pg_context"]
        };
        let mut items = Vec::new();
        self.cursor.expect("diagnostics")?;
        while items.is_empty() || self.cursor.eat(",") {
            let target = self.read_target()?;
            let Some(item) =
                self.cursor.eat_any(&["=", ":="]).and_then(|_| self.cursor.eat_any(known))
            else {
                refuse!("this diagnostics item", &format!("Use {}.", known.join(", ")));
            };
            self.program.reads_error_context |= item == "pg_exception_context";
            self.program.reads_row_count |= item == "row_count";
            items.push((target, item));
        }
        Ok(StatementKind::Diagnostics(items))
    }
}
