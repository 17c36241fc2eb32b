//! `aerodb backup list --from`.

use aerodb_backup_target::{BackupName, BackupPlace, backups, read_manifest};
use aerodb_proto::BackupEncryption;
use serde_json::{Value, json};

use super::log_end::LogEnd;
use super::{TargetArgs, failed};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable};
use crate::shared::units;
use crate::tools::backup::files::{restorable_time, time};

/// Lists the backups of each cluster, the newest first, and says how far the log goes on from them.
pub(in crate::tools::backup) async fn list(
    target: &TargetArgs,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let mut clusters = Vec::new();
    for (id, place) in target.places().await? {
        clusters.push(ClusterBackups::read(id, &place).await?);
    }
    let value: Vec<_> = clusters.iter().map(ClusterBackups::json).collect();
    Ok(output.result(&json!({ "clusters": value }), || text(&clusters))?)
}

/// What a cluster has in a target.
struct ClusterBackups {
    cluster_id: String,
    /// The newest first.
    backups: Vec<ListedBackup>,
    /// Until when the log goes on from the newest backup.
    log_until: Option<String>,
    log_has_gap: bool,
}

/// A backup as it is shown.
struct ListedBackup {
    name: BackupName,
    content_bytes: u64,
    sent_bytes: u64,
    /// What is wrong with it, or whether it is encrypted.
    state: String,
}

impl ClusterBackups {
    async fn read(cluster_id: String, place: &BackupPlace) -> Result<Self, UserError> {
        let names = backups(place).await.map_err(failed)?;
        let (mut backups, mut newest) = (Vec::new(), None);
        for name in names.into_iter().rev() {
            let manifest = read_manifest(place, &name).await;
            let state = match &manifest {
                Err(error) => error.to_string(),
                Ok(manifest) => {
                    newest.get_or_insert_with(|| (manifest.folder.clone(), manifest.index));
                    let header = manifest.header.clone().unwrap_or_default();
                    match header.encryption() {
                        BackupEncryption::Age => "encrypted".to_owned(),
                        BackupEncryption::None => String::new(),
                    }
                }
            };
            let manifest = manifest.unwrap_or_default();
            let content_bytes = manifest.header.map_or(0, |header| header.content_bytes);
            let sent_bytes = manifest.sent_bytes;
            backups.push(ListedBackup { name, content_bytes, sent_bytes, state });
        }
        let (mut log_until, mut log_has_gap) = (None, false);
        if let Some((folder, index)) = &newest {
            let end = LogEnd::find(place, folder, *index).await.map_err(failed)?;
            (log_until, log_has_gap) = (end.written_ms.map(time), end.has_gap);
        }
        Ok(Self { cluster_id, backups, log_until, log_has_gap })
    }

    fn json(&self) -> Value {
        let backups = self.backups.iter().map(|backup| {
            json!({
                "time": restorable_time(backup.name.time_ms), "revision": backup.name.revision,
                "index": backup.name.index, "content_bytes": backup.content_bytes,
                "sent_bytes": backup.sent_bytes, "state": backup.state,
            })
        });
        json!({
            "cluster_id": self.cluster_id, "backups": backups.collect::<Vec<_>>(),
            "log_until": self.log_until, "log_has_gap": self.log_has_gap,
        })
    }

    fn text(&self) -> String {
        if self.backups.is_empty() {
            return "no backup has completed yet".to_owned();
        }
        let mut table = TextTable::new([
            ("time", Align::Left),
            ("revision", Align::Right),
            ("restored", Align::Right),
            ("sent", Align::Right),
            ("state", Align::Whole),
        ]);
        for backup in &self.backups {
            table.row([
                restorable_time(backup.name.time_ms),
                backup.name.revision.to_string(),
                units::bytes(backup.content_bytes),
                units::bytes(backup.sent_bytes),
                backup.state.clone(),
            ]);
        }
        match &self.log_until {
            _ if self.log_has_gap => {
                let until = self.log_until.as_deref().unwrap_or("the newest backup");
                format!(
                    "{table}\n\nThe log has a gap after {until}: point-in-time recovery resumes \
                     with the next backup"
                )
            }
            Some(until) => {
                format!(
                    "{table}\n\nPoint-in-time recovery is available until {until}: use restore \
                     --at"
                )
            }
            None => table.to_string(),
        }
    }
}

/// The backups of one cluster, or those of several under their ids.
fn text(clusters: &[ClusterBackups]) -> String {
    if let [only] = clusters {
        return only.text();
    }
    let parts =
        clusters.iter().map(|one| format!("cluster {}\n\n{}\n\n", one.cluster_id, one.text()));
    format!(
        "{}To restore one of these clusters, select it with --cluster",
        parts.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::super::tests::add_backup;
    use super::*;

    #[tokio::test]
    async fn backups_of_several_clusters_are_listed_by_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let time_ms = 1_797_929_580_412;
        for (cluster, time_ms) in [("c1", time_ms), ("c2", time_ms + 60_000)] {
            add_backup(folder.path(), cluster, time_ms).await;
        }
        let list = async |cluster: Option<&str>| {
            let from = folder.path().to_str().map(str::to_owned);
            let target = TargetArgs { from, cluster: cluster.map(str::to_owned) };
            let mut found = Vec::new();
            for (id, place) in target.places().await.unwrap() {
                found.push(ClusterBackups::read(id, &place).await.unwrap());
            }
            text(&found)
        };
        let (all, one) = (list(None).await, list(Some("c2")).await);
        let positions = ["cluster c1", "T08:53:01Z", "cluster c2", "T08:54:01Z", "--cluster"];
        let positions = positions.map(|part| all.find(part).unwrap());
        assert!(positions.is_sorted(), "{all}");
        assert!(one.contains("T08:54:01Z") && !one.contains("T08:53:01Z"), "{one}");
    }
}
