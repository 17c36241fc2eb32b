//! `aerodb export`: a collection as a file, all of it at one revision. Output from before an
//! interruption is kept beside the file (`file`, `progress`), and the same command goes on with it.

mod csv;
mod file;
mod format;
mod progress;

use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use aerodb_api::PageSize;
use aerodb_file_formats::SqlFileColumn;
use clap::Args;
use indicatif::ProgressBar;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, Error, segment};
use crate::shared::exit::UserError;
use crate::shared::output::{CommandOutput, data_output};
use crate::shared::units;
use crate::tools::commands::query_args::{self, AsOf};
use crate::tools::progress_bar::build_bar;
use file::{ExportPaths, ExportTarget};
use format::{ExportForm, ExportFormat, ExportWriter};
use progress::{ExportCounts, ExportPosition, ExportProgress, ExportSettings};

/// The largest page that a node gives.
const PAGE_DOCUMENTS: usize = 1_000;

/// Arguments of `aerodb export`.
#[derive(Debug, Args)]
pub(crate) struct ExportCommand {
    /// Collection name
    collection: String,
    /// Output format
    #[arg(long, short, value_enum, default_value = "jsonl")]
    format: ExportFormat,
    /// Whether a SQL table is exported as documents or as rows
    #[arg(long, value_enum, default_value = "document")]
    form: ExportForm,
    /// Output file. The file appears only when the export is complete; rerun the command to resume
    /// an interrupted export [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Start over instead of resuming an interrupted export
    #[arg(long)]
    restart: bool,
    /// Export only documents that match this filter, such as '{"age": {"$gte": 21}}'
    #[arg(long, value_name = "JSON")]
    filter: Option<String>,
    /// Comma-separated fields to export, such as name,address.city
    #[arg(long, value_name = "FIELDS")]
    select: Option<String>,
    /// Read the collection as of a revision or snapshot
    #[arg(long, value_name = "REVISION|SNAPSHOT")]
    as_of: Option<AsOf>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// A page as it comes. Documents stay as they are written.
#[derive(Deserialize)]
struct ExportPage {
    items: Vec<Box<RawValue>>,
    #[serde(default)]
    columns: Vec<SqlFileColumn>,
    next_cursor: Option<String>,
    revision: Option<u64>,
    count: Option<u64>,
}

/// Exports a collection.
pub(crate) async fn run(command: ExportCommand, output: CommandOutput) -> anyhow::Result<()> {
    command.filter.as_deref().map(query_args::filter).transpose()?;
    let client = command.connect.patient_client()?;
    let mut pages =
        ExportPages { client: &client, command: &command, size: PageSize::new(PAGE_DOCUMENTS) };
    let begun = Instant::now();
    let settings = ExportSettings::of(&command);
    let paths = ExportPaths::of(command.out.as_deref());
    let earlier = match &paths {
        Some(paths) if !command.restart => progress::load_resumable(paths, &settings)?,
        _ => None,
    };
    let resumed = earlier.is_some();
    let (mut place, page) = match earlier {
        Some(place) => (place, None),
        None => {
            // Nothing is made before it is answered: an error of the first request leaves no file
            // behind.
            let page = pages.read(None).await?;
            let (revision, count) = (page.revision, page.count);
            (
                ExportPosition { revision, count, cursor: None, written: ExportCounts::default() },
                Some(page),
            )
        }
    };
    if resumed {
        let (done, at) = (
            units::plural(place.written.documents, "document"),
            place.revision.unwrap_or_default(),
        );
        output
            .hint(format!("resuming after {done}, at revision {at} (use --restart to start over)"));
    }
    let target = match (&paths, command.format) {
        (Some(paths), _) => ExportTarget::part(paths, place.written.bytes)?,
        (None, ExportFormat::Csv) if command.form == ExportForm::Document => {
            ExportTarget::unnamed()?
        }
        (None, _) => ExportTarget::stdout(),
    };
    let mut writer = ExportWriter::new(command.format, command.form, target, place.written.clone());
    let mut progress = ExportProgress::new(paths.clone(), settings);
    let bar = bar(output, &place);
    let walked = walk(&mut pages, page, &mut place, &mut writer, &mut progress, &bar).await;
    bar.finish_and_clear();
    let walked = walked.and_then(|()| progress.save(&mut writer, &place));
    if let Err(error) = walked {
        return Err(left(&place, writer, progress, error));
    }
    writer.finish(paths.as_ref())?;
    summary(&command, &place, resumed, begun.elapsed(), output)
}

/// Reads page after page from `place` on and writes them. `place` is behind the last page that was
/// written as a whole.
async fn walk(
    pages: &mut ExportPages<'_>,
    mut page: Option<ExportPage>,
    place: &mut ExportPosition,
    writer: &mut ExportWriter,
    progress: &mut ExportProgress,
    bar: &ProgressBar,
) -> anyhow::Result<()> {
    let stop = interrupted(progress.is_resumable());
    tokio::pin!(stop);
    loop {
        let now = match (page.take(), place.cursor.clone()) {
            (Some(page), _) => page,
            (None, None) => return Ok(()),
            (None, Some(cursor)) => tokio::select! {
                page = pages.read(Some(cursor)) => page.map_err(|error| gone(error, place))?,
                () = &mut stop => return Err(UserError::failed("the export was interrupted").into()),
            },
        };
        if now.revision != place.revision {
            anyhow::bail!(
                "the response pages have different revisions: {:?} and {:?}",
                place.revision,
                now.revision
            );
        }
        writer.write_page(&now.items, &now.columns)?;
        place.written = writer.written().clone();
        place.cursor = now.next_cursor;
        bar.set_position(place.written.documents);
        progress.save_if_due(writer, place)?;
        if place.cursor.is_none() {
            return Ok(());
        }
    }
}

/// Returns once the user presses Ctrl-C. Where nothing could be kept for later, the process simply
/// ends by it.
async fn interrupted(resumable: bool) {
    if !resumable || tokio::signal::ctrl_c().await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// The error of a page behind the first one. A cursor that is not good any more will never be.
fn gone(error: anyhow::Error, place: &ExportPosition) -> anyhow::Error {
    let problem = error.downcast_ref::<Error>().and_then(Error::problem);
    let Some(problem) =
        problem.filter(|problem| matches!(problem.code().as_str(), "compacted" | "invalid_cursor"))
    else {
        return error;
    };
    let at = place.revision.unwrap_or_default();
    UserError::failed(format!("cannot finish the export at revision {at}; it must be restarted"))
        .why(problem.reason())
        .remedy(
            "use --restart; for long exports, increase the history retention (`collection update \
             --history`)",
        )
        .into()
}

/// Message for an export that stopped before its end.
fn left(
    place: &ExportPosition,
    mut writer: ExportWriter,
    mut progress: ExportProgress,
    error: anyhow::Error,
) -> anyhow::Error {
    let final_word = error.downcast_ref::<UserError>().is_some_and(UserError::has_remedy);
    // Where it cannot be kept how far the export is (a full disk), what was kept before still
    // holds.
    if !progress.is_resumable() || progress.save(&mut writer, place).is_err() || final_word {
        return error;
    }
    let done = units::plural(place.written.documents, "document");
    UserError::failed(format!("the export stopped after {done}"))
        .why(error.to_string().replace('\n', "\n       "))
        .remedy("rerun the command to resume, or add --restart to start over")
        .with_exit(crate::shared::exit::code_of(&error))
        .into()
}

/// The pages of an export.
struct ExportPages<'a> {
    client: &'a ClusterClient,
    command: &'a ExportCommand,
    size: PageSize,
}

impl ExportPages<'_> {
    /// The first page, or the one that begins at a cursor.
    async fn read(&mut self, cursor: Option<String>) -> anyhow::Result<ExportPage> {
        let (first, command) = (cursor.is_none(), self.command);
        // How many documents there are now is kept. Others would all have to be looked at, for a
        // bar.
        let counts = first && command.filter.is_none() && command.as_of.is_none();
        let form = if command.format == ExportFormat::Csv { "text" } else { "row" };
        let call = ApiRequest::get(format!("/api/{}", segment(&command.collection)))
            .maybe_query("form", (command.form == ExportForm::Row).then_some(form))
            .maybe_query("filter", command.filter.clone())
            .maybe_query("select", command.select.clone())
            .maybe_query("as_of", command.as_of.as_ref().filter(|_| first).map(AsOf::to_string))
            .maybe_query("count", counts.then_some("exact"))
            .maybe_query("cursor", cursor);
        loop {
            match self
                .client
                .send(&call.clone().query("limit", self.size.items().to_string()))
                .await
            {
                Ok(answer) => {
                    self.size.was_read();
                    return Ok(answer.json()?);
                }
                Err(error) if self.size.has_time_for(page_items(&error)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// For how many documents a node has time that had none for a page; 0 where a smaller one takes as
/// long.
fn page_items(error: &Error) -> usize {
    let items = error.problem().and_then(|problem| problem.body["page_items"].as_u64());
    items.and_then(|items| usize::try_from(items).ok()).unwrap_or_default()
}

/// The summary goes beside the data when the data itself is on standard output.
fn summary(
    command: &ExportCommand,
    place: &ExportPosition,
    resumed: bool,
    took: Duration,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let (documents, revision) = (place.written.documents, place.revision);
    let value = serde_json::json!({
        "collection": command.collection, "documents": documents, "revision": revision, "file": command.out,
        "resumed": resumed, "seconds": took.as_secs_f64(),
    });
    let mut text = format!("exported {}", units::plural(documents, "document"));
    if let Some(revision) = revision {
        text.push_str(&format!(" at revision {revision}"));
    }
    match &command.out {
        Some(path) => output.result(&value, || format!("{text} to {}", path.display()))?,
        None if output.is_json() => output.note(value),
        None => output.note(text),
    }
    Ok(data_output().flush()?)
}

fn bar(output: CommandOutput, place: &ExportPosition) -> ProgressBar {
    if !output.shows_progress() {
        return ProgressBar::hidden();
    }
    let template = if place.count.is_some() {
        "{bar:30} {percent:>3} %  {pos} documents  {per_sec}  {eta} left"
    } else {
        "{spinner} {pos} documents  {per_sec}"
    };
    let bar = build_bar(place.count, template);
    bar.set_position(place.written.documents);
    bar.reset_eta();
    bar
}

#[cfg(test)]
mod tests;
