//! Describes the temporary tables of a session to the system catalog, and caches the catalog that
//! lists them.

use std::sync::Arc;

use super::{TableRows, TemporaryTables};
use crate::base::SqlResult;
use crate::catalog::SqlTable;
use crate::catalog::system::{CatalogVersion, TemporaryRelation};
use crate::plan::host::SystemCatalog;
use crate::run::SqlSession;
use crate::value::SqlValue;
use crate::value::wire::unpack_rows;

/// The size of the range of OIDs for temporary tables.
const TEMPORARY_OID_COUNT: u32 = 1 << 28;
/// A table's row type and array type have the OIDs that follow its own.
const OIDS_PER_TABLE: u32 = 4;

/// The catalog `base`, with `relations` added.
pub(super) struct ExtendedCatalog {
    base: CatalogVersion,
    relations: Vec<TemporaryRelation>,
    catalog: Arc<dyn SystemCatalog>,
}

/// Derives the OID from the name, so that it is the same in every statement.
pub(crate) fn derive_temporary_oid(table: &SqlTable) -> u32 {
    let hash = crc32c::crc32c(table.definition.name.as_bytes());
    let oid = table.definition.id - hash % TEMPORARY_OID_COUNT;
    oid - oid % OIDS_PER_TABLE
}

fn describe_relation(rows: &TableRows) -> TemporaryRelation {
    let properties = &rows.properties;
    TemporaryRelation {
        oid: derive_temporary_oid(&rows.table),
        table: rows.table.clone(),
        owner: properties.owner.clone(),
        serials: properties.serials.iter().map(|(at, serial)| (*at, serial.kind)).collect(),
        standalone_indexes: properties.standalone_indexes.clone(),
        view: properties.view.clone(),
    }
}

impl TemporaryTables {
    /// The size in memory of the current rows of the table `oid`, if it is one of these. A lost row
    /// counts as a row of nulls, and a segment that is not loaded with its packed size.
    pub(crate) fn measure_table(&self, oid: u32) -> SqlResult<Option<u64>> {
        let Some(rows) = self.tables.iter().find(|it| derive_temporary_oid(&it.table) == oid)
        else {
            return Ok(None);
        };
        let lost_rows = rows.unloaded.as_ref().map_or(rows.lost_rows, |saved| saved.lost_rows);
        let mut bytes = lost_rows * rows.table.width() * size_of::<SqlValue>();
        for row in rows.list_current() {
            bytes += SqlValue::count_bytes(&row.values);
        }
        if let Some(saved) = &rows.unloaded {
            bytes += saved.segments.iter().map(|segment| segment.bytes).sum::<usize>();
            // The last row and any extra values are version numbers.
            for row in unpack_rows(&saved.rows)?.iter().rev().skip(1) {
                bytes += SqlValue::count_bytes(&row[..rows.table.width()]);
            }
        }
        Ok(Some(bytes as u64))
    }
}

impl SqlSession<'_> {
    /// Implements [`crate::plan::host::SystemContext::load_extended_catalog`].
    pub(crate) fn load_extended_catalog(
        &mut self,
        base: &CatalogVersion,
        extend: impl FnOnce(&[TemporaryRelation]) -> Arc<dyn SystemCatalog>,
    ) -> SqlResult<Option<Arc<dyn SystemCatalog>>> {
        if self.temporary.tables.is_empty() {
            return Ok(None);
        }
        let relations: Vec<_> = self.temporary.tables.iter().map(describe_relation).collect();
        self.meter.spend(relations.iter().map(|it| it.table.width()).sum())?;
        if let Some(cached) = &self.temporary.extended_catalog
            && Arc::ptr_eq(&cached.base.0, &base.0)
            && cached.relations == relations
        {
            return Ok(Some(cached.catalog.clone()));
        }
        // The new catalog has nothing cached, so everything that it builds is charged again.
        self.meter.catalog_builds.clear();
        let catalog = extend(&relations);
        self.temporary.extended_catalog =
            Some(ExtendedCatalog { base: base.clone(), relations, catalog: catalog.clone() });
        Ok(Some(catalog))
    }
}
