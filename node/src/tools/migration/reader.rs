//! Runs the blocking reads of the source on a dedicated thread, so that reading overlaps with
//! sending.

use std::sync::mpsc as jobs;

use aerodb_migration::{SourceError, SourceProject};
use tokio::sync::oneshot;

use super::source::{ProjectSource, SourceOptions};
use crate::shared::exit::UserError;

type ReadingJob = Box<dyn FnOnce(&mut dyn SourceProject) + Send>;

/// A handle to the thread that owns the source. The thread runs jobs in order, and exits after the
/// handle is dropped.
pub(super) struct ProjectReader {
    jobs: jobs::Sender<ReadingJob>,
}

impl ProjectReader {
    /// Opens a project on its thread.
    pub(super) async fn open(
        source: ProjectSource,
        options: SourceOptions,
    ) -> anyhow::Result<Self> {
        let (jobs, todo) = jobs::channel::<ReadingJob>();
        let (opened, is_open) = oneshot::channel();
        std::thread::Builder::new().name("project reader".to_owned()).spawn(move || {
            let mut project = match source.open(options) {
                Ok(project) => project,
                // The caller may have dropped the receiver.
                Err(error) => return drop(opened.send(Err(error))),
            };
            if opened.send(Ok(())).is_ok() {
                for job in todo {
                    job(&mut *project);
                }
            }
        })?;
        is_open.await?.map_err(unreadable)?;
        Ok(Self { jobs })
    }

    /// Queues a job, which runs even if the returned receiver of its result is not polled.
    pub(super) fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut dyn SourceProject) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (done, answer) = oneshot::channel();
        let job: ReadingJob = Box::new(move |project| drop(done.send(job(project))));
        // If the thread has exited, the job is dropped and the receiver gets an error.
        drop(self.jobs.send(job));
        answer
    }
}

/// Converts a source error to a user-facing error.
pub(super) fn unreadable(error: SourceError) -> UserError {
    let SourceError { place, problem, advice, .. } = error;
    let what = if place.is_empty() { problem } else { format!("{place}: {problem}") };
    let error = UserError::failed(what);
    if advice.is_empty() { error } else { error.remedy(advice) }
}
