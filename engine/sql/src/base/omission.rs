//! Chooses the columns that a notification about a changed row leaves out.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Returns the names of the largest columns, in alphabetical order, without which the others have
/// at most `bytes_max`. `sizes` has each value of the old and of the new row.
pub fn choose_omitted_columns<'n>(
    sizes: impl IntoIterator<Item = (&'n str, usize)>,
    bytes_max: usize,
) -> Vec<String> {
    let mut by_name = BTreeMap::<&str, usize>::new();
    for (name, bytes) in sizes {
        *by_name.entry(name).or_default() += name.len() + bytes;
    }
    let mut total: usize = by_name.values().sum();
    let mut columns: Vec<_> = by_name.into_iter().collect();
    columns.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let mut omitted = Vec::new();
    for (name, bytes) in columns {
        if total <= bytes_max {
            break;
        }
        total -= bytes;
        omitted.push(name.to_owned());
    }
    omitted.sort();
    omitted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_columns_are_omitted_until_the_rest_fits() {
        let sizes = [("a", 39), ("b", 49), ("c", 4), ("a", 39)];
        assert_eq!(choose_omitted_columns(sizes, 135), [""; 0]);
        assert_eq!(choose_omitted_columns(sizes, 134), ["a"]);
        assert_eq!(choose_omitted_columns(sizes, 54), ["a", "b"]);
    }
}
