//! What is not here: parts of GoTrue that say so, and paths that name nothing.

use http::Uri;

use crate::model::error::{AuthError, AuthFailure};
use aerodb_api_http::error::{Code, Problem};

/// Where the paths of missing parts begin, with the error that GoTrue has when they are off.
const PARTS: [(&str, &str, &str); 7] = [
    ("sso", "saml_provider_disabled", "SAML 2.0 is disabled"),
    ("admin/sso", "saml_provider_disabled", "SAML 2.0 is disabled"),
    ("oauth", "feature_disabled", "OAuth server is disabled"),
    ("user/oauth", "feature_disabled", "OAuth server is disabled"),
    ("admin/oauth", "feature_disabled", "OAuth server is disabled"),
    ("scim", "feature_disabled", "SCIM is disabled"),
    (
        "admin/custom-providers",
        "feature_disabled",
        "Custom providers are disabled: add providers with `PATCH /admin/settings/auth`",
    ),
];

/// The prefix of all paths of this service.
const BASE: &str = "/auth/v1/";

/// Answers a path that no route has.
pub(crate) async fn no_route(uri: Uri) -> AuthFailure {
    match part_at(uri.path()) {
        Some((code, message)) => AuthError::new(404, code, message).into(),
        None => Problem::new(Code::RouteNotFound, "no route matches this path").into(),
    }
}

fn part_at(path: &str) -> Option<(&'static str, &'static str)> {
    let path = path.strip_prefix(BASE)?;
    let is_within = |part: &str| {
        path.strip_prefix(part).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    PARTS.iter().find(|(part, ..)| is_within(part)).map(|(_, code, message)| (*code, *message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_parts_are_known_by_their_paths() {
        for (path, code) in [
            ("/auth/v1/sso", Some("saml_provider_disabled")),
            ("/auth/v1/sso/saml/metadata", Some("saml_provider_disabled")),
            ("/auth/v1/admin/sso/providers/1", Some("saml_provider_disabled")),
            ("/auth/v1/oauth/authorizations/1", Some("feature_disabled")),
            ("/auth/v1/ssologin", None),
            ("/auth/v1/nothing", None),
            ("/sso", None),
        ] {
            assert_eq!(part_at(path).map(|(code, _)| code), code, "{path}");
        }
    }
}
