//! Resolves a function call to a special form such as `COALESCE`, a built-in function or a
//! user-defined one. This file finds the candidates, and `overloads` chooses among them.

use std::sync::Arc;

use super::casts::{convert, unify};
use super::collations::StringTest;
use super::comparisons::{compare, compare_values};
use super::name_order::{find_nullif_type, truncate_branch, truncate_compared};
use super::overload_variants::{find_variant, has_variants, keep_best_variants};
use super::overloads::{
    CallCandidate, CallForm, CallTarget, choose_candidate, list_types, match_built_in,
    match_polymorphic, resolve_built_in,
};
use super::type_names::unify_declared;
use super::{build_row, evaluate_once, read_field};
use crate::base::{SqlResult, sqlstate};
use crate::bind::QueryBinder;
use crate::bind::definitions::recorder::RecordedSource;
use crate::builtins::{self, FunctionBody, TypePattern};
use crate::catalog::absent;
use crate::catalog::names::{NameForm, NamePin, NameTarget};
use crate::plan::*;
use crate::syntax::rewrite::VARIADIC_ARGUMENT;
use crate::syntax::tree::{CallSyntax, QualifiedName};
use crate::value::types::CastContext;
use crate::value::{SqlType, SqlValue};

/// Binds a call of a built-in function whose last argument is `VARIADIC array`.
fn bind_spread_call(name: &str, mut arguments: Vec<BoundExpr>) -> SqlResult<BoundExpr> {
    let last = arguments.len() - 1;
    let array = arguments[last].result.clone();
    let Some(element) = array.element().or(array.is_untyped().then_some(&array)) else {
        bail!(crate::base::sqlstate::DATATYPE_MISMATCH, "VARIADIC argument must be an array")
    };
    let mut types = list_types(&arguments);
    types[last] = element;
    // The array can be empty, so it cannot supply a parameter that the function relies on.
    let overloads = builtins::find_overloads(name).iter().filter(|it| {
        let fixed =
            it.parameters.iter().rev().skip(1).filter(|it| !matches!(it.pattern, TypePattern::Any));
        it.is_variadic && !it.combines_rows() && !it.returns_set && fixed.count() <= last
    });
    let candidates = overloads.filter_map(|it| match_built_in(it, &types, &[]));
    let mut candidate = choose_candidate(candidates.collect(), &types, CallForm::Function, name)?;
    candidate.parameters[last].sql_type = candidate.parameters[last].sql_type.to_array();
    // `format` takes a null array for an empty one.
    if name == "format" {
        let array = &candidate.parameters[last].sql_type;
        let empty = BoundExpr::constant(SqlValue::array(Vec::new()), array.clone());
        let operands = vec![convert(arguments.remove(last), array)?, empty];
        arguments.push(BoundExpr::new(ExprKind::Coalesce, operands, array.clone()));
    }
    let (mut call, _) = candidate.apply(arguments)?;
    if let ExprKind::BuiltIn(function) = call.kind {
        call.kind = ExprKind::Spread(function);
    }
    Ok(call)
}

/// Binds `NULLIF(value, other)` as `CASE WHEN value = other THEN NULL ELSE value END`.
fn bind_nullif(value: BoundExpr, other: BoundExpr) -> SqlResult<BoundExpr> {
    evaluate_once(value, |value| {
        let other = truncate_compared(&value, other);
        let needs_keys = [&value, &other].into_iter().any(|it| StringTest::Equality.needs_key(it));
        let collated_test =
            if needs_keys { Some(compare("=", value.clone(), other.clone())?) } else { None };
        let test = compare_values("=", value.clone(), other)?;
        // The result has the type in which the values are compared, except where
        // PostgreSQL has a cross-type `=` that needs no cast.
        let keeps_type = value.result.is_integer() && test.operands[0].result.is_integer()
            || value.result == SqlType::Float4;
        let value = if keeps_type { value } else { test.operands[0].clone() };
        let result = value.result.clone();
        let test = collated_test.unwrap_or(test);
        Ok(BoundExpr::new(
            ExprKind::Case,
            vec![test, BoundExpr::constant(SqlValue::Null, result.clone()), value],
            result,
        ))
    })
}

impl QueryBinder<'_> {
    pub(in crate::bind) fn call_built_in(
        &mut self,
        name: &str,
        arguments: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        let candidate = resolve_built_in(name, &list_types(&arguments), CallForm::Function)?;
        Ok(candidate.apply(arguments)?.0)
    }

    /// Resolves a call, including special forms such as `COALESCE`. Returns the expression, and
    /// whether it returns a set.
    pub(in crate::bind) fn resolve_call(
        &mut self,
        call: &CallSyntax,
    ) -> SqlResult<(BoundExpr, bool)> {
        if let Some(bound) = self.bind_sql_json(call)? {
            return Ok((bound, false));
        }
        if builtins::http::is_function(&call.name)
            && self.catalog.find_functions(&call.name, self.path).is_empty()
        {
            return Err(builtins::http::report_call(&call.name));
        }
        let mut arguments = if call.is_row_constructor() {
            self.bind_row_fields(&call.arguments)?
        } else {
            self.bind_all(&call.arguments)?
        };
        let QualifiedName { schema, name } = &call.name;
        let names_own_function =
            schema.is_some() && !self.catalog.find_functions(&call.name, self.path).is_empty();
        // Sequence functions resolve the name themselves, so they take text instead of `regclass`.
        if !names_own_function
            && matches!(name.as_str(), "nextval" | "currval" | "setval")
            && let Some(first) = arguments.first_mut().filter(|it| it.result == SqlType::RELATION)
        {
            *first = if matches!(first.kind, ExprKind::Cast(SqlType::Text, _)) {
                first.operands.remove(0)
            } else {
                convert(first.clone(), &SqlType::Text)?
            };
        }
        if !names_own_function && name == "overlaps" && arguments.len() == 4 {
            // Convert a period given as `(start, length)` to `(start, start + length)`.
            for end in [1, 3] {
                if arguments[end].result.base() == SqlType::Interval {
                    arguments[end] =
                        self.bind_built_in_operator("+", arguments[end - 1..=end].to_vec())?;
                }
            }
        }
        if name == "pg_typeof"
            && arguments.len() == 1
            && matches!(schema.as_deref(), None | Some("pg_catalog"))
        {
            return Ok((self.bind_type_of(&call.arguments[0], arguments.remove(0)), false));
        }
        if schema.is_none() && call.argument_names.is_empty() {
            match (name.as_str(), arguments.len()) {
                ("row", _) => return Ok((build_row(arguments)?, false)),
                ("coalesce", 1..) => {
                    let declared = unify_declared(&arguments);
                    self.infer_names(&arguments, declared.string_type());
                    let (operands, result) = unify(arguments, "COALESCE")?;
                    let operands =
                        operands.into_iter().map(|it| truncate_branch(it, &declared)).collect();
                    let call = BoundExpr::new(ExprKind::Coalesce, operands, result);
                    return Ok((call.declared_as(declared), false));
                }
                ("greatest" | "least", 1..) => {
                    return Ok((self.bind_extreme(call, arguments)?, false));
                }
                ("nullif", 2) => {
                    let value = arguments.remove(0);
                    let other = arguments.remove(0);
                    let name_type = find_nullif_type(&value, &other);
                    self.infer_names([&value, &other], name_type);
                    let collation = unify_declared([&value, &other]).effective_collation();
                    let declared = name_type
                        .map(crate::value::DeclaredType::from)
                        .unwrap_or_default()
                        .with_collation(collation);
                    let value = truncate_compared(&other, value);
                    return Ok((bind_nullif(value, other)?.declared_as(declared), false));
                }
                ("merge_action", 0) => return Ok((self.bind_merge_action_call()?, false)),
                ("grouping", 1..) => return Ok((self.bind_grouping_call(arguments)?, false)),
                _ => {}
            }
        }
        self.resolve_function_call(call, arguments)
    }

    /// Resolves a call that is not a special form. The result is that of [`Self::resolve_call`].
    pub(in crate::bind) fn resolve_function_call(
        &mut self,
        call: &CallSyntax,
        mut arguments: Vec<BoundExpr>,
    ) -> SqlResult<(BoundExpr, bool)> {
        builtins::refuse_pgsodium_object(&call.name)?;
        self.convert_searched_string(call, &mut arguments)?;
        let QualifiedName { schema, name } = &call.name;
        let types = list_types(&arguments);
        let names = &call.argument_names;
        let mut candidates = self.list_candidates(call, &types);
        if has_variants(&candidates) {
            self.needs_declared_types = true;
            keep_best_variants(&mut candidates, &arguments);
        }
        if candidates.is_empty()
            && call.argument_names == [VARIADIC_ARGUMENT]
            && !builtins::find_function(&call.name).is_empty()
        {
            return Ok((bind_spread_call(name, arguments)?, false));
        }
        let chosen =
            choose_candidate(candidates, &types, CallForm::Function, &call.name.to_string());
        // If no function matches (SQLSTATE 42883), `field(row)` means `(row).field`.
        let names_field = schema.is_none()
            && names.is_empty()
            && matches!(&types[..], [SqlType::Row(row)] if row.find(name).is_some());
        let candidate = match chosen {
            Err(error) if error.code == sqlstate::UNDEFINED_FUNCTION && names_field => {
                let field = read_field(arguments.remove(0), name)?;
                self.note_field(&field, NameForm::Word, call.position);
                return Ok((field, false));
            }
            // If no function matches, a call that names a type, such as `uuid(value)`, is a cast.
            Err(error)
                if error.code == sqlstate::UNDEFINED_FUNCTION
                    && schema.is_none()
                    && names.is_empty()
                    && let [source] = &types[..]
                    && let Some(target) = SqlType::from_name(name)
                    && !source.is_row()
                    && source.casts_to(&target, CastContext::Explicit) =>
            {
                let cast = convert(arguments.remove(0), &target)?;
                return Ok((cast.declared_as(crate::value::DeclaredType::default()), false));
            }
            Err(_) if builtins::text_search::is_unsupported_function(name) => {
                refuse!(format!("this call of {name}"), "Use to_tsvector, unnest and replace.")
            }
            Err(error)
                if error.code == sqlstate::UNDEFINED_FUNCTION
                    && builtins::is_timescale_function(&call.name) =>
            {
                bail!(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "the function {name} of TimescaleDB is not supported"
                )
            }
            Err(error) => match self.find_inlined_overload(call, &types) {
                Some(candidate) => candidate,
                None => {
                    if let Some(function) = self.find_relaxed_function(call) {
                        let bound = self.bind_relaxed_call(call, &function, arguments)?;
                        return Ok((bound, function.returns_set()));
                    }
                    self.note_other_call(&call.name);
                    let error = absent::explain_failed_call(&call.name, &types, error);
                    return Ok((self.skip_unresolved(name, error)?, false));
                }
            },
            Ok(candidate) => candidate,
        };
        self.note_call(call, &candidate, &arguments);
        // Of the schemas with built-in functions, only `storage` can be revoked.
        if let Some(schema) = schema
            && (matches!(candidate.target, CallTarget::Defined(_)) || schema == "storage")
            && self.view.depth == 0
            && !self.called_schemas.contains(schema)
        {
            self.called_schemas.push(schema.clone());
        }
        let mut collation = None;
        if let CallTarget::Defined(function) = &candidate.target {
            self.needs_declared_types |= function.is_polymorphic;
            collation = self.derive_call_collation(&candidate.parameters, &arguments);
            for (argument, parameter) in arguments.iter().zip(&candidate.parameters) {
                self.infer_names(std::slice::from_ref(argument), parameter.variant.string_type);
            }
            self.writing_calls += usize::from(self.catalog.can_call_write(function));
            if !function.is_stable() {
                self.volatile_functions.push(function.clone());
            }
        }
        self.has_effects = self.has_effects
            || match &candidate.target {
                CallTarget::BuiltIn(function) => function.has_effects(),
                CallTarget::Defined(function) => {
                    !function.is_stable() && self.catalog.can_have_effects(function)
                }
            };
        self.volatile_calls += usize::from(match &candidate.target {
            CallTarget::BuiltIn(function) => function.is_volatile,
            CallTarget::Defined(function) => !function.syntax.options.is_stable,
        });
        let (mut bound, returns_set) = candidate.apply(arguments)?;
        if let ExprKind::Call(_, inputs) = &mut bound.kind {
            inputs.collation = collation;
            inputs.is_resolved_early = self.view.depth > 0;
        }
        if name == "pg_column_size"
            && matches!(bound.kind, ExprKind::BuiltIn(_))
            && self.is_table_column(&bound.operands[0])
        {
            return Ok((
                self.call_built_in(builtins::STORED_SIZE_FUNCTION, bound.operands)?,
                false,
            ));
        }
        let bound = super::type_names::check_populated_domain(name, bound);
        Ok((self.declare_result(name, bound), returns_set))
    }

    /// Whether `value` is a column of a table in scope.
    fn is_table_column(&self, value: &BoundExpr) -> bool {
        let Some(slot) = value.as_slot() else { return false };
        let mut relations = self.scopes.iter().flat_map(|scope| &scope.relations);
        relations.any(|it| it.table.is_some() && (it.base..it.marker).contains(&slot))
    }

    /// Applies `to_tsvector` to a string that is ranked or weighted. PostgreSQL rejects such calls,
    /// but the stored generated columns and views of earlier releases can contain them.
    fn convert_searched_string(
        &mut self,
        call: &CallSyntax,
        arguments: &mut [BoundExpr],
    ) -> SqlResult<()> {
        // An array of weights can precede the vector.
        if matches!(call.name.name.as_str(), "setweight" | "ts_rank" | "ts_rank_cd")
            && self.catalog.find_functions(&call.name, self.path).is_empty()
            && let Some(searched) = arguments.iter_mut().find(|it| it.result.element().is_none())
            && matches!(searched.result, SqlType::Text | SqlType::Varchar(_) | SqlType::Dynamic)
        {
            let text = convert(searched.clone(), &SqlType::Text)?;
            *searched = self.call_built_in("to_tsvector", vec![text])?;
        }
        Ok(())
    }

    /// The built-in and user-defined overloads that `call` can mean.
    fn list_candidates(&self, call: &CallSyntax, types: &[&SqlType]) -> Vec<CallCandidate> {
        let names = &call.argument_names;
        let mut built_in: Vec<_> = builtins::find_function(&call.name)
            .iter()
            .filter_map(|it| match_built_in(it, types, names))
            .collect();
        let mut defined = Vec::new();
        for function in self.catalog.find_functions(&call.name, self.path) {
            let Some(candidate) = match_polymorphic(function, types, names) else { continue };
            if call.name.schema.is_some() && candidate.accepts(types) {
                // Built-in functions are found in the app's schemas only because extensions can be
                // installed there.
                built_in
                    .retain(|it| matches!(it.target, CallTarget::BuiltIn(it) if it.is_extension));
            } else if self.precedes_built_ins(function.name().0) {
                built_in.retain(|it| !it.has_same_parameters(&candidate));
            }
            defined.push(candidate);
        }
        if built_in.is_empty() && defined.is_empty() {
            let relocated = self.catalog.find_relocated_functions(&call.name);
            built_in
                .extend(relocated.into_iter().filter_map(|it| match_built_in(it, types, names)));
        }
        built_in.into_iter().chain(defined).collect()
    }

    /// Whether the search path lists `pg_catalog`, and lists `schema` before it.
    fn precedes_built_ins(&self, schema: &str) -> bool {
        let path = self.path.unwrap_or_default();
        let position = path.iter().position(|it| it == "pg_catalog");
        position.is_some_and(|end| path[..end].iter().any(|it| it == schema))
    }

    /// The overload of a stored call that has become ambiguous because another one has additional
    /// parameters with defaults. A policy keeps working if it inlines the overload that needs no
    /// default. Any other ambiguous call is refused when its definition is validated.
    fn find_inlined_overload(
        &self,
        call: &CallSyntax,
        types: &[&SqlType],
    ) -> Option<CallCandidate> {
        if !self.is_recording(RecordedSource::Expression) {
            return None;
        }
        let candidates = self
            .catalog
            .find_functions(&call.name, self.path)
            .into_iter()
            .filter(|function| function.inputs.len() == types.len())
            .filter_map(|function| match_polymorphic(function, types, &call.argument_names));
        choose_candidate(candidates.collect(), types, CallForm::Function, &call.name.name).ok()
    }

    /// Records the overload that was chosen for `arguments`.
    fn note_call(&mut self, call: &CallSyntax, chosen: &CallCandidate, arguments: &[BoundExpr]) {
        if self.recorder.is_none() {
            return;
        }
        let mut schema = None;
        match &chosen.target {
            CallTarget::Defined(function) => {
                // A polymorphic function was copied with the types of its arguments.
                let mut overloads = self.catalog.find_functions(&call.name, self.path).into_iter();
                let declared = overloads.find(|it| Arc::ptr_eq(&it.syntax, &function.syntax));
                let object = self.catalog.identify_function(declared.unwrap_or(function));
                self.note_object(object, NameForm::Qualified, call.position);
            }
            CallTarget::BuiltIn(function) => {
                self.note_target(NameTarget::BuiltIn(function));
                if matches!(function.body, FunctionBody::System(name) if name != "to_regclass") {
                    self.note_system_catalog();
                }
                self.note_other_call(&call.name);
                // No user-defined function can capture a built-in one in any other schema.
                if !matches!(call.name.schema.as_deref(), None | Some("public")) {
                    return;
                }
                let is_extension =
                    function.is_extension && !matches!(function.body, FunctionBody::System(_));
                schema = Some(if is_extension { "extensions" } else { "pg_catalog" });
            }
        }
        let casts = chosen.parameters.iter().zip(arguments).map(|(parameter, given)| {
            let declared = &parameter.sql_type;
            let has_variant = !parameter.is_exact || find_variant(given) == parameter.variant;
            if schema.is_some() || (given.result.base() == *declared && has_variant) {
                None
            } else {
                parameter.variant.write(declared).or_else(|| self.write_type(declared))
            }
        });
        let pin = NamePin::Call { schema, casts: casts.collect() };
        self.add_pin(call.position, pin);
    }
}
