//! Reading a project on a thread of its own, while this one sends.

use std::sync::mpsc as jobs;

use aerodb_migration::{SourceError, SourceProject};
use tokio::sync::oneshot;

use super::source::{ProjectSource, SourceOptions};
use crate::shared::exit::UserError;

type ReadingJob = Box<dyn FnOnce(&mut dyn SourceProject) + Send>;

/// The thread that owns the project. It does one job after the other, and ends with this value.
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
                // A receiver that is gone needs no answer.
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

    /// Does a job on the thread. The answer comes when the job is done; the job begins at once, or
    /// after those before it.
    pub(super) fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut dyn SourceProject) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (done, answer) = oneshot::channel();
        let job: ReadingJob = Box::new(move |project| drop(done.send(job(project))));
        // A thread that has ended drops the job, and with it the other end of the answer.
        drop(self.jobs.send(job));
        answer
    }
}

/// Why a project cannot be read, for a person.
pub(super) fn unreadable(error: SourceError) -> UserError {
    let SourceError { place, problem, advice, .. } = error;
    let what = if place.is_empty() { problem } else { format!("{place}: {problem}") };
    let error = UserError::failed(what);
    if advice.is_empty() { error } else { error.remedy(advice) }
}
