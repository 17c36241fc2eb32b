//! Parses SQL/JSON path expressions, such as `$.items[*] ? (@.price > 5)`.
//!
//! This is a recursive descent parser. From lowest to highest precedence, it reads `||`, `&&`, `!`
//! and `exists`, comparisons, sums, products, signs and accessors. `builtins::json_path` evaluates
//! the result.

use crate::limits::{PATTERN_BYTES_MAX, check_syntax_depth, with_stack};
use crate::{ExactDecimal, JsonValue, SqlError, SqlResult};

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
    Method(&'static str),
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

impl JsonPath {
    pub(crate) fn parse(source: &str) -> SqlResult<Self> {
        if source.len() > PATTERN_BYTES_MAX {
            return Err(SqlError::limit("54000", "pattern_bytes_max", PATTERN_BYTES_MAX));
        }
        let mut parser =
            PathParser { rest: source, depth: 0, is_in_filter: false, is_in_subscript: false };
        if parser.is_done() {
            bail!("22P02", "invalid input syntax for type jsonpath: it is empty");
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
        self.rest = self.rest.trim_ascii_start();
        self.rest.is_empty()
    }

    fn reject(&self) -> SqlError {
        // Report comments, and escapes outside strings, as unsupported instead of invalid, because
        // PostgreSQL accepts them.
        if self.rest.starts_with(['\\', '*']) {
            return SqlError::unsupported("this syntax in a JSON path", "Quote the name.");
        }
        error!("42601", "syntax error in a JSON path, at \"{:.20}\"", self.rest)
    }

    /// Consumes a symbol, or a whole keyword in any case.
    fn eat(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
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

    fn take_while(&mut self, accepts: fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|it| !accepts(it)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    fn read_string(&mut self) -> SqlResult<String> {
        self.expect("\"")?;
        let mut is_escaped = false;
        let end = self.rest.find(|character: char| {
            let is_end = character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            is_end
        });
        let Some(end) = end else { return Err(self.reject()) };
        let written = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        if !written.contains('\\') {
            return Ok(written.to_owned());
        }
        match JsonValue::parse(&format!("\"{written}\"")) {
            Ok(JsonValue::String(text)) => Ok(text.to_string()),
            _ => refuse!("this escape in a JSON path", "Use the escapes of JSON."),
        }
    }

    fn read_number(&mut self) -> SqlResult<PathExpr> {
        let start = self.rest;
        let has_leading_zero =
            self.take_while(|it| it.is_ascii_digit()).len() > 1 && start.starts_with('0');
        if let Some(fraction) = self.rest.strip_prefix('.') {
            self.rest = fraction;
            self.take_while(|it| it.is_ascii_digit());
        }
        if let Some(exponent) = self.rest.strip_prefix(['e', 'E']) {
            self.rest = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
            self.take_while(|it| it.is_ascii_digit());
        }
        if has_leading_zero || self.rest.starts_with(is_name_character) {
            refuse!("this number in a JSON path", "Write it as in JSON.");
        }
        let number = ExactDecimal::parse(&start[..start.len() - self.rest.len()])?;
        Ok(PathExpr::Literal(JsonValue::Number(number)))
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
                if flags.contains(|flag| !"ism".contains(flag)) {
                    refuse!(format!("like_regex with the flags \"{flags}\""), "Use i, s or m.");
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
            return Ok(PathExpr::Sign(sign, Box::new(self.require_value(operand)?)));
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
            Some("@") => bail!("42601", "@ is not allowed in root expressions"),
            Some("last") if self.is_in_subscript => PathExpr::Last,
            Some("last") => bail!("42601", "LAST is allowed only in array subscripts"),
            Some("null") => PathExpr::Literal(JsonValue::Null),
            Some(word) => PathExpr::Literal(JsonValue::Bool(word == "true")),
            None => match self.rest.as_bytes() {
                [b'(', ..] => self.read_enclosed()?,
                [b'"', ..] => PathExpr::Literal(JsonValue::String(self.read_string()?.into())),
                [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.read_number()?,
                _ => return Err(self.reject()),
            },
        })
    }

    /// Reads what follows a period.
    fn read_member(&mut self) -> SqlResult<PathAccessor> {
        match self.eat_any(&["**", "*"]) {
            Some("*") => return Ok(PathAccessor::AllMembers),
            Some(_) => refuse!(".** in a JSON path", "Name each level, or use a recursive CTE."),
            None if self.rest.starts_with('"') => {
                return self.read_string().map(PathAccessor::Member);
            }
            None => {}
        }
        let name = self.take_while(is_name_character);
        if name.is_empty() || name.starts_with(|first: char| first.is_ascii_digit()) {
            return Err(self.reject());
        }
        if !self.eat("(") {
            return Ok(PathAccessor::Member(name.to_owned()));
        }
        let methods = ["type", "size", "abs", "floor", "ceiling"];
        let Some(method) = methods.into_iter().find(|it| it.eq_ignore_ascii_case(name)) else {
            refuse!(format!("the JSON path method {name}()"), "Convert the result in SQL.");
        };
        self.expect(")").map(|()| PathAccessor::Method(method))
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
