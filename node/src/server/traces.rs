//! Traces are sent if the variables of OpenTelemetry ask for it.

use aerodb_api::telemetry::traces::{TraceSender, TraceSettings};
use reqwest::redirect::Policy;

use crate::shared::client::TrustedCas;
use crate::shared::version;

/// Protocols that a collector may choose from.
const PROTOCOLS: [&str; 2] = ["h2", "http/1.1"];

/// Starts to send traces. A node that cannot send them serves all the same.
pub(super) fn start() -> TraceSender {
    try_start().unwrap_or_else(|error| {
        tracing::warn!(
            error = format!("{error:#}"),
            "cannot start the trace exporter; traces will not be sent"
        );
        TraceSender::default()
    })
}

fn try_start() -> anyhow::Result<TraceSender> {
    let Some(settings) = TraceSettings::from_variables(|name| std::env::var(name).ok())? else {
        return Ok(TraceSender::default());
    };
    let tls = match &settings.certificate {
        Some(file) => TrustedCas::in_file(file)?.client_config(&PROTOCOLS)?,
        // A collector without TLS is reached from a machine that knows no CA, too.
        None => TrustedCas::of_machine()
            .client_config(&PROTOCOLS)
            .or_else(|_| TrustedCas::default().client_config(&PROTOCOLS))?,
    };
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(Policy::none())
        .timeout(settings.timeout)
        .build()?;
    Ok(TraceSender::start(settings, client, version::NUMBER)?)
}
