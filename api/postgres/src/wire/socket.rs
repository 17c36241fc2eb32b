//! Tells a client whose host has vanished from one that has only paused.
//!
//! Keepalive probes find a vanished host, but none is sent while data is unacknowledged. TCP's user
//! timeout covers that time. It also expires if a live client leaves its receive buffer full, so it
//! is off while more than a small response is outstanding.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10))
    .with_retries(3);
/// How long a host can leave data unacknowledged.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// A response up to this size fits into the receive buffer of a client that does not read.
const SMALL_RESPONSE_BYTES_MAX: usize = 16 << 10;

/// A client's socket, which fails about a minute after its host has stopped responding.
pub(crate) struct ClientSocket {
    stream: TcpStream,
    /// The bytes written since the client last sent something.
    response_bytes: usize,
}

impl ClientSocket {
    pub(crate) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE)?;
        let socket = Self { stream, response_bytes: 0 };
        socket.set_user_timeout(Some(SILENCE_MAX))?;
        Ok(socket)
    }

    #[cfg(target_os = "linux")]
    fn set_user_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        SockRef::from(&self.stream).set_tcp_user_timeout(timeout)
    }

    #[cfg(not(target_os = "linux"))]
    fn set_user_timeout(&self, _: Option<Duration>) -> io::Result<()> {
        Ok(())
    }

    fn set_response_bytes(&mut self, bytes: usize) -> io::Result<()> {
        let was_small = self.response_bytes <= SMALL_RESPONSE_BYTES_MAX;
        let is_small = bytes <= SMALL_RESPONSE_BYTES_MAX;
        self.response_bytes = bytes;
        if is_small == was_small {
            return Ok(());
        }
        self.set_user_timeout(is_small.then_some(SILENCE_MAX))
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        Poll::Ready(self.set_response_bytes(0))
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        let response_bytes = self.response_bytes.saturating_add(written);
        Poll::Ready(self.set_response_bytes(response_bytes).map(|()| written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_user_timeout_is_off_while_a_large_response_is_outstanding() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut socket = ClientSocket::new(listener.accept().await.unwrap().0).unwrap();
        let read_timeout =
            |it: &ClientSocket| SockRef::from(&it.stream).tcp_user_timeout().unwrap();
        assert!(SockRef::from(&socket.stream).tcp_keepalive_time().unwrap() < SILENCE_MAX);

        socket.write_all(&[0; SMALL_RESPONSE_BYTES_MAX]).await.unwrap();
        assert_eq!(read_timeout(&socket), Some(SILENCE_MAX));
        socket.write_all(&[0]).await.unwrap();
        assert_eq!(read_timeout(&socket), None);
        client.write_all(&[0]).await.unwrap();
        socket.read_u8().await.unwrap();
        assert_eq!(read_timeout(&socket), Some(SILENCE_MAX));
    }
}
