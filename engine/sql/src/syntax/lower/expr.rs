//! Lowers expressions: converts `sqlparser`'s syntax tree to the smaller one in `tree`. Special
//! syntax such as `EXTRACT` becomes a plain call or operator, and unsupported syntax is refused.
//!
//! Every node is destructured without `..`, so a clause that a new version of `sqlparser` adds
//! fails to compile instead of being ignored.

use std::collections::BTreeMap;
use std::rc::Rc;

use sqlparser::ast::{self, Expr, Spanned};

use crate::base::limits::{PLAN_NODES_MAX, check_syntax_depth, too_complex, with_stack};
use crate::base::{SourcePosition, SqlError, SqlResult, sqlstate};
use crate::syntax::rewrite::ALL_FIELDS;
use crate::syntax::rewrite::literal_lists::OmittedItems;
use crate::syntax::rewrite::normalize::ALL_ELEMENTS;
use crate::syntax::tokens::{TokenCursor, locate, tokenize, with_parser_stack};
use crate::syntax::tree::*;
use crate::value::structured::read_bit_literal;
use crate::value::{SqlType, SqlValue};

/// The error hint for the syntax of other SQL dialects.
pub(in crate::syntax) const OTHER_DIALECT_HINT: &str = "Use PostgreSQL's syntax.";

/// The state of lowering one statement.
pub(in crate::syntax) struct TreeLowering<'a> {
    pub(in crate::syntax) summary: &'a mut SyntaxSummary,
    /// The parts of long lists that the tree lacks, in the order of the source.
    pub(in crate::syntax) omitted: &'a [OmittedItems<'a>],
    /// The position of the last name or literal, for nodes that have none.
    pub(in crate::syntax) position: SourcePosition,
    /// The number of `FROM` items and CTEs so far, for the limit on relations.
    pub(in crate::syntax) relations: usize,
    /// The size of the grouping sets so far, for their limit.
    pub(in crate::syntax) grouping_set_keys: usize,
    /// The `WINDOW` clause of the innermost `SELECT`.
    pub(in crate::syntax) windows: BTreeMap<String, Rc<ast::WindowSpec>>,
    /// The number of nodes lowered so far. It needs its own limit, because each use of a named
    /// window is lowered again, so the tree can be much larger than the source.
    nodes: usize,
    /// The limit of `nodes`, which the rows of `VALUES` raise.
    pub(in crate::syntax) nodes_max: usize,
    pub(super) depth: usize,
}

/// Refuses the first of `clauses` that is present.
pub(in crate::syntax) fn refuse_clauses(
    clauses: &[(bool, &str)],
    alternative: &str,
) -> SqlResult<()> {
    match clauses.iter().find(|(is_present, _)| *is_present) {
        Some((_, clause)) => refuse!(clause, alternative),
        None => Ok(()),
    }
}

/// The fields of a row constructor, with or without the word `ROW`.
fn list_row_fields(row: &Expr) -> Option<Vec<&Expr>> {
    match row {
        Expr::Tuple(fields) => Some(fields.iter().collect()),
        other => super::grouping::match_call(other, "row"),
    }
}

pub(in crate::syntax) fn make_literal(text: &str) -> SyntaxExpr {
    SyntaxExpr::constant(SqlValue::text(text), SqlType::Unknown)
}

/// Builds the node for `row.*` in a row constructor.
pub(in crate::syntax) fn spread_fields(row: SyntaxExpr) -> SyntaxExpr {
    SyntaxExpr::Field(Box::new(row), ALL_FIELDS.to_owned(), SourcePosition::default())
}

fn make_integer(number: i64) -> SyntaxExpr {
    let is_small = i32::try_from(number).is_ok();
    SyntaxExpr::constant(
        SqlValue::Int(number),
        if is_small { SqlType::Int4 } else { SqlType::Int8 },
    )
}

fn lower_number(digits: &str) -> SqlResult<SyntaxExpr> {
    let number = crate::value::number::input::parse_numeric(digits)?;
    let is_integer = digits.contains(['x', 'X']) || !digits.contains(['.', 'e', 'E']);
    Ok(match number.to_integer() {
        Some(integer) if is_integer => make_integer(integer),
        _ => SyntaxExpr::constant(SqlValue::Numeric(number), SqlType::NUMERIC),
    })
}

/// Lowers a type by printing it and parsing it with this crate's type parser. Errors have no
/// position, because it would refer to the printed string.
pub(in crate::syntax) fn lower_type(data_type: &ast::DataType) -> SqlResult<TypeSyntax> {
    let tokens = tokenize(&data_type.to_string())?;
    let mut cursor = TokenCursor::new(&tokens);
    let lowered = cursor.read_type().and_then(|lowered| {
        refuse_clauses(
            &[(!cursor.is_done(), &format!("the type {data_type}"))],
            "Omit its qualifiers.",
        )?;
        Ok(place_type(lowered, data_type))
    });
    lowered.map_err(|mut error| {
        error.position = None;
        error
    })
}

/// Lowers `b'101'` or `x'1f'`.
fn lower_bits(prefix: char, digits: &str) -> SqlResult<SyntaxExpr> {
    let bits = read_bit_literal(prefix, digits)?;
    let bits_type = bits.natural_type();
    Ok(SyntaxExpr::constant(bits, bits_type))
}

/// Gives a user-defined type its position in the source. `sqlparser` records none for the names
/// that are types in other dialects.
fn place_type(lowered: TypeSyntax, data_type: &ast::DataType) -> TypeSyntax {
    match (lowered, data_type) {
        (TypeSyntax::Array(element), _) => {
            TypeSyntax::Array(Box::new(place_type(*element, data_type)))
        }
        (lowered, ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _))) => {
            place_type(lowered, element)
        }
        (TypeSyntax::Named(name, _), ast::DataType::Custom(written, _)) => {
            TypeSyntax::Named(name, locate(written.span()))
        }
        (TypeSyntax::Named(name, _), _) => TypeSyntax::Named(name, SourcePosition::default()),
        (other, _) => other,
    }
}

impl<'a> TreeLowering<'a> {
    pub(in crate::syntax) fn new(summary: &'a mut SyntaxSummary, position: SourcePosition) -> Self {
        Self {
            summary,
            omitted: &[],
            position,
            relations: 0,
            grouping_set_keys: 0,
            windows: BTreeMap::new(),
            nodes: 0,
            nodes_max: PLAN_NODES_MAX,
            depth: 0,
        }
    }

    /// Calls `lower` one level deeper, and enforces the limits on the tree's depth and size.
    pub(in crate::syntax) fn descend<T>(
        &mut self,
        lower: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.depth += 1;
        check_syntax_depth(self.depth)?;
        self.nodes += 1;
        if self.nodes > self.nodes_max {
            return Err(too_complex("plan_nodes_max", PLAN_NODES_MAX));
        }
        let result = with_stack(|| lower(self));
        self.depth -= 1;
        result
    }

    pub(in crate::syntax) fn lower_all<'t, T: 't, U>(
        &mut self,
        items: impl IntoIterator<Item = &'t T>,
        lower: impl Fn(&mut Self, &T) -> SqlResult<U>,
    ) -> SqlResult<Vec<U>> {
        items.into_iter().map(|item| lower(self, item)).collect()
    }

    pub(in crate::syntax) fn lower_optional(
        &mut self,
        expr: Option<&Expr>,
    ) -> SqlResult<Option<SyntaxExpr>> {
        expr.map(|expr| self.lower_expr(expr)).transpose()
    }

    pub(in crate::syntax) fn lower_ident(&mut self, ident: &ast::Ident) -> SqlResult<String> {
        let ast::Ident { value, quote_style, span } = ident;
        if span.start.line > 0 {
            self.position = locate(*span);
        }
        self.summary.names_row_versions |=
            ["old", "new"].iter().any(|it| value.eq_ignore_ascii_case(it));
        match quote_style {
            None => Ok(value.to_ascii_lowercase()),
            Some('"') => Ok(value.clone()),
            Some(_) => bail!(sqlstate::SYNTAX_ERROR, "syntax error at or near {ident}"),
        }
    }

    pub(in crate::syntax) fn lower_path(
        &mut self,
        name: &ast::ObjectName,
    ) -> SqlResult<Vec<String>> {
        self.lower_all(&name.0, |this, part| match part {
            ast::ObjectNamePart::Identifier(ident) => this.lower_ident(ident),
            ast::ObjectNamePart::Function(_) => refuse!("a computed name", OTHER_DIALECT_HINT),
        })
    }

    pub(in crate::syntax) fn lower_name(
        &mut self,
        name: &ast::ObjectName,
    ) -> SqlResult<QualifiedName> {
        QualifiedName::from_parts(self.lower_path(name)?)
    }

    pub(in crate::syntax) fn lower_table_name(
        &mut self,
        name: &ast::ObjectName,
    ) -> SqlResult<QualifiedName> {
        let name = self.lower_name(name)?;
        self.summary.relations.insert(name.clone());
        Ok(name)
    }

    pub(in crate::syntax) fn lower_expr(&mut self, expr: &Expr) -> SqlResult<SyntaxExpr> {
        self.descend(|this| this.lower_node(expr))
    }

    fn lower_boxed(&mut self, expr: &Expr) -> SqlResult<Box<SyntaxExpr>> {
        self.lower_expr(expr).map(Box::new)
    }

    fn lower_operator<'t>(
        &mut self,
        name: &str,
        operands: impl IntoIterator<Item = &'t Expr>,
    ) -> SqlResult<SyntaxExpr> {
        let operands = self.lower_all(operands, Self::lower_expr)?;
        Ok(self.make_operator(name, operands))
    }

    fn make_operator(&self, name: &str, operands: Vec<SyntaxExpr>) -> SyntaxExpr {
        SyntaxExpr::Operator(name.to_owned(), operands, self.position)
    }

    fn negate_if(&self, is_negated: bool, expr: SyntaxExpr) -> SyntaxExpr {
        if is_negated { self.make_operator("not", vec![expr]) } else { expr }
    }

    pub(in crate::syntax) fn make_call(
        &mut self,
        name: QualifiedName,
        arguments: Vec<SyntaxExpr>,
    ) -> CallSyntax {
        self.summary.calls.insert(name.clone());
        if let Some(facts) = &mut self.summary.facts
            && !facts.calls.contains(&name)
        {
            facts.implied_calls.insert(name.name.clone());
        }
        CallSyntax {
            name,
            arguments,
            argument_names: Vec::new(),
            is_star: false,
            is_distinct: false,
            order: Vec::new(),
            has_within_group: false,
            filter: None,
            window: None,
            position: self.position,
        }
    }

    pub(in crate::syntax) fn call_built_in(
        &mut self,
        name: &str,
        arguments: Vec<SyntaxExpr>,
    ) -> SyntaxExpr {
        let name = QualifiedName { schema: Some("pg_catalog".to_owned()), name: name.to_owned() };
        SyntaxExpr::Call(Box::new(self.make_call(name, arguments)))
    }

    fn lower_built_in<'t>(
        &mut self,
        name: &str,
        arguments: impl IntoIterator<Item = &'t Expr>,
    ) -> SqlResult<SyntaxExpr> {
        let arguments = self.lower_all(arguments, Self::lower_expr)?;
        Ok(self.call_built_in(name, arguments))
    }

    pub(in crate::syntax) fn lower_subquery(
        &mut self,
        kind: SubqueryKind,
        query: &ast::Query,
    ) -> SqlResult<SyntaxExpr> {
        Ok(SyntaxExpr::Subquery(kind, Box::new(self.lower_query(query)?)))
    }

    fn lower_quantified(
        &mut self,
        left: &Expr,
        operator: String,
        is_all: bool,
        right: &Expr,
    ) -> SqlResult<SyntaxExpr> {
        let left = self.lower_boxed(left)?;
        let right = Box::new(match right {
            Expr::Subquery(query) => self.lower_subquery(SubqueryKind::Rows, query)?,
            array => self.lower_expr(array)?,
        });
        Ok(SyntaxExpr::Quantified { left, operator, is_all, right })
    }

    /// Lowers `left symbol right`, where `right` can start with `ANY` or `ALL`.
    fn lower_binary(&mut self, left: &Expr, symbol: &str, right: &Expr) -> SqlResult<SyntaxExpr> {
        if let Expr::Prefixed { prefix, value } = right {
            let is_all = prefix.value == ALL_ELEMENTS;
            return self.lower_quantified(left, symbol.to_owned(), is_all, value);
        }
        let left = self.lower_expr(left)?;
        let mut right = self.lower_expr(right)?;
        let is_row = matches!(&left, SyntaxExpr::Row(_))
            || matches!(&left, SyntaxExpr::Call(call) if call.is_row_constructor());
        if is_row && let SyntaxExpr::Subquery(kind @ SubqueryKind::Scalar, _) = &mut right {
            *kind = SubqueryKind::Row;
        }
        Ok(self.make_operator(symbol, vec![left, right]))
    }

    fn lower_symbol(&self, operator: &ast::BinaryOperator) -> SqlResult<String> {
        let symbol = match operator {
            ast::BinaryOperator::PGCustomBinaryOperator(path) => {
                path.last().cloned().unwrap_or_default()
            }
            other => other.to_string(),
        };
        if !crate::builtins::is_operator(&symbol) {
            refuse!(format!("the operator {symbol}"), "Use a function or another operator.");
        }
        Ok(symbol)
    }

    fn lower_like(
        &mut self,
        operator: &str,
        text: &Expr,
        pattern: &Expr,
        escape: Option<&Expr>,
    ) -> SqlResult<SyntaxExpr> {
        let Some(escape) = escape else { return self.lower_binary(text, operator, pattern) };
        let text = self.lower_expr(text)?;
        let pattern = self.lower_built_in("like_escape", [pattern, escape])?;
        Ok(self.make_operator(operator, vec![text, pattern]))
    }

    fn lower_value(&mut self, value: &ast::ValueWithSpan) -> SqlResult<SyntaxExpr> {
        use ast::Value::*;
        let ast::ValueWithSpan { value, span } = value;
        self.position = locate(*span);
        let make_string = |text: &str| {
            SyntaxExpr::Constant(SqlValue::text(text), SqlType::Unknown, self.position)
        };
        Ok(match value {
            Number(digits, false) => lower_number(digits)?,
            SingleQuotedString(text) | EscapedStringLiteral(text) => make_string(text),
            DollarQuotedString(quoted) => make_string(&quoted.value),
            SingleQuotedByteStringLiteral(digits) => lower_bits('b', digits)?,
            HexStringLiteral(digits) => lower_bits('x', digits)?,
            Boolean(value) => SyntaxExpr::constant(SqlValue::Bool(*value), SqlType::Bool),
            Null => SyntaxExpr::constant(SqlValue::Null, SqlType::Unknown),
            Placeholder(name) => match name.strip_prefix('$').and_then(|it| it.parse().ok()) {
                Some(number @ 1..) => SyntaxExpr::Parameter(number),
                _ => bail!(sqlstate::SYNTAX_ERROR, "syntax error at or near \"{name}\""),
            },
            other => refuse!(format!("the literal {other}"), "Use a number or a quoted string."),
        })
    }

    /// Lowers field accesses and subscripts, as in `root.a[1]`.
    pub(in crate::syntax) fn lower_access(
        &mut self,
        root: &Expr,
        chain: &[ast::AccessExpr],
    ) -> SqlResult<SyntaxExpr> {
        use ast::{AccessExpr::*, Subscript::*};
        let Some((last, before)) = chain.split_last() else { return self.lower_expr(root) };
        if let Some(slice) = self.lower_slice(root, chain)? {
            return Ok(slice);
        }
        let base = self.descend(|this| this.lower_access(root, before))?;
        Ok(match (last, base) {
            (Dot(Expr::Identifier(field)), SyntaxExpr::Name(mut path, at))
                if !matches!(root, Expr::Nested(_)) =>
            {
                path.push(self.lower_ident(field)?);
                SyntaxExpr::Name(path, at)
            }
            (Dot(Expr::Identifier(field)), base) => {
                SyntaxExpr::Field(Box::new(base), self.lower_ident(field)?, self.position)
            }
            (Subscript(Index { index }), mut base) => {
                // In `a[1][2]`, each subscript but the last selects a subarray, with the internal
                // operator `[row]`.
                if let SyntaxExpr::Operator(symbol, ..) = &mut base
                    && symbol == "[]"
                    && !before.is_empty()
                {
                    *symbol = "[row]".to_owned();
                }
                let index = self.lower_expr(index)?;
                self.make_operator("[]", vec![base, index])
            }
            (Dot(_) | Subscript(_), _) => refuse!("this field access", "Name each field."),
        })
    }

    fn lower_node(&mut self, expr: &Expr) -> SqlResult<SyntaxExpr> {
        use ast::{BinaryOperator as Binary, UnaryOperator as Unary};
        // `sqlparser`'s marker for a plain `ceil(x)` or `floor(x)`, without `TO unit`.
        let no_unit = ast::CeilFloorKind::DateTimeField(ast::DateTimeField::NoDateTime);
        Ok(match expr {
            Expr::Identifier(ident) => match (self.lower_ident(ident)?, ident.quote_style) {
                (name, None) if name == "default" => SyntaxExpr::Default,
                (name, None) if name == "current_role" => {
                    self.call_built_in("current_user", Vec::new())
                }
                (name, _) => SyntaxExpr::Name(vec![name], self.position),
            },
            Expr::CompoundIdentifier(path) => {
                let mut path = self.lower_all(path, Self::lower_ident)?;
                if path.len() == 4 && path[0] == crate::syntax::DATABASE_NAME {
                    path.remove(0);
                }
                SyntaxExpr::Name(path, self.position)
            }
            Expr::QualifiedWildcard(path, _) => {
                SyntaxExpr::Name(self.lower_path(path)?, self.position)
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                self.lower_access(root, access_chain)?
            }
            Expr::Nested(inner) => self.lower_expr(inner)?,
            Expr::Value(value) => self.lower_value(value)?,
            Expr::IsNull(operand) => self.lower_operator("is null", [&**operand])?,
            Expr::IsNotNull(operand) => self.lower_operator("is not null", [&**operand])?,
            Expr::IsTrue(operand) => self.lower_operator("is true", [&**operand])?,
            Expr::IsNotTrue(operand) => self.lower_operator("is not true", [&**operand])?,
            Expr::IsFalse(operand) => self.lower_operator("is false", [&**operand])?,
            Expr::IsNotFalse(operand) => self.lower_operator("is not false", [&**operand])?,
            Expr::IsUnknown(operand) => self.lower_operator("is unknown", [&**operand])?,
            Expr::IsNotUnknown(operand) => self.lower_operator("is not unknown", [&**operand])?,
            Expr::IsJson { expr, kind, unique_keys, negated } => {
                let kind =
                    kind.as_ref().map_or("value".to_owned(), |it| it.to_string().to_lowercase());
                let is_unique = matches!(unique_keys, Some(ast::JsonKeyUniqueness::WithUniqueKeys));
                let is_unique = SyntaxExpr::constant(SqlValue::Bool(is_unique), SqlType::Bool);
                let operands = vec![self.lower_expr(expr)?, make_literal(&kind), is_unique];
                self.negate_if(*negated, self.make_operator("is json", operands))
            }
            Expr::IsDistinctFrom(a, b) => self.lower_operator("is distinct from", [&**a, b])?,
            Expr::IsNotDistinctFrom(a, b) => {
                self.lower_operator("is not distinct from", [&**a, b])?
            }
            Expr::In { expr, target: ast::InTarget::List(list), negated, global: false } => {
                let subject = self.lower_expr(expr)?;
                let mut operands = self.lower_items(list)?;
                operands.insert(0, subject);
                let test = self.make_operator("in", operands);
                self.negate_if(*negated, test)
            }
            Expr::In { expr, target: ast::InTarget::Subquery(query), negated, global: false } => {
                let left = self.lower_boxed(expr)?;
                let right = Box::new(self.lower_subquery(SubqueryKind::Rows, query)?);
                self.negate_if(
                    *negated,
                    SyntaxExpr::Quantified { left, operator: "=".to_owned(), is_all: false, right },
                )
            }
            Expr::Between { expr, negated, low, high } => {
                let (symbol, low) = match &**low {
                    Expr::Prefixed { prefix, value }
                        if prefix.value.eq_ignore_ascii_case("symmetric") =>
                    {
                        ("between symmetric", value)
                    }
                    Expr::Prefixed { prefix: _, value } => ("between", value),
                    _ => ("between", low),
                };
                let test = self.lower_operator(symbol, [&**expr, low, high])?;
                self.negate_if(*negated, test)
            }
            Expr::BinaryOp { left: _, op: chained @ (Binary::And | Binary::Or), right: _ } => {
                // Flatten `a AND b AND c` into one operator, so that a long chain adds no depth.
                let (mut operands, mut rest) = (Vec::new(), expr);
                while let Expr::BinaryOp { left, op, right } = rest
                    && op == chained
                {
                    operands.push(&**right);
                    rest = left;
                }
                operands.push(rest);
                self.lower_operator(
                    &chained.to_string().to_lowercase(),
                    operands.into_iter().rev(),
                )?
            }
            Expr::BinaryOp { left, op: Binary::Overlaps, right } => {
                match [left, right].map(|side| list_row_fields(side)) {
                    [Some(a), Some(b)] if a.len() == 2 && b.len() == 2 => {
                        self.lower_built_in("overlaps", a.into_iter().chain(b))?
                    }
                    _ => {
                        bail!(sqlstate::SYNTAX_ERROR, "each side of OVERLAPS must have two values")
                    }
                }
            }
            Expr::BinaryOp { left, op, right } => {
                let symbol = self
                    .lower_symbol(op)
                    .map_err(|error| error.at(with_parser_stack(|| locate(left.span()))))?;
                self.lower_binary(left, &symbol, right)?
            }
            Expr::Like { negated, any: false, expr, pattern, escape_char } => self.lower_like(
                if *negated { "!~~" } else { "~~" },
                expr,
                pattern,
                escape_char.as_deref(),
            )?,
            Expr::ILike { negated, any: false, expr, pattern, escape_char } => self.lower_like(
                if *negated { "!~~*" } else { "~~*" },
                expr,
                pattern,
                escape_char.as_deref(),
            )?,
            Expr::SimilarTo { negated, expr, pattern, escape_char } => {
                let text = self.lower_expr(expr)?;
                let arguments = [&**pattern].into_iter().chain(escape_char.as_deref());
                let pattern = self.lower_built_in("similar_to_escape", arguments)?;
                self.make_operator(if *negated { "!~" } else { "~" }, vec![text, pattern])
            }
            Expr::Collate { expr, collation } => {
                let name = self.lower_name(collation)?;
                let mut operands = vec![self.lower_expr(expr)?, make_literal(&name.name)];
                operands.extend(name.schema.as_deref().map(make_literal));
                self.make_operator(COLLATE_OPERATOR, operands)
            }
            Expr::AnyOp { left, compare_op, right, is_some: _ } => {
                self.lower_quantified(left, self.lower_symbol(compare_op)?, false, right)?
            }
            Expr::AllOp { left, compare_op, right } => {
                self.lower_quantified(left, self.lower_symbol(compare_op)?, true, right)?
            }
            Expr::IsNormalized { expr, form, negated } => {
                let form = form.as_ref().map_or("NFC".to_owned(), ToString::to_string);
                let operands = vec![self.lower_expr(expr)?, make_literal(&form)];
                self.negate_if(*negated, self.make_operator("is normalized", operands))
            }
            Expr::UnaryOp { op: Unary::PGPrefixFactorial, expr } => {
                self.lower_operator("!!", [&**expr])?
            }
            Expr::UnaryOp { op: Unary::Not, expr } => self.lower_operator("not", [&**expr])?,
            Expr::UnaryOp {
                op:
                    op @ (Unary::Minus
                    | Unary::Plus
                    | Unary::BitwiseNot
                    | Unary::PGAbs
                    | Unary::PGSquareRoot
                    | Unary::PGCubeRoot),
                expr,
            } => match &**expr {
                Expr::Value(ast::ValueWithSpan {
                    value: ast::Value::Number(digits, false),
                    span: _,
                }) if *op == Unary::Minus => lower_number(&format!("-{digits}"))?,
                operand => self.lower_operator(&op.to_string(), [operand])?,
            },
            Expr::Cast {
                kind: ast::CastKind::Cast | ast::CastKind::DoubleColon,
                expr,
                data_type,
                format: None,
            } => {
                let operand = self.lower_expr(expr)?;
                self.cast_with_modifier(operand, data_type)?
            }
            Expr::TypedString(ast::TypedString { data_type, value, uses_odbc_syntax: false }) => {
                if matches!(data_type, ast::DataType::Time(..)) {
                    let literal = self.lower_value(value)?;
                    return self.cast_with_modifier(literal, data_type);
                }
                let target = match (lower_type(data_type)?, data_type) {
                    // `char 'abc'` keeps its length, whereas a cast to `char` means `char(1)`.
                    (
                        TypeSyntax::BuiltIn(padded),
                        ast::DataType::Char(None) | ast::DataType::Character(None),
                    ) => TypeSyntax::BuiltIn(padded.base()),
                    (target, _) => target,
                };
                SyntaxExpr::Cast(Box::new(self.lower_value(value)?), target)
            }
            Expr::Interval(interval) => self.lower_interval(interval)?,
            Expr::AtTimeZone { timestamp, time_zone } => {
                self.lower_built_in("timezone", [&**time_zone, timestamp])?
            }
            Expr::Extract { field, syntax: ast::ExtractSyntax::From, expr } => {
                let arguments = vec![
                    make_literal(field.to_string().trim_matches(['\'', '"'])),
                    self.lower_expr(expr)?,
                ];
                self.call_built_in("extract", arguments)
            }
            Expr::Ceil { expr, field } if *field == no_unit => {
                self.lower_built_in("ceil", [&**expr])?
            }
            Expr::Floor { expr, field } if *field == no_unit => {
                self.lower_built_in("floor", [&**expr])?
            }
            Expr::Position { expr, r#in } => self.lower_built_in("position", [&**r#in, expr])?,
            Expr::Substring { expr, substring_from, substring_for, special: _, shorthand } => {
                let text = self.lower_expr(expr)?;
                let from =
                    self.lower_optional(substring_from.as_deref())?.unwrap_or(make_integer(1));
                let arguments =
                    [text, from].into_iter().chain(self.lower_optional(substring_for.as_deref())?);
                self.call_built_in(
                    if *shorthand { "substr" } else { "substring" },
                    arguments.collect(),
                )
            }
            Expr::Trim { trim_where, trim_what, expr, trim_characters } => {
                let name = match trim_where {
                    None | Some(ast::TrimWhereField::Both) => "btrim",
                    Some(ast::TrimWhereField::Leading) => "ltrim",
                    Some(ast::TrimWhereField::Trailing) => "rtrim",
                };
                let characters =
                    trim_what.as_deref().into_iter().chain(trim_characters.iter().flatten());
                self.lower_built_in(name, [&**expr].into_iter().chain(characters))?
            }
            Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => self
                .lower_built_in(
                    "overlay",
                    [&**expr, overlay_what, overlay_from].into_iter().chain(overlay_for.as_deref()),
                )?,
            Expr::Function(function) => self.lower_function(function)?,
            Expr::Case { case_token: _, end_token: _, operand, conditions, else_result } => {
                SyntaxExpr::Case {
                    operand: self.lower_optional(operand.as_deref())?.map(Box::new),
                    arms: self.lower_all(
                        conditions,
                        |this, ast::CaseWhen { condition, result }| {
                            Ok((this.lower_expr(condition)?, this.lower_expr(result)?))
                        },
                    )?,
                    otherwise: Box::new(
                        self.lower_optional(else_result.as_deref())?
                            .unwrap_or(SyntaxExpr::constant(SqlValue::Null, SqlType::Unknown)),
                    ),
                }
            }
            Expr::Exists { subquery, negated } => {
                let test = self.lower_subquery(SubqueryKind::Exists, subquery)?;
                self.negate_if(*negated, test)
            }
            Expr::Subquery(query) => self.lower_subquery(SubqueryKind::Scalar, query)?,
            Expr::Tuple(fields) if fields.is_empty() => {
                bail!(sqlstate::SYNTAX_ERROR, "syntax error at or near \")\"")
            }
            Expr::Tuple(fields) => SyntaxExpr::Row(self.lower_all(fields, |this, field| {
                let value = this.lower_expr(field)?;
                Ok(if matches!(field, Expr::QualifiedWildcard(..)) {
                    spread_fields(value)
                } else {
                    value
                })
            })?),
            Expr::Array(ast::Array { elem, named: _ }) => {
                SyntaxExpr::Array(self.lower_items(elem)?)
            }
            other => {
                let error = SqlError::unsupported(
                    "this form of expression",
                    "Use a function or an operator.",
                );
                let position = with_parser_stack(|| locate(other.span()));
                return Err(error.at(position));
            }
        })
    }
}
