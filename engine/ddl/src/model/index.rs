//! Finds the tables that use a name, or that have it among their parts, without visiting the
//! others.
//!
//! Statements edit tables and sequences directly. Before each lookup, the index compares them with
//! those that it has last seen, which costs only as much as the edits.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use aerodb_sql::FullName;
use aerodb_sql::base::SharedMap;

use super::table_parts::ForeignKey;
use super::{DefinitionModel, Definitions, ModelObjects, ModelSequence, ModelTable};

/// The words with which an expression can name a sequence.
const SEQUENCE_WORDS: [&str; 4] = ["currval", "nextval", "regclass", "setval"];

/// What a table has or uses. The last variant describes a sequence instead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum IndexedName {
    Collection(String),
    Index(FullName),
    SharedPartition(FullName),
    /// The table of which it is a partition.
    Parent(FullName),
    /// The target of a foreign key.
    ReferencedTable(FullName),
    /// The `creation_order` of its latest foreign key.
    KeyOrder(Reverse<u32>),
    /// The type of a column, unless it is built in.
    UsedType(FullName),
    /// The sequence that fills a column.
    UsedSequence(FullName),
    /// A default or a check may name a sequence.
    SequenceInExpression,
    /// The table that owns the sequence.
    Owner(Option<FullName>),
}

fn list_table_names(key: &FullName, table: &ModelTable) -> BTreeSet<IndexedName> {
    let mut names = BTreeSet::from([IndexedName::Collection(table.name_collection(key))]);
    let indexes = table.indexes.iter().map(|index| &index.name).chain([&table.primary_key_name]);
    names.extend(indexes.map(|name| IndexedName::Index(FullName::new(&key.schema, name))));
    names.extend(table.list_shared_partitions().cloned().map(IndexedName::SharedPartition));
    names.extend(table.partition_of.iter().map(|it| IndexedName::Parent(it.parent.clone())));
    names
        .extend(table.foreign_keys.iter().map(|it| IndexedName::ReferencedTable(it.table.clone())));
    let latest_key = table.foreign_keys.iter().map(|it| it.creation_order).max();
    names.extend(latest_key.map(|order| IndexedName::KeyOrder(Reverse(order))));
    let types = table.columns.iter().filter_map(|column| column.column_type.named());
    names.extend(types.cloned().map(IndexedName::UsedType));
    let sequences = table.columns.iter().filter_map(|column| column.source.sequence());
    names.extend(sequences.cloned().map(IndexedName::UsedSequence));
    let checks = table.checks.iter().map(|check| check.expression.as_str());
    let expressions = table.columns.iter().filter_map(|column| column.expression()).chain(checks);
    if expressions
        .map(str::to_lowercase)
        .any(|it| SEQUENCE_WORDS.iter().any(|word| it.contains(word)))
    {
        names.insert(IndexedName::SequenceInExpression);
    }
    names
}

fn name_owner(sequence: &ModelSequence) -> IndexedName {
    IndexedName::Owner(sequence.owner.as_ref().map(|(table, _)| table.clone()))
}

type IndexEntries = SharedMap<(IndexedName, FullName), ()>;

#[derive(Clone, Default)]
struct IndexState {
    objects: ModelObjects,
    /// Pairs each name with the key of a table or sequence.
    entries: IndexEntries,
}

impl IndexState {
    fn catch_up(&mut self, model: &DefinitionModel) {
        if self.objects.tables().is_shared_with(model.tables())
            && self.objects.sequences().is_shared_with(model.sequences())
        {
            return;
        }
        let mut replace = |key: &FullName, [old, new]: [BTreeSet<IndexedName>; 2]| {
            for name in old.difference(&new) {
                self.entries.remove(&(name.clone(), key.clone()));
            }
            self.entries.extend(new.difference(&old).map(|name| ((name.clone(), key.clone()), ())));
        };
        for key in
            self.objects.tables().list_differences(model.tables(), ModelTable::is_shared_with)
        {
            let versions = [self.objects.tables().get(key), model.tables().get(key)];
            replace(
                key,
                versions.map(|it| it.map(|it| list_table_names(key, it)).unwrap_or_default()),
            );
        }
        for key in
            self.objects.sequences().list_differences(model.sequences(), |a, b| a.owner == b.owner)
        {
            let versions = [self.objects.sequences().get(key), model.sequences().get(key)];
            replace(key, versions.map(|it| it.map(name_owner).into_iter().collect()));
        }
        self.objects = model.objects.clone();
    }
}

/// A cache that follows from the model's tables and sequences, so any two are equal.
#[derive(Default)]
pub(crate) struct NameIndex(Mutex<IndexState>);

impl NameIndex {
    fn lock(&self) -> MutexGuard<'_, IndexState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for NameIndex {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.lock().clone()))
    }
}

impl PartialEq for NameIndex {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for NameIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NameIndex").finish_non_exhaustive()
    }
}

impl DefinitionModel {
    /// Brings the index up to date, so that the copies of this model need not do that each.
    pub(crate) fn update_index(&self) {
        self.index.lock().catch_up(self);
    }

    fn read_index(&self) -> IndexEntries {
        let mut state = self.index.lock();
        state.catch_up(self);
        state.entries.clone()
    }

    /// The entries of `objects` that are listed under `name`, ordered by key.
    fn look_up<'m, V>(
        &self,
        name: IndexedName,
        objects: Definitions<'m, V>,
    ) -> Vec<(&'m FullName, &'m V)> {
        let entries = self.read_index();
        let start = (name, FullName::default());
        let listed = entries.iter_from(&start).take_while(|((found, _), ())| *found == start.0);
        listed.filter_map(|((_, key), ())| objects.get_key_value(key)).collect()
    }

    fn find_listed_table(&self, name: IndexedName) -> Option<(&FullName, &ModelTable)> {
        self.look_up(name, self.tables()).first().copied()
    }

    /// The table that is stored in `collection`.
    pub(crate) fn find_stored_in(&self, collection: &str) -> Option<(&FullName, &ModelTable)> {
        self.find_listed_table(IndexedName::Collection(collection.to_owned()))
    }

    /// The table that has the index `key`, which can be that of its primary key.
    pub(crate) fn find_indexed_table(&self, key: &FullName) -> Option<&FullName> {
        Some(self.find_listed_table(IndexedName::Index(key.clone()))?.0)
    }

    /// The shared table that has the partition `key`.
    pub(crate) fn find_shared_table(&self, key: &FullName) -> Option<(&FullName, &ModelTable)> {
        self.find_listed_table(IndexedName::SharedPartition(key.clone()))
    }

    /// The partitions of `parent`, ordered by name.
    pub(crate) fn list_partitions(&self, parent: &FullName) -> Vec<(&FullName, &ModelTable)> {
        self.look_up(IndexedName::Parent(parent.clone()), self.tables())
    }

    /// The tables that have a foreign key to `target`.
    pub(crate) fn list_referencing(&self, target: &FullName) -> Vec<(&FullName, &ModelTable)> {
        self.look_up(IndexedName::ReferencedTable(target.clone()), self.tables())
    }

    /// The foreign keys to `target`.
    pub(crate) fn list_keys_to(&self, target: &FullName) -> Vec<&ForeignKey> {
        let keys = self.list_referencing(target).into_iter().flat_map(|(_, it)| &it.foreign_keys);
        keys.filter(|key| key.table == *target).collect()
    }

    /// Calls `edit` with each foreign key to `target`.
    pub(crate) fn edit_keys_to(
        &mut self,
        target: &FullName,
        mut edit: impl FnMut(&mut ForeignKey),
    ) {
        for key in list_keys(self.list_referencing(target)) {
            let keys = self
                .objects
                .tables_mut()
                .get_mut(&key)
                .into_iter()
                .flat_map(|it| &mut it.foreign_keys);
            keys.filter(|key| key.table == *target).for_each(&mut edit);
        }
    }

    /// The highest `creation_order` of all foreign keys.
    pub(super) fn find_latest_key_order(&self) -> Option<u32> {
        let entries = self.read_index();
        let start = (IndexedName::KeyOrder(Reverse(u32::MAX)), FullName::default());
        match entries.iter_from(&start).next()? {
            ((IndexedName::KeyOrder(Reverse(order)), _), ()) => Some(*order),
            _ => None,
        }
    }

    /// The tables with a column of the type `key`, or of its array type.
    pub(crate) fn list_type_users(&self, key: &FullName) -> Vec<(&FullName, &ModelTable)> {
        self.look_up(IndexedName::UsedType(key.clone()), self.tables())
    }

    /// The tables with a column that `sequence` fills.
    pub(crate) fn list_sequence_users(&self, sequence: &FullName) -> Vec<(&FullName, &ModelTable)> {
        self.look_up(IndexedName::UsedSequence(sequence.clone()), self.tables())
    }

    /// The tables whose defaults or checks may name a sequence.
    pub(crate) fn list_sequence_callers(&self) -> Vec<(&FullName, &ModelTable)> {
        self.look_up(IndexedName::SequenceInExpression, self.tables())
    }

    /// The sequences that `table` owns, or those without an owner.
    pub(crate) fn list_owned_sequences(
        &self,
        table: Option<&FullName>,
    ) -> Vec<(&FullName, &ModelSequence)> {
        self.look_up(IndexedName::Owner(table.cloned()), self.sequences())
    }
}

/// Copies the keys of a lookup's result, so that the caller can edit those objects.
pub(crate) fn list_keys<V>(entries: Vec<(&FullName, V)>) -> Vec<FullName> {
    entries.into_iter().map(|(key, _)| key.clone()).collect()
}
