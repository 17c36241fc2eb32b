//! AeroDB's on-disk and wire formats: commands, log records, effects, snapshot manifests and peer
//! messages. They are defined in the project's own protobuf files, `proto/aerodb/v1/*.proto`.
//!
//! This crate does not depend on a database, networking or consensus library. See invariant A9 in
//! ARCHITECTURE.md for the compatibility rules.

mod access;
mod api_settings;
mod released_access;

/// Version 1 of the formats. Fields are only ever added, and numbers are never reused.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod v1 {
    tonic::include_proto!("aerodb.v1");
}

// Cargo.toml has these only to unify their features.
use {getrandom as _, num_traits as _, rustix as _, zerocopy as _};

pub use released_access::AccessForm;
pub use v1::*;

/// The highest feature level that this binary can read in log entries and stored records. A node
/// that encounters a higher one stops (A9).
pub const FEATURE_LEVEL: u32 = FEATURE_LEVEL_12;
/// The lowest level at which a cluster serves, and that its members must support. Stored data and
/// log entries can have any earlier level.
pub const FEATURE_LEVEL_MIN: u32 = 11;
/// The level of a cluster that has never raised it: that of the first release.
pub const FEATURE_LEVEL_FIRST: u32 = 5;
/// From this level on, apply marks an index that lacks entries for a rebuild, and the state
/// directory keeps the first release out.
pub const FEATURE_LEVEL_7: u32 = 7;
/// The level of version 0.3.0.
pub const FEATURE_LEVEL_10: u32 = 10;
/// From this level on, clients may hold signed realtime positions, which 0.4.0 rejects, and a
/// collection records whether clients can read its history.
pub const FEATURE_LEVEL_12: u32 = 12;
/// The value of `Index::replaces` that makes a `CreateIndex` command rebuild the existing text
/// index of the same name. It is never stored.
pub const REPLACES_BY_NAME: u32 = u32::MAX;
/// The value of `Index::replaces` in a [staged](Index::is_staged) index.
pub const REPLACES_LATER: u32 = u32::MAX - 1;
/// The SQLSTATE of a table in `SqlDefinitions::unavailable`. Its HTTP status is 503.
pub const SQLSTATE_UNAVAILABLE: &str = "57P03";
/// From this level on, events record the total bytes of history written before them.
pub const FEATURE_LEVEL_HISTORY_BYTES: u32 = 4;
/// From this level on, the roles of index entries are counted. Roles also record which numbers are
/// floats and whether an entry holds exact values, and `warn` schemas record the result of their
/// check.
pub const FEATURE_LEVEL_ROLES: u32 = 5;

impl refusal_reason::Kind {
    /// The value of a `reason` field, which can be boxed.
    pub fn into_field<T: From<RefusalReason>>(self) -> Option<T> {
        Some(RefusalReason { kind: Some(self) }.into())
    }
}

impl Index {
    /// Whether this is a replacement that is built in advance, beside any index of the same name.
    /// Once it is ready, a `CreateIndex` with its definition adopts it instead of starting a build.
    /// Until then, any change of the table's SQL definition discards it.
    pub fn is_staged(&self) -> bool {
        self.replaces == REPLACES_LATER
    }

    /// Whether both have the same name, fields, uniqueness and filter.
    pub fn has_same_key(&self, other: &Self) -> bool {
        self.name == other.name
            && self.fields == other.fields
            && self.unique == other.unique
            && self.filter == other.filter
    }
}

impl StateMeta {
    /// Records that the current revision changes definitions in the catalog.
    pub fn record_catalog_change(&mut self) {
        self.catalog_revision = self.revision;
        self.definitions_revision = None;
    }

    /// Records that the current revision changes the catalog, but only to convert index keys.
    pub fn record_key_conversion(&mut self) {
        self.definitions_revision.get_or_insert(self.catalog_revision);
        self.catalog_revision = self.revision;
    }

    /// Increases with every change that can start or unblock an index build: of the catalog, its
    /// marks or the feature level.
    pub fn catalog_version(&self) -> u64 {
        self.catalog_revision + self.marks_version + u64::from(self.feature_level)
    }

    /// Whether DDL that was planned at `catalog_revision` is still valid.
    pub fn has_definitions_of(&self, catalog_revision: u64) -> bool {
        let first = self.definitions_revision.unwrap_or(self.catalog_revision);
        (first..=self.catalog_revision).contains(&catalog_revision)
    }

    /// The cluster's feature level, which determines what can be written (A9).
    pub fn level_in_force(&self) -> u32 {
        self.feature_level.max(FEATURE_LEVEL_FIRST)
    }

    /// Raises the feature level. Only a higher one is stored: the field must stay unset while nodes
    /// of the first release, which do not know it, apply the same log.
    pub fn raise_level(&mut self, level: u32) {
        if level > self.level_in_force() {
            self.is_upgraded_from_level_10 |= self.feature_level == FEATURE_LEVEL_10;
            self.feature_level = level;
        }
    }

    /// The time of the last entry by the clock of its leader.
    pub fn last_clock_ms(&self) -> u64 {
        if self.clock_ms == 0 { self.time_ms } else { self.clock_ms }
    }
}

impl SqlDefinitions {
    /// Whether anything outside tables is defined. If not, no declaration is stored.
    pub fn has_objects(&self) -> bool {
        !(self.source.is_empty()
            && self.functions.is_empty()
            && self.views.is_empty()
            && self.service_triggers.is_empty())
    }
}

impl SqlTableSchema {
    /// Whether it defines a table, instead of only adding triggers to a schemaless collection.
    #[inline]
    pub fn defines_table(&self) -> bool {
        !self.columns.is_empty() || self.declaration.is_some()
    }
}

/// The table that holds the rows of another one while a change of its primary key copies them.
pub const FORMER_TABLE: &str = "aerodb_former";

impl Collection {
    /// Whether it stores a table that SQL created.
    #[inline]
    pub fn is_sql_table(&self) -> bool {
        self.sql_table.as_deref().is_some_and(SqlTableSchema::defines_table)
    }

    /// Whether it is a partitioned table whose rows are in the collections of its partitions.
    #[inline]
    pub fn is_partitioned(&self) -> bool {
        self.sql_table.as_deref().is_some_and(|table| table.partitioning.is_some())
    }

    /// The name of the collection of which this one is a partition, unless it was dropped.
    pub fn parent_name(&self) -> Option<&str> {
        let link = self.sql_table.as_deref()?.partition_of.as_ref()?;
        self.dropped().is_none().then_some(link.collection.as_str())
    }

    /// Whether it is [`FORMER_TABLE`].
    pub fn holds_former_rows(&self) -> bool {
        self.name == FORMER_TABLE
            || self.sql_table.as_deref().is_some_and(|table| table.name == FORMER_TABLE)
    }

    /// The sorted paths of the fields that are compared as timestamps.
    pub fn date_time_fields(&self) -> &[String] {
        self.date_times.as_ref().map_or(&[], |fields| &fields.paths)
    }

    /// The name and the last revision of a dropped collection that a snapshot still needs.
    pub fn dropped(&self) -> Option<&DroppedCollection> {
        self.past.as_ref()?.dropped.as_ref()
    }

    /// The restore that is writing to the collection.
    pub fn restore(&self) -> Option<&CollectionRestore> {
        self.past.as_ref()?.restore.as_ref()
    }

    /// Whether the collection was dropped at `revision`, and was restored later.
    pub fn was_absent(&self, revision: u64) -> bool {
        let mut absent = self.past.iter().flat_map(|past| &past.absent);
        absent.any(|range| (range.first..=range.last).contains(&revision))
    }

    /// Changes the collection's snapshot and restore state. An empty state is removed, so that
    /// equal collections have equal bytes.
    pub fn change_past(&mut self, change: impl FnOnce(&mut CollectionPast)) {
        let mut past = self.past.take().unwrap_or_default();
        change(&mut past);
        self.past = Some(past).filter(|past| **past != CollectionPast::default());
    }
}

impl ClientHistory {
    /// The value for a user's choice.
    pub fn chosen(is_on: bool) -> Self {
        if is_on { Self::On } else { Self::Off }
    }

    /// The value that a cluster at the feature level `level` stores instead.
    pub fn stored_at(self, level: u32) -> Self {
        if level < FEATURE_LEVEL_12 { Self::Inherited } else { self }
    }
}

impl Schema {
    /// Whether it is in `warn` mode and the existing documents have not been checked yet.
    pub fn awaits_check(&self) -> bool {
        self.validation() == Validation::Warn && self.checked_documents.is_none()
    }
}

impl Outcome {
    /// The documents that it carries, each with the id of its collection.
    pub fn documents_mut(&mut self) -> Box<dyn Iterator<Item = (u32, &mut DocumentRef)> + '_> {
        match &mut self.result {
            Some(result) => documents_of(result),
            None => Box::new(std::iter::empty()),
        }
    }
}

/// The documents of a result, each with the id of its collection.
pub fn documents_of(
    result: &mut outcome::Result,
) -> Box<dyn Iterator<Item = (u32, &mut DocumentRef)> + '_> {
    match result {
        outcome::Result::Documents(documents) => {
            let collection = documents.collection_id;
            Box::new(documents.documents.iter_mut().map(move |document| (collection, document)))
        }
        outcome::Result::Transacted(transacted) => {
            let operated = transacted.operations.iter_mut();
            Box::new(operated.filter_map(|one| Some((one.collection_id, one.document.as_mut()?))))
        }
        _ => Box::new(std::iter::empty()),
    }
}
