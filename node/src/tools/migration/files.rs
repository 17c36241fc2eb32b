//! Copies buckets and files. Content is streamed from the source or its object store, and uploads
//! are conditional, so that they do not overwrite a concurrent write.

use std::collections::BTreeMap;
use std::io::Read;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aerodb_migration::{BucketPlan, SourceError, SourceFile, SourceProject};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStoreExt;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::deletions::{AbsentRecords, RecordKind};
use super::ledger::{EarlierMoves, MoveLedger};
use super::reader::{ProjectReader, unreadable};
use super::result::{MoveResult, RecordCounts, RefusedRecord, one_line};
use super::storage::{ProjectStorage, StoredFile};
use super::transfer::{MoveInterrupted, ProjectTransfer, progress};
use super::users::reason_of;
use crate::shared::client::{ApiRequest, ClusterClient, Error, Problem, segment};

pub(super) const BUCKETS: &str = "/storage/v1/bucket";
/// The name under which the ledger records files.
pub(super) const FILES: &str = "_files";
/// Maximum concurrent uploads. Concurrent writes share Raft log entries.
const IN_FLIGHT_MAX: usize = 24;
/// Maximum file names held in memory.
const LISTED_FILES_MAX: usize = 50_000;
/// The read sizes for a local file and for an object store.
const PIECE_BYTES: usize = 256 << 10;
const RANGE_BYTES: u64 = 4 << 20;
/// Maximum attempts per upload, and the step of the linear backoff.
const ATTEMPTS: u32 = 5;
const RETRY_WAIT: Duration = Duration::from_secs(1);
/// The upload timeout is this base plus the transfer time at the slowest rate.
const UPLOAD_TIME: Duration = Duration::from_secs(120);
const SLOWEST_BYTES_PER_SECOND: u64 = 64 << 10;
/// The error code for a missing file.
const NO_FILE: &str = "NoSuchKey";
/// Maximum size of the base64-encoded `x-metadata` header.
const METADATA_BYTES_MAX: usize = 8 << 10;

/// The outcome of migrating one file.
enum FileOutcome {
    Created,
    Updated,
    Unchanged,
    /// The file was modified in the cluster and is kept.
    Kept(String),
    /// The file was deleted in the cluster and is not restored.
    Deleted,
    /// The source has only its name.
    WithoutContent,
    Refused(RefusedRecord),
}

/// A file in the cluster.
struct KnownFile {
    bytes: u64,
    changed_ms: i64,
    /// Its entity tag, in quotes.
    etag: String,
}

/// The creation time of each bucket in the cluster, by ID. It is part of a file's ledger key, so
/// that a recreated bucket starts without history.
pub(super) type BucketTimes = BTreeMap<String, String>;

/// Where a file's content is read from.
enum FileContent {
    Local(Box<dyn Read + Send>),
    Stored(StoredFile),
}

/// Creates the missing buckets. Existing ones keep their settings, but do not stay public if they
/// are private in the source.
pub(super) async fn create_buckets(
    client: &ClusterClient,
    buckets: &[BucketPlan],
    result: &mut MoveResult,
) -> anyhow::Result<BucketTimes> {
    let mut times = BucketTimes::new();
    for bucket in buckets {
        let id = bucket.definition.get("id").and_then(Value::as_str).unwrap_or_default();
        let find = ApiRequest::get(format!("{BUCKETS}/{}", segment(id)));
        let mut found = client.send(&find).await;
        if found.is_err() {
            let call = ApiRequest::post(BUCKETS).json(&bucket.definition)?;
            match client.send(&call).await {
                Ok(_) => found = client.send(&find).await,
                Err(Error::Problem(problem)) => {
                    result.refuse(format!("bucket {id}"), reason_of(&problem));
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
        }
        let described: Value = found?.json()?;
        if described["public"] == true
            && bucket.definition.get("public") == Some(&Value::Bool(false))
        {
            let update = ApiRequest::put(format!("{BUCKETS}/{}", segment(id)));
            client.send(&update.json(&json!({ "public": false }))?).await?;
            result.remark(format!("bucket {id} is now private, as in the source"));
        }
        let created_at = described["created_at"].as_str().unwrap_or_default();
        times.insert(id.to_owned(), created_at.to_owned());
    }
    Ok(times)
}

/// Lists one page of files, on the reader thread.
fn list_files(
    project: &mut dyn SourceProject,
    skipped: usize,
) -> Result<Vec<Result<SourceFile, SourceError>>, SourceError> {
    Ok(project.files()?.skip(skipped).take(LISTED_FILES_MAX).collect())
}

impl ProjectTransfer {
    /// Copies the files of all buckets.
    pub(super) async fn move_files(
        &mut self,
        buckets: &[BucketPlan],
        times: &BucketTimes,
        storage: Option<&ProjectStorage>,
    ) -> anyhow::Result<()> {
        let earlier = EarlierMoves::read(self.client(), FILES, 0).await?;
        let mut ledger = MoveLedger::new(FILES, 0);
        let known: Option<u64> = buckets.iter().map(|bucket| bucket.files).sum();
        let bar = progress(self.output, "files", known);
        let mut counts = RecordCounts { name: "(files)".to_owned(), ..RecordCounts::default() };
        let (mut kept, mut without_content, mut listed) = (Vec::new(), 0, 0);
        let mut has_unreadable = false;
        let moved = 'all: loop {
            let files = match self.reader.run(move |project| list_files(project, listed)).await? {
                Ok(files) if files.is_empty() => break Ok(()),
                Ok(files) => files,
                Err(error) => break Err(unreadable(error).into()),
            };
            listed += files.len();
            let sender = FileSender {
                reader: &self.reader,
                storage,
                earlier: &earlier,
                times,
                replaces: self.replaces,
            };
            let outcomes = stream::iter(files).enumerate().map(|(number, file)| {
                let (client, sender) = (&self.clients[number % self.clients.len()], &sender);
                async move {
                    let (key, outcome) = match file {
                        Ok(file) => (sender.key(&file), sender.send(client, &file).await?),
                        Err(error) if error.ends_reading => return Err(unreadable(error).into()),
                        Err(SourceError { place, problem, .. }) => {
                            let refused = RefusedRecord { place, why: problem };
                            (String::new(), FileOutcome::Refused(refused))
                        }
                    };
                    Ok::<_, anyhow::Error>((key, outcome))
                }
            });
            let mut outcomes = pin!(outcomes.buffer_unordered(IN_FLIGHT_MAX));
            loop {
                let outcome = tokio::select! {
                    outcome = outcomes.next() => outcome,
                    () = self.stop.cancelled() => break 'all Err(MoveInterrupted.into()),
                };
                let (key, outcome) = match outcome {
                    None => break,
                    Some(Err(error)) => break 'all Err(error),
                    Some(Ok(settled)) => settled,
                };
                has_unreadable |= key.is_empty();
                earlier.note_in_source(&key);
                if outcome.is_there() && !earlier.have_moved(&key) {
                    ledger.note_document(&key);
                }
                match outcome {
                    FileOutcome::Created => counts.created += 1,
                    FileOutcome::Updated => counts.updated += 1,
                    FileOutcome::Unchanged => counts.unchanged += 1,
                    FileOutcome::Deleted => counts.deleted += 1,
                    FileOutcome::Kept(name) => {
                        counts.kept += 1;
                        if kept.len() < 10 {
                            kept.push(name);
                        }
                    }
                    FileOutcome::WithoutContent => without_content += 1,
                    FileOutcome::Refused(refused) => {
                        counts.refused += 1;
                        self.result.add_refused(refused);
                    }
                }
                counts.source += 1;
                bar.set_position(counts.source);
                if let Err(error) = ledger.save_sometimes(&self.clients[0]).await {
                    break 'all Err(error);
                }
            }
        };
        bar.finish_and_clear();
        let saved = ledger.save(&self.clients[0]).await;
        if without_content > 0 {
            counts.refused += without_content;
            let why = "the source contains only file names: migrate again with --storage and the URL of \
                 the project's S3 endpoint";
            self.result.refuse(format!("{without_content} files"), why);
        }
        self.result.remark_kept(&counts, &kept);
        self.result.records.push(counts);
        moved?;
        let kind = RecordKind::Files(times.clone());
        self.absent.push(AbsentRecords { kind, digests: earlier.list_absent(), has_unreadable });
        saved
    }
}

impl FileOutcome {
    /// Whether the cluster now has the source's version of the file.
    fn is_there(&self) -> bool {
        matches!(self, Self::Created | Self::Updated | Self::Unchanged)
    }
}

struct FileSender<'a> {
    reader: &'a ProjectReader,
    storage: Option<&'a ProjectStorage>,
    /// The ledger of earlier runs.
    earlier: &'a EarlierMoves,
    times: &'a BucketTimes,
    replaces: bool,
}

impl FileSender<'_> {
    /// The file's key in the ledger.
    fn key(&self, file: &SourceFile) -> String {
        let created_at = self.times.get(&file.bucket).map(String::as_str).unwrap_or_default();
        format_file_key(created_at, &file.bucket, &file.name)
    }

    async fn send(&self, client: &ClusterClient, file: &SourceFile) -> anyhow::Result<FileOutcome> {
        let place = format!("{}/{}", file.bucket, file.name);
        let refused = |why: &str| {
            Ok(FileOutcome::Refused(RefusedRecord { place: place.clone(), why: one_line(why) }))
        };
        if metadata(file)?.is_some_and(|text| text.len() > METADATA_BYTES_MAX) {
            return refused("the file's metadata exceeds the 6 KiB limit; reduce it and retry");
        }
        let mut attempt = 0;
        loop {
            attempt += 1;
            // Check on every attempt, because one whose response was lost may have stored the file.
            let known = match known_file(client, file).await {
                Ok(known) => known,
                Err(Error::Problem(problem)) => return refused(&reason_of(&problem)),
                Err(error) => return Err(error.into()),
            };
            if known.is_none() && !self.replaces && self.earlier.have_moved(&self.key(file)) {
                return Ok(FileOutcome::Deleted);
            }
            let content = match self.open(file, known.is_none() || self.replaces).await? {
                Ok(Some(content)) => content,
                Ok(None) => return Ok(FileOutcome::WithoutContent),
                Err(why) => return refused(&why),
            };
            if let Some(known) = &known
                && !self.replaces
                && let Some(outcome) = stays(known, file, &content, &place)
            {
                return Ok(outcome);
            }
            let call = upload_call(file, &content, known.as_ref())?;
            let bytes = content_bytes(file, &content);
            let time = UPLOAD_TIME + Duration::from_secs(bytes / SLOWEST_BYTES_PER_SECOND);
            match client.upload(&call.timeout(time), body(content)).await {
                Ok(_) if known.is_some() => return Ok(FileOutcome::Updated),
                Ok(_) => return Ok(FileOutcome::Created),
                // A concurrent write changed the file, so compare again.
                Err(Error::Problem(problem)) if attempt < ATTEMPTS && has_changed(&problem) => {}
                Err(Error::Problem(problem)) => return refused(&reason_of(&problem)),
                // A failed read of the source looks like a connection error, so fail only this
                // file.
                Err(error) if attempt >= ATTEMPTS => return refused(&error.to_string()),
                Err(_) => tokio::time::sleep(RETRY_WAIT * attempt).await,
            }
        }
    }

    /// Opens the content, and prefetches its start if `is_needed`. The inner `Err` says why it
    /// cannot be read.
    async fn open(
        &self,
        file: &SourceFile,
        is_needed: bool,
    ) -> anyhow::Result<Result<Option<FileContent>, String>> {
        let wanted = file.clone();
        match self.reader.run(move |project| project.open_file(&wanted)).await? {
            Ok(Some(content)) => return Ok(Ok(Some(FileContent::Local(content)))),
            Ok(None) => {}
            Err(error) => return Ok(Err(error.to_string())),
        }
        let Some(storage) = self.storage else { return Ok(Ok(None)) };
        Ok(storage.find(file, is_needed).await.map(|found| Some(FileContent::Stored(found))))
    }
}

/// The ledger key of a file in the bucket that was created at `created_at`.
pub(super) fn format_file_key(created_at: &str, bucket: &str, name: &str) -> String {
    format!("{created_at} {bucket}/{name}")
}

/// Looks for a file in the cluster.
async fn known_file(client: &ClusterClient, file: &SourceFile) -> Result<Option<KnownFile>, Error> {
    match client.send(&ApiRequest::get(object_path("object/info", file))).await {
        Ok(answer) => {
            let info: Value = answer.json()?;
            let changed_ms = info["last_modified"].as_str().and_then(time_ms).unwrap_or_default();
            let etag = info["etag"].as_str().unwrap_or_default().to_owned();
            let bytes = info["size"].as_u64().unwrap_or_default();
            Ok(Some(KnownFile { bytes, changed_ms, etag }))
        }
        Err(Error::Problem(problem)) if problem.code() == NO_FILE => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether an upload failed because the file was created, changed or deleted after the lookup.
fn has_changed(problem: &Problem) -> bool {
    ["PreconditionFailed", NO_FILE].contains(&problem.code().as_str())
}

/// Returns the outcome if the cluster's file is kept, or `None` if the source's is newer.
fn stays(
    known: &KnownFile,
    file: &SourceFile,
    content: &FileContent,
    place: &str,
) -> Option<FileOutcome> {
    let (bytes, changed_ms) = match content {
        FileContent::Stored(found) => {
            (Some(found.meta.size), Some(found.meta.last_modified.timestamp_millis()))
        }
        FileContent::Local(_) => (file.bytes, file.created_at.as_deref().and_then(time_ms)),
    };
    let is_newer_there = changed_ms.is_some_and(|there| there > known.changed_ms);
    match bytes.is_none_or(|bytes| bytes == known.bytes) {
        _ if is_newer_there => None,
        true => Some(FileOutcome::Unchanged),
        false => Some(FileOutcome::Kept(place.to_owned())),
    }
}

fn content_bytes(file: &SourceFile, content: &FileContent) -> u64 {
    match content {
        FileContent::Stored(found) => found.meta.size,
        FileContent::Local(_) => file.bytes.unwrap_or_default(),
    }
}

/// Builds an upload request without its body. It succeeds only if the file is still as `known`
/// describes it.
fn upload_call(
    file: &SourceFile,
    content: &FileContent,
    known: Option<&KnownFile>,
) -> anyhow::Result<ApiRequest> {
    let call = ApiRequest::post(object_path("object", file))
        .header("x-upsert", "true")
        .header("aerodb-skip-triggers", "true");
    let mut call = match known {
        Some(known) => call.header("if-match", known.etag.as_str()),
        None => call.header("if-none-match", "*"),
    };
    let kind = file.content_type.as_deref().unwrap_or("application/octet-stream");
    let metadata = metadata(file)?;
    let headers = [
        ("content-type", Some(kind)),
        ("cache-control", file.cache_control.as_deref()),
        ("x-owner", file.owner.as_deref()),
        ("x-metadata", metadata.as_deref()),
    ];
    for (name, value) in headers {
        let is_sendable = |value: &&str| {
            !value.is_empty() && value.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        };
        if let Some(value) = value.filter(is_sendable) {
            call = call.header(name, value);
        }
    }
    if let FileContent::Stored(found) = content {
        call = call.header("content-length", found.meta.size.to_string());
    }
    Ok(call)
}

/// Encodes the file's custom metadata for the `x-metadata` header.
fn metadata(file: &SourceFile) -> serde_json::Result<Option<String>> {
    match file.metadata.is_empty() {
        true => Ok(None),
        false => Ok(Some(STANDARD.encode(serde_json::to_vec(&file.metadata)?))),
    }
}

fn object_path(route: &str, file: &SourceFile) -> String {
    let name: Vec<String> = file.name.split('/').map(segment).collect();
    format!("/storage/v1/{route}/{}/{}", segment(&file.bucket), name.join("/"))
}

/// Streams the content in chunks as a request body.
fn body(content: FileContent) -> reqwest::Body {
    match content {
        FileContent::Local(mut file) => {
            let (pieces, read) = mpsc::channel::<std::io::Result<Bytes>>(4);
            tokio::task::spawn_blocking(move || {
                loop {
                    let mut piece = vec![0; PIECE_BYTES];
                    let piece = match file.read(&mut piece) {
                        Ok(0) => return,
                        Ok(bytes) => {
                            piece.truncate(bytes);
                            Ok(Bytes::from(piece))
                        }
                        Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                        Err(error) => Err(error),
                    };
                    let is_broken = piece.is_err();
                    if pieces.blocking_send(piece).is_err() || is_broken {
                        return;
                    }
                }
            });
            reqwest::Body::wrap_stream(ReceiverStream::new(read))
        }
        FileContent::Stored(StoredFile { store, meta, first }) => {
            let (size, path) = (meta.size, meta.location);
            let starts = (first.len() as u64..size).step_by(RANGE_BYTES as usize);
            let parts = stream::iter(starts).then(move |start| {
                let (store, path) = (Arc::clone(&store), path.clone());
                async move { store.get_range(&path, start..size.min(start + RANGE_BYTES)).await }
            });
            let parts = stream::iter((!first.is_empty()).then_some(Ok(first))).chain(parts);
            reqwest::Body::wrap_stream(parts.map_err(std::io::Error::other))
        }
    }
}

fn time_ms(text: &str) -> Option<i64> {
    Some(text.parse::<jiff::Timestamp>().ok()?.as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_one_of_two_files_stays() {
        let changed_ms = time_ms("2026-02-01T00:00:00Z").unwrap();
        let known = KnownFile { bytes: 5, changed_ms, etag: String::new() };
        let check = |bytes, created_at: &str, expected: &str| {
            let created_at = Some(created_at.to_owned());
            let file = SourceFile { bytes: Some(bytes), created_at, ..SourceFile::default() };
            let content = FileContent::Local(Box::new(std::io::empty()));
            let found = match stays(&known, &file, &content, "a/b") {
                None => "replaced",
                Some(FileOutcome::Unchanged) => "unchanged",
                Some(_) => "kept",
            };
            assert_eq!(found, expected, "{bytes} {:?}", file.created_at);
        };
        check(5, "2026-01-01T00:00:00Z", "unchanged");
        check(6, "2026-01-01T00:00:00Z", "kept");
        check(6, "2026-03-01T00:00:00Z", "replaced");
    }

    /// Another client can write the file between the lookup and the upload.
    #[test]
    fn upload_takes_the_place_of_the_known_file_only() {
        let content = FileContent::Local(Box::new(std::io::empty()));
        let known = KnownFile { bytes: 5, changed_ms: 0, etag: "\"a\"".into() };
        for (known, condition) in
            [(Some(&known), r#"("if-match", "\"a\"")"#), (None, r#"("if-none-match", "*")"#)]
        {
            let call = upload_call(&SourceFile::default(), &content, known).unwrap();
            let call = format!("{call:?}");
            assert!(call.contains(condition), "{call}");
        }
    }

    #[test]
    fn file_names_are_encoded_part_by_part() {
        let file = SourceFile {
            bucket: "photos".into(),
            name: "ada/é 1?.png".into(),
            ..SourceFile::default()
        };
        let expected = "/storage/v1/object/photos/ada/%C3%A9%201%3F.png";
        assert_eq!(object_path("object", &file), expected);
    }
}
