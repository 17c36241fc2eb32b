//! Prints constants, and explicit and implicit casts.
//!
//! A *literal* is a quoted string or `NULL` without a type. Casting it gives a *constant* in
//! canonical form: `'36h'` becomes `'36:00:00'::interval`. Casting any other expression appends the
//! type, as in `(kind)::text`. *Modifiers* are the numbers in a type such as `varchar(8)`.

use sqlparser::ast::{self, Expr};

use super::overloads::find_common_type;
use super::printed::{ExprForm, OperandOf, PrintedExpr, join_exprs, list_types};
use super::printer::{DefinitionPrinter, report_unprintable, strip_parentheses};
use super::signatures::find_cast;
use super::types::{CastCategory, ResolvedType, TypeKind};
use crate::base::quoting::quote_string;
use crate::base::{FullName, SqlLimits, SqlResult};
use crate::syntax::tree::QualifiedName;
use crate::value::structured::read_bit_literal;
use crate::value::{ObjectClass, SqlMeter, SqlType, SqlValue};

/// An untyped string, or `NULL` for `None`.
pub(super) fn make_literal(value: Option<String>) -> PrintedExpr {
    let text = value.as_deref().map_or_else(|| "NULL::unknown".to_owned(), quote_string);
    PrintedExpr::new(layout![text], ExprForm::Literal(value), ResolvedType::named("unknown"))
}

/// The digits of a number, with the signs before it applied.
pub(super) fn read_number(expr: &Expr) -> Option<String> {
    match strip_parentheses(expr) {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => {
            Some(digits.clone())
        }
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => {
            let digits = read_number(expr)?;
            Some(digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned))
        }
        _ => None,
    }
}

/// The interpreter's type that reads and writes literals as `target` does.
fn find_literal_type(target: &ResolvedType) -> Option<SqlType> {
    let base = target.base();
    if let Some(element) = base.element() {
        return Some(find_literal_type(&element)?.to_array());
    }
    let is_string = base.category() == CastCategory::String || base.is("char");
    if is_string || matches!(base.kind, TypeKind::Enum) {
        return Some(SqlType::Text);
    }
    if base.is("bit") {
        return Some(SqlType::VARYING_BITS);
    }
    SqlType::from_name(base.built_in_name()).filter(|it| !it.has_object_names())
}

impl DefinitionPrinter<'_> {
    /// Prints a number, whose type is the first of `integer`, `bigint` and `numeric` that fits.
    pub(super) fn print_number(&self, digits: &str) -> SqlResult<PrintedExpr> {
        let number = crate::value::number::input::parse_numeric(digits)?;
        // In a hexadecimal number, `e` is a digit and not an exponent.
        let is_integer = digits.contains(['x', 'X']) || !digits.contains(['.', 'e', 'E']);
        let type_name = match number.to_integer() {
            Some(integer) if is_integer && i32::try_from(integer).is_ok() => "int4",
            Some(_) if is_integer => "int8",
            _ => "numeric",
        };
        let text = SqlValue::Numeric(number).to_string();
        Ok(self.make_constant(Some(text), &ResolvedType::named(type_name)))
    }

    /// Prints `b'101'` or `x'1f'`, always with binary digits.
    pub(super) fn print_bits(&self, prefix: char, digits: &str) -> SqlResult<PrintedExpr> {
        let text = read_bit_literal(prefix, digits)?.to_string();
        Ok(self.make_constant(Some(text), &ResolvedType::named("bit")))
    }

    /// A constant has a cast unless its text alone gives it the right type.
    pub(super) fn make_constant(
        &self,
        value: Option<String>,
        target: &ResolvedType,
    ) -> PrintedExpr {
        let result = target.without_modifiers();
        let is_plain = value.as_ref().is_some_and(|text| match result.built_in_name() {
            "bool" => true,
            "int4" => !text.starts_with('-'),
            "numeric" => !text.starts_with('-') && text.contains('.'),
            _ => false,
        });
        let literal = match value {
            Some(text) if is_plain => text,
            Some(text) => quote_string(&text),
            None => "NULL".to_owned(),
        };
        let text = if is_plain {
            layout![literal]
        } else {
            layout![literal, "::", self.print_type(&result)]
        };
        PrintedExpr::new(text, ExprForm::Constant(literal), result)
    }

    /// The canonical text of a literal of type `target`. Returns `None` if that is unknown, as for
    /// `'now'`, which PostgreSQL evaluates when the definition is created.
    fn normalize_literal(&self, text: &str, target: &ResolvedType) -> Option<String> {
        match target.built_in_name() {
            "regclass" => {
                let key = self.schema.find_relation(&QualifiedName::parse(text).ok()?)?;
                return Some(self.print_name(ObjectClass::Relation, &key));
            }
            "regconfig" | "regdictionary" | "regnamespace" | "regrole" => {
                let QualifiedName { schema, name } = QualifiedName::parse(text).ok()?;
                // Only this dictionary comes from an extension.
                let default_schema = if name == "unaccent" { "extensions" } else { "pg_catalog" };
                let schema = schema.unwrap_or_else(|| default_schema.to_owned());
                return Some(self.print_name(ObjectClass::Function, &FullName { schema, name }));
            }
            _ => {}
        }
        let literal_type = find_literal_type(target).filter(|it| !it.is_relative_literal(text))?;
        let mut meter = SqlMeter::new(SqlLimits::WRITING);
        meter.zone = self.zone.clone();
        Some(match SqlValue::parse(text, &literal_type).ok()? {
            SqlValue::Bool(value) => value.to_string(),
            other => {
                let is_json = false;
                other.localize(is_json, &mut meter).ok()?.to_string()
            }
        })
    }

    /// Appends `::target` as an implicit cast. The result also keeps its text without the cast, for
    /// the clauses in which PostgreSQL hides implicit casts.
    fn append_cast(&self, operand: &PrintedExpr, target: ResolvedType) -> PrintedExpr {
        let is_domain = *target.base() != target;
        // Types compare without modifiers, so a cast to an equal type changes only those.
        let is_resized = operand.result == target;
        let calls_function = if is_resized {
            !target.modifiers.is_empty() && !target.is_array
        } else {
            find_cast(&operand.result, &target).calls_function
        };
        // The form decides on parentheses when the cast is itself an operand. A cast without a
        // function needs them only if its own operand does.
        let form = if calls_function {
            ExprForm::Conversion
        } else if operand.form.needs_parentheses(OperandOf::Other) {
            ExprForm::Open
        } else {
            ExprForm::Closed
        };
        let enclosed = self.enclose_uncast(operand, OperandOf::Other);
        let shown = match &operand.form {
            // Print `'a'::character varying(8)`, without the constant's own cast in between.
            ExprForm::Constant(literal) if is_resized => layout![literal],
            _ => enclosed.parenthesize_if(!self.is_pretty),
        };
        PrintedExpr {
            text: layout![shown, "::", self.print_type(&target)],
            uncast_text: Some(if is_domain { operand.uncast().clone() } else { enclosed }),
            form,
            result: target,
        }
    }

    /// Applies an implicit cast, which ignores the modifiers of `target`.
    pub(super) fn convert(
        &mut self,
        operand: PrintedExpr,
        target: &ResolvedType,
    ) -> SqlResult<PrintedExpr> {
        let is_any_row = target.is("record") && operand.result.is_row();
        if operand.result == *target || target.is("any") || is_any_row {
            return Ok(operand);
        }
        // A value is cast to the base type of a domain first.
        if target.base() != target {
            let value = self.assign(operand, target.base())?;
            return Ok(self.append_cast(&value, target.clone()));
        }
        match &operand.form {
            ExprForm::Literal(None) => Ok(self.make_constant(None, target)),
            ExprForm::Literal(Some(text)) => match self.normalize_literal(text, target) {
                None => {
                    let what = format!("this constant of type {}", self.print_type(target));
                    Err(report_unprintable(&what))
                }
                normalized => Ok(self.make_constant(normalized, target)),
            },
            ExprForm::Row(fields) if target.is_row() => {
                let mut values = Vec::new();
                for (value, field) in fields.iter().zip(self.list_fields(target)?) {
                    values.push(self.assign(value.clone(), &field.field_type)?);
                }
                Ok(PrintedExpr::new(self.make_row(values).text, ExprForm::Closed, target.clone()))
            }
            ExprForm::Collated => Err(report_unprintable("a cast around COLLATE")),
            _ if operand.result.is_row() && target.is_row() => {
                Err(report_unprintable("a cast between row types"))
            }
            _ => Ok(self.append_cast(&operand, target.without_modifiers())),
        }
    }

    /// Like [`Self::convert`], but also applies the modifiers of `target`.
    pub(super) fn assign(
        &mut self,
        operand: PrintedExpr,
        target: &ResolvedType,
    ) -> SqlResult<PrintedExpr> {
        let converted = self.convert(operand, target)?;
        if converted.result.modifiers == target.modifiers {
            return Ok(converted);
        }
        if target.is("interval") && matches!(converted.form, ExprForm::Constant(_)) {
            return Err(report_unprintable("a rounded interval"));
        }
        Ok(self.append_cast(&converted, target.clone()))
    }

    pub(super) fn convert_all<'t>(
        &mut self,
        operands: Vec<PrintedExpr>,
        targets: impl IntoIterator<Item = &'t ResolvedType>,
    ) -> SqlResult<Vec<PrintedExpr>> {
        operands.into_iter().zip(targets).map(|(it, target)| self.convert(it, target)).collect()
    }

    /// Gives a literal that nothing else has typed the type `text`.
    pub(super) fn default_to_text(&self, operand: PrintedExpr) -> PrintedExpr {
        match &operand.form {
            ExprForm::Literal(value) => {
                self.make_constant(value.clone(), &ResolvedType::named("text"))
            }
            _ => operand,
        }
    }

    /// Casts `operands` to their common type, and returns that.
    pub(super) fn unify(&mut self, operands: &mut Vec<PrintedExpr>) -> SqlResult<ResolvedType> {
        let common = find_common_type(&list_types(operands))
            .ok_or_else(|| report_unprintable("values that have no common type in PostgreSQL"))?;
        *operands = self.convert_all(std::mem::take(operands), std::iter::repeat(&common))?;
        Ok(common)
    }

    /// Applies a cast that the author wrote. Unlike an implicit one, it is never hidden.
    pub(super) fn cast_explicitly(
        &mut self,
        operand: PrintedExpr,
        target: &ResolvedType,
    ) -> SqlResult<PrintedExpr> {
        let is_row = matches!(operand.form, ExprForm::Row(_)) && target.is_row();
        let mut cast = self.assign(operand, target)?;
        if is_row && !target.is("record") {
            cast.text.push(&layout!["::", self.print_type(target)]);
        }
        Ok(PrintedExpr { uncast_text: None, ..cast })
    }

    /// Prints `operand::target`.
    pub(super) fn print_cast(
        &mut self,
        operand: &Expr,
        target: &ResolvedType,
    ) -> SqlResult<PrintedExpr> {
        let (Expr::Array(array), Some(element)) = (strip_parentheses(operand), target.element())
        else {
            let operand = self.print_expr(operand)?;
            return self.cast_explicitly(operand, target);
        };
        // The cast of an array constructor applies to each item.
        let mut items = Vec::new();
        for item in &array.elem {
            let printed = match item {
                Expr::Array(_) => self.print_cast(item, target.base())?,
                _ => self.print_expr(item)?,
            };
            let item_type = if printed.result.is_array { target.base() } else { &element };
            items.push(self.cast_explicitly(printed, item_type)?);
        }
        let array = self.make_array(&items, &element);
        self.cast_explicitly(array, target)
    }

    pub(super) fn make_array(&self, items: &[PrintedExpr], element: &ResolvedType) -> PrintedExpr {
        let mut result = element.to_array();
        let mut text = layout!["ARRAY[", join_exprs(items), "]"];
        if items.is_empty() {
            result.modifiers.clear();
            text.push(&layout!["::", self.print_type(&result)]);
        }
        PrintedExpr::new(text, ExprForm::Closed, result)
    }
}
