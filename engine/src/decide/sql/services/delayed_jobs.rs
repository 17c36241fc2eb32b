//! Schedules and cancels delayed jobs for `jobs.schedule` and `jobs.cancel`. They are staged like
//! rows, so they commit and roll back with the statement's other writes.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{NewJob, SqlError, SqlMeter};

use crate::catalog::delayed_jobs::{
    InvalidJob, JobTarget, PENDING_JOBS, PendingJob, STARTED_JOBS, check_job_capacity,
    compute_job_id,
};
use crate::decide::sql::host::{HostError, OverlayHost, stage_system_document};
use crate::decide::sql::staging::check_unspilled_memory;
use crate::storage::error::Error;
use crate::storage::state;
use crate::storage::state::record::DocumentRecord;

/// A lookup costs `LOOKUP_UNITS` SQL work units, plus one for each `BYTES_PER_UNIT` of the
/// document.
const LOOKUP_UNITS: usize = 16;
const BYTES_PER_UNIT: usize = 256;

fn refuse_argument(InvalidJob { argument, message }: InvalidJob) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid job: {argument}: {message}"))
}

impl OverlayHost<'_, '_> {
    pub(in crate::decide::sql) fn stage_new_job(
        &mut self,
        new: NewJob<'_>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let target = JobTarget::parse(new.target).map_err(refuse_argument)?;
        let times = (new.due_ms, self.writer.stamp.time_ms);
        let job = PendingJob::new((new.target, new.key), new.payload, times, self.writer.limits)
            .map_err(refuse_argument)?;
        if self.find_job_document(target.collection, target.name, meter)?.is_none() {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, target.describe_missing()).into());
        }
        let existing = self.find_job_document(PENDING_JOBS.name, &job.id, meter)?;
        if existing.is_none() {
            self.check_queue_capacity()?;
        } else if !new.replaces {
            return Ok(());
        }
        if self.writer.overlay.spill.is_allowed {
            check_unspilled_memory(self.writer.overlay.measure_memory())?;
        }
        let jobs = self.ensure_collection(&PENDING_JOBS)?;
        let fields = serde_json::to_vec(&job).map_err(|error| Error::malformed("a job", error))?;
        Ok(stage_system_document(self.writer, &jobs, (job.id, fields), existing)?)
    }

    /// Returns whether the job was pending.
    pub(in crate::decide::sql) fn stage_job_cancellation(
        &mut self,
        (target, key): (&str, &str),
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        let id = compute_job_id(target, key);
        let existing = self.find_job_document(PENDING_JOBS.name, &id, meter)?;
        if existing.is_none() {
            return Ok(false);
        }
        let jobs = self.ensure_collection(&PENDING_JOBS)?;
        self.writer.overlay.stage_document(jobs.id, &id, existing, None);
        Ok(true)
    }

    fn find_job_document(
        &self,
        collection: &str,
        id: &str,
        meter: &mut SqlMeter,
    ) -> Result<Option<DocumentRecord>, HostError> {
        let overlay = &*self.writer.overlay;
        let Some(collection) = overlay.catalog().get(collection) else { return Ok(None) };
        let found = overlay.document(collection.id, id)?;
        meter
            .spend(LOOKUP_UNITS + found.as_ref().map_or(0, |it| it.body.len()) / BYTES_PER_UNIT)?;
        Ok(found)
    }

    /// Fails if the job queue is full. Only applied jobs are counted, so commands in flight can
    /// exceed the limit.
    fn check_queue_capacity(&self) -> Result<(), HostError> {
        let overlay = &*self.writer.overlay;
        let (snapshot, mut jobs, mut bytes) = (overlay.snapshot(), 0, 0);
        for name in [PENDING_JOBS.name, STARTED_JOBS.name] {
            let Some(queue) = overlay.catalog().get(name) else { continue };
            let counts = state::collection_counts(&|key| snapshot.get(state::META, key), queue.id)?;
            jobs += counts.documents;
            bytes += counts.bytes;
        }
        // `WHEN OTHERS` can catch this, so that an application can write without its job.
        check_job_capacity(jobs, bytes)
            .map_err(|message| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).into())
    }
}
