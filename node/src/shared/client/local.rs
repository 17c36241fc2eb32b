//! The node of this machine, for the commands of its operator: where it is, whose certificate it
//! shows and which key it has are read from its own configuration.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, ServerName};

use super::TrustedCas;
use crate::shared::address;
use crate::shared::exit::UserError;
use crate::shared::node_config::{ConfigLayer, read_file};
use crate::shared::secret::Secret;
use crate::shared::tls::{
    CA_FILE, CertificateDetails, LOCAL_CERTIFICATE_FILE, WatchedFile, certificates,
};

/// Where the package keeps the configuration of the node.
const INSTALLED: &str = "/etc/aerodb/aerodb.toml";
const HTTP_ADDR_DEFAULT: &str = "127.0.0.1:7400";

/// A node of this machine, as clients reach it.
#[derive(Clone, Debug)]
pub(crate) struct LocalNode {
    /// With HTTPS, a name that its certificate is for.
    pub(crate) url: String,
    /// Where the host in the URL is, whatever DNS says.
    pub(crate) address: Option<(String, SocketAddr)>,
    /// The CAs behind its certificate.
    pub(crate) cas: TrustedCas,
}

impl LocalNode {
    /// The node that listens on `http_addr`, with these files if it speaks HTTPS.
    pub(crate) fn of(
        http_addr: SocketAddr,
        https_cert: Option<&Path>,
        cert_dir: Option<&Path>,
    ) -> Result<Self, UserError> {
        let address = SocketAddr::new(reachable(http_addr.ip()), http_addr.port());
        let Some(file) = https_cert else { return Ok(Self::plain(address)) };
        let chain = certificates(&WatchedFile::read(file.to_owned())?)?;
        let details = CertificateDetails::of(&chain[0]).map_err(UserError::usage)?;
        let host = host_of(&details, address.ip());
        let named = TrustedCas::only(authorities(&chain, cert_dir));
        let cas = match ServerName::try_from(host.clone()) {
            Ok(name) if named.have_signed(&chain, &name) => named,
            _ => TrustedCas::of_machine(),
        };
        let (shown, port) = (bracketed(&host), address.port());
        Ok(Self { url: format!("https://{shown}:{port}"), address: Some((host, address)), cas })
    }

    /// The node that listens on `http_addr`, with a certificate of a public CA for `domain`.
    fn at_domain(http_addr: SocketAddr, domain: &str) -> Self {
        let address = SocketAddr::new(reachable(http_addr.ip()), http_addr.port());
        let url = format!("https://{domain}:{}", address.port());
        Self { url, address: Some((domain.to_owned(), address)), cas: TrustedCas::of_machine() }
    }

    /// One that speaks HTTP.
    pub(crate) fn plain(address: impl Display) -> Self {
        let url = format!("http://{address}");
        Self { url, address: None, cas: TrustedCas::default() }
    }

    /// Whether it speaks HTTPS.
    pub(crate) fn is_secure(&self) -> bool {
        self.address.is_some()
    }
}

/// The configuration of the node of this machine.
#[derive(Debug)]
pub(crate) struct LocalSettings {
    /// The file that it stands in.
    pub(crate) file: PathBuf,
    layer: ConfigLayer,
}

impl LocalSettings {
    /// Reads a file.
    pub(crate) fn read(file: &Path) -> Result<Self, UserError> {
        Ok(Self { file: file.to_owned(), layer: read_file(file)? })
    }

    /// Reads that of the package; `None` if there is none, or not for this user.
    pub(crate) fn installed() -> Result<Option<Self>, UserError> {
        let file = Path::new(INSTALLED);
        std::fs::File::open(file).ok().map(|_| Self::read(file)).transpose()
    }

    /// The node.
    pub(crate) fn node(&self) -> Result<LocalNode, UserError> {
        let http_addr = self.layer.http_addr.as_deref().unwrap_or(HTTP_ADDR_DEFAULT);
        let http_addr = address::to_bind(http_addr).map_err(|why| {
            UserError::usage(format!("invalid http_addr in {}", self.file.display())).why(why)
        })?;
        let cert_dir = self.layer.cert_dir.as_deref();
        let Some(domain) = self.domain() else {
            return LocalNode::of(http_addr, self.layer.https_cert.as_deref(), cert_dir);
        };
        let certificate = self.data_dir().unwrap_or(Path::new(".")).join(LOCAL_CERTIFICATE_FILE);
        match std::fs::File::open(&certificate) {
            Ok(_) => LocalNode::of(http_addr, Some(&certificate), cert_dir),
            // Not for this user, or not yet: there may be a certificate that everybody knows.
            Err(_) => Ok(LocalNode::at_domain(http_addr, domain)),
        }
    }

    /// The domain for which the cluster orders its certificate.
    fn domain(&self) -> Option<&str> {
        let domains = self.layer.https_domain.as_deref()?;
        domains.split(',').map(str::trim).find(|domain| !domain.is_empty())
    }

    /// The CAs of the cluster, as far as this user may read them.
    pub(crate) fn authorities(&self) -> Vec<CertificateDer<'static>> {
        let chain = self.layer.https_cert.as_deref().and_then(read).unwrap_or_default();
        authorities(&chain, self.layer.cert_dir.as_deref())
    }

    /// The service key, if this user may read it.
    pub(crate) fn service_key(&self) -> Option<Secret> {
        match (&self.layer.service_key, self.service_key_file()) {
            (Some(key), _) => Some(key.clone()),
            (None, Some(file)) => Secret::from_file(file).ok(),
            (None, None) => None,
        }
    }

    /// The file with the service key.
    pub(crate) fn service_key_file(&self) -> Option<&Path> {
        self.layer.service_key_file.as_deref()
    }

    /// Where the node keeps its data.
    pub(crate) fn data_dir(&self) -> Option<&Path> {
        self.layer.data_dir.as_deref()
    }
}

/// What may have signed a node's certificate: those that it sends along, or the cluster's own CA.
fn authorities(
    chain: &[CertificateDer<'static>],
    cert_dir: Option<&Path>,
) -> Vec<CertificateDer<'static>> {
    let of_nodes = cert_dir.and_then(|folder| read(&folder.join(CA_FILE)));
    chain.iter().cloned().chain(of_nodes.into_iter().flatten()).collect()
}

fn read(path: &Path) -> Option<Vec<CertificateDer<'static>>> {
    certificates(&WatchedFile::read(path.to_owned()).ok()?).ok()
}

/// Where a node is found that listens on `ip`.
fn reachable(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    }
}

/// A name or an address that a certificate is for.
fn host_of(details: &CertificateDetails, ip: IpAddr) -> String {
    let is_address = |name: &&String| name.parse::<IpAddr>().is_ok();
    let is_own = |name: &&String| name.parse() == Ok(ip);
    let name = details.names.iter().find(|name| !is_address(name));
    let name = name.or_else(|| details.names.iter().find(is_own)).unwrap_or(&details.name);
    // Any name that the wildcard covers will do.
    name.strip_prefix('*').map_or_else(|| name.clone(), |domain| format!("node{domain}"))
}

fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::tls::authority::Authority;

    fn issue(folder: &Path, subject: &str) -> PathBuf {
        Authority::create(folder, 10).unwrap().issue(folder, &subject.parse().unwrap(), 5).unwrap()
    }

    #[test]
    fn local_node_is_found_by_a_name_of_its_certificate() {
        let folder = tempfile::tempdir().unwrap();
        let check = |subject: &str, listens: &str, url: &str, leads_to: &str| {
            let dir = folder.path().join(url.replace(['/', ':'], ""));
            let certificate = issue(&dir, subject).join("node.crt");
            let node = |cert_dir: Option<&Path>| {
                LocalNode::of(listens.parse().unwrap(), Some(&certificate), cert_dir).unwrap()
            };
            let found = node(Some(&dir));
            assert_eq!(found.url, url);
            assert_eq!(found.address.unwrap().1.to_string(), leads_to);
            assert!(found.cas.client_config(&[]).is_ok(), "the CA of the nodes has signed it");
            assert_eq!(format!("{:?}", node(None).cas), format!("{:?}", TrustedCas::of_machine()));
        };
        check("db1=10.0.0.1", "0.0.0.0:7400", "https://db1:7400", "127.0.0.1:7400");
        check("10.0.0.1=10.0.0.2", "10.0.0.2:7401", "https://10.0.0.2:7401", "10.0.0.2:7401");
        check("::1", "[::]:7402", "https://[::1]:7402", "[::1]:7402");
        let plain = LocalNode::of("0.0.0.0:7400".parse().unwrap(), None, None).unwrap();
        assert_eq!((plain.url.as_str(), plain.is_secure()), ("http://127.0.0.1:7400", false));
    }

    #[test]
    fn wildcard_certificates_have_a_host() {
        let details = CertificateDetails {
            name: "*.db.example".to_owned(),
            names: vec!["*.db.example".to_owned()],
            issuer: String::new(),
            is_ca: false,
            expires: 0,
            expires_on: String::new(),
        };
        assert_eq!(host_of(&details, Ipv4Addr::LOCALHOST.into()), "node.db.example");
    }
}
