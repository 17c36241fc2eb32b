//! Parses selected top-level members of a document and skips the others.
//!
//! A fast path scans the compact stored form, and falls back to the general parser. When it reads
//! many documents, it also predicts each member's name from an earlier document (`MemberShape`).

use super::parse::{Error, JsonParser, STORED};
use super::stored::{self, FastPathMiss, MemberScanner, RawMemberName};
use super::verbatim_fields::attach_verbatim;
use super::{FieldPath, Value, convert_cell};
use crate::base::time::rfc3339_bytes;
use crate::storage::state::body::PackedView;
use crate::storage::state::row_cell::RowCell;

/// Up to this many names, a linear scan is faster than a binary search.
const SCANNED_NAMES_MAX: usize = 8;
/// The maximum number of leading members that are predicted for the next document.
const EXPECTED_MAX: usize = 64;
/// The maximum length of a predicted name. Predicting longer ones gains nothing.
const EXPECTED_BYTES_MAX: usize = 64;

/// A set of top-level member names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberNames {
    /// Sorted and deduplicated.
    names: Vec<String>,
    /// Those of `names` that are also read in their verbatim form.
    verbatim: Vec<String>,
}

impl MemberNames {
    /// Adds the member that `path` begins with.
    pub fn add(&mut self, path: &FieldPath) {
        if let Some(first) = path.segments().first() {
            self.add_name(first.name());
            if path.needs_verbatim {
                self.add_verbatim(first.name());
            }
        }
    }

    fn add_verbatim(&mut self, name: &str) {
        if let Err(position) = self.verbatim.binary_search_by(|other| other.as_str().cmp(name)) {
            self.verbatim.insert(position, name.to_owned());
        }
    }

    /// Adds all of `others`.
    pub fn extend(&mut self, others: &Self) {
        others.names.iter().for_each(|name| self.add_name(name));
        others.verbatim.iter().for_each(|name| self.add_verbatim(name));
    }

    /// Adds the member called `name`.
    pub fn add_name(&mut self, name: &str) {
        if let Err(position) = self.find(name) {
            self.names.insert(position, name.to_owned());
        }
    }

    /// The names in ascending order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    /// The position of `name`, or where it would be inserted.
    fn find(&self, name: &str) -> Result<usize, usize> {
        self.names.binary_search_by(|other| other.as_str().cmp(name))
    }

    /// The position of `name`, if present. This runs for every member of every document.
    fn find_position(&self, name: &[u8]) -> Option<usize> {
        match self.names.len() <= SCANNED_NAMES_MAX {
            true => self.names.iter().position(|other| other.as_bytes() == name),
            false => self.names.binary_search_by(|other| other.as_bytes().cmp(name)).ok(),
        }
    }
}

/// Parses only the `wanted` members of a stored document. It skips the others and stops after the
/// last wanted one. The values are the same as those from a full parse.
///
/// Parsing starts at `begin`, which is 0 or the end of a member that precedes all wanted ones.
///
/// # Errors
/// As [`parse`](super::parse), for the part that is read. Positions are relative to `begin`.
pub fn parse_members(bytes: &[u8], begin: usize, wanted: &MemberNames) -> Result<Value, Error> {
    let mut found = Vec::with_capacity(wanted.names.len());
    read(bytes, begin, wanted, None, &mut found)?;
    Ok(Value::Object(found))
}

/// Reads the same members of successive documents, as [`parse_members`] does, but reuses memory.
/// Documents of the same shape need no allocation if these members are numbers or strings.
#[derive(Debug)]
pub struct MembersReader {
    wanted: MemberNames,
    found: Value,
    shape: MemberShape,
}

/// The member names of an earlier document, in order. Most documents of a collection have the same
/// members, and confirming a predicted name is faster than finding its end and looking it up. If
/// mispredictions prevail, the shape is relearned from the next document.
#[derive(Debug, Default)]
struct MemberShape {
    expected: Vec<ExpectedMember>,
}

#[derive(Debug)]
struct ExpectedMember {
    name: RawMemberName,
    /// Its position among the wanted members.
    position: Option<usize>,
}

impl MemberShape {
    /// Skips the next member's name if it matches the prediction at `next_prediction`, or the
    /// following prediction in case the document lacks a member. Returns `None` for a
    /// misprediction, and otherwise the member's position among the wanted names, if it is wanted.
    fn skip_predicted(
        &self,
        scanner: &mut MemberScanner<'_>,
        next_prediction: &mut usize,
    ) -> Option<Option<usize>> {
        for (ahead, expected) in self.expected.iter().skip(*next_prediction).take(2).enumerate() {
            if scanner.skip_name_if(&expected.name) {
                *next_prediction += ahead + 1;
                return Some(expected.position);
            }
        }
        None
    }

    /// Appends a predicted member. Returns false if this position already has one or a limit is
    /// reached.
    fn add_prediction(
        &mut self,
        next_prediction: &mut usize,
        name: &[u8],
        position: Option<usize>,
    ) -> bool {
        let learns = *next_prediction == self.expected.len()
            && *next_prediction < EXPECTED_MAX
            && name.len() <= EXPECTED_BYTES_MAX;
        if learns {
            self.expected.push(ExpectedMember { name: RawMemberName::new(name), position });
            *next_prediction += 1;
        }
        learns
    }
}

impl MembersReader {
    /// A reader of the `wanted` members.
    pub fn new(wanted: MemberNames) -> Self {
        Self { wanted, found: Value::empty_object(), shape: MemberShape::default() }
    }

    /// Reads the wanted members of a document. The result is valid until the next call.
    ///
    /// # Errors
    /// As [`parse_members`].
    pub fn read(&mut self, bytes: &[u8], begin: usize) -> Result<&Value, Error> {
        let mut members = match std::mem::replace(&mut self.found, Value::Null) {
            Value::Object(members) => members,
            _ => Vec::new(),
        };
        read(bytes, begin, &self.wanted, Some(&mut self.shape), &mut members)?;
        self.found = Value::Object(members);
        Ok(&self.found)
    }

    /// Like [`Self::read`], for a packed row.
    pub(crate) fn unpack(&mut self, body: &PackedView<'_>) -> Result<&Value, Error> {
        let members = match std::mem::replace(&mut self.found, Value::Null) {
            Value::Object(members) => members,
            _ => Vec::new(),
        };
        self.found = unpack_members(body, &self.wanted, members)?;
        Ok(&self.found)
    }
}

/// Like [`parse_members`], for a packed row. It reuses the memory of `members`.
pub(crate) fn unpack_members(
    body: &PackedView<'_>,
    wanted: &MemberNames,
    mut members: Vec<(String, Value)>,
) -> Result<Value, Error> {
    if read_cells(body, wanted, &mut members).is_none() {
        read(&body.render(), 0, wanted, None, &mut members)?;
    }
    Ok(Value::Object(members))
}

/// The fast path of [`unpack_members`]. Returns `None` for a verbatim or invalid value.
fn read_cells(
    body: &PackedView<'_>,
    wanted: &MemberNames,
    members: &mut Vec<(String, Value)>,
) -> Option<()> {
    let mut found = 0;
    // Returns whether all wanted members have been found.
    let mut store = |position: usize, cell: RowCell<'_>| -> Option<bool> {
        if matches!(cell, RowCell::Json(json) if json.contains(&b'\t')) {
            return None;
        }
        if found == members.len() {
            members.push((String::new(), Value::Null));
        }
        let (name, value) = &mut members[found];
        name.clone_from(&wanted.names[position]);
        convert_cell(cell, value)?;
        found += 1;
        Some(found == wanted.names.len())
    };
    if let Some(position) = wanted.find_position(b"id") {
        store(position, RowCell::Text(body.id))?;
    }
    if let Some(position) = wanted.find_position(b"_revision") {
        store(position, RowCell::Int(i64::try_from(body.stamp.revision).ok()?))?;
    }
    if let Some(position) = wanted.find_position(b"_created_at") {
        store(position, RowCell::Text(&rfc3339_bytes(body.stamp.created_ms)))?;
    }
    if let Some(position) = wanted.find_position(b"_updated_at") {
        store(position, RowCell::Text(&rfc3339_bytes(body.stamp.updated_ms)))?;
    }
    for (slot, name) in body.row.names().enumerate() {
        if let Some(position) = wanted.find_position(name)
            && store(position, body.row.read_cell(slot))?
        {
            break;
        }
    }
    members.truncate(found);
    Some(())
}

/// Replaces the contents of `members` with the wanted members, in document order.
fn read(
    bytes: &[u8],
    begin: usize,
    wanted: &MemberNames,
    shape: Option<&mut MemberShape>,
    members: &mut Vec<(String, Value)>,
) -> Result<(), Error> {
    if read_fast(bytes, begin, wanted, shape, members).is_err() {
        parse(bytes, begin, wanted, members)?;
    }
    if wanted.verbatim.is_empty() {
        return Ok(());
    }
    attach_verbatim(bytes, begin, &wanted.verbatim, members)
}

/// The fast path of [`read`], for documents in the usual stored form.
fn read_fast(
    bytes: &[u8],
    begin: usize,
    wanted: &MemberNames,
    mut shape: Option<&mut MemberShape>,
    members: &mut Vec<(String, Value)>,
) -> Result<(), FastPathMiss> {
    let mut scanner = MemberScanner::new(bytes, begin)?;
    let (mut found, mut next_prediction, mut mispredictions) = (0, 0, 0);
    while found < wanted.names.len() {
        let position = match shape
            .as_deref()
            .and_then(|shape| shape.skip_predicted(&mut scanner, &mut next_prediction))
        {
            Some(position) => position,
            None => {
                // Predicted names include the preceding comma, which the first member lacks.
                let is_first = scanner.is_at_begin();
                let Some(name) = scanner.name()? else { break };
                let position = wanted.find_position(name);
                if let Some(shape) = shape.as_deref_mut().filter(|_| !is_first) {
                    mispredictions +=
                        usize::from(!shape.add_prediction(&mut next_prediction, name, position));
                }
                position
            }
        };
        let value = scanner.value()?;
        if let Some(position) = position {
            store_member(&wanted.names[position], value, found, members)?;
            found += 1;
        }
    }
    if let Some(shape) = shape.filter(|_| mispredictions > next_prediction) {
        shape.expected.clear();
    }
    members.truncate(found);
    Ok(())
}

/// Stores the member `name` at `position`, reusing the strings that the previous document left
/// there.
fn store_member(
    name: &str,
    value: &[u8],
    position: usize,
    members: &mut Vec<(String, Value)>,
) -> Result<(), FastPathMiss> {
    let Some((previous_name, previous)) = members.get_mut(position) else {
        members.push((name.to_owned(), stored::value(value)?));
        return Ok(());
    };
    if previous_name != name {
        name.clone_into(previous_name);
    }
    match (stored::plain_text(value), previous) {
        (Some(text), Value::String(previous)) => text.clone_into(previous),
        (_, previous) => *previous = stored::value(value)?,
    }
    Ok(())
}

/// The slow path of [`read`], for any JSON.
fn parse(
    bytes: &[u8],
    begin: usize,
    wanted: &MemberNames,
    members: &mut Vec<(String, Value)>,
) -> Result<(), Error> {
    let mut parser = JsonParser::new(&bytes[begin..], &STORED);
    let mut found = 0;
    let mut name = if begin == 0 { parser.jiter.next_object() } else { parser.jiter.next_key() };
    while found < wanted.names.len() {
        let position = match name {
            Ok(Some(name)) => wanted.find_position(name.as_bytes()),
            Ok(None) => break,
            Err(error) => return Err(parser.error(error)),
        };
        let peek = parser.jiter.peek().map_err(|error| parser.error(error))?;
        match position {
            Some(position) => {
                let value = parser.value(peek)?;
                members.truncate(found);
                members.push((wanted.names[position].clone(), value));
                found += 1;
            }
            None => parser.jiter.known_skip(peek).map_err(|error| parser.error(error))?,
        }
        name = parser.jiter.next_key();
    }
    members.truncate(found);
    Ok(())
}
