//! Creates the tables of `schema.sql` without building `aerodb-ddl`, by replaying the definitions
//! that a server has derived from that file.
//!
//! `catalog.bin` holds a hash of `schema.sql`, followed by a `ChangeCatalog` message. Record it
//! again when the schema changes, or when `aerodb-ddl` derives something else from it:
//!
//! ```sh
//! aerodb dev --data-dir /tmp/schema    # A new directory. Export the variables that it prints.
//! aerodb sql --file engine/benches/sql/schema.sql    # Then stop the node with Ctrl-C.
//! deploy/bench sql --record-catalog /tmp/schema
//! ```

use std::path::Path;
use std::sync::Arc;

use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_engine::view::IndexBuilder;
use aerodb_engine::{Engine, Limits, StateView};
use aerodb_proto as proto;
use prost::Message;
use proto::catalog_change::Change;
use proto::command::Op;
use proto::{ChangeCatalog, Collection};

use crate::leader::{BLOCK_CACHE_BYTES, Leader};
use crate::{Result, locate, read_file};

const RECORDING: &str = "catalog.bin";

fn hash_schema() -> Result<[u8; 8]> {
    Ok(xxhash_rust::xxh3::xxh3_64(&read_file(&locate("schema.sql"))?).to_be_bytes())
}

pub(crate) fn create_tables(leader: &mut Leader) -> Result<()> {
    let recording = read_file(&locate(RECORDING))?;
    let message = recording
        .strip_prefix(&hash_schema()?)
        .ok_or("schema.sql has changed: record it as engine/benches/sql/catalog.rs describes")?;
    replay(leader, ChangeCatalog::decode(message)?)
}

/// Commits the recorded `catalog` at the leader's catalog revision, and builds its indexes.
fn replay(leader: &mut Leader, mut catalog: ChangeCatalog) -> Result<()> {
    for change in &mut catalog.changes {
        if let Some(Change::ChangeSql(sql)) = &mut change.change {
            sql.catalog_revision = leader.engine.view()?.catalog_revision();
        }
    }
    leader.submit(Op::ChangeCatalog(catalog))?;
    let mut builder = IndexBuilder::default();
    while let Some(batch) = builder.prepare_next(&*leader.engine.view()?, usize::MAX)? {
        leader.submit(Op::BuildIndex(batch))?;
    }
    Ok(())
}

/// Records the tables of a stopped node, after verifying that a replay reproduces them.
pub(crate) fn record(data_dir: &Path) -> Result<()> {
    let state_dir = data_dir.join("state");
    if !state_dir.is_dir() {
        return Err(format!("{} is not the data directory of a node", data_dir.display()).into());
    }
    let env = Arc::new(RocksEnv::new(BLOCK_CACHE_BYTES));
    let engine = Engine::open(env, &state_dir, Limits::default())?;
    let view = engine.view()?;
    let tables = list_tables(&view);
    if tables.is_empty() {
        return Err("the node has no tables: run schema.sql, and then stop it with Ctrl-C".into());
    }

    let mut changes: Vec<_> = tables.iter().flat_map(describe_collection).collect();
    let sql_tables = tables.iter().map(|table| proto::ChangeSqlTable {
        collection: table.name.clone(),
        table: table.sql_table.as_deref().cloned(),
        ..Default::default()
    });
    changes.push(Change::ChangeSql(proto::ChangeSql {
        definitions: Some(proto::SqlDefinitions::clone(&view.sql_definitions())),
        tables: sql_tables.collect(),
        ..Default::default()
    }));
    let changes = changes.into_iter().map(|change| proto::CatalogChange { change: Some(change) });
    let catalog = ChangeCatalog { changes: changes.collect(), documents: None };

    let mut leader = Leader::bootstrap()?;
    replay(&mut leader, catalog.clone())?;
    for (replayed, table) in list_tables(&*leader.engine.view()?).iter().zip(&tables) {
        assert_eq!(replayed, table, "`describe_collection` omits a part of this table");
    }
    let recording = [&hash_schema()?[..], &catalog.encode_to_vec()].concat();
    Ok(std::fs::write(locate(RECORDING), recording)?)
}

/// The SQL tables in creation order, without the IDs and revisions that differ between clusters.
fn list_tables(view: &StateView) -> Vec<Collection> {
    let mut tables: Vec<_> = view.collections().into_iter().map(Arc::unwrap_or_clone).collect();
    tables.retain(|table| table.sql_table.is_some());
    tables.sort_by_key(|table| table.id);
    for table in &mut tables {
        table.id = 0;
        table.created_revision = 0;
        table.created_ms = 0;
        table.schema_version = 0;
        if let Some(schema) = &mut table.schema {
            schema.created_revision = 0;
        }
        if let Some(date_times) = &mut table.date_times {
            date_times.revision = 0;
        }
        for index in &mut table.indexes {
            index.created_revision = 0;
            index.ready_revision = 0;
            if let Some(reference) = &mut index.reference {
                reference.collection_id = 0;
            }
        }
    }
    tables
}

/// The changes that create the collection of a table, with its indexes and policies.
fn describe_collection(table: &Collection) -> Vec<Change> {
    let references = table.indexes.iter().filter_map(|index| {
        let reference = index.reference.as_ref()?;
        Some(proto::NewReference {
            field: index.fields[0].path.clone(),
            collection: reference.collection.clone(),
            on_delete: reference.on_delete,
        })
    });
    let mut changes = vec![Change::CreateCollection(proto::CreateCollection {
        name: table.name.clone(),
        history_retention_seconds: table.history_retention_seconds,
        schema: table.schema.as_deref().cloned(),
        references: references.collect(),
        integer_ids: table.integer_ids,
        defaults: table.defaults.clone().unwrap_or_default().json,
        id_name: table.id_name.clone(),
        ..Default::default()
    })];
    for index in table.indexes.iter().filter(|index| index.reference.is_none()) {
        changes.push(Change::CreateIndex(proto::CreateIndex {
            collection: table.name.clone(),
            index: Some(index.clone()),
        }));
    }
    for policy in &table.policies {
        changes.push(Change::ChangePolicies(proto::ChangePolicies {
            collection: table.name.clone(),
            change: Some(proto::change_policies::Change::Create(policy.clone())),
            ..Default::default()
        }));
    }
    changes
}
