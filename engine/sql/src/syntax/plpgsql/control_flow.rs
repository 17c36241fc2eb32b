//! Parses PL/pgSQL's `IF`, `CASE`, loops, `EXIT`, `CONTINUE` and `RETURN`. Each method starts after
//! the statement's first keyword.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::ProgramParser;
use crate::base::{SqlResult, sqlstate};
use crate::syntax::program::*;
use crate::syntax::tokens::TokenCursor;
use crate::value::SqlType;

impl ProgramParser<'_> {
    pub(super) fn read_if(&mut self) -> SqlResult<StatementKind> {
        let mut arms = Vec::new();
        while arms.is_empty() || self.cursor.eat_any(&["elsif", "elseif"]).is_some() {
            let condition = self.read_expression(&["then"])?;
            self.cursor.expect("then")?;
            arms.push((condition, self.read_statements()?));
        }
        let otherwise =
            Some(if self.cursor.eat("else") { self.read_statements()? } else { Vec::new() });
        self.cursor.expect("end if")?;
        Ok(StatementKind::Branch { selector: None, arms, otherwise })
    }

    /// Reads `CASE`. Its selector is stored in a hidden variable, and each `WHEN` list becomes an
    /// `IN` test of that variable.
    pub(super) fn read_case(&mut self) -> SqlResult<StatementKind> {
        const SELECTOR: &str = "CASE selector";
        let (scope, mut selector, mut arms) = (self.scope, None, Vec::new());
        if !self.cursor.is_at("when") {
            let value = self.read_expression(&["when"])?;
            selector = Some((
                self.declare(VariableSyntax { name: SELECTOR.to_owned(), ..Default::default() })?,
                value,
            ));
        }
        while self.cursor.eat("when") {
            let mut tokens = self.cursor.take_until(&["then"]).to_vec();
            if selector.is_some() {
                let before = [
                    Token::make_word(SELECTOR, Some('"')),
                    Token::make_keyword("IN"),
                    Token::LParen,
                ];
                tokens.splice(0..0, before.map(TokenWithSpan::wrap));
                tokens.push(TokenWithSpan::wrap(Token::RParen));
            }
            let condition = self.add_expression(&tokens)?;
            self.cursor.expect("then")?;
            arms.push((condition, self.read_statements()?));
        }
        let otherwise = self.cursor.eat("else").then(|| self.read_statements()).transpose()?;
        self.cursor.expect("end case")?;
        self.scope = scope;
        Ok(StatementKind::Branch { selector, arms, otherwise })
    }

    fn read_for(&mut self, label: Option<&String>) -> SqlResult<LoopSource> {
        let header = self.cursor.clone().take_until(&["loop"]);
        let is_range = TokenCursor::new(header).take_until(&[".."]).len() < header.len();
        if !is_range {
            let targets = self.read_targets()?;
            self.cursor.expect("in")?;
            return Ok(LoopSource::Rows(targets, self.read_command(&["loop"])?));
        }
        let name = self.cursor.read_name()?;
        self.cursor.expect("in")?;
        let is_reverse = self.cursor.eat("reverse");
        let from = self.read_expression(&[".."])?;
        self.cursor.expect("..")?;
        let (to, step) = (
            self.read_expression(&["by", "loop"])?,
            self.read_expression_after(&["by"], &["loop"])?,
        );
        let variable = self.declare_typed(&name, SqlType::Int4)?;
        self.program.variables[variable].label = label.cloned();
        Ok(LoopSource::Range { variable, from, to, step, is_reverse })
    }

    pub(super) fn read_loop(
        &mut self,
        word: &str,
        label: Option<String>,
    ) -> SqlResult<StatementKind> {
        // `preparation` runs before the loop, and assigns the arguments of a cursor.
        let (scope, mut preparation) = (self.scope, Vec::new());
        let source = match word {
            "loop" => LoopSource::While(None),
            "while" => LoopSource::While(Some(self.read_expression(&["loop"])?)),
            "for" => match self.read_cursor_loop(&mut preparation)? {
                Some(source) => source,
                None => self.read_for(label.as_ref())?,
            },
            _ => {
                let targets = self.read_targets()?;
                let slice =
                    if self.cursor.eat("slice") { self.cursor.read_number()? as usize } else { 0 };
                self.cursor.expect("in array")?;
                LoopSource::Elements { targets, array: self.read_expression(&["loop"])?, slice }
            }
        };
        if word != "loop" {
            self.cursor.expect("loop")?;
        }
        self.enclosing.push((label.clone(), true));
        let body = self.read_statements()?;
        self.read_end("end loop", label.as_ref())?;
        self.enclosing.pop();
        self.scope = scope;
        Ok(self.prepend(preparation, StatementKind::Loop { label, source, body }))
    }

    pub(super) fn read_exit(&mut self, is_continue: bool) -> SqlResult<StatementKind> {
        let has_label = !self.cursor.is_at(";") && !self.cursor.is_at("when");
        let label = has_label.then(|| self.cursor.read_name()).transpose()?;
        let is_target = |(name, is_loop): &(Option<String>, bool)| {
            if has_label { *name == label && (*is_loop || !is_continue) } else { *is_loop }
        };
        if !self.enclosing.iter().any(is_target) {
            bail!(sqlstate::SYNTAX_ERROR, "EXIT or CONTINUE has no matching loop or label");
        }
        Ok(StatementKind::Exit {
            label,
            is_continue,
            condition: self.read_expression_after(&["when"], &[])?,
        })
    }

    pub(super) fn read_return(&mut self) -> SqlResult<StatementKind> {
        // In a function that returns one value, these words can name a variable.
        let is_variable = |word: &str| {
            self.cursor.is_at(word) && self.program.find_variable(self.scope, None, word).is_some()
        };
        let is_value = !self.rules.returns_set && (is_variable("next") || is_variable("query"));
        let form = if is_value { None } else { self.cursor.eat_any(&["next", "query"]) };
        if form.is_some() && !self.rules.returns_set {
            bail!(
                sqlstate::DATATYPE_MISMATCH,
                "cannot use RETURN NEXT or RETURN QUERY in a non-SETOF function"
            );
        }
        if form == Some("query") {
            return self.read_command(&[]).map(StatementKind::ReturnQuery);
        }
        let needs_value = self.rules.has_value && (form.is_some() || !self.rules.returns_set);
        if !needs_value && !self.cursor.is_at(";") {
            bail!(sqlstate::DATATYPE_MISMATCH, "RETURN cannot have a parameter in this function");
        }
        let value = needs_value.then(|| self.read_expression(&[])).transpose()?;
        Ok(if form.is_some() {
            StatementKind::ReturnNext(value)
        } else {
            StatementKind::Return(value)
        })
    }
}
