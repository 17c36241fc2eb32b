//! Message for an import that stopped before its end: how much of the file is imported, and how to
//! go on.

use crate::shared::exit::{Exit, UserError};

/// Why an import stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopCause {
    /// A record is refused.
    Record,
    /// The file cannot be read on.
    File,
    /// The user interrupted it, or the cluster is away.
    Outside,
}

/// An import that stopped.
#[derive(Debug)]
pub(super) struct StoppedImport {
    pub(super) cause: StopCause,
    /// The line that it stopped at.
    pub(super) line: u64,
    pub(super) why: String,
    pub(super) exit: Exit,
}

/// Remaining part of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ImportRemainder {
    /// Nothing was imported: the next run starts over.
    Nothing,
    /// The next run goes on from there.
    Resumable,
    /// Earlier records are imported, but a later run cannot know it.
    Piped,
}

impl StoppedImport {
    /// The error for a person.
    pub(super) fn advice(self, left: ImportRemainder) -> UserError {
        let Self { cause, line, why, exit } = self;
        let pass_over = if cause == StopCause::Record {
            "; use --on-error skip to skip invalid records"
        } else {
            ""
        };
        let remedy = match (cause, left) {
            (StopCause::Record | StopCause::File, ImportRemainder::Nothing) => {
                format!("nothing was imported: fix the error and rerun the command{pass_over}")
            }
            (StopCause::Record | StopCause::File, ImportRemainder::Resumable) => {
                format!(
                    "fix the error and rerun the command to resume{pass_over}; use --restart to \
                     start over"
                )
            }
            (StopCause::Record | StopCause::File, ImportRemainder::Piped) => {
                format!(
                    "the records before that line were imported: fix the error and import the \
                     rest{pass_over}"
                )
            }
            (StopCause::Outside, ImportRemainder::Nothing) => {
                "nothing was imported: rerun the command".to_owned()
            }
            (StopCause::Outside, ImportRemainder::Resumable) => {
                "rerun the command to resume, or add --restart to start over".to_owned()
            }
            (StopCause::Outside, ImportRemainder::Piped) => {
                "an import from standard input cannot be resumed; import from a file instead"
                    .to_owned()
            }
        };
        UserError::failed(format!("the import stopped at line {line}"))
            .why(why)
            .remedy(remedy)
            .with_exit(exit)
    }
}
