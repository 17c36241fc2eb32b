//! Memory budgets for request bodies, running queries, and responses that clients have not read.
//!
//! The service around all routes opens a [`RequestAccount`] for each request and passes each
//! response through [`RequestAccount::meter_response`], so no route can miss the budgets. By
//! default every byte of a body counts until the request ends; a handler that streams says what it
//! still holds with [`BodyReservation`]. Large responses are also limited while they are built
//! (`build_slots`), and WebSockets have a budget for what they have yet to send (`backlog`).

mod backlog;
mod build_slots;
mod expensive_work;
mod handler_threads;
mod handler_time;
mod memory;
mod metrics;
mod pace;
mod request_body;
mod response_body;
mod socket;

use std::cell::{OnceCell, RefCell};
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::extract::Request;
use axum::response::Response;
use futures::FutureExt;
use http::Method;
use prometheus::Registry;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::sync::PollSemaphore;

use crate::error::Problem;
pub use backlog::{BACKLOG_RETRY, BacklogBudget, BacklogHold, BacklogItem, SocketBacklog};
use build_slots::{BuildSlot, BuildSlots};
pub use build_slots::{LARGE_RESPONSE_BYTES, has_build_slot};
use expensive_work::CallerTurns;
use handler_threads::HandlerThreads;
use handler_time::{FREE_POLL_TIME, HandlerTimes};
pub use memory::{BudgetCaller, MemoryBudget, Reservation};
use metrics::BudgetMetrics;
pub use request_body::BodyReservation;
pub use socket::{MessageReservation, MeteredSocket};

/// Request bodies up to this size are admitted even while large ones fill the budget.
const SMALL_BODY_BYTES: usize = 16 << 10;
/// Responses up to this size are not counted: a connection's own buffers take about as much.
pub const SMALL_RESPONSE_BYTES: usize = 64 << 10;
/// The download budget grows with the node's memory, and so do the build slots: one for this many
/// of its bytes, within the bounds below.
const DOWNLOAD_BYTES_PER_SLOT: usize = 64 << 20;
const BUILD_SLOTS_MIN: usize = 4;
const BUILD_SLOTS_MAX: usize = 32;
/// Building a response is mostly computation, so more slots would only take more memory.
const BUILD_SLOTS_PER_CORE: usize = 4;
/// The working memory of all queries, as they count it. They can allocate about twice as much.
const QUERIES_BYTES_MAX: usize = 128 << 20;
/// The changes that wait for policies that call `pg_notify`.
const POLICY_CHANGES_BYTES_MAX: usize = 32 << 20;

tokio::task_local! {
    /// The account of the request that this task serves.
    pub static REQUEST_ACCOUNT: RefCell<RequestAccount>;
}

/// The budgets of a node.
pub struct MemoryBudgets {
    /// Request bodies, what they are parsed into, and incomplete WebSocket messages.
    pub bodies: Arc<MemoryBudget>,
    /// Responses that clients have not read yet.
    pub responses: Arc<MemoryBudget>,
    /// File content that is being sent. Downloads last long even when clients read promptly, so
    /// they must not keep other responses out.
    pub downloads: Arc<MemoryBudget>,
    /// Messages and changes that wait for WebSocket clients. As large as `responses`.
    pub sockets: Arc<BacklogBudget>,
    /// Changes that wait for policies that call `pg_notify`. They include hidden rows and can wait
    /// long, so they must not keep deliveries out of `sockets`.
    pub policy_changes: Arc<BacklogBudget>,
    /// The working memory of running queries.
    pub queries: Arc<MemoryBudget>,
    build_slots: BuildSlots,
    handler_threads: HandlerThreads,
    handler_times: HandlerTimes,
    turns: Arc<CallerTurns>,
}

impl MemoryBudgets {
    /// Budgets of these sizes, whose metrics go to `registry`.
    pub fn new(
        registry: &Registry,
        body_bytes_max: usize,
        response_bytes_max: usize,
        download_bytes_max: usize,
    ) -> Result<Self, prometheus::Error> {
        let [bodies, responses, downloads, sockets, policy_changes, queries] =
            BudgetMetrics::register(registry)?;
        aerodb_engine::work::install_runner(expensive_work::run_for_request);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let slots =
            (download_bytes_max / DOWNLOAD_BYTES_PER_SLOT).min(cores * BUILD_SLOTS_PER_CORE);
        Ok(Self {
            bodies: MemoryBudget::new("request bodies", body_bytes_max, SMALL_BODY_BYTES, bodies),
            responses: MemoryBudget::new("unread responses", response_bytes_max, 0, responses),
            downloads: MemoryBudget::new("downloads", download_bytes_max, 0, downloads),
            sockets: BacklogBudget::new(response_bytes_max, sockets),
            policy_changes: BacklogBudget::new(POLICY_CHANGES_BYTES_MAX, policy_changes),
            queries: MemoryBudget::new("queries", QUERIES_BYTES_MAX, 0, queries),
            build_slots: BuildSlots::new(slots.clamp(BUILD_SLOTS_MIN, BUILD_SLOTS_MAX)),
            handler_threads: HandlerThreads::new(cores),
            handler_times: HandlerTimes::default(),
            turns: Arc::default(),
        })
    }
}

/// Marks the response to a `POST` that changed nothing. Like the response to a `GET`, it can be
/// replaced by a 503, which tells the client to retry.
#[derive(Clone, Copy)]
struct ReadOnlyResponse;

/// Marks `response` as that of a request that changed nothing.
pub fn mark_read_only(mut response: Response) -> Response {
    response.extensions_mut().insert(ReadOnlyResponse);
    response
}

/// What one request has reserved. A request without a body and with a small response allocates
/// nothing for it and takes no lock.
pub struct RequestAccount {
    caller: BudgetCaller,
    body: BodyReservation,
    response: OnceCell<Arc<Reservation>>,
    /// Bytes of documents that were read for the response.
    read_bytes: usize,
    build_slot: Option<BuildSlot>,
    is_isolated: bool,
    /// The position of an isolated handler in the queue for its caller's threads.
    thread_wait: Option<Box<PollSemaphore>>,
    /// Set only while an isolated handler is polled.
    thread_permit: Option<OwnedSemaphorePermit>,
    turns: Option<Arc<CallerTurns>>,
    /// An expensive computation did not get its turn.
    is_work_refused: bool,
    has_written: bool,
}

impl Default for RequestAccount {
    fn default() -> Self {
        let (caller, body) = (BudgetCaller::Network(None), BodyReservation::default());
        Self {
            caller,
            body,
            response: OnceCell::new(),
            read_bytes: 0,
            build_slot: None,
            is_isolated: false,
            thread_wait: None,
            thread_permit: None,
            turns: None,
            is_work_refused: false,
            has_written: false,
        }
    }
}

impl RequestAccount {
    /// Opens the account of a request from `address`, and meters its body. At most
    /// `body_bytes_max()` of the body may be in memory at a time.
    pub fn open(
        budgets: &MemoryBudgets,
        address: Option<IpAddr>,
        request: &mut Request,
        body_bytes_max: impl FnOnce() -> usize,
    ) -> Self {
        let (caller, turns) = (BudgetCaller::at(address), Some(budgets.turns.clone()));
        let mut account = Self { caller, turns, ..Self::default() };
        if !request.body().is_end_stream() {
            let reservation = budgets.bodies.open(account.caller.clone());
            account.body = request_body::meter(request, reservation, body_bytes_max());
        }
        account
    }

    /// Why the request has failed, if a budget is the reason.
    pub fn failure(&self) -> Option<Problem> {
        // A 429 would tell the client to repeat its write.
        let is_refused = self.is_work_refused && !self.has_written;
        self.body.failure().or_else(|| is_refused.then(expensive_work::describe_refusal))
    }

    /// Counts the body of `response` until the client has read it.
    ///
    /// # Errors
    /// When it does not fit. The body is then dropped, and the error is to be sent instead.
    pub fn meter_response(
        self,
        budgets: &MemoryBudgets,
        method: &Method,
        response: &mut Response,
    ) -> Result<(), Problem> {
        let free_bytes = SMALL_RESPONSE_BYTES.min(budgets.responses.bytes_max() / 16);
        let size = response.body().size_hint().exact();
        if size.is_some_and(|bytes| bytes <= free_bytes as u64) {
            return Ok(());
        }
        let is_read = method.is_safe() || response.extensions().get::<ReadOnlyResponse>().is_some();
        let reservation = self.response_reservation(&budgets.responses);
        response_body::meter(response, reservation, free_bytes, is_read)
    }

    fn response_reservation(&self, budget: &Arc<MemoryBudget>) -> Arc<Reservation> {
        self.response.get_or_init(|| Arc::new(budget.open(self.caller.clone()))).clone()
    }
}

/// Has the current request use the shares of `caller` instead of those of its IP address.
pub fn charge_to(caller: BudgetCaller) {
    // Background work has no account.
    let _ = REQUEST_ACCOUNT.try_with(|account| {
        let mut account = account.borrow_mut();
        account.body.assign(&caller);
        account.caller = caller;
    });
}

/// Notes that the current request has submitted a write.
pub fn note_write() {
    // Background work has no account.
    let _ = REQUEST_ACCOUNT.try_with(|account| account.borrow_mut().has_written = true);
}

/// Whose shares the current request uses.
pub fn current_caller() -> BudgetCaller {
    let caller = REQUEST_ACCOUNT.try_with(|account| account.borrow().caller.clone());
    caller.unwrap_or(BudgetCaller::Network(None))
}

/// Moves the current request's account into `work`, which is to run as another task. Pass the
/// account that it returns to [`restore_account`].
pub fn lend_account<F: Future>(work: F) -> impl Future<Output = (F::Output, RequestAccount)> {
    let mut account = REQUEST_ACCOUNT.try_with(RefCell::take).unwrap_or_default();
    account.thread_permit = None;
    let work = work.map(|output| (output, REQUEST_ACCOUNT.with(RefCell::take)));
    REQUEST_ACCOUNT.scope(RefCell::new(account), work)
}

/// Makes `account` that of the current request again.
pub fn restore_account(account: RequestAccount) {
    // Background work has no account.
    let _ = REQUEST_ACCOUNT.try_with(|current| current.replace(account));
}

/// The reservation of the current request's response, for handlers that hold more of it in memory
/// than the part that is being sent. What they reserve lasts until the response ends.
/// The first call for a request chooses the budget.
pub fn response_reservation(budget: &Arc<MemoryBudget>) -> Arc<Reservation> {
    let current = REQUEST_ACCOUNT.try_with(|account| account.borrow().response_reservation(budget));
    current.unwrap_or_else(|_| Arc::new(budget.open(BudgetCaller::Network(None))))
}

/// Has the rest of the current request's handler run where it delays no other request. Call it
/// before parsing or rendering that can take milliseconds.
pub async fn isolate_handler() {
    let was_isolated = REQUEST_ACCOUNT
        .try_with(|account| std::mem::replace(&mut account.borrow_mut().is_isolated, true));
    if matches!(was_isolated, Ok(false)) {
        tokio::task::yield_now().await;
    }
}

/// Polls the handler of the current request. An isolated one first waits for its turn among those
/// of its caller, and hands the other tasks of its thread to another thread. Any other is charged
/// if it keeps them waiting.
pub fn poll_handler<F: Future>(
    budgets: &MemoryBudgets,
    handler: Pin<&mut F>,
    context: &mut Context<'_>,
) -> Poll<F::Output> {
    let is_isolated = REQUEST_ACCOUNT.try_with(|account| account.borrow().is_isolated);
    if is_isolated.unwrap_or(false)
        && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread
    {
        let threads = &budgets.handler_threads;
        let turn =
            REQUEST_ACCOUNT.with(|account| threads.poll_permit(&mut account.borrow_mut(), context));
        let permit = ready!(turn);
        REQUEST_ACCOUNT.with(|account| account.borrow_mut().thread_permit = permit);
        let polled = tokio::task::block_in_place(|| handler.poll(context));
        REQUEST_ACCOUNT.with(|account| account.borrow_mut().thread_permit = None);
        polled
    } else {
        let began = Instant::now();
        let polled = handler.poll(context);
        let time = began.elapsed();
        let is_isolated = || REQUEST_ACCOUNT.try_with(|account| account.borrow().is_isolated);
        if time > FREE_POLL_TIME && !is_isolated().unwrap_or(false) {
            budgets.handler_times.charge(&current_caller(), time);
        }
        polled
    }
}
