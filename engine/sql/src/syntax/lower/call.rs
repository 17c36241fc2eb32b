//! Lowers function calls with their arguments and sort keys: converts them from
//! `sqlparser`'s syntax tree to the smaller one in `tree`, and refuses unsupported forms.

use sqlparser::ast::{self, Expr};

use super::expr::{OTHER_DIALECT_HINT, TreeLowering, make_literal, refuse_clauses, spread_fields};
use crate::base::limits::{COLUMNS_MAX, too_complex};
use crate::base::{SqlResult, sqlstate};
use crate::syntax::rewrite::VARIADIC_ARGUMENT;
use crate::syntax::tree::*;
use crate::value::TextOrder;

impl TreeLowering<'_> {
    pub(in crate::syntax) fn lower_call(
        &mut self,
        name: &ast::ObjectName,
        arguments: &[ast::FunctionArg],
    ) -> SqlResult<CallSyntax> {
        use ast::FunctionArgOperator::{Assignment, RightArrow};
        use ast::{FunctionArg::*, FunctionArgExpr as Argument};
        let name = self.lower_name(name)?;
        // Refuse functions that are known to be unsupported. A PL/pgSQL body may still name those
        // of the pgsodium extension, and fails only if it reaches the call.
        if !(self.summary.is_resolved_late && crate::builtins::is_pgsodium_object(&name)) {
            crate::builtins::reject_unsupported_function(&name)?;
        }
        if arguments.len() > COLUMNS_MAX {
            return Err(too_complex("columns_max", COLUMNS_MAX));
        }
        let mut call = self.make_call(name, Vec::new());
        for argument in arguments {
            let value = match argument {
                Unnamed(value) if call.argument_names.is_empty() => value,
                Unnamed(_) => bail!(
                    sqlstate::SYNTAX_ERROR,
                    "positional argument cannot follow named argument"
                ),
                Named { name, arg, operator: RightArrow | Assignment }
                | ExprNamed {
                    name: Expr::Identifier(name),
                    arg,
                    operator: RightArrow | Assignment,
                } => {
                    call.argument_names.push(self.lower_ident(name)?);
                    arg
                }
                Named { .. } | ExprNamed { .. } => {
                    refuse!("this form of argument", "Write name => value.")
                }
            };
            match value {
                Argument::Expr(expr) => call.arguments.push(self.lower_expr(expr)?),
                Argument::QualifiedWildcard(path) => {
                    let row = SyntaxExpr::Name(self.lower_path(path)?, self.position);
                    call.arguments.push(if call.is_row_constructor() {
                        spread_fields(row)
                    } else {
                        row
                    });
                }
                Argument::Wildcard if arguments.len() == 1 => call.is_star = true,
                Argument::Wildcard | Argument::WildcardWithOptions(_) => {
                    refuse!("* as an argument", "Name the table.")
                }
            }
        }
        // Expand `VARIADIC ARRAY[a, b]` to plain arguments. Dumps call variadic built-in functions
        // in this form.
        if call.argument_names == [VARIADIC_ARGUMENT]
            && !crate::builtins::find_function(&call.name).is_empty()
            && let Some(SyntaxExpr::Array(items)) =
                call.arguments.pop_if(|last| {
matches!(last, SyntaxExpr::Array(items) if !matches!(items[..], [SyntaxExpr::Array(_), ..]))
}) {
call.argument_names.clear();
            call.arguments.extend(items);
        }
        Ok(call)
    }

    pub(in crate::syntax) fn lower_function(
        &mut self,
        function: &ast::Function,
    ) -> SqlResult<SyntaxExpr> {
        use ast::FunctionArguments as Arguments;
        let ast::Function {
            name,
            uses_odbc_syntax,
            parameters,
            args,
            within_group,
            filter,
            null_treatment,
            over,
        } = function;
        let is_named = |word: &str| name.to_string().eq_ignore_ascii_case(word);
        let mut call = match args {
            Arguments::None => self.lower_call(name, &[])?,
            Arguments::Subquery(query)
                if is_named("array") && filter.is_none() && over.is_none() =>
            {
                return self.lower_subquery(SubqueryKind::Array, query);
            }
            Arguments::Subquery(_) => {
                bail!(sqlstate::SYNTAX_ERROR, "a subquery as an argument needs its own parentheses")
            }
            Arguments::List(ast::FunctionArgumentList { duplicate_treatment, args, clauses }) => {
                let mut call = self.lower_call(name, args)?;
                call.is_distinct = *duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
                for clause in clauses {
                    let ast::FunctionArgumentClause::OrderBy(order) = clause else {
                        refuse!("this clause in a call", "Only ORDER BY can follow the arguments.");
                    };
                    call.order = self.lower_all(order, Self::lower_order)?;
                }
                call
            }
        };
        self.lower_within_group(&mut call, within_group)?;
        // The second argument of `normalize` is a keyword.
        if let [_, SyntaxExpr::Name(path, _)] = &call.arguments[..]
            && let [form] = &path[..]
            && ["nfc", "nfd", "nfkc", "nfkd"].contains(&form.as_str())
            && is_named("normalize")
        {
            call.arguments[1] = make_literal(form);
        }
        refuse_clauses(
            &[
                (*uses_odbc_syntax, "an ODBC escape"),
                (!matches!(parameters, Arguments::None), "a second argument list"),
                (null_treatment.is_some(), "IGNORE NULLS or RESPECT NULLS"),
            ],
            OTHER_DIALECT_HINT,
        )?;
        call.filter = self.lower_optional(filter.as_deref())?;
        call.window = match over {
            Some(ast::WindowType::WindowSpec(window)) => Some(self.lower_window(window)?),
            Some(ast::WindowType::NamedWindow(name)) => Some(self.lower_named_window(name)?),
            None => None,
        };
        Ok(SyntaxExpr::Call(Box::new(call)))
    }

    pub(in crate::syntax) fn lower_order(
        &mut self,
        order: &ast::OrderByExpr,
    ) -> SqlResult<OrderSyntax> {
        let ast::OrderByExpr {
            expr,
            options: ast::OrderByOptions { sort, nulls_first },
            with_fill,
        } = order;
        let mut text_order = TextOrder::Database;
        let built_in = match expr {
            Expr::Collate { collation, .. } => {
                TextOrder::find_built_in(&self.lower_name(collation)?.name)
            }
            _ => None,
        };
        let expr = match expr {
            Expr::Collate { expr, .. } if built_in == Some(TextOrder::Bytes) => {
                // Sorting by the UTF-8 bytes gives the order of `COLLATE "C"`.
                let arguments = vec![self.lower_expr(expr)?, make_literal("UTF8")];
                self.call_built_in("convert_to", arguments)
            }
            Expr::Collate { expr, .. } if built_in == Some(TextOrder::Database) => {
                text_order = TextOrder::Explicit;
                self.lower_expr(expr)?
            }
            other => self.lower_expr(other)?,
        };
        refuse_clauses(&[(with_fill.is_some(), "WITH FILL")], OTHER_DIALECT_HINT)?;
        let is_descending = match sort {
            None | Some(ast::OrderBySort::Asc) => false,
            Some(ast::OrderBySort::Desc) => true,
            Some(ast::OrderBySort::Using(operator)) => {
                match operator.to_string().trim_start_matches("pg_catalog.") {
                    "<" => false,
                    ">" => true,
                    other => refuse!(format!("ORDER BY ... USING {other}"), "Use ASC or DESC."),
                }
            }
        };
        Ok((
            expr,
            SortDirection {
                is_descending,
                nulls_first: nulls_first.unwrap_or(is_descending),
                text_order,
                ..SortDirection::default()
            },
        ))
    }
}
