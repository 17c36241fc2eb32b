//! The settings of an OAuth or OpenID Connect provider.

use serde::{Deserialize, Serialize};

/// The configuration of an OAuth or OIDC provider. The client secret is stored separately.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = Provider)]
pub(crate) struct OidcProvider {
    /// The client ID issued by the provider.
    pub(crate) client_id: String,
    /// The issuer URL, without `/.well-known/openid-configuration`. For `github`, set it only for
    /// GitHub Enterprise Server.
    pub(crate) issuer: String,
    /// Additional scopes.
    pub(crate) scopes: Vec<String>,
    /// Additional client IDs whose ID tokens are accepted, such as those of mobile apps.
    pub(crate) other_client_ids: Vec<String>,
}
