//! The file `integrity`: a CRC-32C (little-endian) followed by a `proto::IntegrityRecord`.
//!
//! It lies outside the stores so that it survives their damage. If it is damaged itself, the node
//! rebuilds it from the stores and only loses its repair and scrub history.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto as proto;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::sleep;

use crate::base::convert;
use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;
use crate::storage::log::read_node_record;
use crate::storage::snapshot::manifest::sync_dir;

const FILE_NAME: &str = "integrity";
/// How often the copy of the identity and membership is compared with the original.
const REFRESH_EVERY: Duration = Duration::from_secs(1);

pub(super) struct IntegrityFile {
    dir: PathBuf,
    current: ArcSwap<proto::IntegrityRecord>,
    writing: Mutex<()>,
}

impl IntegrityFile {
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let record = match fs::read(dir.join(FILE_NAME)) {
            Ok(bytes) => decode(&bytes).unwrap_or_else(|| {
                tracing::warn!("the file `integrity` is corrupted and will be rebuilt");
                proto::IntegrityRecord { verify_at_start: true, ..Default::default() }
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Default::default(),
            Err(error) => return Err(error),
        };
        let current = ArcSwap::from_pointee(record);
        Ok(Self { dir: dir.to_owned(), current, writing: Mutex::new(()) })
    }

    pub(super) fn current(&self) -> Arc<proto::IntegrityRecord> {
        self.current.load_full()
    }

    /// Changes the record atomically and durably.
    pub(super) fn update(
        &self,
        change: impl FnOnce(&mut proto::IntegrityRecord),
    ) -> io::Result<()> {
        let _writing = self.writing.lock();
        let mut record = proto::IntegrityRecord::clone(&self.current());
        change(&mut record);
        let body = record.encode_to_vec();
        let temporary = self.dir.join(format!("{FILE_NAME}.new"));
        let mut file = File::create(&temporary)?;
        file.write_all(&[&crc32c::crc32c(&body).to_le_bytes()[..], &body].concat())?;
        file.sync_all()?;
        fs::rename(temporary, self.dir.join(FILE_NAME))?;
        sync_dir(&self.dir)?;
        self.current.store(Arc::new(record));
        Ok(())
    }
}

fn decode(bytes: &[u8]) -> Option<proto::IntegrityRecord> {
    let (crc, body) = bytes.split_first_chunk()?;
    let is_intact = crc32c::crc32c(body) == u32::from_le_bytes(*crc);
    proto::IntegrityRecord::decode(body).ok().filter(|_| is_intact)
}

/// Keeps the copy of this node's identity and membership current.
pub(super) async fn refresh_identity_copy(node: Arc<RaftNode>) {
    let mut has_warned = false;
    loop {
        let record = node.storage.integrity.record();
        let membership = node.network.peers.membership();
        let membership = membership.map(|current| convert::stored_membership_proto(&current));
        let cluster_id = node.network.identity.cluster_id();
        let is_current = record.node.as_ref().is_some_and(|own| {
            *own.cluster_id == *cluster_id && own.generation == node.network.identity.generation()
        }) && (membership.is_none() || membership == record.membership);
        if !is_current {
            let (store, integrity) = (node.storage.log_db.clone(), node.storage.integrity.clone());
            let write = move || {
                let own = read_node_record(&*store)?;
                integrity.file.update(|record| {
                    record.node = own;
                    record.membership = membership.or(record.membership.take());
                })
            };
            if let Err(error) = run_blocking(node.storage.spawner.as_ref(), write).await
                && !std::mem::replace(&mut has_warned, true)
            {
                tracing::warn!(%error, "cannot write the file `integrity`; retrying");
            }
        }
        sleep(REFRESH_EVERY).await;
    }
}
