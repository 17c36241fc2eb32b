//! The message loop of an authenticated connection.
//!
//! A client sends either one `Query` (the simple protocol), or any number of `Parse`, `Bind`,
//! `Describe` and `Execute` messages followed by `Sync` (the extended protocol). Either sequence is
//! an *exchange*: it is an implicit transaction, and ends when the server sends `ReadyForQuery`.

mod copy;
mod cursors;
mod execution;
mod parameter_defaults;
mod portals;
mod sink;
mod statements;
mod stream;
mod suspension;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_session::shares::LoginRights;
use aerodb_api_session::{ChannelNotification, DatabaseSession, SessionOptions, TransactionStatus};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult, SqlValue};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use pgwire::messages::extendedquery::CloseComplete;
use pgwire::messages::response::{
    NotificationResponse, ReadyForQuery, TransactionStatus as ReadyStatus,
};
use pgwire::messages::startup::{BackendKeyData, ParameterStatus, SecretKey};
use tokio::task::block_in_place;
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use self::portals::ClientPortal;
use self::statements::StoredStatement;
use crate::activity::{ActivityEntry, ActivityState, ActivityViewer, ConnectionActivity};
use crate::logins::find_connection_limit;
use crate::service::PostgresService;
use crate::wire::errors::{ConnectionError, ConnectionResult, build_error, build_notice};
use crate::wire::messages::{ClientMessage, MessageFrame, MessageTarget, tag};
use crate::wire::spool::ConnectionStorage;
use crate::wire::transport::ClientTransport;

/// Larger input takes so long to convert that it would delay the runtime's other tasks.
const INLINE_INPUT_BYTES_MAX: usize = 1 << 20;

/// The result of a successful startup.
pub(crate) struct AuthenticatedClient {
    pub(crate) caller: Caller,
    pub(crate) user: String,
    /// `None` for a function, which connects within this process.
    pub(crate) address: Option<SocketAddr>,
    pub(crate) settings: Vec<(String, String)>,
}

/// Where a connection is between two `ReadyForQuery` messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExchangePhase {
    /// No exchange is in progress.
    Ready,
    /// An exchange has started, and nothing in it has failed.
    Busy,
    /// A write has committed. A client must not repeat it if its result cannot be sent.
    Committed,
    /// An extended query has failed, so messages are ignored up to `Sync`.
    Failed,
}

/// The protocol state of one client. Transactions and settings belong to its `session`.
pub(crate) struct ClientConnection<'a> {
    state: &'a ApiState,
    service: &'a PostgresService,
    transport: &'a mut ClientTransport,
    session: DatabaseSession,
    entry: ActivityEntry,
    storage: Arc<ConnectionStorage>,
    /// The prepared statements by name. The unnamed statement has the empty name.
    statements: HashMap<String, StoredStatement>,
    /// The portals and cursors by name. The unnamed portal has the empty name.
    portals: HashMap<String, ClientPortal>,
    /// The ID of the latest portal that was opened to be read in parts.
    last_portal_id: u64,
    /// The number of transactions whose portals have been closed.
    ended_transactions: u64,
    phase: ExchangePhase,
    /// Triggered by a cancel request. The next exchange then gets a new token.
    cancel: CancellationToken,
    /// Expires when the running statement must start to watch for a disconnect.
    disconnect_timer: Pin<Box<Sleep>>,
    /// The character position, in its query, of the next error to report.
    error_position: Option<usize>,
}

fn build_shutdown_error(cause: &str) -> ConnectionError {
    let message = format!("terminating connection due to {cause}");
    ConnectionError::Fatal(SqlError::new(sqlstate::ADMIN_SHUTDOWN, message))
}

fn build_cancellation_error() -> ConnectionError {
    SqlError::new(sqlstate::QUERY_CANCELED, "canceling statement due to user request").into()
}

/// Runs `convert` on `bytes` of input. If that is large, other tasks first move to another thread.
fn convert_input<T>(bytes: usize, convert: impl FnOnce() -> T) -> T {
    if bytes > INLINE_INPUT_BYTES_MAX { block_in_place(convert) } else { convert() }
}

impl<'a> ClientConnection<'a> {
    pub(crate) async fn open(
        state: &'a ApiState,
        service: &'a PostgresService,
        transport: &'a mut ClientTransport,
        client: AuthenticatedClient,
    ) -> SqlResult<Self> {
        let activity = ConnectionActivity {
            node: state.node_id(),
            user: client.user.clone(),
            client_address: client.address.map(|address| address.ip().to_string()),
            client_port: client.address.map(|address| address.port()),
            connected_ms: state.now_ms(),
            ..ConnectionActivity::default()
        };
        let rights = if client.caller.is_service() {
            LoginRights::Service
        } else if client.caller.can_run_transactions() {
            LoginRights::Role
        } else {
            LoginRights::ReadOnly
        };
        let limit = client.caller.login_role().and_then(|role| find_connection_limit(state, role));
        let gauges = &service.metrics.connections;
        let entry = ActivityEntry::register(state, gauges, activity, rights, limit)?;
        let viewer = ActivityViewer {
            state: state.clone(),
            caller: client.caller.clone(),
            connection: Some(entry.shared.clone()),
            runtime: tokio::runtime::Handle::current(),
        };
        let storage = service.open_storage(state, &client.user, rights);
        let parameter_defaults = parameter_defaults::list_parameter_defaults(state, &client);
        let options = SessionOptions {
            state: state.clone(),
            caller: client.caller,
            definitions: service.definitions.clone(),
            activity: Arc::new(viewer),
            process_id: entry.shared.process_id,
            parameters: [parameter_defaults, client.settings].concat(),
            memory: storage.memory.clone(),
        };
        let session = DatabaseSession::open(options).await?;
        transport.allow_large_messages(storage.memory.clone());
        Ok(Self {
            state,
            service,
            transport,
            ended_transactions: session.count_ended_transactions(),
            session,
            entry,
            storage,
            statements: HashMap::new(),
            portals: HashMap::new(),
            last_portal_id: 0,
            phase: ExchangePhase::Ready,
            cancel: CancellationToken::new(),
            disconnect_timer: Box::pin(sleep_until(Instant::now())),
            error_position: None,
        })
    }

    /// Handles messages until the connection ends. As in PostgreSQL, the client is told why before
    /// its locks are released.
    pub(crate) async fn serve(mut self) {
        let shared = self.entry.shared.clone();
        self.send_changed_parameters();
        self.transport.send(&BackendKeyData::new(shared.process_id, SecretKey::I32(shared.secret)));
        self.send_ready();
        // This polls its future only when that is woken, instead of for every message.
        let mut termination = FuturesUnordered::from_iter([self.watch_termination()]);
        let reason = tokio::select! {
            biased;
            Some(reason) = termination.next() => reason,
            Err(reason) = self.handle_messages() => reason,
        };
        if let ConnectionError::Fatal(error) = &reason {
            self.service.metrics.count_error(error);
            let code = error.code;
            tracing::info!(pid = shared.process_id, %code, "closed a PostgreSQL connection");
        }
        self.transport.report_end(&reason).await;
    }

    /// Completes when the connection must close, whatever it is doing.
    fn watch_termination(&self) -> impl Future<Output = ConnectionError> + use<> {
        let terminated = self.entry.shared.terminated.clone();
        let lock_loss = self.session.watch_locks();
        let login_end = self.session.watch_login();
        async move {
            tokio::select! {
                biased;
                () = terminated.cancelled() => build_shutdown_error("administrator command"),
                error = lock_loss => ConnectionError::Fatal(error),
                error = login_end => ConnectionError::Fatal(error),
            }
        }
    }

    async fn handle_messages(&mut self) -> ConnectionResult<()> {
        loop {
            self.session.begin_idle();
            let frame = self.receive().await?;
            self.session.end_idle();
            // Boxed, so that an idle connection does not keep the memory of a running statement.
            Box::pin(self.handle_frame(frame)).await?;
        }
    }

    /// Waits for a message, and delivers notifications in the meantime.
    async fn receive(&mut self) -> ConnectionResult<MessageFrame> {
        if !self.transport.has_buffered_frame() {
            self.session.require_catch_up();
        }
        self.session.note_activity();
        let is_idle = self.phase == ExchangePhase::Ready && !self.is_in_block();
        loop {
            self.flush_if_full().await?;
            let notification = tokio::select! {
                biased;
                () = self.entry.shared.draining.cancelled(), if is_idle => {
                    let cause = "maintenance of this node: connect to another one";
                    return Err(build_shutdown_error(cause));
                }
                frame = self.transport.read_frame() => return frame,
                event = self.session.wait_idle() => event.map_err(ConnectionError::Fatal)?,
            };
            self.send_notification(notification);
        }
    }

    /// Sends the buffered output. The client can pause for as long as it could be idle.
    async fn flush(&mut self) -> ConnectionResult<()> {
        self.session.note_activity();
        tokio::select! {
            biased;
            result = self.transport.flush() => result,
            error = self.session.wait_for_timeout() => Err(ConnectionError::Fatal(error)),
        }
    }

    async fn flush_if_full(&mut self) -> ConnectionResult<()> {
        if self.transport.is_full() { self.flush().await } else { Ok(()) }
    }

    fn send_notification(&mut self, notification: ChannelNotification) {
        let ChannelNotification { process_id, channel, payload } = notification;
        self.transport.send(&NotificationResponse::new(process_id, channel, payload));
    }

    /// Handles one message, and completes the exchange if the message is its last.
    async fn handle_frame(&mut self, frame: MessageFrame) -> ConnectionResult<()> {
        // A client keeps sending the data of a `COPY` until it sees the error.
        let is_stray = matches!(frame.tag, tag::COPY_DATA | tag::COPY_DONE | tag::COPY_FAIL);
        let is_skipped =
            self.phase == ExchangePhase::Failed && !matches!(frame.tag, tag::SYNC | tag::TERMINATE);
        if is_stray || is_skipped {
            return Ok(());
        }
        if self.phase == ExchangePhase::Ready && frame.tag != tag::FLUSH {
            self.phase = ExchangePhase::Busy;
            self.cancel = self.entry.renew_cancellation();
        }
        let ends_exchange = matches!(frame.tag, tag::QUERY | tag::SYNC | tag::FUNCTION_CALL);
        match self.dispatch(frame).await {
            Err(ConnectionError::Statement(error)) => self.report_error(error)?,
            other => other?,
        }
        if ends_exchange {
            if let Err(error) = Box::pin(self.session.sync()).await {
                self.report_error(error)?;
            }
            self.close_portals_at_sync();
            while let Some(notification) =
                self.session.take_notification().map_err(ConnectionError::Fatal)?
            {
                self.send_notification(notification);
                self.flush_if_full().await?;
            }
            self.send_ready();
            self.flush().await?;
        }
        Ok(())
    }

    /// Decodes a message and calls its handler. Large futures are boxed, so that a cheap message
    /// does not pay for their size.
    async fn dispatch(&mut self, frame: MessageFrame) -> ConnectionResult<()> {
        match frame.decode()? {
            ClientMessage::Query(text) => Box::pin(self.run_simple_query(&text)).await?,
            ClientMessage::Parse(message) => Box::pin(self.parse_statement(message)).await?,
            ClientMessage::Bind(message) => self.bind_portal(message).await?,
            ClientMessage::Describe(MessageTarget::Statement(name)) => {
                self.describe_statement(&name)?
            }
            ClientMessage::Describe(MessageTarget::Portal(name)) => self.describe_portal(&name)?,
            ClientMessage::Execute(message) => Box::pin(self.execute_portal(message)).await?,
            ClientMessage::Close(target) => {
                match target {
                    MessageTarget::Statement(name) => drop(self.statements.remove(&name)),
                    MessageTarget::Portal(name) => drop(self.portals.remove(&name)),
                }
                self.transport.send(&CloseComplete::new());
            }
            ClientMessage::Flush => self.flush().await?,
            ClientMessage::Sync
            | ClientMessage::CopyData(_)
            | ClientMessage::CopyDone
            | ClientMessage::CopyFail(_) => {}
        }
        Ok(())
    }

    /// Sends `error` and fails the transaction. Returns an error if the connection must close.
    fn report_error(&mut self, error: SqlError) -> ConnectionResult<()> {
        self.session.fail();
        self.send_notices();
        if self.session.is_closed() {
            return Err(ConnectionError::Fatal(error));
        }
        if self.phase == ExchangePhase::Committed {
            let message =
                format!("the statement committed, but its result was lost: {}", error.message);
            return Err(ConnectionError::Fatal(SqlError::new(
                sqlstate::STATEMENT_COMPLETION_UNKNOWN,
                message,
            )));
        }
        self.service.metrics.count_error(&error);
        self.transport.send(&build_error("ERROR", &error, self.error_position.take()));
        self.phase = ExchangePhase::Failed;
        self.close_ended_portals();
        Ok(())
    }

    fn is_in_block(&self) -> bool {
        !matches!(self.session.status(), TransactionStatus::Idle)
    }

    fn now_micros(&self) -> i64 {
        self.state.now_ms() as i64 * 1_000
    }

    fn now_value(&self) -> SqlValue {
        SqlValue::TimestampTz(self.now_micros())
    }

    fn send_notices(&mut self) {
        for notice in self.session.take_notices() {
            self.transport.send(&build_notice(&notice));
        }
    }

    fn send_changed_parameters(&mut self) {
        for (name, value) in self.session.take_changed_parameters() {
            if name == "application_name" {
                self.entry.set_application_name(&value);
            }
            self.transport.send(&ParameterStatus::new(name.to_owned(), value));
        }
    }

    fn send_ready(&mut self) {
        self.send_notices();
        self.send_changed_parameters();
        let (status, state) = match self.session.status() {
            TransactionStatus::Idle => (ReadyStatus::Idle, ActivityState::Idle),
            TransactionStatus::InBlock => (ReadyStatus::Transaction, ActivityState::InTransaction),
            TransactionStatus::Failed => (ReadyStatus::Error, ActivityState::InFailedTransaction),
        };
        self.entry.set_state(state, self.state.now_ms());
        self.transport.send(&ReadyForQuery::new(status));
        self.phase = ExchangePhase::Ready;
    }
}
