//! Starts child processes that cannot outlive this one, optionally in a network namespace, and
//! sends signals to them.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc;

use rustix::process::{Pid, Signal, WaitIdOptions};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// A child process that is killed and reaped when this is dropped.
#[derive(Debug)]
pub struct ChildGuard(pub Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // It may have exited, and nothing can be done about a process that cannot be killed.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts `command` so that the kernel kills it when this process exits for any reason.
///
/// The kernel ties this to the *thread* that started the child, and the threads of tests and
/// runtimes come and go. One thread that lives as long as the process therefore starts all
/// children.
pub fn spawn(command: Command) -> io::Result<Child> {
    spawn_in_namespace(command, None)
}

/// Like [`spawn`], but in the given network namespace.
pub fn spawn_in_namespace(command: Command, namespace: Option<&Path>) -> io::Result<Child> {
    start(command, namespace, libc::SIGKILL)
}

/// Runs `command` to completion. If this process exits first, the child receives SIGTERM, so that
/// it can clean up. Fails if the CLI could not decode a response, which is only a warning after a
/// write.
pub fn run(mut command: Command) -> io::Result<Output> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = start(command, None, libc::SIGTERM)?.wait_with_output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    if errors.contains("cannot read the server's response") {
        return Err(io::Error::other(errors.into_owned()));
    }
    Ok(output)
}

/// Builds the command for a node that writes its output to `log`.
pub fn build_node_command(
    binary: &Path,
    args: &[String],
    env: &[(String, String)],
    log: File,
) -> io::Result<Command> {
    let mut command = Command::new(binary);
    command.args(args).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    if let Ok(limits) = std::env::var("AERODB_TEST_LIMITS")
        && args.iter().any(|arg| arg == "server")
    {
        command.arg(format!("--limit={limits}"));
    }
    // Variables of the caller's shell must not configure the nodes.
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AERODB_"))
    {
        command.env_remove(name);
    }
    command.env("RUST_BACKTRACE", "1").envs(env.iter().map(|(name, value)| (name, value)));
    Ok(command)
}

fn start(
    mut command: Command,
    namespace: Option<&Path>,
    death_signal: libc::c_int,
) -> io::Result<Child> {
    let namespace = namespace.map(File::open).transpose()?;
    prepare(&mut command, namespace, death_signal);
    let (reply, answer) = mpsc::sync_channel(1);
    starter()?.send((command, reply)).map_err(io::Error::other)?;
    answer.recv().map_err(io::Error::other)?
}

type SpawnJob = (Command, mpsc::SyncSender<io::Result<Child>>);

fn starter() -> io::Result<mpsc::Sender<SpawnJob>> {
    static STARTER: OnceLock<mpsc::Sender<SpawnJob>> = OnceLock::new();
    if let Some(starter) = STARTER.get() {
        return Ok(starter.clone());
    }
    let (jobs, todo) = mpsc::channel::<SpawnJob>();
    let run = move || {
        for (mut command, reply) in todo {
            // The caller may be gone: then the child is dropped, and ends with the process.
            let _ = reply.send(command.spawn());
        }
    };
    std::thread::Builder::new().name("starter".into()).spawn(run)?;
    // Another thread may have been quicker; then this starter's loop ends with its channel.
    Ok(STARTER.get_or_init(|| jobs).clone())
}

#[allow(unsafe_code)]
fn prepare(command: &mut Command, namespace: Option<File>, death_signal: libc::c_int) {
    let parent = std::process::id();
    // SAFETY: runs between fork and exec and makes only calls that are safe after a fork: setns,
    // prctl, getppid, _exit.
    unsafe {
        command.pre_exec(move || {
            if let Some(namespace) = &namespace
                && libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) != 0
            {
                return Err(io::Error::last_os_error());
            }
            if libc::prctl(libc::PR_SET_PDEATHSIG, death_signal) != 0 {
                return Err(io::Error::last_os_error());
            }
            // The parent may have ended before the kernel was told.
            if libc::getppid() as u32 != parent {
                libc::_exit(1);
            }
            Ok(())
        });
    }
}

/// Runs `work` on a thread inside the network namespace. Sockets that it makes stay in that
/// namespace, wherever they are used later.
pub fn inside<T: Send>(
    namespace: &Path,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let namespace = File::open(namespace)?;
    std::thread::scope(|scope| {
        let thread = scope.spawn(move || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            work()
        });
        thread.join().map_err(|_| io::Error::other("the thread inside the namespace panicked"))?
    })
}

/// Sends `signal` to a child that has not been reaped yet (so its pid is still its own).
pub fn signal(child: &Child, signal: Signal) -> io::Result<()> {
    Ok(rustix::process::kill_process(Pid::from_child(child), signal)?)
}

/// Sends SIGSTOP to a child and waits until all its threads have stopped or it has exited.
pub fn pause(child: &Child) -> io::Result<()> {
    signal(child, Signal::STOP)?;
    let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    loop {
        match rustix::process::waitid(rustix::process::WaitId::Pid(Pid::from_child(child)), options)
        {
            Ok(_) => return Ok(()),
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    #[test]
    fn a_child_survives_the_thread_that_asked_for_it() {
        let mut command = Command::new("sleep");
        command.arg("600");
        let mut child = std::thread::spawn(move || spawn(command).unwrap()).join().unwrap();
        std::thread::yield_now();
        assert!(child.try_wait().unwrap().is_none());
        pause(&child).unwrap();
        signal(&child, Signal::KILL).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
    }

    #[test]
    fn program_output_is_kept() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo out; echo err >&2; exit 3"]);
        let output = run(command).unwrap();
        assert_eq!((&output.stdout[..], &output.stderr[..]), (&b"out\n"[..], &b"err\n"[..]));
        assert_eq!(output.status.code(), Some(3));
    }

    #[test]
    fn a_missing_program_is_an_error() {
        assert!(spawn(Command::new("/nonexistent/program")).is_err());
        assert!(
            spawn_in_namespace(Command::new("true"), Some(Path::new("/nonexistent/namespace")))
                .is_err()
        );
    }
}
