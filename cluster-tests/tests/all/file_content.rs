//! The content of files: uploads, copies, moves and deletes while nodes are killed. In the end all
//! nodes hold every chunk that an object refers to, and nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::{Cluster, NodeId, Options, SERVICE_KEY, SeededDice, rounds, wait_until};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

const LATER: Duration = Duration::from_secs(60);
const NODES: usize = 3;
/// Clients at once, each with files of its own.
const CLIENTS: u64 = 4;
const STEPS: usize = 16;
/// A chunk has at most 4 MiB.
const CHUNK_BYTES: u64 = 4 << 20;
/// No file is as long.
const FILE_BYTES_MAX: u64 = 1 << 30;
/// Chunks of an object whose document does not list them.
const MANY_CHUNKS: u64 = 65;
/// Content is a sequence of records: its number and the position of the record, eight bytes each.
const RECORD_BYTES: u64 = 16;

/// The bytes of a file. Each chunk shows which file it is of, and where it belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PatternFile {
    number: u64,
    bytes: u64,
}

impl PatternFile {
    fn part(self, range: Range<u64>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        for position in range.step_by(RECORD_BYTES as usize) {
            bytes.extend(self.number.to_le_bytes());
            bytes.extend(position.to_le_bytes());
        }
        bytes
    }

    fn content(self) -> Vec<u8> {
        self.part(0..self.bytes)
    }
}

/// The possible files under each name of a client; `None`: no file. A name with several of them is
/// not used again: the change whose answer was lost could still come.
type PossibleFiles = BTreeMap<String, BTreeSet<Option<PatternFile>>>;

/// An answer with its bytes.
struct BytesResponse {
    status: StatusCode,
    headers: reqwest::header::HeaderMap,
    body: Vec<u8>,
}

impl BytesResponse {
    /// The status that the answer means: Supabase's protocol answers 400 to all mistakes.
    fn code(&self) -> u16 {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let real = body["statusCode"].as_str().filter(|_| self.status == StatusCode::BAD_REQUEST);
        real.and_then(|code| code.parse().ok()).unwrap_or(self.status.as_u16())
    }
}

/// A client that asks one node after the other.
struct FileTestClient {
    http: reqwest::Client,
    urls: Vec<String>,
    bucket: String,
    dice: SeededDice,
    names: PossibleFiles,
    /// The last name that it has made.
    last_name: u64,
    steps: Arc<AtomicUsize>,
}

impl FileTestClient {
    async fn send(
        &mut self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<BytesResponse> {
        loop {
            let url = &self.urls[self.dice.below(self.urls.len() as u64) as usize];
            let mut request = self.http.request(method.clone(), format!("{url}/storage/v1/{path}"));
            for (name, value) in headers {
                request = request.header(*name, *value);
            }
            match request.bearer_auth(SERVICE_KEY).body(body.clone()).send().await {
                // That node is down.
                Err(error) if error.is_connect() => {}
                answer => {
                    let answer = answer?;
                    let (status, headers) = (answer.status(), answer.headers().clone());
                    return Ok(BytesResponse {
                        status,
                        headers,
                        body: answer.bytes().await?.into(),
                    });
                }
            }
        }
    }

    /// Sends a change. False: it is unknown whether it has happened.
    async fn change(
        &mut self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> bool {
        match self
            .send(method.clone(), path, headers, body)
            .await
            .map(|answer| (answer.code(), answer))
        {
            Ok((200, _)) => true,
            // A node was killed, or there was no leader for a while; the time of an upload may end
            // then.
            Err(_) | Ok((502.., _)) => false,
            Ok((404, _))
                if path.contains(&format!("object/{}/", self.bucket))
                    && method != Method::DELETE =>
            {
                false
            }
            Ok((code, answer)) => {
                panic!(
                    "{method} {path} was refused with {code}: {}",
                    String::from_utf8_lossy(&answer.body)
                )
            }
        }
    }

    /// Sends a request until a node answers it.
    async fn asked(
        &mut self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
    ) -> BytesResponse {
        let me = tokio::sync::Mutex::new(self);
        let ask = || async {
            let answer = me.lock().await.send(method.clone(), path, headers, Vec::new()).await?;
            ensure!(answer.code() < 500 && answer.code() != 423, "{}", answer.status);
            Ok(answer)
        };
        wait_until(LATER, &format!("an answer to {method} {path}"), ask).await.unwrap()
    }

    fn new_name(&mut self) -> String {
        self.last_name += 1;
        format!("{}/{:x}", self.last_name % 3, self.last_name)
    }

    /// A name whose file is known.
    fn known(&mut self) -> Option<(String, PatternFile)> {
        let known = self.names.iter().filter_map(|(name, files)| {
            match files.iter().collect::<Vec<_>>()[..] {
                [Some(file)] => Some((name.clone(), *file)),
                _ => None,
            }
        });
        let known: Vec<_> = known.collect();
        (!known.is_empty()).then(|| known[self.dice.below(known.len() as u64) as usize].clone())
    }

    /// Notes that `name` now has `file`, or perhaps still what it had.
    fn note(&mut self, name: &str, file: Option<PatternFile>, is_sure: bool) {
        let files = self.names.entry(name.to_owned()).or_insert_with(|| [None].into());
        if is_sure {
            files.clear();
        }
        files.insert(file);
    }

    async fn step(&mut self) {
        self.steps.fetch_add(1, Ordering::Relaxed);
        let dice = self.dice.below(16);
        let records = match dice {
            0 => 0,
            // Of several chunks.
            1 | 2 => CHUNK_BYTES / RECORD_BYTES + self.dice.below(CHUNK_BYTES / RECORD_BYTES),
            _ => 1 + self.dice.below(5_000),
        };
        let new = PatternFile { number: self.dice.below(u64::MAX), bytes: records * RECORD_BYTES };
        let known = self.known();
        let (to, object) = (self.new_name(), format!("object/{}", self.bucket));
        match (dice, known) {
            (0..=5, _) | (_, None) => {
                let is_sure =
                    self.change(Method::POST, &format!("{object}/{to}"), &[], new.content()).await;
                self.note(&to, Some(new), is_sure);
            }
            (6 | 7, Some((name, _))) => {
                let is_sure =
                    self.change(Method::PUT, &format!("{object}/{name}"), &[], new.content()).await;
                self.note(&name, Some(new), is_sure);
            }
            (8 | 9, Some(_)) => {
                let chunks = if dice == 8 {
                    MANY_CHUNKS + self.dice.below(9)
                } else {
                    1 + self.dice.below(5)
                };
                let file = PatternFile { bytes: new.bytes.max(chunks * RECORD_BYTES), ..new };
                self.resumable(&to, file, chunks).await;
            }
            (10..=12, Some((name, file))) => {
                let route =
                    json!({ "bucketId": self.bucket, "sourceKey": name, "destinationKey": to });
                let is_copy = dice < 12;
                let path = if is_copy { "object/copy" } else { "object/move" };
                let json = [("content-type", "application/json")];
                let is_sure =
                    self.change(Method::POST, path, &json, route.to_string().into()).await;
                self.note(&to, Some(file), is_sure);
                if !is_copy {
                    self.note(&name, None, is_sure);
                }
            }
            (13 | 14, Some((name, _))) => {
                let is_sure =
                    self.change(Method::DELETE, &format!("{object}/{name}"), &[], Vec::new()).await;
                self.note(&name, None, is_sure);
            }
            (_, Some((name, file))) => {
                let answer = self.asked(Method::GET, &format!("{object}/{name}"), &[]).await;
                assert_eq!(answer.status, 200, "{name}: {}", String::from_utf8_lossy(&answer.body));
                assert!(answer.body == file.content(), "{name} has other bytes");
            }
        }
    }

    /// Uploads `file` in `parts`, and goes on at any node after each failure. One of four is given
    /// up in the middle.
    async fn resumable(&mut self, name: &str, file: PatternFile, parts: u64) {
        let encoded = |text: &str| STANDARD.encode(text);
        let metadata = format!("bucketName {},objectName {}", encoded(&self.bucket), encoded(name));
        let size = file.bytes.to_string();
        let begin = [
            ("tus-resumable", "1.0.0"),
            ("upload-length", &*size),
            ("upload-metadata", &*metadata),
        ];
        // One whose answer is lost has no content, and ends by itself.
        let begun = self.asked(Method::POST, "upload/resumable", &begin).await;
        assert_eq!(begun.status, 201, "{}", String::from_utf8_lossy(&begun.body));
        let location = begun.headers["location"].to_str().unwrap();
        let path = location.split_once("/storage/v1/").unwrap().1.to_owned();
        let tus = ("tus-resumable", "1.0.0");
        let end = if self.dice.below(4) == 0 { file.bytes / 2 } else { file.bytes };
        let part = (file.bytes / parts / RECORD_BYTES).max(1) * RECORD_BYTES;
        let mut at = 0;
        while at < end {
            let (from, to) = (at.to_string(), (at + part).min(file.bytes));
            let headers = [
                tus,
                ("upload-offset", &*from),
                ("content-type", "application/offset+octet-stream"),
            ];
            match self.send(Method::PATCH, &path, &headers, file.part(at..to)).await {
                Ok(answer) if answer.status == 204 => at = to,
                _ => {
                    let head = self.asked(Method::HEAD, &path, &[tus]).await;
                    assert_eq!(head.status, 200, "the upload of {name} is gone");
                    at = head.headers["upload-offset"].to_str().unwrap().parse().unwrap();
                }
            }
        }
        if at < file.bytes {
            let ended = self.asked(Method::DELETE, &path, &[tus]).await;
            assert!(matches!(ended.status.as_u16(), 204 | 404), "{}", ended.status);
        } else {
            self.note(name, Some(file), true);
        }
    }
}

/// The files that the content of a node makes up. An error if a chunk is missing, damaged or too
/// many.
fn stored(data_dir: &Path) -> Result<BTreeSet<PatternFile>> {
    // Chunks by upload: their hashes and bytes.
    let mut uploads: BTreeMap<String, Vec<(String, Vec<u8>)>> = BTreeMap::new();
    for folder in fs::read_dir(data_dir.join("content")).into_iter().flatten() {
        for file in fs::read_dir(folder?.path())? {
            let file = file?;
            let name = file.file_name().to_string_lossy().into_owned();
            let (upload, hash) = name.split_once('.').context("another file")?;
            ensure!(!upload.is_empty(), "{name} was not finished");
            uploads
                .entry(upload.to_owned())
                .or_default()
                .push((hash.to_owned(), fs::read(file.path())?));
        }
    }
    let files = uploads.into_iter().map(|(upload, chunks)| {
        let file = whole(chunks).with_context(|| format!("upload {upload}"))?;
        Ok((upload, file))
    });
    let files = files.collect::<Result<Vec<_>>>()?;
    let distinct: BTreeSet<_> = files.iter().map(|(_, file)| *file).collect();
    ensure!(distinct.len() == files.len(), "a file is stored twice");
    Ok(distinct)
}

/// The file that these chunks make up, by what their records say.
fn whole(chunks: Vec<(String, Vec<u8>)>) -> Result<PatternFile> {
    let word = |bytes: &[u8], at: usize| {
        bytes.get(at..at + 8).map(|word| u64::from_le_bytes(word.try_into().unwrap()))
    };
    let mut parts = BTreeMap::new();
    let mut lists = Vec::new();
    for (hash, bytes) in chunks {
        let (number, position) = (word(&bytes, 0), word(&bytes, 8));
        let (Some(number), Some(position)) = (number, position) else {
            bail!("a chunk of {} bytes", bytes.len())
        };
        let part = PatternFile { number, bytes: position.saturating_add(bytes.len() as u64) };
        let is_list = position >= FILE_BYTES_MAX || part.part(position..part.bytes) != bytes;
        match is_list {
            true => lists.push(bytes),
            false => drop(parts.insert(position, (part, hash))),
        }
    }
    let mut file: Option<PatternFile> = None;
    for (position, (part, _)) in &parts {
        let before = file.map_or(0, |file| file.bytes);
        ensure!(*position == before, "bytes {before} to {position} are missing");
        ensure!(file.is_none_or(|file| file.number == part.number), "it has chunks of two files");
        file = Some(*part);
    }
    // A hash and a length for each chunk.
    let listed =
        lists.iter().flat_map(|list| list.chunks(36)).map(|entry| hex::encode(&entry[..32]));
    let listed: Vec<String> = listed.collect();
    let hashes: Vec<_> = parts.into_values().map(|(_, hash)| hash).collect();
    let is_long = hashes.len() as u64 >= MANY_CHUNKS;
    ensure!(
        if is_long { listed == hashes } else { listed.is_empty() },
        "{} lists of {} chunks",
        lists.len(),
        hashes.len()
    );
    file.context("no chunk has content")
}

/// Kills a node in the middle of the clients' work, and starts it again, until they are done.
async fn kill(cluster: &Cluster, mut dice: SeededDice, steps: &AtomicUsize) {
    let all = CLIENTS as usize * STEPS;
    let mut next = all / 6;
    let reached = async |next: usize| {
        let at = steps.load(Ordering::Relaxed);
        ensure!(at >= next.min(all), "they are at {at} of {next}");
        Ok(())
    };
    while next < all {
        cluster.wait_until(LATER, "the clients to go on", || reached(next)).await.unwrap();
        let node = cluster.node(1 + dice.below(NODES as u64) as NodeId);
        node.kill().unwrap();
        next += 1 + dice.below(all as u64 / 8) as usize;
        cluster
            .wait_until(LATER, "the clients to go on without it", || reached(next))
            .await
            .unwrap();
        node.start().unwrap();
        // One at a time: a majority must be left.
        cluster.wait_ready(LATER).await.unwrap();
        next = steps.load(Ordering::Relaxed) + 1 + dice.below(all as u64 / 8) as usize;
    }
}

async fn run(cluster: &Cluster, seed: u64) {
    let bucket = format!("seed-{seed}");
    let make = || async {
        cluster.client(1).post("/storage/v1/bucket", &json!({ "id": bucket })).await?.ok()
    };
    // A node needs a moment until it knows that all run this version.
    cluster.wait_until(LATER, "a bucket", make).await.unwrap();
    let steps = Arc::new(AtomicUsize::new(0));
    let urls: Vec<String> = cluster.nodes().iter().map(|node| node.url()).collect();
    let http = cluster_tests::http().no_proxy().timeout(LATER).build().unwrap();
    let clients = (0..CLIENTS).map(|number| {
        let mut client = FileTestClient {
            http: http.clone(),
            urls: urls.clone(),
            bucket: bucket.clone(),
            dice: SeededDice(seed << 8 | number),
            names: PossibleFiles::new(),
            last_name: number << 32,
            steps: steps.clone(),
        };
        tokio::spawn(async move {
            for _ in 0..STEPS {
                client.step().await;
            }
            client.names
        })
    });
    let (clients, ()) = tokio::join!(
        futures::future::join_all(clients.collect::<Vec<_>>()),
        kill(cluster, SeededDice(seed << 8 | CLIENTS), &steps)
    );
    let names: PossibleFiles = clients.into_iter().flat_map(|client| client.unwrap()).collect();
    cluster.wait_ready(LATER).await.unwrap();

    let mut live = BTreeSet::new();
    let (mut objects, mut bytes) = (0, 0);
    for (name, possible) in &names {
        let mut found = BTreeSet::new();
        for url in &urls {
            let path = format!("{url}/storage/v1/object/{bucket}/{name}");
            let get = || async {
                let answer = http.get(&path).bearer_auth(SERVICE_KEY).send().await?;
                ensure!(!answer.status().is_server_error(), "{}", answer.status());
                Ok((answer.status(), answer.bytes().await?))
            };
            let (status, body) = cluster.wait_until(LATER, "an answer", get).await.unwrap();
            let is = |file: &&Option<PatternFile>| match file {
                Some(file) => status == 200 && file.content() == body,
                None => status == 400,
            };
            let file = possible.iter().find(is);
            found.insert(
                *file.unwrap_or_else(|| {
                    panic!("seed {seed}: {path}: {status}, {} bytes", body.len())
                }),
            );
        }
        assert_eq!(found.len(), 1, "seed {seed}: nodes differ about {name}: {found:?}");
        for file in found.into_iter().flatten() {
            // An empty file counts as one byte.
            (objects, bytes) = (objects + 1, bytes + file.bytes.max(1));
            // An empty file has no chunk.
            live.extend(Some(file).filter(|file| file.bytes > 0));
        }
    }
    let used = cluster.client(1).get("/admin/storage").await.unwrap().ok().unwrap().body;
    let of_bucket =
        used["buckets"].as_array().unwrap().iter().find(|one| one["id"] == *bucket).unwrap();
    assert_eq!(
        (&of_bucket["objects"], &of_bucket["bytes"]),
        (&json!(objects), &json!(bytes)),
        "seed {seed}: {used}"
    );

    for node in cluster.nodes() {
        let exact = || async {
            let stored = stored(node.data_dir())?;
            let (missing, more) =
                (live.difference(&stored).count(), stored.difference(&live).count());
            ensure!((missing, more) == (0, 0), "{missing} files are missing, {more} too many");
            Ok(())
        };
        let what =
            format!("node {} to hold the content of seed {seed}, and nothing else", node.id());
        cluster.wait_until(LATER, &what, exact).await.unwrap();
    }
    cluster
        .client(1)
        .post(&format!("/storage/v1/bucket/{bucket}/empty"), &json!({}))
        .await
        .unwrap()
        .ok()
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_are_kept_exactly_while_objects_refer_to_them() {
    let args = vec!["--limit=unused_content_seconds=1".to_owned()];
    let cluster =
        Cluster::start(NODES, Options { proxy: false, args, ..Options::default() }).await.unwrap();
    for seed in 0..rounds(1, 200) as u64 {
        run(&cluster, seed).await;
    }
}
