//! Where traces go, and how many wait: the usual variables of OpenTelemetry.
//!
//! Its library reads the endpoint, the headers, the sampler and the resource itself.

use std::path::PathBuf;
use std::time::Duration;

use super::TraceError;

/// The longest queue, whatever the variable says. A request in it takes about 1 KiB.
const QUEUE_REQUESTS_MAX: usize = 1 << 20;

/// How traces are sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceSettings {
    /// The CA of the collector's certificate, if not one that the machine trusts.
    pub certificate: Option<PathBuf>,
    /// How long the collector may take for a request.
    pub timeout: Duration,
    /// Requests that wait to be sent, at most.
    pub(super) queue_requests_max: usize,
    /// Spans that are sent together, about: those of one request stay together.
    pub(super) batch_spans_max: usize,
    /// How long the first span of a batch waits for more.
    pub(super) delay: Duration,
    /// How long a batch may take, with all attempts.
    pub(super) export_time_max: Duration,
}

impl TraceSettings {
    /// What the variables ask for; nothing if traces are not to be sent.
    ///
    /// # Errors
    /// When they ask for what this program does not do.
    pub fn from_variables(
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, TraceError> {
        let variable = |name: &str| {
            let value = variable(name)?.trim().to_owned();
            (!value.is_empty()).then_some(value)
        };
        let of_traces = |name: &str| {
            variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
                .or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
        };
        let exporter = variable("OTEL_TRACES_EXPORTER");
        let is_disabled =
            variable("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if is_disabled || exporter.as_deref() == Some("none") {
            return Ok(None);
        }
        match exporter.as_deref() {
            None if of_traces("ENDPOINT").is_none() => return Ok(None),
            None | Some("otlp") => {}
            Some(_) => {
                return Err(TraceError::Unsupported("OTEL_TRACES_EXPORTER", "otlp or none"));
            }
        }
        if of_traces("PROTOCOL").is_some_and(|protocol| protocol != "http/protobuf") {
            return Err(TraceError::Unsupported("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"));
        }
        if of_traces("COMPRESSION").is_some_and(|compression| compression != "none") {
            return Err(TraceError::Unsupported("OTEL_EXPORTER_OTLP_COMPRESSION", "none"));
        }
        // As the specification has it, a number that cannot be read is as good as none.
        let number = |value: Option<String>, default: u64| {
            value
                .and_then(|value| value.parse::<u64>().ok())
                .filter(|value| *value > 0)
                .unwrap_or(default)
        };
        let time = |value, default| Duration::from_millis(number(value, default));
        let count = |value, default| usize::try_from(number(value, default)).unwrap_or(usize::MAX);
        let queue_requests_max = count(variable("OTEL_BSP_MAX_QUEUE_SIZE"), 2_048);
        Ok(Some(Self {
            certificate: of_traces("CERTIFICATE").map(PathBuf::from),
            timeout: time(of_traces("TIMEOUT"), 10_000),
            queue_requests_max: queue_requests_max.min(QUEUE_REQUESTS_MAX),
            batch_spans_max: count(variable("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), 512),
            delay: time(variable("OTEL_BSP_SCHEDULE_DELAY"), 5_000),
            export_time_max: time(variable("OTEL_BSP_EXPORT_TIMEOUT"), 30_000),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(variables: &[(&str, &str)]) -> Result<Option<TraceSettings>, TraceError> {
        TraceSettings::from_variables(|name| {
            let found = variables.iter().find(|(variable, _)| *variable == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn traces_are_sent_only_when_variables_ask_for_it() {
        let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4318");
        for (variables, is_sent) in [
            (vec![], false),
            (vec![("OTEL_SERVICE_NAME", "shop")], false),
            (vec![("OTEL_EXPORTER_OTLP_ENDPOINT", "")], false),
            (vec![endpoint], true),
            (vec![("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://127.0.0.1:1/x")], true),
            (vec![("OTEL_TRACES_EXPORTER", "otlp")], true),
            (vec![endpoint, ("OTEL_TRACES_EXPORTER", "none")], false),
            (vec![endpoint, ("OTEL_SDK_DISABLED", "true")], false),
            (vec![endpoint, ("OTEL_SDK_DISABLED", "false")], true),
        ] {
            assert_eq!(settings(&variables).unwrap().is_some(), is_sent, "{variables:?}");
        }
        let grpc = settings(&[endpoint, ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]);
        assert!(grpc.unwrap_err().to_string().contains("http/protobuf"));
    }

    #[test]
    fn variables_of_traces_come_before_those_of_all_signals() {
        let found = settings(&[
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4318"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "1000"),
            ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "2000"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "many"),
            ("OTEL_BSP_SCHEDULE_DELAY", "100"),
        ]);
        let found = found.unwrap().unwrap();
        assert_eq!(found.timeout, Duration::from_secs(2));
        assert_eq!((found.queue_requests_max, found.delay.as_millis()), (2_048, 100));
    }
}
