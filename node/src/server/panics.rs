//! Handling of panics. One in a request handler or in the SQL interpreter is logged and fails only
//! its request. Any other one exits the process at once (A7): a node that has lost a task would
//! keep accepting work that it no longer does, and a client tool would take incomplete work for
//! complete.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::PanicHookInfo;
use std::time::Duration;

use aerodb_api::telemetry::records::RecordLog;

use crate::shared::os;
use crate::shared::output::{CommandOutput, OutputFormat};

/// How long a node that ends waits for its last records to be written.
const FLUSH_TIME_MAX: Duration = Duration::from_millis(200);
/// The exit code of a client command that met a bug: the operation failed.
const FAILED: u8 = crate::shared::exit::Exit::Failed as u8;

/// From now on a panic anywhere in this node is judged. `is_silent`: its log shows nothing.
pub(crate) fn judge_in_node(records: RecordLog, is_silent: bool) {
    std::panic::set_hook(Box::new(move |panic| {
        let (what, place) = (text(panic), place(panic));
        show_backtrace();
        if aerodb_engine::is_helper_thread() {
            // The thread that it helps panics next, and is judged.
            tracing::error!(place, what, "internal error: a query worker thread panicked");
            return;
        }
        if aerodb_engine::sql::interpreter::is_panic_contained() {
            // The call fails and its writes are discarded. Exiting would let a resent command stop
            // each new leader in turn.
            tracing::error!(place, what, "internal error: the SQL interpreter panicked");
            return;
        }
        if let Some(contained) = aerodb_api::contained_panic() {
            let request_id = contained.request_id.as_deref();
            // What it says may quote the request: records leave that out.
            tracing::error!(request_id, place, what, "internal error: a request handler panicked");
            return;
        }
        let thread = std::thread::current();
        let thread = thread.name().unwrap_or("unnamed");
        tracing::error!(place, thread, "internal error: the node panicked and is exiting: {what}");
        records.flush(FLUSH_TIME_MAX);
        if is_silent {
            // The last words are said all the same.
            say(format!(
                "internal error: the node panicked and is exiting: {what} ({place}, thread \
                 {thread})"
            ));
        }
        std::process::abort();
    }));
}

/// From now on a panic anywhere in this client command ends it.
pub(crate) fn exit_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        show_backtrace();
        say(format!("error: internal error: {}\n  why: panicked at {}", text(panic), place(panic)));
        os::end_process(FAILED);
    }));
}

fn text(panic: &PanicHookInfo<'_>) -> String {
    let payload = panic.payload();
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no panic message".to_owned())
}

fn place(panic: &PanicHookInfo<'_>) -> String {
    panic.location().map(ToString::to_string).unwrap_or_default()
}

/// Only where it is asked for (`RUST_BACKTRACE=1`): finding the names takes a second in which the
/// node would live on.
fn show_backtrace() {
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        say(backtrace);
    }
}

fn say(text: impl std::fmt::Display) {
    CommandOutput::new(OutputFormat::Table).note(text);
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Output};

    use super::*;
    use crate::server::logs;
    use crate::shared::node_config::LogFormat;

    /// Tells the test that follows that it is the child, and what it is to panic in.
    const WHERE: &str = "AERODB_TEST_PANIC_IN";
    const LIVES_ON: &str = "it lives on";

    /// Not a test of its own: what `child` runs in a process that may end.
    #[test]
    fn child_process() {
        let Ok(place) = std::env::var(WHERE) else { return };
        if place == "client" {
            exit_on_panic();
            let _ = std::thread::spawn(|| panic!("on purpose")).join();
        } else {
            logs::start(if place == "silent" { "off" } else { "info" }, LogFormat::Json).unwrap();
            judge_in_node(RecordLog::default(), place == "silent");
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
            runtime.block_on(panic_in(&place));
        }
        say(LIVES_ON);
    }

    async fn panic_in(place: &str) {
        match place {
            "task" | "silent" => drop(tokio::spawn(async { panic!("on purpose") }).await),
            "helper" => {
                let work = || {
                    aerodb_engine::begin_helper_thread();
                    panic!("on purpose")
                };
                let helped = std::thread::spawn(work).join();
                assert!(helped.is_ok(), "the helped thread panics too");
            }
            "sql" => {
                use aerodb_engine::sql::interpreter::contain_panics;
                let error = contain_panics::<()>(|| panic!("on purpose")).unwrap_err();
                panic!("after {}", error.code);
            }
            "blocking" => drop(tokio::task::spawn_blocking(|| panic!("on {}", "purpose")).await),
            "thread" => {
                let work = || futures::executor::block_on(async { panic!("on purpose") });
                let thread =
                    std::thread::Builder::new().name("log writer".into()).spawn(work).unwrap();
                drop(tokio::task::spawn_blocking(|| thread.join()).await);
            }
            other => panic!("nothing is known of {other}"),
        }
    }

    fn child(place: &str) -> (Output, String) {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args(["--exact", "server::panics::tests::child_process", "--nocapture"])
            .env(WHERE, place);
        let output = command.env_remove("RUST_BACKTRACE").output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!text.contains(LIVES_ON), "{place}: {text}");
        let last = text.lines().last().unwrap_or_default().to_owned();
        (output, last)
    }

    #[test]
    fn panic_ends_a_node_with_a_last_log_line() {
        for place in ["task", "blocking", "thread", "silent"] {
            let (output, last) = child(place);
            assert_eq!(output.status.signal(), Some(libc::SIGABRT), "{place}: {last}");
            assert!(
                last.contains("the node panicked and is exiting: on purpose"),
                "{place}: {last}"
            );
            assert!(last.contains("panics.rs:"), "{place}: {last}");
            assert!(place == "silent" || last.contains("\"level\":\"ERROR\""), "{place}: {last}");
            assert!(place != "thread" || last.contains("log writer"), "{last}");
        }
    }

    /// Whether the node ends is decided where the thread that was helped panics.
    #[test]
    fn panic_of_a_helper_thread_is_judged_on_the_helped_thread() {
        let (output, last) = child("helper");
        assert_eq!(output.status.signal(), Some(libc::SIGABRT), "{last}");
        assert!(last.contains("is exiting: the helped thread panics too"), "{last}");
    }

    #[test]
    fn panic_in_sql_fails_the_call_and_a_later_one_still_ends_the_node() {
        let (output, last) = child("sql");
        assert_eq!(output.status.signal(), Some(libc::SIGABRT), "{last}");
        assert!(last.contains("is exiting: after XX000"), "{last}");
    }

    /// A reader thread that is gone would look like the end of its file.
    #[test]
    fn panic_ends_a_client_command_as_failed() {
        let (output, last) = child("client");
        assert_eq!(output.status.code(), Some(1), "{last}");
        assert!(last.contains("panics.rs:"), "{last}");
    }
}
