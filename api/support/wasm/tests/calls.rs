//! A small guest (`guest.c`) that does what its path says, and what becomes of it.

#![allow(clippy::unwrap_used, missing_docs)]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aerodb_wasm::{
    BoxedBody, CallFailure, CallReport, Compiler, FunctionCall, FunctionRuntime, Limit, Limits,
    LoadedFunction, Options, PendingResponse, RequestSender, body,
};
use bytes::Bytes;
use futures::FutureExt;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use tempfile::TempDir;
use tokio::sync::oneshot;

const GUEST: &[u8] = include_bytes!("guest.wasm");
const LIMITS: Limits = Limits {
    cpu_ms_max: 200,
    wall_ms_max: 5_000,
    memory_bytes_max: 4 << 20,
    response_bytes_max: 1 << 20,
    requests_max: 1,
};

/// Answers every request with its own head.
struct Echo;

impl RequestSender for Echo {
    fn send(&self, request: Request<BoxedBody>) -> PendingResponse {
        let said =
            format!("{} {} {:?}", request.method(), request.uri(), request.headers().get("apikey"));
        async { Ok(Response::new(body(Full::new(Bytes::from(said))))) }.boxed()
    }
}

/// Answer, output and outcome of a call.
struct CallOutcome {
    answer: Option<Result<String, String>>,
    printed: Vec<String>,
    report: CallReport,
}

async fn call(
    runtime: &FunctionRuntime,
    function: &LoadedFunction,
    path: &str,
    limits: Limits,
) -> CallOutcome {
    let printed = Arc::new(Mutex::new(Vec::new()));
    let lines = printed.clone();
    let request = Request::post(format!("http://node/{path}"))
        .body(body(Full::new(Bytes::from("sent"))))
        .unwrap();
    let env = [("SUPABASE_SERVICE_ROLE_KEY", "key"), ("SECRET", "x")];
    let threads = runtime.threads();
    let call = FunctionCall {
        request,
        env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        caller: runtime.create_share(),
        limits,
        printed: Arc::new(move |_, line| lines.lock().unwrap().push(line)),
        outgoing: Arc::new(Echo),
        spawner: Arc::new(move |work| drop(threads.spawn(work))),
    };
    let (sender, answer) = oneshot::channel();
    let function = function.clone();
    let running = runtime.threads().spawn(async move { function.run(call, sender).await });
    let answer = match answer.await {
        Ok(answer) => Some(match answer.into_body().collect().await {
            Ok(whole) => Ok(String::from_utf8_lossy(&whole.to_bytes()).into_owned()),
            Err(error) => Err(error.to_string()),
        }),
        Err(_) => None,
    };
    let report = tokio::time::timeout(Duration::from_secs(30), running)
        .await
        .expect("every call ends")
        .unwrap();
    let printed = printed.lock().unwrap().clone();
    CallOutcome { answer, printed, report }
}

fn options(dir: &TempDir, memory_bytes_max: usize) -> Options {
    let dir = dir.path().join("functions");
    Options { dir, compiler: Compiler::Here, threads: 2, memory_bytes_max }
}

async fn load(dir: &TempDir) -> (FunctionRuntime, LoadedFunction) {
    load_with(options(dir, 64 << 20)).await
}

async fn load_with(options: Options) -> (FunctionRuntime, LoadedFunction) {
    let runtime = FunctionRuntime::start(options).unwrap();
    let function = runtime.load("guest", async { Ok(Bytes::from_static(GUEST)) }).await.unwrap();
    (runtime, function)
}

#[tokio::test]
async fn function_answers_prints_and_sends_requests() {
    let dir = TempDir::new().unwrap();
    let (runtime, function) = load(&dir).await;
    for (path, answer) in [
        ("hello", "hello\n"),
        ("echo", "sent"),
        ("fetch/a?b=1", "GET http://aerodb.internal/a?b=1 Some(\"key\")"),
    ] {
        let told = call(&runtime, &function, path, LIMITS).await;
        assert_eq!(
            (told.answer, told.report.failure),
            (Some(Ok(answer.to_owned())), None),
            "{path}"
        );
        assert_eq!(told.report.status, Some(200));
    }
    assert_eq!(call(&runtime, &function, "print", LIMITS).await.printed, ["the secret is x"]);
    // A compiled function is loaded from disk without its component.
    drop((runtime, function));
    let again = FunctionRuntime::start(options(&dir, 64 << 20)).unwrap();
    again.load("guest", async { panic!("it was compiled already") }).await.unwrap();
}

#[tokio::test]
async fn component_can_write_a_body_that_nobody_reads() {
    let dir = TempDir::new().unwrap();
    let (runtime, function) = load(&dir).await;
    // `Echo` reads no body.
    assert_eq!(
        call(&runtime, &function, "upload", LIMITS).await.answer,
        Some(Ok("sent".to_owned()))
    );
}

#[tokio::test]
async fn limits_end_a_call_and_say_which() {
    let dir = TempDir::new().unwrap();
    let (runtime, function) = load(&dir).await;
    let short = Limits { wall_ms_max: 100, ..LIMITS };
    for (path, limits, limit) in [
        ("loop", LIMITS, Limit::CpuMs(200)),
        ("memory", LIMITS, Limit::MemoryBytes(4 << 20)),
        ("recurse", LIMITS, Limit::StackBytes(1 << 20)),
        ("wait", short, Limit::WallMs(100)),
    ] {
        let told = call(&runtime, &function, path, limits).await;
        assert!(told.answer.is_none(), "{path}");
        assert_eq!(told.report.failure, Some(CallFailure::Limit(limit)), "{path}");
    }
    let little = Limits { response_bytes_max: 10_000, ..LIMITS };
    let flood = call(&runtime, &function, "flood", little).await;
    assert!(
        flood.answer.unwrap().unwrap_err().contains("response_bytes_max"),
        "a part is not taken for the whole"
    );
    assert_eq!(flood.report.failure, Some(CallFailure::Limit(Limit::ResponseBytes(10_000))));
    let unfinished = call(&runtime, &function, "unfinished", LIMITS).await;
    assert!(unfinished.answer.unwrap().is_err(), "a part is not taken for the whole");
    assert!(matches!(
        call(&runtime, &function, "trap", LIMITS).await.report.failure,
        Some(CallFailure::Trap(_))
    ));
    assert_eq!(
        call(&runtime, &function, "none", LIMITS).await.report.failure,
        Some(CallFailure::NoAnswer)
    );
    // Others go on meanwhile, and afterwards.
    let (looping, other) = tokio::join!(
        call(&runtime, &function, "loop", LIMITS),
        call(&runtime, &function, "hello", LIMITS)
    );
    assert!(looping.report.cpu >= Duration::from_millis(200) && other.report.failure.is_none());
}

/// The guest with a table of 20,001 entries, one more than the pool has room for.
fn guest_with_large_table() -> Vec<u8> {
    // A section with one table of two entries, and of 20,001.
    const SMALL: &[u8] = &[4, 5, 1, 0x70, 1, 2, 2];
    const LARGE: &[u8] = &[4, 9, 1, 0x70, 1, 0xa1, 0x9c, 1, 0xa1, 0x9c, 1];
    const MODULE: &[u8] = b"\0asm\x01\0\0\0";
    let at = GUEST.windows(SMALL.len()).position(|bytes| bytes == SMALL).unwrap();
    let module = GUEST[..at].windows(MODULE.len()).rposition(|bytes| bytes == MODULE).unwrap();
    let mut guest = [&GUEST[..at], LARGE, &GUEST[at + SMALL.len()..]].concat();
    // The length of the module stands before it, in two bytes of which the first has the low bits.
    guest[module - 2] += 4;
    guest
}

#[tokio::test]
async fn functions_with_large_tables_run_outside_of_the_pool() {
    let dir = TempDir::new().unwrap();
    let runtime = FunctionRuntime::start(options(&dir, 64 << 20)).unwrap();
    let component = async { Ok(Bytes::from(guest_with_large_table())) };
    let function = runtime.load("large", component).await.unwrap();
    let told = call(&runtime, &function, "hello", LIMITS).await;
    assert_eq!((told.answer, told.report.failure), (Some(Ok("hello\n".to_owned())), None));
}

/// Each call may have 4 MiB here, and all together 3 MiB.
#[tokio::test]
async fn calls_share_the_memory_of_the_node() {
    const ALL: usize = 3 << 20;
    let dir = TempDir::new().unwrap();
    let (runtime, function) = load_with(options(&dir, ALL)).await;
    let hello = call(&runtime, &function, "hello", LIMITS).await.report;
    assert!(hello.failure.is_none() && hello.memory_bytes < ALL, "{hello:?}");
    let greedy = call(&runtime, &function, "memory", LIMITS).await;
    let limit = Limit::AllMemoryBytes(ALL);
    assert_eq!(greedy.report.failure, Some(CallFailure::Limit(limit)));
    assert!(greedy.report.memory_bytes <= ALL, "{:?}", greedy.report);

    // Calls count with what they have, and give it back when they end.
    let calls = 2 * ALL / hello.memory_bytes;
    let waiting = (0..calls).map(|_| call(&runtime, &function, "wait", LIMITS));
    let ended = futures::future::join_all(waiting).await;
    let is_refused = |call: &&CallOutcome| call.report.failure == Some(CallFailure::Limit(limit));
    let refused = ended.iter().filter(is_refused).count();
    assert!((1..calls).contains(&refused), "{refused} of {calls}");
    assert!(call(&runtime, &function, "hello", LIMITS).await.report.failure.is_none());
}

#[tokio::test]
async fn more_calls_run_at_once_than_the_pool_has_slots() {
    let dir = TempDir::new().unwrap();
    let (runtime, function) = load_with(options(&dir, 1 << 30)).await;
    let limits = Limits { wall_ms_max: 2_000, ..LIMITS };
    let waiting = (0..200).map(|_| call(&runtime, &function, "wait", limits));
    for ended in futures::future::join_all(waiting).await {
        assert_eq!(ended.report.failure, Some(CallFailure::Limit(Limit::WallMs(2_000))));
    }
}
