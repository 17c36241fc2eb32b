//! The type `jsonpath`: SQL/JSON path expressions, such as `$.items[*] ? (@.price > 5)`.
//!
//! This is a recursive descent parser. From lowest to highest precedence, it reads `||`, `&&`, `!`
//! and `exists`, comparisons, sums, products, signs and accessors. `builtins::json::path` evaluates
//! the result.

mod literals;
mod print;

use std::ops::RangeInclusive;

use crate::base::limits::{PATTERN_BYTES_MAX, check_syntax_depth, with_stack};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::{JsonValue, SqlType, SqlValue, StructuredType};

/// The memory that the syntax tree of a path takes for each of its bytes.
pub(crate) const PATH_EXPANSION: usize = 64;
/// `last` as a level of `.**`.
pub(crate) const LAST_LEVEL: u32 = u32::MAX;
const METHOD_NAMES: &str = "abs bigint boolean ceiling date datetime decimal double floor integer \
    keyvalue number size string time time_tz timestamp timestamp_tz type";

/// The characters that end a name without quotes, besides white space.
const SPECIAL_CHARACTERS: &str = "?%$.[]{}()|&!=<>@#,*:-+/\\\"";

pub(crate) struct JsonPath {
    /// Whether a missing member or an unexpected type is an error. Otherwise it gives no item.
    pub(crate) is_strict: bool,
    pub(crate) expr: PathExpr,
}

pub(crate) enum PathExpr {
    /// `$`.
    Root,
    /// `@`.
    Current,
    Last,
    Variable(String),
    Literal(JsonValue),
    /// An expression followed by accessors, as in `$.a[0]`. The expression is never another chain.
    Chain(Box<PathExpr>, Vec<PathAccessor>),
    /// A unary `+` or `-`.
    Sign(&'static str, Box<PathExpr>),
    Arithmetic(&'static str, Box<[PathExpr; 2]>),
    Predicate(Box<PathPredicate>),
}

pub(crate) enum PathAccessor {
    Member(String),
    AllMembers,
    AllElements,
    /// Each subscript, with the end of its range.
    Elements(Vec<(PathExpr, Option<PathExpr>)>),
    Filter(PathPredicate),
    /// `.**`, with the levels that it visits.
    Descendants(RangeInclusive<u32>),
    /// A method, with its arguments.
    Method(&'static str, Vec<JsonValue>),
}

pub(crate) enum PathPredicate {
    /// A comparison, or `starts with`.
    Compare(&'static str, PathExpr, PathExpr),
    /// `like_regex`, with its pattern and flags.
    Matches(PathExpr, String, String),
    Exists(PathExpr),
    /// `||` if the flag is set, and otherwise `&&`.
    Combine(bool, Box<[PathPredicate; 2]>),
    Not(Box<PathPredicate>),
    IsUnknown(Box<PathPredicate>),
}

impl SqlType {
    pub(crate) const JSON_PATH: Self = Self::Structured(StructuredType::JsonPath);
}

impl JsonPath {
    /// A `jsonpath` value. It keeps its source, because its text form can lose parentheses.
    pub(crate) fn parse_value(source: &str) -> SqlResult<SqlValue> {
        let text = Self::parse(source)?.to_string();
        Ok(StructuredType::JsonPath.build(text, vec![SqlValue::text(source)]))
    }

    pub(crate) fn parse(source: &str) -> SqlResult<Self> {
        if source.len() > PATTERN_BYTES_MAX {
            return Err(SqlError::limit(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "pattern_bytes_max",
                PATTERN_BYTES_MAX,
            ));
        }
        let mut parser =
            PathParser { rest: source, depth: 0, is_in_filter: false, is_in_subscript: false };
        if parser.is_done() {
            bail!(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                "invalid input syntax for type jsonpath: it is empty"
            );
        }
        let is_strict = parser.eat_any(&["strict", "lax"]) == Some("strict");
        let expr = parser.read_logic(true)?;
        if parser.is_done() { Ok(Self { is_strict, expr }) } else { Err(parser.reject()) }
    }
}

fn is_name_character(character: char) -> bool {
    !character.is_ascii_whitespace() && !SPECIAL_CHARACTERS.contains(character)
}

fn wrap_predicate(predicate: PathPredicate) -> PathExpr {
    PathExpr::Predicate(Box::new(predicate))
}

struct PathParser<'a> {
    rest: &'a str,
    depth: usize,
    is_in_filter: bool,
    is_in_subscript: bool,
}

impl<'a> PathParser<'a> {
    fn is_done(&mut self) -> bool {
        self.skip_space();
        self.rest.is_empty()
    }

    /// Skips white space and comments.
    fn skip_space(&mut self) {
        self.rest = self.rest.trim_ascii_start();
        while let Some((_, rest)) = self.rest.strip_prefix("/*").and_then(|it| it.split_once("*/"))
        {
            self.rest = rest.trim_ascii_start();
        }
    }

    fn reject(&self) -> SqlError {
        error!(sqlstate::SYNTAX_ERROR, "syntax error in a JSON path, at \"{:.20}\"", self.rest)
    }

    /// Consumes a symbol, or a whole keyword in any case.
    fn eat(&mut self, token: &str) -> bool {
        self.skip_space();
        let Some((start, rest)) = self.rest.split_at_checked(token.len()) else { return false };
        let is_next = start.eq_ignore_ascii_case(token)
            && !(token.starts_with(is_name_character) && rest.starts_with(is_name_character));
        if is_next {
            self.rest = rest;
        }
        is_next
    }

    fn eat_any(&mut self, tokens: &[&'static str]) -> Option<&'static str> {
        tokens.iter().copied().find(|token| self.eat(token))
    }

    fn expect(&mut self, token: &str) -> SqlResult<()> {
        if self.eat(token) { Ok(()) } else { Err(self.reject()) }
    }

    fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|it| !accepts(it)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    fn require_predicate(&self, expr: PathExpr) -> SqlResult<PathPredicate> {
        if let PathExpr::Predicate(predicate) = expr { Ok(*predicate) } else { Err(self.reject()) }
    }

    fn require_value(&self, expr: PathExpr) -> SqlResult<PathExpr> {
        if matches!(expr, PathExpr::Predicate(_)) { Err(self.reject()) } else { Ok(expr) }
    }

    /// Reads operands joined by `||` if `is_or` is set, and by `&&` otherwise.
    fn read_logic(&mut self, is_or: bool) -> SqlResult<PathExpr> {
        let read = |this: &mut Self| if is_or { this.read_logic(false) } else { this.read_test() };
        let mut left = read(self)?;
        while self.eat(if is_or { "||" } else { "&&" }) {
            let right = read(self)?;
            let sides = [self.require_predicate(left)?, self.require_predicate(right)?];
            left = wrap_predicate(PathPredicate::Combine(is_or, Box::new(sides)));
        }
        Ok(left)
    }

    fn read_enclosed(&mut self) -> SqlResult<PathExpr> {
        self.expect("(")?;
        let inner = self.read_logic(true)?;
        self.expect(")").map(|()| inner)
    }

    fn read_test(&mut self) -> SqlResult<PathExpr> {
        let is_negated = self.eat("!");
        let test = if self.eat("exists") {
            self.expect("(")?;
            let operand = self.read_value()?;
            self.expect(")")?;
            wrap_predicate(PathPredicate::Exists(operand))
        } else if is_negated {
            self.descend(Self::read_enclosed)?
        } else {
            self.read_comparison()?
        };
        if is_negated {
            return Ok(wrap_predicate(PathPredicate::Not(Box::new(self.require_predicate(test)?))));
        }
        Ok(test)
    }

    fn read_comparison(&mut self) -> SqlResult<PathExpr> {
        let left = self.read_arithmetic(true)?;
        let operators = ["==", "!=", "<>", "<=", ">=", "<", ">", "starts", "like_regex", "is"];
        Ok(wrap_predicate(match self.eat_any(&operators) {
            None => return Ok(left),
            Some("is") => {
                self.expect("unknown")?;
                PathPredicate::IsUnknown(Box::new(self.require_predicate(left)?))
            }
            Some("like_regex") => {
                let pattern = self.read_string()?;
                let flags = if self.eat("flag") { self.read_string()? } else { String::new() };
                if flags.contains(|flag| !"ismxq".contains(flag)) {
                    return Err(self.reject());
                }
                if flags.contains('x') && !flags.contains('q') {
                    bail!(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        "the flag x of like_regex is not implemented"
                    );
                }
                PathPredicate::Matches(self.require_value(left)?, pattern, flags)
            }
            Some(operator) => {
                if operator == "starts" {
                    self.expect("with")?;
                }
                PathPredicate::Compare(operator, self.require_value(left)?, self.read_value()?)
            }
        }))
    }

    fn read_value(&mut self) -> SqlResult<PathExpr> {
        let expr = self.read_arithmetic(true)?;
        self.require_value(expr)
    }

    /// Reads a sum if `is_sum` is set, and a product otherwise.
    fn read_arithmetic(&mut self, is_sum: bool) -> SqlResult<PathExpr> {
        let read = |this: &mut Self| {
            if is_sum { this.read_arithmetic(false) } else { this.descend(Self::read_operand) }
        };
        let operators: &[&'static str] = if is_sum { &["+", "-"] } else { &["*", "/", "%"] };
        let mut left = read(self)?;
        while let Some(operator) = self.eat_any(operators) {
            let right = read(self)?;
            let sides = [self.require_value(left)?, self.require_value(right)?];
            left = PathExpr::Arithmetic(operator, Box::new(sides));
        }
        Ok(left)
    }

    fn descend(&mut self, read: fn(&mut Self) -> SqlResult<PathExpr>) -> SqlResult<PathExpr> {
        self.depth += 1;
        check_syntax_depth(self.depth)?;
        let result = with_stack(|| read(self));
        self.depth -= 1;
        result
    }

    fn read_operand(&mut self) -> SqlResult<PathExpr> {
        if let Some(sign) = self.eat_any(&["+", "-"]) {
            let operand = self.descend(Self::read_operand)?;
            return Ok(match self.require_value(operand)? {
                PathExpr::Literal(JsonValue::Number(it)) => {
                    PathExpr::Literal(JsonValue::Number(if sign == "-" { it.negate() } else { it }))
                }
                other => PathExpr::Sign(sign, Box::new(other)),
            });
        }
        let (head, mut accessors) = match self.read_primary()? {
            PathExpr::Chain(head, accessors) => (*head, accessors),
            other => (other, Vec::new()),
        };
        while let Some(symbol) = self.eat_any(&[".", "[", "?"]) {
            accessors.push(match symbol {
                "." => self.read_member()?,
                "[" => self.read_subscripts()?,
                _ => {
                    let outer = std::mem::replace(&mut self.is_in_filter, true);
                    let condition = self.read_enclosed()?;
                    self.is_in_filter = outer;
                    PathAccessor::Filter(self.require_predicate(condition)?)
                }
            });
        }
        Ok(if accessors.is_empty() { head } else { PathExpr::Chain(Box::new(head), accessors) })
    }

    fn read_primary(&mut self) -> SqlResult<PathExpr> {
        Ok(match self.eat_any(&["$", "@", "last", "true", "false", "null"]) {
            Some("$") if self.rest.starts_with('"') => PathExpr::Variable(self.read_string()?),
            Some("$") => match self.take_while(is_name_character) {
                "" => PathExpr::Root,
                name => PathExpr::Variable(name.to_owned()),
            },
            Some("@") if self.is_in_filter => PathExpr::Current,
            Some("@") => bail!(sqlstate::SYNTAX_ERROR, "@ is not allowed in root expressions"),
            Some("last") if self.is_in_subscript => PathExpr::Last,
            Some("last") => {
                bail!(sqlstate::SYNTAX_ERROR, "LAST is allowed only in array subscripts")
            }
            Some("null") => PathExpr::Literal(JsonValue::Null),
            Some(word) => PathExpr::Literal(JsonValue::Bool(word == "true")),
            None => match self.rest.as_bytes() {
                [b'(', ..] => self.read_enclosed()?,
                [b'"', ..] => PathExpr::Literal(JsonValue::String(self.read_string()?.into())),
                [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
                    PathExpr::Literal(JsonValue::Number(self.read_number()?))
                }
                _ => return Err(self.reject()),
            },
        })
    }

    /// Reads what follows a period.
    fn read_member(&mut self) -> SqlResult<PathAccessor> {
        match self.eat_any(&["**", "*"]) {
            Some("*") => return Ok(PathAccessor::AllMembers),
            Some(_) => return self.read_levels().map(PathAccessor::Descendants),
            None if self.rest.starts_with('"') => {
                return self.read_string().map(PathAccessor::Member);
            }
            None => {}
        }
        let name = self.read_escaped(is_name_character)?;
        if name.is_empty() || name.starts_with(|first: char| first.is_ascii_digit()) {
            return Err(self.reject());
        }
        if !self.eat("(") {
            return Ok(PathAccessor::Member(name));
        }
        let method = METHOD_NAMES.split(' ').find(|it| it.eq_ignore_ascii_case(&name));
        let method = method.ok_or_else(|| self.reject())?;
        let mut arguments = Vec::new();
        while !self.eat(")") {
            if !arguments.is_empty() {
                self.expect(",")?;
            }
            arguments.push(self.read_literal()?);
        }
        let is_integer = |it: &JsonValue| matches!(it, JsonValue::Number(it) if it.scale() == 0);
        let is_valid = match (method, &arguments[..]) {
            (_, []) | ("datetime", [JsonValue::String(_)]) => true,
            ("decimal", [_] | [_, _]) => arguments.iter().all(is_integer),
            ("time" | "time_tz" | "timestamp" | "timestamp_tz", [JsonValue::Number(digits)]) => {
                digits.scale() == 0 && digits.sign() >= 0
            }
            _ => false,
        };
        if is_valid { Ok(PathAccessor::Method(method, arguments)) } else { Err(self.reject()) }
    }

    fn read_literal(&mut self) -> SqlResult<JsonValue> {
        match self.descend(Self::read_operand)? {
            PathExpr::Literal(value) => Ok(value),
            _ => Err(self.reject()),
        }
    }

    /// Reads what follows `.**`.
    fn read_levels(&mut self) -> SqlResult<RangeInclusive<u32>> {
        if !self.eat("{") {
            return Ok(0..=LAST_LEVEL);
        }
        let first = self.read_level()?;
        let last = if self.eat("to") { self.read_level()? } else { first };
        self.expect("}").map(|()| first..=last)
    }

    fn read_level(&mut self) -> SqlResult<u32> {
        if self.eat("last") {
            return Ok(LAST_LEVEL);
        }
        self.read_literal()?.to_string().parse().map_err(|_| self.reject())
    }

    /// Reads what follows an opening bracket.
    fn read_subscripts(&mut self) -> SqlResult<PathAccessor> {
        if self.eat("*") {
            return self.expect("]").map(|()| PathAccessor::AllElements);
        }
        let outer = std::mem::replace(&mut self.is_in_subscript, true);
        let mut ranges = Vec::new();
        while ranges.is_empty() || self.eat(",") {
            let from = self.read_value()?;
            ranges.push((from, if self.eat("to") { Some(self.read_value()?) } else { None }));
        }
        self.is_in_subscript = outer;
        self.expect("]").map(|()| PathAccessor::Elements(ranges))
    }
}
