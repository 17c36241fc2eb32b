//! The record of a request that failed or was slow: which route, how it ended and how long it took,
//! never what was sent.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use aerodb_api_http::address::client_network;
use aerodb_api_http::error::{Code, InputError, Problem};
use aerodb_api_http::route::{CallingFunction, RequestFacts};
use aerodb_telemetry::records::{FieldValue, Record, RecordLevel};
use aerodb_telemetry::stages::StageTimes;
use aerodb_telemetry::traces::TraceId;
use http::{Method, StatusCode};

use crate::request_cause::{add_sql_cause, describe_code};

/// Equal failures of one caller that have records of their own within a minute. More are counted.
const FAILURES_PER_MINUTE: u32 = 30;
/// Those of one address without a valid credential: strangers could otherwise fill the store.
const REFUSALS_PER_MINUTE: u32 = 1;
/// Mistakes in a request that its record names.
const MISTAKES_MAX: usize = 3;
/// Parts of a route that name a collection.
const COLLECTION_PARTS: [&str; 2] = ["{collection}", "{table}"];

/// A request that was answered.
pub(crate) struct AnsweredRequest<'r> {
    pub(crate) id: &'r Arc<str>,
    pub(crate) trace: Option<TraceId>,
    pub(crate) method: &'r Method,
    pub(crate) route: &'r str,
    pub(crate) path: &'r str,
    /// The id of its caller, if it brought a valid credential.
    pub(crate) caller: Option<Arc<str>>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) status: StatusCode,
    pub(crate) problem: Option<&'r Problem>,
    pub(crate) took: Duration,
    pub(crate) stages: &'r StageTimes,
    /// What services recorded about it.
    pub(crate) facts: Option<&'r RequestFacts>,
    /// The function that sent it.
    pub(crate) calling_function: Option<&'r CallingFunction>,
    /// Whether there is a collection of this name: what else a path has may be anything.
    pub(crate) has_collection: &'r dyn Fn(&str) -> bool,
    /// Whether the schema of a collection names every part of this place in a document.
    pub(crate) is_declared: &'r dyn Fn(&str, &str) -> bool,
}

/// Questions of service managers and load balancers, which are answered with 503 in good order.
pub(crate) const HEALTH: &str = "/health/";

/// It takes the time that it may take.
const SEARCH: &str = "/admin/logs";

/// The record of `request`, if it failed or took as long as `slow`.
pub(crate) fn record_of(request: AnsweredRequest<'_>, slow: Duration) -> Option<Record> {
    let status = request.status;
    if request.route.starts_with(HEALTH) {
        return None;
    }
    let slow = if request.route == SEARCH { Duration::MAX } else { slow };
    let has_failed = status.is_client_error() || status.is_server_error();
    if !has_failed && request.took < slow {
        return None;
    }
    let (level, text) = match request.problem {
        _ if !has_failed => (RecordLevel::Info, "Slow request"),
        // Asking whether a document exists is no failure.
        Some(problem) if problem.code() == Code::NotFound => {
            (RecordLevel::Info, problem.code().title())
        }
        Some(problem) => (level_of(status), problem.code().title()),
        None => (level_of(status), status.canonical_reason().unwrap_or("Request failed")),
    };
    let no_facts = RequestFacts::default();
    let facts = request.facts.unwrap_or(&no_facts);
    let is_dashboard_lookup = facts.is_from_dashboard && status.is_client_error();
    let level = if is_dashboard_lookup { RecordLevel::Info } else { level };
    let service_code = facts.error_code.filter(|_| has_failed);
    let code = request.problem.map(|problem| problem.code().name()).or(service_code);
    let mut record = Record::new(level, "request", text)
        .of_request(request.id.clone())
        .of_trace(request.trace.map(|trace| trace.to_string()).as_deref())
        .with("status", status.as_u16())
        .with("method", known_method(request.method).unwrap_or("other"))
        .with("route", FieldValue::name_of(request.route))
        .with("ms", (request.took.as_secs_f64() * 10_000.0).round() / 10.0);
    if let Some(code) = code {
        record = record.with("code", code);
    }
    if let Some(failure) = request.problem.and_then(Problem::sql) {
        // Under `/admin`, the SQL itself is what the client sent.
        record = add_sql_cause(record, failure, !request.route.starts_with("/admin/"));
    } else if let Some(message) = code.and_then(describe_code) {
        record = record.with("message", message);
    }
    let bucket = facts.bucket.as_deref().filter(|_| request.route.starts_with("/storage/"));
    let sender = request.calling_function.map(|function| &*function.name);
    let names = [("function", facts.function.as_deref()), ("bucket", bucket), ("sent_by", sender)];
    for (field, name) in names {
        if let Some(name) = name {
            record = record.with(field, FieldValue::name_of(name));
        }
    }
    if facts.is_from_dashboard {
        record = record.with("client", "dashboard");
    }
    let stages = request.stages.recorded();
    if !stages.is_empty() {
        record = record.with("stages", stages);
    }
    let collection = collection_in(request.route, request.path);
    let collection = collection.filter(|name| (request.has_collection)(name));
    if let Some(collection) = collection {
        record = record.with("collection", FieldValue::name_of(collection));
    }
    // A key that the schema does not name may be a value, such as an address.
    let is_declared =
        |path: &str| collection.is_some_and(|collection| (request.is_declared)(collection, path));
    let mistakes =
        request.problem.into_iter().flat_map(|problem| mistakes_of(problem, is_declared));
    let mistakes: Vec<String> = mistakes.take(MISTAKES_MAX).collect();
    if !mistakes.is_empty() {
        record = record.with("mistakes", FieldValue::name_of(&mistakes.join(", ")));
    }
    let is_known = request.caller.as_deref().is_some_and(|caller| caller != "anonymous");
    let caller: Option<Arc<str>> = match request.calling_function {
        Some(function) if function.uses_service_key => {
            Some(format!("function {}", function.name).into())
        }
        _ => request.caller,
    };
    let alike = (status.as_u16(), code, request.route, &facts.function, is_dashboard_lookup);
    record = match is_known {
        true => record.at_most(FAILURES_PER_MINUTE, (alike, &caller)),
        false => {
            let network = request.address.map(client_network);
            record.at_most_of_stranger(REFUSALS_PER_MINUTE, (alike, network))
        }
    };
    Some(record.by(caller))
}

fn level_of(status: StatusCode) -> RecordLevel {
    if status.is_server_error() { RecordLevel::Error } else { RecordLevel::Warn }
}

/// The name of a usual method; any other may be anything.
pub(crate) fn known_method(method: &Method) -> Option<&'static str> {
    let known = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    known.into_iter().find(|known| method == known)
}

/// What in `path` stands for the part of the route that names a collection.
fn collection_in<'p>(route: &str, path: &'p str) -> Option<&'p str> {
    let mut parts = route.split('/').zip(path.split('/'));
    parts.find(|(part, _)| COLLECTION_PARTS.contains(part)).map(|(_, named)| named)
}

/// Where documents do not fit their schema, and by which keyword.
fn mistakes_of(problem: &Problem, is_declared: impl Fn(&str) -> bool) -> Vec<String> {
    match problem.code() {
        Code::SchemaViolation => {
            let mistakes = problem.mistakes().iter();
            let text = |mistake: &InputError| match is_declared(&mistake.path) {
                true => format!("{} {}", mistake.path, mistake.code),
                false => mistake.code.to_string(),
            };
            mistakes.map(text).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use aerodb_telemetry::stages::RequestStage;

    use super::*;

    /// The stages of a request that has waited for nothing.
    static NO_STAGES: LazyLock<StageTimes> = LazyLock::new(StageTimes::default);

    fn request<'r>(id: &'r Arc<str>, problem: Option<&'r Problem>) -> AnsweredRequest<'r> {
        AnsweredRequest {
            id,
            trace: None,
            method: &Method::GET,
            route: "/api/{collection}/{id}",
            path: "/api/notes/secret-1",
            caller: Some("user ada".into()),
            address: None,
            status: problem.map_or(StatusCode::OK, |problem| {
                StatusCode::from_u16(problem.code().status()).unwrap()
            }),
            problem,
            took: Duration::from_millis(20),
            stages: &NO_STAGES,
            facts: None,
            calling_function: None,
            has_collection: &|name| name == "notes",
            is_declared: &|_, path| path == "/price",
        }
    }

    #[test]
    fn failed_and_slow_requests_have_records_without_values() {
        let (id, slow) = ("r-1".into(), Duration::from_secs(1));
        assert!(record_of(request(&id, None), slow).is_none());
        assert!(record_of(request(&id, None), Duration::from_millis(20)).is_some());
        let missing = Problem::document_not_found("notes", "secret-1");
        let record = format!("{:?}", record_of(request(&id, Some(&missing)), slow).unwrap());
        assert!(record.contains("notes") && record.contains("not_found"), "{record}");
        assert!(!record.contains("secret"), "{record}");
        let violation = |path: &str| {
            Problem::new(Code::SchemaViolation, "it does not fit").with_violation(
                path.to_owned(),
                "minimum".to_owned(),
                "too low".to_owned(),
            )
        };
        for (path, expected) in [("/price", "/price minimum"), ("/by/secret", "minimum")] {
            let record = record_of(request(&id, Some(&violation(path))), slow).unwrap();
            let record = format!("{record:?}");
            assert!(record.contains(expected) && !record.contains("secret"), "{record}");
        }
        let mut stages = StageTimes::default();
        stages.begin(RequestStage::Authenticate, Duration::ZERO);
        let staged = AnsweredRequest { stages: &stages, ..request(&id, Some(&missing)) };
        let record = format!("{:?}", record_of(staged, slow).unwrap());
        assert!(record.contains("authenticate"), "{record}");
        // A name that no collection has may be anything.
        let unknown = Problem::collection_not_found("secret-2");
        let unknown = AnsweredRequest { path: "/api/secret-2/a", ..request(&id, Some(&unknown)) };
        let record = format!("{:?}", record_of(unknown, slow).unwrap());
        assert!(!record.contains("secret"), "{record}");
    }
}
