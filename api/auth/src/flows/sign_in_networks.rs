//! Networks that users have signed in from. Wrong passwords from elsewhere are counted apart, so
//! strangers cannot keep a user out.

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use serde::{Deserialize, Serialize};

use super::service::{AuthService, find_document};
use crate::model::account::UserAccount;
use crate::model::error::AuthFailure;
use aerodb_api_http::address;

pub(crate) const SIGN_IN_NETWORKS: SystemCollection = SystemCollection {
    name: "_sign_in_networks",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};
/// Networks of one user.
const NETWORKS_MAX: usize = 16;
/// For how long a network is known after the last sign-in.
const KNOWN_MS: u64 = 180 * DAY_MS;
const DAY_MS: u64 = 86_400_000;

/// The document of a user.
#[derive(Default, Serialize, Deserialize)]
struct SignInNetworks {
    /// The one of the last sign-in is the last.
    networks: Vec<KnownNetwork>,
    expires_at: String,
}

#[derive(Serialize, Deserialize)]
struct KnownNetwork {
    network: String,
    seen_ms: u64,
}

impl AuthService {
    /// The client's network, as it is counted.
    pub(crate) fn network(&self) -> String {
        self.address.map(|address| address::client_network(address).to_string()).unwrap_or_default()
    }

    /// Whether the user has signed in from the client's network before.
    pub(crate) fn is_known_network(
        &self,
        view: &StateView,
        user: &str,
    ) -> Result<bool, AuthFailure> {
        let (known, network) = (of(view, user)?, self.network());
        let since_ms = self.state.now_ms().saturating_sub(KNOWN_MS);
        Ok({ known.networks.iter() }.any(|one| one.network == network && one.seen_ms >= since_ms))
    }

    /// `write` of a sign-in, which also notes the client's network, once a day.
    pub(crate) fn note_network(
        &self,
        view: &StateView,
        account: &UserAccount,
        write: SystemWrite,
    ) -> Result<SystemWrite, AuthFailure> {
        let (network, now_ms) = (self.network(), self.state.now_ms());
        let mut known =
            if account.has_new_owner { SignInNetworks::default() } else { of(view, &account.id)? };
        let is_noted = |one: &KnownNetwork| {
            one.network == network && now_ms.saturating_sub(one.seen_ms) < DAY_MS
        };
        if network.is_empty() || known.networks.iter().any(is_noted) {
            return Ok(write);
        }
        known.networks.retain(|one| one.network != network);
        known.networks.push(KnownNetwork { network, seen_ms: now_ms });
        let behind = known.networks.len().saturating_sub(NETWORKS_MAX);
        known.networks.drain(..behind);
        known.expires_at = aerodb_engine::rfc3339(now_ms + KNOWN_MS);
        Ok(write.put(&SIGN_IN_NETWORKS, &account.id, &known)?)
    }

    /// `write`, after which no network of the user is known.
    pub(crate) fn forget_networks(
        &self,
        user: &str,
        write: SystemWrite,
    ) -> Result<SystemWrite, AuthFailure> {
        let expires_at = aerodb_engine::rfc3339(self.state.now_ms());
        let none = SignInNetworks { networks: Vec::new(), expires_at };
        Ok(write.put(&SIGN_IN_NETWORKS, user, &none)?)
    }
}

fn of(view: &StateView, user: &str) -> Result<SignInNetworks, AuthFailure> {
    Ok(find_document(view, &SIGN_IN_NETWORKS, user)?.unwrap_or_default())
}
