//! Rows of the usual selections, `*` or columns by name, beside embedded rows: the text of each
//! value is copied from the document in one pass. Packed rows go to [`CellWriter`]. All other rows
//! are left to [`DocumentRow::write`].

use aerodb_engine::BodyView;
use aerodb_engine::json::each_member;

use super::cell_writer::CellWriter;
use super::json_text::TextBuilder;
use super::rows::{DocumentRow, NULL_TEXT, write_name};
use aerodb_api_core::postgrest_query::{SelectItem, TableSchema};
use aerodb_api_http::error::Problem;

/// Columns of a selection or a schema whose values are copied, at most.
const COLUMNS_MAX: usize = 32;

/// Writes rows of one collection in the form that was selected.
pub(super) struct RowWriter<'a> {
    items: &'a [SelectItem],
    types: &'a TableSchema,
    /// How values are copied, if they can be.
    copied: Option<CopiedSelection<'a>>,
    /// The writer of the previous packed row.
    cells: Option<CellWriter<'a>>,
}

/// A selection whose values are copied.
enum CopiedSelection<'a> {
    /// `*`, then embedded rows.
    All {
        /// The columns that the schema names, without `id`: they are null where a document lacks
        /// them.
        columns: Vec<&'a str>,
        embedded: Vec<&'a str>,
    },
    /// Columns by name, and embedded rows.
    Columns(Vec<CopiedColumn<'a>>),
}

/// A column of the answer.
struct CopiedColumn<'a> {
    name: &'a str,
    /// The member that it shows; `None` for embedded rows.
    member: Option<&'a str>,
}

impl<'a> RowWriter<'a> {
    pub(super) fn new(items: &'a [SelectItem], types: &'a TableSchema) -> Self {
        let copied = match items.split_first() {
            // The names of the documents are not those of the rows.
            _ if !types.shows_plain_id() => None,
            Some((SelectItem::Everything, others)) => all(others, types),
            _ => columns(items),
        };
        Self { items, types, copied, cells: None }
    }

    /// Writes a row as an object.
    pub(super) fn write(
        &mut self,
        row: &DocumentRow,
        out: &mut TextBuilder,
    ) -> Result<(), Problem> {
        out.close_if_full();
        let begin = out.buffer.len();
        out.buffer.reserve(row.document.len());
        if let BodyView::Packed(packed) = row.document.view() {
            if self.cells.as_ref().is_none_or(|cells| !cells.fits(&packed)) {
                self.cells = CellWriter::resolve(self.items, self.types, &packed);
            }
            if let Some(cells) = &mut self.cells {
                cells.write(row, &packed, out);
                return Ok(());
            }
        }
        let written = match &self.copied {
            Some(CopiedSelection::All { columns, embedded }) => {
                self.copy_all(row, columns, embedded, out)
            }
            Some(CopiedSelection::Columns(columns)) => self.copy_columns(row, columns, out),
            None => None,
        };
        if written.is_some() {
            return Ok(());
        }
        out.roll_back(begin);
        row.write(self.items, self.types, out)
    }

    /// Copies the whole document but for the system fields. `None` where it has to be parsed.
    fn copy_all(
        &self,
        row: &DocumentRow,
        columns: &[&str],
        embedded: &[&str],
        out: &mut TextBuilder,
    ) -> Option<()> {
        let head = row.head()?;
        out.extend_from_slice(b"{\"id\":");
        out.extend_from_slice(&self.types.member_to_row("id", head.id));
        if columns.is_empty() && embedded.is_empty() && !self.types.converts_values() {
            out.extend_from_slice(&row.document[head.end..]);
            return Some(());
        }
        let (mut met, mut written) = ([false; COLUMNS_MAX], [false; COLUMNS_MAX]);
        each_member(&row.document, head.end, |member| {
            out.push(b',');
            if let Some(at) = embedded.iter().position(|name| name.as_bytes() == member.name) {
                written[at] = true;
                write_name(embedded[at], &mut out.buffer);
                out.append(&row.embedded_as(embedded[at]));
            } else if !self.types.converts_values() {
                out.extend_from_slice(member.text);
            } else {
                out.extend_from_slice(&member.text[..member.text.len() - member.value.len()]);
                self.types.append_member(member.name, member.value, &mut out.buffer);
            }
            if let Some(at) = columns.iter().position(|name| name.as_bytes() == member.name) {
                met[at] = true;
            }
            true
        })?;
        for (name, _) in columns.iter().zip(met).filter(|(_, met)| !met) {
            out.push(b',');
            write_name(name, &mut out.buffer);
            let rows = embedded.iter().position(|embedded| embedded == name);
            match rows {
                Some(at) => {
                    written[at] = true;
                    out.append(&row.embedded_as(name));
                }
                None => out.extend_from_slice(NULL_TEXT),
            }
        }
        for (name, _) in embedded.iter().zip(written).filter(|(_, written)| !written) {
            out.push(b',');
            write_name(name, &mut out.buffer);
            out.append(&row.embedded_as(name));
        }
        out.push(b'}');
        Some(())
    }

    /// Copies the selected columns. `None` where the document has to be parsed.
    fn copy_columns(
        &self,
        row: &DocumentRow,
        columns: &[CopiedColumn<'_>],
        out: &mut TextBuilder,
    ) -> Option<()> {
        let head = row.head()?;
        let mut values = [NULL_TEXT; COLUMNS_MAX];
        let (mut begin, mut left) = (head.end, 0);
        for (column, value) in columns.iter().zip(&mut values) {
            match column.member {
                None => {}
                Some("id") => *value = head.id,
                Some(name) => {
                    left += 1;
                    // The system fields lie in the head.
                    begin = if name.starts_with('_') { 0 } else { begin };
                }
            }
        }
        if left > 0 {
            each_member(&row.document, begin, |member| {
                for (column, value) in columns.iter().zip(&mut values) {
                    if member.name != b"id"
                        && column.member.is_some_and(|name| name.as_bytes() == member.name)
                    {
                        *value = member.value;
                        left -= 1;
                    }
                }
                left > 0
            })?;
        }
        for (at, (column, value)) in columns.iter().zip(values).enumerate() {
            out.push(if at == 0 { b'{' } else { b',' });
            write_name(column.name, &mut out.buffer);
            match column.member {
                None => out.append(&row.embedded_as(column.name)),
                Some(_) if !self.types.converts_values() => out.extend_from_slice(value),
                Some(name) => self.types.append_member(name.as_bytes(), value, &mut out.buffer),
            }
        }
        out.push(b'}');
        Some(())
    }
}

/// `*` with `others` behind it, if these are embedded rows.
fn all<'a>(others: &'a [SelectItem], types: &'a TableSchema) -> Option<CopiedSelection<'a>> {
    let mut embedded: Vec<&str> = Vec::new();
    for item in others {
        match item {
            SelectItem::Embedded(wanted) if !wanted.is_shown() => {}
            SelectItem::Embedded(wanted) if !wanted.spread && wanted.name != "id" => {
                if !embedded.contains(&wanted.name.as_str()) {
                    embedded.push(&wanted.name);
                }
            }
            _ => return None,
        }
    }
    let columns: Vec<&str> = types.columns().filter(|name| *name != "id").collect();
    (columns.len().max(embedded.len()) <= COLUMNS_MAX)
        .then_some(CopiedSelection::All { columns, embedded })
}

/// Whole columns and embedded rows, if each has a name of its own.
fn columns(items: &[SelectItem]) -> Option<CopiedSelection<'_>> {
    let mut columns: Vec<CopiedColumn<'_>> = Vec::new();
    for item in items {
        let column = match item {
            SelectItem::Column(column) if column.is_member() => {
                CopiedColumn { name: &column.name, member: Some(&column.path) }
            }
            SelectItem::Embedded(wanted) if !wanted.is_shown() => continue,
            SelectItem::Embedded(wanted) if !wanted.spread => {
                CopiedColumn { name: &wanted.name, member: None }
            }
            _ => return None,
        };
        if columns.iter().any(|other| other.name == column.name) {
            return None;
        }
        columns.push(column);
    }
    (1..=COLUMNS_MAX).contains(&columns.len()).then_some(CopiedSelection::Columns(columns))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use aerodb_api_core::postgrest_query;

    const HEAD: &str = r#""_revision":7,"_created_at":"2026-01-02T03:04:05.678Z","_updated_at":"2026-01-02T03:04:05.678Z""#;

    #[test]
    fn row_writer_copies_equal_rows_built_by_column() {
        let schema = r#"{"properties":{"id":{},"title":{},"n":{},"author":{},"_x":{}}}"#;
        let all_types = [
            TableSchema::default(),
            TableSchema::for_tests(Some(schema), &[]),
            TableSchema::for_tests(Some(schema), &["id", "n", "data.n"]),
            TableSchema::for_tests(None, &["id"]),
        ];
        let fields = [
            "",
            r#","title":"a \"b\",\"n\":1 {","n":"0000000000000012""#,
            r#","n":null,"author":"a1","data":{"n":"0000000000000007","title":[1,"]"]},"title":"x""#,
            r#","comments":[],"a\"b":1,"n":2.0"#,
            r#","größe":1,"n":[{"n":"5"}],"id2":"x""#,
        ];
        let selections = [
            "*",
            "*,author(*)",
            "*,author(*),comments(*)",
            "*,id:author(*)",
            "*,x:author(*),y:comments(*)",
            "*,n",
            "author(*),*",
            "*,...author(name)",
            "*,author()",
            "id,author(),n",
            "id",
            "id,title,n",
            "n,title:n,id,_revision,none",
            "größe,author(*),n",
            "n,n",
            "data->n,id",
            "comments(count),id,id2:id",
            "n::text",
        ];
        let (mut rows, mut copied) = (0, 0);
        for types in &all_types {
            for selection in selections {
                let items = postgrest_query::items(selection).unwrap();
                let mut writer = RowWriter::new(&items, types);
                for (id, fields) in ["0000000000000042", "a", "a\\\"b"]
                    .iter()
                    .flat_map(|id| fields.map(|fields| (id, fields)))
                {
                    let mut row =
                        DocumentRow::new(format!(r#"{{"id":"{id}",{HEAD}{fields}}}"#).into());
                    for item in &items {
                        if let SelectItem::Embedded(wanted) = item {
                            let rows = format!(r#"{{"name":"{}"}}"#, wanted.target);
                            row.embedded
                                .push((Arc::from(wanted.name.as_str()), rows.into_bytes().into()));
                        }
                    }
                    let (mut expected, mut found, mut quickly) =
                        (TextBuilder::default(), TextBuilder::default(), TextBuilder::default());
                    found.push(b'[');
                    row.write(&items, types, &mut expected).unwrap();
                    writer.write(&row, &mut found).unwrap();
                    let (expected, found) = (
                        String::from_utf8(expected.buffer).unwrap(),
                        String::from_utf8(found.buffer).unwrap(),
                    );
                    assert_eq!(
                        found[1..],
                        expected,
                        "{selection} of {}",
                        String::from_utf8_lossy(&row.document)
                    );
                    rows += 1;
                    copied += usize::from(match &writer.copied {
                        Some(CopiedSelection::All { columns, embedded }) => {
                            writer.copy_all(&row, columns, embedded, &mut quickly).is_some()
                        }
                        Some(CopiedSelection::Columns(columns)) => {
                            writer.copy_columns(&row, columns, &mut quickly).is_some()
                        }
                        None => false,
                    });
                }
            }
        }
        assert!(copied * 4 > rows, "{copied} of {rows} rows are copied");
    }
}
