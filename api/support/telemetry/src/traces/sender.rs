//! The task that sends spans, so that no request waits for a collector.

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use prometheus::IntCounter;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::settings::TraceSettings;
use super::spans::{TracedCommand, TracedRequest};

/// The log names a collector that takes nothing no more often.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// What is handed to the task.
#[derive(Debug)]
pub(super) enum SenderMessage {
    Request(Box<TracedRequest>),
    Command(TracedCommand),
    /// This node's id is known.
    Node(u64),
    /// Answered once all before it is sent or lost.
    Flush(oneshot::Sender<()>),
}

/// Sends spans in batches.
pub(super) struct SpanSender {
    /// What spans say of this node.
    pub(super) resource: Resource,
    pub(super) messages: mpsc::Receiver<SenderMessage>,
    pub(super) exporter: SpanExporter,
    pub(super) settings: TraceSettings,
    pub(super) dropped: IntCounter,
    pub(super) warned: Option<Instant>,
}

impl SpanSender {
    /// Runs until nothing can hand over more.
    pub(super) async fn run(mut self) {
        while let Some(first) = self.messages.recv().await {
            let mut spans = Vec::new();
            let mut flushed = self.take(first, &mut spans);
            let until = Instant::now() + self.settings.delay;
            while flushed.is_none() && spans.len() < self.settings.batch_spans_max {
                let Ok(Some(next)) = timeout_at(until, self.messages.recv()).await else { break };
                flushed = self.take(next, &mut spans);
            }
            self.send(spans).await;
            if let Some(done) = flushed {
                // The caller may have gone on.
                let _ = done.send(());
            }
        }
    }

    /// Adds the spans of `message`; gives back who waits for them to be sent.
    fn take(
        &mut self,
        message: SenderMessage,
        spans: &mut Vec<SpanData>,
    ) -> Option<oneshot::Sender<()>> {
        match message {
            SenderMessage::Request(request) => spans.extend(request.spans()),
            SenderMessage::Command(command) => spans.extend(command.spans()),
            SenderMessage::Node(id) => self.name_node(id),
            SenderMessage::Flush(done) => return Some(done),
        }
        None
    }

    fn name_node(&mut self, id: u64) {
        let known = self.resource.iter();
        let known = known.map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
        let id = KeyValue::new("service.instance.id", id.to_string());
        // What a variable says comes last, and stays.
        self.resource =
            Resource::builder_empty().with_attributes([id]).with_attributes(known).build();
        self.exporter.set_resource(&self.resource);
    }

    async fn send(&mut self, spans: Vec<SpanData>) {
        if spans.is_empty() {
            return;
        }
        let count = spans.len() as u64;
        let error = match timeout(self.settings.export_time_max, self.exporter.export(spans)).await
        {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the request timed out".to_owned(),
        };
        self.dropped.inc_by(count);
        if self.warned.is_none_or(|warned| warned.elapsed() >= WARNING_PAUSE) {
            self.warned = Some(Instant::now());
            let dropped = self.dropped.get();
            tracing::warn!(error, dropped, "failed to export traces to the collector");
        }
    }
}
