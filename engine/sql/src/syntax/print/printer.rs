//! The state of the printer, and its limits.
//!
//! A *deviation* is output that may differ from PostgreSQL's, such as a definition that is returned
//! as it was written because it cannot be printed.

use std::collections::BTreeMap;

use sqlparser::ast;

use super::printed::PrintedExpr;
use super::schema::DefinitionSchema;
use super::scopes::QueryLevel;
use super::signatures::TypedOverload;
use super::types::TypedField;
use crate::base::limits::{BYTES_PER_UNIT, too_complex};
use crate::base::quoting::quote_printed;
use crate::base::{FullName, SqlError, SqlResult};
use crate::syntax::tokens::{parse_tree, tokenize};
use crate::syntax::tree::QualifiedName;
use crate::value::{ObjectClass, SessionZone};

/// The maximum work of one printer. `BETWEEN` prints its operand twice, so nested expressions can
/// grow exponentially.
const PRINTER_STEPS_MAX: usize = 1_000_000;
/// The maximum length of a name in PostgreSQL.
pub(super) const NAME_BYTES_MAX: usize = 63;

/// The argument `pretty` of PostgreSQL's functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextStyle {
    /// With parentheses around every operator.
    Plain,
    /// Without most of the needless parentheses.
    Pretty,
}

/// Prints definitions against one schema.
pub struct DefinitionPrinter<'p> {
    pub(super) schema: &'p dyn DefinitionSchema,
    pub(super) is_pretty: bool,
    pub(super) zone: SessionZone,
    /// The innermost query.
    pub(super) level: QueryLevel,
    /// The queries around it, outermost first.
    pub(super) outer_levels: Vec<QueryLevel>,
    /// The name of the function whose body is printed.
    pub(super) function_name: Option<String>,
    /// The parameters of that function, or the `VALUE` of a domain.
    pub(super) parameters: Vec<(String, PrintedExpr)>,
    /// The columns of the relations that have been looked up so far.
    pub(super) known_columns: BTreeMap<FullName, Vec<TypedField>>,
    /// The number of nested views whose column types are being determined.
    pub(super) view_depth: usize,
    pub(super) units: usize,
    /// The first reason why a result differs from PostgreSQL's.
    deviation: Option<SqlError>,
}

/// The error for a definition whose text in PostgreSQL is unknown. `what` must have no literal,
/// because callers who see only redacted definitions receive it.
pub(super) fn report_unprintable(what: &str) -> SqlError {
    SqlError::unsupported(
        format!("printing a definition with {what}"),
        "A migration cannot depend on this text. Select the object by its name instead.",
    )
}

pub(super) fn read_ident(ident: &ast::Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

pub(super) fn read_path(name: &ast::ObjectName) -> Vec<String> {
    name.0.iter().filter_map(ast::ObjectNamePart::as_ident).map(read_ident).collect()
}

pub(super) fn read_name(name: &ast::ObjectName) -> SqlResult<QualifiedName> {
    QualifiedName::from_parts(read_path(name))
}

pub(super) fn strip_parentheses(mut expr: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

impl<'p> DefinitionPrinter<'p> {
    /// A printer that shows constants of the type `timestamptz` in `zone`.
    pub fn new(schema: &'p dyn DefinitionSchema, style: TextStyle, zone: SessionZone) -> Self {
        Self {
            schema,
            is_pretty: style == TextStyle::Pretty,
            zone,
            level: QueryLevel::default(),
            outer_levels: Vec::new(),
            function_name: None,
            parameters: Vec::new(),
            known_columns: BTreeMap::new(),
            view_depth: 0,
            units: 0,
            deviation: None,
        }
    }

    /// The work so far, which the caller charges to its meter.
    pub fn units(&self) -> usize {
        self.units
    }

    /// Why a result differs from PostgreSQL's, as the error for a caller that needs exact text.
    pub fn take_deviation(&mut self) -> Option<SqlError> {
        self.deviation.take()
    }

    /// Records that a result differs from PostgreSQL's, because the definition has `what`.
    pub fn record_deviation(&mut self, what: &str) {
        self.deviation.get_or_insert_with(|| report_unprintable(what));
    }

    /// Runs `print`. If it fails, records a deviation and returns `None`.
    pub(super) fn attempt<T>(
        &mut self,
        print: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> Option<T> {
        match print(self) {
            Ok(printed) => return Some(printed),
            // Replace an ordinary error: it could reveal a literal, and `WHEN OTHERS` could catch
            // it.
            Err(error) if error.is_local() => self.record_deviation("this syntax"),
            Err(error) => {
                self.deviation.get_or_insert(error);
            }
        }
        // The failure may have happened inside a nested query or view, whose state remains.
        self.outer_levels.clear();
        self.view_depth = 0;
        None
    }

    pub(super) fn spend(&mut self, units: usize) -> SqlResult<()> {
        self.units += units;
        if self.units > PRINTER_STEPS_MAX {
            return Err(too_complex("printer_steps_max", PRINTER_STEPS_MAX));
        }
        Ok(())
    }

    /// Charges for having built `printed`, and returns it.
    pub(super) fn charge(&mut self, printed: PrintedExpr) -> SqlResult<PrintedExpr> {
        self.spend(1 + printed.text.count_bytes() / BYTES_PER_UNIT)?;
        Ok(printed)
    }

    /// Parses the query `source`, and calls `print` with its syntax tree.
    pub(super) fn with_query<T>(
        &mut self,
        source: &str,
        print: impl FnOnce(&mut Self, &ast::Query) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.spend(source.len())?;
        parse_tree(tokenize(source)?, |statement| match statement {
            ast::Statement::Query(query) => print(self, query),
            _ => Err(report_unprintable("a write")),
        })
    }

    /// A name, with its schema unless the reader's search path finds the object.
    pub(super) fn print_name(&self, class: ObjectClass, key: &FullName) -> String {
        if key.schema == "pg_catalog" || self.schema.is_visible(class, key) {
            quote_printed(&key.name)
        } else {
            let FullName { schema, name } = match class {
                ObjectClass::Relation => key.clone(),
                _ => self.schema.locate(key, None),
            };
            format!("{}.{}", quote_printed(&schema), quote_printed(&name))
        }
    }

    /// The schema that qualifies a function or an operator.
    pub(super) fn print_schema(&self, overload: &TypedOverload) -> String {
        let operand = overload.inputs.first().map(|input| &input.field_type.key);
        quote_printed(&self.schema.locate(&overload.key, operand).schema)
    }
}
