//! Binds calls of functions and operators, with PostgreSQL's rules for choosing an overload.
//!
//! A call is resolved in three steps. The `match_` functions turn each overload that fits the
//! argument list into a [`CallCandidate`], [`choose_candidate`] picks the best one, and
//! [`CallCandidate::apply`] casts the arguments and builds the expression.

use std::sync::Arc;

use super::QueryBinder;
use super::expr::{build_row, compare, convert, evaluate_once, read_field, unify};
use super::name_order::is_extreme_name;
use super::recorder::RecordedSource;
use super::type_names::{find_polymorphic_result, unify_declared};
use crate::absent;
use crate::builtins::{self, BuiltInFunction, FunctionBody, TypePattern};
use crate::names::{NameForm, NamePin, NameTarget};
use crate::plan::*;
use crate::syntax::rewrite::VARIADIC_ARGUMENT;
use crate::syntax::tree::{CallSyntax, QualifiedName};
use crate::value::types::{CastContext, TypeCategory};
use crate::{SqlFunction, SqlResult, SqlType, SqlValue, sqlstate};

enum CallTarget {
    BuiltIn(&'static BuiltInFunction),
    Defined(Arc<SqlFunction>),
}

/// An overload that accepts the arguments.
struct CallCandidate {
    target: CallTarget,
    /// For each argument: the parameter's position, its type, and whether the signature names that
    /// exact type (false for a polymorphic parameter).
    parameters: Vec<(usize, SqlType, bool)>,
    result: SqlType,
}

/// Maps each of `count` arguments to the position of its parameter. `names` are the names of the
/// named arguments, which come last. `parameters` holds `(name, has_default)` pairs. Returns `None`
/// if the arguments do not fit.
fn place_arguments(
    count: usize,
    names: &[String],
    parameters: &[(&str, bool)],
) -> Option<Vec<usize>> {
    let mut positions: Vec<_> = (0..count - names.len()).collect();
    for name in names {
        positions.push(
            parameters.iter().position(|it| it.0 == name).filter(|at| !positions.contains(at))?,
        );
    }
    let is_complete = parameters.iter().enumerate().all(|(at, it)| it.1 || positions.contains(&at));
    (is_complete && count <= parameters.len()).then_some(positions)
}

fn match_built_in(
    function: &'static BuiltInFunction,
    types: &[&SqlType],
    names: &[String],
) -> Option<CallCandidate> {
    if function.needs_typed_argument && types.iter().all(|given| given.is_untyped()) {
        return None;
    }
    let declared = &function.parameters;
    let positions = if function.is_variadic {
        (names.is_empty() && types.len() + 1 >= declared.len())
            .then(|| (0..types.len()).collect())?
    } else {
        let parameters: Vec<_> =
            declared.iter().map(|it| (it.name, it.default.is_some())).collect();
        place_arguments(types.len(), names, &parameters)?
    };
    let pattern_at = |at: usize| &declared[at.min(declared.len() - 1)].pattern;
    // All polymorphic parameters share one element type, which is inferred from their arguments.
    let mut elements = Vec::new();
    for (&at, &given) in positions.iter().zip(types) {
        match pattern_at(at) {
            TypePattern::Element => elements.push(given),
            TypePattern::Array => {
                elements.push(if given.is_untyped() { given } else { given.element()? })
            }
            TypePattern::Exact(_) | TypePattern::Any => {}
        }
    }
    let element = SqlType::unify(elements)?;
    // An array is never the element of another.
    let mut patterns = declared.iter().map(|it| &it.pattern).chain([&function.result]);
    if element.element().is_some() && patterns.any(|it| matches!(it, TypePattern::Array)) {
        return None;
    }
    let instantiate = |pattern: &TypePattern, given: &SqlType| match pattern {
        TypePattern::Exact(exact) => exact.clone(),
        TypePattern::Element => element.clone(),
        TypePattern::Array => element.to_array(),
        TypePattern::Any => given.or_text(),
    };
    let describe = |(&at, &given): (&usize, &&SqlType)| {
        (at, instantiate(pattern_at(at), given), matches!(pattern_at(at), TypePattern::Exact(_)))
    };
    let parameters = positions.iter().zip(types).map(describe).collect();
    Some(CallCandidate {
        target: CallTarget::BuiltIn(function),
        parameters,
        result: instantiate(&function.result, &SqlType::Unknown),
    })
}

/// Matches a user-defined function against `count` arguments. `names` are the names of the named
/// arguments, which come last.
fn match_defined(
    function: &Arc<SqlFunction>,
    count: usize,
    names: &[String],
) -> Option<CallCandidate> {
    let declared: Vec<_> =
        function.inputs().map(|(name, _, has_default)| (name, has_default)).collect();
    let input_type = |at: usize| &function.parameter_types[function.inputs[at]];
    let variadic =
        function.inputs.iter().position(|it| function.syntax.parameters[*it].is_variadic);
    let parameters = match variadic {
        Some(last) if names.is_empty() && count > last => {
            let element = input_type(last).element()?;
            let target = |at: usize| if at < last { input_type(at) } else { element };
            (0..count).map(|at| (at.min(last), target(at).clone(), true)).collect()
        }
        _ => {
            // In `f(VARIADIC array)`, the array is passed as an ordinary positional argument.
            let is_array = variadic.is_some() && names == [VARIADIC_ARGUMENT];
            let positions = place_arguments(count, if is_array { &[] } else { names }, &declared)?;
            positions.into_iter().map(|at| (at, input_type(at).clone(), true)).collect()
        }
    };
    Some(CallCandidate {
        target: CallTarget::Defined(function.clone()),
        parameters,
        result: function.result.clone(),
    })
}

/// Like [`match_defined`], but first replaces polymorphic types with the types of the arguments.
fn match_polymorphic(
    function: &Arc<SqlFunction>,
    types: &[&SqlType],
    names: &[String],
) -> Option<CallCandidate> {
    let generic = match_defined(function, types.len(), names)?;
    if !function.is_polymorphic {
        return Some(generic);
    }
    let arguments = generic.parameters.iter().map(|it| it.0).zip(types.iter().copied());
    let instance = Arc::new(super::polymorphic::instantiate(function, arguments)?);
    let mut candidate = match_defined(&instance, types.len(), names)?;
    // Clear the "exact type" flag of the polymorphic parameters, so that an overload that declares
    // the argument's type is the better match.
    for (parameter, declared) in candidate.parameters.iter_mut().zip(&generic.parameters) {
        parameter.2 = parameter.1 == declared.1;
    }
    Some(candidate)
}

fn keep_best(candidates: &mut Vec<CallCandidate>, score: impl Fn(&CallCandidate) -> usize) {
    let best = candidates.iter().map(&score).max();
    candidates.retain(|candidate| Some(score(candidate)) == best);
}

/// Picks the overload for arguments of `types`. Among the candidates that implicit casts can reach,
/// each rule in turn keeps only those with the best score. Exactly one must remain.
fn choose_candidate(
    mut candidates: Vec<CallCandidate>,
    types: &[&SqlType],
    is_operator: bool,
    name: &str,
) -> SqlResult<CallCandidate> {
    // Counts the non-polymorphic parameters for which `test(argument type, parameter type)` holds.
    let count = |candidate: &CallCandidate, test: &dyn Fn(&SqlType, &SqlType) -> bool| {
        candidate
            .parameters
            .iter()
            .zip(types)
            .filter(|((_, target, is_declared), given)| *is_declared && test(given, target))
            .count()
    };
    candidates.retain(|it| it.accepts(types));
    // An operator first assumes that an untyped operand has the type of the other one.
    let known = types.iter().find(|given| !given.is_untyped()).map(|given| given.base());
    let takes_only_known_type = |it: &CallCandidate| {
        count(it, &|given, target| {
            Some(target) == known.as_ref() && (given.is_untyped() || given.base() == *target)
        }) == types.len()
    };
    if is_operator {
        keep_best(&mut candidates, |it| takes_only_known_type(it).into());
    }
    // Prefer exact matches, and then the preferred type of each argument's category.
    keep_best(&mut candidates, |it| count(it, &|given, target| given.base() == *target));
    keep_best(&mut candidates, |it| {
        count(it, &|given, target| {
            given.base() == *target
                || target.is_preferred() && given.category().0 == target.category().0
        })
    });
    // An untyped argument prefers `text`. Next, a schemaless field (`Dynamic`) prefers `numeric` or
    // `jsonb`. The preferred type of a category comes last.
    for (at, given) in types.iter().enumerate().filter(|(_, given)| given.is_untyped()) {
        // PostgreSQL has `timetz` in the category of timestamps, so it causes no ambiguity.
        let targets = candidates.iter().map(|it| &it.parameters[at].1);
        let zoned_time = SqlType::Structured(crate::StructuredType::TimeTz);
        let mut categories = targets.filter(|it| **it != zoned_time).map(|it| it.category().0);
        let first = categories.next();
        let is_one_category = categories.all(|category| Some(category) == first);
        keep_best(&mut candidates, |it| match &it.parameters[at].1 {
            SqlType::Text => 3,
            SqlType::Numeric(_) | SqlType::Jsonb if **given == SqlType::Dynamic => 2,
            target => usize::from(
                target.is_preferred() && (is_one_category || **given == SqlType::Dynamic),
            ),
        });
    }
    keep_best(&mut candidates, |it| takes_only_known_type(it).into());
    // If two relations have the same columns, prefer the overload for the argument's relation.
    keep_best(&mut candidates, |it| {
        count(
            it,
            &|given, target| matches!((given, target), (SqlType::Row(a), SqlType::Row(b)) if Arc::ptr_eq(a, b)),
        )
    });
    // Built-in functions come first on every search path, except for those of extensions.
    keep_best(&mut candidates, |it| match it.target {
        CallTarget::BuiltIn(function) if function.is_extension || function.is_recent => 0,
        CallTarget::Defined(_) => 1,
        CallTarget::BuiltIn(_) => 2,
    });
    // Prefer a fixed parameter list to a variadic one.
    keep_best(&mut candidates, |it| match &it.target {
        CallTarget::Defined(function) => {
            function.syntax.parameters.iter().all(|it| !it.is_variadic).into()
        }
        CallTarget::BuiltIn(_) => 1,
    });
    // In `time + '1 hour'`, the untyped operand has a type that the other one converts to.
    if is_operator
        && types.contains(&&SqlType::Unknown)
        && let Some(known) = &known
    {
        keep_best(&mut candidates, |it| {
            count(it, &|_, target| known.casts_to(target, CastContext::Implicit))
        });
    }
    let described = types.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let what = if is_operator { "operator" } else { "function" };
    match (candidates.pop(), candidates.is_empty()) {
        (Some(candidate), true) => Ok(candidate),
        (Some(_), false) => {
            bail!(sqlstate::AMBIGUOUS_FUNCTION, "{what} {name}({described}) is not unique")
        }
        (None, _) => {
            bail!(sqlstate::UNDEFINED_FUNCTION, "{what} {name}({described}) does not exist")
        }
    }
}

fn resolve_built_in(name: &str, types: &[&SqlType], is_operator: bool) -> SqlResult<CallCandidate> {
    let candidates =
        builtins::find_overloads(name).iter().filter_map(|it| match_built_in(it, types, &[]));
    choose_candidate(candidates.collect(), types, is_operator, name)
}

/// Returns the case-insensitive form of a `LIKE` (`~~`) or regex (`~`) operator if the left operand
/// is `citext`.
fn choose_pattern_operator<'s>(symbol: &'s str, left: &SqlType) -> &'s str {
    match (left, symbol) {
        (SqlType::Citext, "~~") => "~~*",
        (SqlType::Citext, "!~~") => "!~~*",
        (SqlType::Citext, "~") => "~*",
        (SqlType::Citext, "!~") => "!~*",
        _ => symbol,
    }
}

/// Resolves a boolean operator, such as `LIKE`, for use with `ANY` or `ALL`. Also returns the types
/// of its operands.
pub(super) fn find_predicate(
    symbol: &str,
    left: &SqlType,
    right: &SqlType,
) -> SqlResult<(ElementTest, [SqlType; 2])> {
    let candidate = resolve_built_in(choose_pattern_operator(symbol, left), &[left, right], true)?;
    let types = [0, 1].map(|at: usize| candidate.parameters[at].1.clone());
    match candidate.target {
        CallTarget::BuiltIn(function)
            if candidate.result == SqlType::Bool && types[1].element().is_none() =>
        {
            Ok((ElementTest::BuiltIn(function), types))
        }
        _ => refuse!(format!("{symbol} with ANY or ALL"), "Use EXISTS over unnest."),
    }
}

impl CallCandidate {
    /// Whether implicit casts convert arguments of `types` to its parameters.
    fn accepts(&self, types: &[&SqlType]) -> bool {
        let mut pairs = self.parameters.iter().zip(types);
        pairs.all(|(parameter, given)| given.casts_to(&parameter.1, CastContext::Implicit))
    }

    fn has_same_parameters(&self, other: &Self) -> bool {
        let mut pairs = self.parameters.iter().zip(&other.parameters);
        pairs.all(|(own, other)| own.1 == other.1 && own.2 == other.2)
    }

    /// Casts `arguments` and builds the call. The boolean says whether the function returns a set.
    fn apply(self, arguments: Vec<BoundExpr>) -> SqlResult<(BoundExpr, bool)> {
        let declared = match &self.target {
            CallTarget::BuiltIn(function) => find_polymorphic_result(function, &arguments),
            CallTarget::Defined(_) => crate::DeclaredType::default(),
        };
        let arguments = arguments
            .into_iter()
            .zip(&self.parameters)
            .map(|(argument, it)| convert(argument, &it.1));
        let mut arguments = arguments.collect::<SqlResult<Vec<_>>>()?;
        let mut positions: Vec<_> = self.parameters.iter().map(|parameter| parameter.0).collect();
        let (kind, returns_set) = match self.target {
            CallTarget::Defined(function) if function.syntax.options.is_trigger => {
                bail!(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "trigger functions can only be called as triggers"
                )
            }
            CallTarget::Defined(function) => {
                // Collect variadic arguments into an array. They are recognized by having the
                // parameter's element type instead of its array type.
                if let Some((last, given, _)) = self.parameters.last()
                    && let array = &function.parameter_types[function.inputs[*last]]
                    && given != array
                {
                    let items = arguments.split_off(*last);
                    arguments.push(BoundExpr::new(ExprKind::Array, items, array.clone()));
                    positions.truncate(last + 1);
                }
                (ExprKind::Call(ByIdentity(function.clone()), positions), function.returns_set())
            }
            CallTarget::BuiltIn(function) => {
                // Add the defaults of omitted arguments, and sort all into parameter order.
                let mut placed: Vec<_> = positions.iter().copied().zip(arguments).collect();
                for (at, parameter) in
                    function.parameters.iter().enumerate().filter(|(at, _)| !positions.contains(at))
                {
                    if let (Some(default), TypePattern::Exact(result)) =
                        (&parameter.default, &parameter.pattern)
                    {
                        placed.push((at, BoundExpr::constant(default.clone(), result.clone())));
                    }
                }
                placed.sort_by_key(|(at, _)| *at);
                arguments = placed.into_iter().map(|(_, argument)| argument).collect();
                (ExprKind::BuiltIn(function), function.returns_set)
            }
        };
        Ok((BoundExpr::new(kind, arguments, self.result).declared_as(declared), returns_set))
    }
}

/// Binds a call of a built-in function whose last argument is `VARIADIC array`.
fn bind_spread_call(name: &str, mut arguments: Vec<BoundExpr>) -> SqlResult<BoundExpr> {
    let last = arguments.len() - 1;
    let array = arguments[last].result.clone();
    let Some(element) = array.element().or(array.is_untyped().then_some(&array)) else {
        bail!(crate::sqlstate::DATATYPE_MISMATCH, "VARIADIC argument must be an array")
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
    let mut candidate = choose_candidate(candidates.collect(), &types, false, name)?;
    candidate.parameters[last].1 = candidate.parameters[last].1.to_array();
    // `format` takes a null array for an empty one.
    if name == "format" {
        let array = &candidate.parameters[last].1;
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

fn list_types(arguments: &[BoundExpr]) -> Vec<&SqlType> {
    arguments.iter().map(|argument| &argument.result).collect()
}

impl QueryBinder<'_> {
    pub(super) fn call_built_in(
        &mut self,
        name: &str,
        arguments: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        Ok(resolve_built_in(name, &list_types(&arguments), false)?.apply(arguments)?.0)
    }

    pub(super) fn bind_built_in_operator(
        &mut self,
        symbol: &str,
        mut operands: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        if matches!(symbol.trim_start_matches('!').trim_end_matches('*'), "~" | "~~")
            && matches!(operands[0].result, SqlType::Structured(crate::StructuredType::Char(_)))
        {
            // Convert `char(n)` with `bpcharout`, which keeps trailing spaces. Patterns must see
            // this padding, but a cast to `text` would remove it.
            operands[0] = self.call_built_in("bpcharout", vec![operands[0].clone()])?;
        }
        if symbol.starts_with('[') && operands[0].result.element().is_some() {
            super::parts::convert_subscripts(&mut operands)?;
        }
        let types = list_types(&operands);
        let symbol = match &types[..] {
            [left, _] => choose_pattern_operator(symbol, left),
            _ => symbol,
        };
        let is_number = |it: &&SqlType| it.is_untyped() || it.category().0 == TypeCategory::Number;
        let is_string = |it: &&SqlType| it.is_untyped() || it.category().0 == TypeCategory::String;
        let is_json_or_bytes =
            |it: &&SqlType| it.is_untyped() || matches!(it, SqlType::Jsonb | SqlType::Bytea);
        // The type to which all operands are cast before an overload is chosen, if any.
        let mut common = None;
        match (symbol, &types[..]) {
            ("||", [a, b]) if a.element().is_some() || b.element().is_some() => {
                let is_element = |it: &SqlType| it.element().is_none() && !it.is_untyped();
                let name = if is_element(a) {
                    "array_prepend"
                } else if is_element(b) {
                    "array_append"
                } else {
                    "array_cat"
                };
                return self.call_built_in(name, operands);
            }
            ("||", _)
                if types.contains(&&SqlType::TEXT_VECTOR) && types.contains(&&SqlType::Unknown) =>
            {
                common = Some(SqlType::TEXT_VECTOR)
            }
            ("||", _)
                if types.contains(&&SqlType::TEXT_QUERY) && types.contains(&&SqlType::Unknown) =>
            {
                common = Some(SqlType::TEXT_QUERY)
            }
            // Without the setting, the left string can be a `tsvector`, which takes a literal.
            ("@@", [_, _])
                if self.catalog.has_postgres_rules
                    && types.iter().all(is_string)
                    && *types[0] != SqlType::Dynamic =>
            {
                let words = operands.split_off(1);
                operands.push(self.call_built_in("plainto_tsquery", words)?);
            }
            ("@@", [query, SqlType::Unknown]) if **query == SqlType::TEXT_QUERY => {
                operands[1] = convert(operands[1].clone(), &SqlType::TEXT_VECTOR)?;
            }
            ("||", _) if types.iter().any(is_string) && !types.iter().all(is_json_or_bytes) => {
                common = Some(SqlType::Text)
            }
            ("+" | "-" | "*" | "/" | "%", _)
                if types.contains(&&SqlType::Dynamic) && types.iter().all(is_number) =>
            {
                common = Some(SqlType::NUMERIC)
            }
            _ => {}
        }
        if let Some(common) = common {
            operands = operands
                .into_iter()
                .map(|operand| convert(operand, &common))
                .collect::<SqlResult<_>>()?;
        }
        let types = list_types(&operands);
        let candidate = resolve_built_in(symbol, &types, true)
            .map_err(|error| absent::explain_failed_operation(symbol, &types, error))?;
        Ok(candidate.apply(operands)?.0)
    }

    /// Resolves a call, including special forms such as `COALESCE`. Returns the expression, and
    /// whether it returns a set.
    pub(super) fn resolve_call(&mut self, call: &CallSyntax) -> SqlResult<(BoundExpr, bool)> {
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
                if arguments[end].result == SqlType::Interval {
                    arguments[end] =
                        self.bind_built_in_operator("+", arguments[end - 1..=end].to_vec())?;
                }
            }
        }
        if name == "pg_typeof"
            && arguments.len() == 1
            && matches!(schema.as_deref(), None | Some("pg_catalog"))
        {
            return Ok((self.bind_type_of(arguments.remove(0)), false));
        }
        if schema.is_none() && call.argument_names.is_empty() {
            match (name.as_str(), arguments.len()) {
                ("row", _) => return Ok((build_row(arguments)?, false)),
                ("coalesce", 1..) => {
                    let declared = unify_declared(&arguments);
                    let (operands, result) = unify(arguments, "COALESCE")?;
                    let call = BoundExpr::new(ExprKind::Coalesce, operands, result);
                    return Ok((call.declared_as(declared), false));
                }
                ("greatest" | "least", 1..) => arguments = unify(arguments, name)?.0,
                ("nullif", 2) => {
                    let (value, other) = (arguments.remove(0), arguments.remove(0));
                    let call = evaluate_once(value, |value| {
                        let test = compare("=", value.clone(), other)?;
                        // The result has the type in which the values are compared, except where
                        // PostgreSQL has a cross-type `=` that needs no cast.
                        let keeps_type = value.result.is_integer()
                            && test.operands[0].result.is_integer()
                            || value.result == SqlType::Float4;
                        let value = if keeps_type { value } else { test.operands[0].clone() };
                        let result = value.result.clone();
                        Ok(BoundExpr::new(
                            ExprKind::Case,
                            vec![test, BoundExpr::constant(SqlValue::Null, result.clone()), value],
                            result,
                        ))
                    });
                    return Ok((call?, false));
                }
                ("merge_action", 0) => return Ok((self.bind_merge_action_call()?, false)),
                ("grouping", 1..) => return Ok((self.bind_grouping_call(arguments)?, false)),
                _ => {}
            }
        }
        builtins::refuse_pgsodium_object(&call.name)?;
        let types = list_types(&arguments);
        let names = &call.argument_names;
        let candidates = self.list_candidates(call, &types);
        if candidates.is_empty()
            && call.argument_names == [VARIADIC_ARGUMENT]
            && !builtins::find_function(&call.name).is_empty()
        {
            return Ok((bind_spread_call(name, arguments)?, false));
        }
        let chosen = choose_candidate(candidates, &types, false, &call.name.to_string());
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
                return Ok((cast.declared_as(crate::DeclaredType::default()), false));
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
                    let error = absent::explain_failed_call(name, &types, error);
                    return Ok((self.skip_unresolved(name, error)?, false));
                }
            },
            Ok(candidate) => candidate,
        };
        self.note_call(call, &candidate, &types);
        if let CallTarget::Defined(function) = &candidate.target {
            self.writing_calls += usize::from(self.catalog.can_call_write(function));
            if !function.is_stable() {
                self.volatile_functions.push(function.clone());
            }
        }
        self.volatile_calls += usize::from(match &candidate.target {
            CallTarget::BuiltIn(function) => function.is_volatile,
            CallTarget::Defined(function) => !function.syntax.options.is_stable,
        });
        let (bound, returns_set) = candidate.apply(arguments)?;
        let bound = super::type_names::check_populated_domain(name, bound);
        Ok((self.declare_result(name, bound), returns_set))
    }

    /// The built-in and user-defined overloads that `call` can mean.
    fn list_candidates(&self, call: &CallSyntax, types: &[&SqlType]) -> Vec<CallCandidate> {
        let names = &call.argument_names;
        let mut built_in: Vec<_> = builtins::find_function(&call.name)
            .iter()
            // Some overloads exist only for one value of the setting `aerodb.postgres_rules`.
            .filter(|it| it.postgres_rules.is_none_or(|on| on == self.catalog.has_postgres_rules))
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
        choose_candidate(candidates.collect(), types, false, &call.name.name).ok()
    }

    /// Records the overload that was chosen for arguments of `types`.
    fn note_call(&mut self, call: &CallSyntax, chosen: &CallCandidate, types: &[&SqlType]) {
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
        let casts = chosen.parameters.iter().zip(types).map(|((_, declared, _), given)| {
            if schema.is_some() || given.base() == *declared {
                None
            } else {
                self.write_type(declared)
            }
        });
        let pin = NamePin::Call { schema, casts: casts.collect() };
        self.add_pin(call.position, pin);
    }

    /// Binds a call in an expression. Aggregate, window and set-returning calls are computed by
    /// their own plan nodes, so they are added to `self.pending` and replaced by their result slot.
    pub(super) fn bind_call(&mut self, call: &CallSyntax) -> SqlResult<BoundExpr> {
        let (windows_before, first_read) = (self.count_window_calls(), self.read_slots.len());
        let (mut bound, returns_set) = if call.is_hypothetical_set() {
            (self.resolve_hypothetical_set(call)?, false)
        } else {
            self.resolve_call(call)?
        };
        let declared = bound.declared.clone();
        if let ExprKind::BuiltIn(function) = bound.kind
            && function.combines_rows()
        {
            let is_encoded = is_extreme_name(&bound);
            if is_encoded {
                bound.operands = vec![self.encode_name(bound.operands.remove(0))?];
                bound.result = SqlType::Bytea;
            }
            let mut aggregate = self.describe_aggregate(call, function, bound)?;
            self.check_aggregate_inputs(call, &aggregate, windows_before, first_read)?;
            let slot = self.allocate_slots(1)?;
            let (calls, code) = if call.window.is_some() {
                (&mut self.pending.windows, sqlstate::WINDOWING_ERROR)
            } else {
                (&mut self.pending.aggregates, sqlstate::GROUPING_ERROR)
            };
            let Some(calls) = calls else {
                bail!(code, "{} is not allowed in this clause", call.name)
            };
            // Identical calls share one slot. Copy each earlier call's slot before comparing, so
            // that the comparison ignores that field.
            let is_volatile = super::walk::list_operands(std::slice::from_ref(&aggregate))
                .any(BoundExpr::is_volatile);
            let is_repeated = !is_volatile
                && calls.iter().any(|earlier| {
                    aggregate.slot = earlier.slot;
                    *earlier == aggregate
                });
            let output = BoundExpr::slot(
                if is_repeated { aggregate.slot } else { slot },
                aggregate.result.clone(),
            );
            calls.extend((!is_repeated).then_some(AggregateCall { slot, ..aggregate }));
            return if is_encoded {
                self.decode_name(output)
            } else {
                Ok(output.declared_as(declared))
            };
        }
        if call.is_star
            || call.is_distinct
            || !call.order.is_empty()
            || call.filter.is_some()
            || call.window.is_some()
        {
            bail!(
                sqlstate::WRONG_OBJECT_TYPE,
                "{} is not an aggregate or window function",
                call.name
            );
        }
        if !returns_set {
            return Ok(bound);
        }
        let slot = self.allocate_slots(1)?;
        let Some(sets) = &mut self.pending.sets else {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "set-returning functions are not allowed in this clause"
            )
        };
        // Equal calls share a slot, so that one can be both an output and a key.
        if !bound.is_volatile()
            && let Some(same) = sets.iter().find(|set| set.call == bound)
        {
            return Ok(BoundExpr::slot(same.slots.start, bound.result).declared_as(declared));
        }
        let output = BoundExpr::slot(slot, bound.result.clone());
        sets.push(SetCall { call: bound, returns_set, slots: slot..slot + 1, is_spread: false });
        Ok(output.declared_as(declared))
    }

    fn count_window_calls(&self) -> usize {
        self.pending.windows.as_ref().map_or(0, Vec::len)
    }

    /// Rejects invalid nesting in an aggregate or window call. `windows_before` and `first_read`
    /// are the numbers of window calls and slot reads before its arguments were bound.
    fn check_aggregate_inputs(
        &self,
        call: &CallSyntax,
        aggregate: &AggregateCall,
        windows_before: usize,
        first_read: usize,
    ) -> SqlResult<()> {
        let inputs = || aggregate.arguments.iter().chain(&aggregate.filter).chain(&aggregate.order);
        let reads_call = |calls: &Option<Vec<AggregateCall>>| {
            inputs().any(|it| it.reads(|slot| calls.iter().flatten().any(|call| call.slot == slot)))
        };
        if reads_call(&self.pending.windows) || self.count_window_calls() > windows_before {
            bail!(
                if call.window.is_some() {
                    sqlstate::WINDOWING_ERROR
                } else {
                    sqlstate::GROUPING_ERROR
                },
                "a window function call cannot be nested here"
            );
        }
        if call.window.is_none() && reads_call(&self.pending.aggregates) {
            bail!(sqlstate::GROUPING_ERROR, "aggregate function calls cannot be nested");
        }
        if inputs().any(|it| {
            it.reads(|slot| self.pending.sets.iter().flatten().any(|set| set.slots.contains(&slot)))
        }) {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "aggregate function calls cannot contain set-returning function calls"
            );
        }
        let reads = &self.read_slots[first_read..];
        if call.window.is_none()
            && !reads.is_empty()
            && reads.iter().all(|slot| *slot < self.pending.first_slot)
        {
            refuse!(
                "an aggregate over only the columns of an outer query",
                "Compute it in the outer query."
            );
        }
        Ok(())
    }
}
