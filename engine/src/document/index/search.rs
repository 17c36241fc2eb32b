//! Search indexes: full-text, geospatial, vector and substring. Their entries depend only on the
//! document and the index definition, and are maintained like those of any other index.

use aerodb_proto as proto;

use super::{
    INDEX_ENTRIES_MAX, IndexEntries, IndexingError, PlaceField, TextFields, VectorField, encode,
    substring,
};
use crate::document::json::{FieldPath, Value};
use crate::storage::error::Error;

/// The kind of a search index, which determines its entries.
#[derive(Clone, Debug)]
pub(crate) enum SearchIndex {
    Text(TextFields),
    Place(PlaceField),
    Vector(VectorField),
    Substring(FieldPath),
}

impl SearchIndex {
    /// Compiles a definition from the catalog. Returns `None` for an ordinary index.
    pub(super) fn compile(definition: &proto::Index) -> Result<Option<Self>, Error> {
        Ok(match (&definition.text, &definition.place, &definition.vector) {
            (Some(text), _, _) => Some(Self::Text(TextFields::compile(text)?)),
            (_, Some(place), _) => Some(Self::Place(PlaceField::compile(place)?)),
            (_, _, Some(vector)) => Some(Self::Vector(VectorField::compile(vector)?)),
            _ => None,
        })
    }

    /// Calls `visit` with each field that it reads.
    pub(super) fn each_path(&self, visit: &mut dyn FnMut(&FieldPath)) {
        match self {
            SearchIndex::Text(text) => text.paths().for_each(visit),
            SearchIndex::Place(place) => visit(&place.path),
            SearchIndex::Vector(vector) => visit(&vector.path),
            SearchIndex::Substring(path) => visit(path),
        }
    }

    /// The entries of a document in the index `name`.
    pub(super) fn entries(
        &self,
        name: &str,
        document: &Value,
    ) -> Result<IndexEntries, IndexingError> {
        let entries = match self {
            SearchIndex::Text(text) => {
                let entries = text.entries(document);
                return entries.ok_or_else(|| IndexingError::TooManyWords(name.to_owned()));
            }
            SearchIndex::Place(place) => place.entries(name, document)?,
            SearchIndex::Vector(vector) => vector.entries(name, document)?,
            SearchIndex::Substring(path) => substring::list_entries(path, document),
        };
        match entries.len() > INDEX_ENTRIES_MAX {
            true => Err(IndexingError::TooMany(name.to_owned())),
            false => Ok(entries),
        }
    }

    /// The length of the values in `key`; the id follows.
    pub(super) fn values_length(&self, key: &[u8]) -> Option<usize> {
        let length = match self {
            SearchIndex::Text(_) => return encode::length(key, false),
            SearchIndex::Place(_) => PlaceField::ENTRY_BYTES,
            SearchIndex::Vector(vector) => vector.entry_bytes(),
            SearchIndex::Substring(_) => substring::ENTRY_BYTES,
        };
        (key.len() >= length).then_some(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    #[test]
    fn places_of_a_document_are_limited() {
        let place = Some(proto::PlaceIndex { path: "at".into() });
        let definition = proto::Index { place, ..proto::Index::default() };
        let index = SearchIndex::compile(&definition).unwrap().unwrap();
        let entries = |count: u32| {
            let places: Vec<String> =
                (0..count).map(|n| format!("[{},1]", f64::from(n) / 10.0)).collect();
            let document = value(&format!(r#"{{"at":[{}]}}"#, places.join(",")));
            index.entries("i", &document).map(|found| found.len())
        };
        assert_eq!(entries(1_000), Ok(1_000));
        assert_eq!(entries(1_001), Err(IndexingError::TooMany("i".to_owned())));
    }
}
