//! Requests to webhooks. They are signed as Standard Webhooks define, so that the receiver can tell
//! them from others.

use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Request;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::StreamExt;
use hmac::{Hmac, KeyInit, Mac};
use http::{StatusCode, Uri};
use serde_json::Value;
use sha2::Sha256;
use tokio::time::timeout;

use super::activity::Invocation;
use super::events::CallEvent;
use super::node::FunctionHost;
use super::redaction::redact;
use super::webhooks::{PREFIX, SECRET, WebhookDocument, webhook_in};
use aerodb_api_core::outbox::JobOutcome;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::outgoing::OutgoingClient;

/// How long a receiver may take.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);
/// Bytes of an answer that are read, and characters of it that are shown.
const ANSWER_BYTES_MAX: usize = 4 << 10;
const ANSWER_CHARS_MAX: usize = 300;
/// Shorter path segments of a URL are ordinary words.
const SECRET_SEGMENT_BYTES_MIN: usize = 16;

/// What a receiver has answered.
#[derive(Debug, Default)]
pub(super) struct ReceiverAnswer {
    pub(super) status: Option<StatusCode>,
    /// The beginning of the body, if it was read.
    pub(super) text: String,
    /// Why the delivery has failed: it succeeds with a status of 2xx.
    pub(super) error: Option<String>,
}

/// Whether the body of a successful answer is read, too. Deliveries do not wait for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AnswerBody {
    OfErrors,
    OfAll,
}

/// Sends an event to its webhook; `None` if it is for a function.
pub(super) async fn deliver(state: &ApiState, event: &CallEvent) -> Option<JobOutcome> {
    let name = event.function.strip_prefix(PREFIX)?;
    let (begun_ms, began) = (state.now_ms(), Instant::now());
    let (status, outcome) = match send_event(state, name, event, AnswerBody::OfErrors).await {
        Ok(ReceiverAnswer { status, error, .. }) => {
            (status, error.map_or(JobOutcome::Done, JobOutcome::Failed))
        }
        Err(outcome) => (None, outcome),
    };
    let error = match &outcome {
        JobOutcome::Done => None,
        JobOutcome::Failed(error) | JobOutcome::Hopeless(error) => Some(error.clone()),
    };
    FunctionHost::of(state).activity.delivered(Invocation {
        time: aerodb_engine::rfc3339(begun_ms),
        request_id: event.id.clone(),
        function: event.function.clone(),
        version: 0,
        cause: event.cause.clone(),
        node: state.handle().node_id(),
        status: status.map(|status| status.as_u16()),
        error,
        duration_ms: (began.elapsed().as_secs_f64() * 10_000.0).round() / 10.0,
        cpu_ms: 0.0,
        memory_bytes: 0,
        cold: false,
        image: None,
    });
    Some(outcome)
}

/// Sends an event to the webhook `name`. An error says why it was not sent.
pub(super) async fn send_event(
    state: &ApiState,
    name: &str,
    event: &CallEvent,
    body: AnswerBody,
) -> Result<ReceiverAnswer, JobOutcome> {
    let failed = |problem: Problem| JobOutcome::Failed(problem.detail().to_owned());
    let found = webhook_in(&*state.local().map_err(failed)?, name).map_err(failed)?;
    let webhook = found.ok_or_else(|| {
        JobOutcome::Hopeless("cannot deliver the event because the webhook was deleted".to_owned())
    })?;
    let request = signed(&webhook, event, state.now_ms() / 1_000).map_err(JobOutcome::Hopeless)?;
    let outgoing = FunctionHost::of(state).serving().map_err(failed)?.outgoing;
    Ok(send(&outgoing, request, ANSWER_TIME_MAX, body, &webhook.secret).await)
}

/// Sends a request, and waits `time_max` for all of the answer that is read. `secret` is hidden in
/// it.
async fn send(
    outgoing: &OutgoingClient,
    request: Request,
    time_max: Duration,
    body: AnswerBody,
    secret: &str,
) -> ReceiverAnswer {
    // Error pages often repeat the URL, and errors are logged.
    let mut secrets = url_secrets(request.uri());
    secrets.push(secret.trim_start_matches(SECRET).to_owned());
    let mut status = None;
    let answering = async {
        let answer = outgoing.send(request).await.map_err(|error| error.to_string())?;
        let is_taken = status.insert(answer.status()).is_success();
        match is_taken && body == AnswerBody::OfErrors {
            true => Ok::<_, String>(String::new()),
            false => Ok(beginning(Body::new(answer.into_body()), &secrets).await),
        }
    };
    let answered = timeout(time_max, answering).await;
    let seconds = time_max.as_secs_f64();
    let (text, error) = match (answered, status) {
        (Ok(Ok(text)), Some(status)) if !status.is_success() => {
            let error = format!("the receiver returned {status}: {text}");
            (text, Some(error))
        }
        (Ok(Ok(text)), _) => (text, None),
        (Ok(Err(error)), _) => (String::new(), Some(error)),
        // The receiver took the event and left its body open.
        (Err(_), Some(status)) if status.is_success() => (String::new(), None),
        (Err(_), Some(status)) => {
            let error = format!(
                "the receiver returned {status} but did not finish the response within \
                {seconds} s"
            );
            (String::new(), Some(error))
        }
        (Err(_), None) => {
            (String::new(), Some(format!("the receiver did not respond within {seconds} s")))
        }
    };
    ReceiverAnswer { status, text, error }
}

/// The parts of a webhook's URL that may be secret, whole and one by one.
fn url_secrets(url: &Uri) -> Vec<String> {
    let query = url.query().unwrap_or_default();
    let values = query.split('&').filter_map(|pair| Some(pair.split_once('=')?.1));
    let segments =
        url.path().split('/').filter(|segment| segment.len() >= SECRET_SEGMENT_BYTES_MIN);
    [query, url.path()].into_iter().chain(values).chain(segments).map(str::to_owned).collect()
}

/// The beginning of a body, as far as it arrives.
async fn beginning(body: Body, secrets: &[String]) -> String {
    let (mut parts, mut read) = (body.into_data_stream(), Vec::new());
    while read.len() < ANSWER_BYTES_MAX
        && let Some(Ok(part)) = parts.next().await
    {
        read.extend_from_slice(&part);
    }
    // Some receivers answer with what they were sent or set up with. It is hidden before the text
    // is cut: a part of a secret would not be found.
    let text = redact(String::from_utf8_lossy(&read).into_owned(), secrets);
    text.chars().take(ANSWER_CHARS_MAX).collect()
}

/// Whether a server answers at `url`, whatever it says; otherwise why not.
pub async fn reach_webhook(state: &ApiState, url: &str) -> Result<(), String> {
    let request = Request::head(url).header("user-agent", "AeroDB").body(Body::empty());
    let request = request.map_err(|error| error.to_string())?;
    let outgoing = FunctionHost::of(state).serving().map_err(|problem| problem.detail().to_owned());
    let outgoing = outgoing?.outgoing;
    match timeout(ANSWER_TIME_MAX, outgoing.send(request)).await {
        Ok(answer) => answer.map(drop).map_err(|error| error.to_string()),
        Err(_) => {
            Err(format!("the receiver did not respond within {} s", ANSWER_TIME_MAX.as_secs()))
        }
    }
}

/// Sends `body` to `url`, signed with `secret` under `id`.
pub async fn send_webhook(
    state: &ApiState,
    url: &str,
    secret: &str,
    id: &str,
    body: &Value,
) -> JobOutcome {
    let seconds = state.now_ms() / 1_000;
    let body = body.to_string();
    let signature = match signature(secret, id, seconds, body.as_bytes()) {
        Ok(signature) => signature,
        Err(error) => return JobOutcome::Hopeless(error),
    };
    let request = Request::post(url)
        .header("content-type", "application/json")
        .header("user-agent", "AeroDB")
        .header("webhook-id", id)
        .header("webhook-timestamp", seconds)
        .header("webhook-signature", signature)
        .body(Body::from(body));
    let request = match request {
        Ok(request) => request,
        Err(error) => return JobOutcome::Hopeless(error.to_string()),
    };
    let outgoing = match FunctionHost::of(state).serving() {
        Ok(serving) => serving.outgoing,
        Err(problem) => return JobOutcome::Failed(problem.detail().to_owned()),
    };
    let answer = send(&outgoing, request, ANSWER_TIME_MAX, AnswerBody::OfErrors, secret).await;
    // The body may repeat the secret URL in any encoding, and admins who cannot see the URL can
    // read errors and logs.
    let refusal = answer.status.filter(|status| !status.is_success());
    let error = refusal.map(|status| format!("the receiver returned {status}")).or(answer.error);
    error.map_or(JobOutcome::Done, JobOutcome::Failed)
}

fn signed(
    webhook: &WebhookDocument,
    event: &CallEvent,
    now_seconds: u64,
) -> Result<Request, String> {
    let mut request = event.request()?;
    *request.uri_mut() =
        webhook.url.parse().map_err(|_| "the webhook URL is invalid".to_owned())?;
    let body = event.decoded()?;
    let signature = signature(&webhook.secret, &event.id, now_seconds, &body)?;
    let headers = [
        ("id", event.id.clone()),
        ("timestamp", now_seconds.to_string()),
        ("signature", signature),
    ];
    for (name, value) in headers {
        let name = http::HeaderName::try_from(format!("webhook-{name}"))
            .map_err(|error| error.to_string())?;
        request.headers_mut().insert(
            name,
            value.parse().map_err(|_| "the event ID is not a valid header value".to_owned())?,
        );
    }
    request
        .headers_mut()
        .insert(http::header::USER_AGENT, http::HeaderValue::from_static("AeroDB"));
    *request.body_mut() = Body::from(body);
    Ok(request)
}

/// `v1,` and the HMAC of the id, the time and the body.
fn signature(secret: &str, id: &str, seconds: u64, body: &[u8]) -> Result<String, String> {
    let key =
        STANDARD.decode(secret.trim_start_matches(SECRET)).map_err(|error| error.to_string())?;
    let mut mac = Hmac::<Sha256>::new_from_slice(&key).map_err(|error| error.to_string())?;
    mac.update(format!("{id}.{seconds}.").as_bytes());
    mac.update(body);
    Ok(format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes())))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers a request with `head`, and leaves the connection open.
    async fn answer_of(head: &'static str) -> ReceiverAnswer {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/orders?token=sesame", listener.local_addr().unwrap());
        let receiver = tokio::spawn(async move {
            let (mut connection, _) = listener.accept().await.unwrap();
            let _ = connection.read(&mut [0; 1_000]).await;
            connection.write_all(head.as_bytes()).await.unwrap();
            std::future::pending::<()>().await;
        });
        let outgoing = OutgoingClient::new(&["127.0.0.0/8".parse().unwrap()]);
        let request = Request::post(url).body(Body::from("{}")).unwrap();
        let answer = send(&outgoing, request, Duration::from_secs(2), AnswerBody::OfErrors, "");
        // A time that no test comes to.
        let answer = timeout(Duration::from_secs(30), answer).await.expect("it has a limit");
        receiver.abort();
        answer
    }

    #[tokio::test]
    async fn webhook_waits_no_longer_for_a_body_than_for_a_status() {
        let error_of = async |head| answer_of(head).await.error.unwrap_or_default();
        assert_eq!(error_of("HTTP/1.1 204 No Content\r\n\r\n").await, "");
        let refused = "HTTP/1.1 500 Internal Server Error\r\ncontent-length: 5\r\n\r\n";
        assert!(error_of(refused).await.contains("500"));
        assert!(error_of("").await.contains("did not respond"));
        let whole = "HTTP/1.1 409 Conflict\r\ncontent-length: 4\r\n\r\nbusy";
        assert_eq!(error_of(whole).await, "the receiver returned 409 Conflict: busy");
    }

    #[tokio::test]
    async fn webhook_errors_do_not_repeat_the_url() {
        let head =
            "HTTP/1.1 404 Not Found\r\ncontent-length: 28\r\n\r\n/orders?token=sesame, sesame";
        assert_eq!(answer_of(head).await.text, "***?***, ***");
    }

    /// The example of the Standard Webhooks libraries.
    #[test]
    fn webhook_signature_matches_standard_webhooks() {
        let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        let body = br#"{"test": 2432232314}"#;
        let signed =
            signature(secret, "msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, body).unwrap();
        assert_eq!(signed, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }
}
