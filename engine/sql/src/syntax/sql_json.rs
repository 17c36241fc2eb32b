//! Parses the SQL/JSON functions, whose clauses `sqlparser` does not know. Each becomes an ordinary
//! call, with one named argument for each [`JsonClause`].
//!
//! For example, `JSON_VALUE(body, '$.a' RETURNING int)` becomes `json_value(body, '$.a', "SQL/JSON
//! Returning" => NULL::int)`.

use sqlparser::ast::{self, Expr, Ident};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::tokens::is_token;
use super::tree::{CallSyntax, SyntaxExpr};

/// The function that marks an operand with `FORMAT JSON`.
pub(crate) const FORMATTED_JSON: &str = marker!("format json");
/// The function that encloses `JSON_TABLE (...)`, so that `sqlparser` reads it as an expression.
pub(crate) const JSON_TABLE: &str = marker!("json table");
/// The names of the calls that this module produces.
pub(crate) const SQL_JSON_FUNCTIONS: [&str; 12] = [
    "json",
    "json_array",
    "json_arrayagg",
    "json_exists",
    "json_object",
    "json_objectagg",
    "json_query",
    "json_serialize",
    "json_table",
    "json_value",
    FORMATTED_JSON,
    JSON_TABLE,
];
const CLAUSE_PREFIX: &str = marker!("SQL/JSON ");

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum JsonClause {
    /// Its value is a cast to the type.
    Returning,
    FormatJson,
    /// The value of a variable. Its name is the `VariableName` at the same position.
    Passing,
    VariableName,
    NullOnNull,
    AbsentOnNull,
    UniqueKeys,
    NoWrapper,
    Wrapper,
    ConditionalWrapper,
    KeepQuotes,
    OmitQuotes,
    OnEmpty(JsonBehavior),
    OnError(JsonBehavior),
    /// The operand of `JSON_ARRAY` is a query.
    Query,
    /// A column of `JSON_TABLE`, as a call with its path, or with no operand for `FOR ORDINALITY`.
    Column,
    /// The name of a column or path.
    Name,
}

/// The outcome that `ON EMPTY` or `ON ERROR` selects.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum JsonBehavior {
    Error,
    Null,
    True,
    False,
    Unknown,
    EmptyArray,
    EmptyObject,
    Default,
}

pub(crate) const JSON_BEHAVIORS: [(&str, JsonBehavior); 9] = [
    ("error", JsonBehavior::Error),
    ("null", JsonBehavior::Null),
    ("true", JsonBehavior::True),
    ("false", JsonBehavior::False),
    ("unknown", JsonBehavior::Unknown),
    ("empty object", JsonBehavior::EmptyObject),
    ("empty array", JsonBehavior::EmptyArray),
    ("empty", JsonBehavior::EmptyArray),
    ("default", JsonBehavior::Default),
];

impl JsonClause {
    fn argument_name(self) -> String {
        format!("{CLAUSE_PREFIX}{self:?}")
    }
}

impl CallSyntax {
    /// The arguments that are neither named nor clauses.
    pub(crate) fn list_operands(&self) -> &[SyntaxExpr] {
        &self.arguments[..self.arguments.len().saturating_sub(self.argument_names.len())]
    }

    pub(crate) fn has_json_clauses(&self) -> bool {
        self.argument_names.iter().any(|name| name.starts_with(CLAUSE_PREFIX))
    }

    /// The value of each occurrence of `clause`.
    pub(crate) fn list_clauses(&self, clause: JsonClause) -> impl Iterator<Item = &SyntaxExpr> {
        let wanted = clause.argument_name();
        let named = self.argument_names.iter().zip(&self.arguments[self.list_operands().len()..]);
        named.filter(move |(name, _)| **name == wanted).map(|(_, value)| value)
    }

    pub(crate) fn has_clause(&self, clause: JsonClause) -> bool {
        self.list_clauses(clause).next().is_some()
    }
}

/// What a constructor or an aggregate builds.
#[derive(Clone, Copy, PartialEq)]
enum JsonContainerKind {
    Array,
    Object,
}

type ParseResult<T> = Result<T, ParserError>;

/// Parses a SQL/JSON function, if one is next. Other calls of these names are left to `sqlparser`,
/// because an app can have its own function `json_value`.
pub(super) fn parse_sql_json(parser: &mut Parser) -> Option<ParseResult<Expr>> {
    let word @ Token::Word(_) = &parser.peek_token_ref().token else { return None };
    let name = SQL_JSON_FUNCTIONS.into_iter().find(|name| is_token(word, name))?;
    let parse = |parser: &mut Parser| {
        let ident = parser.parse_identifier()?;
        let mut call = JsonCallParser::new(parser);
        call.expect("(")?;
        call.read_arguments(name)?;
        call.expect(")")?;
        let mut function = call.finish(ident);
        read_aggregate_clauses(parser, &mut function)?;
        Ok(Expr::Function(function))
    };
    parser.maybe_parse(parse).transpose()
}

fn read_aggregate_clauses(parser: &mut Parser, function: &mut ast::Function) -> ParseResult<()> {
    let mut rest = JsonCallParser::new(parser);
    if rest.eat("filter ( where") {
        function.filter = Some(Box::new(rest.parser.parse_expr()?));
        rest.expect(")")?;
    }
    if rest.eat("over (") {
        function.over = Some(ast::WindowType::WindowSpec(rest.parser.parse_window_spec()?));
    } else if rest.eat("over") {
        function.over = Some(ast::WindowType::NamedWindow(rest.parser.parse_identifier()?));
    }
    Ok(())
}

fn make_function(name: Ident, args: ast::FunctionArguments) -> ast::Function {
    ast::Function {
        name: vec![name].into(),
        uses_odbc_syntax: false,
        parameters: ast::FunctionArguments::None,
        args,
        within_group: Vec::new(),
        filter: None,
        null_treatment: None,
        over: None,
    }
}

fn make_string(text: String) -> Expr {
    Expr::value(ast::Value::SingleQuotedString(text))
}

/// Collects the arguments of one call.
struct JsonCallParser<'p, 'a> {
    parser: &'p mut Parser<'a>,
    operands: Vec<Expr>,
    clauses: Vec<(JsonClause, Expr)>,
    order: Option<ast::FunctionArgumentClause>,
}

impl<'p, 'a> JsonCallParser<'p, 'a> {
    fn new(parser: &'p mut Parser<'a>) -> Self {
        Self { parser, operands: Vec::new(), clauses: Vec::new(), order: None }
    }

    fn finish(self, name: Ident) -> ast::Function {
        let operands = self.operands.into_iter().map(|it| ast::FunctionArg::Unnamed(it.into()));
        let clauses = self.clauses.into_iter().map(|(clause, value)| ast::FunctionArg::Named {
            name: Ident::with_quote('"', clause.argument_name()),
            arg: value.into(),
            operator: ast::FunctionArgOperator::RightArrow,
        });
        let list = ast::FunctionArgumentList {
            duplicate_treatment: None,
            args: operands.chain(clauses).collect(),
            clauses: self.order.into_iter().collect(),
        };
        make_function(name, ast::FunctionArguments::List(list))
    }

    fn is_at(&self, phrase: &str) -> bool {
        let mut words = phrase.split(' ').enumerate();
        words.all(|(at, word)| is_token(&self.parser.peek_nth_token_ref(at).token, word))
    }

    fn eat(&mut self, phrase: &str) -> bool {
        let is_present = self.is_at(phrase);
        if is_present {
            phrase.split(' ').for_each(|_| self.parser.advance_token());
        }
        is_present
    }

    fn expect(&mut self, phrase: &str) -> ParseResult<()> {
        if self.eat(phrase) {
            Ok(())
        } else {
            self.parser.expected_ref(phrase, self.parser.peek_token_ref())
        }
    }

    fn add_flag(&mut self, clause: JsonClause) {
        self.clauses.push((clause, Expr::value(ast::Value::Null)));
    }

    /// Adds the clause of the first phrase that is next, and returns whether there is one.
    fn eat_flag(&mut self, phrases: &[(&str, JsonClause)]) -> bool {
        let Some((_, clause)) = phrases.iter().find(|(phrase, _)| self.eat(phrase)) else {
            return false;
        };
        self.add_flag(*clause);
        true
    }

    fn eat_format(&mut self) -> bool {
        self.eat("format json encoding utf8") || self.eat("format json")
    }

    fn read_value(&mut self) -> ParseResult<Expr> {
        let value = self.parser.parse_wildcard_expr()?;
        if !self.eat_format() {
            return Ok(value);
        }
        let call = JsonCallParser { operands: vec![value], ..JsonCallParser::new(self.parser) };
        Ok(Expr::Function(call.finish(Ident::with_quote('"', FORMATTED_JSON))))
    }

    fn read_operand(&mut self) -> ParseResult<()> {
        self.read_value().map(|value| self.operands.push(value))
    }

    fn read_name(&mut self, clause: JsonClause) -> ParseResult<String> {
        let Ident { value, quote_style, .. } = self.parser.parse_identifier()?;
        let name = if quote_style.is_some() { value } else { value.to_ascii_lowercase() };
        self.clauses.push((clause, make_string(name.clone())));
        Ok(name)
    }

    fn read_type(&mut self) -> ParseResult<()> {
        let cast = Expr::Cast {
            kind: ast::CastKind::Cast,
            expr: Box::new(Expr::value(ast::Value::Null)),
            data_type: self.parser.parse_data_type()?,
            format: None,
        };
        self.clauses.push((JsonClause::Returning, cast));
        if self.eat_format() {
            self.add_flag(JsonClause::FormatJson);
        }
        Ok(())
    }

    fn read_returning(&mut self) -> ParseResult<()> {
        if self.eat("returning") { self.read_type() } else { Ok(()) }
    }

    fn read_uniqueness(&mut self) {
        if self.eat_flag(&[("with unique", JsonClause::UniqueKeys)]) || self.eat("without unique") {
            self.eat("keys");
        }
    }

    fn read_arguments(&mut self, name: &str) -> ParseResult<()> {
        match name {
            "json" => return self.read_operand().map(|()| self.read_uniqueness()),
            "json_serialize" => self.read_operand()?,
            "json_array" if ["select", "with", "values ("].iter().any(|it| self.is_at(it)) => {
                let query = ast::FunctionArguments::Subquery(self.parser.parse_query()?);
                self.operands.push(Expr::Function(make_function(Ident::new("array"), query)));
                self.add_flag(JsonClause::Query);
            }
            "json_array" | "json_arrayagg" => self.read_entries(JsonContainerKind::Array)?,
            "json_object" | "json_objectagg" => self.read_entries(JsonContainerKind::Object)?,
            _ => return self.read_path_arguments(name),
        }
        self.read_returning()
    }

    /// Reads the elements of an array or the members of an object.
    fn read_entries(&mut self, kind: JsonContainerKind) -> ParseResult<()> {
        let has_keys = kind == JsonContainerKind::Object;
        let mut has_more = !self.is_at(")") && !self.is_at("returning");
        while has_more {
            self.read_operand()?;
            if has_keys {
                self.expect(if self.is_at(":") { ":" } else { "value" })?;
                self.read_operand()?;
            }
            has_more = self.eat(",");
        }
        if !has_keys && self.eat("order by") {
            let order = self.parser.parse_comma_separated(Parser::parse_order_by_expr)?;
            self.order = Some(ast::FunctionArgumentClause::OrderBy(order));
        }
        let nulls = [
            ("null on null", JsonClause::NullOnNull),
            ("absent on null", JsonClause::AbsentOnNull),
        ];
        // An object always gets this clause, even if it is only the default. That distinguishes the
        // call from the older function `json_object(keys, values)`.
        if !self.eat_flag(&nulls) && has_keys {
            self.add_flag(JsonClause::NullOnNull);
        }
        if has_keys {
            self.read_uniqueness();
        }
        Ok(())
    }

    fn read_path_arguments(&mut self, name: &str) -> ParseResult<()> {
        self.read_operand()?;
        self.expect(",")?;
        self.read_operand()?;
        if name == "json_table" && self.eat("as") {
            self.read_name(JsonClause::Name)?;
        }
        let mut has_more = self.eat("passing");
        while has_more {
            let value = self.read_value()?;
            self.clauses.push((JsonClause::Passing, value));
            self.expect("as")?;
            self.read_name(JsonClause::VariableName)?;
            has_more = self.eat(",");
        }
        match name {
            "json_table" => self.read_columns()?,
            "json_value" => self.read_returning()?,
            "json_query" => self.read_returning().and_then(|()| self.read_wrapper())?,
            _ => {}
        }
        self.read_behaviors()
    }

    fn read_wrapper(&mut self) -> ParseResult<()> {
        if self.eat_flag(&[
            ("without", JsonClause::NoWrapper),
            ("with conditional", JsonClause::ConditionalWrapper),
            ("with unconditional", JsonClause::Wrapper),
            ("with", JsonClause::Wrapper),
        ]) {
            self.eat("array");
            self.expect("wrapper")?;
        }
        if self.eat_flag(&[
            ("keep quotes", JsonClause::KeepQuotes),
            ("omit quotes", JsonClause::OmitQuotes),
        ]) {
            self.eat("on scalar string");
        }
        Ok(())
    }

    /// Reads `ON EMPTY` and then `ON ERROR`. Both are optional.
    fn read_behaviors(&mut self) -> ParseResult<()> {
        let mut is_first = true;
        while let Some((_, behavior)) = JSON_BEHAVIORS.into_iter().find(|it| self.eat(it.0)) {
            let value = match behavior {
                JsonBehavior::Default => self.parser.parse_expr()?,
                _ => Expr::value(ast::Value::Null),
            };
            if !(is_first && self.eat("on empty")) {
                self.clauses.push((JsonClause::OnError(behavior), value));
                return self.expect("on error");
            }
            self.clauses.push((JsonClause::OnEmpty(behavior), value));
            is_first = false;
        }
        Ok(())
    }

    fn read_columns(&mut self) -> ParseResult<()> {
        self.expect("columns (")?;
        loop {
            let mut column = JsonCallParser::new(self.parser);
            let name = crate::base::limits::with_stack(|| column.read_column())?;
            let call = Expr::Function(column.finish(Ident::new(name)));
            self.clauses.push((JsonClause::Column, call));
            if !self.eat(",") {
                return self.expect(")");
            }
        }
    }

    /// Reads a column of `JSON_TABLE`, and returns the function that computes it.
    fn read_column(&mut self) -> ParseResult<&'static str> {
        // `PATH` is optional after `NESTED`, but `nested int` declares a column with that name.
        let has_type = matches!(self.parser.peek_nth_token_ref(1).token, Token::Word(_));
        if self.eat("nested path") || (!has_type && self.eat("nested")) {
            self.read_operand()?;
            if self.eat("as") {
                self.read_name(JsonClause::Name)?;
            }
            return self.read_columns().map(|()| "json_table");
        }
        let name = self.read_name(JsonClause::Name)?;
        if self.eat("for ordinality") {
            return Ok("json_value");
        }
        self.read_type()?;
        let function = if self.eat("exists") { "json_exists" } else { "json_value" };
        if self.eat("path") {
            self.read_operand()?;
        } else {
            // The default path is the member with the column's name, quoted as a JSON string.
            self.operands
                .push(make_string(format!("$.{}", crate::value::JsonValue::String(name.into()))));
        }
        self.read_wrapper()?;
        self.read_behaviors().map(|()| function)
    }
}
