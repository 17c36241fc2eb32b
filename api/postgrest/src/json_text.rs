//! JSON text in several buffers, so that large embedded rows are shared instead of copied: into
//! each row that refers to them, into each level above them, and into the response.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use aerodb_api_http::error::Problem;

/// Shorter texts are cheaper to copy than to share.
const SHARED_BYTES_MIN: usize = 16 << 10;
/// The size at which a buffer is closed, so that a long text is never reallocated.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// Finished text. Cheap to clone.
#[derive(Clone)]
pub(super) enum JsonText {
    /// In one buffer.
    Whole(Bytes),
    /// In several buffers, with their total size.
    Split(Arc<Vec<Bytes>>, usize),
}

impl JsonText {
    pub(super) fn from_static(text: &'static [u8]) -> Self {
        Self::Whole(Bytes::from_static(text))
    }

    pub(super) fn size(&self) -> usize {
        match self {
            Self::Whole(text) => text.len(),
            Self::Split(_, size) => *size,
        }
    }

    fn parts(&self) -> &[Bytes] {
        match self {
            Self::Whole(text) => std::slice::from_ref(text),
            Self::Split(parts, _) => parts.as_slice(),
        }
    }

    pub(super) fn into_parts(self) -> Vec<Bytes> {
        match self {
            Self::Whole(text) => vec![text],
            Self::Split(parts, _) => Arc::unwrap_or_clone(parts),
        }
    }

    /// The text in one buffer. Each part is freed as soon as it is copied.
    pub(super) fn into_bytes(self) -> Bytes {
        if let Self::Whole(text) = self {
            return text;
        }
        let mut whole = Vec::with_capacity(self.size());
        for part in self.into_parts() {
            whole.extend_from_slice(&part);
        }
        whole.into()
    }

    /// The content of an array: the text without its first and last byte.
    pub(super) fn without_brackets(self) -> Self {
        let size = self.size().saturating_sub(2);
        let mut parts = self.into_parts();
        parts.retain(|part| !part.is_empty());
        if let Some(first) = parts.first_mut() {
            *first = first.slice(1..);
        }
        if let Some(last) = parts.last_mut() {
            last.truncate(last.len().saturating_sub(1));
        }
        if parts.len() == 1 {
            Self::Whole(parts.remove(0))
        } else {
            Self::Split(Arc::new(parts), size)
        }
    }
}

impl From<Vec<u8>> for JsonText {
    fn from(text: Vec<u8>) -> Self {
        Self::Whole(text.into())
    }
}

/// Text that is being written.
#[derive(Clone, Default)]
pub(super) struct TextBuilder {
    /// The open buffer, at the end of the text.
    pub(super) buffer: Vec<u8>,
    /// Shared texts, and their positions in `buffer`.
    shared: Vec<(usize, JsonText)>,
    closed: Vec<Bytes>,
    /// The size of `shared` and `closed`.
    other_bytes: usize,
}

impl TextBuilder {
    /// For a text of about `bytes`.
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self { buffer: Vec::with_capacity(bytes.min(BUFFER_BYTES_MAX)), ..Self::default() }
    }

    pub(super) fn size(&self) -> usize {
        self.other_bytes + self.buffer.len()
    }

    pub(super) fn push(&mut self, byte: u8) {
        self.buffer.push(byte);
    }

    pub(super) fn extend_from_slice(&mut self, text: &[u8]) {
        self.buffer.extend_from_slice(text);
    }

    /// Appends `text`, without copying it if it is large.
    pub(super) fn append(&mut self, text: &JsonText) {
        if text.size() < SHARED_BYTES_MIN {
            text.parts().iter().for_each(|part| self.buffer.extend_from_slice(part));
        } else {
            self.other_bytes += text.size();
            self.shared.push((self.buffer.len(), text.clone()));
        }
    }

    /// Removes what follows the first `length` bytes of the open buffer.
    pub(super) fn roll_back(&mut self, length: usize) {
        self.buffer.truncate(length);
        while let Some((_, text)) = self.shared.pop_if(|(position, _)| *position > length) {
            self.other_bytes -= text.size();
        }
    }

    /// Closes the buffer if it is full. Positions in it are invalid afterwards.
    pub(super) fn close_if_full(&mut self) {
        if self.buffer.len() >= BUFFER_BYTES_MAX {
            self.close_buffer();
        }
    }

    fn close_buffer(&mut self) {
        let (buffer, mut begin) = (self.take_buffer(), 0);
        for (position, text) in std::mem::take(&mut self.shared) {
            self.closed.push(buffer.slice(begin..position));
            self.closed.extend_from_slice(text.parts());
            begin = position;
        }
        self.closed.push(buffer.slice(begin..));
        self.other_bytes += buffer.len();
    }

    fn take_buffer(&mut self) -> Bytes {
        let mut buffer = std::mem::take(&mut self.buffer);
        // The memory budget counts only the length.
        if buffer.capacity() - buffer.len() >= SHARED_BYTES_MIN {
            buffer.shrink_to_fit();
        }
        buffer.into()
    }

    pub(super) fn finish(mut self) -> JsonText {
        if self.other_bytes == 0 {
            return JsonText::Whole(self.take_buffer());
        }
        self.close_buffer();
        JsonText::Split(Arc::new(self.closed), self.other_bytes)
    }
}

/// The items of a JSON array, unparsed: parsed values take up to sixteen times the memory.
pub(super) fn split_array(array: &[u8]) -> Result<Vec<&RawValue>, Problem> {
    serde_json::from_slice(array).map_err(Problem::internal)
}

/// The members of a JSON object in their order, with unparsed values. Other values have none.
pub(super) fn split_object(object: &RawValue) -> Result<Vec<(String, &RawValue)>, Problem> {
    if !object.get().starts_with('{') {
        return Ok(Vec::new());
    }
    let mut reader = serde_json::Deserializer::from_str(object.get());
    reader.deserialize_map(MemberVisitor).map_err(Problem::internal)
}

struct MemberVisitor;

impl<'de> Visitor<'de> for MemberVisitor {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = object.next_entry::<String, &'de RawValue>()? {
            members.push(member);
        }
        Ok(members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_texts_are_shared_and_keep_their_position() {
        let large = Bytes::from(vec![b'7'; SHARED_BYTES_MIN]);
        let (mut builder, mut expected) = (TextBuilder::default(), Vec::new());
        builder.push(b'[');
        for filler in [0, 1, BUFFER_BYTES_MAX, 2] {
            builder.append(&JsonText::Whole(large.clone()));
            let length = builder.buffer.len();
            builder.push(b'x');
            builder.append(&JsonText::Whole(large.clone()));
            builder.roll_back(length);
            builder.append(&JsonText::from_static(b","));
            builder.extend_from_slice(&vec![b'1'; filler]);
            builder.close_if_full();
            expected.extend_from_slice(&large);
            expected.push(b',');
            expected.resize(expected.len() + filler, b'1');
        }
        builder.push(b']');
        let text = builder.finish().without_brackets();
        assert_eq!(text.parts().iter().filter(|part| part.as_ptr() == large.as_ptr()).count(), 4);
        assert_eq!(text.size(), expected.len());
        assert!(text.into_bytes() == expected);
    }
}
