//! The JSON of a document as it is stored and returned: a header with the ID and the system fields,
//! followed by the caller's fields.

use std::sync::Arc;

use aerodb_proto::NewDocument;
use bytes::Bytes;

use crate::base::time::{RFC3339_BYTES, rfc3339_bytes, unix_ms};
use crate::document::input::SYSTEM_FIELDS;
use crate::document::json::{self, MemberNames, MembersReader, SpliceResult, Value};
use crate::storage::error::Error;
use crate::storage::state::body::{BodyView, RecordBody, RowStamp, write_header};
use crate::storage::state::record::DocumentRecord;

/// The maximum size of the system fields and the enclosing braces.
const HEADER_BYTES: usize = 128;

/// The final JSON of a document that is written at a time and a revision.
pub(crate) fn render(
    document: &NewDocument,
    created_ms: u64,
    updated_ms: u64,
    revision: u64,
) -> Bytes {
    let mut body = Vec::with_capacity(bytes_max(document));
    append(document, created_ms, updated_ms, revision, &mut body);
    body.into()
}

/// The final JSON of new documents, in order. All bodies share one allocation, which lives as long
/// as any of them.
pub(crate) fn render_new(
    documents: &[NewDocument],
    created_ms: u64,
    revision: u64,
) -> impl Iterator<Item = Bytes> {
    let mut bodies = Vec::with_capacity(documents.iter().map(bytes_max).sum());
    let mut ends = Vec::with_capacity(documents.len());
    for document in documents {
        append(document, created_ms, created_ms, revision, &mut bodies);
        ends.push(bodies.len());
    }
    let (mut bodies, mut begin) = (Bytes::from(bodies), 0);
    ends.into_iter().map(move |end| bodies.split_to(end - std::mem::replace(&mut begin, end)))
}

fn bytes_max(document: &NewDocument) -> usize {
    document.fields.len() + document.id.len() + HEADER_BYTES
}

fn append(
    document: &NewDocument,
    created_ms: u64,
    updated_ms: u64,
    revision: u64,
    body: &mut Vec<u8>,
) {
    write_header(document.id.as_bytes(), RowStamp { revision, created_ms, updated_ms }, body);
    // `fields` is a JSON object. Unless it is `{}`, append it without its opening brace.
    if document.fields.len() > 2 {
        body.push(b',');
        body.extend(&document.fields[1..]);
    } else {
        body.push(b'}');
    }
}

/// The header of a stored document: its ID and system fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyHeader<'b> {
    /// The id as JSON, which has no escapes.
    pub id: &'b [u8],
    /// The offset after the header, which is that of a comma or the closing brace.
    pub end: usize,
}

impl<'b> BodyHeader<'b> {
    /// The header of `document`. Returns `None` if the ID has escapes or the document is not in the
    /// stored form; use a parser then.
    pub fn of(document: &'b [u8]) -> Option<Self> {
        let id = document.strip_prefix(b"{\"id\":\"")?;
        let end = id.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
        let rest = id[end..].strip_prefix(b"\",\"_revision\":")?;
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let rest = rest[digits..].strip_prefix(b",\"_created_at\":\"")?.get(RFC3339_BYTES..)?;
        let rest = rest
            .strip_prefix(b"\",\"_updated_at\":\"")?
            .get(RFC3339_BYTES..)?
            .strip_prefix(b"\"")?;
        let quote = document.len() - id.len() - 1;
        Some(Self { id: &document[quote..quote + end + 2], end: document.len() - rest.len() })
    }

    /// The `_updated_at` of the `document` that has this header.
    pub(crate) fn read_updated_ms(&self, document: &[u8]) -> Option<u64> {
        let closing_quote = self.end - 1;
        unix_ms(str::from_utf8(&document[closing_quote - RFC3339_BYTES..closing_quote]).ok()?)
    }
}

/// Sets the system fields of a staged version. Only a JSON body has to be rewritten for that.
pub(crate) fn set_stamp(record: &mut DocumentRecord, stamp: RowStamp) -> Result<(), Error> {
    record.revision = stamp.revision;
    record.created_ms = stamp.created_ms;
    match &mut record.body {
        RecordBody::Json(json) => {
            *json = restamp(json, Some(stamp.created_ms), (stamp.revision, stamp.updated_ms))?;
        }
        RecordBody::Packed(packed) => Arc::make_mut(packed).set_stamp(stamp),
    }
    Ok(())
}

/// Rewrites the header of a JSON document with a new revision and update time and, if
/// `created_ms` is set, a new creation time.
pub(crate) fn restamp(
    body: &[u8],
    created_ms: Option<u64>,
    (revision, time_ms): (u64, u64),
) -> Result<Bytes, Error> {
    const REVISION: &[u8] = b",\"_revision\":";
    const CREATED: &[u8] = b",\"_created_at\":\"";
    const UPDATED: &[u8] = b"\",\"_updated_at\":\"";
    // Quotes are escaped within the ID, so it cannot contain these names.
    let find = |name: &[u8]| body.windows(name.len()).position(|it| it == name);
    let parts = find(REVISION).zip(find(CREATED)).and_then(|(id_end, created_at)| {
        let (created, rest) = body[created_at + CREATED.len()..].split_at_checked(RFC3339_BYTES)?;
        Some((&body[..id_end], created, rest.strip_prefix(UPDATED)?.get(RFC3339_BYTES..)?))
    });
    let (id, created, fields) = parts.ok_or_else(|| Error::malformed("a document", "no header"))?;
    let (time, new_created) = (rfc3339_bytes(time_ms), created_ms.map(rfc3339_bytes));
    let created = new_created.as_ref().map_or(created, |it| &it[..]);
    let revision = revision.to_string();
    Ok([id, REVISION, revision.as_bytes(), CREATED, created, UPDATED, &time, fields]
        .concat()
        .into())
}

/// The end of a document's header, if it has one.
fn find_header_end(body: &[u8]) -> Option<usize> {
    BodyHeader::of(body).map(|head| head.end)
}

/// Applies a merge patch to the stored text of a document. `None` if the result cannot be computed
/// without parsing values (see [`json::splice`]).
pub(crate) fn splice(body: &[u8], changes: &[(String, Value)]) -> Option<SpliceResult> {
    json::splice(body, find_header_end(body)?, changes)
}

/// Parses the same selected top-level fields from a series of documents, reusing memory.
pub(crate) struct BodyReader {
    members: MembersReader,
    skips_header: bool,
}

impl BodyReader {
    pub(crate) fn new(wanted: MemberNames) -> Self {
        Self { skips_header: skips_header(&wanted), members: MembersReader::new(wanted) }
    }

    /// Reads the wanted members of a document. The result is valid until the next call.
    ///
    /// # Errors
    /// When it is damaged.
    pub(crate) fn read(&mut self, body: &[u8]) -> Result<&Value, json::Error> {
        self.members.read(body, find_start(body, self.skips_header))
    }

    /// Like [`Self::read`], for a body of either format.
    #[inline]
    pub(crate) fn read_view(&mut self, body: BodyView<'_>) -> Result<&Value, json::Error> {
        match body {
            BodyView::Json(json) => self.read(json),
            BodyView::Packed(packed) => self.members.unpack(&packed),
        }
    }
}

/// The wanted members of one document.
///
/// # Errors
/// When it is damaged.
pub(crate) fn read(body: &[u8], wanted: &MemberNames) -> Result<Value, json::Error> {
    json::parse_members(body, find_start(body, skips_header(wanted)), wanted)
}

/// Like [`read`], for a body of either format.
#[inline]
pub(crate) fn read_view(body: BodyView<'_>, wanted: &MemberNames) -> Result<Value, json::Error> {
    match body {
        BodyView::Json(json) => read(json, wanted),
        BodyView::Packed(packed) => json::unpack_members(&packed, wanted, Vec::new()),
    }
}

fn skips_header(wanted: &MemberNames) -> bool {
    !wanted.names().any(|name| name == "id" || SYSTEM_FIELDS.contains(&name))
}

fn find_start(body: &[u8], skips_header: bool) -> usize {
    if skips_header { find_header_end(body).unwrap_or(0) } else { 0 }
}

/// The parsing cost of documents up to this size is estimated from their length alone, which saves
/// counting their values.
const UNCOUNTED_BYTES_MAX: usize = 4 << 10;

/// Work units that parsing costs for each byte of such a document.
const UNCOUNTED_BYTE_UNITS: usize = 4;

/// The work units that it costs to parse `document` into values.
#[inline]
pub(crate) fn estimate_parse_units(document: &[u8]) -> usize {
    if document.len() <= UNCOUNTED_BYTES_MAX {
        document.len() * UNCOUNTED_BYTE_UNITS
    } else {
        document.len() + json::count_values(document) * PARSED_VALUE_UNITS
    }
}

/// Work units that parsing costs for each JSON value or member name.
const PARSED_VALUE_UNITS: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_head_ends_where_the_fields_begin() {
        for (id, passed) in [("a", true), ("Zürich-1", true), ("a\"b", false), ("a\\b", false)] {
            for fields in ["{}", r#"{"x":1}"#, r#"{"x":"\"_updated_at\":","y":[2]}"#] {
                let document =
                    NewDocument { id: id.into(), fields: Bytes::from_static(fields.as_bytes()) };
                let body = render(&document, 1, 1_700_000_000_120, 77);
                let both: Vec<Bytes> =
                    render_new(&[document.clone(), document.clone()], 5, 77).collect();
                assert_eq!(both, [render(&document, 5, 5, 77), render(&document, 5, 5, 77)]);
                let restamped = |created_ms| restamp(&body, created_ms, (100, 9)).unwrap();
                assert_eq!(restamped(None), render(&document, 1, 9, 100));
                assert_eq!(restamped(Some(9)), render(&document, 9, 9, 100));
                let rest =
                    if fields == "{}" { "}".to_owned() } else { format!(",{}", &fields[1..]) };
                assert_eq!(
                    find_header_end(&body).map(|end| &body[end..]),
                    passed.then_some(rest.as_bytes()),
                    "{id}"
                );
                let quoted = format!("\"{id}\"");
                assert_eq!(
                    BodyHeader::of(&body).map(|head| head.id),
                    passed.then_some(quoted.as_bytes())
                );
                for names in [&["x"][..], &["y", "x"], &["id", "x"], &["_revision", "y"], &[]] {
                    let mut wanted = MemberNames::default();
                    names.iter().for_each(|name| wanted.add_name(name));
                    let whole = json::parse(&body, &json::STORED).unwrap();
                    let mut expected = whole.as_object().unwrap().to_vec();
                    expected.retain(|(name, _)| names.contains(&name.as_str()));
                    assert_eq!(read(&body, &wanted), Ok(Value::Object(expected.clone())));
                    assert_eq!(BodyReader::new(wanted).read(&body), Ok(&Value::Object(expected)));
                }
            }
        }
        // A patch does not touch the header, but needs one that it recognizes.
        let change = [("x".to_owned(), Value::Int(2))];
        for (id, fields, patched) in [
            ("a", "{}", Some(r#"{"x":2}"#)),
            ("Zürich-1", r#"{"w":[1],"x":1,"y":3}"#, Some(r#"{"w":[1],"x":2,"y":3}"#)),
            ("a\"b", r#"{"x":1}"#, None),
        ] {
            let document =
                NewDocument { id: id.into(), fields: Bytes::from_static(fields.as_bytes()) };
            let expected =
                patched.map(|patched| SpliceResult::Changed(patched.as_bytes().to_vec()));
            assert_eq!(splice(&render(&document, 1, 2, 3), &change), expected, "{id}");
        }
        for damaged in
            ["", "{}", r#"{"id":"a"}"#, r#"{"id":"a","_revision":1,"_created_at":"2026""#]
        {
            assert_eq!(find_header_end(damaged.as_bytes()), None, "{damaged}");
        }
    }
}
