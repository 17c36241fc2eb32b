//! Vector indexes: one entry for each document's vector, prefixed by the number of its IVF list
//! (called a group in `aerodb-search`).

use aerodb_proto as proto;
use aerodb_search::vectors::{PackedVector, VectorCenters, VectorDistance, is_measurable};

use super::place::read_number;
use super::{EntryRange, EntryRole, IndexEntries, IndexingError};
use crate::document::json::{FieldPath, Value};
use crate::storage::error::Error;

/// The size of the IVF list number in a key.
const LIST_NUMBER_BYTES: usize = size_of::<u16>();

/// The indexed field of a vector index.
#[derive(Clone, Debug)]
pub(crate) struct VectorField {
    pub(crate) path: FieldPath,
    pub(crate) dimensions: usize,
    pub(crate) distance: VectorDistance,
    pub(crate) centers: VectorCenters,
}

impl VectorField {
    pub(super) fn compile(definition: &proto::VectorIndex) -> Result<Self, Error> {
        let path = FieldPath::parse(&definition.path)
            .map_err(|error| Error::malformed("a vector index", error))?;
        let dimensions = definition.dimensions as usize;
        let distance = VectorDistance::from_name(&definition.distance).ok_or_else(|| {
            Error::UnknownOperation(format!("distance metric {:?}", definition.distance))
        })?;
        let centers = VectorCenters::from_bytes(dimensions, &definition.centers)
            .ok_or_else(|| Error::malformed("a vector index", "corrupt centroids"))?;
        Ok(Self { path, dimensions, distance, centers })
    }

    /// The size of an entry without the document ID.
    pub(super) fn entry_bytes(&self) -> usize {
        LIST_NUMBER_BYTES + PackedVector::bytes_of(self.dimensions)
    }

    /// The entry of a document; none if the field is missing or null.
    pub(super) fn entries(
        &self,
        name: &str,
        document: &Value,
    ) -> Result<IndexEntries, IndexingError> {
        let (mut entries, mut problem) = (IndexEntries::new(), None);
        self.path.any(document, &mut |value| {
            match (read_vector(value), value) {
                (_, Value::Null | Value::Verbatim(_)) => {}
                (Some(vector), _) if vector.len() == self.dimensions => {
                    let mut key = self.centers.group_of(&vector).to_be_bytes().to_vec();
                    key.extend(PackedVector::pack(&vector));
                    entries.insert(key, EntryRole::Member);
                }
                (Some(vector), _) => problem = Some(format!("its length is {}", vector.len())),
                _ => problem = Some(describe_invalid_vector(value)),
            }
            problem.is_some()
        });
        match problem {
            None => Ok(entries),
            Some(found) => Err(IndexingError::InvalidVector {
                name: name.to_owned(),
                path: self.path.to_string(),
                dimensions: self.dimensions,
                found,
            }),
        }
    }

    /// The packed vector in the values of an entry.
    pub(crate) fn packed<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        key.get(LIST_NUMBER_BYTES..self.entry_bytes())
    }

    /// Splits the key of an entry into the packed vector and the document ID.
    #[inline]
    pub(crate) fn split_key<'k>(&self, key: &'k [u8]) -> Option<(&'k [u8], &'k [u8])> {
        key.get(LIST_NUMBER_BYTES..)?.split_at_checked(PackedVector::bytes_of(self.dimensions))
    }
}

/// Parses a vector: an array of numbers, or a string that contains one, as pgvector clients write
/// it.
pub(crate) fn read_vector(value: &Value) -> Option<Vec<f32>> {
    let to_f32 = |number: f64| Some(number as f32).filter(|number| number.is_finite());
    let vector: Option<Vec<f32>> = match value {
        Value::Array(items) if !items.is_empty() => {
            items.iter().map(|item| to_f32(read_number(item)?)).collect()
        }
        Value::String(text) => {
            let numbers = text.trim().strip_prefix('[')?.strip_suffix(']')?;
            numbers.split(',').map(|number| to_f32(number.trim().parse().ok()?)).collect()
        }
        _ => None,
    };
    vector.filter(|vector| is_measurable(vector))
}

/// Explains why a value is not a valid vector.
pub(crate) fn describe_invalid_vector(value: &Value) -> String {
    let Value::Array(items) = value else { return format!("it is {}", value.kind().name()) };
    match items.iter().enumerate().find(|(_, item)| read_number(item).is_none()) {
        Some((at, item)) => format!("its element [{at}] is {}", item.kind().name()),
        None if items.is_empty() => "it is empty".to_owned(),
        None => "its numbers are too large".to_owned(),
    }
}

/// The key range of an IVF list.
pub(crate) fn find_ivf_list_range(list: u16) -> EntryRange {
    let end = list
        .checked_add(1)
        .map_or_else(|| vec![u8::MAX; LIST_NUMBER_BYTES + 1], |end| end.to_be_bytes().to_vec());
    (list.to_be_bytes().to_vec(), end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    #[test]
    fn rejects_invalid_vectors() {
        let definition = proto::VectorIndex {
            path: "v".into(),
            dimensions: 2,
            distance: "cosine".into(),
            ..proto::VectorIndex::default()
        };
        let field = VectorField::compile(&definition).unwrap();
        let count = |text: &str| field.entries("i", &value(text)).map(|entries| entries.len());
        assert_eq!(count(r#"{"v":[1,0.5]}"#), Ok(1));
        assert_eq!(count(r#"{"v":"[1, 0.5]"}"#), Ok(1));
        assert_eq!(count(r#"{"v":null}"#), Ok(0));
        for (text, part) in [
            (r#"{"v":[1]}"#, "its length is 1"),
            (r#"{"v":7}"#, "it is number"),
            (r#"{"v":[1e30,1]}"#, "its numbers are too large"),
            (r#"{"v":[1,"2"]}"#, "its element [1] is string"),
            (r#"{"v":[]}"#, "it is empty"),
        ] {
            let error = count(text).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
        let entries = field.entries("i", &value(r#"{"v":[1,0.5]}"#)).unwrap();
        let key = [&entries.keys().next().unwrap()[..], b"id"].concat();
        assert_eq!(field.packed(&key), Some(&PackedVector::pack(&[1.0, 0.5])[..]));
    }
}
