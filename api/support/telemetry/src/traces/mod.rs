//! Traces, sent as OTLP to the collector that the usual variables of OpenTelemetry name.
//!
//! A request hands over what is known of it once it is answered, and does not wait: a task makes
//! spans of it and sends them. What finds no place in its queue is counted. No other module of the
//! program names OpenTelemetry.

mod context;
mod sender;
mod settings;
mod spans;

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::trace::{SpanContext, SpanKind, TraceContextExt, TraceFlags, TraceState};
use opentelemetry::{Context, Key, KeyValue};
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Config, SamplingDecision, ShouldSample, SpanExporter as _};
use prometheus::{IntCounter, Registry};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

pub use context::{TraceId, TraceParent};
pub use settings::TraceSettings;
pub use spans::{TracedCommand, TracedRequest};

use sender::{SenderMessage, SpanSender};

/// The service's name unless a variable says another.
const SERVICE: &str = "aerodb";
/// What the library calls a service without a name.
const UNNAMED: &str = "unknown_service";

/// Why traces are not sent.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    /// A variable asks for what this program does not do.
    #[error("{0} must be {1}")]
    Unsupported(&'static str, &'static str),
    /// The library refuses what the variables say.
    #[error(transparent)]
    Exporter(#[from] ExporterBuildError),
    /// The figure of dropped spans cannot be made.
    #[error(transparent)]
    Metric(#[from] prometheus::Error),
}

/// Sends traces. Cheap to clone. The default one sends nothing.
#[derive(Clone, Debug, Default)]
pub struct TraceSender(Option<Arc<SharedTraces>>);

#[derive(Debug)]
struct SharedTraces {
    sampler: Box<dyn ShouldSample>,
    messages: mpsc::Sender<SenderMessage>,
    dropped: IntCounter,
}

impl TraceSender {
    /// Starts to send traces by `client`, on the runtime of the caller.
    ///
    /// # Errors
    /// When the variables of the environment cannot be followed.
    pub fn start(
        settings: TraceSettings,
        client: reqwest::Client,
        version: &str,
    ) -> Result<Self, TraceError> {
        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(client)
            .with_timeout(settings.timeout);
        let mut exporter = exporter.build()?;
        let resource = resource(version);
        exporter.set_resource(&resource);
        let dropped = IntCounter::new(
            "aerodb_spans_dropped_total",
            "Number of spans dropped because the queue was full or the export failed.",
        )?;
        let (messages, queue) = mpsc::channel(settings.queue_requests_max);
        let sender = SpanSender {
            resource,
            messages: queue,
            exporter,
            settings,
            dropped: dropped.clone(),
            warned: None,
        };
        tokio::spawn(sender.run());
        // The library reads the variables of the sampler here.
        let sampler = Config::default().sampler;
        Ok(Self(Some(Arc::new(SharedTraces { sampler, messages, dropped }))))
    }

    /// Adds the figure of dropped spans to `registry`.
    ///
    /// # Errors
    /// When the registry has a figure of this name already.
    pub fn register(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        let Some(shared) = &self.0 else { return Ok(()) };
        registry.register(Box::new(shared.dropped.clone()))
    }

    /// Whether any are sent.
    pub fn are_sent(&self) -> bool {
        self.0.is_some()
    }

    /// Names this node in all spans from now on.
    pub fn name_node(&self, id: u64) {
        self.hand_over(SenderMessage::Node(id), 0);
    }

    /// The span of a new request below `parent`, if its trace is recorded.
    pub fn begin(&self, parent: Option<TraceParent>) -> Option<TraceParent> {
        let shared = self.0.as_ref()?;
        let trace = parent.map_or_else(|| TraceId(rand::random()), |parent| parent.trace);
        let context = parent.map(|parent| {
            let flags = TraceFlags::default().with_sampled(parent.is_sampled);
            let (trace, span) = (parent.trace.0.into(), parent.span.into());
            let parent = SpanContext::new(trace, span, flags, true, TraceState::NONE);
            Context::new().with_remote_span_context(parent)
        });
        let sampled = shared.sampler.should_sample(
            context.as_ref(),
            trace.0.into(),
            "",
            &SpanKind::Server,
            &[],
            &[],
        );
        (sampled.decision == SamplingDecision::RecordAndSample)
            .then(|| TraceParent { trace, span: 0, is_sampled: true }.fresh())
    }

    /// Sends the spans of `request`. Returns at once.
    pub fn send_request(&self, request: TracedRequest) {
        let spans = request.count();
        self.hand_over(SenderMessage::Request(Box::new(request)), spans);
    }

    /// Sends the spans of `command`. Returns at once.
    pub fn send_command(&self, command: TracedCommand) {
        self.hand_over(SenderMessage::Command(command), 3);
    }

    fn hand_over(&self, message: SenderMessage, spans: usize) {
        let Some(shared) = &self.0 else { return };
        if shared.messages.try_send(message).is_err() {
            shared.dropped.inc_by(spans as u64);
        }
    }

    /// Waits until all spans are sent, at most for `time`.
    pub async fn flush(&self, time: Duration) {
        let Some(shared) = &self.0 else { return };
        let (done, flushed) = oneshot::channel();
        let flushing = async {
            if shared.messages.send(SenderMessage::Flush(done)).await.is_ok() {
                drop(flushed.await);
            }
        };
        // The time being over is as good as done: the caller has to go on.
        let _ = timeout(time, flushing).await;
    }
}

impl TraceParent {
    /// Another span of this trace.
    fn fresh(self) -> Self {
        Self { span: rand::random::<u64>().max(1), ..self }
    }
}

/// What spans say of this program. Variables come first.
fn resource(version: &str) -> Resource {
    let found = Resource::builder().build();
    let name = found.get(&Key::from_static_str("service.name"));
    let is_named = name.is_some_and(|name| !name.as_str().starts_with(UNNAMED));
    let name = (!is_named).then(|| KeyValue::new("service.name", SERVICE));
    let version = KeyValue::new("service.version", version.to_owned());
    let given = found.iter().map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
    Resource::builder_empty().with_attributes([version]).with_attributes(given.chain(name)).build()
}
