//! How a cluster backs itself up, as the file `settings/backups` of a project.

use aerodb_backup_target::TargetSettings;
use aerodb_engine::StateView;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::plan::{BackupPlan, BackupRetention, EVERY_NIGHT, refuse_on_fork};
use aerodb_api_core::project::{FileSchema, ProjectSecrets, file_of, read_file, secret_name};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The path of the file.
pub const BACKUPS_FILE: &str = "settings/backups";
/// Members of a target that are secret, of all kinds of targets.
const SECRETS: [&str; 4] =
    ["secret_access_key", "session_token", "service_account_key", "access_key"];

/// The backup schedule, with the fields of `PUT /admin/backups/schedule`.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BackupsFile {
    /// The destination: `{"type":"folder","path":"/backups"}`, or an object store.
    #[schema(value_type = Object)]
    target: Value,
    /// A cron expression. The default is `0 3 * * *`.
    #[serde(default = "every_night")]
    schedule: String,
    /// An IANA time zone, such as `Europe/Oslo`. The default is `UTC`.
    #[serde(default = "utc")]
    time_zone: String,
    #[serde(default)]
    keep: BackupRetention,
    /// The age public keys to encrypt backups with.
    #[serde(default)]
    recipients: Vec<String>,
}

fn every_night() -> String {
    EVERY_NIGHT.to_owned()
}

fn utc() -> String {
    "UTC".to_owned()
}

/// The JSON Schema of the file.
pub fn describe_backups_file() -> FileSchema {
    FileSchema::of::<BackupsFile>(BACKUPS_FILE)
}

/// The file, where the cluster backs itself up.
pub fn backups_file(view: &StateView) -> Result<Option<Value>, Problem> {
    BackupPlan::read(view)?.as_ref().map(file).transpose()
}

fn file(plan: &BackupPlan) -> Result<Value, Problem> {
    let mut target = file_of(&plan.target)?;
    for name in SECRETS {
        if let Some(secret) = target.get_mut(name) {
            *secret = secret_name(&["backup", name]).into();
        }
    }
    file_of(&BackupsFile {
        target,
        schedule: plan.schedule.clone(),
        time_zone: plan.time_zone.clone(),
        keep: plan.keep,
        recipients: plan.recipients.clone(),
    })
}

/// What a file comes to: the plan in the place of the former one, the file as a pull writes it, and
/// whether a secret gets another value. The target is not tried yet.
pub fn plan_backups(
    state: &ApiState,
    view: &StateView,
    wanted: Value,
    secrets: &mut ProjectSecrets,
) -> Result<(BackupPlan, Value, bool), Problem> {
    let mut wanted: BackupsFile = read_file(wanted)?;
    let former = BackupPlan::read(view)?;
    let known = former.as_ref().map(|former| file_of(&former.target)).transpose()?;
    let known = known.unwrap_or_default();
    for name in SECRETS {
        let Some(secret) = wanted.target.get_mut(name) else { continue };
        let member = format!("/target/{name}");
        let text =
            secret.as_str().ok_or_else(|| Problem::parameter(&member, "expected a string"))?;
        let known = match &known[name] {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            key => Some(key.to_string()),
        };
        let expected = secret_name(&["backup", name]);
        *secret = secrets.named_value(&member, text, &expected, known.as_deref())?.into();
    }
    let target: TargetSettings =
        read_file(wanted.target).map_err(|problem| problem.under_path("/target"))?;
    wanted.keep.check()?;
    let random = || {
        let mut bytes = [0; 32];
        state.handle().random(&mut bytes);
        hex::encode(bytes)
    };
    let plan = BackupPlan {
        revision: former.as_ref().map_or(0, |former| former.revision),
        target,
        schedule: wanted.schedule,
        time_zone: wanted.time_zone,
        keep: wanted.keep,
        recipients: wanted.recipients,
        cluster_id: state.handle().cluster_id().to_string(),
        mark: random(),
        // Objects that are there already keep their names.
        hash_key: former.as_ref().map_or_else(random, |former| former.hash_key.clone()),
    };
    plan.cron()?;
    let shown = file(&plan)?;
    let has_new_secret = SECRETS.iter().any(|name| {
        let (new, old) = (file_of(&plan.target).unwrap_or_default(), &known);
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        text(&new[*name]) != text(&old[*name])
    });
    let before = former.as_ref().map(file).transpose()?;
    let is_changed = has_new_secret || before.as_ref() != Some(&shown);
    if is_changed {
        refuse_on_fork(state)?;
    }
    if is_changed && state.handle().are_side_effects_suspended() {
        let detail = "this cluster was restored from a backup; run `aerodb cluster release` before scheduling backups";
        return Err(Problem::new(Code::Conflict, detail));
    }
    Ok((plan, shown, has_new_secret))
}
