//! The project's files: put into an S3 server, and read again from AeroDB.

use anyhow::{Context, Result};
use cluster_tests::{Cluster, S3Server, SERVICE_KEY, file_content, http, url_path};
use futures::{StreamExt, TryStreamExt};
use tokio_postgres::{Client, Row};

use super::differences::MoveCheck;

/// Files under way at once.
const FILES_AT_ONCE: usize = 8;
const BUCKETS: [&str; 2] = ["avatars", "documents"];
const FILES: &str = "
    SELECT bucket_id, name, (metadata ->> 'size')::bigint FROM storage.objects
    ORDER BY bucket_id, name";

/// A file of a bucket.
#[derive(Clone, Debug)]
pub(super) struct ProjectFile {
    bucket: String,
    name: String,
    bytes: usize,
}

/// Reads the names of all files.
pub(super) async fn project_files(sql: &Client) -> Result<Vec<ProjectFile>> {
    let rows = sql.query(FILES, &[]).await?;
    let file = |row: &Row| -> Result<ProjectFile> {
        let bytes = usize::try_from(row.get::<_, i64>(2))?;
        Ok(ProjectFile { bucket: row.get(0), name: row.get(1), bytes })
    };
    rows.iter().map(file).collect()
}

/// An S3 server that holds them; `None` if there are no files.
pub(super) async fn store_files(files: &[ProjectFile]) -> Result<Option<S3Server>> {
    if files.is_empty() {
        return Ok(None);
    }
    let server = S3Server::start(&BUCKETS).await?;
    let server = server.context(
        "moto is not installed for AERODB_PYTHON: run `pip install 'moto[server]'`, or pass --files 0",
    )?;
    let stored = futures::stream::iter(files.iter().cloned())
        .map(|ProjectFile { bucket, name, bytes }| {
            let server = &server;
            async move { server.put(&bucket, &name, file_content(&name, bytes)).await }
        })
        .buffer_unordered(FILES_AT_ONCE);
    stored.try_collect::<Vec<()>>().await.context("filling the S3 server")?;
    Ok(Some(server))
}

/// Compares the content of every file.
pub(super) async fn compare_files(cluster: &Cluster, files: &[ProjectFile]) -> Result<MoveCheck> {
    let http = http().no_proxy().build()?;
    let found = futures::stream::iter(files.iter().cloned().enumerate())
        .map(|(number, ProjectFile { bucket, name, bytes })| {
            let node = cluster.node(number as u64 % 3 + 1).url();
            let url = format!("{node}/storage/v1/object/{bucket}/{}", url_path(&name));
            let request = http.get(url).bearer_auth(SERVICE_KEY);
            async move {
                let answer = request.send().await?;
                let (status, content) = (answer.status(), answer.bytes().await?);
                let is_same = status.is_success() && content == file_content(&name, bytes);
                let found = format!("{status} with {} bytes, not {bytes}", content.len());
                anyhow::Ok((!is_same).then(|| format!("{bucket}/{name}: {found}")))
            }
        })
        .buffer_unordered(FILES_AT_ONCE);
    let found: Vec<Option<String>> = found.try_collect().await?;
    let mut check = MoveCheck::new("content of files");
    found.into_iter().for_each(|difference| check.add(difference));
    Ok(check)
}
