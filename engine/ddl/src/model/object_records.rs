//! Keeps the identity and the definition of each object under its OID. One index finds the OID of a
//! name, so a rename or a drop is one change of these records.
//!
//! A new OID is a hash of the object's name, or the next free one after that. So creating an object
//! changes no shared counter, and all nodes compute the same OIDs for a catalog that stores none.
//! OIDs are stored, and survive renames.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_sql::FullName;
use aerodb_sql::base::SharedMap;
use aerodb_sql::catalog::names::InputType;

use super::definitions::{DefinitionsById, DetachedDefinitions};
use super::identities::{
    AnnotationKind, ObjectIdentity, ObjectName, ObjectPart, PartIdentity, PartKind,
};
use super::names::is_app_schema;

/// PostgreSQL's first OID for user-defined objects.
const ID_MIN: u32 = 16_384;
/// The exclusive upper bound of IDs.
const ID_END: u32 = 1 << 30;
/// OIDs are multiples of this. The numbers in between are reserved for the objects that come with
/// another one, such as its row type and its array type.
const ID_STEP: u32 = 4;

#[derive(Clone, Debug, PartialEq)]
struct ObjectRecord {
    name: ObjectName,
    identity: ObjectIdentity,
}

/// All objects, under their OIDs. Clones of a model share those that neither has changed.
#[derive(Clone, Debug, Default)]
pub(crate) struct ModelObjects {
    records: SharedMap<u32, Arc<ObjectRecord>>,
    pub(super) definitions: DefinitionsById,
    /// The index of names.
    pub(super) ids: SharedMap<ObjectName, u32>,
    /// Maps the OID of a part to that of its object. The entry can remain after the part is
    /// dropped.
    parents: SharedMap<u32, u32>,
}

impl PartialEq for ModelObjects {
    fn eq(&self, other: &Self) -> bool {
        self.records == other.records && self.definitions == other.definitions
    }
}

impl ModelObjects {
    /// The number of objects whose identities are stored.
    pub(crate) fn len(&self) -> usize {
        self.records.len() - self.collations().len()
    }

    /// Discards all comments, annotations and stored IDs.
    #[cfg(test)]
    pub(crate) fn reset_identities(&mut self) {
        let mut former = std::mem::take(self);
        for (name, id) in &former.ids {
            let definitions = former.definitions.detach(*id);
            if definitions != DetachedDefinitions::default() {
                let id = self.register(name);
                self.definitions.attach(id, name, definitions);
            }
        }
    }

    pub(crate) fn contains(&self, object: &ObjectName) -> bool {
        self.ids.contains_key(object)
    }

    pub(crate) fn get(&self, object: &ObjectName) -> Option<&ObjectIdentity> {
        Some(&self.records[self.ids.get(object)?].identity)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &ObjectName> {
        self.ids.keys()
    }

    /// All objects, ordered by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ObjectName, &ObjectIdentity)> {
        self.ids.iter().map(|(name, id)| (name, &self.records[id].identity))
    }

    /// The objects that have the annotation `kind` themselves, ordered by name.
    pub(crate) fn list_annotated(&self, kind: AnnotationKind) -> BTreeSet<&ObjectName> {
        let records =
            self.records.values().filter(|it| it.identity.find_own_annotation(kind).is_some());
        records.map(|record| &record.name).collect()
    }

    /// The names of the objects whose records differ in `other`, or that only one of the two has.
    pub(crate) fn list_differences<'i>(&'i self, other: &'i Self) -> BTreeSet<&'i ObjectName> {
        let ids = self.records.list_differences(&other.records, |left, right| {
            Arc::ptr_eq(left, right) || left == right
        });
        let records = ids.into_iter().flat_map(|id| [self.records.get(id), other.records.get(id)]);
        records.flatten().map(|record| &record.name).collect()
    }

    /// All objects except the relations in the app's schemas. Those can be many, so each schema's
    /// range of them is skipped without iterating over it.
    pub(crate) fn list_global(&self) -> Vec<&ObjectName> {
        let mut objects = Vec::new();
        let mut rest = self.ids.iter();
        while let Some((object, _)) = rest.next() {
            match object {
                ObjectName::Relation(key) if is_app_schema(&key.schema) => {
                    // Appending a zero byte gives the first name that sorts after this schema.
                    let next_schema = FullName::new(format!("{}\0", key.schema), String::new());
                    rest = self.ids.iter_from(&ObjectName::Relation(next_schema));
                }
                _ => objects.push(object),
            }
        }
        objects
    }

    /// Adds or replaces the identity of `name`, and returns its OID. If another record has the same
    /// OID, that other record gets a new one. This happens when a table is restored after it was
    /// renamed.
    pub(crate) fn insert(&mut self, name: ObjectName, mut identity: ObjectIdentity) -> u32 {
        let own = self.detach(&name);
        let id = match identity.parts.get(&ObjectPart::WHOLE) {
            Some(whole) if whole.id != 0 => whole.id,
            _ => self.find_free_id(&name, &ObjectPart::WHOLE),
        };
        identity.set_id(id);
        let displaced = self.records.get(&id).cloned().map(|it| (self.detach(&it.name), it));
        for part in identity.parts.values().filter(|part| part.id >= ID_MIN && part.id != id) {
            self.parents.insert(part.id, id);
        }
        self.definitions.attach(id, &name, own);
        self.ids.insert(name.clone(), id);
        self.records.insert(id, Arc::new(ObjectRecord { name, identity }));
        if let Some((definitions, record)) = displaced {
            let ObjectRecord { name, mut identity } = Arc::unwrap_or_clone(record);
            identity.set_id(0);
            let new_id = self.insert(name.clone(), identity);
            self.definitions.attach(new_id, &name, definitions);
        }
        id
    }

    /// Removes the identity and the definition of `object`.
    pub(crate) fn remove(&mut self, object: &ObjectName) {
        self.detach(object);
    }

    /// Like [`Self::remove`], but returns the definition.
    fn detach(&mut self, object: &ObjectName) -> DetachedDefinitions {
        let Some(id) = self.ids.remove(object) else { return DetachedDefinitions::default() };
        let record = self.records.remove(&id).expect("each name has a record");
        for part in record.identity.parts.values().filter(|part| part.id >= ID_MIN) {
            if self.parents.get(&part.id) == Some(&id) {
                self.parents.remove(&part.id);
            }
        }
        self.definitions.detach(id)
    }

    /// Renames an object. For a relation or type, this also updates the functions that take it as
    /// an input, because their names include their input types.
    pub(crate) fn rename(&mut self, from: &ObjectName, to: &ObjectName) {
        self.set_name(from, to.clone());
        let (ObjectName::Relation(old) | ObjectName::Type(old)) = from else { return };
        let (ObjectName::Relation(new) | ObjectName::Type(new)) = to else { return };
        let index = self.ids.clone();
        let first = ObjectName::Function { key: FullName::default(), inputs: Vec::new() };
        for (function, _) in index.iter_from(&first) {
            if let ObjectName::Function { key, inputs } = function
                && inputs.iter().any(|input| input.element == *old)
            {
                let mut inputs = inputs.clone();
                for input in inputs.iter_mut().filter(|input| input.element == *old) {
                    input.element.clone_from(new);
                }
                self.set_name(function, ObjectName::Function { key: key.clone(), inputs });
            }
        }
    }

    /// Changes the name of a part of `object`.
    pub(crate) fn rename_part(
        &mut self,
        object: &ObjectName,
        kind: PartKind,
        from: &str,
        to: &str,
    ) {
        let parts = &mut self.edit(object).parts;
        let part = parts.remove(&ObjectPart::new(kind, from)).unwrap_or_default();
        parts.insert(ObjectPart::new(kind, to), part);
    }

    fn set_name(&mut self, from: &ObjectName, to: ObjectName) {
        let Some(id) = self.ids.remove(from) else { return };
        // The caller can already have defined the object under its new name.
        for definitions in [self.definitions.detach(id), self.detach(&to)] {
            self.definitions.attach(id, &to, definitions);
        }
        self.edit_record(id).name.clone_from(&to);
        self.ids.insert(to, id);
    }

    fn find(&self, object: &ObjectName, part: &ObjectPart) -> Option<&PartIdentity> {
        self.get(object)?.parts.get(part)
    }

    /// The OID, or the number of a table's column.
    pub(crate) fn find_id(&self, object: &ObjectName, part: &ObjectPart) -> Option<u32> {
        self.find(object, part).map(|found| found.id).filter(|id| *id != 0)
    }

    pub(crate) fn find_comment(&self, object: &ObjectName, part: &ObjectPart) -> Option<&str> {
        self.find(object, part).map(|found| found.comment.as_str()).filter(|it| !it.is_empty())
    }

    /// The values of a recorded clause that has no effect.
    pub(crate) fn find_annotation(
        &self,
        object: &ObjectName,
        part: &ObjectPart,
        kind: AnnotationKind,
    ) -> Option<&[String]> {
        self.find(object, part)?.annotations.get(&kind).map(Vec::as_slice)
    }

    /// Sets an annotation of `object` itself.
    pub(crate) fn annotate(
        &mut self,
        object: &ObjectName,
        kind: AnnotationKind,
        values: Vec<String>,
    ) {
        let whole = self.edit(object).parts.entry(ObjectPart::WHOLE).or_default();
        whole.annotations.insert(kind, values);
    }

    /// The values of an annotation of `object` itself. Empty if it lacks the annotation.
    pub(crate) fn list_values(&self, object: &ObjectName, kind: AnnotationKind) -> &[String] {
        self.find_annotation(object, &ObjectPart::WHOLE, kind).unwrap_or_default()
    }

    /// Returns the OID of `object`, after creating its record if it has none.
    pub(super) fn register(&mut self, object: &ObjectName) -> u32 {
        let known = self.ids.get(object).copied();
        known.unwrap_or_else(|| self.insert(object.clone(), ObjectIdentity::default()))
    }

    fn edit_record(&mut self, id: u32) -> &mut ObjectRecord {
        Arc::make_mut(self.records.get_mut(&id).expect("each name has a record"))
    }

    /// Returns the identity of `object` for editing, and creates it if necessary. The caller must
    /// not change OIDs, because the indexes would not be updated.
    pub(crate) fn edit(&mut self, object: &ObjectName) -> &mut ObjectIdentity {
        let id = self.register(object);
        &mut self.edit_record(id).identity
    }

    /// Like [`Self::edit`], for those of `objects` that have a record.
    pub(crate) fn edit_each(&mut self, objects: &[ObjectName]) -> Vec<&mut ObjectIdentity> {
        let records = self.records.values_mut().filter(|record| objects.contains(&record.name));
        records.map(|record| &mut Arc::make_mut(record).identity).collect()
    }

    /// Like [`Self::edit`], but `change` can set OIDs.
    pub(crate) fn update(&mut self, object: &ObjectName, change: impl FnOnce(&mut ObjectIdentity)) {
        let mut identity = self.get(object).cloned().unwrap_or_default();
        change(&mut identity);
        self.insert(object.clone(), identity);
    }

    /// Gives an ID to `object` and to each of `parts` that has none. Columns are numbered in order.
    pub(crate) fn assign_ids(&mut self, object: &ObjectName, parts: &[ObjectPart]) {
        let parent = self.register(object);
        for part in parts {
            if self.records[&parent].identity.parts.get(part).is_some_and(|it| it.id != 0) {
                continue;
            }
            let id = if part.kind == PartKind::Column {
                let identity = self.edit(object);
                identity.last_column_number += 1;
                identity.last_column_number
            } else {
                let id = self.find_free_id(object, part);
                self.parents.insert(id, parent);
                id
            };
            self.edit(object).parts.entry(part.clone()).or_default().id = id;
        }
    }

    /// Returns the first unused OID, starting at the one to which the name of `part` hashes.
    fn find_free_id(&self, object: &ObjectName, part: &ObjectPart) -> u32 {
        let mut hash = hash_name(object, part);
        loop {
            let id = ID_MIN + hash % ((ID_END - ID_MIN) / ID_STEP) * ID_STEP;
            let parent = self.parents.get(&id).and_then(|parent| self.records.get(parent));
            let mut siblings = parent.iter().flat_map(|record| record.identity.parts.values());
            if !self.records.contains_key(&id) && siblings.all(|sibling| sibling.id != id) {
                return id;
            }
            hash = hash.wrapping_add(1);
        }
    }
}

/// Hashes the name of a part with FNV-1a, which unlike the standard hasher is the same in every
/// release.
fn hash_name(object: &ObjectName, part: &ObjectPart) -> u32 {
    let mut words: Vec<&str> = match object {
        ObjectName::Schema(name) => vec!["schema", name],
        ObjectName::Role(name) => vec!["role", name],
        ObjectName::Extension(name) => vec!["extension", name],
        ObjectName::ForeignServer(name) => vec!["server", name],
        ObjectName::ForeignWrapper(name) => vec!["wrapper", name],
        ObjectName::Publication(name) => vec!["publication", name],
        ObjectName::EventTrigger(name) => vec!["event trigger", name],
        ObjectName::BuiltInFunction(name) => vec!["built-in function", name],
        ObjectName::Relation(key) => vec!["relation", &key.schema, &key.name],
        ObjectName::Type(key) => vec!["type", &key.schema, &key.name],
        ObjectName::Collation(key) => vec!["collation", &key.schema, &key.name],
        ObjectName::Function { key, .. } => vec!["function", &key.schema, &key.name],
    };
    if let ObjectName::Function { inputs, .. } = object {
        for InputType { element, is_array } in inputs {
            words.extend([
                element.schema.as_str(),
                element.name.as_str(),
                if *is_array { "[]" } else { "" },
            ]);
        }
    }
    words.extend([part.kind.as_str_name(), part.name.as_str()]);
    let bytes = words.into_iter().flat_map(|word| word.bytes().chain([0]));
    bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
