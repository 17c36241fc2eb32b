//! Output of commands. Results go to standard output, everything around them to standard error, so
//! that results can be piped. This module is the only one that writes to either, which a test
//! enforces, and it sanitizes all text on the way.

mod sanitize;
mod table;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use clap::ValueEnum;
use indicatif::ProgressBar;
use serde::Serialize;

use crate::shared::exit::UserError;
use sanitize::sanitize;
pub(crate) use sanitize::{DataOutput, SanitizedFields, data_output, json_log_output};
pub(crate) use table::{Align, TextTable, cell};

/// The form of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    /// Human-readable tables and text.
    Table,
    /// JSON for scripts.
    Json,
    /// Variable assignments, for `aerodb status` only.
    Env,
}

/// Where commands put their results.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandOutput {
    format: OutputFormat,
    can_prompt: bool,
}

impl CommandOutput {
    /// Output in one form.
    pub(crate) fn new(format: OutputFormat) -> Self {
        Self { format, can_prompt: true }
    }

    /// Output for work that must not block: every question counts as declined.
    pub(crate) fn without_prompts(self) -> Self {
        Self { can_prompt: false, ..self }
    }

    /// Whether the result is wanted as variable assignments.
    pub(crate) fn is_env(self) -> bool {
        self.format == OutputFormat::Env
    }

    /// Whether a program reads the result.
    pub(crate) fn is_json(self) -> bool {
        self.format == OutputFormat::Json
    }

    /// Whether progress may be drawn: standard error is a terminal, and no program reads the
    /// result.
    pub(crate) fn shows_progress(self) -> bool {
        self.format == OutputFormat::Table && io::stderr().is_terminal()
    }

    /// A line of the result.
    pub(crate) fn line(self, text: impl Display) -> io::Result<()> {
        write_line(io::stdout().lock(), text)
    }

    /// The result as JSON, indented where a person looks at it.
    pub(crate) fn json(self, value: &impl Serialize) -> io::Result<()> {
        let text = if io::stdout().is_terminal() {
            serde_json::to_string_pretty(value)
        } else {
            serde_json::to_string(value)
        };
        self.line(text.map_err(io::Error::other)?)
    }

    /// The result: as JSON, or as the text that the second argument makes.
    pub(crate) fn result(
        self,
        value: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> io::Result<()> {
        if self.is_json() { self.json(value) } else { self.line(text()) }
    }

    /// Like [`CommandOutput::result`], for text that is made by decoding a response.
    pub(crate) fn try_result(
        self,
        value: &impl Serialize,
        text: impl FnOnce() -> Result<String, UserError>,
    ) -> anyhow::Result<()> {
        Ok(if self.is_json() { self.json(value) } else { self.line(text()?) }?)
    }

    /// Like [`CommandOutput::try_result`], after a successful write. A failure would invite the
    /// caller to repeat the write, so an unreadable response gives a warning and `summary`.
    pub(crate) fn write_result(
        self,
        value: &impl Serialize,
        summary: &str,
        text: impl FnOnce() -> Result<String, UserError>,
    ) -> io::Result<()> {
        self.result(value, || {
            text().unwrap_or_else(|error| {
                self.note(format_args!("warning: {error}"));
                summary.to_owned()
            })
        })
    }

    /// A remark beside the result, on standard error. Programs that read JSON get it there too: it
    /// never mixes.
    pub(crate) fn note(self, text: impl Display) {
        // An error means that standard error is gone, so it cannot be reported.
        let _ = write_line(io::stderr().lock(), text);
    }

    /// A remark for people only.
    pub(crate) fn hint(self, text: impl Display) {
        if !self.is_json() {
            self.note(text);
        }
    }

    /// Shows a prompt on standard error, without a line break.
    pub(crate) fn prompt(self, text: &str) -> io::Result<()> {
        let mut stderr = io::stderr().lock();
        write!(stderr, "{}", sanitize(text))?;
        stderr.flush()
    }

    /// Asks a question that is answered by yes or no. Without a terminal the answer is no.
    pub(crate) fn confirm(self, question: &str) -> io::Result<bool> {
        if !self.can_prompt || !io::stdin().is_terminal() {
            return Ok(false);
        }
        // Standard error must not stay locked: a node in this process logs to it.
        self.prompt(&format!("{question} [y/N] "))?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
    }
}

fn write_line(mut to: impl Write, text: impl Display) -> io::Result<()> {
    writeln!(to, "{}", sanitize(&text.to_string()))?;
    to.flush()
}

/// Sets the text beside a progress bar.
pub(crate) fn set_progress_message(bar: &ProgressBar, text: &str) {
    bar.set_message(sanitize(text).into_owned());
}

/// Prints a usage error or the help, and exits. An error quotes arguments, such as file names that
/// a shell has expanded.
pub(crate) fn exit_with_usage(error: &clap::Error) -> ! {
    let is_plain = |argument: &str| sanitize(argument) == argument;
    if error.use_stderr() && !std::env::args_os().all(|it| is_plain(&it.to_string_lossy())) {
        CommandOutput::new(OutputFormat::Table).note(error.render().to_string().trim_end());
        std::process::exit(error.exit_code());
    }
    error.exit()
}

/// Whether an error only says that the reader of our output has gone (`aerodb query … | head`).
pub(crate) fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == io::ErrorKind::BrokenPipe)
    })
}
