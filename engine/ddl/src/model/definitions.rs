//! The definitions of tables, views, sequences, types and collations. They are kept under their
//! OIDs in [`ModelObjects`], and read and changed through its index of names.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::vec;

use aerodb_sql::FullName;
use aerodb_sql::base::SharedMap;

use super::collations::NamedCollation;
use super::{
    ColumnType, DefinitionModel, ModelDomain, ModelObjects, ModelSequence, ModelTable, ModelView,
    ObjectName,
};

/// The objects that cannot share a name. The order is that of [`ObjectName`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Namespace {
    Relation,
    Type,
    Collation,
}

impl Namespace {
    fn name_object(self, key: FullName) -> ObjectName {
        match self {
            Self::Relation => ObjectName::Relation(key),
            Self::Type => ObjectName::Type(key),
            Self::Collation => ObjectName::Collation(key),
        }
    }

    fn split(object: &ObjectName) -> Option<(Self, &FullName)> {
        match object {
            ObjectName::Relation(key) => Some((Self::Relation, key)),
            ObjectName::Type(key) => Some((Self::Type, key)),
            ObjectName::Collation(key) => Some((Self::Collation, key)),
            _ => None,
        }
    }

    /// The OID of `key`. This avoids the allocations of an [`ObjectName`].
    fn find_id(self, ids: &SharedMap<ObjectName, u32>, key: &FullName) -> Option<u32> {
        let compare = |object: &ObjectName| match (Self::split(object), object) {
            (Some(name), _) => name.cmp(&(self, key)),
            (None, ObjectName::Function { .. }) => Ordering::Greater,
            (None, _) => Ordering::Less,
        };
        ids.find_by(compare).map(|(_, id)| *id)
    }
}

/// Definitions of one kind with their names, by OID.
type ById<T> = SharedMap<u32, (FullName, T)>;

/// Declares the storage of each kind of definition, and its accessors.
macro_rules! declare_kinds {
    ($($name:ident, $name_mut:ident: $definition:ty, $namespace:ident;)*) => {
        #[derive(Clone, Debug, Default, PartialEq)]
        pub(super) struct DefinitionsById {
            $($name: ById<$definition>,)*
        }

        /// What one object defines. An exported materialized view is both a table and a view.
        #[derive(Default, PartialEq)]
        pub(super) struct DetachedDefinitions {
            $($name: Option<$definition>,)*
        }

        impl DefinitionsById {
            pub(super) fn detach(&mut self, id: u32) -> DetachedDefinitions {
                DetachedDefinitions { $($name: self.$name.remove(&id).map(|(_, it)| it),)* }
            }

            pub(super) fn attach(&mut self, id: u32, object: &ObjectName, own: DetachedDefinitions) {
                let Some((_, key)) = Namespace::split(object) else { return };
                $(self.$name.extend(own.$name.map(|it| (id, (key.clone(), it))));)*
            }
        }

        impl ModelObjects {
            $(pub(crate) fn $name(&self) -> Definitions<'_, $definition> {
                let namespace = Namespace::$namespace;
                Definitions { namespace, ids: &self.ids, by_id: &self.definitions.$name }
            }

            pub(crate) fn $name_mut(&mut self) -> DefinitionsMut<'_, $definition> {
                let namespace = Namespace::$namespace;
                DefinitionsMut { namespace, objects: self, select: |all| &mut all.$name }
            })*
        }

        impl DefinitionModel {
            $(pub(crate) fn $name(&self) -> Definitions<'_, $definition> {
                self.objects.$name()
            })*
        }
    };
}

declare_kinds! {
    tables, tables_mut: ModelTable, Relation;
    views, views_mut: ModelView, Relation;
    sequences, sequences_mut: ModelSequence, Relation;
    enums, enums_mut: Vec<String>, Type;
    domains, domains_mut: ModelDomain, Type;
    composite_types, composite_types_mut: Vec<(String, ColumnType)>, Type;
    collations, collations_mut: NamedCollation, Collation;
}

/// The definitions of one kind. Iterators return them in the order of their names.
pub(crate) struct Definitions<'m, T> {
    namespace: Namespace,
    ids: &'m SharedMap<ObjectName, u32>,
    by_id: &'m ById<T>,
}

impl<T> Clone for Definitions<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Definitions<'_, T> {}

impl<'m, T> Definitions<'m, T> {
    pub(crate) fn len(self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn is_empty(self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn get_key_value(self, key: &FullName) -> Option<(&'m FullName, &'m T)> {
        if self.is_empty() {
            return None;
        }
        let (key, definition) = self.by_id.get(&self.namespace.find_id(self.ids, key)?)?;
        Some((key, definition))
    }

    pub(crate) fn get(self, key: &FullName) -> Option<&'m T> {
        self.get_key_value(key).map(|(_, definition)| definition)
    }

    /// The definition of an object that is known to exist.
    pub(crate) fn expect(self, key: &FullName) -> &'m T {
        self.get(key).expect("the object is defined")
    }

    pub(crate) fn contains_key(self, key: &FullName) -> bool {
        self.get_key_value(key).is_some()
    }

    /// Whether one of them is in `schema`.
    pub(crate) fn has_any_in(self, schema: &str) -> bool {
        let rest = self.ids.iter_from(&self.namespace.name_object(FullName::new(schema, "")));
        let mut in_schema = rest.take_while(|(object, _)| {
            Namespace::split(object).is_some_and(|(_, key)| key.schema == schema)
        });
        in_schema.any(|(_, id)| self.by_id.contains_key(id))
    }

    pub(crate) fn iter(self) -> vec::IntoIter<(&'m FullName, &'m T)> {
        let mut all: Vec<_> = self.by_id.values().map(|(key, it)| (key, it)).collect();
        all.sort_unstable_by_key(|(key, _)| *key);
        all.into_iter()
    }

    pub(crate) fn keys(self) -> impl Iterator<Item = &'m FullName> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(self) -> impl Iterator<Item = &'m T> + Clone {
        self.iter().map(|(_, definition)| definition)
    }

    /// Whether neither has been changed since one model was cloned from the other.
    pub(crate) fn is_shared_with(self, other: Self) -> bool {
        self.by_id.is_shared_with(other.by_id)
    }

    /// The names that only one of the two has, or whose definitions fail `is_same`. It costs only
    /// as much as the changes since one model was cloned from the other.
    pub(crate) fn list_differences(
        self,
        other: Self,
        is_same: impl Fn(&T, &T) -> bool,
    ) -> BTreeSet<&'m FullName> {
        let ids =
            self.by_id.list_differences(other.by_id, |a, b| a.0 == b.0 && is_same(&a.1, &b.1));
        let entries = ids.into_iter().flat_map(|id| [self.by_id.get(id), other.by_id.get(id)]);
        let mut keys: BTreeSet<_> = entries.flatten().map(|(key, _)| key).collect();
        // The same definition can have another OID, for example in a model of project files.
        keys.retain(|key| self.get(key).zip(other.get(key)).is_none_or(|(a, b)| !is_same(a, b)));
        keys
    }
}

impl<'m, T: PartialEq> Definitions<'m, T> {
    /// The names that only one of the two has, or whose definitions are not equal.
    pub(crate) fn list_changed(self, other: Self) -> BTreeSet<&'m FullName> {
        self.list_differences(other, T::eq)
    }
}

impl<T: Clone> Definitions<'_, T> {
    /// Copies them, so that the caller can change the model meanwhile.
    pub(crate) fn to_vec(self) -> Vec<(FullName, T)> {
        self.iter().map(|(key, definition)| (key.clone(), definition.clone())).collect()
    }
}

impl<T: PartialEq> PartialEq for Definitions<'_, T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.list_changed(*other).is_empty()
    }
}

impl<'m, T> IntoIterator for Definitions<'m, T> {
    type Item = (&'m FullName, &'m T);
    type IntoIter = vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Like [`Definitions`], for changing them.
pub(crate) struct DefinitionsMut<'m, T> {
    namespace: Namespace,
    objects: &'m mut ModelObjects,
    select: fn(&mut DefinitionsById) -> &mut ById<T>,
}

impl<'m, T: Clone + 'm> DefinitionsMut<'m, T> {
    pub(crate) fn get_mut(self, key: &FullName) -> Option<&'m mut T> {
        let id = self.namespace.find_id(&self.objects.ids, key)?;
        (self.select)(&mut self.objects.definitions).get_mut(&id).map(|(_, it)| it)
    }

    /// Defines `key`, which gets an OID if it is new. Returns its former definition.
    pub(crate) fn insert(&mut self, key: FullName, definition: T) -> Option<T> {
        let id = self.objects.register(&self.namespace.name_object(key.clone()));
        (self.select)(&mut self.objects.definitions).insert(id, (key, definition)).map(|(_, it)| it)
    }

    pub(crate) fn extend(mut self, definitions: impl IntoIterator<Item = (FullName, T)>) {
        for (key, definition) in definitions {
            self.insert(key, definition);
        }
    }

    /// Takes the definition of `key`. Its identity stays until [`ModelObjects::remove`].
    pub(crate) fn remove(self, key: &FullName) -> Option<T> {
        let id = self.namespace.find_id(&self.objects.ids, key)?;
        (self.select)(&mut self.objects.definitions).remove(&id).map(|(_, it)| it)
    }

    pub(crate) fn values_mut(self) -> impl Iterator<Item = &'m mut T> {
        self.into_iter().map(|(_, definition)| definition)
    }
}

impl<'m, T: Clone + 'm> IntoIterator for DefinitionsMut<'m, T> {
    type Item = (&'m FullName, &'m mut T);
    type IntoIter = vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        let entries = (self.select)(&mut self.objects.definitions).values_mut();
        let mut all: Vec<_> = entries.map(|(key, definition)| (&*key, definition)).collect();
        all.sort_unstable_by_key(|(key, _)| *key);
        all.into_iter()
    }
}
