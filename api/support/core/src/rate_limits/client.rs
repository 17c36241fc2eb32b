//! Client identities for rate limiting.

use std::net::IpAddr;

use super::rule::{RateLimitCaller, RateLimitKey};
use crate::caller::Caller;
use aerodb_api_http::address::client_network;

/// A client's identity for rate limiting.
#[derive(Clone, Debug)]
pub struct RateLimitClient {
    pub(super) class: RateLimitCaller,
    /// The id of its user or API key; empty without a credential.
    id: String,
    /// Absent for requests that functions make within the node.
    network: Option<IpAddr>,
    is_preflight: bool,
}

/// Requests with equal subjects share a counter.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) enum CounterSubject<'a> {
    Credential(RateLimitCaller, &'a str),
    Network(Option<IpAddr>),
    Preflights(Option<IpAddr>),
}

impl RateLimitClient {
    fn new(class: RateLimitCaller, id: String, address: Option<IpAddr>) -> Self {
        Self { class, id, network: address.map(client_network), is_preflight: false }
    }

    /// A client without a valid credential.
    pub fn anonymous(address: Option<IpAddr>) -> Self {
        Self::new(RateLimitCaller::Anonymous, String::new(), address)
    }

    /// The sender of a CORS preflight request. Preflights have separate counters, so that they do
    /// not consume the allowance of the actual requests.
    pub fn preflight(address: Option<IpAddr>) -> Self {
        Self { is_preflight: true, ..Self::anonymous(address) }
    }

    /// A client that has signed its request with the S3 key `id`.
    pub fn s3_key(id: &str, address: Option<IpAddr>) -> Self {
        Self::new(RateLimitCaller::ScopedKey, id.to_owned(), address)
    }

    pub(super) fn of(caller: &Caller, address: Option<IpAddr>) -> Self {
        let (class, id) = if let Some(user) = caller.user_id() {
            (RateLimitCaller::User, user.to_owned())
        } else if caller.is_anonymous() {
            (RateLimitCaller::Anonymous, caller.identity().client_key_id)
        } else if caller.is_service() {
            (RateLimitCaller::ServiceKey, caller.id().to_owned())
        } else {
            (RateLimitCaller::ScopedKey, caller.id().to_owned())
        };
        Self::new(class, id, address)
    }

    /// Returns this client's counter key for a rule that counts `per` user, API key or IP address.
    pub(super) fn subject(&self, per: RateLimitKey) -> CounterSubject<'_> {
        if self.is_preflight {
            return CounterSubject::Preflights(self.network);
        }
        let is_anonymous = self.class == RateLimitCaller::Anonymous;
        let is_by_network = match per {
            RateLimitKey::User => is_anonymous,
            RateLimitKey::ApiKey => self.id.is_empty(),
            RateLimitKey::Ip => is_anonymous || self.network.is_some(),
        };
        if is_by_network {
            CounterSubject::Network(self.network)
        } else {
            CounterSubject::Credential(self.class, &self.id)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_subject_falls_back_to_what_the_client_has() {
        use CounterSubject::{Credential, Network};
        use RateLimitCaller::{Anonymous, User};
        let address: Option<IpAddr> = "2001:db8::1".parse().ok();
        let network: Option<IpAddr> = "2001:db8::".parse().ok();
        for (class, id, address, per, expected) in [
            (User, "ann", address, RateLimitKey::User, Credential(User, "ann")),
            (User, "ann", address, RateLimitKey::ApiKey, Credential(User, "ann")),
            (User, "ann", address, RateLimitKey::Ip, Network(network)),
            (User, "ann", None, RateLimitKey::Ip, Credential(User, "ann")),
            (Anonymous, "key", address, RateLimitKey::User, Network(network)),
            (Anonymous, "key", address, RateLimitKey::ApiKey, Credential(Anonymous, "key")),
            (Anonymous, "", address, RateLimitKey::ApiKey, Network(network)),
        ] {
            let client = RateLimitClient::new(class, id.to_owned(), address);
            assert_eq!(client.subject(per), expected, "{client:?} per {per:?}");
        }
    }
}
