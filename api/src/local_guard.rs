//! Keeps foreign web pages from a node in local mode, whose keys are public knowledge.
//!
//! The node listens on loopback, but a browser reaches it on behalf of any page. A cross-origin
//! request names that page in `Origin`. After DNS rebinding the request is same-origin, and names
//! the page's domain in `Host`.

use std::net::IpAddr;

use axum::extract::Request;
use http::uri::Authority;
use http::{HeaderValue, header};

use aerodb_api_core::state::LocalMode;
use aerodb_api_functions::InProcessRequest;
use aerodb_api_http::error::{Code, Problem};

/// How containers and the Android emulator address their host's loopback interface.
const LOOPBACK_ALIASES: [&str; 2] = ["host.docker.internal", "10.0.2.2"];

/// Refuses a request for another host, or from a page that is not on this machine.
pub(crate) fn check_request(mode: &LocalMode, request: &Request) -> Result<(), Problem> {
    let headers = request.headers();
    // Functions and SQL use the host of `public_url`, which can be that of a tunnel.
    if request.extensions().get::<InProcessRequest>().is_some() {
        return Ok(());
    }
    let target = request.uri().authority().map(Authority::as_str);
    let mut alias = None;
    for host in headers.get_all(header::HOST).iter().map(read_text).chain(target) {
        alias = parse_host(host).filter(|name| LOOPBACK_ALIASES.contains(&name.as_str()));
        if alias.is_none() && !is_local(host) {
            let detail = format!(
                "the host {host:?} is not allowed: a local development node responds only at \
                 127.0.0.1 and localhost"
            );
            return Err(Problem::new(Code::Forbidden, detail));
        }
    }
    // An alias can also be another machine, unless the client has reached this node by it.
    let is_own = |page: &str| is_local(page) || (alias.is_some() && parse_host(page) == alias);
    // The node's own page for email links sends no referrer, so its form has the origin `null`.
    let is_same_origin = headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin");
    let is_allowed = |origin: &str| {
        origin.split_once("://").is_some_and(|(_, authority)| is_own(authority))
            || (origin == "null" && is_same_origin)
            || mode.origins.iter().any(|allowed| allowed == origin)
    };
    match headers.get_all(header::ORIGIN).iter().map(read_text).find(|it| !is_allowed(it)) {
        Some(origin) => Err(Problem::new(
            Code::Forbidden,
            format!(
                "the origin {origin:?} is not on this machine: allow it with --cors-origins if \
                 you trust it"
            ),
        )),
        None => Ok(()),
    }
}

fn read_text(value: &HeaderValue) -> &str {
    value.to_str().unwrap_or_default()
}

/// The lowercase host in `authority`, which can have a port.
fn parse_host(authority: &str) -> Option<String> {
    let parsed = authority.parse::<Authority>().ok().filter(|_| !authority.contains('@'))?;
    Some(parsed.host().trim_matches(['[', ']']).to_ascii_lowercase())
}

/// Whether `authority` always means the client's own machine.
fn is_local(authority: &str) -> bool {
    parse_host(authority).is_some_and(|host| {
        host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
            || host.rsplit('.').next() == Some("localhost")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_this_machine_are_local() {
        for local in ["localhost", "LOCALHOST:3000", "app.localhost:1", "127.0.0.2", "[::1]:54321"]
        {
            assert!(is_local(local), "{local}");
        }
        for foreign in [
            "",
            "localhost.example",
            "127.0.0.1.example:54321",
            "notlocalhost",
            "a.example@localhost",
            "a.example/.localhost",
            "192.168.1.2",
        ] {
            assert!(!is_local(foreign), "{foreign}");
        }
    }
}
