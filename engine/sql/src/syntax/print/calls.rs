//! Prints calls of functions and aggregates.
//!
//! The arguments show their casts to the parameter types of the chosen overload. So `lower(kind)`
//! on a `varchar` column is printed as `lower((kind)::text)`.

use sqlparser::ast::{self, Expr};

use super::layout::{TextLayout, join_list};
use super::overloads::{OverloadMatch, choose_overload};
use super::printed::{ExprForm, PrintedExpr, list_types};
use super::printer::{DefinitionPrinter, read_ident, read_name, read_path, report_unprintable};
use super::query::ColumnLabels;
use super::select::{SortKey, list_sort_keys};
use super::signatures::{TypedOverload, find_cast, list_built_in};
use super::types::{CastCategory, ResolvedType, TypedField};
use crate::base::SqlResult;
use crate::base::quoting::quote_printed;
use crate::syntax::rewrite::VARIADIC_ARGUMENT;
use crate::syntax::tree::QualifiedName;
use crate::value::{ObjectClass, SqlType};

#[derive(Clone, Default)]
pub(super) struct CallArguments {
    pub(super) values: Vec<PrintedExpr>,
    /// The names in `name => value`. Named arguments come last, so these belong to the last values.
    names: Vec<String>,
    /// Whether the last value follows `VARIADIC`.
    is_spread: bool,
    /// Whether the call is written like `count(*)`.
    is_star: bool,
}

/// A call whose overload has been chosen.
pub(super) struct ResolvedCall {
    name: String,
    /// The arguments, with their implicit casts.
    pub(super) arguments: CallArguments,
    pub(super) result: ResolvedType,
    pub(super) outputs: Vec<TypedField>,
}

impl CallArguments {
    pub(super) fn positional(values: Vec<PrintedExpr>) -> Self {
        Self { values, ..Self::default() }
    }

    /// The declared type for each value, if `overload` takes these arguments.
    fn list_parameters(&self, overload: &TypedOverload) -> Option<Vec<ResolvedType>> {
        let inputs = &overload.inputs;
        let count = self.values.len();
        // Separate variadic arguments each take the element type of the last parameter.
        if overload.is_variadic && !self.is_spread && count >= inputs.len() {
            let mut types: Vec<_> = inputs.iter().map(|it| it.field_type.clone()).collect();
            let array = types.pop()?;
            let element = match array.built_in_name() {
                "any" => array.clone(),
                "anyarray" => ResolvedType::named("anyelement"),
                _ => array.element()?,
            };
            types.resize(count, element);
            return self.names.is_empty().then_some(types);
        }
        // Find the parameter of each argument. Only parameters with defaults can be left out.
        let mut positions: Vec<_> = (0..count - self.names.len()).collect();
        for name in &self.names {
            positions.push(inputs.iter().position(|input| input.name == *name)?);
        }
        let mut required = 0..inputs.len().saturating_sub(overload.default_count);
        if !required.all(|position| positions.contains(&position)) {
            return None;
        }
        positions.into_iter().map(|it| Some(inputs.get(it)?.field_type.clone())).collect()
    }

    fn print(&self) -> TextLayout {
        if self.is_star {
            return layout!["*"];
        }
        let first_named = self.values.len() - self.names.len();
        join_list(self.values.iter().enumerate().map(|(position, value)| {
            if let Some(named) = position.checked_sub(first_named) {
                layout![quote_printed(&self.names[named]), " => ", value.text]
            } else if self.is_spread && position + 1 == self.values.len() {
                layout!["VARIADIC ", value.text]
            } else {
                value.text.clone()
            }
        }))
    }
}

impl ResolvedCall {
    /// `unnest` in `FROM`, which has a column for each of several arrays.
    pub(super) fn unnest_arrays(arguments: CallArguments) -> Self {
        let elements = arguments.values.iter().filter_map(|array| array.result.element());
        let outputs: Vec<_> = elements
            .map(|element| TypedField {
                name: "unnest".to_owned(),
                field_type: element.without_modifiers(),
            })
            .collect();
        Self {
            name: "UNNEST".to_owned(),
            arguments,
            result: ResolvedType::record(outputs.clone()),
            outputs,
        }
    }

    pub(super) fn print(&self) -> TextLayout {
        layout![self.name, "(", self.arguments.print(), ")"]
    }
}

impl DefinitionPrinter<'_> {
    pub(super) fn print_arguments(
        &mut self,
        written: &[ast::FunctionArg],
    ) -> SqlResult<CallArguments> {
        use ast::{FunctionArg, FunctionArgExpr};
        let mut arguments = CallArguments::default();
        for argument in written {
            let (name, value) = match argument {
                FunctionArg::Unnamed(value) => (None, value),
                FunctionArg::Named { name, arg, .. }
                | FunctionArg::ExprNamed { name: Expr::Identifier(name), arg, .. } => {
                    (Some(read_ident(name)), arg)
                }
                FunctionArg::ExprNamed { .. } => return Err(report_unprintable("this argument")),
            };
            arguments.is_spread = name.as_deref() == Some(VARIADIC_ARGUMENT);
            arguments.values.push(match value {
                FunctionArgExpr::Expr(expr) => self.print_expr(expr)?,
                FunctionArgExpr::QualifiedWildcard(path) => {
                    self.print_whole_row(&read_path(path))?
                }
                _ => return Ok(CallArguments { is_star: true, ..CallArguments::default() }),
            });
            if !arguments.is_spread {
                arguments.names.extend(name);
            }
        }
        Ok(arguments)
    }

    /// The overloads of `name` that are not built into PostgreSQL.
    fn list_defined(&mut self, name: &QualifiedName) -> SqlResult<Vec<TypedOverload>> {
        let mut overloads = Vec::new();
        for signature in self.schema.find_functions(name) {
            overloads.push(TypedOverload {
                inputs: self.parse_fields(&signature.inputs)?,
                outputs: self.parse_fields(&signature.outputs)?,
                default_count: signature.default_count,
                is_variadic: signature.is_variadic,
                key: signature.key,
            });
        }
        Ok(overloads)
    }

    /// Lists the overloads of `name` in search path order, chooses one, and casts the arguments to
    /// its parameter types.
    pub(super) fn resolve_call(
        &mut self,
        name: &QualifiedName,
        mut arguments: CallArguments,
    ) -> SqlResult<ResolvedCall> {
        let defined = self.list_defined(name)?;
        let built_in = list_built_in(&name.name);
        let schema = name.schema.as_deref();
        let core = built_in.iter().filter(|it| it.key.schema == "pg_catalog");
        // An extension can be installed in any schema.
        let extensions = built_in.iter().filter(|it| it.key.schema != "pg_catalog");
        let mut overloads: Vec<&TypedOverload> = match schema {
            None => core.chain(&defined).chain(extensions).collect(),
            Some("pg_catalog") => core.collect(),
            Some(_) => defined.iter().chain(extensions).collect(),
        };
        // Within a schema, a fixed parameter list takes precedence over a variadic one.
        for group in overloads.chunk_by_mut(|a, b| a.key == b.key) {
            group.sort_by_key(|overload| overload.is_variadic);
        }
        let mut matches: Vec<OverloadMatch<'_>> = Vec::new();
        for overload in overloads {
            self.spend(1 + arguments.values.len() + matches.len())?;
            // An overload hides the later ones that have the same parameters.
            if let Some(parameters) = arguments.list_parameters(overload)
                && matches.iter().all(|earlier| earlier.parameters != parameters)
            {
                matches.push(OverloadMatch { overload, parameters });
            }
        }
        let chosen = choose_overload(matches, &list_types(&arguments.values))
            .ok_or_else(|| report_unprintable(&format!("this call of {name}")))?;
        let key = &chosen.overload.key;
        let parameters = arguments.list_parameters(chosen.overload);
        // A function needs its schema if a built-in one with the same parameters would hide it.
        let is_hidden = key.schema != "pg_catalog"
            && built_in.iter().any(|it| {
                it.key.schema == "pg_catalog" && arguments.list_parameters(it) == parameters
            });
        let is_on_path =
            key.schema == "pg_catalog" || self.schema.is_visible(ObjectClass::Function, key);
        let name = if is_on_path && !is_hidden {
            quote_printed(&key.name)
        } else {
            format!("{}.{}", self.print_schema(chosen.overload), quote_printed(&key.name))
        };
        arguments.values = self.convert_all(arguments.values, &chosen.targets)?;
        // Variadic arguments are printed as one array: `f(VARIADIC ARRAY[1, 2])`.
        let last = chosen.overload.inputs.len().saturating_sub(1);
        if chosen.overload.is_variadic
            && !arguments.is_spread
            && let Some(element) = chosen.targets.get(last).filter(|it| !it.is("any"))
        {
            let items = arguments.values.split_off(last);
            arguments.values.push(self.make_array(&items, element));
            arguments.is_spread = true;
        }
        Ok(ResolvedCall { name, arguments, result: chosen.result(), outputs: chosen.outputs })
    }

    /// Prints anything that the parser reads as a call, including `FILTER`, `OVER` and
    /// `ARRAY(query)`.
    pub(super) fn print_function(&mut self, function: &ast::Function) -> SqlResult<PrintedExpr> {
        if let Some(printed) = self.print_construct(function)? {
            return Ok(printed);
        }
        let list = match &function.args {
            ast::FunctionArguments::List(list) => list,
            ast::FunctionArguments::Subquery(query) => {
                let query = self.print_query(query, ColumnLabels::HIDDEN)?;
                let result = query.find_only_type()?.to_array();
                return Ok(PrintedExpr::new(
                    layout!["ARRAY(", query.text, ")"],
                    ExprForm::Operator,
                    result,
                ));
            }
            ast::FunctionArguments::None => return Err(report_unprintable("this keyword")),
        };
        let name = read_name(&function.name)?;
        let mut printed = if function.within_group.is_empty() {
            self.print_call(&name, list)?
        } else {
            self.print_ordered_set(&name, &list.args, &function.within_group)?
        };
        if let Some(filter) = &function.filter {
            printed.text.push(&layout![
                " FILTER (WHERE ",
                self.print_implied(filter, "bool")?,
                ")"
            ]);
        }
        if let Some(window) = &function.over {
            printed.text.push(&layout![" OVER ", self.print_window_use(window)?]);
        }
        Ok(printed)
    }

    /// The target type, if PostgreSQL reads a call such as `text(5)` as a cast. It does so unless a
    /// function implements that conversion.
    fn find_called_type(
        &self,
        name: &QualifiedName,
        source: &ResolvedType,
    ) -> Option<ResolvedType> {
        SqlType::from_name(&name.name)?;
        let target = ResolvedType::named(&name.name);
        let is_direct = source.is_unknown()
            || *source.base() == target
            || [source.category(), target.category()].contains(&CastCategory::String);
        let is_cast = is_direct && !find_cast(source, &target).calls_function;
        (is_cast && self.schema.find_functions(name).is_empty()).then_some(target)
    }

    fn print_call(
        &mut self,
        name: &QualifiedName,
        list: &ast::FunctionArgumentList,
    ) -> SqlResult<PrintedExpr> {
        let written = self.print_arguments(&list.args)?;
        if let [operand] = &written.values[..]
            && let Some(target) = self.find_called_type(name, &operand.result)
        {
            return self.cast_explicitly(operand.clone(), &target);
        }
        let mut call = self.resolve_call(name, written.clone())?;
        let is_distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
        if is_distinct {
            for value in &mut call.arguments.values {
                *value = self.default_to_text(value.clone());
            }
        }
        let mut text = layout![
            call.name,
            if is_distinct { "(DISTINCT " } else { "(" },
            call.arguments.print()
        ];
        for clause in &list.clauses {
            let ast::FunctionArgumentClause::OrderBy(order) = clause else {
                return Err(report_unprintable("this clause in a call"));
            };
            let mut keys = Vec::new();
            for key in order {
                let own = self.print_expr(&key.expr)?;
                // A key that is also an argument shows the implicit cast of that argument.
                let position = written.values.iter().position(|it| it.text == own.text);
                let value = position.and_then(|it| call.arguments.values.get(it)).unwrap_or(&own);
                keys.push(SortKey::new(self.print_sorted(value), key));
            }
            text.push(&layout![" ORDER BY ", list_sort_keys(&keys)]);
        }
        Ok(PrintedExpr::new(layout![text, ")"], ExprForm::Call, call.result))
    }

    /// Prints an aggregate with `WITHIN GROUP`, whose sort keys are further arguments.
    fn print_ordered_set(
        &mut self,
        name: &QualifiedName,
        direct: &[ast::FunctionArg],
        order: &[ast::OrderByExpr],
    ) -> SqlResult<PrintedExpr> {
        let mut values = self.print_arguments(direct)?.values;
        let direct_count = values.len();
        values.extend(self.print_all(order.iter().map(|key| &key.expr))?);
        let mut call = self.resolve_call(name, CallArguments::positional(values))?;
        let mut sorted = call.arguments.values.split_off(direct_count);
        // Each argument of a hypothetical-set aggregate, such as `rank`, is compared with a key.
        if list_built_in(&name.name).iter().any(|overload| overload.is_variadic) {
            for (argument, key) in call.arguments.values.iter_mut().zip(&mut sorted) {
                let mut pair = vec![key.clone(), argument.clone()];
                self.unify(&mut pair)?;
                *argument = pair.remove(1);
                *key = pair.remove(0);
            }
        }
        let keys: Vec<_> = sorted
            .iter()
            .zip(order)
            .map(|(value, key)| SortKey::new(self.print_sorted(value), key))
            .collect();
        let text = layout![
            call.print(),
            " WITHIN GROUP (ORDER BY ",
            join_list(keys.iter().map(SortKey::print)),
            ")"
        ];
        Ok(PrintedExpr::new(text, ExprForm::Call, call.result))
    }
}
