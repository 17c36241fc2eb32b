//! Chooses the overload of a function or operator, by PostgreSQL's rules.
//!
//! A call is resolved in three steps. The `match_` functions turn each overload that fits the
//! argument list into a [`CallCandidate`], [`choose_candidate`] picks the best one, and
//! [`CallCandidate::apply`] casts the arguments and builds the expression.

use std::sync::Arc;

use super::casts::convert;
use super::type_names::find_polymorphic_result;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::{self, BuiltInFunction, TypePattern};
use crate::catalog::{SqlFunction, TypeVariant};
use crate::plan::*;
use crate::syntax::rewrite::VARIADIC_ARGUMENT;
use crate::value::SqlType;
use crate::value::types::CastContext;

pub(in crate::bind) enum CallTarget {
    BuiltIn(&'static BuiltInFunction),
    Defined(Arc<SqlFunction>),
}

/// An overload that accepts the arguments.
pub(in crate::bind) struct CallCandidate {
    pub(in crate::bind) target: CallTarget,
    /// The parameter that receives each argument, in the order of the arguments.
    pub(in crate::bind) parameters: Vec<MatchedParameter>,
    pub(in crate::bind) result: SqlType,
}

/// The parameter that receives one argument.
pub(in crate::bind) struct MatchedParameter {
    /// Its position among the function's inputs.
    pub(in crate::bind) position: usize,
    /// The type to which the argument is cast.
    pub(in crate::bind) sql_type: SqlType,
    /// Whether the signature names that type. This is false for a polymorphic parameter.
    pub(in crate::bind) is_exact: bool,
    /// The variant of `sql_type` that the signature declares.
    pub(in crate::bind) variant: TypeVariant,
}

/// How a call is written. Operators have additional rules for untyped operands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::bind) enum CallForm {
    Function,
    Operator,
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
        let at = parameters.iter().position(|it| it.0 == name)?;
        if positions.contains(&at) {
            return None;
        }
        positions.push(at);
    }
    let is_complete = parameters
        .iter()
        .enumerate()
        .all(|(at, &(_, has_default))| has_default || positions.contains(&at));
    (is_complete && count <= parameters.len()).then_some(positions)
}

pub(in crate::bind) fn match_built_in(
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
    // The last parameter of a variadic function receives all remaining arguments.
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
    let describe = |(&at, &given): (&usize, &&SqlType)| MatchedParameter {
        position: at,
        sql_type: instantiate(pattern_at(at), given),
        is_exact: matches!(pattern_at(at), TypePattern::Exact(_)),
        variant: TypeVariant::default(),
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
    if function.has_placeholders() {
        return match_with_placeholders(function, count, names);
    }
    let declared: Vec<_> =
        function.inputs().map(|(name, _, has_default)| (name, has_default)).collect();
    let input_type = |at: usize| &function.parameter_types[function.inputs[at]];
    let variadic =
        function.inputs.iter().position(|it| function.syntax.parameters[*it].is_variadic);
    let describe = |position: usize, sql_type: &SqlType| MatchedParameter {
        position,
        sql_type: sql_type.clone(),
        is_exact: true,
        variant: if sql_type == input_type(position) {
            function.input_variants[position].clone()
        } else {
            function.input_variants[position].element()
        },
    };
    let parameters = match variadic {
        Some(last) if names.is_empty() && count > last => {
            let element = input_type(last).element()?;
            let target = |at: usize| if at < last { input_type(at) } else { element };
            (0..count).map(|at| describe(at.min(last), target(at))).collect()
        }
        _ => {
            // In `f(VARIADIC array)`, the array is passed as an ordinary positional argument.
            let is_array = variadic.is_some() && names == [VARIADIC_ARGUMENT];
            let positions = place_arguments(count, if is_array { &[] } else { names }, &declared)?;
            positions.into_iter().map(|at| describe(at, input_type(at))).collect()
        }
    };
    Some(CallCandidate {
        target: CallTarget::Defined(function.clone()),
        parameters,
        result: function.result.clone(),
    })
}

/// Like [`match_defined`], for a procedure whose `OUT` parameters take arguments too. Those get the
/// position after the last input, and are never evaluated.
fn match_with_placeholders(
    function: &Arc<SqlFunction>,
    count: usize,
    names: &[String],
) -> Option<CallCandidate> {
    let declared: Vec<_> =
        function.syntax.parameters.iter().map(|it| (&*it.name, it.default.is_some())).collect();
    let describe = |slot: usize| {
        let position = function.inputs.iter().position(|it| *it == slot);
        MatchedParameter {
            position: position.unwrap_or(function.inputs.len()),
            sql_type: function.parameter_types[slot].clone(),
            is_exact: true,
            variant: position.map(|at| function.input_variants[at].clone()).unwrap_or_default(),
        }
    };
    Some(CallCandidate {
        target: CallTarget::Defined(function.clone()),
        parameters: place_arguments(count, names, &declared)?.into_iter().map(describe).collect(),
        result: function.result.clone(),
    })
}

/// Like [`match_defined`], but first replaces polymorphic types with the types of the arguments.
pub(in crate::bind) fn match_polymorphic(
    function: &Arc<SqlFunction>,
    types: &[&SqlType],
    names: &[String],
) -> Option<CallCandidate> {
    let generic = match_defined(function, types.len(), names)?;
    if !function.is_polymorphic {
        return Some(generic);
    }
    let arguments = generic.parameters.iter().map(|it| it.position).zip(types.iter().copied());
    let instance = Arc::new(super::polymorphic::instantiate(function, arguments)?);
    let mut candidate = match_defined(&instance, types.len(), names)?;
    // Clear the "exact type" flag of the polymorphic parameters, so that an overload that declares
    // the argument's type is the better match.
    for (parameter, declared) in candidate.parameters.iter_mut().zip(&generic.parameters) {
        parameter.is_exact = parameter.sql_type == declared.sql_type;
    }
    Some(candidate)
}

pub(in crate::bind) fn keep_best(
    candidates: &mut Vec<CallCandidate>,
    score: impl Fn(&CallCandidate) -> usize,
) {
    let best = candidates.iter().map(&score).max();
    candidates.retain(|candidate| Some(score(candidate)) == best);
}

fn belongs_to_hstore(candidate: &CallCandidate) -> bool {
    matches!(candidate.target, CallTarget::BuiltIn(function) if function.is_extension)
        && (candidate.result == SqlType::HSTORE
            || candidate.parameters.iter().any(|it| it.sql_type == SqlType::HSTORE))
}

/// Picks the overload for arguments of `types`. Among the candidates that implicit casts can reach,
/// each rule in turn keeps only those with the best score. Exactly one must remain.
pub(in crate::bind) fn choose_candidate(
    mut candidates: Vec<CallCandidate>,
    types: &[&SqlType],
    form: CallForm,
    name: &str,
) -> SqlResult<CallCandidate> {
    let is_operator = form == CallForm::Operator;
    // Counts the non-polymorphic parameters for which `test(argument type, parameter type)` holds.
    let count = |candidate: &CallCandidate, test: &dyn Fn(&SqlType, &SqlType) -> bool| {
        candidate
            .parameters
            .iter()
            .zip(types)
            .filter(|(parameter, given)| parameter.is_exact && test(given, &parameter.sql_type))
            .count()
    };
    candidates.retain(|it| it.accepts(types));
    // Without an argument of its type, `hstore` yields to `jsonb` and to the app's own functions.
    if candidates.len() > 1 && !types.contains(&&SqlType::HSTORE) {
        keep_best(&mut candidates, |it| usize::from(!belongs_to_hstore(it)));
    }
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
    keep_best_for_untyped(&mut candidates, types);
    // Any call then assumes that untyped arguments have the type of the other arguments.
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

/// Narrows `candidates` by the parameters that receive untyped arguments, such as string literals.
/// These prefer `text`. Next, a schemaless field (`Dynamic`) prefers `numeric` or `jsonb`. The
/// preferred type of a category comes last.
fn keep_best_for_untyped(candidates: &mut Vec<CallCandidate>, types: &[&SqlType]) {
    for (at, given) in types.iter().enumerate().filter(|(_, given)| given.is_untyped()) {
        // PostgreSQL has `timetz` in the category of timestamps, so it causes no ambiguity.
        let targets = candidates.iter().map(|it| &it.parameters[at].sql_type);
        let zoned_time = SqlType::Structured(crate::value::StructuredType::TimeTz);
        let mut categories = targets.filter(|it| **it != zoned_time).map(|it| it.category().0);
        let first = categories.next();
        let is_one_category = categories.all(|category| Some(category) == first);
        keep_best(candidates, |it| match &it.parameters[at].sql_type {
            SqlType::Text => 3,
            SqlType::Numeric(_) | SqlType::Jsonb if **given == SqlType::Dynamic => 2,
            target => usize::from(
                target.is_preferred() && (is_one_category || **given == SqlType::Dynamic),
            ),
        });
    }
}

/// Picks the overload among the built-in functions or operators called `name`.
pub(in crate::bind) fn resolve_built_in(
    name: &str,
    types: &[&SqlType],
    form: CallForm,
) -> SqlResult<CallCandidate> {
    let candidates =
        builtins::find_overloads(name).iter().filter_map(|it| match_built_in(it, types, &[]));
    choose_candidate(candidates.collect(), types, form, name)
}

impl CallCandidate {
    /// Whether implicit casts convert arguments of `types` to its parameters.
    pub(in crate::bind) fn accepts(&self, types: &[&SqlType]) -> bool {
        let mut pairs = self.parameters.iter().zip(types);
        pairs.all(|(parameter, given)| given.casts_to(&parameter.sql_type, CastContext::Implicit))
    }

    pub(in crate::bind) fn has_same_parameters(&self, other: &Self) -> bool {
        let mut pairs = self.parameters.iter().zip(&other.parameters);
        pairs.all(|(own, other)| own.sql_type == other.sql_type && own.is_exact == other.is_exact)
    }

    /// Casts `arguments` and builds the call. The boolean says whether the function returns a set.
    pub(in crate::bind) fn apply(
        mut self,
        arguments: Vec<BoundExpr>,
    ) -> SqlResult<(BoundExpr, bool)> {
        if let CallTarget::Defined(function) = &mut self.target
            && function.is_polymorphic
        {
            let element =
                super::polymorphic::find_declared_element(function, &self.parameters, &arguments);
            Arc::make_mut(function).declared_element = element;
        }
        if let CallTarget::BuiltIn(function) = self.target {
            super::collations::check_collated_call(function, &arguments)?;
            let collations = arguments.iter().map(BoundExpr::derive_collation);
            self.target = CallTarget::BuiltIn(function.choose_form(collations));
        }
        let declared = match &self.target {
            CallTarget::BuiltIn(function) => find_polymorphic_result(function, &arguments),
            CallTarget::Defined(_) => crate::value::DeclaredType::default(),
        };
        let arguments = arguments
            .into_iter()
            .zip(&self.parameters)
            .map(|(argument, it)| convert(argument, &it.sql_type));
        let mut arguments = arguments.collect::<SqlResult<Vec<_>>>()?;
        let mut positions: Vec<_> = self.parameters.iter().map(|it| it.position).collect();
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
                if let Some(last) = self.parameters.last()
                    && let Some(&slot) = function.inputs.get(last.position)
                    && let array = &function.parameter_types[slot]
                    && last.sql_type != *array
                {
                    let items = arguments.split_off(last.position);
                    arguments.push(BoundExpr::new(ExprKind::Array, items, array.clone()));
                    positions.truncate(last.position + 1);
                }
                let inputs = CallInputs::new(positions.into());
                (ExprKind::Call(ByIdentity(function.clone()), inputs), function.returns_set())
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

pub(in crate::bind) fn list_types(arguments: &[BoundExpr]) -> Vec<&SqlType> {
    arguments.iter().map(|argument| &argument.result).collect()
}
