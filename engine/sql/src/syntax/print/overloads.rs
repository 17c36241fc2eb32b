//! Chooses overloads and common types by the rules in the chapter "Type Conversion" of PostgreSQL's
//! manual. A quoted literal has the type `unknown` until these rules give it one.

use super::signatures::{TypedOverload, find_cast};
use super::types::{CastCategory, ResolvedType, TypeKind, TypedField};

/// An overload that takes the given number of arguments.
pub(super) struct OverloadMatch<'o> {
    pub(super) overload: &'o TypedOverload,
    /// The declared type for each argument.
    pub(super) parameters: Vec<ResolvedType>,
}

/// The chosen overload, without polymorphic types.
pub(super) struct ChosenOverload<'o> {
    pub(super) overload: &'o TypedOverload,
    /// The type to which each argument is cast.
    pub(super) targets: Vec<ResolvedType>,
    pub(super) outputs: Vec<TypedField>,
}

/// What the polymorphic types of one call stand for.
#[derive(Default)]
struct TypeVariables {
    /// `anyelement`, which is also the element type of `anyarray`.
    element: Option<ResolvedType>,
    /// `anyrange`.
    range: Option<ResolvedType>,
    /// `anycompatible`: the common type of all such arguments.
    compatible: Option<ResolvedType>,
}

/// The type of `CASE`, `UNION` and similar constructs.
pub(super) fn find_common_type(types: &[ResolvedType]) -> Option<ResolvedType> {
    if let Some(first) = types.first()
        && !first.is_unknown()
        && types.iter().all(|other| other == first)
    {
        let has_same_modifiers = types.iter().all(|other| other.modifiers == first.modifiers);
        return Some(if has_same_modifiers { first.clone() } else { first.without_modifiers() });
    }
    let mut known = types.iter().map(ResolvedType::base).filter(|it| !it.is_unknown());
    let Some(mut common) = known.next() else { return Some(ResolvedType::named("text")) };
    for next in known {
        if next.category() != common.category() {
            return None;
        }
        let is_wider = find_cast(common, next).is_implicit && !find_cast(next, common).is_implicit;
        if is_wider && !common.is_preferred() {
            common = next;
        }
    }
    types.iter().all(|it| find_cast(it, common).is_implicit).then(|| common.without_modifiers())
}

impl TypeVariables {
    /// `None` if the arguments do not fit the parameters.
    fn infer(parameters: &[ResolvedType], arguments: &[ResolvedType]) -> Option<Self> {
        let mut variables = Self::default();
        let mut elements = Vec::new();
        let mut compatible = Vec::new();
        for (parameter, argument) in parameters.iter().zip(arguments) {
            match parameter.built_in_name() {
                _ if argument.is_unknown() => {}
                "any" => {}
                "anynonarray" if argument.base().is_array => return None,
                "anyelement" | "anyenum" | "anynonarray" => elements.push(argument.clone()),
                "anyarray" => elements.push(argument.element()?),
                "anyrange" => {
                    elements.push(argument.base().find_bound_type()?);
                    variables.range = Some(argument.base().clone());
                }
                "anycompatible" => compatible.push(argument.clone()),
                "anycompatiblearray" => compatible.push(argument.element()?),
                _ if find_cast(argument, parameter).is_implicit => {}
                _ => return None,
            }
        }
        // Unlike `anycompatible`, all `anyelement` arguments must have exactly the same type.
        let is_enum = elements.iter().any(|it| !it.is_array && matches!(it.kind, TypeKind::Enum));
        let needs_enum = parameters.iter().any(|it| it.is("anyenum"));
        if (needs_enum && !is_enum) || elements.iter().any(|it| *it != elements[0]) {
            return None;
        }
        variables.element = elements.pop();
        variables.compatible = Some(find_common_type(&compatible)?);
        Some(variables)
    }

    fn substitute(&self, declared: &ResolvedType) -> Option<ResolvedType> {
        let actual = match declared.built_in_name() {
            "anyelement" | "anyenum" | "anynonarray" => self.element.clone()?,
            "anyarray" => self.element.as_ref()?.to_array(),
            "anyrange" => self.range.clone()?,
            "anycompatible" => self.compatible.clone()?,
            "anycompatiblearray" => self.compatible.as_ref()?.to_array(),
            _ => declared.clone(),
        };
        Some(actual.without_modifiers())
    }
}

impl<'o> OverloadMatch<'o> {
    fn accepts(&self, arguments: &[ResolvedType]) -> bool {
        TypeVariables::infer(&self.parameters, arguments).is_some()
    }

    /// Counts the typed arguments for which `test(parameter, argument)` holds.
    fn count(
        &self,
        arguments: &[ResolvedType],
        test: fn(&ResolvedType, &ResolvedType) -> bool,
    ) -> usize {
        let pairs = self.parameters.iter().zip(arguments);
        pairs
            .filter(|(declared, given)| !given.is_unknown() && test(declared, given.base()))
            .count()
    }

    /// Replaces the overload's polymorphic types by those that `arguments` imply.
    pub(super) fn instantiate(&self, arguments: &[ResolvedType]) -> Option<ChosenOverload<'o>> {
        let variables = TypeVariables::infer(&self.parameters, arguments)?;
        let mut outputs = self.overload.outputs.clone();
        for output in &mut outputs {
            output.field_type = variables.substitute(&output.field_type)?;
        }
        let targets = self.parameters.iter().map(|it| variables.substitute(it));
        Some(ChosenOverload {
            overload: self.overload,
            targets: targets.collect::<Option<_>>()?,
            outputs,
        })
    }
}

impl ChosenOverload<'_> {
    pub(super) fn result(&self) -> ResolvedType {
        match &self.outputs[..] {
            [only] => only.field_type.clone(),
            fields => ResolvedType::record(fields.to_vec()),
        }
    }
}

/// Keeps only the candidates with the highest score.
fn keep_best(matches: &mut Vec<OverloadMatch<'_>>, score: impl Fn(&OverloadMatch<'_>) -> usize) {
    let best = matches.iter().map(&score).max();
    matches.retain(|it| Some(score(it)) == best);
}

/// The type category that is assumed for the untyped literal at one position.
struct LiteralGuess {
    position: usize,
    category: CastCategory,
    is_preferred: bool,
}

impl LiteralGuess {
    /// A literal is a string if any overload takes one, or else of the category that all take.
    fn find(matches: &[OverloadMatch<'_>], position: usize) -> Option<Self> {
        let types: Vec<_> = matches.iter().map(|it| &it.parameters[position]).collect();
        let mut category = types.first()?.category();
        if types.iter().any(|it| it.category() == CastCategory::String) {
            category = CastCategory::String;
        } else if types.iter().any(|it| it.category() != category) {
            return None;
        }
        let is_preferred = types.iter().any(|it| it.category() == category && it.is_preferred());
        Some(Self { position, category, is_preferred })
    }

    fn fits(&self, candidate: &OverloadMatch<'_>) -> bool {
        let parameter = &candidate.parameters[self.position];
        parameter.category() == self.category && parameter.is_preferred() == self.is_preferred
    }
}

/// Narrows the candidates step by step. Returns `None` unless exactly one remains.
pub(super) fn choose_overload<'o>(
    mut matches: Vec<OverloadMatch<'o>>,
    arguments: &[ResolvedType],
) -> Option<ChosenOverload<'o>> {
    if let Some(exact) = matches.iter().find(|it| it.parameters == arguments) {
        return exact.instantiate(arguments);
    }
    matches.retain(|it| it.accepts(arguments));
    // Prefer the most exact matches, and then the most conversions to preferred types.
    keep_best(&mut matches, |it| it.count(arguments, |declared, given| declared == given));
    keep_best(&mut matches, |it| {
        it.count(arguments, |declared, given| {
            declared == given
                || (declared.is_preferred() && declared.category() == given.category())
        })
    });
    // Then prefer the overloads that take each literal as its most likely category.
    let literals = (0..arguments.len()).filter(|position| arguments[*position].is_unknown());
    let guesses: Option<Vec<_>> = literals.map(|it| LiteralGuess::find(&matches, it)).collect();
    keep_best(&mut matches, |it| guesses.iter().flatten().all(|guess| guess.fits(it)).into());
    // Finally, assume that literals have the type of the other arguments.
    let mut known = arguments.iter().map(ResolvedType::base).filter(|it| !it.is_unknown());
    if let Some(first) = known.next()
        && known.all(|other| other == first)
    {
        let assumed = vec![first.clone(); arguments.len()];
        keep_best(&mut matches, |it| it.accepts(&assumed).into());
    }
    match &matches[..] {
        [only] => only.instantiate(arguments),
        _ => None,
    }
}
