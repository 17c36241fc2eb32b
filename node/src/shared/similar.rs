//! Which name a misspelt one stands for.

/// How alike two names have to be, from 0 to 1.
const LIKENESS_MIN: f64 = 0.7;

/// The one of `names` that is most like `wanted`, if any is like it.
pub(crate) fn similar_name<'n>(
    wanted: &str,
    names: impl Iterator<Item = &'n str>,
) -> Option<&'n str> {
    names
        .map(|name| (strsim::jaro_winkler(wanted, name), name))
        .filter(|(likeness, _)| *likeness > LIKENESS_MIN)
        .max_by(|(one, _), (other, _)| one.total_cmp(other))
        .map(|(_, name)| name)
}
