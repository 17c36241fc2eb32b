//! Keeps the credentials of operators from functions.
//!
//! Before an invocation starts, every service key and every access token of an admin in its
//! headers, URL and variables is replaced by an invocation token. That token has only the rights
//! that both the credential and the function's deployer have. Credentials of app users are left
//! unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_api_core::caller::{self, Caller, InvocationToken, NODE_CLAIM, opaque_token_issuer};
use aerodb_api_core::request::{authenticate, params};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::percent::COMPONENT_ESCAPES;
use aerodb_engine::StateView;
use aerodb_engine::credential::{ADMIN, Principal};
use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Uri};
use percent_encoding::utf8_percent_encode;

use super::credentials::{Delegation, issue_token, unverified_claims};
use super::redaction::{REDACTED, SERVICE_KEY_PREFIX, is_token_char};

/// Shorter strings cannot be a key or a token.
const CREDENTIAL_BYTES_MIN: usize = 12;
/// Operator credentials in one request: verifying one can take a read barrier.
const CREDENTIALS_MAX: usize = 16;

/// The credentials that one invocation must not see. Their replacements are valid until this value
/// is dropped.
#[derive(Default)]
pub(super) struct ReplacedCredentials {
    /// By credential. That of a banned admin has no replacement.
    tokens: BTreeMap<String, Option<Arc<InvocationToken>>>,
    /// The tokens for service keys that have all the rights of the function itself.
    service_tokens: Vec<ServiceToken>,
}

/// The replacement of a service key.
pub(super) struct ServiceToken {
    /// Identifies the key.
    pub(super) caller: proto::Caller,
    pub(super) token: Arc<InvocationToken>,
}

impl ReplacedCredentials {
    /// Finds the credentials in a request and in the function's `variables`, and issues their
    /// replacements.
    pub(super) async fn find(
        state: &ApiState,
        request: &Parts,
        variables: &BTreeMap<String, String>,
        by_developer: bool,
        wall_ms_max: u64,
    ) -> Result<Self, Problem> {
        let view = state.local()?;
        let texts = request_texts(request);
        let in_request = texts.iter().flat_map(|text| split_candidates(text)).collect();
        let mut suspects = filter_suspects(state, &view, in_request)?;
        if suspects.len() > CREDENTIALS_MAX {
            let detail = format!(
                "the request has {} service keys and admin tokens: send at most {CREDENTIALS_MAX}",
                suspects.len()
            );
            return Err(Problem::new(Code::BadRequest, detail));
        }
        let in_variables = variables.values().flat_map(|value| whole_candidates(value)).collect();
        suspects.extend(filter_suspects(state, &view, in_variables)?);
        drop(view);

        let mut replaced = Self::default();
        for secret in suspects {
            let token = match authenticate::credential_holder(state, secret).await {
                Ok(holder) if holder.is_operator_account() || holder.has_invocation_token() => {
                    Some(replaced.issue(state, &holder, secret, by_developer, wall_ms_max).await?)
                }
                // The ban may be lifted before the token expires.
                Err(problem) if problem.code() == Code::UserBanned => None,
                Err(problem) if problem.code().status() >= 500 => return Err(problem),
                // The function may have credentials of its own.
                Ok(_) | Err(_) => continue,
            };
            replaced.tokens.insert(secret.to_owned(), token);
        }
        Ok(replaced)
    }

    /// Issues the token for the credential `secret` of `holder`. A service key gets one token, even
    /// if it arrives as several tokens of other invocations.
    async fn issue(
        &mut self,
        state: &ApiState,
        holder: &Caller,
        secret: &str,
        by_developer: bool,
        wall_ms_max: u64,
    ) -> Result<Arc<InvocationToken>, Problem> {
        let caller = holder.identity();
        // A developer's function must not pass for the service key in an owner's function.
        let is_full_service_key = holder.is_service() && (by_developer || holder.is_owner());
        if is_full_service_key
            && let Some(known) = self.service_tokens.iter().find(|it| it.caller == caller)
        {
            return Ok(known.token.clone());
        }
        let is_limited =
            holder.is_limited_to_developer() || (by_developer && holder.is_operator_account());
        let issuer = unverified_claims(secret).unwrap_or_default()["iss"].clone();
        let delegation = Delegation { caller: caller.clone(), is_limited, issuer };
        let token = Arc::new(issue_token(state, &*state.local()?, delegation, wall_ms_max).await?);
        if is_full_service_key {
            self.service_tokens.push(ServiceToken { caller, token: token.clone() });
        }
        Ok(token)
    }

    /// The full service key in headers whose credentials were replaced. The key that authenticates
    /// the request takes precedence.
    pub(super) fn find_service_token(&self, headers: &HeaderMap) -> Option<&ServiceToken> {
        let credential = caller::secret(headers).ok().flatten();
        let others = headers.values().filter_map(|value| value.to_str().ok());
        let mut values = credential.into_iter().chain(others);
        values.find_map(|value| {
            self.service_tokens.iter().find(|it| value.contains(it.token.as_str()))
        })
    }

    /// The credentials that were found.
    pub(super) fn secrets(&self) -> impl Iterator<Item = &String> {
        self.tokens.keys()
    }

    /// Replaces the credentials in the headers and the URL of a request.
    pub(super) fn replace_in_request(&self, request: &mut Parts) -> Result<(), Problem> {
        if self.tokens.is_empty() {
            return Ok(());
        }
        for value in request.headers.values_mut() {
            let text = String::from_utf8_lossy(value.as_bytes());
            if self.occurs_in(&text) {
                *value = HeaderValue::from_bytes(self.replace_in(&text).as_bytes())
                    .map_err(Problem::internal)?;
            }
        }
        let mut target = self.replace_in(request.uri.path());
        if let Some(query) = request.uri.query() {
            let pairs: Vec<_> = query.split('&').map(|pair| self.replace_in_pair(pair)).collect();
            target = format!("{target}?{}", pairs.join("&"));
        }
        let mut uri = request.uri.clone().into_parts();
        uri.path_and_query = Some(target.parse().map_err(Problem::internal)?);
        request.uri = Uri::from_parts(uri).map_err(Problem::internal)?;
        Ok(())
    }

    /// `text` with each credential replaced.
    pub(super) fn replace_in(&self, text: &str) -> String {
        self.tokens.iter().fold(text.to_owned(), |text, (secret, token)| {
            text.replace(secret, token.as_ref().map_or(REDACTED, |token| token.as_str()))
        })
    }

    fn occurs_in(&self, text: &str) -> bool {
        self.secrets().any(|secret| text.contains(secret))
    }

    /// Replaces the credentials in one `name=value` of a query, which may be percent-encoded.
    fn replace_in_pair(&self, pair: &str) -> String {
        match (pair.split_once('='), decode_value(pair)) {
            (Some((name, _)), Some(value)) if self.occurs_in(&value) => {
                let value = self.replace_in(&value);
                format!(
                    "{}={}",
                    self.replace_in(name),
                    utf8_percent_encode(&value, COMPONENT_ESCAPES)
                )
            }
            _ => self.replace_in(pair),
        }
    }
}

/// The strings of a request that may contain a credential.
pub(super) fn request_texts(request: &Parts) -> Vec<String> {
    let headers = request.headers.values();
    let mut texts: Vec<String> =
        headers.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect();
    texts.push(request.uri.path().to_owned());
    for pair in request.uri.query().unwrap_or_default().split('&') {
        texts.push(pair.to_owned());
        texts.extend(decode_value(pair));
    }
    texts
}

fn decode_value(pair: &str) -> Option<String> {
    Some(params::pairs(Some(pair)).ok()?.pop()?.1)
}

/// `text` as a credential, with or without a scheme such as `Bearer`.
fn whole_candidates(text: &str) -> impl Iterator<Item = &str> {
    let text = text.trim();
    std::iter::once(text).chain(text.split_once(' ').map(|(_, rest)| rest.trim()))
}

/// The substrings of `text` that may be a credential. A configured service key can contain any
/// character, so there are several ways to split.
fn split_candidates(text: &str) -> impl Iterator<Item = &str> {
    let fields = text.split([' ', ',', ';', '"']);
    let values = fields.clone().filter_map(|field| Some(field.split_once('=')?.1));
    whole_candidates(text).chain(fields).chain(values).chain(text.split(|c| !is_token_char(c)))
}

/// The candidates that are worth verifying.
fn filter_suspects<'a>(
    state: &ApiState,
    view: &StateView,
    candidates: BTreeSet<&'a str>,
) -> Result<BTreeSet<&'a str>, Problem> {
    let mut suspects = BTreeSet::new();
    for candidate in candidates {
        if may_be_operator_credential(state, view, candidate)? {
            suspects.insert(candidate);
        }
    }
    Ok(suspects)
}

/// Whether [`ReplacedCredentials::find`] may replace the value of a variable.
pub(super) fn variable_may_be_credential(
    state: &ApiState,
    view: &StateView,
    value: &str,
) -> Result<bool, Problem> {
    Ok(!filter_suspects(state, view, whole_candidates(value).collect())?.is_empty())
}

/// Whether `text` is an operator's credential or an invocation token, as far as `view` tells, or
/// looks like one that this node does not know yet.
pub(super) fn may_be_operator_credential(
    state: &ApiState,
    view: &StateView,
    text: &str,
) -> Result<bool, Problem> {
    if text.len() < CREDENTIAL_BYTES_MIN {
        return Ok(false);
    }
    if text.starts_with(SERVICE_KEY_PREFIX)
        || opaque_token_issuer(text).is_some()
        || view.has_api_key(&api_key_id(text))?
    {
        return Ok(true);
    }
    let Some(claims) = unverified_claims(text) else { return Ok(false) };
    if claims["role"] == ADMIN || claims[NODE_CLAIM].is_u64() {
        return Ok(true);
    }
    // The user may have become an admin after the token was issued.
    let Some(session) = claims["session_id"].as_str() else { return Ok(false) };
    let caller = proto::Caller { session_id: session.to_owned(), ..Default::default() };
    let who = view.identify_caller(&caller, state.now_ms())?;
    Ok(matches!(who, Ok(Principal::User(user)) if user.role == ADMIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_found_in_any_header_syntax() {
        for (text, key) in [
            ("Bearer a key with spaces", "a key with spaces"),
            ("theme=dark; key=c2VjcmV0+/==; lang=en", "c2VjcmV0+/=="),
            ("bearer, ey.J-x_.y", "ey.J-x_.y"),
            ("https://app.example/?a=1&apikey=the_key#top", "the_key"),
            (r#"{"key":"the/key"}"#, "the/key"),
        ] {
            assert!(split_candidates(text).any(|candidate| candidate == key), "{text}");
        }
    }
}
