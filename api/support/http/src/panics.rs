//! Panics: what is contained, and what is not.
//!
//! A panic in a request is a bug that one request met: it is logged, the request is answered with
//! 500, and the node goes on. A panic anywhere else (replication, deciding, applying, storage,
//! upkeep) leaves behind a node that lacks a task and does not know it; such a node is not to be
//! trusted and ends (A7). The program's panic hook decides which of the two it is, on the thread
//! that panics, by asking [`contained_panic`]; so tasks of a request must say so here: the
//! request's own task, its blocking work, the tasks that it starts, and the body of its answer,
//! which is sent after the handler has returned.

use std::any::Any;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::body::{Frame, SizeHint};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::error::Problem;
use crate::request_id::RequestId;

/// The request, connection or cluster that work is done for.
#[derive(Clone, Debug)]
enum PanicScope {
    /// For this request.
    Request(RequestId),
    /// For a connection: what a client sends is read, and no request knows of it yet.
    Connection,
    /// For the cluster, though a request waits for it on the same task.
    Cluster,
}

tokio::task_local! {
    static WORK: PanicScope;
}

/// A panic that concerns one client only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainedPanic {
    /// The request that met it; none when it was met before there was one.
    pub request_id: Option<String>,
}

/// Asked on a thread that panics: whether the panic is caught, and concerns one client only. When
/// not, the process must end.
pub fn contained_panic() -> Option<ContainedPanic> {
    WORK.try_with(|work| match work {
        PanicScope::Request(RequestId(id)) => {
            Some(ContainedPanic { request_id: Some(id.to_string()) })
        }
        PanicScope::Connection => Some(ContainedPanic { request_id: None }),
        PanicScope::Cluster => None,
    })
    .ok()
    .flatten()
}

/// The id of the request that this task works for.
pub fn request_id() -> Option<String> {
    contained_panic()?.request_id
}

/// `work` is done for the request `id`. The caller catches its panics.
pub fn of_request<F: Future>(id: RequestId, work: F) -> impl Future<Output = F::Output> {
    WORK.scope(PanicScope::Request(id), work)
}

/// `work` serves a connection, on a task of its own.
pub fn of_connection<F: Future>(work: F) -> impl Future<Output = F::Output> {
    WORK.scope(PanicScope::Connection, work)
}

/// `work` is replication's. It runs on the task of the request that asks for it, yet what it leaves
/// half done when it panics is not the request's own.
pub fn of_cluster<F: Future>(work: F) -> impl Future<Output = F::Output> {
    WORK.scope(PanicScope::Cluster, work)
}

/// Starts a task for the caller's request. A panic becomes its result.
pub fn spawn<F>(work: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    spawn_on(&Handle::current(), work)
}

/// Starts a task like [`spawn`], on other threads.
pub fn spawn_on<F>(threads: &Handle, work: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    match WORK.try_with(PanicScope::clone) {
        Ok(caller) => threads.spawn(WORK.scope(caller, work)),
        Err(_) => threads.spawn(work),
    }
}

/// Starts tasks on `threads` for the request `id`, whichever task asks for them.
pub fn task_spawner(
    threads: Handle,
    id: RequestId,
) -> impl Fn(BoxFuture<'static, ()>) + Send + Sync + 'static {
    move |work| drop(threads.spawn(of_request(id.clone(), work)))
}

/// Starts work that blocks for the caller's request. A panic becomes its result.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    tokio::task::spawn_blocking(of_caller(work))
}

/// `work` for a thread of its own that works for the caller's request. Whoever waits for that
/// thread must notice when it panics.
pub fn of_caller<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let caller = WORK.try_with(PanicScope::clone).ok();
    move || match caller {
        Some(caller) => WORK.sync_scope(caller, work),
        None => work(),
    }
}

/// How much longer than others a thread of [`spawn_background`] waits for a processor, as the
/// system counts it.
const NICENESS: i32 = 10;

/// Starts work like [`spawn_blocking`] that takes a processor for long: it gives way to short
/// requests.
pub fn spawn_background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let work = of_caller(move || {
        // If this fails, the work is done at the normal priority.
        let _ = rustix::process::setpriority_process(None, NICENESS);
        work()
    });
    spawn_blocking(move || {
        // A thread for this alone: a priority can be lowered, and not raised again.
        std::thread::scope(|scope| {
            let done = scope.spawn(work).join();
            done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    })
}

/// Message of a panic.
pub fn text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default()
}

/// The future's result, or what it panicked with. (Not an `async fn`: it would have room for `work`
/// twice.)
pub fn catch_panic<F: Future>(work: F) -> impl Future<Output = Result<F::Output, String>> {
    AssertUnwindSafe(work).catch_unwind().map(|done| done.map_err(|panic| text(&*panic)))
}

/// The answer to a request whose handler panicked with `message`.
pub fn panic_response(message: &str) -> Response {
    Problem::internal(format!("a handler panicked: {message}")).into_response()
}

/// `body` as a part of the request `id`. When it panics the answer is cut off, so that the client
/// does not take a part for the whole.
pub fn guard_body(id: RequestId, body: Body) -> Body {
    // A body in memory runs no code of ours.
    if body.size_hint().exact().is_some() {
        body
    } else {
        Body::new(GuardedBody { id, inner: Some(body) })
    }
}

struct GuardedBody {
    id: RequestId,
    /// Gone once it has panicked.
    inner: Option<Body>,
}

impl HttpBody for GuardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let work = PanicScope::Request(self.id.clone());
        let Some(inner) = &mut self.inner else { return Poll::Ready(None) };
        let polled = WORK.sync_scope(work, || {
            catch_unwind(AssertUnwindSafe(|| Pin::new(inner).poll_frame(context)))
        });
        polled.unwrap_or_else(|_| {
            self.inner = None;
            Poll::Ready(Some(Err(axum::Error::new(
                "the response was aborted by an internal error",
            ))))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_some_and(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    fn id() -> RequestId {
        RequestId("r-1".into())
    }

    fn of(id: &str) -> Option<ContainedPanic> {
        Some(ContainedPanic { request_id: Some(id.into()) })
    }

    #[tokio::test]
    async fn panics_in_tasks_of_a_request_are_contained() {
        assert_eq!(contained_panic(), None);
        of_request(id(), async {
            assert_eq!(contained_panic(), of("r-1"));
            assert_eq!(spawn(async { contained_panic() }).await.unwrap(), of("r-1"));
            assert_eq!(spawn_blocking(contained_panic).await.unwrap(), of("r-1"));
            assert_eq!(spawn_background(contained_panic).await.unwrap(), of("r-1"));
            assert_eq!(std::thread::spawn(of_caller(contained_panic)).join().unwrap(), of("r-1"));
            assert_eq!(
                tokio::spawn(async { contained_panic() }).await.unwrap(),
                None,
                "a task of its own is not"
            );
            assert_eq!(of_cluster(async { contained_panic() }).await, None);
            assert_eq!(
                of_cluster(async { spawn_blocking(contained_panic).await.unwrap() }).await,
                None
            );
            assert_eq!(contained_panic(), of("r-1"), "and again after it");
        })
        .await;
        assert_eq!(
            of_connection(async { contained_panic() }).await,
            Some(ContainedPanic { request_id: None })
        );
        assert_eq!(contained_panic(), None);
    }

    #[tokio::test]
    async fn task_spawner_works_for_its_request_anywhere() {
        let spawn = task_spawner(Handle::current(), id());
        let (sender, found) = tokio::sync::oneshot::channel();
        spawn(Box::pin(async move { drop(sender.send(contained_panic())) }));
        assert_eq!(found.await.unwrap(), of("r-1"));
    }

    #[tokio::test]
    async fn panics_in_a_body_cut_it_off() {
        let parts = futures::stream::iter(0..3).map(|n| {
            assert_eq!(contained_panic(), of("r-1"));
            assert!(n < 2, "on purpose");
            Ok::<_, Infallible>(Bytes::from_static(b"part"))
        });
        use futures::StreamExt;
        let mut sent = guard_body(id(), Body::from_stream(parts)).into_data_stream();
        assert_eq!(sent.next().await.unwrap().unwrap(), "part");
        assert_eq!(sent.next().await.unwrap().unwrap(), "part");
        assert!(sent.next().await.unwrap().is_err(), "the third is no end");
        assert!(sent.next().await.is_none());
    }

    #[tokio::test]
    async fn catch_panic_returns_the_message() {
        assert_eq!(catch_panic(async { 7 }).await, Ok(7));
        assert_eq!(
            catch_panic(async { panic!("on {}", "purpose") }).await.map(|(): ()| ()),
            Err("on purpose".into())
        );
    }
}
