//! Prints operators, and the syntax that PostgreSQL expands to them, such as `IN` and `BETWEEN`.
//!
//! For example, `a IN (1, 2)` is printed as `(a = ANY (ARRAY[1, 2]))`, and `a BETWEEN 1 AND 2` as
//! `((a >= 1) AND (a <= 2))`.

use sqlparser::ast::{self, Expr};

use super::layout::{join_list, join_with};
use super::overloads::{ChosenOverload, OverloadMatch, choose_overload, find_common_type};
use super::printed::{ExprForm, OperandOf, PrintedExpr, join_exprs, list_types};
use super::printer::{DefinitionPrinter, report_unprintable, strip_parentheses};
use super::query::ColumnLabels;
use super::signatures::list_built_in;
use super::types::ResolvedType;
use crate::base::{FullName, SqlResult};
use crate::syntax::rewrite::normalize::ALL_ELEMENTS;
use crate::value::ObjectClass;

/// An operator, with the word `ANY` or `ALL`.
#[derive(Clone, Copy)]
pub(super) struct QuantifiedOperator<'s> {
    pub(super) symbol: &'s str,
    pub(super) quantifier: &'static str,
}

pub(super) const IN_OPERATOR: QuantifiedOperator<'static> =
    QuantifiedOperator { symbol: "=", quantifier: "ANY" };
pub(super) const NOT_IN_OPERATOR: QuantifiedOperator<'static> =
    QuantifiedOperator { symbol: "<>", quantifier: "ALL" };

pub(super) fn read_symbol(operator: &ast::BinaryOperator) -> String {
    match operator {
        ast::BinaryOperator::PGCustomBinaryOperator(path) => {
            path.last().cloned().unwrap_or_default()
        }
        other => other.to_string(),
    }
}

impl DefinitionPrinter<'_> {
    /// Chooses the overload of the operator `symbol` for operands of these types.
    pub(super) fn choose_operator(
        &mut self,
        symbol: &str,
        types: &[ResolvedType],
    ) -> SqlResult<ChosenOverload<'static>> {
        let mut matches = Vec::new();
        for overload in list_built_in(symbol).iter().filter(|it| it.inputs.len() == types.len()) {
            let parameters = overload.inputs.iter().map(|it| it.field_type.clone()).collect();
            matches.push(OverloadMatch { overload, parameters });
        }
        // Otherwise these types would make the `jsonb` operators ambiguous for a literal.
        for extension in ["hstore", "ltree"] {
            if types.iter().all(|it| it.base().key.name != extension) {
                matches.retain(|it| it.parameters.iter().all(|own| own.key.name != extension));
            }
        }
        self.spend(matches.len())?;
        // An operator first assumes that a literal has the type of the other operand.
        let exact = match types {
            [literal, known] | [known, literal] if literal.is_unknown() => {
                matches.iter().find(|it| it.parameters.iter().all(|own| own == known.base()))
            }
            _ => None,
        };
        let chosen = exact.and_then(|it| it.instantiate(types));
        chosen.or_else(|| choose_overload(matches, types)).ok_or_else(|| {
            let names: Vec<_> = types.iter().map(|it| self.print_type(it)).collect();
            report_unprintable(&format!("the operator {symbol} for {}", names.join(" and ")))
        })
    }

    fn name_operator(&self, chosen: &ChosenOverload<'_>) -> String {
        let key = &chosen.overload.key;
        let FullName { schema, name: symbol } = key;
        if schema == "pg_catalog" || self.schema.is_visible(ObjectClass::Function, key) {
            symbol.clone()
        } else {
            format!("OPERATOR({}.{symbol})", self.print_schema(chosen.overload))
        }
    }

    /// Casts `operands` to the types that the operator `symbol` takes.
    pub(super) fn convert_operands(
        &mut self,
        symbol: &str,
        operands: Vec<PrintedExpr>,
    ) -> SqlResult<Vec<PrintedExpr>> {
        let chosen = self.choose_operator(symbol, &list_types(&operands))?;
        self.convert_all(operands, &chosen.targets)
    }

    /// Applies an operator to one or two operands.
    pub(super) fn apply_operator(
        &mut self,
        symbol: &str,
        operands: Vec<PrintedExpr>,
    ) -> SqlResult<PrintedExpr> {
        let chosen = self.choose_operator(symbol, &list_types(&operands))?;
        let operands = self.convert_all(operands, &chosen.targets)?;
        let name = self.name_operator(&chosen);
        let precedence: Option<u8> = match (name.as_str(), operands.len()) {
            ("+" | "-", 2) => Some(0),
            ("*" | "/" | "%", 2) => Some(1),
            _ => None,
        };
        let mut parts = Vec::new();
        // Operators associate to the left, so a right operand of equal precedence needs
        // parentheses.
        for (operand, extra_precedence) in operands.iter().zip([0, 1]) {
            let parent = precedence
                .map_or(OperandOf::Other, |it| OperandOf::Arithmetic(it + extra_precedence));
            parts.push(self.enclose(operand, parent));
        }
        // The operator precedes its last operand, whether it has one or two.
        parts.insert(operands.len() - 1, layout![name]);
        let text = join_with(parts, " ").parenthesize_if(!self.is_pretty);
        let form = precedence.map_or(ExprForm::Operator, ExprForm::Arithmetic);
        self.charge(PrintedExpr::new(text, form, chosen.result()))
    }

    /// Like [`Self::apply_operator`], but compares row constructors field by field.
    fn apply_binary(
        &mut self,
        left: PrintedExpr,
        symbol: &str,
        right: PrintedExpr,
    ) -> SqlResult<PrintedExpr> {
        let (ExprForm::Row(lefts), ExprForm::Row(rights)) = (&left.form, &right.form) else {
            return self.apply_operator(symbol, vec![left, right]);
        };
        let pairs = lefts.iter().zip(rights).map(|(left, right)| vec![left.clone(), right.clone()]);
        // `(a, b) = (c, d)` expands to `a = c AND b = d`, and `<>` likewise with `OR`. An ordering
        // comparison, such as `<`, keeps its rows.
        if matches!(symbol, "=" | "<>") || lefts.len() == 1 {
            let tests = pairs.map(|pair| self.apply_operator(symbol, pair));
            let tests = tests.collect::<SqlResult<Vec<_>>>()?;
            return self.connect(if symbol == "=" { OperandOf::And } else { OperandOf::Or }, tests);
        }
        let pairs = pairs.map(|pair| self.convert_operands(symbol, pair));
        let pairs = pairs.collect::<SqlResult<Vec<_>>>()?;
        let list = |side: usize| join_list(pairs.iter().map(|pair| &pair[side].text));
        let text = layout!["(ROW(", list(0), ") ", symbol, " ROW(", list(1), "))"];
        Ok(PrintedExpr::new(text, ExprForm::Open, ResolvedType::named("bool")))
    }

    pub(super) fn print_binary(
        &mut self,
        left: &Expr,
        symbol: &str,
        right: &Expr,
    ) -> SqlResult<PrintedExpr> {
        // Our parser stores `ANY (...)` and `ALL (...)` as a prefix of the right operand.
        if let Expr::Prefixed { prefix, value } = right {
            let quantifier = if prefix.value == ALL_ELEMENTS { "ALL" } else { "ANY" };
            return self.print_quantified(left, QuantifiedOperator { symbol, quantifier }, value);
        }
        let left = self.print_expr(left)?;
        let right = self.print_expr(right)?;
        if matches!((&left.form, &right.form), (ExprForm::Row(_), ExprForm::ScalarSubquery)) {
            return Err(report_unprintable("a comparison of a row with a subquery"));
        }
        self.apply_binary(left, symbol, right)
    }

    /// Joins conditions with `AND` or `OR`.
    fn connect(
        &mut self,
        connective: OperandOf,
        mut tests: Vec<PrintedExpr>,
    ) -> SqlResult<PrintedExpr> {
        if tests.len() == 1 {
            return Ok(tests.remove(0));
        }
        let (separator, form) = match connective {
            OperandOf::And => (" AND ", ExprForm::Conjunction),
            _ => (" OR ", ExprForm::Disjunction),
        };
        let text = join_with(tests.iter().map(|it| self.enclose_uncast(it, connective)), separator);
        let connected = self.finish_test(&text, form);
        self.charge(connected)
    }

    /// Like [`Self::connect`], but as `(a OR b) OR c`.
    fn connect_pairwise(
        &mut self,
        connective: OperandOf,
        tests: Vec<PrintedExpr>,
    ) -> SqlResult<PrintedExpr> {
        let mut tests = tests.into_iter();
        let first = tests.next().ok_or_else(|| report_unprintable("an empty list"))?;
        tests.try_fold(first, |left, right| self.connect(connective, vec![left, right]))
    }

    /// Prints `a AND b AND c` or `a OR b OR c`. Parentheses around a left operand are dropped.
    pub(super) fn print_chain(
        &mut self,
        chain: &Expr,
        operator: &ast::BinaryOperator,
    ) -> SqlResult<PrintedExpr> {
        let mut tests = Vec::new();
        let mut rest = chain;
        while let Expr::BinaryOp { left, op, right } = strip_parentheses(rest)
            && op == operator
        {
            tests.push(self.print_as(right, "bool")?);
            rest = left;
        }
        tests.push(self.print_as(rest, "bool")?);
        tests.reverse();
        let is_and = *operator == ast::BinaryOperator::And;
        self.connect(if is_and { OperandOf::And } else { OperandOf::Or }, tests)
    }

    pub(super) fn negate(&self, test: &PrintedExpr) -> PrintedExpr {
        let text = layout!["NOT ", self.enclose_uncast(test, OperandOf::Not)];
        // `NOT` needs parentheses in the same places as `AND`.
        self.finish_test(&text, ExprForm::Conjunction)
    }

    /// Prints `operand IS predicate`.
    pub(super) fn print_is(&mut self, operand: &Expr, predicate: &str) -> SqlResult<PrintedExpr> {
        let operand = if predicate.ends_with("NULL") {
            self.print_expr(operand)?
        } else {
            self.print_as(operand, "bool")?
        };
        let predicate = match predicate {
            // For a row, `IS NULL` would test its fields.
            _ if operand.result.base().is_row() => predicate,
            "DISTINCT FROM NULL" => "NOT NULL",
            "NOT DISTINCT FROM NULL" => "NULL",
            _ => predicate,
        };
        let text = layout![self.enclose_uncast(&operand, OperandOf::Other), " IS ", predicate];
        Ok(self.finish_test(&text, ExprForm::Operator))
    }

    /// Prints `IS DISTINCT FROM`. Row constructors are compared field by field.
    pub(super) fn print_distinct(&mut self, left: &Expr, right: &Expr) -> SqlResult<PrintedExpr> {
        let operands = self.print_all([left, right])?;
        let pairs: Vec<Vec<PrintedExpr>> = match (&operands[0].form, &operands[1].form) {
            (ExprForm::Row(lefts), ExprForm::Row(rights)) => lefts
                .iter()
                .zip(rights)
                .map(|(left, right)| vec![left.clone(), right.clone()])
                .collect(),
            _ => vec![operands],
        };
        let mut tests = Vec::new();
        for pair in pairs {
            let pair = self.convert_operands("=", pair)?;
            let sides = pair.iter().map(|it| self.enclose(it, OperandOf::Other));
            tests.push(
                self.finish_test(&join_with(sides, " IS DISTINCT FROM "), ExprForm::Operator),
            );
        }
        self.connect_pairwise(OperandOf::Or, tests)
    }

    /// Prints `BETWEEN` if `connective` is `And`, and otherwise `NOT BETWEEN`.
    pub(super) fn print_between(
        &mut self,
        subject: &Expr,
        [low, high]: [&Expr; 2],
        connective: OperandOf,
    ) -> SqlResult<PrintedExpr> {
        let (symbols, opposite) = match connective {
            OperandOf::And => ([">=", "<="], OperandOf::Or),
            _ => (["<", ">"], OperandOf::And),
        };
        // Our parser stores `SYMMETRIC` and `ASYMMETRIC` as a prefix of the lower bound.
        if let Expr::Prefixed { prefix, value } = low {
            let mut tests = vec![self.print_between(subject, [&**value, high], connective)?];
            if prefix.value.eq_ignore_ascii_case("symmetric") {
                tests.push(self.print_between(subject, [high, &**value], connective)?);
            }
            // `SYMMETRIC` tests both orders of the bounds. `BETWEEN` needs either test to pass, and
            // `NOT BETWEEN` needs both.
            return self.connect(opposite, tests);
        }
        let lower = self.print_binary(subject, symbols[0], low)?;
        let upper = self.print_binary(subject, symbols[1], high)?;
        self.connect(connective, vec![lower, upper])
    }

    /// Prints `IN` or `NOT IN`. If several items read no column of the innermost query, they form
    /// an array. The others are compared one by one: `a IN (1, 2, b)` becomes `a = ANY (ARRAY[1,
    /// 2]) OR a = b`.
    pub(super) fn print_in_list(
        &mut self,
        subject: &Expr,
        operator: QuantifiedOperator<'_>,
        list: &[Expr],
    ) -> SqlResult<PrintedExpr> {
        let subject = self.print_expr(subject)?;
        let mut items = Vec::new();
        let mut fixed = Vec::new();
        let mut varying = Vec::new();
        for item in list {
            let reads_before = self.level.column_reads;
            let printed = self.print_expr(item)?;
            let group =
                if self.level.column_reads == reads_before { &mut fixed } else { &mut varying };
            group.push(printed.clone());
            items.push(printed);
        }
        let mut types = list_types(&fixed);
        types.insert(0, subject.result.clone());
        let mut tests = Vec::new();
        if fixed.len() > 1
            && let Some(common) =
                find_common_type(&types).filter(|it| !it.is_array && !it.is("record"))
        {
            let elements = self.convert_all(fixed, std::iter::repeat(&common))?;
            let array = self.make_array(&elements, &common);
            tests.push(self.compare_elements(subject.clone(), operator, array)?);
            items = varying;
        }
        for item in items {
            tests.push(self.apply_binary(subject.clone(), operator.symbol, item)?);
        }
        self.connect_pairwise(
            if operator.symbol == "=" { OperandOf::Or } else { OperandOf::And },
            tests,
        )
    }

    pub(super) fn print_quantified(
        &mut self,
        left: &Expr,
        operator: QuantifiedOperator<'_>,
        right: &Expr,
    ) -> SqlResult<PrintedExpr> {
        if let Expr::Subquery(query) = strip_parentheses(right) {
            return self.compare_rows(left, operator, query);
        }
        let left = self.print_expr(left)?;
        let array = self.print_expr(right)?;
        self.compare_elements(left, operator, array)
    }

    /// Prints `left operator ANY (array)` or `ALL (array)`.
    fn compare_elements(
        &mut self,
        left: PrintedExpr,
        operator: QuantifiedOperator<'_>,
        array: PrintedExpr,
    ) -> SqlResult<PrintedExpr> {
        let element = array.result.element().unwrap_or_else(|| array.result.clone());
        let chosen = self.choose_operator(operator.symbol, &[left.result.clone(), element])?;
        let left = self.convert(left, &chosen.targets[0])?;
        let array = self.convert(array, &chosen.targets[1].to_array())?;
        let mut elements = self.enclose(&array, OperandOf::Other);
        // Without a cast, this would compare with the rows of the subquery.
        if matches!(array.form, ExprForm::ScalarSubquery) {
            elements.push(&layout!["::", self.print_type(&array.result)]);
        }
        let test = format!(" {} {} (", self.name_operator(&chosen), operator.quantifier);
        let text = layout![self.enclose(&left, OperandOf::Other), test, elements, ")"];
        Ok(self.finish_test(&text, ExprForm::Open))
    }

    /// Prints `left operator ANY (query)` or `ALL (query)`.
    pub(super) fn compare_rows(
        &mut self,
        left: &Expr,
        operator: QuantifiedOperator<'_>,
        query: &ast::Query,
    ) -> SqlResult<PrintedExpr> {
        let query = self.print_query(query, ColumnLabels::HIDDEN)?;
        let left = self.print_expr(left)?;
        let values = match &left.form {
            ExprForm::Row(fields) => fields.clone(),
            _ => vec![left],
        };
        let mut name = None;
        let mut converted = Vec::new();
        for (value, column) in values.into_iter().zip(query.columns) {
            let chosen =
                self.choose_operator(operator.symbol, &[value.result.clone(), column.field_type])?;
            name = name.or_else(|| Some(self.name_operator(&chosen)));
            converted.push(self.convert(value, &chosen.targets[0])?);
        }
        let test = match (name.as_deref().unwrap_or_default(), operator.quantifier) {
            ("=", "ANY") => "IN".to_owned(),
            (name, quantifier) => format!("{name} {quantifier}"),
        };
        let left = join_exprs(&converted).parenthesize_if(converted.len() > 1);
        let text = layout!["(", left, " ", test, " (", query.text, "))"];
        Ok(PrintedExpr::new(text, ExprForm::Operator, ResolvedType::named("bool")))
    }
}
