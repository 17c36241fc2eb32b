//! Prints each kind of expression.
//!
//! `print_expr` handles each kind of node in the syntax tree, operands first, because their types
//! decide which overloads and implicit casts PostgreSQL shows.

use sqlparser::ast::{self, BinaryOperator, Expr};

use super::casts::{make_literal, read_number};
use super::layout::{ITEM_INDENT, LayoutPiece, TextLayout, join_list};
use super::operators::{IN_OPERATOR, NOT_IN_OPERATOR, QuantifiedOperator, read_symbol};
use super::printed::{ExprForm, OperandOf, PrintedExpr};
use super::printer::{
    DefinitionPrinter, read_ident, read_name, read_path, report_unprintable, strip_parentheses,
};
use super::query::ColumnLabels;
use super::types::{ResolvedType, TypedField};
use crate::base::SqlResult;
use crate::base::limits::with_stack;
use crate::base::quoting::quote_printed;

pub(super) fn is_null(expr: &Expr) -> bool {
    matches!(strip_parentheses(expr), Expr::Value(it) if it.value == ast::Value::Null)
}

impl DefinitionPrinter<'_> {
    pub(super) fn print_expr(&mut self, expr: &Expr) -> SqlResult<PrintedExpr> {
        let printed = match read_number(expr) {
            Some(digits) => self.print_number(&digits)?,
            None => with_stack(|| self.print_operand(strip_parentheses(expr)))?,
        };
        self.charge(printed)
    }

    pub(super) fn print_all<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> SqlResult<Vec<PrintedExpr>> {
        exprs.into_iter().map(|expr| self.print_expr(expr)).collect()
    }

    /// Prints `expr` with an implicit cast to a built-in type.
    pub(super) fn print_as(&mut self, expr: &Expr, type_name: &str) -> SqlResult<PrintedExpr> {
        let printed = self.print_expr(expr)?;
        self.convert(printed, &ResolvedType::named(type_name))
    }

    /// Like [`Self::print_as`], but hides the cast, as PostgreSQL does in a clause such as `WHERE`.
    pub(super) fn print_implied(&mut self, expr: &Expr, type_name: &str) -> SqlResult<TextLayout> {
        Ok(self.print_as(expr, type_name)?.uncast().clone())
    }

    fn print_value(&self, value: &ast::Value) -> SqlResult<PrintedExpr> {
        use ast::Value;
        Ok(match value {
            Value::SingleQuotedString(text)
            | Value::EscapedStringLiteral(text)
            | Value::UnicodeStringLiteral(text) => make_literal(Some(text.clone())),
            Value::DollarQuotedString(quoted) => make_literal(Some(quoted.value.clone())),
            Value::Null => make_literal(None),
            Value::SingleQuotedByteStringLiteral(digits) => self.print_bits('b', digits)?,
            Value::HexStringLiteral(digits) => self.print_bits('x', digits)?,
            Value::Boolean(value) => {
                self.make_constant(Some(value.to_string()), &ResolvedType::named("bool"))
            }
            Value::Placeholder(name) => {
                let number = name.trim_start_matches('$').parse::<usize>().ok();
                let parameter = number.and_then(|it| self.print_parameter(it.checked_sub(1)?));
                parameter.ok_or_else(|| report_unprintable("this parameter"))?
            }
            _ => return Err(report_unprintable("this kind of literal")),
        })
    }

    /// Prints a literal, name, cast, call or constructor. Other nodes go to `print_predicate`.
    fn print_operand(&mut self, expr: &Expr) -> SqlResult<PrintedExpr> {
        match expr {
            Expr::Value(literal) => self.print_value(&literal.value),
            Expr::Identifier(name) => match self.print_value_keyword(name) {
                Some(keyword) => Ok(keyword),
                None => self.print_reference(&[read_ident(name)]),
            },
            Expr::CompoundIdentifier(path) => {
                self.print_reference(&path.iter().map(read_ident).collect::<Vec<_>>())
            }
            Expr::QualifiedWildcard(path, _) => self.print_whole_row(&read_path(path)),
            Expr::CompoundFieldAccess { root, access_chain } => {
                self.print_access(root, access_chain)
            }
            Expr::Cast { expr, data_type, .. } => {
                let target = self.parse_type(&data_type.to_string())?;
                self.print_cast(expr, &target)
            }
            Expr::TypedString(ast::TypedString { data_type, value, .. }) => {
                let target = match data_type {
                    // Unlike a cast to `char`, the literal `char 'abc'` has no implied length of 1.
                    ast::DataType::Char(None) | ast::DataType::Character(None) => {
                        ResolvedType::named("bpchar")
                    }
                    other => self.parse_type(&other.to_string())?,
                };
                let literal = self.print_value(&value.value)?;
                self.cast_explicitly(literal, &target)
            }
            Expr::Interval(ast::Interval { value, leading_field: None, .. }) => {
                self.print_as(value, "interval")
            }
            Expr::Function(function) => self.print_function(function),
            Expr::Case { operand, conditions, else_result, .. } => {
                self.print_case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Expr::Array(array) if !array.elem.is_empty() => {
                let mut items = self.print_all(&array.elem)?;
                let element = self.unify(&mut items)?;
                Ok(self.make_array(&items, &element))
            }
            Expr::Tuple(fields) => self.print_row(fields),
            Expr::Subquery(query) => {
                let query = self.print_query(query, ColumnLabels::HIDDEN)?;
                let text = layout!["(", query.text, ")"];
                Ok(PrintedExpr::new(text, ExprForm::ScalarSubquery, query.find_only_type()?))
            }
            Expr::Collate { expr, collation } => {
                let operand = self.print_expr(expr)?;
                let operand = self.default_to_text(operand);
                let name = quote_printed(&read_name(collation)?.name);
                let text = layout![self.enclose(&operand, OperandOf::Other), " COLLATE ", name];
                Ok(PrintedExpr::new(
                    text.parenthesize_if(!self.is_pretty),
                    ExprForm::Collated,
                    operand.result,
                ))
            }
            other => self.print_predicate(other),
        }
    }

    /// Prints `IS`, `IN`, `EXISTS` or `BETWEEN`. Other nodes go to `print_operator`.
    fn print_predicate(&mut self, expr: &Expr) -> SqlResult<PrintedExpr> {
        match expr {
            Expr::IsNull(operand) => self.print_is(operand, "NULL"),
            Expr::IsNotNull(operand) => self.print_is(operand, "NOT NULL"),
            Expr::IsTrue(operand) => self.print_is(operand, "TRUE"),
            Expr::IsNotTrue(operand) => self.print_is(operand, "NOT TRUE"),
            Expr::IsFalse(operand) => self.print_is(operand, "FALSE"),
            Expr::IsNotFalse(operand) => self.print_is(operand, "NOT FALSE"),
            Expr::IsUnknown(operand) => self.print_is(operand, "UNKNOWN"),
            Expr::IsNotUnknown(operand) => self.print_is(operand, "NOT UNKNOWN"),
            Expr::IsDistinctFrom(operand, null) | Expr::IsDistinctFrom(null, operand)
                if is_null(null) =>
            {
                self.print_is(operand, "DISTINCT FROM NULL")
            }
            Expr::IsNotDistinctFrom(operand, null) | Expr::IsNotDistinctFrom(null, operand)
                if is_null(null) =>
            {
                self.print_is(operand, "NOT DISTINCT FROM NULL")
            }
            Expr::IsDistinctFrom(left, right) => self.print_distinct(left, right),
            Expr::IsNotDistinctFrom(left, right) => {
                let test = self.print_distinct(left, right)?;
                Ok(self.negate(&test))
            }
            Expr::In { expr, target: ast::InTarget::List(list), negated, .. } => {
                // `x IN ((SELECT ...))` is parsed as a list, but PostgreSQL reads a subquery.
                if let [only] = &list[..]
                    && let Expr::Subquery(query) = strip_parentheses(only)
                {
                    let test = self.compare_rows(expr, IN_OPERATOR, query)?;
                    return Ok(if *negated { self.negate(&test) } else { test });
                }
                self.print_in_list(expr, if *negated { NOT_IN_OPERATOR } else { IN_OPERATOR }, list)
            }
            Expr::In { expr, target: ast::InTarget::Subquery(query), negated, .. } => {
                let test = self.compare_rows(expr, IN_OPERATOR, query)?;
                Ok(if *negated { self.negate(&test) } else { test })
            }
            Expr::Exists { subquery, negated } => {
                let query = self.print_query(subquery, ColumnLabels::HIDDEN)?;
                let text = layout!["(EXISTS (", query.text, "))"];
                let test = PrintedExpr::new(text, ExprForm::Operator, ResolvedType::named("bool"));
                Ok(if *negated { self.negate(&test) } else { test })
            }
            Expr::Between { expr, negated, low, high } => {
                let connective = if *negated { OperandOf::Or } else { OperandOf::And };
                self.print_between(expr, [&**low, &**high], connective)
            }
            other => self.print_operator(other),
        }
    }

    /// Prints an operator or a pattern match. Other nodes go to `print_keyword_call`.
    fn print_operator(&mut self, whole: &Expr) -> SqlResult<PrintedExpr> {
        match whole {
            Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } => {
                self.print_chain(whole, op)
            }
            Expr::BinaryOp { left, op, right } if *op != BinaryOperator::Overlaps => {
                self.print_binary(left, &read_symbol(op), right)
            }
            Expr::UnaryOp { op: ast::UnaryOperator::Not, expr } => {
                let test = self.print_as(expr, "bool")?;
                Ok(self.negate(&test))
            }
            Expr::UnaryOp { op, expr } => {
                let operand = self.print_expr(expr)?;
                self.apply_operator(&op.to_string(), vec![operand])
            }
            Expr::AnyOp { left, compare_op, right, .. }
            | Expr::AllOp { left, compare_op, right } => {
                let quantifier = if matches!(whole, Expr::AnyOp { .. }) { "ANY" } else { "ALL" };
                let symbol = read_symbol(compare_op);
                self.print_quantified(
                    left,
                    QuantifiedOperator { symbol: &symbol, quantifier },
                    right,
                )
            }
            // PostgreSQL prints these as operators: `a LIKE b ESCAPE c` becomes `a ~~
            // like_escape(b, c)`. `SIMILAR TO` always has such a call.
            Expr::Like { negated, expr, pattern, escape_char, .. }
            | Expr::ILike { negated, expr, pattern, escape_char, .. }
            | Expr::SimilarTo { negated, expr, pattern, escape_char } => {
                let (positive, escaping) = match whole {
                    Expr::Like { .. } => ("~~", "like_escape"),
                    Expr::ILike { .. } => ("~~*", "like_escape"),
                    _ => ("~", "similar_to_escape"),
                };
                let symbol = if *negated { format!("!{positive}") } else { positive.to_owned() };
                if escape_char.is_none() && !matches!(whole, Expr::SimilarTo { .. }) {
                    return self.print_binary(expr, &symbol, pattern);
                }
                let subject = self.print_expr(expr)?;
                let arguments = [&**pattern].into_iter().chain(escape_char.as_deref());
                let pattern = self.print_plain_call(escaping, arguments)?;
                self.apply_operator(&symbol, vec![subject, pattern])
            }
            other => self.print_keyword_call(other),
        }
    }

    /// Prints `CASE [subject] WHEN ... END`. A missing `ELSE` is printed as `ELSE NULL`.
    fn print_case(
        &mut self,
        subject: Option<&Expr>,
        arms: &[ast::CaseWhen],
        otherwise: Option<&Expr>,
    ) -> SqlResult<PrintedExpr> {
        let line = LayoutPiece::Line(0);
        // `ELSE` comes first in `results`, because its type has the highest priority.
        let mut results =
            vec![self.print_all(otherwise)?.pop().unwrap_or_else(|| make_literal(None))];
        results.extend(self.print_all(arms.iter().map(|arm| &arm.result))?);
        let result = self.unify(&mut results)?;
        let subject = self.print_all(subject)?.pop().map(|it| self.default_to_text(it));
        let mut body = subject.as_ref().map(|it| layout![" ", it.text]).unwrap_or_default();
        for (arm, value) in arms.iter().zip(&results[1..]) {
            let condition = match &subject {
                Some(subject) => {
                    // The `WHEN` value is converted as the right operand of `subject = value`.
                    let compared = self.print_expr(&arm.condition)?;
                    let types = [subject.result.clone(), compared.result.clone()];
                    let chosen = self.choose_operator("=", &types)?;
                    self.convert(compared, &chosen.targets[1])?
                }
                None => self.print_as(&arm.condition, "bool")?,
            };
            body.push(&layout![" ", line, "WHEN ", condition.uncast(), " THEN ", value.text]);
        }
        body.push(&layout![" ", line, "ELSE ", results[0].text]);
        let text = layout![line, "CASE", body.indent(ITEM_INDENT), " ", line, "END"];
        Ok(PrintedExpr::new(text, ExprForm::Closed, result))
    }

    pub(super) fn print_row<'e>(
        &mut self,
        fields: impl IntoIterator<Item = &'e Expr>,
    ) -> SqlResult<PrintedExpr> {
        let mut values = Vec::new();
        for field in fields {
            if matches!(field, Expr::QualifiedWildcard(..)) {
                return Err(report_unprintable("* in a row constructor"));
            }
            values.push(self.print_expr(field)?);
        }
        Ok(self.make_row(values))
    }

    pub(super) fn make_row(&self, values: Vec<PrintedExpr>) -> PrintedExpr {
        let list = join_list(values.iter().map(|it| self.protect_row(it, &it.text)));
        let fields = values.iter().zip(1_usize..).map(|(value, number)| TypedField {
            name: format!("f{number}"),
            field_type: value.result.clone(),
        });
        let result = ResolvedType::record(fields.collect());
        PrintedExpr::new(layout!["ROW(", list, ")"], ExprForm::Row(values), result)
    }

    /// Prints fields and subscripts, as in `root.a[1]`.
    fn print_access(
        &mut self,
        root: &Expr,
        mut chain: &[ast::AccessExpr],
    ) -> SqlResult<PrintedExpr> {
        use ast::AccessExpr::{Dot, Subscript};
        let mut printed = if let Expr::Identifier(first) = root {
            let mut path = vec![read_ident(first)];
            while let [Dot(Expr::Identifier(part)), rest @ ..] = chain {
                path.push(read_ident(part));
                chain = rest;
            }
            self.print_reference(&path)?
        } else {
            self.print_expr(root)?
        };
        for steps in chain.chunk_by(|a, b| matches!((a, b), (Subscript(_), Subscript(_)))) {
            printed = match steps {
                [Dot(Expr::Identifier(name))] => self.select_field(&printed, &read_ident(name))?,
                subscripts => self.print_subscripts(&printed, subscripts)?,
            };
        }
        Ok(printed)
    }

    pub(super) fn select_field(&mut self, row: &PrintedExpr, name: &str) -> SqlResult<PrintedExpr> {
        let field = self.list_fields(row.result.base())?.into_iter().find(|it| it.name == name);
        let Some(field) = field else {
            return Err(report_unprintable(&format!("the field {name}")));
        };
        if matches!(row.form, ExprForm::WholeRow) {
            return Err(report_unprintable("a column that is written as (relation).column"));
        }
        let is_chained = matches!(row.form, ExprForm::Field | ExprForm::Subscript);
        let text = layout![row.text.parenthesize_if(!is_chained), ".", quote_printed(name)];
        Ok(PrintedExpr::new(text, ExprForm::Field, field.field_type))
    }

    /// Prints consecutive subscripts. If one is a slice, all are: `a[2][1:3]` gives `a[1:2][1:3]`.
    fn print_subscripts(
        &mut self,
        container: &PrintedExpr,
        steps: &[ast::AccessExpr],
    ) -> SqlResult<PrintedExpr> {
        use ast::AccessExpr::{Dot, Subscript};
        use ast::Subscript::{Index, Slice};
        let is_slice = steps.iter().any(|step| matches!(step, Subscript(Slice { .. })));
        let base = container.result.base();
        let result = if is_slice || base.is("jsonb") { Some(base.clone()) } else { base.element() };
        let result = result.ok_or_else(|| report_unprintable("a subscript of this type"))?;
        let is_named = matches!(container.form, ExprForm::Column(_) | ExprForm::Field);
        let mut text = container.text.parenthesize_if(!is_named);
        let index_type = if base.is_array { "int4" } else { "text" };
        let mut print_bound = |bound: Option<&Expr>| -> SqlResult<TextLayout> {
            let Some(bound) = bound else { return Ok(TextLayout::default()) };
            let printed = self.print_expr(bound)?;
            if printed.result.is("int4") {
                return Ok(printed.text);
            }
            Ok(self.convert(printed, &ResolvedType::named(index_type))?.uncast().clone())
        };
        for step in steps {
            let bounds = match step {
                Subscript(Index { index }) if is_slice => layout!["1:", print_bound(Some(index))?],
                Subscript(Index { index }) => print_bound(Some(index))?,
                Subscript(Slice { lower_bound, upper_bound, .. }) => {
                    layout![
                        print_bound(lower_bound.as_ref())?,
                        ":",
                        print_bound(upper_bound.as_ref())?
                    ]
                }
                Dot(_) => return Err(report_unprintable("this field access")),
            };
            text.push(&layout!["[", bounds, "]"]);
        }
        Ok(PrintedExpr::new(text, ExprForm::Subscript, result))
    }
}
