//! Runs blocking work on a real thread: that of a transaction which sleeps, waits for the rows of
//! `COPY`, or spills rows to the log and waits for each spill (*hidden batch*) to be applied. The
//! thread and the simulation take turns and never run at the same time, so a seed stays
//! deterministic.

use std::ops::ControlFlow;
use std::panic::resume_unwind;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use aerodb_engine::decide::set_hidden_batch_pause;
use aerodb_engine::sql::interpreter::SQL_THREAD_STACK_BYTES;
use tokio::time::sleep;

/// The simulated time between two turns of a waiting thread.
const TURN_INTERVAL: Duration = Duration::from_millis(3);

/// Why the thread has ended its turn.
#[derive(PartialEq)]
enum TurnEnd {
    Paused,
    Finished,
}

/// A thread that runs only during its turns. Dropping it, as a simulated crash does, makes the
/// thread's waits fail and joins it.
struct LockstepThread {
    resume: mpsc::Sender<ControlFlow<()>>,
    turn_ends: mpsc::Receiver<TurnEnd>,
    /// `None` once it has been joined.
    thread: Option<JoinHandle<()>>,
}

impl LockstepThread {
    /// Starts `work`, and blocks during its first turn.
    fn start(work: Box<dyn FnOnce() + Send>) -> Self {
        let (resume, resumed) = mpsc::channel::<ControlFlow<()>>();
        let (finished, turn_ends) = mpsc::channel();
        let paused = finished.clone();
        let thread = thread::Builder::new().stack_size(SQL_THREAD_STACK_BYTES).spawn(move || {
            set_hidden_batch_pause(move || {
                paused.send(TurnEnd::Paused).expect("the receiver outlives the thread");
                resumed.recv().expect("the sender outlives the thread")
            });
            work();
            finished.send(TurnEnd::Finished).expect("the receiver outlives the thread");
        });
        let thread = Some(thread.expect("cannot start a thread for a transaction"));
        let mut started = Self { resume, turn_ends, thread };
        started.wait_for_turn_end();
        started
    }

    fn run_turn(&mut self, flow: ControlFlow<()>) {
        self.resume.send(flow).expect("the thread is paused");
        self.wait_for_turn_end();
    }

    fn wait_for_turn_end(&mut self) {
        // Join the thread unless it has paused: it has either finished, or panicked and so closed
        // the channel.
        if self.turn_ends.recv() != Ok(TurnEnd::Paused)
            && let Some(thread) = self.thread.take()
            && let Err(panic) = thread.join()
        {
            resume_unwind(panic);
        }
    }
}

impl Drop for LockstepThread {
    fn drop(&mut self) {
        while self.thread.is_some() {
            self.run_turn(ControlFlow::Break(()));
        }
    }
}

/// Runs `work` to its end. Simulated time passes only while it waits.
pub(crate) async fn run(work: Box<dyn FnOnce() + Send>) {
    let mut running = LockstepThread::start(work);
    while running.thread.is_some() {
        sleep(TURN_INTERVAL).await;
        running.run_turn(ControlFlow::Continue(()));
    }
}
