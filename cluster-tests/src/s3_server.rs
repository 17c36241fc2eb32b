//! A server that speaks S3: `moto`, which keeps its buckets in memory.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;

use crate::client::TestClient;
use crate::ports::PortLease;
use crate::process::{ChildGuard, spawn};
use crate::wait::wait_until;

/// How long it may take to start.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// What names of objects are made of that paths of URLs take as they are.
const KEPT: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A server of buckets, for any keys. It ends with its drop.
#[derive(Debug)]
pub struct S3Server {
    /// First, so that it exits before its port is released.
    _process: ChildGuard,
    port: PortLease,
    client: TestClient,
}

impl S3Server {
    /// Starts it with these empty buckets. `None`: the Python of `AERODB_PYTHON` has no `moto`.
    pub async fn start(buckets: &[&str]) -> Result<Option<Self>> {
        let python = std::env::var("AERODB_PYTHON").unwrap_or_else(|_| "python3".to_owned());
        let has_moto = Command::new(&python)
            .args(["-c", "import moto.server"])
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .status();
        if !has_moto.is_ok_and(|status| status.success()) {
            return Ok(None);
        }
        let port = PortLease::take()?;
        let mut command = Command::new(&python);
        command.args(["-m", "moto.server", "-H", "127.0.0.1", "-p", &port.port().to_string()]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = ChildGuard(spawn(command).context("start moto")?);
        let client = TestClient::new(format!("http://{}", port.addr()), None)?;
        let server = Self { _process: process, port, client };
        for bucket in buckets {
            let make = || async { server.put(bucket, "", Vec::new()).await };
            wait_until(READY_WITHIN, "a bucket at moto", make).await?;
        }
        Ok(Some(server))
    }

    /// Its address.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.port.addr())
    }

    /// Stores an object.
    pub async fn put(&self, bucket: &str, name: &str, content: Vec<u8>) -> Result<()> {
        let path = match name {
            "" => format!("/{bucket}"),
            _ => format!("/{bucket}/{}", url_path(name)),
        };
        let request = self.client.request(Method::PUT, &path).bytes("text/plain", content);
        request.send().await?.ok().map(drop)
    }
}

/// The name of an object as a part of a URL.
pub fn url_path(name: &str) -> String {
    utf8_percent_encode(name, KEPT).to_string()
}
