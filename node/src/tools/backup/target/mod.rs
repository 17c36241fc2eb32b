//! Backups that a cluster keeps in a target by itself (`api/support/backup-target`): restore, list,
//! verify.

mod collection;
mod constraint_checks;
mod document_sender;
mod index_checks;
mod later_rows;
mod list;
mod log_end;
mod proof;
mod reference_order;
mod replay;
mod sql;
mod state;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_backup_format::{Error as FormatError, Identities};
use aerodb_backup_target::{
    BackupName, BackupPlace, BackupTarget, Error, TargetSettings, backups, read_manifest,
};
use aerodb_engine::Engine;
use aerodb_proto::{BackupEncryption, BackupManifest};
use clap::Args;
use tokio::runtime::Handle;

use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::backup::files::restorable_time;
pub(super) use collection::restore_collections;
pub(super) use list::list;
pub(crate) use proof::prove;
pub(super) use proof::verify;
pub(super) use replay::RestorePoint;
pub(super) use state::restore;

/// Backups that a cluster has made by itself.
#[derive(Debug, Args)]
pub(crate) struct TargetArgs {
    /// Backup destination: a directory, or an s3://, gs:// or az:// bucket URL. Credentials are
    /// read from the provider's standard environment variables
    #[arg(long, value_name = "DESTINATION")]
    pub(super) from: Option<String>,
    /// Cluster ID, if the destination contains backups of several clusters
    #[arg(long, value_name = "ID")]
    pub(super) cluster: Option<String>,
}

/// A backup that was found, and the key to it.
pub(super) struct FoundBackup {
    pub(super) place: BackupPlace,
    pub(super) manifest: BackupManifest,
    pub(super) keys: Option<Identities>,
    /// Set once the target did not give an object: a failure then says nothing of the backup.
    pub(super) unanswered: Arc<AtomicBool>,
    /// Set once an object is damaged that an older backup may do without.
    damaged: AtomicBool,
    /// Backups from which the same moment can be reached, the oldest first.
    older: Vec<BackupName>,
    /// Why newer backups were passed over.
    faults: Vec<String>,
}

impl TargetArgs {
    /// The target, and the ids of the clusters in it.
    async fn clusters(&self) -> Result<(BackupTarget, Vec<String>), UserError> {
        let text = self.from.as_deref().unwrap_or_default();
        let settings = TargetSettings::parse(text, &|name| std::env::var(name).ok());
        let target = settings.and_then(|settings| BackupTarget::open(&settings));
        let target = target.map_err(|error| UserError::usage(error.to_string()))?;
        let clusters = target.clusters().await.map_err(failed)?;
        Ok((target, clusters))
    }

    /// The places of all clusters in the target by their ids, or of the one that is named.
    async fn places(&self) -> Result<Vec<(String, BackupPlace)>, UserError> {
        let (target, clusters) = self.clusters().await?;
        if self.cluster.is_some() || clusters.is_empty() {
            let id = self.cluster.clone().unwrap_or_default();
            return Ok(vec![(id, self.open().await?)]);
        }
        let place = |id: String| (id.clone(), target.place(&id));
        Ok(clusters.into_iter().map(place).collect())
    }

    /// The place of the cluster in the target.
    async fn open(&self) -> Result<BackupPlace, UserError> {
        let text = self.from.as_deref().unwrap_or_default();
        let (target, clusters) = self.clusters().await?;
        match (&self.cluster, &clusters[..]) {
            (Some(wanted), found) if found.contains(wanted) => Ok(target.place(wanted)),
            (None, [only]) => Ok(target.place(only)),
            (None, []) => Err(UserError::usage(format!("no backups found in {text}")).remedy(
                "specify the destination that was configured with `aerodb backup schedule`",
            )),
            (wanted, found) => {
                let what = match wanted {
                    Some(wanted) => format!("{text} contains no backups of cluster {wanted}"),
                    None => format!("{text} contains backups of several clusters"),
                };
                let mut lines = Vec::new();
                for id in found {
                    let names = backups(&target.place(id)).await.map_err(failed)?;
                    let span = match (names.first(), names.last()) {
                        (Some(first), Some(last)) => {
                            let [first, last] =
                                [first, last].map(|name| restorable_time(name.time_ms));
                            format!("backups from {first} to {last}")
                        }
                        _ => "no completed backup".to_owned(),
                    };
                    lines.push(format!("\n         {id}  {span}"));
                }
                Err(UserError::usage(what)
                    .remedy(format!("select one with --cluster:{}", lines.concat())))
            }
        }
    }

    /// The last backup from which `point` can be reached, and whose manifest is whole.
    pub(super) async fn find(
        &self,
        point: RestorePoint,
        keys: Option<Identities>,
    ) -> Result<FoundBackup, UserError> {
        let place = self.open().await?;
        let backups = backups(&place).await.map_err(failed)?;
        let older: Vec<_> = backups.iter().copied().filter(|name| point.follows(name)).collect();
        if older.is_empty() {
            let first = backups.first().map_or_else(
                || "no backup has completed yet".to_owned(),
                |first| format!("the earliest backup is {}", describe(first)),
            );
            return Err(UserError::usage("cannot restore to that point in time").why(first));
        }
        let mut found = FoundBackup::new(place, BackupManifest::default(), keys);
        found.older = older;
        found.turn_to_older().await?;
        Ok(found)
    }
}

impl FoundBackup {
    fn new(place: BackupPlace, manifest: BackupManifest, keys: Option<Identities>) -> Self {
        let (unanswered, damaged) = (Arc::default(), AtomicBool::new(false));
        Self { place, manifest, keys, unanswered, damaged, older: Vec::new(), faults: Vec::new() }
    }

    /// Goes on with the next older backup whose manifest is whole.
    async fn turn_to_older(&mut self) -> Result<(), UserError> {
        while let Some(name) = self.older.pop() {
            let manifest = match read_manifest(&self.place, &name).await {
                Err(fault) if fault.is_damage() => {
                    self.pass_over(&name, &fault.to_string());
                    continue;
                }
                manifest => manifest.map_err(failed)?,
            };
            let header = manifest.header.clone().unwrap_or_default();
            if header.feature_level > aerodb_proto::FEATURE_LEVEL {
                return Err(UserError::failed(format!(
                    "the backup was created by AeroDB {}, which is newer than this binary",
                    header.version
                ))
                .remedy("use that version or a newer one"));
            }
            self.manifest = manifest;
            self.damaged.store(false, Ordering::Relaxed);
            return Ok(());
        }
        Err(UserError::failed("no intact backup found").why(self.faults.join("; ")))
    }

    /// Remembers that an object of this backup is damaged. A wrong key is no damage.
    fn note_damage(&self, fault: &Error) {
        let is_key = matches!(fault, Error::Object { why: FormatError::Key(_), .. });
        if fault.is_damage() && !is_key {
            self.damaged.store(true, Ordering::Relaxed);
        }
    }

    fn pass_over(&mut self, name: &BackupName, fault: &str) {
        self.faults.push(format!("the backup of {} is corrupt: {fault}", describe(name)));
    }

    /// Makes a state in the new folder `state`, of an older backup if this one is damaged, and says
    /// so. Blocks.
    fn make_state(
        &mut self,
        state: &Path,
        runtime: &Handle,
        output: CommandOutput,
        make: impl Fn(&Self) -> anyhow::Result<Engine>,
    ) -> anyhow::Result<Engine> {
        loop {
            let error =
                match self.check_key().map_err(anyhow::Error::from).and_then(|()| make(self)) {
                    Ok(engine) => {
                        if !self.faults.is_empty() {
                            let good = describe(&BackupName::of(&self.manifest));
                            let faults = self.faults.join("\n");
                            output.note(format!("{faults}\nUsing the backup of {good} instead"));
                        }
                        return Ok(engine);
                    }
                    Err(error) => error,
                };
            if !self.damaged.load(Ordering::Relaxed) {
                return Err(error);
            }
            let name = BackupName::of(&self.manifest);
            self.pass_over(&name, &format!("{error:#}"));
            if state.exists() {
                fs::remove_dir_all(state)?;
            }
            runtime.block_on(self.turn_to_older())?;
        }
    }

    /// Refuses an encrypted backup without a key.
    pub(super) fn check_key(&self) -> Result<(), UserError> {
        match self.is_encrypted() && self.keys.is_none() {
            true => Err(UserError::usage("the backup is encrypted")
                .remedy("specify the secret key file with --key-file")),
            false => Ok(()),
        }
    }

    fn is_encrypted(&self) -> bool {
        let header = self.manifest.header.as_ref();
        header.is_some_and(|header| header.encryption() == BackupEncryption::Age)
    }
}

/// A backup in words.
fn describe(backup: &BackupName) -> String {
    format!("revision {} at {}", backup.revision, restorable_time(backup.time_ms))
}

fn failed(error: Error) -> UserError {
    match error {
        Error::Settings(_) => UserError::usage(error.to_string()),
        _ => UserError::failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use aerodb_backup_target::{ObjectSealer, write_manifest};
    use aerodb_proto::BackupHeader;

    use super::*;

    /// Makes a backup without content, of this time, in a target that is a folder.
    pub(super) async fn add_backup(folder: &Path, cluster: &str, time_ms: u64) {
        let target = BackupTarget::open(&TargetSettings::Folder(folder.to_owned())).unwrap();
        let sealer = ObjectSealer::new(cluster, &[], [0; 32]).unwrap();
        let manifest = BackupManifest {
            header: Some(BackupHeader { revision: 9, time_ms, ..BackupHeader::default() }),
            index: 7,
            folder: sealer.folder().to_owned(),
            ..BackupManifest::default()
        };
        write_manifest(&target.place(cluster), &sealer, &manifest).await.unwrap();
    }

    /// The seconds that commands print are those that `--at` takes.
    #[tokio::test]
    async fn shown_time_of_a_backup_leads_to_it() {
        let folder = tempfile::tempdir().unwrap();
        let time_ms = 1_700_000_000_412;
        add_backup(folder.path(), "c1", time_ms).await;
        let from = folder.path().to_str().map(str::to_owned);
        let target = TargetArgs { from, cluster: None };
        let find = async |at: &str| target.find(at.parse().unwrap(), None).await.map(drop);
        find(&restorable_time(time_ms)).await.unwrap();
        let error = find("2023-11-14T22:13:20Z").await.unwrap_err().to_string();
        assert!(error.contains("2023-11-14T22:13:21Z"), "{error}");
    }
}
