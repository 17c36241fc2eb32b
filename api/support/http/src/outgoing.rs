//! Requests to addresses that users name: those of functions, and webhooks. Only public addresses
//! are reached, and private ones that the node's operator has opened.
//!
//! A name is resolved once, and the connection goes to the address that was checked: a second
//! answer of the name server decides nothing. Redirects are not followed here; following one is
//! another request, which is checked as well.

mod idle_connections;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::HOST;
use http::{HeaderValue, Request, Response, Uri, Version};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::address::IpNetwork;
use crate::panics;
use idle_connections::{ConnectionOrigin, IdleConnections};

/// How long it may take until a connection is there, of all steps together.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);

/// A connection to another host.
pub trait OutgoingConnection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> OutgoingConnection for T {}

/// Finds addresses and connects to them.
pub(crate) trait OutgoingNetwork: Send + Sync + 'static {
    /// The addresses of a name.
    fn resolve(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;
    /// A connection to one of them.
    fn connect(
        &self,
        address: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Box<dyn OutgoingConnection>>>;
}

/// The machine's own network.
struct HostNetwork;

impl OutgoingNetwork for HostNetwork {
    fn resolve(&self, host: String, port: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        async move { Ok(tokio::net::lookup_host((host, port)).await?.collect()) }.boxed()
    }

    fn connect(
        &self,
        address: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Box<dyn OutgoingConnection>>> {
        async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn OutgoingConnection>)
        }
        .boxed()
    }
}

/// Why a request was not sent, or has no answer.
#[derive(Debug, thiserror::Error)]
pub enum OutgoingError {
    /// The URL has no host, or another scheme.
    #[error("invalid URL: expected http:// or https:// followed by a host")]
    Url,
    /// The name has no address.
    #[error("cannot resolve host {0}")]
    Unknown(String),
    /// All of its addresses are private.
    #[error(
        "{0} is not a public IP address: add its network to private_networks in the node's configuration to allow it"
    )]
    Private(String),
    /// It does not answer.
    #[error("connection failed: {0}")]
    Connect(io::Error),
    /// Its certificate is not valid, or it speaks no TLS.
    #[error("TLS: {0}")]
    Tls(io::Error),
    /// It does not speak HTTP.
    #[error("HTTP request failed: {0}")]
    Http(#[from] hyper::Error),
}

/// The functions of a local development node, which projects for the Supabase CLI address as its
/// containers would.
#[derive(Clone, Copy, Debug)]
pub struct OwnFunctions {
    /// Where the node listens.
    pub address: SocketAddr,
    /// The port that the project expects, which can differ.
    pub configured_port: u16,
}

impl OwnFunctions {
    /// The host as seen from a container, and from the host itself.
    const HOSTS: [&str; 4] = ["host.docker.internal", "172.17.0.1", "localhost", "127.0.0.1"];
    /// The port of Supabase's API gateway within the containers' network.
    const GATEWAY_PORT: u16 = 8_000;

    fn contains(self, uri: &Uri) -> bool {
        let (Some(host), Some(port)) = (uri.host(), uri.port_u16()) else { return false };
        let is_gateway = ["kong", "api.supabase.internal"].contains(&host)
            || (host.starts_with("supabase_kong_") && !host.contains('.'));
        let is_own = if is_gateway {
            port == Self::GATEWAY_PORT
        } else {
            Self::HOSTS.contains(&host)
                && [self.address.port(), self.configured_port].contains(&port)
        };
        is_own && uri.scheme_str() == Some("http") && uri.path().starts_with("/functions/v1/")
    }
}

/// Sends requests to others. Cheap to clone.
#[derive(Clone)]
pub struct OutgoingClient {
    network: Arc<dyn OutgoingNetwork>,
    /// Private addresses that may be reached.
    opened: Arc<[IpNetwork]>,
    own_functions: Option<OwnFunctions>,
    tls: Arc<OnceLock<Arc<ClientConfig>>>,
    /// Without it, each request has a connection of its own.
    idle: Option<Arc<IdleConnections>>,
}

impl OutgoingClient {
    /// Over the machine's network.
    pub fn new(opened: &[IpNetwork]) -> Self {
        Self::over(Arc::new(HostNetwork), opened)
    }

    pub(crate) fn over(network: Arc<dyn OutgoingNetwork>, opened: &[IpNetwork]) -> Self {
        Self {
            network,
            opened: opened.into(),
            own_functions: None,
            tls: Arc::default(),
            idle: None,
        }
    }

    /// Also reaches the node's own functions, but none of its other routes.
    #[must_use]
    pub fn with_own_functions(self, own_functions: Option<OwnFunctions>) -> Self {
        Self { own_functions, ..self }
    }

    /// A client that reuses its connections, and shares them only with its clones.
    #[must_use]
    pub fn with_own_pool(&self) -> Self {
        Self { idle: Some(Arc::default()), ..self.clone() }
    }

    fn find_own_address(&self, uri: &Uri) -> Option<SocketAddr> {
        self.own_functions.filter(|own| own.contains(uri)).map(|own| own.address)
    }

    /// Sends `request` and waits for the head of its answer.
    pub async fn send<B>(&self, request: Request<B>) -> Result<Response<Incoming>, OutgoingError>
    where
        B: HttpBody<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let mut request = request.map(Body::new);
        let uri = std::mem::take(request.uri_mut());
        let own_address = self.find_own_address(&uri);
        let own = own_address.map(|address| address.to_string());
        let host = uri
            .authority()
            .map(|authority| authority.as_str().rsplit('@').next().unwrap_or_default());
        if let Some(Ok(host)) = own.as_deref().or(host).map(HeaderValue::from_str) {
            request.headers_mut().insert(HOST, host);
        }
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        *request.uri_mut() = Uri::from_str(if path.is_empty() { "/" } else { path })
            .map_err(|_| OutgoingError::Url)?;
        *request.version_mut() = Version::HTTP_11;
        let origin = ConnectionOrigin::new(&uri, own_address);
        loop {
            let idle = self.idle.as_ref().and_then(|idle| idle.take(&origin));
            let is_reused = idle.is_some();
            let mut sender = match idle {
                Some(sender) => sender,
                None => self.open_connection(&uri).await?,
            };
            match sender.try_send_request(request).await {
                Ok(response) => {
                    if let Some(idle) = &self.idle {
                        idle.keep(origin, sender);
                    }
                    return Ok(response);
                }
                // The request is returned only if none of it was written.
                Err(mut error) => match error.take_message() {
                    Some(unsent) if is_reused => request = unsent,
                    _ => return Err(error.into_error().into()),
                },
            }
        }
    }

    async fn open_connection(&self, uri: &Uri) -> Result<http1::SendRequest<Body>, OutgoingError> {
        let connection = timeout(CONNECT_TIME_MAX, self.connect(uri))
            .await
            .unwrap_or_else(|_| Err(OutgoingError::Connect(io::ErrorKind::TimedOut.into())))?;
        let (sender, connection) = http1::handshake(TokioIo::new(connection)).await?;
        // It ends once the sender is dropped and the last response is no longer read.
        panics::spawn(connection);
        Ok(sender)
    }

    async fn connect(&self, uri: &Uri) -> Result<Box<dyn OutgoingConnection>, OutgoingError> {
        if let Some(address) = self.find_own_address(uri) {
            return self.network.connect(address).await.map_err(OutgoingError::Connect);
        }
        let is_secure = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(OutgoingError::Url),
        };
        let host = uri.host().filter(|host| !host.is_empty()).ok_or(OutgoingError::Url)?;
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let found = match host.parse::<IpAddr>() {
            Ok(address) => vec![SocketAddr::new(address, port)],
            Err(_) => self.network.resolve(host.clone(), port).await.unwrap_or_default(),
        };
        if found.is_empty() {
            return Err(OutgoingError::Unknown(host));
        }
        let allowed: Vec<_> =
            found.into_iter().filter(|found| self.may_reach(found.ip())).collect();
        let mut result = Err(OutgoingError::Private(host.clone()));
        for address in allowed {
            match self.network.connect(address).await {
                Ok(connection) if is_secure => return self.secure(&host, connection).await,
                Ok(connection) => return Ok(connection),
                Err(error) => result = Err(OutgoingError::Connect(error)),
            }
        }
        result
    }

    async fn secure(
        &self,
        host: &str,
        connection: Box<dyn OutgoingConnection>,
    ) -> Result<Box<dyn OutgoingConnection>, OutgoingError> {
        let config = self.tls.get_or_init(trusting_machine).clone();
        let name = ServerName::try_from(host.to_owned()).map_err(|_| OutgoingError::Url)?;
        let secured = TlsConnector::from(config)
            .connect(name, connection)
            .await
            .map_err(OutgoingError::Tls)?;
        Ok(Box::new(secured))
    }

    fn may_reach(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        is_public(address) || self.opened.iter().any(|range| range.contains(address))
    }
}

/// The cryptography of the server's TLS.
#[expect(deprecated, reason = "the alternative, aws-lc-rs, compiles for minutes")]
pub fn create_tls_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Makes [`create_tls_provider`] the default of libraries that take no provider, such as reqwest.
pub fn install_tls_provider() {
    // This fails if another caller came first.
    let _ = create_tls_provider().install_default();
}

/// Trusts the CAs that this machine does.
fn trusting_machine() -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let provider = Arc::new(create_tls_provider());
    let versions =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let versions = versions.unwrap_or_else(|_| {
        unreachable!("the TLS provider supports the default protocol versions")
    });
    Arc::new(versions.with_root_certificates(roots).with_no_client_auth())
}

/// Whether an address belongs to the public Internet, by IANA's registries of special addresses.
fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    let [a, b, c, _] = address.octets();
    let is_special = matches!(
        (a, b, c),
        (0 | 10 | 127 | 224.., ..)
            | (100, 64..=127, _)
            | (169, 254, _)
            | (172, 16..=31, _)
            | (192, 168, _)
            | (192, 0, 0 | 2)
            | (192, 88, 99)
            | (198, 18 | 19, _)
            | (198, 51, 100)
            | (203, 0, 113)
    );
    !is_special
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    let [a, b, c, d, _, _, g, h] = address.segments();
    let carried = |high: u16, low: u16| Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low));
    match (a, b) {
        // Both carry an address of IPv4.
        (0x0064, 0xff9b) if (c, d) == (0, 0) => is_public_v4(carried(g, h)),
        (0x2002, _) => is_public_v4(carried(b, c)),
        (0x2001, 0x0000..=0x01ff | 0x0db8) | (0x3fff, 0x0000..=0x0fff) => false,
        _ => (0x2000..=0x3fff).contains(&a),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use hyper::server::conn::http1 as server;
    use hyper::service::service_fn;
    use parking_lot::Mutex;

    use super::*;

    /// A network within this process: names have the addresses that the test says, each time the
    /// next of them, and every address answers with itself.
    struct FakeNetwork {
        answers: Mutex<Vec<Vec<IpAddr>>>,
        connected: Mutex<Vec<SocketAddr>>,
    }

    impl OutgoingNetwork for Arc<FakeNetwork> {
        fn resolve(&self, _: String, port: u16) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
            let mut answers = self.answers.lock();
            let found = if answers.is_empty() { Vec::new() } else { answers.remove(0) };
            async move { Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect()) }
                .boxed()
        }

        fn connect(
            &self,
            address: SocketAddr,
        ) -> BoxFuture<'static, io::Result<Box<dyn OutgoingConnection>>> {
            self.connected.lock().push(address);
            let (ours, theirs) = tokio::io::duplex(4_096);
            let answer = service_fn(move |request: Request<Incoming>| async move {
                let host = request.headers()[HOST].to_str().unwrap().to_owned();
                Ok::<_, hyper::Error>(Response::new(Body::from(format!(
                    "{address} {host} {}",
                    request.uri()
                ))))
            });
            tokio::spawn(server::Builder::new().serve_connection(TokioIo::new(theirs), answer));
            async move { Ok(Box::new(ours) as Box<dyn OutgoingConnection>) }.boxed()
        }
    }

    async fn ask(
        answers: &[&[&str]],
        opened: &[&str],
        url: &str,
    ) -> (Result<String, String>, Vec<String>) {
        let parsed = |names: &&[&str]| names.iter().map(|ip| ip.parse().unwrap()).collect();
        let answers = Mutex::new(answers.iter().map(parsed).collect());
        let network = Arc::new(FakeNetwork { answers, connected: Mutex::default() });
        let opened: Vec<_> = opened.iter().map(|range| range.parse().unwrap()).collect();
        let outgoing = OutgoingClient::over(Arc::new(network.clone()), &opened);
        let answer = match outgoing.send(Request::get(url).body(Body::empty()).unwrap()).await {
            Ok(answer) => {
                let body =
                    axum::body::to_bytes(Body::new(answer.into_body()), 1_000).await.unwrap();
                Ok(String::from_utf8(body.to_vec()).unwrap())
            }
            Err(error) => Err(error.to_string()),
        };
        let connected = network.connected.lock().iter().map(ToString::to_string).collect();
        (answer, connected)
    }

    #[tokio::test]
    async fn outgoing_requests_connect_to_the_checked_address() {
        // Another answer of the name server, private this time, is never asked for.
        let changing: &[&[&str]] = &[&["10.0.0.1", "93.184.215.14"], &["127.0.0.1"]];
        let (answer, connected) = ask(changing, &[], "http://name.example:8080/a?b=1").await;
        assert_eq!(answer.unwrap(), "93.184.215.14:8080 name.example:8080 /a?b=1");
        assert_eq!(connected, ["93.184.215.14:8080"]);
    }

    #[tokio::test]
    async fn outgoing_requests_need_private_networks_opened() {
        for url in [
            "http://name.example/",
            "http://127.0.0.1/",
            "http://[::ffff:10.0.0.1]/",
            "http://169.254.1.1/",
        ] {
            let (answer, connected) = ask(&[&["192.168.1.7"]], &[], url).await;
            assert!(answer.unwrap_err().contains("private_networks"), "{url}");
            assert!(connected.is_empty(), "{url}: {connected:?}");
        }
        let (answer, _) =
            ask(&[&["192.168.1.7"]], &["192.168.0.0/16"], "http://name.example/").await;
        assert_eq!(answer.unwrap(), "192.168.1.7:80 name.example /");
        assert!(
            ask(&[], &[], "http://nowhere.example/")
                .await
                .0
                .unwrap_err()
                .contains("cannot resolve")
        );
        assert!(ask(&[], &[], "ftp://name.example/").await.0.unwrap_err().contains("http://"));
    }

    #[tokio::test]
    async fn pooled_connections_serve_only_their_client_and_their_checked_target() {
        let network =
            Arc::new(FakeNetwork { answers: Mutex::default(), connected: Mutex::default() });
        let own = OwnFunctions { address: "127.0.0.1:4000".parse().unwrap(), configured_port: 1 };
        let base =
            OutgoingClient::over(Arc::new(network.clone()), &[]).with_own_functions(Some(own));
        let get = async |client: &OutgoingClient, path: &str| {
            let request = Request::get(format!("http://127.0.0.1:4000{path}")).body(Body::empty());
            let response = client.send(request.unwrap()).await?;
            axum::body::to_bytes(Body::new(response.into_body()), 1_000).await.unwrap();
            while client.idle.as_ref().unwrap().is_empty() {
                tokio::task::yield_now().await;
            }
            Ok::<_, OutgoingError>(network.connected.lock().len())
        };
        let first = base.with_own_pool();
        assert_eq!(get(&first, "/functions/v1/a").await.unwrap(), 1);
        assert_eq!(get(&first, "/functions/v1/b").await.unwrap(), 1);
        assert!(matches!(get(&first, "/admin/sql").await, Err(OutgoingError::Private(_))));
        assert_eq!(get(&base.with_own_pool(), "/functions/v1/a").await.unwrap(), 2);
    }

    #[test]
    fn own_functions_are_no_other_route_port_or_host() {
        let own =
            OwnFunctions { address: "127.0.0.1:4000".parse().unwrap(), configured_port: 54_321 };
        for (url, expected) in [
            ("http://host.docker.internal:54321/functions/v1/a", true),
            ("http://127.0.0.1:4000/functions/v1/a/b?c", true),
            ("http://supabase_kong_app:8000/functions/v1/a", true),
            ("http://127.0.0.1:4000/admin/sql", false),
            ("http://127.0.0.1:8000/functions/v1/a", false),
            ("http://supabase_kong_app.example:8000/functions/v1/a", false),
            ("http://app.example:54321/functions/v1/a", false),
        ] {
            assert_eq!(own.contains(&url.parse().unwrap()), expected, "{url}");
        }
    }

    #[test]
    fn private_addresses_are_recognized() {
        for private in [
            "0.0.0.0",
            "10.1.2.3",
            "100.64.0.1",
            "127.0.0.1",
            "169.254.0.1",
            "172.16.0.1",
            "172.31.255.255",
            "192.0.0.1",
            "192.168.0.1",
            "198.19.0.1",
            "224.0.0.1",
            "255.255.255.255",
            "::",
            "::1",
            "fe80::1",
            "fd00::1",
            "ff02::1",
            "2001:db8::1",
            "2002:a00:1::",
            "64:ff9b::a00:1",
        ] {
            assert!(!is_public(private.parse().unwrap()), "{private}");
        }
        for public in
            ["1.1.1.1", "172.32.0.1", "100.128.0.1", "2606:4700::1111", "64:ff9b::101:101"]
        {
            assert!(is_public(public.parse().unwrap()), "{public}");
        }
    }
}
