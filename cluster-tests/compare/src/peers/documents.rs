//! YCSB, counters, inserts and point reads on three nodes of AeroDB, MongoDB, PostgreSQL and etcd.

use aerodb_load::{DocumentMaker, id};
use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::rounds::{PeerRun, RowContender};
use super::rows::PeerRow;
use super::{AerodbBuild, DOCUMENT_BYTES, PeerComparisonArgs, PeerProduct, start_postgres};
use crate::product::aerodb::build_scan_query;
use crate::product::mongodb::MongoReplicaSet;
use crate::product::workload::{
    ReadGuarantee, ReadKind, SCAN_DOCUMENTS_MAX, StoredDocument, TableWorkload, WriteKind,
};
use crate::product::{Etcd, Postgres};
use crate::search::{build_index, insert};

const NODES: usize = 3;
/// The preloaded documents. This is the only table in etcd, which has neither secondary indexes
/// nor an increment operation.
const RECORDS: &str = "records";
/// One small document.
const COUNTERS: &str = "counters";
/// Starts empty and has an index on `n`.
const EVENTS: &str = "events";

/// The running products. Peers that were not selected are absent.
struct DocumentStores {
    builds: Vec<AerodbBuild>,
    mongodb: Option<MongoReplicaSet>,
    postgres: Option<Postgres>,
    etcd: Option<Etcd>,
}

pub(super) async fn measure_rows(run: &mut PeerRun<'_>, rows: &[PeerRow]) -> Result<()> {
    let documents = run.args.documents;
    let uses_table = |table: &str| rows.iter().any(|row| define_workload(*row).table == table);
    let mut stores = DocumentStores::start(run, uses_table(RECORDS)).await?;
    if uses_table(RECORDS) {
        stores.create_table(RECORDS, &generate_documents(documents)).await?;
        stores.check_scans().await?;
    }
    if uses_table(COUNTERS) {
        let counter = StoredDocument { id: id(0), json: json!({ "n": 0, "text": "" }).to_string() };
        stores.create_table(COUNTERS, &[counter]).await?;
    }
    if uses_table(EVENTS) {
        stores.create_table(EVENTS, &[]).await?;
        stores.index_events().await?;
    }
    for &row in rows {
        let workload = define_workload(row);
        let keys = if workload.table == RECORDS { documents } else { 1 };
        if row == PeerRow::GetLease {
            assert_eq!(rows.last(), Some(&row), "later rows would also use leases");
            stores.switch_to_leases(run.args).await?;
        }
        let contenders = stores.list_contenders(row, &workload).await?;
        run.measure_row(row, keys, &contenders)?;
    }
    Ok(())
}

async fn load_collection(
    build: &AerodbBuild,
    table: &str,
    documents: &[StoredDocument],
) -> Result<()> {
    let client = build.aerodb.cluster.client(1);
    client.post("/admin/collections", &json!({ "name": table })).await?.ok()?;
    let mut values = Vec::with_capacity(documents.len());
    for document in documents {
        let mut value: Value = serde_json::from_str(&document.json)?;
        value["id"] = json!(document.id);
        values.push(value);
    }
    insert(&client, table, values.into_iter()).await?;
    Ok(())
}

fn define_workload(row: PeerRow) -> TableWorkload {
    let (table, read, write) = match row {
        PeerRow::YcsbE => (RECORDS, ReadKind::Scan, WriteKind::Insert),
        PeerRow::Counter => (COUNTERS, ReadKind::Get, WriteKind::Increment),
        PeerRow::Insert | PeerRow::InsertSingle => (EVENTS, ReadKind::Get, WriteKind::Insert),
        _ => (RECORDS, ReadKind::Get, WriteKind::Replace),
    };
    let guarantee = match row {
        PeerRow::GetSingle | PeerRow::GetLease => ReadGuarantee::Linearizable,
        PeerRow::GetSession => ReadGuarantee::Local,
        _ => ReadGuarantee::Typical,
    };
    TableWorkload { table: table.to_owned(), read, write, guarantee }
}

fn generate_documents(count: u64) -> Vec<StoredDocument> {
    let (maker, mut rng) = (DocumentMaker::new(DOCUMENT_BYTES), rand::rng());
    let generate = |number: u64| {
        let json = String::from_utf8_lossy(&maker.make(None, &mut rng)).into_owned();
        StoredDocument { id: id(number), json }
    };
    (0..count).map(generate).collect()
}

/// Describes the consistency of AeroDB, MongoDB, PostgreSQL and etcd, in that order.
fn describe_consistency(row: PeerRow, guarantee: ReadGuarantee) -> [&'static str; 4] {
    const PRIMARY: &str = "primary, no leadership check";
    if row.reads_percent() == 0 {
        return ["fsync on a majority"; 4];
    }
    match guarantee {
        ReadGuarantee::Typical => ["linearizable", PRIMARY, PRIMARY, "linearizable"],
        ReadGuarantee::Linearizable => ["linearizable", "linearizable", PRIMARY, "linearizable"],
        ReadGuarantee::Local => ["session", PRIMARY, PRIMARY, "serializable"],
    }
}

impl DocumentStores {
    async fn start(run: &mut PeerRun<'_>, needs_etcd: bool) -> Result<Self> {
        let builds = run.args.start_builds(NODES).await?;
        let mut stores = Self { builds, mongodb: None, postgres: None, etcd: None };
        if run.args.includes_peer(PeerProduct::Mongodb) {
            let mongodb = MongoReplicaSet::start(run.args.cache_gib).await?;
            run.report.version("MongoDB", &mongodb.version);
            stores.mongodb = Some(mongodb);
        }
        if run.args.includes_peer(PeerProduct::Postgres) {
            let postgres = start_postgres(NODES - 1, run.args.cache_gib).await?;
            run.report.version("PostgreSQL", &postgres.version);
            stores.postgres = Some(postgres);
        }
        if needs_etcd && run.args.includes_peer(PeerProduct::Etcd) {
            let etcd = Etcd::start().await?;
            run.report.version("etcd", &etcd.version);
            stores.etcd = Some(etcd);
        }
        Ok(stores)
    }

    async fn create_table(&self, table: &str, documents: &[StoredDocument]) -> Result<()> {
        eprintln!("loading {} documents into {table}", documents.len());
        for build in &self.builds {
            load_collection(build, table, documents).await?;
        }
        if let Some(mongodb) = &self.mongodb {
            mongodb.load_table(table, documents).await?;
        }
        if let Some(postgres) = &self.postgres {
            postgres.create_table(table, documents).await?;
        }
        if let Some(etcd) = self.etcd.as_ref().filter(|_| table == RECORDS) {
            etcd.load_table(table, documents).await?;
        }
        Ok(())
    }

    /// Replaces the AeroDB clusters with one of the current build that has leader leases. Earlier
    /// builds may lack the setting.
    async fn switch_to_leases(&mut self, args: &PeerComparisonArgs) -> Result<()> {
        let (name, binary) = (self.builds[0].name, self.builds[0].binary.clone());
        self.builds.clear();
        let build = args.start_build(name, binary, NODES, &["--leader-leases"]).await?;
        load_collection(&build, RECORDS, &generate_documents(args.documents)).await?;
        self.builds.push(build);
        Ok(())
    }

    async fn index_events(&self) -> Result<()> {
        for build in &self.builds {
            let index = json!({ "name": "n", "fields": ["n"] });
            build_index(&build.aerodb.cluster.client(1), EVENTS, &index).await?;
        }
        if let Some(mongodb) = &self.mongodb {
            mongodb.create_index(EVENTS, "n").await?;
        }
        if let Some(postgres) = &self.postgres {
            let index = format!("CREATE INDEX ON {EVENTS} (((doc->>'n')::bigint))");
            postgres.connect().await?.batch_execute(&index).await?;
        }
        Ok(())
    }

    /// Checks that AeroDB's scans return documents. Unlike the other clients, the HTTP client does
    /// not look at response bodies while it measures.
    async fn check_scans(&self) -> Result<()> {
        let path = format!("/api/{RECORDS}{}", build_scan_query(0, SCAN_DOCUMENTS_MAX));
        for build in &self.builds {
            let page = build.aerodb.cluster.client(1).get(&path).await?.ok()?.body;
            let found = page["items"].as_array().map_or(0, Vec::len);
            ensure!(
                found == SCAN_DOCUMENTS_MAX as usize,
                "{}: {path} returned {found} documents",
                build.name
            );
        }
        Ok(())
    }

    async fn list_contenders(
        &self,
        row: PeerRow,
        workload: &TableWorkload,
    ) -> Result<Vec<RowContender>> {
        let [of_aerodb, of_mongodb, of_postgres, of_etcd] =
            describe_consistency(row, workload.guarantee);
        let mut contenders = Vec::new();
        for AerodbBuild { name, aerodb, .. } in &self.builds {
            let target = aerodb.prepare_target(workload.clone()).await?;
            contenders.push(RowContender::new(name, of_aerodb, aerodb.pids(), target));
        }
        if let Some(mongodb) = &self.mongodb {
            let target = mongodb.target(workload.clone());
            contenders.push(RowContender::new("MongoDB", of_mongodb, mongodb.pids(), target));
        }
        if let Some(postgres) = &self.postgres {
            let target = postgres.target(workload.clone());
            contenders.push(RowContender::new("PostgreSQL", of_postgres, postgres.pids(), target));
        }
        if let Some(etcd) = self.etcd.as_ref().filter(|_| workload.table == RECORDS) {
            let target = etcd.target(workload.clone(), etcd.wait_leader().await?);
            contenders.push(RowContender::new("etcd", of_etcd, etcd.pids(), target));
        }
        Ok(contenders)
    }
}
