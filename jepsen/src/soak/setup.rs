//! Loads the task tracker and schedules its backups, and checks both after the run.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::Cluster;
use cluster_tests::users::AppUser;
use futures::{TryStreamExt, stream};
use serde_json::json;

use super::{AppSoakArgs, RECOVERY_TIME_MAX};

/// The tasks that `seed_team` in schema.sql creates.
pub(super) const TEAM_TASKS: u64 = 150;
const CONCURRENT_SEEDS_MAX: usize = 3;
const BACKUP_SCHEDULE: &str = "/admin/backups/schedule";
/// The last two, the latest verified one, and one that is in progress or about to be deleted.
const KEPT_BACKUPS_MAX: usize = 4;
/// How long a backup and its verification may take.
const BACKUP_TIME_MAX: Duration = Duration::from_secs(900);

pub(super) fn locate_backups(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("backups")
}

/// Returns the users. Each belongs to the team and organization with the number of its position.
pub(super) async fn install_app(args: &AppSoakArgs, cluster: &Cluster) -> Result<Vec<AppUser>> {
    let users = cluster.install_user_app(args.users as usize).await?;
    cluster.define_sql(include_str!("schema.sql")).await?;
    let admin = &cluster.client(1);
    let seeds = (0..args.tasks / TEAM_TASKS).map(|team| {
        Ok(match users.get(team as usize) {
            Some(user) => format!("select seed_team({team}, {team}, '{}')", user.id()),
            // Every tenth team joins organization 0, which makes it much larger than the others.
            None if team.is_multiple_of(10) => {
                format!("select seed_team({team}, 0, make_id({team}))")
            }
            None => format!("select seed_team({team}, {team}, make_id({team}))"),
        })
    });
    stream::iter(seeds)
        .try_for_each_concurrent(CONCURRENT_SEEDS_MAX, |sql| async move {
            cluster.wait_until(RECOVERY_TIME_MAX, &sql, || admin.query_rows(&sql)).await.map(drop)
        })
        .await?;
    cluster.define_sql(include_str!("triggers.sql")).await?;

    eprintln!("taking the first backup");
    let schedule = json!({
        "target": { "type": "folder", "path": locate_backups(cluster) },
        "schedule": "*/3 * * * *",
        "keep": { "last": 2, "daily": 0, "weekly": 0, "monthly": 0 },
    });
    admin.put(BACKUP_SCHEDULE, &schedule).await?.ok()?;
    wait_for_backup(cluster).await?;
    Ok(users)
}

/// Waits for a scheduled backup that contains everything written so far.
async fn wait_for_backup(cluster: &Cluster) -> Result<()> {
    let admin = cluster.client(1);
    let revision = cluster.status(1).await?["revision"].as_u64();
    let is_backed_up = || async {
        let status = admin.get(BACKUP_SCHEDULE).await?.ok()?.body;
        let mut backups = status["backups"].as_array().into_iter().flatten();
        let is_done = backups.any(|backup| {
            backup["revision"].as_u64() >= revision
                && backup["state"] == "done"
                && backup["error"].is_null()
        });
        ensure!(is_done, "{status}");
        Ok(())
    };
    cluster.wait_until(BACKUP_TIME_MAX, "a scheduled backup", is_backed_up).await
}

/// Checks that no seeded task is missing, that backups still run, and that all replicas are equal.
pub(super) async fn verify_final_state(args: &AppSoakArgs, cluster: &Cluster) -> Result<()> {
    eprintln!("verifying the final state");
    let admin = cluster.client(1);
    let count = admin.query_rows("select count(*) from tasks where description <> ''").await?;
    let seeded = args.tasks / TEAM_TASKS * TEAM_TASKS;
    ensure!(count[0][0] == seeded, "expected {seeded} seeded tasks, found {count}");
    wait_for_backup(cluster).await?;
    let status = admin.get(BACKUP_SCHEDULE).await?.ok()?.body;
    let kept = status["backups"].as_array().map_or(0, Vec::len);
    ensure!(kept <= KEPT_BACKUPS_MAX, "old backups are not deleted: {status}");
    // Digests are comparable only while nothing writes.
    admin.delete(BACKUP_SCHEDULE).await?.ok()?;
    admin.query_rows("select cron.unschedule('prune-audit-log')").await?;
    cluster.wait_converged(BACKUP_TIME_MAX).await.map(drop)
}
