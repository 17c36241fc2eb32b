//! The functions of this node: their threads, the loaded components, and the number of running
//! calls. Nodes ask each other to load new versions, and for logs and sums.

use std::collections::{BTreeMap, HashMap};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use aerodb_raft::ReadConsistency;
use aerodb_wasm::{FunctionRuntime, LoadError, LoadedFunction, ScriptEngine, ScriptSource};
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use futures::future::{BoxFuture, join};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::activity::{ActivityLog, CallTotals, Invocation, LogLine};
use super::admission::RunningCalls;
use super::images::ImageCache;
use super::metrics::Metrics;
use super::parsed_functions::ParsedFunctions;
use super::receiver::ReceiverRegistry;
use super::record::{
    FUNCTIONS_MAX, FunctionDocument, FunctionKind, FunctionVersion, all, function_in,
};
use super::startup::build_images_ahead;
use super::{content, javascript, watch};
use aerodb_api_core::caller::serve_token_lookups;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::outgoing::OutgoingClient;
use aerodb_api_http::panics;

/// Sources that are kept in memory.
const SOURCES_MAX: usize = 256;
/// The messages of this service.
const TOPIC: &str = "functions";
/// How long other nodes have to load a new version. They load it later otherwise, when it is
/// called.
const LOAD_TIME_MAX: Duration = Duration::from_secs(120);
/// How long other nodes may take to answer other questions.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// Answers a request within this process, as if it had come over a connection.
pub type LocalApi = Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// The functions of this node.
#[derive(Default)]
pub(super) struct FunctionHost {
    serving: Mutex<Option<HostServices>>,
    runtime: Mutex<Option<FunctionRuntime>>,
    /// They are not counted among the node's requests, because they make requests themselves.
    pub(super) running: RunningCalls,
    /// The client of each function, which shares its connections with no other.
    clients: Mutex<HashMap<String, OutgoingClient>>,
    sources: Mutex<HashMap<String, Arc<str>>>,
    pub(super) images: ImageCache,
    pub(super) parsed: ParsedFunctions,
    pub(super) activity: Arc<ActivityLog>,
    pub(super) receivers: ReceiverRegistry,
}

/// How functions reach this node and others.
#[derive(Clone)]
pub(super) struct HostServices {
    pub(super) api: LocalApi,
    /// The threads that serve clients.
    pub(super) threads: Handle,
    pub(super) outgoing: OutgoingClient,
}

/// A version that can be called.
pub(super) struct ReadyVersion {
    pub(super) code: FunctionCode,
    /// It had to be loaded first.
    pub(super) cold: bool,
}

pub(super) enum FunctionCode {
    Component(LoadedFunction),
    Script(ScriptEngine, Arc<str>),
}

impl ReadyVersion {
    /// The source of JavaScript.
    pub(super) fn source(&self) -> Option<&Arc<str>> {
        match &self.code {
            FunctionCode::Component(_) => None,
            FunctionCode::Script(_, source) => Some(source),
        }
    }
}

/// The source of the function `name`, as the engine takes it.
pub(super) fn name_source(name: &str, code: Arc<str>) -> ScriptSource {
    ScriptSource { code, file_name: format!("{name}.js") }
}

/// Has this node call functions, which reach its API through `api`.
pub fn start(state: &ApiState, api: LocalApi) {
    let node = state.service::<FunctionHost>();
    let own = state.options().local_mode.as_ref().map(|mode| mode.own_functions);
    let outgoing = OutgoingClient::new(&state.options().private_networks).with_own_functions(own);
    *node.serving.lock() = Some(HostServices { api, threads: Handle::current(), outgoing });
    match Metrics::new(state.front().registry()) {
        Ok(metrics) => node.activity.measure(metrics),
        // A second API on the same registry, in tests.
        Err(error) => tracing::debug!(%error, "failed to register function metrics"),
    }
    node.activity.record(state.options().telemetry.records.clone());
    tokio::spawn(answer_others(state.clone()));
    tokio::spawn(serve_token_lookups(state.clone()));
    tokio::spawn(load_all(state.clone()));
    watch::start(state.clone());
    super::jobs::dispatcher::start(state.clone());
    // Requests that are served during the shutdown still call functions and auth hooks.
    let stopped = state.handle().watch_stop();
    let state = state.clone();
    tokio::spawn(async move {
        stopped.cancelled().await;
        // It holds the state, which holds this.
        *state.service::<FunctionHost>().serving.lock() = None;
    });
}

impl FunctionHost {
    pub(super) fn of(state: &ApiState) -> Arc<Self> {
        state.service()
    }

    pub(super) fn serving(&self) -> Result<HostServices, Problem> {
        let serving = self.serving.lock().clone();
        serving.ok_or_else(|| {
            Problem::new(
                Code::ShuttingDown,
                "this node no longer accepts function invocations: retry on another node",
            )
        })
    }

    /// The runtime, which is started when the first function needs it.
    pub(super) fn runtime(&self, state: &ApiState) -> Result<FunctionRuntime, Problem> {
        let mut runtime = self.runtime.lock();
        if let Some(runtime) = &*runtime {
            return Ok(runtime.clone());
        }
        let Some(options) = state.options().functions.clone() else {
            return Err(Problem::new(
                Code::FunctionFailed,
                "this node cannot run functions because it was started without a directory for \
                 them",
            ));
        };
        let started = FunctionRuntime::start(options).map_err(Problem::internal)?;
        Ok(runtime.insert(started).clone())
    }

    /// How the function `name` reaches this node and others.
    pub(super) fn serving_function(&self, name: &str) -> Result<HostServices, Problem> {
        let mut serving = self.serving()?;
        let mut clients = self.clients.lock();
        // Only deleted functions make the map this large.
        if clients.len() > FUNCTIONS_MAX {
            clients.clear();
        }
        let own =
            clients.entry(name.to_owned()).or_insert_with(|| serving.outgoing.with_own_pool());
        serving.outgoing = own.clone();
        Ok(serving)
    }

    /// Makes `version` ready. It continues if the caller gives up.
    pub(super) async fn prepare(
        &self,
        state: &ApiState,
        version: &FunctionVersion,
    ) -> Result<ReadyVersion, Problem> {
        let runtime = self.runtime(state)?;
        if version.kind == FunctionKind::Javascript {
            let source = self.source(state, version).await?;
            let cold = runtime.loaded_engine().is_none();
            let engine = self.javascript(state).await?;
            return Ok(ReadyVersion { code: FunctionCode::Script(engine, source), cold });
        }
        if let Some(function) = runtime.loaded(&version.digest) {
            return Ok(ReadyVersion { code: FunctionCode::Component(function), cold: false });
        }
        let (state, version) = (state.clone(), version.clone());
        let loading = panics::spawn(async move {
            let component = async {
                read(&state, &version).await.map_err(|problem| {
                    LoadError::Missing(problem.cause().unwrap_or(problem.detail()).to_owned())
                })
            };
            runtime.load(&version.digest, component).await
        });
        let function = loading.await.map_err(Problem::from_join_error)?.map_err(not_loaded)?;
        Ok(ReadyVersion { code: FunctionCode::Component(function), cold: true })
    }

    /// Makes a version of `function` ready before it is called, including its images.
    async fn preload(
        &self,
        state: &ApiState,
        function: &FunctionDocument,
        version: &FunctionVersion,
    ) -> Result<(), Problem> {
        let ready = self.prepare(state, version).await?;
        build_images_ahead(state, function, version, &ready).await
    }

    /// Preloads a version that is being deployed. Its function may not exist yet.
    async fn preload_deployed(
        &self,
        state: &ApiState,
        name: &str,
        version: &FunctionVersion,
    ) -> Result<(), Problem> {
        let new = || FunctionDocument { name: name.to_owned(), ..FunctionDocument::default() };
        let function = function_in(&*state.local()?, name)?.unwrap_or_else(new);
        self.preload(state, &function, version).await
    }

    /// Makes a component ready that is not stored yet, and so finds out whether it can be a
    /// function.
    pub(super) async fn try_component(
        &self,
        state: &ApiState,
        digest: &str,
        bytes: Bytes,
    ) -> Result<(), Problem> {
        let (runtime, digest) = (self.runtime(state)?, digest.to_owned());
        let loading = panics::spawn(async move { runtime.load(&digest, ready(Ok(bytes))).await });
        loading.await.map_err(Problem::from_join_error)?.map(drop).map_err(not_loaded)
    }

    /// The component that runs JavaScript source.
    pub(super) async fn javascript(&self, state: &ApiState) -> Result<ScriptEngine, Problem> {
        let runtime = self.runtime(state)?;
        if let Some(engine) = runtime.loaded_engine() {
            return Ok(engine);
        }
        let id = javascript::engine_id()?;
        let loading = panics::spawn(async move { javascript::load(&runtime, &id).await });
        loading.await.map_err(Problem::from_join_error)?.map_err(not_loaded)
    }

    async fn source(
        &self,
        state: &ApiState,
        version: &FunctionVersion,
    ) -> Result<Arc<str>, Problem> {
        if let Some(source) = self.sources.lock().get(&version.content) {
            return Ok(source.clone());
        }
        let bytes = read(state, version).await?;
        let source: Arc<str> = std::str::from_utf8(&bytes).map_err(Problem::internal)?.into();
        let mut sources = self.sources.lock();
        if sources.len() >= SOURCES_MAX {
            sources.clear();
        }
        sources.insert(version.content.clone(), source.clone());
        Ok(source)
    }
}

fn not_loaded(error: LoadError) -> Problem {
    match error {
        LoadError::Invalid(invalid) => Problem::new(Code::InvalidFunction, invalid.to_string()),
        LoadError::Compiler(why) => {
            Problem::new(Code::FunctionFailed, format!("the function could not be compiled: {why}"))
        }
        LoadError::File(_) | LoadError::Missing(_) => Problem::internal(error),
    }
}

/// The component or source of a version, wherever this node is behind.
pub(super) async fn read(state: &ApiState, version: &FunctionVersion) -> Result<Bytes, Problem> {
    let (local, wanted) = (state.local()?, version.clone());
    if let Ok(found) = state.fetching(move || Ok(content::read(&local, &wanted))).await? {
        return Ok(found);
    }
    let (fresh, wanted) = (state.fresh(ReadConsistency::Linearizable).await?.view, version.clone());
    state.fetching(move || Ok(content::read(&fresh, &wanted))).await?
}

/// Prepares all functions after a start, so that their first invocations need not wait.
async fn load_all(state: ApiState) {
    let fresh = loop {
        match state.fresh(ReadConsistency::Linearizable).await {
            Ok(fresh) => break fresh,
            Err(_) if state.shutdown().is_cancelled() => return,
            // There may be no leader yet.
            Err(_) => sleep(Duration::from_secs(1)).await,
        }
    };
    for function in all(&fresh.view).unwrap_or_default() {
        let Ok(version) = function.active() else { continue };
        let host = FunctionHost::of(&state);
        let loaded = if host.images.is_full() {
            host.prepare(&state, version).await.map(drop)
        } else {
            host.preload(&state, &function, version).await
        };
        if let Err(problem) = loaded {
            let (code, cause) =
                (problem.code().name(), problem.cause().unwrap_or(problem.detail()));
            tracing::warn!(function = function.name, code, cause, "failed to load a function");
        }
    }
}

/// A question to another node.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FunctionQuery {
    /// Load this version: it is about to be called.
    Load {
        #[serde(flatten)]
        version: FunctionVersion,
        /// The function's name.
        function: String,
    },
    /// Calls of a function after a time.
    Invocations { function: String, since: String, limit: usize },
    /// Lines of a function after a time.
    Lines { function: String, since: String, request_id: Option<String>, limit: usize },
    /// Sums.
    Totals,
    /// Send the changes again that wait for a function or webhook, without a pause.
    SendAgain { function: String },
}

/// The answer to a [`FunctionQuery`].
#[derive(Default, Serialize, Deserialize)]
pub(super) struct FunctionReply {
    #[serde(default)]
    pub(super) invocations: Vec<Invocation>,
    #[serde(default)]
    pub(super) lines: Vec<LogLine>,
    #[serde(default)]
    pub(super) totals: BTreeMap<String, CallTotals>,
}

async fn answer_others(state: ApiState) {
    let mut inbox = state.handle().messages().inbox(TOPIC);
    let stopped = state.shutdown().clone();
    while let Some(Some(message)) = stopped.run_until_cancelled(inbox.next()).await {
        // A newer version may ask what this one does not know: it gets no answer.
        let Ok(question) = serde_json::from_slice::<FunctionQuery>(&message.body) else { continue };
        let state = state.clone();
        tokio::spawn(async move {
            let answer = answer(&state, question).await;
            message.answer(serde_json::to_vec(&answer).unwrap_or_default());
        });
    }
}

async fn answer(state: &ApiState, question: FunctionQuery) -> FunctionReply {
    let node = FunctionHost::of(state);
    match question {
        FunctionQuery::Load { version, function } => {
            if let Err(problem) = node.preload_deployed(state, &function, &version).await {
                let cause = problem.cause().unwrap_or(problem.detail());
                tracing::warn!(
                    code = problem.code().name(),
                    cause,
                    "failed to load a newly deployed function"
                );
            }
            FunctionReply::default()
        }
        FunctionQuery::Invocations { function, since, limit } => FunctionReply {
            invocations: node.activity.invocations(&function, &since, limit),
            ..FunctionReply::default()
        },
        FunctionQuery::Lines { function, since, request_id, limit } => {
            let lines = node.activity.lines(&function, &since, request_id.as_deref(), limit);
            FunctionReply { lines, ..FunctionReply::default() }
        }
        FunctionQuery::SendAgain { function } => {
            node.receivers.send_again(&function);
            FunctionReply::default()
        }
        FunctionQuery::Totals => {
            FunctionReply { totals: node.activity.totals(), ..FunctionReply::default() }
        }
    }
}

/// Has all nodes load `version` of the function `name`. Waits for other nodes up to a time limit.
pub(super) async fn load_everywhere(
    state: &ApiState,
    name: &str,
    version: &FunctionVersion,
) -> Result<(), Problem> {
    let question = FunctionQuery::Load { version: version.clone(), function: name.to_owned() };
    let asked = serde_json::to_vec(&question).map_err(Problem::internal)?;
    let messages = state.handle().messages();
    let others = messages.ask_others(TOPIC, asked, LOAD_TIME_MAX);
    let (_, responses) = join(answer(state, question), others).await;
    for (node, response) in responses {
        if let Err(error) = response {
            tracing::info!(node, %error, "failed to preload a function on a node; it will be loaded on first invocation");
        }
    }
    Ok(())
}

/// The answers of all nodes, this one's first, and the ids of nodes that have given none.
pub(super) async fn ask_everywhere(
    state: &ApiState,
    question: FunctionQuery,
) -> Result<(Vec<FunctionReply>, Vec<u64>), Problem> {
    let asked = serde_json::to_vec(&question).map_err(Problem::internal)?;
    let others = {
        let messages = state.handle().messages();
        AbortOnDropHandle::new(panics::spawn(async move {
            messages.ask_others(TOPIC, asked, ANSWER_TIME_MAX).await
        }))
    };
    let (mut answers, mut silent) = (vec![answer(state, question).await], Vec::new());
    for (node, answer) in others.await.map_err(Problem::from_join_error)? {
        match answer.ok().and_then(|answer| serde_json::from_slice(&answer).ok()) {
            Some(answer) => answers.push(answer),
            None => silent.push(node),
        }
    }
    Ok((answers, silent))
}
