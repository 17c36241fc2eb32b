//! `aerodb backup schedule` and `aerodb backup now`: the cluster backs itself up.

use aerodb_api::responses::{BackupRetention, RecoveryState, ScheduledBackups};
use aerodb_backup_target::TargetSettings;
use clap::Args;
use serde_json::{Value, json};

use super::keys;
use crate::shared::client::{ApiRequest, ConnectArgs, decode};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable};
use crate::shared::units;

const SCHEDULE: &str = "/admin/backups/schedule";
/// A restored cluster writes to no target before that.
const HELD: &str = "held until `aerodb cluster release`";

/// Arguments of `aerodb backup schedule`. Without options, the command shows the current status.
/// Omitted options keep their values.
#[derive(Debug, Args)]
pub(crate) struct ScheduleCommand {
    /// The backup destination: a directory shared by all nodes, or an s3://, gs:// or az:// URL.
    /// Credentials are read from the provider's standard environment variables and stored in the
    /// cluster
    #[arg(long, value_name = "DESTINATION")]
    to: Option<String>,
    /// The schedule as a cron expression (initially `0 3 * * *`)
    #[arg(long, value_name = "CRON")]
    cron: Option<String>,
    /// The time zone of --cron, such as Europe/Oslo (initially UTC)
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Number of recent backups to keep (initially 7). The oldest of them is the earliest point
    /// available for point-in-time recovery
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    keep_last: Option<u64>,
    /// The number of daily backups to keep (initially 7)
    #[arg(long, value_name = "N")]
    keep_daily: Option<u64>,
    /// The number of weekly backups to keep (initially 4)
    #[arg(long, value_name = "N")]
    keep_weekly: Option<u64>,
    /// The number of monthly backups to keep (initially 6)
    #[arg(long, value_name = "N")]
    keep_monthly: Option<u64>,
    /// Encrypt backups with this age public key (age1…), or with the keys in this file
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    recipient: Vec<String>,
    /// Disable encryption of new backups
    #[arg(long, conflicts_with = "recipient")]
    no_encryption: bool,
    /// Disable scheduled backups; existing backups are kept
    #[arg(long, conflicts_with_all = [
        "to", "cron", "time_zone", "keep_last", "keep_daily", "keep_weekly", "keep_monthly",
        "recipient", "no_encryption",
    ])]
    stop: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `aerodb backup now`.
#[derive(Debug, Args)]
pub(crate) struct NowCommand {
    #[command(flatten)]
    connect: ConnectArgs,
}

impl ScheduleCommand {
    /// The schedule to set in the place of the `former` one, which may be null. `None`: no option
    /// asks for a change.
    fn changed(&self, former: &Value) -> anyhow::Result<Option<Value>> {
        let mut named = json!({});
        if let Some(to) = &self.to {
            let target = TargetSettings::parse(to, &|name| std::env::var(name).ok());
            let target = match target.map_err(|error| UserError::usage(error.to_string()))? {
                // Nodes have other working folders.
                TargetSettings::Folder(path) => TargetSettings::Folder(std::path::absolute(path)?),
                store => store,
            };
            named["target"] = serde_json::to_value(target)?;
        }
        for (name, text) in [("schedule", &self.cron), ("time_zone", &self.time_zone)] {
            if let Some(text) = text {
                named[name] = text.as_str().into();
            }
        }
        let kept = [
            ("last", self.keep_last),
            ("daily", self.keep_daily),
            ("weekly", self.keep_weekly),
            ("monthly", self.keep_monthly),
        ];
        for (name, count) in kept {
            if let Some(count) = count {
                // The route takes groups that are left out as the usual ones.
                if named["keep"].is_null() {
                    named["keep"] = former.get("keep").cloned().unwrap_or_else(|| json!({}));
                }
                named["keep"][name] = count.into();
            }
        }
        if self.no_encryption {
            named["recipients"] = json!([]);
        } else if !self.recipient.is_empty() {
            let keys = keys::public_texts(&self.recipient)?;
            if keys.is_empty() {
                let error = UserError::usage("--recipient contains no public key");
                return Err(error.remedy("use --no-encryption for unencrypted backups").into());
            }
            named["recipients"] = keys.into();
        }
        if named == json!({}) {
            return Ok(None);
        }
        if self.to.is_none() && former.is_null() {
            let error = UserError::usage("no backup destination is configured");
            return Err(error.remedy("set one with --to").into());
        }
        // The route gives a new target the defaults for whatever is left out.
        for name in ["schedule", "time_zone", "keep", "recipients"] {
            if let (None, Some(value)) = (named.get(name), former.get(name)) {
                named[name] = value.clone();
            }
        }
        Ok(Some(named))
    }
}

pub(super) async fn run(command: ScheduleCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    if command.stop {
        client.send(&ApiRequest::delete(SCHEDULE)).await?;
        return Ok(output.result(&json!({ "schedule": null }), || {
            "scheduled backups are disabled".to_owned()
        })?);
    }
    let mut answer: Value = client.send(&ApiRequest::get(SCHEDULE)).await?.json()?;
    if let Some(body) = command.changed(&answer["schedule"])? {
        answer = client.send(&ApiRequest::put(SCHEDULE).json(&body)?).await?.json()?;
        return Ok(output.write_result(&answer, "saved the schedule", || describe(&answer))?);
    }
    output.try_result(&answer, || describe(&answer))
}

/// Has the cluster make its next backup now.
pub(super) async fn now(command: &NowCommand, output: CommandOutput) -> anyhow::Result<()> {
    let request = ApiRequest::read_with_body("/admin/backups/now");
    let client = command.connect.client()?;
    let mut answer: Value = client.send(&request).await?.json()?;
    let status: Value = client.send(&ApiRequest::get("/admin/backups")).await?.json()?;
    let is_held = status["outside_effects_held"] == true;
    answer["outside_effects_held"] = is_held.into();
    Ok(output.result(&answer, || match is_held {
        true => format!("the backup is {HELD}"),
        false => "backup started; run `aerodb backup schedule` to see its progress".to_owned(),
    })?)
}

/// Deletes the scheduled backup `id`.
pub(super) async fn delete(
    id: u64,
    connect: &ConnectArgs,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let path = format!("/admin/backups/scheduled/{id}");
    connect.client()?.send(&ApiRequest::delete(path)).await?;
    Ok(output.result(&json!({ "deleted": id }), || format!("deleted backup {id}"))?)
}

/// Describes what limits a restore; `None` if the archive is up to date.
fn describe_recovery(status: &ScheduledBackups) -> Option<String> {
    if !status.backups.iter().any(|backup| backup.time_ms.is_some()) {
        return Some("nothing: no backup has completed yet".to_owned());
    }
    let text = match (status.recovery, status.archived_until.as_deref()) {
        (Some(RecoveryState::Missing), _) => {
            "nothing: the backups are no longer in the destination; mount it, or set it again with --to \
             and run `aerodb backup now`"
        }
        (Some(RecoveryState::Damaged), _) => {
            "nothing: all backups in the destination failed verification"
        }
        (Some(RecoveryState::Unknown), None) => "unknown: the destination cannot be read",
        (Some(RecoveryState::Unknown), Some(until)) => {
            return Some(format!("unknown: the destination cannot be read; last archived {until}"));
        }
        (_, until) => return Some(format!("until {}: later writes are not archived", until?)),
    };
    Some(text.to_owned())
}

fn describe(response: &Value) -> Result<String, UserError> {
    let status: ScheduledBackups = decode(response)?;
    let restores = describe_recovery(&status).map(|text| format!("\nrestores   {text}"));
    let restores = restores.unwrap_or_default();
    let Some(schedule) = status.schedule else {
        return Ok("scheduled backups are not configured; set a destination with --to".to_owned());
    };
    let is_held = status.outside_effects_held;
    let next = if is_held { HELD.to_owned() } else { schedule.next_at.unwrap_or_default() };
    let warnings: Vec<_> = status.warnings.iter().map(|it| format!("\nwarning    {it}")).collect();
    let warnings = warnings.concat();
    let mut table = TextTable::new([
        ("due", Align::Left),
        ("id", Align::Right),
        ("revision", Align::Right),
        ("sent", Align::Right),
        ("state", Align::Left),
        ("error", Align::Whole),
    ]);
    for backup in status.backups {
        let state = match backup.state {
            _ if backup.is_missing => "missing".to_owned(),
            _ if backup.proven_ms.is_some() => "verified".to_owned(),
            state if is_held && state != "done" => "held".to_owned(),
            state => state,
        };
        let revision = backup.revision.map_or_else(String::new, |revision| revision.to_string());
        let sent = backup.sent_bytes.map_or_else(String::new, units::bytes);
        let id = backup.id.map_or_else(String::new, |id| id.to_string());
        table.row([backup.due_at, id, revision, sent, state, backup.error.unwrap_or_default()]);
    }
    let keys = schedule.recipients;
    let encrypted =
        if keys.is_empty() { "no".to_owned() } else { format!("for {}", keys.join(", ")) };
    let BackupRetention { last, daily, weekly, monthly } = schedule.keep;
    Ok(format!(
        "to         {}\nschedule   {} {}\nnext       {next}\nencrypted  {encrypted}\nkept       last {last}, daily {daily}, weekly {weekly}, monthly {monthly}{restores}{warnings}\n\n{table}",
        schedule.from, schedule.schedule, schedule.time_zone,
    ))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct ScheduleCommandLine {
        #[command(flatten)]
        command: ScheduleCommand,
    }

    fn changed(flags: &[&str], former: &Value) -> anyhow::Result<Option<Value>> {
        let parsed = ScheduleCommandLine::try_parse_from(["x"].iter().chain(flags))?;
        parsed.command.changed(former)
    }

    #[test]
    fn schedule_keeps_what_no_option_names() {
        let former = json!({
            "target": { "type": "folder", "path": "/enc" }, "from": "/enc",
            "schedule": "0 3 * * *", "time_zone": "Europe/Oslo", "recipients": ["age1x"],
            "keep": { "last": 3, "daily": 7, "weekly": 4, "monthly": 6 }, "next_at": null,
        });
        let mut expected = json!({
            "schedule": "0 4 * * *", "time_zone": "Europe/Oslo", "recipients": ["age1x"],
            "keep": { "last": 3, "daily": 7, "weekly": 4, "monthly": 6 },
        });
        let hour = ["--cron", "0 4 * * *"];
        assert_eq!(changed(&hour, &former).unwrap().unwrap(), expected);
        expected["target"] = json!({ "type": "folder", "path": "/enc" });
        let again = [&hour[..], &["--to", "/enc"]].concat();
        assert_eq!(changed(&again, &former).unwrap().unwrap(), expected);

        let plain = changed(&["--no-encryption", "--keep-daily", "9"], &former).unwrap().unwrap();
        assert_eq!(plain["recipients"], json!([]));
        assert_eq!(plain["keep"], json!({ "last": 3, "daily": 9, "weekly": 4, "monthly": 6 }));

        assert_eq!(changed(&[], &former).unwrap(), None);
        assert!(changed(&["--recipient", ""], &former).is_err(), "an empty variable");
        assert!(changed(&["--keep-last", "0"], &former).is_err());
        assert!(changed(&hour, &Value::Null).is_err(), "there is no target yet");
        let first = changed(&["--to", "/enc"], &Value::Null).unwrap().unwrap();
        assert_eq!(first, json!({ "target": { "type": "folder", "path": "/enc" } }));
        assert!(
            describe(&json!({ "schedule": former })).unwrap().contains("encrypted  for age1x\n")
        );
    }

    #[test]
    fn schedule_shows_a_recovery_window_only_if_a_backup_can_be_restored() {
        let check = |recovery: &str, backups: Value, expected: &str| {
            let text = describe(&json!({
                "schedule": { "from": "/enc" }, "backups": backups, "recovery": recovery,
                "archived_until": "2026-01-01T09:41:00Z",
            }))
            .unwrap();
            assert!(text.contains(&format!("\nrestores   {expected}")), "{text}");
        };
        let completed = || json!([{ "state": "done", "time_ms": 1 }]);
        check("available", completed(), "until 2026-01-01T09:41:00Z: ");
        check("no_backup", json!([]), "nothing: no backup has completed");
        check("missing", completed(), "nothing: the backups are no longer in the destination");
        check("damaged", completed(), "nothing: all backups");
        check("unknown", completed(), "unknown: the destination cannot be read; ");
        let current = json!({ "schedule": {}, "backups": completed(), "recovery": "available" });
        assert!(!describe(&current).unwrap().contains("restores"));
    }

    #[test]
    fn schedule_of_a_restored_cluster_is_shown_as_held() {
        let backups = json!([{ "due_at": "2026-01-01T03:00:00Z", "state": "running" }]);
        let schedule = json!({ "from": "/enc", "next_at": "2026-01-02T03:00:00Z" });
        let shown = |is_held: bool| {
            let answer = json!({
                "schedule": schedule, "backups": backups, "outside_effects_held": is_held,
            });
            describe(&answer).unwrap()
        };
        let held = shown(true);
        assert!(held.contains("next       held until `aerodb cluster release`"), "{held}");
        assert!(!held.contains("running"), "{held}");
        assert!(shown(false).contains("running"));
    }
}
