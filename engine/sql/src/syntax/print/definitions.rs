//! The entry points that print stored SQL as PostgreSQL's `pg_get_*def` functions do, one for each
//! kind of definition. Each falls back to the source text if it cannot print it.

use sqlparser::ast::{SelectItem, SetExpr};

use super::layout::QUERY_INDENT;
use super::printed::{ExprForm, PrintedExpr};
use super::printer::{DefinitionPrinter, report_unprintable};
use super::query::ColumnLabels;
use super::schema::FunctionSignature;
use super::scopes::{FromScope, QueryLevel, ScopeRelation};
use super::types::ResolvedType;
use crate::base::quoting::quote_printed;
use crate::base::{FullName, SqlResult};

/// What the names in an expression refer to.
#[derive(Clone, Copy, Debug)]
pub enum RowContext<'r> {
    /// Nothing, as in a default.
    Empty,
    /// A row of this table.
    Table(&'r FullName),
    /// `OLD` and `NEW` of this table.
    Trigger(&'r FullName),
    /// The `VALUE` of a domain over this type.
    Domain(&'r str),
    /// The parameters of this function.
    Function(&'r FunctionSignature),
}

/// An expression in the key of an index or of a partitioned table.
#[derive(Debug)]
pub struct PrintedKey {
    /// The expression alone.
    pub expression: String,
    /// With the parentheses that it needs in a list of keys.
    pub enclosed: String,
    /// Its type.
    pub type_name: String,
}

impl DefinitionPrinter<'_> {
    /// The result of `print`, or `source` if that fails.
    fn print_or_copy(
        &mut self,
        source: &str,
        print: impl FnOnce(&mut Self) -> SqlResult<String>,
    ) -> String {
        self.attempt(print).unwrap_or_else(|| source.trim().to_owned())
    }

    /// Resets the scope to the names that `context` provides.
    fn enter_context(&mut self, context: RowContext<'_>) -> SqlResult<()> {
        self.level = QueryLevel::default();
        self.function_name = None;
        self.parameters.clear();
        match context {
            RowContext::Empty => {}
            RowContext::Table(key) => self.add_row(&key.name, key)?,
            RowContext::Trigger(key) => {
                self.level.is_qualified = true;
                self.add_row("old", key)?;
                self.add_row("new", key)?;
            }
            RowContext::Domain(base) => {
                let value =
                    PrintedExpr::new(layout!["VALUE"], ExprForm::Closed, self.parse_type(base)?);
                self.parameters.push(("value".to_owned(), value));
            }
            RowContext::Function(signature) => {
                self.function_name = Some(signature.key.name.clone());
                for (input, number) in
                    self.parse_fields(&signature.inputs)?.into_iter().zip(1_usize..)
                {
                    let text = if input.name.is_empty() {
                        format!("${number}")
                    } else {
                        quote_printed(&input.name)
                    };
                    let result = input.field_type.without_modifiers();
                    self.parameters.push((
                        input.name,
                        PrintedExpr::new(layout![text], ExprForm::Closed, result),
                    ));
                }
            }
        }
        Ok(())
    }

    fn add_row(&mut self, name: &str, table: &FullName) -> SqlResult<()> {
        let row_type = Some(ResolvedType::composite(table));
        let relation = ScopeRelation::new(name, name, self.list_columns(table)?, row_type);
        self.level.scope.add(&FromScope::from_relation(relation));
        self.level.item_names.push(name.to_owned());
        Ok(())
    }

    /// Parses and prints one expression.
    fn print_source(&mut self, source: &str, context: RowContext<'_>) -> SqlResult<PrintedExpr> {
        self.enter_context(context)?;
        self.with_query(&format!("select ({source}\n)"), |this, query| match &*query.body {
            SetExpr::Select(select)
                if let [SelectItem::UnnamedExpr(expr)] = &select.projection[..] =>
            {
                this.print_expr(expr)
            }
            _ => Err(report_unprintable("this form of expression")),
        })
    }

    /// Like `print_source`, but converts the result to the type `type_name`.
    fn print_assigned(
        &mut self,
        source: &str,
        type_name: &str,
        context: RowContext<'_>,
    ) -> SqlResult<PrintedExpr> {
        let printed = self.print_source(source, context)?;
        let target = self.parse_type(type_name)?;
        if target.is_polymorphic() { Ok(printed) } else { self.assign(printed, &target) }
    }

    /// Prints a condition, a column's default or a generated column, which has the given type.
    pub fn print_expression(
        &mut self,
        source: &str,
        type_name: &str,
        context: RowContext<'_>,
    ) -> String {
        self.print_or_copy(source, |this| {
            // In a trigger's `WHEN`, PostgreSQL indents further lines, such as those of a `CASE`.
            let indent = if matches!(context, RowContext::Trigger(_)) { QUERY_INDENT } else { 0 };
            Ok(this.print_assigned(source, type_name, context)?.uncast().indent(indent).render())
        })
    }

    /// Prints the default of a parameter or a domain.
    pub fn print_inline_default(&mut self, source: &str, type_name: &str) -> String {
        self.print_or_copy(source, |this| {
            Ok(this
                .print_assigned(source, type_name, RowContext::Empty)?
                .uncast()
                .render_single_line())
        })
    }

    /// Prints an expression in the key of an index or of a partitioned table.
    pub fn print_table_key(&mut self, source: &str, table: &FullName) -> PrintedKey {
        let printed = self.attempt(|this| {
            let key = this.print_source(source, RowContext::Table(table))?;
            if matches!(key.form, ExprForm::Collated) {
                return Err(report_unprintable("COLLATE inside a key"));
            }
            let is_closed =
                matches!(key.form, ExprForm::Column(_) | ExprForm::Call | ExprForm::Construct);
            Ok(PrintedKey {
                expression: key.text.render(),
                enclosed: key.text.parenthesize_if(!is_closed).render(),
                type_name: this.print_type(key.result.base()),
            })
        });
        printed.unwrap_or_else(|| PrintedKey {
            expression: source.to_owned(),
            enclosed: format!("({source})"),
            type_name: String::new(),
        })
    }

    /// Prints a value in the bound of a partition, whose key has the given type.
    pub fn print_bound(&mut self, source: &str, type_name: &str) -> String {
        self.print_or_copy(source, |this| {
            let target = this.parse_type(type_name)?;
            let mut value = this.print_source(source, RowContext::Empty)?;
            // PostgreSQL stores the converted value, so convert a number by its text.
            if let ExprForm::Constant(number) = &value.form
                && matches!(value.result.built_in_name(), "int4" | "int8" | "numeric")
            {
                value = super::casts::make_literal(Some(number.trim_matches('\'').to_owned()));
            }
            // A type such as `numeric(5,2)` or `char(3)` would round or pad the value.
            let is_resized = !target.modifiers.is_empty() && !target.is("varchar");
            match this.convert(value, &target)?.form {
                ExprForm::Constant(literal) if !is_resized => Ok(literal),
                _ => Err(report_unprintable("a partition bound that must be computed")),
            }
        })
    }

    /// Prints the query of a view that has these columns, without a semicolon.
    pub fn print_view(&mut self, source: &str, columns: &[String]) -> String {
        self.print_or_copy(source, |this| {
            this.enter_context(RowContext::Empty)?;
            let labels = ColumnLabels { names: columns, are_visible: true };
            Ok(this
                .with_query(source, |this, query| this.print_query(query, labels))?
                .text
                .render())
        })
    }

    /// Prints the expression after `RETURN` in a SQL-standard function body.
    pub fn print_returned(&mut self, source: &str, function: &FunctionSignature) -> String {
        self.print_or_copy(source, |this| {
            let value = this.print_source(source, RowContext::Function(function))?;
            Ok(this.default_to_text(value).text.render_single_line())
        })
    }

    /// Prints a statement of `BEGIN ATOMIC`, without a semicolon.
    pub fn print_statement(&mut self, source: &str, function: &FunctionSignature) -> String {
        self.print_or_copy(source, |this| {
            this.enter_context(RowContext::Function(function))?;
            let query = this
                .with_query(source, |this, query| this.print_query(query, ColumnLabels::HIDDEN))?;
            Ok(query.text.indent(1).render())
        })
    }
}
