//! Chooses the image and the variables that an invocation starts with.
//!
//! An image whose top-level code has read variables serves an invocation only if that has the same
//! values. A changed variable or secret therefore takes effect at once, without any invalidation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use aerodb_wasm::{
    ImageStage, ImageVariables, Limits, LoadedFunction, VariableImage, VariableReads,
};
use http::HeaderMap;
use http::request::Parts;
use tokio::task::JoinHandle;

use super::call_keys::{CallKeys, GatewaySecrets};
use super::images::{BuiltImages, ImageKey};
use super::node::{FunctionCode, FunctionHost, ReadyVersion, name_source};
use super::operator_credentials::{ReplacedCredentials, request_texts, variable_may_be_credential};
use super::own_url::OwnUrl;
use super::record::{FunctionDocument, FunctionVersion};
use super::secrets::merge_variables;
use super::variables::variables;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;

/// What an invocation starts from.
pub(super) struct CallStart {
    pub(super) function: LoadedFunction,
    pub(super) stage: Option<ImageStage>,
    pub(super) identity: CallIdentity,
}

/// The keys of an invocation, and its variables, which contain them.
pub(super) struct CallIdentity {
    pub(super) keys: CallKeys,
    pub(super) database_host: String,
    pub(super) variables: BTreeMap<String, String>,
}

/// What the invocations of a version have in common.
pub(super) struct FunctionEnvironment<'a> {
    state: &'a ApiState,
    function: &'a FunctionDocument,
    version: &'a FunctionVersion,
    /// The function's own variables and the cluster's secrets.
    pub(super) configured: BTreeMap<String, String>,
    pub(super) own_url: OwnUrl,
}

impl<'a> FunctionEnvironment<'a> {
    pub(super) fn read(
        state: &'a ApiState,
        function: &'a FunctionDocument,
        version: &'a FunctionVersion,
    ) -> Result<Self, Problem> {
        let view = state.local()?;
        let configured = merge_variables(&view, &function.settings)?;
        Ok(Self { state, function, version, configured, own_url: OwnUrl::read(&view)? })
    }

    /// Never waits for an image. If one is missing or outdated, it is built in the background.
    pub(super) fn choose_start(
        &self,
        ready: &ReadyVersion,
        request: &Parts,
        replaced: &ReplacedCredentials,
        limits: &Limits,
    ) -> Result<CallStart, Problem> {
        let identify = |secrets| self.identify(secrets, &request.headers, replaced);
        let start_anew = |function, stage| {
            Ok(CallStart { function, stage, identity: identify(GatewaySecrets::generate()) })
        };
        let (engine, code) = match &ready.code {
            FunctionCode::Component(function) => return start_anew(function.clone(), None),
            FunctionCode::Script(engine, code) => (engine, code),
        };
        let from_source = || engine.with_source(name_source(&self.function.name, code.clone()));
        let now = Instant::now();
        let Some(built) = FunctionHost::of(self.state).images.find(&self.image_key(), now) else {
            self.spawn_build(ready, Some(now))?;
            return start_anew(from_source(), None);
        };
        if built.is_expired(now) {
            self.spawn_build(ready, Some(now))?;
        } else if let VariableImage::Built(image, reads) = &built.images.with_variables
            && image.fits(limits)
            && !brings_secret(request, &built.secrets, reads)
        {
            let identity = identify(built.secrets.renew_except(|secret| reads.contain(secret)));
            if reads.are_current(&identity.variables) {
                let function = image.function.clone();
                return Ok(CallStart { function, stage: Some(image.stage), identity });
            }
            // Otherwise only this invocation differs, for example by the key of its caller.
            if !reads.are_current(&self.list_common_variables(built.secrets.clone())) {
                self.spawn_build(ready, Some(now))?;
            }
        }
        let general = &built.images.general;
        if general.fits(limits) {
            start_anew(general.function.clone(), Some(general.stage))
        } else {
            start_anew(from_source(), None)
        }
    }

    fn image_key(&self) -> ImageKey {
        ImageKey { name: self.function.name.clone(), content: self.version.content.clone() }
    }

    fn identify(
        &self,
        secrets: GatewaySecrets,
        headers: &HeaderMap,
        replaced: &ReplacedCredentials,
    ) -> CallIdentity {
        let Self { state, function, version, configured, own_url } = self;
        let caller_token = replaced.find_service_token(headers);
        let keys = CallKeys::new(&secrets, caller_token, version.by_developer);
        let database_host = secrets.database_host;
        let mut variables = variables(state, function, &keys, headers, own_url, &database_host);
        variables
            .extend(configured.iter().map(|(name, it)| (name.clone(), replaced.replace_in(it))));
        CallIdentity { keys, database_host, variables }
    }

    /// The variables of an invocation whose request has no credentials.
    fn list_common_variables(&self, secrets: GatewaySecrets) -> BTreeMap<String, String> {
        self.identify(secrets, &HeaderMap::new(), &ReplacedCredentials::default()).variables
    }

    /// Starts to build the images, unless that is under way or not due. `called` is the time of the
    /// invocation that needs them.
    fn spawn_build(
        &self,
        ready: &ReadyVersion,
        called: Option<Instant>,
    ) -> Result<Option<JoinHandle<()>>, Problem> {
        let FunctionCode::Script(engine, code) = &ready.code else { return Ok(None) };
        let host = FunctionHost::of(self.state);
        let runtime = host.runtime(self.state)?;
        let Some(build) = host.images.claim_build(self.image_key(), Instant::now(), called) else {
            return Ok(None);
        };
        let secrets = GatewaySecrets::generate();
        let values = self.list_common_variables(secrets.clone());
        let mut variables = ImageVariables { values, ..ImageVariables::default() };
        let view = self.state.local()?;
        for (name, value) in &self.configured {
            // An invocation gets a token in its place.
            if variable_may_be_credential(self.state, &view, value)? {
                variables.withheld.insert(name.clone());
            }
        }
        let name = self.function.name.clone();
        let source = name_source(&name, code.clone());
        let engine = engine.clone();
        Ok(Some(panics::spawn_on(&runtime.threads(), async move {
            match runtime.build_images(&engine, &source, variables).await {
                Ok(images) => build.finish(Arc::new(BuiltImages::new(images, secrets))),
                Err(error) => tracing::warn!(
                    function = name,
                    %error,
                    "failed to build a function's memory image; its invocations will start more slowly"
                ),
            }
        })))
    }
}

/// Whether a request has a secret that an image contains. It has leaked, and must not pass for the
/// function's own key.
fn brings_secret(request: &Parts, secrets: &GatewaySecrets, reads: &VariableReads) -> bool {
    let mut contained = secrets.list().into_iter().filter(|secret| reads.contain(secret));
    contained.any(|secret| request_texts(request).iter().any(|text| text.contains(secret)))
}

/// Builds the images of a version before its first invocation.
pub(super) async fn build_images_ahead(
    state: &ApiState,
    function: &FunctionDocument,
    version: &FunctionVersion,
    ready: &ReadyVersion,
) -> Result<(), Problem> {
    if let Some(build) =
        FunctionEnvironment::read(state, function, version)?.spawn_build(ready, None)?
    {
        // The build logs its own failure, and the function works without an image.
        drop(build.await);
    }
    Ok(())
}
