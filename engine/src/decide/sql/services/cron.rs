//! Creates, changes and removes the jobs of `pg_cron`. The API's scheduler runs them.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    CronChange, CronJobKey, ScanRequest, SqlError, SqlHost, SqlMeter, SqlStatement, SqlValue,
    StoredRow, split_job_command,
};

use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::{
    CRON_JOBS, CRON_JOBS_MAX, CronJob, JobSchedule, SQL_COLLECTION, TableKind,
};
use crate::decide::sql::host::{HostError, OverlayHost, stage_system_document};
use crate::decide::write::numbers::format_counter_id;
use crate::prepare::SystemCollection;
use crate::query::sql;
use crate::storage::error::Error;

/// The maximum size of a job's command.
const COMMAND_BYTES_MAX: usize = 8 << 10;
/// The maximum size of a job's name, and of its schedule.
const NAME_BYTES_MAX: usize = 255;
/// SQL work units for finding the first due time, and for parsing a byte of a command.
const SCHEDULE_UNITS: usize = 2_000;
const PARSE_UNITS_PER_BYTE: usize = 3;
/// The sequence of job IDs, which are never reused.
const JOB_IDS: &str = "cron.jobid_seq";
const SEQUENCES: SystemCollection =
    SystemCollection { name: SQL_COLLECTION, indexes: &[], history_seconds: 0 };

fn check_size(what: &str, text: &str, bytes_max: usize) -> Result<(), SqlError> {
    if text.len() > bytes_max {
        return Err(SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("a job's {what} can have {bytes_max} bytes"),
        )
        .restricted());
    }
    Ok(())
}

fn find_job_key(jobs: &[StoredRow], key: CronJobKey<'_>) -> Option<String> {
    // `jobid` is the first column of `cron.job`, and `jobname` is the last.
    let is_match = |job: &&StoredRow| match key {
        CronJobKey::Id(id) => job.values.first() == Some(&SqlValue::Int(id)),
        CronJobKey::Name(name) => job.values.last() == Some(&SqlValue::text(name)),
    };
    jobs.iter().find(is_match).map(|job| job.key.to_string())
}

fn require_job_key(jobs: &[StoredRow], key: CronJobKey<'_>) -> Result<String, SqlError> {
    find_job_key(jobs, key).ok_or_else(|| {
        let job = match key {
            CronJobKey::Id(id) => id.to_string(),
            CronJobKey::Name(name) => format!("'{name}'"),
        };
        // `pg_cron` raises this code, and migrations catch it.
        SqlError::new(sqlstate::INTERNAL_ERROR, format!("could not find valid entry for job {job}"))
    })
}

impl OverlayHost<'_, '_> {
    /// Applies `change`, and returns the ID of its job.
    pub(in crate::decide::sql) fn stage_cron_change(
        &mut self,
        change: &CronChange<'_>,
        meter: &mut SqlMeter,
    ) -> Result<i64, HostError> {
        let jobs = self.list_jobs(meter)?;
        let id = match *change {
            CronChange::Schedule { name: Some(name), .. }
                if find_job_key(&jobs, CronJobKey::Name(name)).is_some() =>
            {
                require_job_key(&jobs, CronJobKey::Name(name))?
            }
            CronChange::Schedule { .. } => self.take_job_id(jobs.len())?,
            CronChange::Alter { id, .. } => require_job_key(&jobs, CronJobKey::Id(id))?,
            CronChange::Unschedule(key) => require_job_key(&jobs, key)?,
        };
        let (target, number) =
            (self.ensure_collection(&CRON_JOBS)?, id.parse().unwrap_or_default());
        let existing = self.writer.overlay.document(target.id, &id)?;
        let mut job = match &existing {
            Some(record) => serde_json::from_slice(&record.body)
                .map_err(|error| Error::malformed("a scheduled job", error))?,
            None => CronJob { active: true, ..CronJob::default() },
        };
        let timing = (job.schedule.clone(), job.active);
        let (schedule, command) = match *change {
            CronChange::Schedule { name, schedule, command } => {
                check_size("name", name.unwrap_or_default(), NAME_BYTES_MAX)?;
                job.name = name.map(str::to_owned);
                (Some(schedule), Some(command))
            }
            CronChange::Alter { schedule, command, is_active, .. } => {
                job.active = is_active.unwrap_or(job.active);
                (schedule, command)
            }
            CronChange::Unschedule(_) => {
                self.writer.overlay.stage_document(target.id, &id, existing, None);
                return Ok(number);
            }
        };
        if let Some(command) = command {
            self.check_command(command, meter)?;
            command.clone_into(&mut job.command);
        }
        if let Some(schedule) = schedule {
            check_size("schedule", schedule, NAME_BYTES_MAX)?;
            schedule.clone_into(&mut job.schedule);
        }
        if existing.is_none() || (&timing.0, timing.1) != (&job.schedule, job.active) {
            meter.spend(SCHEDULE_UNITS)?;
            let parsed = JobSchedule::parse(&job.schedule).map_err(|reason| {
                SqlError::new(
                    sqlstate::INVALID_PARAMETER_VALUE,
                    format!("invalid schedule: {reason}"),
                )
            })?;
            let now_ms = self.writer.stamp.time_ms;
            job.due_ms = parsed.find_next_ms(now_ms, now_ms).filter(|_| job.active);
        }
        let fields =
            serde_json::to_vec(&job).map_err(|it| Error::malformed("a scheduled job", it))?;
        stage_system_document(self.writer, &target, (id, fields), existing)?;
        Ok(number)
    }

    fn list_jobs(&self, meter: &mut SqlMeter) -> Result<Vec<StoredRow>, HostError> {
        let (mut jobs, mut cursor) = (Vec::new(), None);
        let Some(table) = self.schema.find_service_view(TableKind::CronJobs) else {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_TABLE,
                "relation \"cron.job\" does not exist",
            )
            .into());
        };
        loop {
            let request = ScanRequest {
                rows_wanted: CRON_JOBS_MAX + 1,
                cursor,
                ..ScanRequest::new(&table.table, &[])
            };
            let page =
                sql::scan_page(&self.source(), table, &request, &DocumentAccess::Open, meter)?;
            jobs.extend(page.rows);
            cursor = page.next;
            if cursor.is_none() {
                return Ok(jobs);
            }
        }
    }

    fn take_job_id(&mut self, job_count: usize) -> Result<String, HostError> {
        if job_count >= CRON_JOBS_MAX {
            let message = format!("there can be {CRON_JOBS_MAX} scheduled jobs: unschedule one");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
                .restricted()
                .into());
        }
        self.ensure_collection(&SEQUENCES)?;
        let id = self.read_last_value(JOB_IDS)?.unwrap_or(0) + 1;
        self.sequences.insert(JOB_IDS.to_owned(), id);
        Ok(format_counter_id(id.cast_unsigned()))
    }

    /// Checks the size of a job's command. A syntax error is only a warning, because `pg_cron`
    /// accepts any command.
    fn check_command(&mut self, command: &str, meter: &mut SqlMeter) -> Result<(), SqlError> {
        check_size("command", command, COMMAND_BYTES_MAX)?;
        meter.spend(command.len() * PARSE_UNITS_PER_BYTE)?;
        let parsed = split_job_command(command).and_then(|statements| {
            statements.iter().try_for_each(|statement| SqlStatement::parse(statement).map(drop))
        });
        if let Err(error) = parsed {
            let message = format!("every run of this job will fail: {}", error.message);
            self.report_notice("warning", &message);
        }
        Ok(())
    }
}
