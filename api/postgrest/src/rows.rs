//! Documents as rows of an answer. Their values are copied as they are stored: a document is parsed
//! only for a column within another one, or as text.
//!
//! [`RowWriter`](super::row_writer::RowWriter) writes most rows in one pass. This module handles
//! every selection.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::sync::Arc;

use aerodb_engine::json::{self, FieldPath, PathMatch, Value};
use aerodb_engine::sql::interpreter::{JsonValue, SqlType};
use aerodb_engine::{BodyHeader, BodyView, RecordBody, RowCell};
use bytes::Bytes;

use super::error::RestFailure;
use super::json_text::{JsonText, TextBuilder};
use aerodb_api_core::postgrest_query::{SelectItem, SelectedColumn, TableSchema};
use aerodb_api_http::error::Problem;

/// A document on its way to a row.
#[derive(Clone)]
pub(super) struct DocumentRow {
    pub(super) document: RecordBody,
    /// Where the document's id ends, and its head. A packed row has none.
    head: Option<(usize, usize)>,
    /// Embedded rows as JSON, by their name in the answer.
    pub(super) embedded: Vec<(Arc<str>, JsonText)>,
}

/// Where the id begins in a document with a head: behind `{"id":`.
const ID_BEGIN: usize = 6;
const QUOTED_UUID_BYTES: usize = 38;

/// The columns of a row: their names, and their values as JSON.
type RowCells<'r> = Vec<(Cow<'r, str>, CellValue<'r>)>;

/// The JSON of a column.
enum CellValue<'r> {
    Own(Cow<'r, [u8]>),
    Embedded(JsonText),
}

impl<'r> From<Cow<'r, [u8]>> for CellValue<'r> {
    fn from(text: Cow<'r, [u8]>) -> Self {
        Self::Own(text)
    }
}

/// The media type of one row that is no list.
pub(super) const OBJECT_TYPE: &str = "application/vnd.pgrst.object+json";

/// The JSON of a column without a value.
pub(super) const NULL_TEXT: &[u8] = b"null";
const NULL: Cow<'static, [u8]> = Cow::Borrowed(NULL_TEXT);

/// Refuses columns that no document can have, and casts that need SQL.
pub(super) fn check_columns(items: &[SelectItem], types: &TableSchema) -> Result<(), RestFailure> {
    for item in items {
        let path = match item {
            SelectItem::Column(column) => Some(&column.path),
            SelectItem::Aggregate(aggregate) => aggregate.path.as_ref(),
            SelectItem::Everything | SelectItem::Embedded(_) => None,
        };
        if let Some(path) = path {
            types.check(path)?;
        }
    }
    Ok(items.iter().try_for_each(SelectItem::check_document_casts)?)
}

impl DocumentRow {
    pub(super) fn new(document: Bytes) -> Self {
        let head = BodyHeader::of(&document).map(|head| (ID_BEGIN + head.id.len(), head.end));
        Self { document: RecordBody::Json(document), head, embedded: Vec::new() }
    }

    pub(super) fn from_body(body: RecordBody) -> Self {
        match body {
            RecordBody::Json(json) => Self::new(json),
            document => Self { document, head: None, embedded: Vec::new() },
        }
    }

    /// The document's head, as [`BodyHeader::of`] finds it.
    pub(super) fn head(&self) -> Option<BodyHeader<'_>> {
        self.head.map(|(id_end, end)| BodyHeader { id: &self.document[ID_BEGIN..id_end], end })
    }

    /// The document's id.
    pub(super) fn id(&self) -> String {
        self.key("id").unwrap_or_default().into_owned()
    }

    /// The id that a column holds.
    pub(super) fn key(&self, column: &str) -> Option<Cow<'_, str>> {
        let begin = match self.head() {
            Some(head) if column == "id" => return text_of(head.id),
            Some(head) if !column.starts_with('_') => head.end,
            _ => match self.document.view() {
                BodyView::Packed(packed) if column == "id" => {
                    return read_string(RowCell::Text(packed.id));
                }
                BodyView::Packed(packed) if !column.starts_with('_') && !column.contains('.') => {
                    return read_string(packed.row.find(column)?);
                }
                _ => 0,
            },
        };
        match json::member_as_text(&self.document, begin, column) {
            // A group has a path as one name.
            Some(Some(text)) => text_of(text),
            Some(None) if !column.contains('.') => None,
            _ => match FieldPath::parse(column).ok()?.single(&self.parsed().ok()?) {
                PathMatch::One(value) => value.as_str().map(|text| Cow::Owned(text.to_owned())),
                _ => None,
            },
        }
    }

    /// The embedded rows called `name`, as JSON.
    pub(super) fn embedded_as(&self, name: &str) -> JsonText {
        let found = self.embedded.iter().find(|(known, _)| **known == *name);
        found.map_or_else(|| JsonText::from_static(NULL_TEXT), |(_, rows)| rows.clone())
    }

    pub(super) fn parsed(&self) -> Result<Value, Problem> {
        json::parse(&self.document, &json::STORED).map_err(Problem::internal)
    }

    /// Bytes of the row as JSON, about.
    pub(super) fn bytes(&self) -> usize {
        let embedded = self.embedded.iter().map(|(name, rows)| name.len() + rows.size() + 4);
        self.document.len() + embedded.sum::<usize>() + 8
    }

    /// Writes the columns that were selected as an object.
    pub(super) fn write(
        &self,
        items: &[SelectItem],
        types: &TableSchema,
        out: &mut TextBuilder,
    ) -> Result<(), Problem> {
        let parsed = OnceCell::new();
        let cells = self.cells(items, types, &parsed)?;
        out.push(b'{');
        for (at, (name, value)) in cells.iter().enumerate() {
            if at > 0 {
                out.push(b',');
            }
            write_name(name, &mut out.buffer);
            match value {
                CellValue::Own(text) => out.extend_from_slice(text),
                CellValue::Embedded(text) => out.append(text),
            }
        }
        out.push(b'}');
        Ok(())
    }

    /// The text that SQL returns for `->>` or `::text` of a JSON column. Returns `None` where
    /// [`column_of`] has the same result. `verbatim` keeps the document once it is parsed.
    fn render_json(
        &self,
        column: &SelectedColumn,
        types: &TableSchema,
        verbatim: &OnceCell<Option<Value>>,
    ) -> Option<String> {
        if !column.as_text {
            return None;
        }
        let (name, steps) =
            column.path.split_at(column.path.find('.').unwrap_or(column.path.len()));
        let json_type = types.find_json_type(name)?;
        let path = FieldPath::parse(&format!("{}{steps}", types.stored_path(name))).ok()?;
        let document =
            verbatim.get_or_init(|| json::parse_with_verbatim(&self.document).ok()).as_ref()?;
        let PathMatch::One(value) = path.single(document) else { return None };
        if column.conversion.extracts_text && (value.is_null() || value.as_str().is_some()) {
            return None;
        }
        let text = document.find_json_text(&path)?;
        if *json_type == SqlType::Json {
            return Some(text);
        }
        JsonValue::parse(&text).ok().map(|jsonb| jsonb.to_string())
    }

    /// The columns that were selected. `parsed` keeps the document once it is parsed.
    fn cells<'r>(
        &'r self,
        items: &'r [SelectItem],
        types: &'r TableSchema,
        parsed: &'r OnceCell<Value>,
    ) -> Result<RowCells<'r>, Problem> {
        let members = json::members_as_text(&self.document);
        let document = || match parsed.get() {
            Some(document) => Ok(document),
            None => {
                self.parsed().map(|document| parsed.get_or_init(|| types.document_to_row(document)))
            }
        };
        let verbatim = OnceCell::new();
        let mut cells = RowCells::with_capacity(16);
        for item in items {
            match item {
                SelectItem::Everything => {
                    // Members of the system are there only for queries that name them.
                    let before = cells.len();
                    match &members {
                        Some(members) => {
                            for (name, text) in members {
                                let Some(shown) = types.row_name(name) else { continue };
                                let value = types.member_to_row(name, text);
                                put(&mut cells, before, Cow::Borrowed(shown), value);
                            }
                        }
                        None => {
                            let own = document()?.as_object().unwrap_or_default();
                            for (name, value) in
                                own.iter().filter(|(name, _)| !name.starts_with('_'))
                            {
                                put(
                                    &mut cells,
                                    before,
                                    Cow::Borrowed(name),
                                    CellValue::Own(Cow::Owned(value.to_bytes())),
                                );
                            }
                        }
                    }
                    for name in types.columns().filter(|name| types.check(name).is_ok()) {
                        if !cells.iter().any(|(known, _)| known == name) {
                            cells.push((Cow::Borrowed(name), CellValue::Own(NULL)));
                        }
                    }
                }
                SelectItem::Column(column) => {
                    let value = match members.as_ref().filter(|_| column.is_member()) {
                        Some(members) => {
                            let path = types.stored_path(&column.path);
                            let found = members.iter().find(|(name, _)| *name == path);
                            found.map_or(NULL, |(name, text)| types.member_to_row(name, text))
                        }
                        None => {
                            let value = match self.render_json(column, types, &verbatim) {
                                Some(text) => Value::String(text),
                                None => column_of(document()?, column),
                            };
                            Cow::Owned(value.to_bytes())
                        }
                    };
                    let known = cells.len();
                    put(&mut cells, known, Cow::Borrowed(&column.name), value);
                }
                // Rows are grouped before they are written.
                SelectItem::Aggregate(_) => {}
                SelectItem::Embedded(wanted) if !wanted.is_shown() => {}
                SelectItem::Embedded(wanted) => {
                    let value = self.embedded_as(&wanted.name);
                    let known = cells.len();
                    if !wanted.spread {
                        put(
                            &mut cells,
                            known,
                            Cow::Borrowed(&wanted.name),
                            CellValue::Embedded(value),
                        );
                        continue;
                    }
                    let value = value.into_bytes();
                    match json::members_as_text(&value) {
                        Some(columns) => {
                            for (name, text) in columns {
                                let known = cells.len();
                                let text =
                                    CellValue::Embedded(JsonText::Whole(value.slice_ref(text)));
                                put(&mut cells, known, Cow::Owned(name.to_owned()), text);
                            }
                        }
                        // Without a row there are the columns, as null.
                        None => wanted.column_names().into_iter().for_each(|name| {
                            let known = cells.len();
                            put(&mut cells, known, Cow::Borrowed(name), NULL);
                        }),
                    }
                }
            }
        }
        Ok(cells)
    }
}

/// Adds a column, or replaces the one of this name among the first `known`.
fn put<'r>(
    cells: &mut RowCells<'r>,
    known: usize,
    name: Cow<'r, str>,
    value: impl Into<CellValue<'r>>,
) {
    let value = value.into();
    match cells[..known].iter_mut().find(|(other, _)| *other == name) {
        Some(cell) => cell.1 = value,
        None => cells.push((name, value)),
    }
}

/// The text that a JSON string holds; `None` for other values.
fn text_of(json: &[u8]) -> Option<Cow<'_, str>> {
    match json {
        [b'"', text @ .., b'"'] if !text.contains(&b'\\') => {
            std::str::from_utf8(text).ok().map(Cow::Borrowed)
        }
        _ => serde_json::from_slice(json).ok().map(Cow::Owned),
    }
}

/// Like [`text_of`], for a cell.
fn read_string(cell: RowCell<'_>) -> Option<Cow<'_, str>> {
    match cell {
        RowCell::Null | RowCell::Bool(_) | RowCell::Int(_) => None,
        RowCell::Text(text) => std::str::from_utf8(text).ok().map(Cow::Borrowed),
        RowCell::Json(json) => text_of(json),
        formatted => {
            let mut json = Vec::with_capacity(QUOTED_UUID_BYTES);
            formatted.write_json(&mut json);
            Some(Cow::Owned(text_of(&json)?.into_owned()))
        }
    }
}

pub(super) fn write_name(name: &str, out: &mut Vec<u8>) {
    if name.bytes().any(|byte| byte < b' ' || matches!(byte, b'"' | b'\\')) {
        Value::String(name.to_owned()).write(out);
    } else {
        out.push(b'"');
        out.extend_from_slice(name.as_bytes());
        out.push(b'"');
    }
    out.push(b':');
}

pub(super) fn column_of(document: &Value, column: &SelectedColumn) -> Value {
    let path = FieldPath::parse(&column.path);
    let value = match path.as_ref().map(|path| path.single(document)) {
        Ok(PathMatch::One(value)) => value.clone(),
        _ => Value::Null,
    };
    as_selected(value, column.as_text)
}

/// A value in the form that was selected.
pub(super) fn as_selected(value: Value, as_text: bool) -> Value {
    match value {
        Value::String(_) | Value::Null => value,
        Value::Verbatim(_) => Value::Null,
        other if as_text => Value::String(text(&other)),
        other => other,
    }
}

/// A value as text, without the quotes of one that is text.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => String::from_utf8(other.to_bytes()).unwrap_or_default(),
    }
}
