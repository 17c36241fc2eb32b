//! Runs a component that targets `wasi:http/proxy`.

use std::sync::Arc;

use http::header::CONTENT_LENGTH;
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::sync::oneshot;
use wasmtime::component::Linker;
use wasmtime::{Result, Store, bail};
use wasmtime_wasi_http::p2::bindings::ProxyPre;
use wasmtime_wasi_http::p2::bindings::http::types::Scheme;
use wasmtime_wasi_http::p2::body::{HostOutgoingBody, StreamContext};
use wasmtime_wasi_http::{
    Error as HttpError, RequestOptions, WasiBody, WasiHttpHooks, WasiHttpView,
};

use crate::body::{BoxError, BoxedBody, Responder, body};
use crate::call::{CallFailure, TaskSpawner};
use crate::drained::DrainedBody;
use crate::host::GuestHost;
use crate::requests::OutgoingRequests;

/// The parts of an endless response that are discarded once no client reads it. The function has
/// noticed by then, or is ended.
const DISCARDED_PARTS_MAX: usize = 2;

/// Components that 0.4.0 and earlier releases have stored can import this interface.
pub(crate) fn add_answer_interface(linker: &mut Linker<GuestHost>) -> Result<()> {
    let mut interface = linker.instance("aerodb:functions/answer")?;
    interface.func_wrap("start", |_, (_is_stream,): (bool,)| Ok(()))?;
    interface.func_wrap("is-read", |_, (): ()| Ok((true,)))?;
    interface.func_wrap("finish", |_, (error,): (Option<String>,)| match error {
        Some(error) => bail!("{error}"),
        None => Ok(()),
    })
}

fn to_wasi_body(body: BoxedBody) -> WasiBody {
    body.map_err(|error: BoxError| HttpError::InternalError(Some(error.to_string()))).boxed_unsync()
}

pub(crate) async fn run_component(
    component: &ProxyPre<GuestHost>,
    store: &mut Store<GuestHost>,
    request: Request<BoxedBody>,
    responder: Responder,
) -> Result<Option<CallFailure>> {
    let scheme = match request.uri().scheme_str() {
        Some("https") => Scheme::Https,
        _ => Scheme::Http,
    };
    let request =
        store.data_mut().http().new_incoming_request(scheme, request.map(to_wasi_body))?;
    let spawner = store.data().hooks.spawner.clone();
    let (reporter, mut outcome) = oneshot::channel();
    let outparam =
        store.data_mut().http().new_response_outparam_from_callback(move |response| {
            let failure = match response {
                Ok(response) => {
                    // A response with a length is written in full even if no client reads it.
                    let has_length = response.headers().contains_key(CONTENT_LENGTH);
                    let parts_max = if has_length { usize::MAX } else { DISCARDED_PARTS_MAX };
                    responder
                        .send(response.map(|it| body(DrainedBody::new(it, parts_max, spawner))));
                    None
                }
                Err(error) => Some(CallFailure::Refused(format!("{error:?}"))),
            };
            let _ = reporter.send(failure);
        })?;
    let instance = component.instantiate_async(&mut *store).await?;
    instance.wasi_http_incoming_handler().call_handle(&mut *store, request, outparam).await?;
    Ok(outcome.try_recv().unwrap_or(Some(CallFailure::NoAnswer)))
}

/// Ends the bodies that the guest has begun and not finished with an error. Dropped with the guest,
/// they would look complete.
pub(crate) fn break_off_bodies(host: &mut GuestHost) {
    let entries = host.table.iter_mut().map(|(_, entry)| entry.into_entry_mut());
    for body in entries.filter_map(|entry| entry.downcast_mut::<HostOutgoingBody>()) {
        let (empty, _) = HostOutgoingBody::new(StreamContext::Response, None, 1, 1);
        std::mem::replace(body, empty).abort();
    }
}

/// Sends the requests of `wasi:http`.
pub(crate) struct HttpHooks {
    pub(crate) requests: OutgoingRequests,
    pub(crate) spawner: TaskSpawner,
}

type ConnectionWork = Box<dyn Future<Output = Result<(), HttpError>> + Send>;

impl WasiHttpHooks for HttpHooks {
    fn send_request(
        &mut self,
        request: Request<WasiBody>,
        options: Option<RequestOptions>,
        _: ConnectionWork,
    ) -> Box<dyn Future<Output = Result<(Response<WasiBody>, ConnectionWork), HttpError>> + Send>
    {
        let spawner = Arc::clone(&self.spawner);
        let request = request.map(|it| body(DrainedBody::new(it, usize::MAX, spawner)));
        let sending = self.requests.send(request);
        let wait_max = options.and_then(|options| options.first_byte_timeout);
        Box::new(async move {
            let response = match wait_max {
                Some(time) => tokio::time::timeout(time, sending)
                    .await
                    .map_err(|_| HttpError::ConnectionReadTimeout)?,
                None => sending.await,
            };
            let done: ConnectionWork = Box::new(async { Ok(()) });
            Ok((response.map_err(|failure| failure.code)?.map(to_wasi_body), done))
        })
    }
}
