//! Suggests corrections for misspelled names.

/// Maximum characters of a name to compare.
const NAME_CHARS_MAX: usize = 64;

/// Returns the name closest to `given`, if it is close enough to be a typo.
pub fn find_similar_name<'n>(given: &str, names: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    let given: Vec<char> = given.chars().take(NAME_CHARS_MAX).collect();
    let changes_max = 1 + given.len() / 4;
    let measured = names.map(|name| (distance(&given, name), name));
    measured.filter(|(changes, _)| *changes <= changes_max).min().map(|(_, name)| name)
}

/// Computes the Levenshtein distance between `a` and `b`.
fn distance(a: &[char], b: &str) -> usize {
    let mut row: Vec<usize> = (0..=a.len()).collect();
    for (at, character) in b.chars().take(NAME_CHARS_MAX).enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], at + 1);
        for (place, other) in a.iter().enumerate() {
            let replaced = diagonal + usize::from(*other != character);
            diagonal = row[place + 1];
            row[place + 1] = replaced.min(diagonal + 1).min(row[place] + 1);
        }
    }
    row[a.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearest_name_is_suggested_only_if_it_is_near() {
        let names = ["directors", "roles", "actors", "a"];
        let nearest = |given| find_similar_name(given, names.into_iter());
        for (given, expected) in [
            ("director", Some("directors")),
            ("role", Some("roles")),
            ("actros", Some("actors")),
            ("b", Some("a")),
            ("films", None),
            ("", Some("a")),
        ] {
            assert_eq!(nearest(given), expected, "{given}");
        }
    }
}
