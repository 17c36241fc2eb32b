//! Lists of embedded rows, one for each row that they belong to.

use std::collections::HashMap;
use std::sync::Arc;

use super::error::{RestError, RestFailure};
use super::json_text::{JsonText, TextBuilder, split_array, split_object};
use super::rows::{DocumentRow, NULL_TEXT, write_name};
use aerodb_api_core::postgrest_query::{EmbeddedResource, SelectItem, TableSchema};
use aerodb_engine::sql::interpreter::base::sqlstate;

/// Nulls that one spread may insert for rows that lack a column that other rows have.
const SPREAD_NULLS_MAX: usize = 10_000_000;

/// The embedded rows of each row, as JSON.
pub(super) struct EmbeddedLists {
    /// The position of each row, by its id.
    places: HashMap<String, usize>,
    lists: Vec<EmbeddedList>,
    form: ListForm,
}

/// How an answer shows the embedded rows of one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ListForm {
    /// As an array.
    List,
    /// There is one at most: it, or null.
    Object,
    /// Each column as an array: `...comments(text)`.
    Columns,
}

/// The embedded rows of one row.
#[derive(Clone)]
pub(super) struct EmbeddedList {
    text: TextBuilder,
    /// How many there are, with those that are not shown.
    rows: usize,
    /// The first one that is shown, and the first one behind them that is not.
    shown: (usize, usize),
}

impl EmbeddedLists {
    pub(super) fn new(
        rows: &[DocumentRow],
        (offset, limit): (usize, usize),
        form: ListForm,
    ) -> Self {
        let mut places = HashMap::with_capacity(rows.len());
        for (place, row) in rows.iter().enumerate() {
            // A write may return a row twice.
            places.entry(row.id()).or_insert(place);
        }
        let empty = EmbeddedList {
            text: TextBuilder::default(),
            rows: 0,
            shown: (offset, offset.saturating_add(limit)),
        };
        Self { places, lists: vec![empty; rows.len()], form }
    }

    /// The list of the row with this id.
    pub(super) fn of(&mut self, id: &str) -> Option<&mut EmbeddedList> {
        self.places.get(id).and_then(|place| self.lists.get_mut(*place))
    }

    /// The memory that [`Self::add_to`] needs besides the lists: a spread is rearranged through
    /// two copies.
    pub(super) fn scratch_bytes(&self) -> usize {
        let sizes = self.lists.iter().map(|list| list.text.size());
        if self.form == ListForm::Columns { 2 * sizes.max().unwrap_or(0) } else { 0 }
    }

    /// Gives each row its list. `types` are those of the embedded collection, and `missing` stands
    /// for a single row that does not exist.
    pub(super) fn add_to(
        self,
        rows: &mut [DocumentRow],
        wanted: &EmbeddedResource,
        types: &TableSchema,
        missing: &JsonText,
    ) -> Result<(), RestFailure> {
        let Self { lists, form, .. } = self;
        let columns = match form {
            ListForm::Columns => column_names(wanted, types),
            ListForm::List | ListForm::Object => Vec::new(),
        };
        let (mut shown, mut nulls_left) = (Vec::with_capacity(lists.len()), SPREAD_NULLS_MAX);
        for list in lists {
            shown.push(match form {
                ListForm::List => list.finish(),
                ListForm::Object if list.text.size() == 0 => missing.clone(),
                ListForm::Object => list.finish().without_brackets(),
                ListForm::Columns => by_column(list.finish(), &columns, &mut nulls_left)?,
            });
        }
        let mut shown = shown.into_iter();
        add(rows, wanted, |_| shown.next().unwrap_or_else(|| missing.clone()));
        Ok(())
    }
}

impl EmbeddedList {
    /// Counts a row. Returns where to write it, if it is shown.
    pub(super) fn begin_row(&mut self) -> Option<&mut TextBuilder> {
        let (place, (first, end)) = (self.rows, self.shown);
        self.rows += 1;
        if !(first..end).contains(&place) {
            return None;
        }
        self.text.close_if_full();
        self.text.push(if place == first { b'[' } else { b',' });
        Some(&mut self.text)
    }

    /// The rows as a JSON array.
    fn finish(mut self) -> JsonText {
        if self.text.size() == 0 {
            return JsonText::from_static(b"[]");
        }
        self.text.push(b']');
        self.text.finish()
    }
}

/// Adds to each row the embedded rows that `text` gives as JSON.
pub(super) fn add(
    rows: &mut [DocumentRow],
    wanted: &EmbeddedResource,
    mut text: impl FnMut(&DocumentRow) -> JsonText,
) {
    let name: Arc<str> = wanted.name.as_str().into();
    for row in rows {
        let text = text(row);
        row.embedded.push((name.clone(), text));
    }
}

/// The columns that a spread list always has.
fn column_names<'a>(wanted: &'a EmbeddedResource, types: &'a TableSchema) -> Vec<&'a str> {
    let mut names = wanted.column_names();
    if wanted.items.contains(&SelectItem::Everything) {
        names.push(types.id_name());
        names.extend(types.columns().filter(|name| *name != types.id_name()));
    }
    names
}

/// A list of rows as one object that has an array for each column. What a row lacks is null there,
/// so that the arrays have one length.
fn by_column(
    list: JsonText,
    columns: &[&str],
    nulls_left: &mut usize,
) -> Result<JsonText, RestFailure> {
    let list = list.into_bytes();
    let rows = split_array(&list)?;
    let mut arrays = ColumnArrays::default();
    for name in columns {
        arrays.find((*name).to_owned());
    }
    for (place, row) in rows.iter().enumerate() {
        for (name, value) in split_object(row)? {
            let array = arrays.find(name);
            array.pad_to(place, nulls_left)?;
            array.push(value.get().as_bytes());
        }
    }
    let mut out = Vec::with_capacity(list.len());
    out.push(b'{');
    for mut array in arrays.arrays {
        array.pad_to(rows.len(), nulls_left)?;
        if out.len() > 1 {
            out.push(b',');
        }
        out.extend_from_slice(&array.text);
        out.push(b']');
    }
    out.push(b'}');
    Ok(out.into())
}

/// The columns of a spread, in the order of their first appearance.
#[derive(Default)]
struct ColumnArrays {
    positions: HashMap<String, usize>,
    arrays: Vec<ColumnArray>,
}

/// `"name":[` and the values so far.
struct ColumnArray {
    text: Vec<u8>,
    length: usize,
}

impl ColumnArrays {
    /// The column called `name`, which is added if it is new.
    fn find(&mut self, name: String) -> &mut ColumnArray {
        let arrays = &mut self.arrays;
        let position = *self.positions.entry(name).or_insert_with_key(|name| {
            let mut text = Vec::new();
            write_name(name, &mut text);
            text.push(b'[');
            arrays.push(ColumnArray { text, length: 0 });
            arrays.len() - 1
        });
        &mut arrays[position]
    }
}

impl ColumnArray {
    fn push(&mut self, value: &[u8]) {
        if self.length > 0 {
            self.text.push(b',');
        }
        self.text.extend_from_slice(value);
        self.length += 1;
    }

    fn pad_to(&mut self, length: usize, nulls_left: &mut usize) -> Result<(), RestError> {
        let nulls = length.saturating_sub(self.length);
        *nulls_left = nulls_left.checked_sub(nulls).ok_or_else(|| {
            let message = format!("the spread has more than {SPREAD_NULLS_MAX} missing values");
            RestError::new(400, sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(), message)
                .hint("list the columns to spread")
        })?;
        (0..nulls).for_each(|_| self.push(NULL_TEXT));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spread_lists_have_an_array_for_each_column() {
        for (list, expected) in [
            ("[]", r#"{"a":[],"b":[]}"#),
            (r#"[{"a":1,"b":2},{"b":3,"a":null}]"#, r#"{"a":[1,null],"b":[2,3]}"#),
            (
                r#"[{"a":1},{"c":[2]},{"b":3}]"#,
                r#"{"a":[1,null,null],"b":[null,null,3],"c":[null,[2],null]}"#,
            ),
        ] {
            let spread = by_column(JsonText::from_static(list.as_bytes()), &["a", "b"], &mut 6);
            assert_eq!(spread.unwrap().into_bytes(), expected, "{list}");
        }
        let sparse = JsonText::from_static(br#"[{"a":1},{"b":1}]"#);
        assert!(by_column(sparse, &[], &mut 1).is_err());
    }
}
