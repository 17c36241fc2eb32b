//! The HTTP exchanges of a JavaScript invocation: `aerodb:functions/exchanges`.
//!
//! An import only begins an operation, and the event loop delivers its result. Each body has at
//! most one operation at a time, so the host buffers at most one chunk of it.

use std::collections::HashMap;
use std::future::pending;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::ext::ReasonPhrase;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use wasmtime::component::{Linker, WasmList};
use wasmtime::{Result, StoreContextMut, ensure, format_err};

use super::headers::{add_default_headers, decode_headers, encode_headers};
use super::streamed_body::{BodyWriter, StreamedBody};
use crate::body::{BoxedBody, Responder, body};
use crate::call::{CallFailure, Limit};
use crate::host::GuestHost;
use crate::requests::OutgoingRequests;

/// The exchange of the invocation's own request and response.
const OWN_EXCHANGE: u32 = 0;
/// The size of a written chunk. A read stops collecting at this size.
const CHUNK_BYTES_MAX: usize = 64 << 10;
/// The size of the URL and the headers of a message.
const HEAD_BYTES_MAX: usize = 256 << 10;
const ERROR_CHARS_MAX: usize = 2_000;

/// The progress of the invocation's response.
#[derive(Default)]
pub(super) enum ResponseStage {
    Pending(Box<Responder>),
    /// The token is cancelled when the client stops reading.
    Streaming(CancellationToken),
    #[default]
    Complete,
    Failed(CallFailure),
}

impl ResponseStage {
    pub(super) fn has_ended(&self) -> bool {
        matches!(self, Self::Complete | Self::Failed(_))
    }
}

pub(super) enum ExchangeEvent {
    Response {
        id: u32,
        status: u16,
        reason: String,
        headers: String,
    },
    Chunk {
        id: u32,
        bytes: Vec<u8>,
        is_last: bool,
    },
    Failure {
        id: u32,
        message: String,
    },
    Written {
        id: u32,
        is_open: bool,
    },
    ClientLeft,
    /// An operation has ended that the function no longer waits for.
    Cancelled,
}

/// The result of an operation, with what it had borrowed from its exchange.
enum Completion {
    Received(u32, ExchangeEvent, Option<BoxedBody>),
    Written(u32, Option<mpsc::Sender<Bytes>>),
    Cancelled,
}

/// The receiving side of an exchange.
struct IncomingBody {
    /// Absent during an operation.
    body: Option<BoxedBody>,
    cancel: CancellationToken,
}

#[derive(Default)]
pub(crate) struct Exchanges {
    pub(super) stage: ResponseStage,
    has_client_left: bool,
    incoming: HashMap<u32, IncomingBody>,
    writers: HashMap<u32, BodyWriter>,
    operations: FuturesUnordered<BoxFuture<'static, Completion>>,
}

/// The body of a message that the function sends.
enum OutgoingContent {
    Absent,
    Whole(Bytes),
    Streamed,
}

impl Exchanges {
    pub(super) fn begin(&mut self, body: Option<BoxedBody>, responder: Responder) {
        self.stage = ResponseStage::Pending(Box::new(responder));
        if body.is_some() {
            let cancel = CancellationToken::new();
            self.incoming.insert(OWN_EXCHANGE, IncomingBody { body, cancel });
        }
    }

    pub(super) fn has_operations(&self) -> bool {
        !self.operations.is_empty()
    }

    /// Whether a client still waits for the response.
    pub(super) fn has_client(&self) -> bool {
        !self.has_client_left && !self.stage.has_ended()
    }

    /// Waits for the next event. Nothing is lost if this is cancelled.
    pub(super) async fn next_event(&mut self) -> ExchangeEvent {
        let Self { stage, has_client_left, operations, .. } = self;
        let client_left = async {
            match stage {
                ResponseStage::Pending(responder) if !*has_client_left => responder.closed().await,
                ResponseStage::Streaming(unread) if !*has_client_left => unread.cancelled().await,
                _ => pending().await,
            }
        };
        tokio::select! {
            Some(completion) = operations.next() => self.complete(completion),
            () = client_left => {
                self.has_client_left = true;
                ExchangeEvent::ClientLeft
            }
        }
    }

    fn complete(&mut self, completion: Completion) -> ExchangeEvent {
        match completion {
            Completion::Received(id, event, body) => {
                let Some(mut incoming) = self.incoming.remove(&id) else {
                    return ExchangeEvent::Cancelled;
                };
                if body.is_some() {
                    incoming.body = body;
                    self.incoming.insert(id, incoming);
                }
                event
            }
            Completion::Written(id, chunks) => {
                let is_open = chunks.is_some();
                if let Some(writer) = self.writers.get_mut(&id) {
                    writer.chunks = chunks;
                }
                ExchangeEvent::Written { id, is_open }
            }
            Completion::Cancelled => ExchangeEvent::Cancelled,
        }
    }

    /// Creates the body of a message, and sets its length.
    fn open_body(
        &mut self,
        id: u32,
        content: OutgoingContent,
        headers: &mut HeaderMap,
    ) -> BoxedBody {
        match content {
            OutgoingContent::Absent => BoxedBody::default(),
            OutgoingContent::Whole(bytes) => {
                let _ = headers.try_insert(CONTENT_LENGTH, bytes.len().into());
                body(Full::new(bytes))
            }
            OutgoingContent::Streamed => {
                let (writer, streamed) = StreamedBody::open();
                self.writers.insert(id, writer);
                body(streamed)
            }
        }
    }

    fn take_responder(&mut self) -> Result<Box<Responder>, String> {
        match std::mem::take(&mut self.stage) {
            ResponseStage::Pending(responder) => Ok(responder),
            stage => {
                self.stage = stage;
                Err("the function has already responded".to_owned())
            }
        }
    }

    fn respond(
        &mut self,
        status: u16,
        headers: &str,
        content: OutgoingContent,
    ) -> Result<(), String> {
        let status = StatusCode::from_u16(status).ok().filter(|it| !it.is_informational());
        let status = status.ok_or("the response has an invalid status")?;
        let mut headers = decode_headers(headers)?;
        let responder = self.take_responder()?;
        let is_streamed = matches!(content, OutgoingContent::Streamed);
        let body = self.open_body(OWN_EXCHANGE, content, &mut headers);
        let length = headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
        if length.is_some_and(|length: u64| length > responder.bytes_max) {
            let limit = Limit::ResponseBytes(responder.bytes_max);
            self.stage = ResponseStage::Failed(CallFailure::Limit(limit));
            return Ok(());
        }
        if is_streamed {
            self.stage = ResponseStage::Streaming(responder.ending.unread.clone());
        }
        let mut response = Response::new(body);
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        responder.send(response);
        Ok(())
    }

    /// Responds for a handler that has thrown an exception, probably because of `exceeded`.
    fn fail(&mut self, exceeded: Option<Limit>) {
        let Ok(responder) = self.take_responder() else { return };
        if let Some(limit) = exceeded {
            self.stage = ResponseStage::Failed(CallFailure::Limit(limit));
            return;
        }
        let mut response = Response::new(body(Full::new(Bytes::from("Internal Server Error"))));
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        let text = HeaderValue::from_static("text/plain;charset=UTF-8");
        response.headers_mut().insert(CONTENT_TYPE, text);
        responder.send(response);
    }

    fn send(
        &mut self,
        requests: &mut OutgoingRequests,
        id: u32,
        request: http::request::Builder,
        headers: &str,
        content: OutgoingContent,
    ) -> Result<(), String> {
        let mut request = request.body(()).map_err(|error| error.to_string())?;
        let mut headers = decode_headers(headers)?;
        add_default_headers(&mut headers);
        let content = match content {
            OutgoingContent::Absent if matches!(*request.method(), Method::POST | Method::PUT) => {
                OutgoingContent::Whole(Bytes::new())
            }
            OutgoingContent::Absent => {
                headers.remove(CONTENT_LENGTH);
                OutgoingContent::Absent
            }
            content => content,
        };
        let body = self.open_body(id, content, &mut headers);
        *request.headers_mut() = headers;
        let response = requests.send(request.map(|()| body));
        let cancel = CancellationToken::new();
        self.incoming.insert(id, IncomingBody { body: None, cancel: cancel.clone() });
        self.receive(cancel, async move {
            match response.await {
                Ok(response) => describe_response(id, response),
                Err(failure) => {
                    let event = ExchangeEvent::Failure { id, message: failure.message };
                    Completion::Received(id, event, None)
                }
            }
        });
        Ok(())
    }

    fn read(&mut self, id: u32) -> Result<()> {
        let incoming = self.incoming.get_mut(&id);
        let (body, cancel) = incoming
            .and_then(|incoming| Some((incoming.body.take()?, incoming.cancel.clone())))
            .ok_or_else(|| format_err!("body {id} cannot be read"))?;
        self.receive(cancel, read_chunk(id, body));
        Ok(())
    }

    fn receive(
        &mut self,
        cancel: CancellationToken,
        work: impl Future<Output = Completion> + Send + 'static,
    ) {
        let operation = cancel.run_until_cancelled_owned(work);
        self.operations.push(operation.map(|it| it.unwrap_or(Completion::Cancelled)).boxed());
    }

    fn cancel(&mut self, id: u32) {
        if let Some(incoming) = self.incoming.remove(&id) {
            incoming.cancel.cancel();
        }
    }

    fn write(&mut self, id: u32, chunk: Bytes) -> Result<()> {
        let chunks = self.writers.get_mut(&id).and_then(|writer| writer.chunks.take());
        let chunks = chunks.ok_or_else(|| format_err!("body {id} cannot be written"))?;
        self.operations.push(Box::pin(async move {
            let is_open = chunks.send(chunk).await.is_ok();
            Completion::Written(id, is_open.then_some(chunks))
        }));
        Ok(())
    }

    fn close(&mut self, id: u32, error: Option<String>) {
        let error: Option<String> = error.map(|it| it.chars().take(ERROR_CHARS_MAX).collect());
        if id == OWN_EXCHANGE && matches!(self.stage, ResponseStage::Streaming(_)) {
            let failure = error.clone().map(CallFailure::BrokenOff);
            self.stage = failure.map_or(ResponseStage::Complete, ResponseStage::Failed);
        }
        if let Some(writer) = self.writers.remove(&id) {
            writer.close(error.map_or(Ok(()), Err));
        }
    }
}

fn describe_response(id: u32, response: Response<BoxedBody>) -> Completion {
    let (head, body) = response.into_parts();
    let reason = match head.extensions.get::<ReasonPhrase>() {
        Some(reason) => reason.as_bytes().iter().copied().map(char::from).collect(),
        None => head.status.canonical_reason().unwrap_or_default().to_owned(),
    };
    let headers = encode_headers(&head.headers);
    let event = ExchangeEvent::Response { id, status: head.status.as_u16(), reason, headers };
    Completion::Received(id, event, Some(body))
}

/// Waits for data, and adds whatever else has arrived, because each event has a fixed cost.
async fn read_chunk(id: u32, mut rest: BoxedBody) -> Completion {
    let mut bytes = Vec::new();
    while bytes.len() < CHUNK_BYTES_MAX {
        let next =
            if bytes.is_empty() { Some(rest.frame().await) } else { rest.frame().now_or_never() };
        match next {
            Some(Some(Ok(frame))) => bytes.extend_from_slice(frame.data_ref().map_or(&[], |it| it)),
            Some(Some(Err(error))) if bytes.is_empty() => {
                let event = ExchangeEvent::Failure { id, message: error.to_string() };
                return Completion::Received(id, event, None);
            }
            // The next read reports the error.
            Some(Some(Err(error))) => {
                rest = StreamBody::new(stream::iter([Err(error)])).boxed_unsync();
                break;
            }
            Some(None) => {
                let event = ExchangeEvent::Chunk { id, bytes, is_last: true };
                return Completion::Received(id, event, None);
            }
            None => break,
        }
    }
    Completion::Received(id, ExchangeEvent::Chunk { id, bytes, is_last: false }, Some(rest))
}

type Host<'a> = StoreContextMut<'a, GuestHost>;

fn copy_chunk(host: &Host<'_>, chunk: &WasmList<u8>) -> Result<Bytes> {
    ensure!(chunk.len() <= CHUNK_BYTES_MAX, "a chunk exceeds {CHUNK_BYTES_MAX} bytes");
    Ok(Bytes::copy_from_slice(chunk.as_le_slice(host)))
}

fn read_content(
    host: &Host<'_>,
    content: Option<WasmList<u8>>,
    is_streamed: bool,
) -> Result<OutgoingContent> {
    Ok(match content {
        Some(content) => OutgoingContent::Whole(copy_chunk(host, &content)?),
        None if is_streamed => OutgoingContent::Streamed,
        None => OutgoingContent::Absent,
    })
}

fn check_head(bytes: usize) -> Result<(), String> {
    if bytes > HEAD_BYTES_MAX {
        return Err(format!("the URL and the headers exceed {HEAD_BYTES_MAX} bytes"));
    }
    Ok(())
}

pub(super) fn add_to_linker(linker: &mut Linker<GuestHost>) -> Result<()> {
    type Content = Option<WasmList<u8>>;
    let mut interface = linker.instance("aerodb:functions/exchanges")?;
    interface.func_wrap(
        "respond",
        |mut host: Host<'_>,
         (status, headers, content, is_streamed): (u16, String, Content, bool)| {
            let content = read_content(&host, content, is_streamed)?;
            let exchanges = &mut host.data_mut().exchanges;
            Ok((check_head(headers.len())
                .and_then(|()| exchanges.respond(status, &headers, content)),))
        },
    )?;
    interface.func_wrap("fail", |mut host: Host<'_>, (): ()| {
        let exceeded = host.data().find_exceeded_limit();
        host.data_mut().exchanges.fail(exceeded);
        Ok(())
    })?;
    interface.func_wrap(
        "send",
        |mut host: Host<'_>, parameters: (u32, String, String, String, Content, bool)| {
            let (id, method, url, headers, content, is_streamed) = parameters;
            let content = read_content(&host, content, is_streamed)?;
            let GuestHost { exchanges, hooks, .. } = host.data_mut();
            Ok((check_head(url.len() + headers.len()).and_then(|()| {
                let request = Request::builder().method(method.as_str()).uri(url);
                exchanges.send(&mut hooks.requests, id, request, &headers, content)
            }),))
        },
    )?;
    interface.func_wrap("read", |mut host: Host<'_>, (id,): (u32,)| {
        host.data_mut().exchanges.read(id)
    })?;
    interface.func_wrap("cancel", |mut host: Host<'_>, (id,): (u32,)| {
        host.data_mut().exchanges.cancel(id);
        Ok(())
    })?;
    interface.func_wrap("write", |mut host: Host<'_>, (id, chunk): (u32, WasmList<u8>)| {
        let chunk = copy_chunk(&host, &chunk)?;
        host.data_mut().exchanges.write(id, chunk)
    })?;
    interface.func_wrap("close", |mut host: Host<'_>, (id, error): (u32, Option<String>)| {
        host.data_mut().exchanges.close(id, error);
        Ok(())
    })
}
