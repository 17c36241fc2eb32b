//! Rate limit rules: requests per period by user, API key or IP address, for a collection, an RPC,
//! a function or a bucket.
//!
//! Rules are replicated. Counters are not: each node counts what it serves, in bounded memory and
//! without writing to the log.
//!
//! Authentication gives the caller a [`RequestMeter`]. Documents are counted where every service
//! reads and writes them ([`ApiState::read_table`], [`ApiState::submit`]), so a rule covers all
//! routes to a collection. Services count their functions, stored queries and buckets themselves.

mod client;
mod leaky_buckets;
mod limiter;
mod meter;
mod rule;
mod writes;

use std::net::IpAddr;

use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::Problem;

pub use client::RateLimitClient;
pub use leaky_buckets::{BucketCost, LeakyBuckets};
pub(crate) use limiter::RateLimiter;
pub use meter::RequestMeter;
pub use rule::{RATE_LIMITS, RULES_MAX, RateLimitRule, read_rules};

impl ApiState {
    /// A meter for one request of `caller`. `address` is only called if there are rules.
    pub fn meter_for_caller(
        &self,
        caller: &Caller,
        address: impl FnOnce() -> Option<IpAddr>,
    ) -> Result<RequestMeter, Problem> {
        if caller.is_exempt_from_rate_limits() {
            return Ok(RequestMeter::default());
        }
        self.meter_for_client(|| RateLimitClient::of(caller, address()))
    }

    /// A meter for one request that has no [`Caller`]. `client` is only called if there are rules.
    pub fn meter_for_client(
        &self,
        client: impl FnOnce() -> RateLimitClient,
    ) -> Result<RequestMeter, Problem> {
        let (limiter, view) = (self.front().rate_limiter(), self.local()?);
        Ok(match limiter.rules(&view)? {
            Some(rules) => RequestMeter::new(limiter.clone(), rules, client()),
            None => RequestMeter::default(),
        })
    }
}
