//! The names of the indexes that back references.

use aerodb_proto::Collection;

/// Prefix of the names of references' indexes. User indexes cannot begin with it.
const NAME_PREFIX: &str = "_ref_";
/// The maximum number of characters of the field in an index name.
const NAME_FIELD_MAX: usize = 48;

/// An unused index name derived from the field.
pub(crate) fn name_reference(collection: &Collection, field: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '_' || c == '-' { c } else { '_' };
    let stem: String = field.chars().take(NAME_FIELD_MAX).map(plain).collect();
    let taken = |name: &String| collection.indexes.iter().any(|index| index.name == *name);
    let first = format!("{NAME_PREFIX}{stem}");
    let others = (2..).map(|number: u32| format!("{NAME_PREFIX}{stem}_{number}"));
    std::iter::once(first).chain(others).find(|name| !taken(name)).unwrap_or_default()
}
