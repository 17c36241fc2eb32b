//! The common parts of mock HTTP servers, such as webhook receivers.

use anyhow::{Result, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

pub(crate) type MockConnection = BufReader<TcpStream>;

/// Listens on a loopback port, runs `handle` for each connection, and returns the base URL. Errors
/// of `handle` are ignored, because a node that is killed drops its connections.
pub(crate) async fn start_server<F>(handle: impl Fn(MockConnection) -> F + Send + 'static) -> String
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    start_server_at("127.0.0.1", handle).await
}

/// Like [`start_server`], on the loopback address `ip`.
pub(crate) async fn start_server_at<F>(
    ip: &str,
    handle: impl Fn(MockConnection) -> F + Send + 'static,
) -> String
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind((ip, 0)).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(handle(BufReader::new(stream)));
        }
    });
    url
}

/// Reads one request, and returns its head and its body.
pub(crate) async fn read_request(connection: &mut MockConnection) -> Result<(String, Vec<u8>)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(connection.read_line(&mut head).await? > 0, "the connection was closed");
    }
    let length: usize = find_header(&head, "content-length").unwrap_or("0").parse()?;
    let mut body = vec![0; length];
    connection.read_exact(&mut body).await?;
    Ok((head, body))
}

pub(crate) fn find_header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}
