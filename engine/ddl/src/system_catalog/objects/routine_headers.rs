//! Reads the declared types and the options of a function. The interpreter does not keep them all:
//! it treats `varchar` as `text`, and `IMMUTABLE` as `STABLE`.

use aerodb_sql::SqlResult;
use sqlparser::ast::Expr;

use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{TokenKind, tokenize};
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::snapshot::CatalogSnapshot;
use crate::translation::sql::{parse_expression, text_of};

/// The words that can follow the type of the result.
const OPTION_WORDS: [&str; 18] = [
    "as",
    "begin",
    "called",
    "cost",
    "external",
    "immutable",
    "language",
    "leakproof",
    "not",
    "parallel",
    "return",
    "returns",
    "rows",
    "security",
    "set",
    "stable",
    "strict",
    "volatile",
];

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ParameterMode {
    #[default]
    In,
    Out,
    InOut,
    Variadic,
    /// A column of `RETURNS TABLE`.
    Table,
}

impl ParameterMode {
    fn read(cursor: &mut StatementCursor<'_>) -> Option<Self> {
        Some(match cursor.eat_any(&["in out", "inout", "in", "out", "variadic"])? {
            "in" => Self::In,
            "out" => Self::Out,
            "variadic" => Self::Variadic,
            _ => Self::InOut,
        })
    }

    pub(crate) fn is_input(self) -> bool {
        matches!(self, Self::In | Self::InOut | Self::Variadic)
    }

    /// The value in `proargmodes`.
    pub(crate) fn letter(self) -> &'static str {
        match self {
            Self::In => "i",
            Self::Out => "o",
            Self::InOut => "b",
            Self::Variadic => "v",
            Self::Table => "t",
        }
    }
}

#[derive(Default)]
pub(crate) struct RoutineParameter {
    /// Empty if it has none.
    pub(crate) name: String,
    pub(crate) mode: ParameterMode,
    pub(crate) type_oid: Oid,
    pub(crate) default: Option<String>,
}

#[derive(Default)]
pub(crate) struct RoutineHeader {
    /// The value of `prokind`, such as `f` for a function or `p` for a procedure.
    pub(crate) kind: &'static str,
    pub(crate) parameters: Vec<RoutineParameter>,
    pub(crate) result: Oid,
    /// The `STYPE` of a user-defined aggregate.
    pub(crate) state_type: Oid,
    pub(crate) returns_set: bool,
    pub(crate) language: String,
    pub(crate) volatility: &'static str,
    pub(crate) parallelism: &'static str,
    pub(crate) is_strict: bool,
    pub(crate) is_definer: bool,
    pub(crate) is_leakproof: bool,
    pub(crate) cost: Option<String>,
    pub(crate) rows: Option<String>,
    /// The name and the values of each `SET` clause.
    pub(crate) settings: Vec<(String, Vec<String>)>,
    /// The body, if it is a string.
    pub(crate) body: String,
    /// The body, if it starts with `RETURN` or `BEGIN ATOMIC`.
    pub(crate) standard_body: Option<String>,
}

impl RoutineHeader {
    pub(super) fn new(kind: &'static str, language: &str) -> Self {
        Self {
            kind,
            language: language.to_owned(),
            volatility: "volatile",
            parallelism: "unsafe",
            ..Self::default()
        }
    }

    pub(crate) fn is_procedure(&self) -> bool {
        self.kind == "p"
    }

    pub(crate) fn list_input_types(&self) -> Vec<Oid> {
        self.parameters.iter().filter(|it| it.mode.is_input()).map(|it| it.type_oid).collect()
    }

    /// Reads one clause of `CREATE FUNCTION`, such as `LANGUAGE sql`, `STRICT` or the body.
    fn read_option(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        if cursor.eat("as") {
            self.body = read_value(cursor)?;
        } else if cursor.is_at("return") || cursor.is_at("begin atomic") {
            let start = cursor.offset();
            // Options can follow `BEGIN ATOMIC ... END`, and none of them contains the word `END`.
            let tokens = cursor.tokens.0;
            let last = if cursor.is_at("begin") {
                tokens.iter().rposition(|it| it.is("end"))
            } else {
                None
            };
            cursor.tokens.0 = &tokens[last.map_or(tokens.len(), |position| position + 1)..];
            self.standard_body = Some(cursor.text[start..cursor.offset()].trim_end().to_owned());
        } else if cursor.eat("language") {
            self.language = read_value(cursor)?.to_lowercase();
        } else if let Some(volatility) = cursor.eat_any(&["immutable", "stable", "volatile"]) {
            self.volatility = volatility;
        } else if cursor.eat("parallel") {
            self.parallelism =
                cursor.eat_any(&["safe", "restricted", "unsafe"]).unwrap_or("unsafe");
        } else if cursor.eat_any(&["strict", "returns null on null input"]).is_some() {
            self.is_strict = true;
        } else if let Some(option) = cursor.eat_any(&["leakproof", "not leakproof"]) {
            self.is_leakproof = option == "leakproof";
        } else if cursor.eat("cost") {
            self.cost = Some(cursor.take_until(&OPTION_WORDS).to_owned());
        } else if cursor.eat("rows") {
            self.rows = Some(cursor.take_until(&OPTION_WORDS).to_owned());
        } else if cursor.eat("set") {
            let name = cursor.take_until(&["to", "=", "from"]).replace('"', "").to_lowercase();
            if cursor.eat_any(&["to default", "= default"]).is_some() {
                return Ok(());
            }
            let values = if cursor.eat("from current") {
                // `FROM CURRENT` captures the session's value, which is the default here.
                match name.as_str() {
                    "search_path" => vec!["public".to_owned()],
                    "row_security" => vec!["on".to_owned()],
                    // A tuning setting has no current value.
                    _ => return Ok(()),
                }
            } else {
                cursor.eat_any(&["to", "="]);
                cursor.read_list(read_value)?
            };
            self.settings.retain(|(earlier, _)| *earlier != name);
            self.settings.push((name, values));
        } else {
            // The interpreter has validated the other options, and keeps those that matter.
            read_value(cursor)?;
        }
        Ok(())
    }
}

/// Reads a word or a string.
fn read_value(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    let (token, rest) = cursor.tokens.0.split_first().ok_or_else(|| cursor.reject("a value"))?;
    cursor.tokens.0 = rest;
    // The tokenizer does not decode all escapes of `E'...'`.
    let written = &cursor.text[token.offset..token.end];
    if token.kind == TokenKind::Literal
        && written.starts_with(['e', 'E'])
        && let Ok(Expr::Value(literal)) = parse_expression(written)
        && let Some(text) = text_of(&literal.value)
    {
        return Ok(text.to_owned());
    }
    Ok(token.text.clone())
}

impl CatalogSnapshot {
    pub(super) fn parse_header(&self, source: &str) -> SqlResult<RoutineHeader> {
        let tokens = tokenize(source);
        let mut cursor = StatementCursor::new(source, &tokens);
        cursor.eat_any(&["create or replace", "create"]);
        if cursor.eat("aggregate") {
            return self.read_aggregate_header(&mut cursor);
        }
        let is_procedure = cursor.eat_any(&["function", "procedure"]) == Some("procedure");
        let mut header = RoutineHeader::new(if is_procedure { "p" } else { "f" }, "sql");
        cursor.read_key()?;
        if !cursor.eat("( )") {
            header.parameters = cursor.read_group(|cursor| self.read_parameter(cursor))?;
        }
        let mut declared_result = None;
        while !cursor.is_done() {
            if cursor.eat("returns table") {
                for column in cursor.read_group(|cursor| self.read_parameter(cursor))? {
                    header
                        .parameters
                        .push(RoutineParameter { mode: ParameterMode::Table, ..column });
                }
            } else if !cursor.is_at("returns null") && cursor.eat("returns") {
                cursor.eat("setof");
                declared_result = Some(cursor.take_until(&OPTION_WORDS));
            } else {
                header.read_option(&mut cursor)?;
            }
        }

        // Without a declared result type, the output parameters determine it.
        let is_output = |it: &&RoutineParameter| {
            !matches!(it.mode, ParameterMode::In | ParameterMode::Variadic)
        };
        let outputs: Vec<_> = header.parameters.iter().filter(is_output).collect();
        header.result = match (declared_result, &outputs[..]) {
            (Some(written), _) => self.resolve_type(written).oid,
            (None, []) => self.resolve_type("void").oid,
            (None, [only]) if !is_procedure => only.type_oid,
            (None, _) => self.resolve_type("record").oid,
        };
        Ok(header)
    }

    /// Reads `CREATE AGGREGATE` from the name on. The result is the type of the state.
    fn read_aggregate_header(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<RoutineHeader> {
        let mut header = RoutineHeader::new("a", "internal");
        header.volatility = "immutable";
        "aggregate_dummy".clone_into(&mut header.body);
        cursor.read_key()?;
        header.parameters = cursor.read_group(|cursor| self.read_parameter(cursor))?;
        cursor.read_group(|cursor| {
            if cursor.eat("stype =") {
                header.state_type = self.resolve_type(cursor.take_until(&[","])).oid;
                return Ok(());
            }
            if cursor.eat("parallel =") {
                let written = read_value(cursor)?;
                header.parallelism = ["safe", "restricted"]
                    .into_iter()
                    .find(|it| *it == written)
                    .unwrap_or("unsafe");
            } else {
                cursor.take_until(&[","]);
            }
            Ok(())
        })?;
        header.result = header.state_type;
        Ok(header)
    }

    /// Reads `[mode] [name] type [DEFAULT value]`. The mode can also follow the name.
    fn read_parameter(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<RoutineParameter> {
        const ENDS: [&str; 3] = [",", "default", "="];
        let mut mode = ParameterMode::read(cursor);
        let mut ahead = *cursor;
        let rest = ahead.take_until(&ENDS);

        // Only a type lookup can tell `double precision` from a name and a type, such as `n int`.
        let is_unnamed =
            self.parse_type(rest, None).is_some() || self.compiled.parse_type(rest).is_ok();
        let name = if is_unnamed { String::new() } else { cursor.read_name()? };
        mode = mode.or_else(|| ParameterMode::read(cursor));
        let type_oid = self.resolve_type(cursor.take_until(&ENDS)).oid;
        let has_default = cursor.eat_any(&["default", "="]).is_some();
        let default = has_default.then(|| cursor.take_until(&[","]).to_owned());
        Ok(RoutineParameter { name, mode: mode.unwrap_or_default(), type_oid, default })
    }
}
