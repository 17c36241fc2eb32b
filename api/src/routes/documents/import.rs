//! Files as people have them. CSV becomes documents, which are inserted one by one; with
//! `dry_run=true` nothing is written, and the answer says what would become of the file.

use std::fs::File;
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::sql::{RowCodec, RowForm};
use aerodb_engine::{StateView, prepare};
use aerodb_file_formats::{
    CsvAnalysis, CsvSource, FileFormatError, FilePosition, ImportRecord, JsonArraySource,
    JsonlSource, RecordReadError, RecordSource, SqlCsvAnalysis, SqlCsvSource, TableOptions,
    TempFileReader, TextEncoding, Utf8Reader, ValueConversion, column_schemas, examine,
    examine_sql_rows, is_array,
};
use aerodb_proto::{Collection, Validation};
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::StreamExt;
use http::request::Parts;
use http::{HeaderMap, StatusCode, header};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use utoipa::ToSchema;

use super::file_options::FileOptions;
use super::insert_stream::{self, InsertMode, SourceRecord};
use super::row_forms::{RowImporter, describe_columns};
use super::user_addresses::{may_have_address, user_fields, with_user_ids};
use aerodb_api_core::access::{check_open, new_id};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::BodyReservation;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::serialized;

/// Documents that a dry run shows.
const SHOWN_DOCUMENTS_MAX: usize = 20;

/// Faults that a dry run lists.
const LISTED_FAULTS_MAX: usize = 10_000;

/// Bytes of a file that tell its form.
const BEGINNING_BYTES: u64 = 8 << 10;

/// Records that are read ahead of those that are being written.
const AHEAD_RECORDS: usize = 128;

/// Options of `aerodb import`, and what a request has in their place.
const PARAMETERS: [(&str, &str); 6] = [
    ("--encoding", "`charset` in `Content-Type`"),
    ("--separator", "`?separator=semicolon`"),
    ("--skip-lines", "`?skip_lines=1`"),
    ("--decimal", "`?decimal=comma`"),
    ("--dates", "`?dates=day-first`"),
    ("--id-field", "`?id_field=id`"),
];

/// Options of an import.
#[derive(Clone)]
pub(super) struct ImportMode {
    /// Documents replace those with the same ids.
    pub(super) upsert: bool,
    /// Nothing is written.
    pub(super) dry_run: bool,
    /// How the file is written.
    pub(super) file: FileOptions,
    /// The form of JSON records, and of a preview. CSV for a SQL table always has rows.
    pub(super) form: Option<RowForm>,
}

/// Result of a dry run.
#[derive(Serialize, ToSchema)]
#[schema(as = DryRun)]
pub(crate) struct DryRunReport {
    /// The number of records that can be inserted. A dry run does not detect conflicts with
    /// existing documents.
    accepted: u64,
    /// The number of records that cannot be inserted, including the lines after an unrecoverable
    /// read error.
    rejected: u64,
    /// The first line that can contain a record. The column headers precede it.
    records_line: u64,
    /// A preview of the first documents.
    #[schema(value_type = Vec<Object>)]
    documents: Vec<Box<RawValue>>,
    /// The first 10,000 rejected records, with the reason for each.
    faults: Vec<RejectedRecord>,
    /// Notes about the file that the user should read before the import.
    notes: Vec<String>,
}

/// A record that cannot be inserted.
#[derive(Serialize, ToSchema)]
#[schema(as = Fault)]
pub(crate) struct RejectedRecord {
    /// The first line of the record, starting at 1.
    line: u64,
    /// The last line of the record.
    last_line: u64,
    detail: String,
}

/// Whether the body is a table.
pub(super) fn is_table(headers: &HeaderMap) -> bool {
    media_type(headers).is_some_and(|(name, _)| name == "text/csv")
}

/// The type of the body and its character set, in lower case.
fn media_type(headers: &HeaderMap) -> Option<(String, Option<String>)> {
    let text = headers.get(header::CONTENT_TYPE)?.to_str().ok()?.to_ascii_lowercase();
    let mut parts = text.split(';').map(str::trim);
    let name = parts.next()?.to_owned();
    let charset = parts
        .find_map(|part| part.strip_prefix("charset="))
        .map(|name| name.trim_matches('"').to_owned());
    Some((name, charset))
}

/// Imports a file, or says what would become of it.
pub(super) async fn import(
    state: ApiState,
    caller: Caller,
    collection: String,
    parts: &Parts,
    body: Body,
    how: ImportMode,
) -> Result<Response, Problem> {
    check_open(&state, &caller, &collection, &[AccessOperation::Insert]).await?;
    let view = state.read(&caller, aerodb_raft::ReadConsistency::Linearizable).await?.0;
    let (table, user_fields) = match view.collection(&collection) {
        Some(described) => (table_options(&described), user_fields(&caller, &described)),
        // It can be made once the file is as it should be.
        None if how.dry_run => (TableOptions::default(), Vec::new()),
        None => return Err(Problem::collection_not_found(&collection)),
    };
    let mut table = how.file.apply(table);
    drop(view);
    let codec = RowCodec::find(&state.catalog(), &collection);
    table.sql_columns = codec.as_ref().map(describe_columns).unwrap_or_default();
    let rows = if how.form.is_some() || (codec.is_some() && is_table(&parts.headers)) {
        let form = how.form.unwrap_or(RowForm::Json);
        Some(RowImporter::open(&state, &caller, &collection, form).await?)
    } else {
        None
    };
    let (name, charset) = media_type(&parts.headers).unwrap_or_default();
    let encoding = match charset.as_deref() {
        None => None,
        Some(charset) => Some(TextEncoding::by_name(charset).ok_or_else(|| {
            Problem::new(Code::UnsupportedMediaType, format!("unsupported charset {charset:?}"))
        })?),
    };
    let upload = UploadedFile {
        bytes: TempFileReader::new(keep(&state, body).await?),
        encoding,
        is_table: name == "text/csv",
        id_field: how.file.id_field,
        rows,
    };
    if how.dry_run {
        let view = state.read(&caller, aerodb_raft::ReadConsistency::Linearizable).await?.0;
        let previews_rows = how.form.is_some();
        let task = panics::spawn_blocking(move || {
            let trial = DocumentTrial { view, state, collection, user_fields, previews_rows };
            dry_run(&trial, &upload, &table)
        });
        return serialized(StatusCode::OK, &task.await.map_err(Problem::from_join_error)??);
    }
    let (records, lines) = mpsc::channel(AHEAD_RECORDS);
    let (opened, is_open) = tokio::sync::oneshot::channel();
    panics::spawn_blocking(move || match upload.open(&table) {
        Err(problem) => drop(opened.send(Err(problem))),
        Ok(opened_file) => {
            // A receiver that is gone does not take records either.
            drop(opened.send(Ok(opened_file.rows)));
            send_all(&upload, opened_file.source, &records);
        }
    });
    let rows = is_open.await.map_err(Problem::internal)??;
    insert_stream::insert_records(
        state,
        caller,
        collection,
        parts,
        ReceiverStream::new(lines),
        InsertMode { upsert: how.upsert, rows: rows.map(Arc::new) },
    )
    .await
}

/// What a collection says about the columns of a table.
fn table_options(described: &Collection) -> TableOptions {
    let references = described.indexes.iter().filter(|index| index.reference.is_some());
    let references =
        references.flat_map(|index| &index.fields).map(|field| field.path.clone()).collect();
    let schema =
        described.schema.as_ref().filter(|schema| schema.validation() == Validation::Strict);
    let schema =
        schema.and_then(|schema| serde_json::from_slice(&schema.json).ok()).unwrap_or_default();
    TableOptions { references, schema: column_schemas(&schema), ..TableOptions::default() }
}

/// Sends the documents of a source until it ends, or the receiver is gone.
fn send_all(
    upload: &UploadedFile,
    mut source: Box<dyn RecordSource>,
    records: &mpsc::Sender<SourceRecord>,
) {
    let mut read_line = FilePosition::START.line;
    loop {
        // A panic must not look like the end of the file.
        let next = catch_unwind(AssertUnwindSafe(|| source.next())).unwrap_or_else(|_| {
            let why =
                "an internal error in AeroDB prevented reading the rest of the file".to_owned();
            Err(RecordReadError { line: read_line, why })
        });
        let (record, last) = match next {
            Ok(None) => return,
            Ok(Some(ImportRecord { line, last_line, content, .. })) => {
                read_line = last_line;
                let document = content
                    .map(|document| Bytes::from(document.json))
                    .map_err(|why| Problem::new(Code::InvalidRecord, with_parameters(why)));
                (SourceRecord { line, last_line, records: 1, document }, false)
            }
            Err(broken) => {
                let UnreadRest { line, last_line, why } = upload.rest(broken);
                let document = Err(Problem::new(Code::InvalidRecord, why));
                let records = last_line - line + 1;
                (SourceRecord { line, last_line, records, document }, true)
            }
        };
        if records.blocking_send(record).is_err() || last {
            return;
        }
    }
}

fn dry_run(
    trial: &DocumentTrial,
    upload: &UploadedFile,
    table: &TableOptions,
) -> Result<DryRunReport, Problem> {
    let OpenedFile { mut source, records_line, mut notes, rows } = upload.open(table)?;
    if trial.view.collection(&trial.collection).is_some_and(|it| it.sql_table.is_some()) {
        let note = "a dry run does not evaluate SQL defaults, constraints or triggers, which can \
                    change or reject documents";
        notes.push(note.to_owned());
    }
    let mut found = DryRunReport {
        accepted: 0,
        rejected: 0,
        records_line,
        documents: Vec::new(),
        faults: Vec::new(),
        notes,
    };
    loop {
        match source.next() {
            Ok(None) => return Ok(found),
            Ok(Some(ImportRecord { line, last_line, content, .. })) => {
                let content = content.map_err(with_parameters);
                match content.and_then(|document| trial.check(document.json, rows.as_ref())) {
                    Ok(document) => found.accept(document),
                    Err(detail) => found.reject(1, RejectedRecord { line, last_line, detail }),
                }
            }
            Err(broken) => {
                let UnreadRest { line, last_line, why } = upload.rest(broken);
                let lines = last_line - line + 1;
                found.reject(lines, RejectedRecord { line, last_line, detail: why });
                return Ok(found);
            }
        }
    }
}

impl DryRunReport {
    fn accept(&mut self, document: Box<RawValue>) {
        self.accepted += 1;
        if self.documents.len() < SHOWN_DOCUMENTS_MAX {
            self.documents.push(document);
        }
    }

    fn reject(&mut self, records: u64, fault: RejectedRecord) {
        self.rejected += records;
        if self.faults.len() < LISTED_FAULTS_MAX {
            self.faults.push(fault);
        }
    }
}

/// What a dry run compares documents with.
struct DocumentTrial {
    state: ApiState,
    view: Arc<StateView>,
    collection: String,
    /// Fields that refer to users, in which addresses become ids.
    user_fields: Vec<String>,
    previews_rows: bool,
}

impl DocumentTrial {
    /// The document, if it could be inserted as far as it and the users can tell.
    fn check(
        &self,
        mut json: Vec<u8>,
        rows: Option<&RowImporter>,
    ) -> Result<Box<RawValue>, String> {
        let mut limits = self.state.write_limits(&self.collection);
        if let Some(rows) = rows {
            json = rows.preview_document(&json).map_err(|problem| problem.detail().to_owned())?;
            limits = limits.with_any_nested_names();
        }
        let limits = &limits;
        let mut faults = Vec::new();
        if may_have_address(&self.user_fields, &json) {
            let json_limits = prepare::json_limits(limits);
            let found = with_user_ids(&self.view, &self.user_fields, &json, &json_limits)
                .map_err(|problem| problem.detail().to_owned())?;
            if let Some(found) = found {
                (json, faults) = (found.json, found.unknown);
            }
        }
        let inserts = prepare::insert(&Bytes::from(json.clone()), &mut new_id, limits)
            .map_err(|refusal| refusal.message)?;
        let catalog = self.state.catalog();
        let violations = inserts
            .documents
            .iter()
            .flat_map(|document| catalog.violations(&self.collection, document));
        faults.extend(violations.map(|found| format!("{} {}", found.path, found.message)));
        if !faults.is_empty() {
            return Err(faults.join("; ").trim().to_owned());
        }
        if self.previews_rows
            && let Some(rows) = rows
        {
            json = rows.preview_row(&json).map_err(|problem| problem.detail().to_owned())?;
        }
        let text = String::from_utf8(json).map_err(|error| error.to_string())?;
        RawValue::from_string(text).map_err(|error| error.to_string())
    }
}

/// Writes a body to a file without a name: the types of a table's columns show at its end only.
async fn keep(state: &ApiState, body: Body) -> Result<Arc<File>, Problem> {
    // If the kernel wrote a large file back at once, the fsyncs of the Raft log would wait for it.
    const UNSYNCED_BYTES_MAX: u64 = 4 << 20;

    let _open = state.acquire_stream()?;
    let bytes_max = state.options().import_bytes_max;
    let unwritable = |error: io::Error| {
        Problem::internal(format!("cannot buffer the uploaded file on this node: {error}"))
    };
    let mut file = tokio::fs::File::from_std(tempfile::tempfile().map_err(unwritable)?);
    BodyReservation::current().release_when_read();
    let (mut parts, mut bytes) = (body.into_data_stream(), 0);
    let mut synced_bytes = 0;
    while let Some(part) = timeout(state.options().body_timeout, parts.next())
        .await
        .map_err(|_| body::body_timeout())?
    {
        let part = part.map_err(|_| body::body_interrupted())?;
        bytes += part.len() as u64;
        if bytes > bytes_max {
            let detail = format!(
                "the file exceeds the limit of {bytes_max} bytes; use `aerodb import` for \
                     larger files"
            );
            return Err(Problem::new(Code::BodyTooLarge, detail));
        }
        file.write_all(&part).await.map_err(unwritable)?;
        if bytes - synced_bytes > UNSYNCED_BYTES_MAX {
            file.sync_data().await.map_err(unwritable)?;
            synced_bytes = bytes;
        }
    }
    file.flush().await.map_err(unwritable)?;
    Ok(Arc::new(file.into_std().await))
}

/// A file that was sent.
struct UploadedFile {
    bytes: TempFileReader,
    encoding: Option<TextEncoding>,
    /// CSV; else JSON, one object after the other or in an array.
    is_table: bool,
    /// The field that becomes the id.
    id_field: Option<String>,
    /// Set if its records are rows.
    rows: Option<RowImporter>,
}

/// The records of a file.
struct OpenedFile {
    source: Box<dyn RecordSource>,
    /// The line on which the first one may begin.
    records_line: u64,
    rows: Option<RowImporter>,
    /// What may surprise.
    notes: Vec<String>,
}

/// The end of a file in which records cannot be told apart.
struct UnreadRest {
    line: u64,
    last_line: u64,
    why: String,
}

impl UploadedFile {
    /// Its records. `table`: what the collection says about a table.
    fn open(&self, table: &TableOptions) -> Result<OpenedFile, Problem> {
        let unreadable = |error: io::Error| {
            let detail = format!("cannot read the file as text: {error}");
            Problem::new(Code::InvalidRecord, with_parameters(detail))
        };
        // Nothing is imported from a file that is in another encoding.
        self.count_lines().map_err(unreadable)?;
        let text = |offset| Utf8Reader::for_import(self.bytes.clone(), self.encoding, offset);
        let mut rows = self.rows.clone();
        if self.is_table
            && let Some(importer) = &mut rows
        {
            let analysis =
                examine_sql_rows(&text, table, self.id_field.as_deref()).map_err(unusable)?;
            importer.input.form = if analysis.is_some() { RowForm::Text } else { RowForm::Json };
            if let Some(SqlCsvAnalysis { layout, notes, .. }) = analysis {
                let at = layout.records.clone();
                let records_line = at.line;
                let source = SqlCsvSource::new(text(at.offset).map_err(unreadable)?, at, layout);
                return Ok(OpenedFile { source: Box::new(source), records_line, notes, rows });
            }
        }
        if self.is_table {
            let CsvAnalysis { columns, notes, .. } = examine(&text, table).map_err(unusable)?;
            let at = columns.records().clone();
            let records_line = at.line;
            let input = text(at.offset).map_err(unreadable)?;
            let (values, id_field) = (ValueConversion::Inferred, self.id_field.clone());
            let source =
                CsvSource::new(input, at, Some(columns), values, id_field).map_err(unusable)?;
            let notes = notes.into_iter().map(with_parameters).collect();
            return Ok(OpenedFile { source: Box::new(source), records_line, notes, rows });
        }
        let mut beginning = Vec::new();
        text(0)
            .and_then(|text| text.take(BEGINNING_BYTES).read_to_end(&mut beginning))
            .map_err(unreadable)?;
        let input = text(0).map_err(unreadable)?;
        let id_field = self.id_field.clone();
        let columns = &table.sql_columns;
        let source: Box<dyn RecordSource> = if is_array(&beginning) {
            Box::new(
                JsonArraySource::new(input, FilePosition::START, id_field).with_columns(columns),
            )
        } else {
            Box::new(JsonlSource::new(input, FilePosition::START, id_field).with_columns(columns))
        };
        Ok(OpenedFile { source, records_line: FilePosition::START.line, notes: Vec::new(), rows })
    }

    /// All that is left of the file from the place where it is broken.
    fn rest(&self, broken: RecordReadError) -> UnreadRest {
        let RecordReadError { line, why } = broken;
        // What cannot be read has no further lines.
        let last_line = self.count_lines().unwrap_or_default().max(line);
        let why = match last_line == line {
            true => why,
            false => format!("{why}; lines {line} to {last_line} were skipped"),
        };
        UnreadRest { line, last_line, why }
    }

    /// Lines of the text. In tables a CR without an LF ends one, too.
    fn count_lines(&self) -> io::Result<u64> {
        let mut text = Utf8Reader::for_import(self.bytes.clone(), self.encoding, 0)?;
        let (mut lines, mut last, mut buffer) = (0, b'\n', vec![0; 1 << 16]);
        loop {
            let read = text.read(&mut buffer)?;
            for &byte in &buffer[..read] {
                let is_return = self.is_table && last == b'\r';
                lines += u64::from(last == b'\n' || (is_return && byte != b'\n'));
                last = byte;
            }
            if read == 0 {
                return Ok(lines);
            }
        }
    }
}

fn unusable(unusable: FileFormatError) -> Problem {
    Problem::new(Code::InvalidRecord, with_parameters(unusable.to_string()))
}

/// Advice that names options of `aerodb import`, with what a request has in their place.
fn with_parameters(advice: String) -> String {
    let named = PARAMETERS.iter().filter(|(option, _)| advice.contains(option));
    let named: Vec<&str> = named.map(|(_, parameter)| *parameter).collect();
    match named.is_empty() {
        true => advice,
        false => format!("{advice} (request parameters: {})", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_names_parameters_of_the_request() {
        let advice = with_parameters("not UTF-8: say --encoding".to_owned());
        assert!(advice.ends_with("(request parameters: `charset` in `Content-Type`)"));
        let advice = with_parameters("say --decimal comma or --decimal point".to_owned());
        assert!(advice.ends_with("(request parameters: `?decimal=comma`)"), "{advice}");
        assert_eq!(with_parameters("'x' is not a number".to_owned()), "'x' is not a number");
    }
}
