//! `https_domain` and what belongs to it: settings, the port for the ACME server, and the way of a
//! new certificate into use.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aerodb_api_acme::{AcmeOptions, AcmeService, ClusterCertificate};
use prometheus::Registry;
use reqwest::Url;
use reqwest::redirect::Policy;
use serde::{Serialize, Serializer};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::ServerConfig;
use super::run::cannot_listen;
use crate::shared::address;
use crate::shared::client::TrustedCas;
use crate::shared::exit::UserError;
use crate::shared::node_config::ConfigLayer;
use crate::shared::tls::DomainTls;

/// The directory of Let's Encrypt.
const DIRECTORY_DEFAULT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// Where an ACME server asks for its proof (RFC 8555, 8.3).
pub(super) const HTTP_PORT: u16 = 80;
pub(super) const HTTPS_PORT: u16 = 443;
/// The most names that Let's Encrypt puts into a certificate.
const DOMAINS_MAX: usize = 100;
const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);

/// How the cluster orders its certificate.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct AcmeConfig {
    /// The names that it is for.
    #[serde(rename = "https_domain", serialize_with = "with_commas")]
    pub(crate) domains: Vec<String>,
    /// Where the ACME server writes to.
    #[serde(rename = "https_email", skip_serializing_if = "Option::is_none")]
    email: Option<String>,
    /// The ACME server.
    #[serde(rename = "acme_directory")]
    directory: String,
    /// The CA of a private one.
    #[serde(rename = "acme_ca", skip_serializing_if = "Option::is_none")]
    ca: Option<PathBuf>,
    /// Where the node answers it.
    #[serde(rename = "acme_http_addr")]
    pub(crate) http_addr: SocketAddr,
}

fn with_commas<S: Serializer>(domains: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&domains.join(","))
}

/// Refuses ACME settings that lack a domain, if other machines would then connect without TLS.
pub(super) fn check_unused_settings(
    layer: &ConfigLayer,
    clients: SocketAddr,
) -> Result<(), UserError> {
    let is_set = |value: &Option<String>| value.as_ref().is_some_and(|it| !it.trim().is_empty());
    let expects_acme = is_set(&layer.https_email) || is_set(&layer.acme_directory);
    let has_https = is_set(&layer.https_domain) || layer.https_cert.is_some();
    if expects_acme && !has_https && !clients.ip().is_loopback() {
        return Err(UserError::usage(
            "https_email or acme_directory is set, but https_domain is missing",
        )
        .why("the node would serve other machines without TLS")
        .remedy("set https_domain, or remove these settings"));
    }
    Ok(())
}

impl AcmeConfig {
    /// The settings in `layer`; `None` without a domain. `clients` is where the node listens for
    /// clients.
    pub(crate) fn of(layer: &ConfigLayer, clients: SocketAddr) -> Result<Option<Self>, UserError> {
        let set = |value: &Option<String>| {
            value.as_deref().map(str::trim).filter(|value| !value.is_empty()).map(str::to_owned)
        };
        let Some(domains) = set(&layer.https_domain) else { return Ok(None) };
        let domains: Vec<_> = domains.split(',').map(domain).collect::<Result<_, _>>()?;
        if domains.len() > DOMAINS_MAX {
            return Err(UserError::usage(format!(
                "https_domain has {} names, but a certificate allows at most {DOMAINS_MAX}",
                domains.len()
            )));
        }
        let email = set(&layer.https_email);
        if let Some(email) = email.as_ref().filter(|email| !is_email(email)) {
            return Err(UserError::usage(format!(
                "invalid https_email '{email}': expected an email address"
            ))
            .remedy("use an address such as admin@example.com, or omit the setting"));
        }
        let directory = set(&layer.acme_directory).unwrap_or_else(|| DIRECTORY_DEFAULT.to_owned());
        if !Url::parse(&directory).is_ok_and(|url| url.scheme() == "https") {
            // Omit any credentials, even if the URL does not parse.
            let shown = directory.rsplit_once('@').map_or(&*directory, |(_, host)| host);
            return Err(UserError::usage(format!(
                "invalid acme_directory '{shown}': expected an https:// URL"
            ))
            .remedy(
                "specify the ACME server's directory URL, or omit the setting to use Let's Encrypt",
            ));
        }
        let all: IpAddr = match clients.is_ipv4() {
            true => Ipv4Addr::UNSPECIFIED.into(),
            false => Ipv6Addr::UNSPECIFIED.into(),
        };
        let http_addr = match set(&layer.acme_http_addr) {
            None => SocketAddr::new(all, HTTP_PORT),
            Some(addr) => address::to_bind(&addr).map_err(|why| {
                UserError::usage("acme_http_addr is not a valid address")
                    .why(why)
                    .remedy("use an address such as 0.0.0.0:80")
            })?,
        };
        if http_addr.port() == clients.port() {
            return Err(UserError::usage(format!(
                "http_addr and acme_http_addr both use port {}",
                clients.port()
            ))
            .why("with https_domain, clients use HTTPS, but ACME challenges use plain HTTP")
            .remedy("use port 443 for http_addr and port 80 for acme_http_addr"));
        }
        let ca = layer.acme_ca.clone().filter(|file| !file.as_os_str().is_empty());
        Ok(Some(Self { domains, email, directory, ca, http_addr }))
    }

    /// The address of the cluster for clients that find this node at `advertised`.
    pub(crate) fn url(&self, advertised: &str) -> String {
        let domain = self.domains.first().map_or("", String::as_str);
        match https_port(advertised) {
            HTTPS_PORT => format!("https://{domain}"),
            port => format!("https://{domain}:{port}"),
        }
    }

    /// Sends requests to the ACME server.
    fn http_client(&self) -> Result<reqwest::Client, UserError> {
        let cas = match &self.ca {
            Some(file) => TrustedCas::in_file(file)?,
            None => TrustedCas::of_machine(),
        };
        let tls = cas.client_config(&["h2", "http/1.1"]).map_err(|error| {
            error.remedy(
                "install the ca-certificates package, or specify the ACME server's CA with acme_ca",
            )
        })?;
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .no_proxy()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIME_MAX)
            .timeout(REQUEST_TIME_MAX)
            .build();
        client.map_err(|error| {
            UserError::failed("cannot create the ACME client").why(error.to_string())
        })
    }
}

/// A name that an ACME server can be asked to prove over HTTP.
fn domain(text: &str) -> Result<String, UserError> {
    let text = text.trim();
    let wrong = |why: &str| UserError::usage(format!("invalid https_domain '{text}': {why}"));
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    if bare.parse::<IpAddr>().is_ok() {
        return Err(wrong("expected a domain name, not an IP address")
            .remedy("use a domain that resolves to the nodes, or set https_cert and https_key"));
    }
    if text.contains('*') {
        return Err(wrong("wildcard domains cannot be validated over HTTP")
            .remedy("list each domain, separated by commas, or set https_cert and https_key"));
    }
    let parsed = Url::parse(&format!("https://{text}")).ok();
    let found = parsed.as_ref().and_then(Url::domain);
    let is_name = |name: &&str| {
        name.split('.').all(|label| {
            (1..=63).contains(&label.len())
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        })
    };
    let is_bare = !text.contains([':', '/', '@', '?', '#']);
    found.filter(is_name).filter(|_| is_bare).map(str::to_owned).ok_or_else(|| {
        wrong("not a valid domain name")
            .remedy("specify only the domain name, such as db.example.com")
    })
}

fn is_email(text: &str) -> bool {
    let parts = text.split_once('@');
    parts.is_some_and(|(name, host)| !name.is_empty() && !host.is_empty())
        && !text.contains(|c: char| c.is_whitespace() || ",?:".contains(c))
}

fn https_port(advertised: &str) -> u16 {
    address::split(advertised).map_or(HTTPS_PORT, |(_, port)| port)
}

/// Opens the port for the ACME server.
pub(super) async fn listen(config: &AcmeConfig) -> Result<TcpListener, UserError> {
    TcpListener::bind(config.http_addr).await.map_err(|error| {
        let what = format!("cannot listen for ACME challenges on {}", config.http_addr);
        cannot_listen(what, &error, "acme_http_addr, and forward port 80 of the domain to it")
    })
}

/// Answers the ACME server on `listener`, and takes each certificate of the cluster into use.
pub(super) fn serve(
    config: &AcmeConfig,
    node: &ServerConfig,
    listener: TcpListener,
    registry: &Registry,
    tls: Arc<DomainTls>,
    stop: CancellationToken,
) -> anyhow::Result<AcmeService> {
    let options = AcmeOptions {
        domains: config.domains.clone(),
        email: config.email.clone(),
        directory: config.directory.clone(),
        https_port: https_port(&node.advertise_http),
        http: config.http_client()?,
    };
    let acme = AcmeService::new(options, registry)?;
    let drain = Duration::from_millis(node.limits.drain_ms_max);
    tokio::spawn(acme.clone().serve(listener, stop, drain));
    tokio::spawn(take_into_use(acme.certificate(), tls));
    Ok(acme)
}

/// Connections that are open keep the certificate that they began with.
async fn take_into_use(
    mut ordered: watch::Receiver<Option<Arc<ClusterCertificate>>>,
    tls: Arc<DomainTls>,
) {
    loop {
        let certificate = ordered.borrow_and_update().clone();
        if let Some(certificate) = certificate {
            match tls.set_ordered(&certificate.chain, &certificate.key) {
                Ok(()) => {
                    let expires = tls.details().map(|details| details.expires_on);
                    tracing::info!(expires, "loaded the cluster's certificate");
                }
                Err(error) => tracing::error!("cannot load the new certificate: {error}"),
            }
        }
        if ordered.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(layer: ConfigLayer) -> Result<Option<AcmeConfig>, String> {
        let clients = "0.0.0.0:443".parse().unwrap();
        AcmeConfig::of(&layer, clients).map_err(|error| error.to_string())
    }

    fn with_domain(domain: &str) -> ConfigLayer {
        ConfigLayer { https_domain: Some(domain.to_owned()), ..ConfigLayer::default() }
    }

    #[test]
    fn domain_alone_is_enough() {
        assert!(read(ConfigLayer::default()).unwrap().is_none());
        assert!(read(with_domain("")).unwrap().is_none(), "an empty variable is none");
        let config = read(with_domain("DB.example.com, api.example.com")).unwrap().unwrap();
        assert_eq!(config.domains, ["db.example.com", "api.example.com"]);
        assert_eq!(config.directory, DIRECTORY_DEFAULT);
        assert_eq!(config.http_addr.to_string(), "0.0.0.0:80");
        assert_eq!(config.url("db1:443"), "https://db.example.com");
        assert_eq!(config.url("db1:7400"), "https://db.example.com:7400");
        let v6 = AcmeConfig::of(&with_domain("a.example"), "[::]:443".parse().unwrap());
        assert_eq!(v6.unwrap().unwrap().http_addr.to_string(), "[::]:80");
    }

    #[test]
    fn wrong_settings_say_what_to_do() {
        for (domain, says) in [
            ("10.0.0.1", "use a domain that resolves to the nodes"),
            ("[::1]", "use a domain that resolves to the nodes"),
            ("*.example.com", "list each domain"),
            ("https://db.example.com", "only the domain name"),
            ("db.example.com:443", "only the domain name"),
            ("db.example.com,", "only the domain name"),
            ("db_1.example.com", "only the domain name"),
        ] {
            let error = read(with_domain(domain)).unwrap_err();
            assert!(error.contains(says), "{domain}: {error}");
        }
        let domain = || with_domain("db.example.com");
        let some = |text: &str| Some(text.to_owned());
        for (layer, says) in [
            (ConfigLayer { https_email: some("nobody"), ..domain() }, "https_email"),
            (ConfigLayer { acme_directory: some("http://ca/dir"), ..domain() }, "acme_directory"),
            (ConfigLayer { acme_http_addr: some("nowhere"), ..domain() }, "acme_http_addr"),
            (ConfigLayer { acme_http_addr: some("0.0.0.0:443"), ..domain() }, "port 443"),
        ] {
            let error = read(layer).unwrap_err();
            assert!(error.contains(says), "{error}");
        }
    }
}
