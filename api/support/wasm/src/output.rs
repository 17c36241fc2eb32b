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
pub(crate) struct OutputLines(Arc<LineBuffer>);

struct LineBuffer {
    stream: StandardStream,
    /// The line that has not ended yet.
    begun: Mutex<Vec<u8>>,
    printed: LineSink,
}

impl OutputLines {
    pub(crate) fn new(stream: StandardStream, printed: LineSink) -> Self {
        Self(Arc::new(LineBuffer { stream, begun: Mutex::default(), printed }))
    }

    fn take(&self, bytes: &[u8]) {
        let mut begun = self.0.begun.lock().unwrap_or_else(PoisonError::into_inner);
        for &byte in bytes {
            if byte != b'\n' {
                begun.push(byte);
            }
            if byte == b'\n' || begun.len() >= LINE_BYTES_MAX {
                self.0.print(&mut begun);
            }
        }
    }
}

impl LineBuffer {
    fn print(&self, begun: &mut Vec<u8>) {
        let line = String::from_utf8_lossy(begun).trim_end_matches('\r').to_owned();
        begun.clear();
        (self.printed)(self.stream, line);
    }
}

impl Drop for LineBuffer {
    fn drop(&mut self) {
        let mut begun =
            std::mem::take(self.begun.get_mut().unwrap_or_else(PoisonError::into_inner));
        if !begun.is_empty() {
            self.print(&mut begun);
        }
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
