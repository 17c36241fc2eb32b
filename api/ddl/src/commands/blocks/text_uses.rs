//! Refuses a query whose result could differ from PostgreSQL's because it examines a definition
//! that is printed only approximately. Null tests and building statements from it are safe.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use aerodb_sql::{BlockQuery, MeteredDialect, QueryResult, SqlError, SqlResult, SqlValue};
use sqlparser::ast::{BinaryOperator, Expr, Select, SelectItem, Visit, Visitor};
use sqlparser::parser::Parser;

use crate::syntax::cursor::refuse;
use crate::system_catalog::{
    ApproximateText, ApproximateTexts, DEFINITION_COLUMN, ScannedTexts, TextPattern,
    prints_definition,
};
use crate::translation::sql::{name_of, table_name};

/// A query is visited once more for each level of aliases, up to this many times.
const PASSES_MAX: usize = 8;
/// The functions whose results contain their arguments.
const COPYING_FUNCTIONS: &str = "array array_agg array_append array_to_string btrim coalesce \
    concat concat_ws format left max min quote_literal quote_nullable string_agg unnest";

/// What is known about the value of an expression.
#[derive(Clone, Default)]
struct Operand {
    /// The approximate strings that it can contain.
    texts: ApproximateTexts,
    is_case_folded: bool,
    is_edited: bool,
    /// Its value, or its elements, if it is a literal or a variable.
    constants: Option<Vec<String>>,
}

impl Operand {
    fn merge(operands: &[Self]) -> Self {
        Self {
            texts: operands.iter().flat_map(|it| it.texts.clone()).collect(),
            is_case_folded: operands.iter().any(|it| it.is_case_folded),
            is_edited: operands.iter().any(|it| it.is_edited),
            constants: None,
        }
    }

    fn from_constants(constants: Option<Vec<String>>) -> Self {
        Self { constants, ..Self::default() }
    }
}

#[derive(Clone, Copy)]
enum TextTest {
    Equal,
    Substring,
    Like { ignores_case: bool },
    Regex { ignores_case: bool },
}

impl TextTest {
    fn from_operator(operator: &BinaryOperator) -> Option<Self> {
        use BinaryOperator as Op;
        Some(match operator {
            Op::Eq | Op::NotEq => Self::Equal,
            Op::PGLikeMatch | Op::PGNotLikeMatch => Self::Like { ignores_case: false },
            Op::PGILikeMatch | Op::PGNotILikeMatch => Self::Like { ignores_case: true },
            Op::PGRegexMatch | Op::PGRegexNotMatch => Self::Regex { ignores_case: false },
            Op::PGRegexIMatch | Op::PGRegexNotIMatch => Self::Regex { ignores_case: true },
            _ => return None,
        })
    }

    /// Whether the test has the same result as in PostgreSQL.
    fn is_certain(self, subject: &Operand, other: &Operand) -> bool {
        if !other.texts.is_empty() {
            if !matches!(self, Self::Equal) {
                return false;
            }
            if subject.texts.is_empty() {
                return self.is_certain(other, subject);
            }
            // Equal strings are equal in PostgreSQL too.
            return subject.texts.values().all(|text| {
                other.texts.keys().all(|it| *it == text.text || text.differs_from(it))
            });
        }
        let Some(constants) = &other.constants else { return false };
        let is_folded = subject.is_case_folded;
        let decides = |text: &ApproximateText, constant: &str| match self {
            Self::Equal => text.differs_from(constant),
            Self::Substring => text.decides(&TextPattern::from_substring(constant), is_folded),
            Self::Like { ignores_case } => {
                text.decides(&TextPattern::from_like(constant), ignores_case || is_folded)
            }
            Self::Regex { ignores_case } => constant.split('|').all(|branch| {
                let pattern = TextPattern::from_regex(branch);
                pattern.is_some_and(|it| text.decides(&it, ignores_case || is_folded))
            }),
        };
        subject.texts.values().all(|text| constants.iter().all(|it| decides(text, it)))
    }
}

/// Follows approximate strings from the leaves of each expression to its root.
#[derive(Default)]
struct TextTracer {
    /// Columns, aliases, variables and the fields of records.
    names: BTreeMap<String, Operand>,
    /// The operands so far of each expression that is being visited.
    pending: Vec<Vec<Operand>>,
    /// The visited expressions, by memory address.
    visited: BTreeMap<*const Expr, Operand>,
    /// The columns of the `SELECT` that ended last.
    outputs: Vec<Operand>,
}

impl TextTracer {
    fn add_variable(&mut self, name: &str, value: &SqlValue, known: &ApproximateTexts) {
        match value {
            SqlValue::Text(text) => {
                let operand = self.names.entry(name.to_owned()).or_default();
                if let Some(approximate) = known.get(&**text) {
                    operand.texts.insert(text.to_string(), approximate.clone());
                } else {
                    operand.constants.get_or_insert_default().push(text.to_string());
                }
            }
            SqlValue::Array(items) => {
                items.iter().for_each(|item| self.add_variable(name, item, known));
            }
            SqlValue::Row(row_type, values) => {
                for ((field, _), value) in row_type.fields().iter().zip(values.iter()) {
                    self.add_variable(field, value, known);
                }
            }
            _ => {}
        }
    }

    fn count_texts(&self) -> usize {
        self.names.values().map(|it| it.texts.len()).sum()
    }

    fn look_up(&self, name: &str) -> Operand {
        self.names.get(name).cloned().unwrap_or_default()
    }

    /// Returns `None` if the value of `expr` can differ from PostgreSQL's in more than spelling.
    fn trace(&self, expr: &Expr, operands: &[Operand]) -> Option<Operand> {
        match expr {
            Expr::Identifier(name) => Some(self.look_up(&name_of(name))),
            Expr::CompoundIdentifier(parts) => Some(self.look_up(&name_of(parts.last()?))),
            Expr::Value(literal) => {
                let text = literal.value.clone().into_string();
                Some(Operand::from_constants(text.map(|it| vec![it])))
            }
            Expr::Nested(_) | Expr::Cast { .. } => operands.first().cloned(),
            Expr::Subquery(_) => Some(Operand::merge(&self.outputs)),
            Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::Exists { .. } => Some(Operand::default()),
            Expr::Function(function) if prints_definition(&table_name(&function.name).1) => {
                // `pg_get_expr` can return its argument.
                Some(Operand::merge(&[self.look_up(DEFINITION_COLUMN), Operand::merge(operands)]))
            }
            _ if operands.iter().all(|it| it.texts.is_empty()) => {
                Some(Operand::from_constants(fold_constants(expr, operands)))
            }
            _ => trace_use(expr, operands),
        }
    }
}

fn fold_constants(expr: &Expr, operands: &[Operand]) -> Option<Vec<String>> {
    let lists = operands.iter().map(|it| it.constants.clone()).collect::<Option<Vec<_>>>()?;
    let constants = lists.concat();
    match expr {
        Expr::Array(_) => Some(constants),
        Expr::BinaryOp { op: BinaryOperator::StringConcat, .. } if constants.len() == 2 => {
            Some(vec![constants.concat()])
        }
        _ => None,
    }
}

/// Traces an operator or a call that has an approximate operand.
fn trace_use(expr: &Expr, operands: &[Operand]) -> Option<Operand> {
    let (first, rest) = operands.split_first()?;
    let merged = Operand::merge(operands);
    let test = match expr {
        Expr::BinaryOp { op: BinaryOperator::StringConcat, .. }
        | Expr::Case { operand: None, .. }
        | Expr::CompoundFieldAccess { .. }
        | Expr::Trim { .. }
        | Expr::Array(_) => return Some(merged),
        Expr::BinaryOp { op, .. }
        | Expr::AnyOp { compare_op: op, .. }
        | Expr::AllOp { compare_op: op, .. } => TextTest::from_operator(op)?,
        Expr::In { .. } | Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..) => TextTest::Equal,
        Expr::Like { escape_char: None, .. } => TextTest::Like { ignores_case: false },
        Expr::ILike { escape_char: None, .. } => TextTest::Like { ignores_case: true },
        Expr::Position { .. } => {
            return TextTest::Substring.is_certain(rest.first()?, first).then(Operand::default);
        }
        Expr::Function(function) => {
            let (schema, name) = table_name(&function.name);
            let edit = |test: TextTest| {
                let is_certain = test.is_certain(first, rest.first()?);
                is_certain.then(|| Operand { is_edited: true, ..merged.clone() })
            };
            match name.as_str() {
                // The assertions of `aerodb test db` only report what they find.
                _ if schema == "tap" => return Some(Operand::default()),
                "count" => return Some(Operand::default()),
                "lower" | "upper" => return Some(Operand { is_case_folded: true, ..merged }),
                "nullif" => return edit(TextTest::Equal),
                "replace" => return edit(TextTest::Substring),
                "regexp_replace" => return edit(TextTest::Regex { ignores_case: false }),
                "strpos" => TextTest::Substring,
                _ => return COPYING_FUNCTIONS.split(' ').any(|it| it == name).then_some(merged),
            }
        }
        _ => return None,
    };
    rest.iter().all(|other| test.is_certain(first, other)).then(Operand::default)
}

impl Visitor for TextTracer {
    type Break = SqlError;

    fn pre_visit_expr(&mut self, _expr: &Expr) -> ControlFlow<SqlError> {
        self.pending.push(Vec::new());
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<SqlError> {
        let operands = self.pending.pop().unwrap_or_default();
        let Some(operand) = self.trace(expr, &operands) else {
            return ControlFlow::Break(refuse_use(&expr.to_string()));
        };
        if let Some(siblings) = self.pending.last_mut() {
            siblings.push(operand.clone());
        }
        self.visited.insert(std::ptr::from_ref(expr), operand);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &Select) -> ControlFlow<SqlError> {
        self.outputs.clear();
        for item in &select.projection {
            let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item
            else {
                continue;
            };
            let output = self.visited.remove(&std::ptr::from_ref(expr)).unwrap_or_default();
            if let SelectItem::ExprWithAlias { alias, .. } = item
                && !output.texts.is_empty()
            {
                let name = name_of(alias);
                let merged = Operand::merge(&[self.look_up(&name), output.clone()]);
                self.names.insert(name, merged);
            }
            self.outputs.push(output);
        }
        ControlFlow::Continue(())
    }
}

fn refuse_use(sql: &str) -> SqlError {
    let what = format!("examining a definition that PostgreSQL prints differently ({sql})");
    refuse(&what, "Select the object by its name, or search its definition for a single name.")
}

/// Checks a query that has run, and adds the strings that it has derived to `known`.
pub(super) fn check_text_uses(
    query: &BlockQuery<'_>,
    result: &QueryResult,
    scanned: ScannedTexts,
    known: &mut ApproximateTexts,
) -> SqlResult<()> {
    for text in scanned.values().flat_map(BTreeMap::values) {
        text.merge_into(known);
    }
    if known.is_empty() {
        return Ok(());
    }
    let mut tracer = TextTracer::default();
    for (column, texts) in scanned {
        tracer.names.insert(column, Operand { texts, ..Operand::default() });
    }
    for (name, value, _) in query.variables() {
        tracer.add_variable(name, value, known);
    }
    if tracer.count_texts() == 0 {
        return Ok(());
    }
    let statements = Parser::parse_sql(&MeteredDialect::default(), query.source())
        .map_err(|_| refuse_use(query.source()))?;
    for _ in 0..PASSES_MAX {
        let count = tracer.count_texts();
        if let ControlFlow::Break(error) = statements.visit(&mut tracer) {
            return Err(error);
        }
        if tracer.count_texts() == count {
            add_derived_texts(&tracer.outputs, result, known);
            return Ok(());
        }
    }
    Err(refuse_use(query.source()))
}

/// A string that was built from approximate ones is approximate too.
fn add_derived_texts(outputs: &[Operand], result: &QueryResult, known: &mut ApproximateTexts) {
    // `outputs` lacks the columns of `*`, which usually comes first.
    let cells = result.rows.iter().flat_map(|row| row.iter().rev().zip(outputs.iter().rev()));
    for (value, output) in cells {
        let SqlValue::Text(text) = value else { continue };
        if known.contains_key(&**text) {
            continue;
        }
        let is_changed = output.is_edited || output.is_case_folded;
        let sources = output.texts.values();
        let sources = sources.filter(|it| is_changed || text.contains(it.text.as_str()));
        let names: BTreeSet<_> = sources.flat_map(|it| it.added_names.split(' ')).collect();
        if !names.is_empty() {
            let added_names = Vec::from_iter(names).join(" ");
            let derived = ApproximateText { text: text.to_string(), added_names };
            known.insert(text.to_string(), Arc::new(derived));
        }
    }
}
