//! A client script that asks the test for faults: it prints a request as one line and waits for
//! the reply `done`.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

/// A running script.
pub(crate) struct ScriptDialog {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl ScriptDialog {
    pub(crate) fn start(mut command: Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    /// Returns the next line of output, or `None` at its end.
    pub(crate) async fn read_line(&mut self, within: Duration) -> Option<String> {
        timeout(within, self.lines.next_line()).await.expect("the script goes on").unwrap()
    }

    pub(crate) async fn reply_done(&mut self) {
        self.child.stdin.as_mut().unwrap().write_all(b"done\n").await.unwrap();
    }

    /// Waits for the script to exit, and shows its standard error if it failed.
    pub(crate) async fn assert_success(mut self) {
        let mut errors = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut errors).await.unwrap();
        assert!(self.child.wait().await.unwrap().success(), "{errors}");
    }
}
