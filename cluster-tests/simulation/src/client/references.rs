//! The definitions and statements with which the `partitions` workload exercises references: a
//! foreign key to its partitioned table, and documents that refer to a truncated table.

use aerodb_proto as proto;
use proto::catalog_change::Change;
use proto::sql_transaction_step::Action;

use super::locks::build_table;
use crate::check::partitions::PARENT;
use crate::check::references::{OWNERS, PETS, REFERRER};
use crate::connection::SimStatement;

/// The number of owners that one transaction adds. It suffices for a load.
const ADDED_OWNERS: usize = 8;

pub(super) fn list_collections() -> [Change; 3] {
    let owner = proto::NewReference {
        field: "owner".to_owned(),
        collection: OWNERS.to_owned(),
        on_delete: proto::OnDelete::Cascade.into(),
    };
    [(REFERRER, None), (OWNERS, None), (PETS, Some(owner))].map(|(name, reference)| {
        Change::CreateCollection(proto::CreateCollection {
            name: name.to_owned(),
            references: reference.into_iter().collect(),
            ..Default::default()
        })
    })
}

pub(super) fn list_records() -> [(&'static str, proto::SqlTableSchema); 2] {
    let mut referrer = build_table(REFERRER).table.unwrap_or_default();
    referrer.foreign_keys.push(proto::SqlForeignKey {
        name: "shard".to_owned(),
        columns: vec!["n".to_owned()],
        collection: PARENT.to_owned(),
        referenced: vec!["n".to_owned()],
        ..Default::default()
    });
    [(REFERRER, referrer), (OWNERS, build_table(OWNERS).table.unwrap_or_default())]
}

/// References each row of the partitioned table, which must succeed whatever its partition is.
pub(super) fn build_key_check() -> Vec<SimStatement> {
    vec![
        SimStatement::Sql(format!("insert into {REFERRER} select name, n from {PARENT}")),
        SimStatement::Sql(format!("delete from {REFERRER}")),
    ]
}

/// Adds owners whose IDs start with `prefix`, and a pet for each.
pub(super) fn build_pets(prefix: &str) -> Vec<SimStatement> {
    let rows = format!("'{prefix}-' || number from generate_series(1, {ADDED_OWNERS}) number");
    vec![
        SimStatement::Sql(format!("insert into {OWNERS} (id) select {rows}")),
        SimStatement::Sql(format!("insert into {PETS} (owner) select {rows}")),
    ]
}

/// A top-level `TRUNCATE` of the owners, which must delete the pets.
pub(super) fn truncate_owners() -> Action {
    let collections = vec![OWNERS.to_owned()];
    Action::Truncate(proto::SqlTruncation { collections, ..Default::default() })
}
