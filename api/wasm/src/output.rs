//! The output of a function, split into lines.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::io::AsyncWrite;
use wasmtime_wasi::cli::{IsTerminal, StdoutStream};
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamResult};

/// Bytes of a line; the rest of it is another one.
const LINE_BYTES_MAX: usize = 8 << 10;
/// How much a function may print at a time.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// Where a line was printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandardStream {
    /// `console.log`, `print`, ..
    Out,
    /// `console.error`, `eprintln`, ..
    Error,
}

/// Takes each line that a function prints, without its end.
pub type LineSink = Arc<dyn Fn(StandardStream, String) + Send + Sync>;

/// One of the two streams. Its clones write the same lines.
#[derive(Clone)]
pub(crate) struct OutputLines(Arc<Mutex<LineBuffer>>);

struct LineBuffer {
    stream: StandardStream,
    /// The line that has not ended yet.
    begun: Vec<u8>,
    /// `None` between the calls of a reused instance.
    printed: Option<LineSink>,
}

impl OutputLines {
    pub(crate) fn new(stream: StandardStream, printed: LineSink) -> Self {
        let buffer = LineBuffer { stream, begun: Vec::new(), printed: Some(printed) };
        Self(Arc::new(Mutex::new(buffer)))
    }

    /// Ends the current line, and sends further lines to `printed`.
    pub(crate) fn redirect(&self, printed: Option<LineSink>) {
        let mut buffer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        buffer.print_unfinished();
        buffer.printed = printed;
    }

    fn take(&self, bytes: &[u8]) {
        let mut buffer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for &byte in bytes {
            if byte != b'\n' {
                buffer.begun.push(byte);
            }
            if byte == b'\n' || buffer.begun.len() >= LINE_BYTES_MAX {
                buffer.print();
            }
        }
    }
}

impl LineBuffer {
    fn print(&mut self) {
        let line = String::from_utf8_lossy(&self.begun).trim_end_matches('\r').to_owned();
        self.begun.clear();
        if let Some(printed) = &self.printed {
            printed(self.stream, line);
        }
    }

    fn print_unfinished(&mut self) {
        if !self.begun.is_empty() {
            self.print();
        }
    }
}

impl Drop for LineBuffer {
    fn drop(&mut self) {
        self.print_unfinished();
    }
}

impl IsTerminal for OutputLines {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl StdoutStream for OutputLines {
    /// Of WASI 0.3, which is not offered.
    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(tokio::io::sink())
    }

    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.clone())
    }
}

#[async_trait]
impl Pollable for OutputLines {
    async fn ready(&mut self) {}
}

#[async_trait]
impl OutputStream for OutputLines {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        self.take(&bytes);
        Ok(())
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        Ok(WRITE_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_split_into_lines() {
        let printed = Arc::new(Mutex::new(Vec::new()));
        let kept = printed.clone();
        let mut lines = OutputLines::new(
            StandardStream::Out,
            Arc::new(move |_, line| kept.lock().unwrap().push(line)),
        );
        for part in ["a", "b\nc\r\n", "\n", "the end"] {
            lines.write(Bytes::from_static(part.as_bytes())).unwrap();
        }
        drop(lines);
        assert_eq!(*printed.lock().unwrap(), ["ab", "c", "", "the end"]);
    }
}
