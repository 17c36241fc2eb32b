//! Where, when and for how long a cluster keeps backups, as its admins have set it.

use aerodb_backup_target::{BackupPlace, BackupTarget, Error, ObjectSealer, TargetSettings};
use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::schedule::CronSchedule;
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

pub(crate) const PLAN: SystemCollection =
    SystemCollection { name: "_backup_plan", indexes: &[], history_seconds: 0 };
/// The only document there.
const ID: &str = "plan";

/// Backups that stay, of all groups together.
const KEPT_MAX: usize = 500;
/// When backups are made unless said otherwise.
pub(crate) const EVERY_NIGHT: &str = "0 3 * * *";

/// The retention policy. A backup is kept as long as any of these rules applies to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[schema(as = BackupsKept)]
pub struct BackupRetention {
    /// The number of recent backups to keep. Point-in-time recovery reaches back to the oldest.
    pub last: usize,
    /// The number of days for which the last backup of the day is kept.
    pub daily: usize,
    /// The number of weeks for which the last backup of the week is kept.
    pub weekly: usize,
    /// The number of months for which the last backup of the month is kept.
    pub monthly: usize,
}

impl BackupRetention {
    /// Refuses to keep no last backup, and more backups than a target can have.
    pub(crate) fn check(self) -> Result<(), Problem> {
        let Self { last, daily, weekly, monthly } = self;
        if last == 0 {
            return Err(Problem::parameter("keep", "`last` must be at least 1"));
        }
        let all = [last, daily, weekly, monthly];
        match all.iter().fold(0, |sum: usize, n| sum.saturating_add(*n)) > KEPT_MAX {
            true => Err(Problem::parameter(
                "keep",
                format!(
                    "the total must be at most {KEPT_MAX} backups across `last`, `daily`, \
                     `weekly` and `monthly`"
                ),
            )),
            false => Ok(()),
        }
    }
}

impl Default for BackupRetention {
    fn default() -> Self {
        Self { last: 7, daily: 7, weekly: 4, monthly: 6 }
    }
}

/// The plan by which a cluster backs itself up.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackupPlan {
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(crate) revision: u64,
    pub(crate) target: TargetSettings,
    /// As cron writes it.
    pub(crate) schedule: String,
    pub(crate) time_zone: String,
    pub(crate) keep: BackupRetention,
    /// Public keys that backups are encrypted for.
    #[serde(default)]
    pub(crate) recipients: Vec<String>,
    /// The cluster whose place in the target was marked. One that was restored has another place.
    pub(crate) cluster_id: String,
    /// A word in the target, by which each node sees that it reaches the same one.
    pub(crate) mark: String,
    /// The key of hashes that name objects: 64 hexadecimal digits.
    pub(crate) hash_key: String,
}

/// What a node needs to work with the target.
#[derive(Clone)]
pub(crate) struct OpenedTarget {
    pub(crate) place: BackupPlace,
    pub(crate) sealer: ObjectSealer,
}

/// The storage files of a fork can still contain the secrets that were deleted from it.
pub(crate) fn refuse_on_fork(state: &ApiState) -> Result<(), Problem> {
    if state.options().is_fork {
        let detail = "a fork cannot be backed up or forked again; use its source instead";
        return Err(Problem::new(Code::Forbidden, detail));
    }
    Ok(())
}

impl BackupPlan {
    /// The plan; `None` where there is none.
    pub fn read(view: &StateView) -> Result<Option<Self>, Problem> {
        PLAN.get(view, ID)
    }

    /// The plan that this node acts on. A cluster that was restored has none before it is released,
    /// and has a place of its own in the target.
    pub(crate) fn in_force(state: &ApiState) -> Result<Option<Self>, Problem> {
        let handle = state.handle();
        let is_suspended = handle.are_side_effects_suspended() || state.options().is_fork;
        let plan = Self::read(&*state.local()?)?.filter(|_| !is_suspended);
        Ok(plan.filter(|plan| *plan.cluster_id == *handle.cluster_id()))
    }

    /// Marks the place of a cluster that was restored from another one's backup, and is released.
    pub(crate) async fn take_over(state: &ApiState) -> Result<(), Problem> {
        let cluster_id = state.handle().cluster_id();
        let Some(plan) = Self::read(&*state.local()?)? else { return Ok(()) };
        if *plan.cluster_id == *cluster_id || state.handle().are_side_effects_suspended() {
            return Ok(());
        }
        let marking = async { plan.open(&cluster_id).await?.place.mark(&plan.mark).await };
        marking.await.map_err(|error| target_problem(&error))?;
        let plan = Self { cluster_id: cluster_id.to_string(), ..plan };
        state.write_as_service(plan.write()?, None).await.map(drop)
    }

    /// A write that puts the plan in the place of the one that it was made from.
    pub(crate) fn write(&self) -> Result<SystemWrite, Problem> {
        self.add_to(SystemWrite::new())
    }

    /// The same as a part of `write`.
    pub fn add_to(&self, write: SystemWrite) -> Result<SystemWrite, Problem> {
        let unchanged = match self.revision {
            0 => Condition::IfAbsent(true),
            revision => Condition::IfRevision(revision),
        };
        Ok(write.put(&PLAN, ID, self)?.when(unchanged))
    }

    /// Returns the plan with the marker of its target, after testing that objects can be written,
    /// read, listed and deleted there.
    pub async fn with_marked_target(self, cluster_id: &str) -> Result<Self, Problem> {
        let trying = async {
            BackupTarget::create_folder(&self.target).await?;
            let opened = self.open(cluster_id).await?;
            let mark = opened.place.marked(self.mark.clone()).await?;
            opened.place.check_listing_and_deletion(&self.mark).await?;
            opened.place.check_mark(&mark).await.map(|()| mark)
        };
        let mark = trying.await.map_err(|error| target_problem(&error))?;
        Ok(Self { mark, ..self })
    }

    /// Whether backups go on where `former` keeps them. Objects for other keys have a folder of
    /// their own, with a log of its own.
    pub fn continues(&self, former: Option<&Self>) -> bool {
        former.is_some_and(|former| {
            former.target.same_place(&self.target) && former.recipients == self.recipients
        })
    }

    /// A write that removes the plan.
    pub(crate) fn delete() -> Result<SystemWrite, Problem> {
        Ok(SystemWrite::new().delete(&PLAN, ID)?)
    }

    /// When backups are due.
    pub(crate) fn cron(&self) -> Result<CronSchedule, Problem> {
        CronSchedule::parse(&self.schedule, &self.time_zone)
            .map_err(|error| Problem::parameter("schedule", error.to_string()))
    }

    /// Opens the folder of the cluster in the target. Nothing is sent yet.
    pub(crate) async fn open(
        &self,
        cluster_id: &str,
    ) -> aerodb_backup_target::Result<OpenedTarget> {
        // A folder may be on another machine, which does not answer.
        let place = BackupTarget::open_in_time(self.target.clone()).await?.place(cluster_id);
        let mut hash_key = [0; 32];
        hex::decode_to_slice(&self.hash_key, &mut hash_key).map_err(|_| {
            Error::Settings(
                "the stored backup schedule has an invalid hash key: delete the schedule and \
                 create it again"
                    .to_owned(),
            )
        })?;
        let sealer = ObjectSealer::new(cluster_id, &self.recipients, hash_key)?;
        Ok(OpenedTarget { place, sealer })
    }

    /// Whether the target is the one that was marked. In the empty folder of a disk that is not
    /// mounted, everything is missing.
    pub(crate) async fn finds_mark(&self, cluster_id: &str) -> bool {
        match self.open(cluster_id).await {
            Ok(target) => target.place.check_mark(&self.mark).await.is_ok(),
            Err(_) => false,
        }
    }
}

/// A problem with the target that a client has named.
pub(crate) fn target_problem(error: &Error) -> Problem {
    Problem::new(Code::InvalidParameter, format!("target: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn folder_of_an_unmounted_disk_is_not_the_target() {
        let dir = tempfile::tempdir().unwrap();
        let plan = BackupPlan {
            revision: 0,
            target: TargetSettings::Folder(dir.path().into()),
            schedule: String::new(),
            time_zone: String::new(),
            keep: BackupRetention::default(),
            recipients: Vec::new(),
            cluster_id: "c".to_owned(),
            mark: "word".to_owned(),
            hash_key: "0".repeat(64),
        };
        assert!(!plan.finds_mark("c").await);
        plan.open("c").await.unwrap().place.mark("word").await.unwrap();
        assert!(plan.finds_mark("c").await);
        std::fs::remove_dir_all(dir.path().join("aerodb-backups")).unwrap();
        assert!(!plan.finds_mark("c").await);
    }
}
