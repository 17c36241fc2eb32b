//! `aerodb cluster init`: writes the certificates, keys and configuration of a new cluster.
//!
//! The directory is that of `aerodb cert`, which therefore renews the certificates. The paths in
//! the configuration are those of the Debian package.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use serde::Serialize;

use super::acme::{AcmeConfig, HTTP_PORT, HTTPS_PORT};
use super::load_balancer::LoadBalancer;
use super::vault_key::generate_key;
use crate::shared::exit::UserError;
use crate::shared::keys::random_service_key;
use crate::shared::node_config::ConfigLayer;
use crate::shared::output::CommandOutput;
use crate::shared::secret::Secret;
use crate::shared::tls::authority::{
    self, CertificateSubject, DIR_DEFAULT, INSTALLED_DIR, NODE_DAYS_DEFAULT,
};
use crate::shared::tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE};
use crate::shared::vault_key::KEY_FILE as VAULT_KEY_FILE;

const CONFIG_DIR: &str = "/etc/aerodb";
const DATA_DIR: &str = "/var/lib/aerodb";
const SERVICE_KEY_FILE: &str = "service-key";
const SYSTEM_CA_FILE: &str = "/etc/ssl/certs/ca-certificates.crt";
const HTTP_PORT_DEFAULT: u16 = 7400;

/// Arguments of `aerodb cluster init`.
#[derive(Debug, Args)]
pub(crate) struct ClusterInitCommand {
    /// Host name of each node, or a name with the address at which the other nodes reach it, such
    /// as db1=10.0.0.1
    #[arg(required = true, value_name = "NAME[=HOST]")]
    nodes: Vec<CertificateSubject>,
    /// Comma-separated domains: one that resolves to all nodes, and one per node for client
    /// failover. The nodes obtain the certificate from Let's Encrypt [default: clients must trust
    /// the cluster's own CA]
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
    /// Directory to write to. Its CA and keys are reused if they exist
    #[arg(long, value_name = "DIR", default_value = DIR_DEFAULT)]
    dir: PathBuf,
    /// HTTPS port for clients [default: 443 with --domain, otherwise 7400]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    http_port: Option<u16>,
    /// Port for traffic between the nodes
    #[arg(long, value_name = "PORT", default_value_t = 7500, value_parser = value_parser!(u16).range(1..))]
    peer_port: u16,
    /// Port for PostgreSQL connections, such as 5432 [default: closed]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    postgres_port: Option<u16>,
}

/// The `aerodb.toml` of one node.
#[derive(Serialize)]
struct NodeFile<'a> {
    node_id: u64,
    peers: String,
    data_dir: &'a str,
    http_addr: SocketAddr,
    peer_addr: SocketAddr,
    postgres_addr: Option<SocketAddr>,
    cert_dir: &'a str,
    https_domain: Option<&'a str>,
    https_cert: Option<String>,
    https_key: Option<String>,
    service_key_file: String,
    vault_key_file: String,
}

/// The result of the command. It names the files of keys, but never contains one.
#[derive(Serialize)]
struct ClusterFiles {
    urls: Vec<String>,
    service_key_file: PathBuf,
    vault_key_file: PathBuf,
    /// The CA that clients must trust, unless the cluster has a domain.
    ca_file: Option<PathBuf>,
    load_balancer_file: PathBuf,
    /// The connection string for all nodes, without a password, if the PostgreSQL port is open.
    postgres_url: Option<String>,
    nodes: Vec<NodePaths>,
}

#[derive(Serialize)]
struct NodePaths {
    host: String,
    config_file: PathBuf,
    cert_dir: PathBuf,
}

/// Writes the files, and prints how to install them.
pub(crate) fn init_cluster(
    command: &ClusterInitCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    command.check_nodes()?;
    let dir = &command.dir;
    let hosts = command.list_client_hosts()?;
    let ca_file = command.domain.is_none().then(|| dir.join(CA_FILE));
    let mut files = ClusterFiles {
        urls: hosts.iter().map(|host| build_url(host, command.choose_http_port())).collect(),
        service_key_file: dir.join(SERVICE_KEY_FILE),
        vault_key_file: dir.join(VAULT_KEY_FILE),
        load_balancer_file: dir.join("haproxy.cfg"),
        postgres_url: command.postgres_port.map(|port| build_postgres_url(&hosts, port)),
        ca_file,
        nodes: Vec::new(),
    };
    let mut configs = Vec::new();
    for (node, id) in command.nodes.iter().zip(1..) {
        let config_file = dir.join(format!("{}.toml", node.name));
        let config = toml::to_string(&command.configure_node(node, id))?;
        check_unchanged(&config_file, &config)?;
        configs.push(config);
        let host = node.address().to_owned();
        files.nodes.push(NodePaths { host, config_file, cert_dir: dir.join(&node.name) });
    }

    check_other_nodes(dir, &files.nodes)?;
    let balancer_config = command.configure_load_balancer().render_config();
    check_unchanged(&files.load_balancer_file, &balancer_config)?;

    authority::issue_all(dir, &command.nodes, NODE_DAYS_DEFAULT)?;
    ignore_keys(dir)?;
    load_or_create_key(&files.service_key_file, random_service_key)?;
    let vault_key = load_or_create_key(&files.vault_key_file, generate_key)?;
    for (node, config) in files.nodes.iter().zip(&configs) {
        // Like the node's private key, it gets the group of the service when it is copied.
        authority::write(&node.cert_dir.join(VAULT_KEY_FILE), vault_key.expose(), 0o640)?;
        authority::write(&node.config_file, config, 0o644)?;
    }
    authority::write(&files.load_balancer_file, &balancer_config, 0o644)?;
    Ok(output.result(&files, || render_next_steps(&files, dir))?)
}

impl ClusterInitCommand {
    fn choose_http_port(&self) -> u16 {
        self.http_port.unwrap_or(if self.domain.is_some() { HTTPS_PORT } else { HTTP_PORT_DEFAULT })
    }

    fn check_nodes(&self) -> Result<(), UserError> {
        if self.nodes.len().is_multiple_of(2) {
            return Err(UserError::usage(format!("{} nodes are listed", self.nodes.len()))
                .why("an even number of nodes tolerates no more failures than one node fewer")
                .remedy("list one, three or five nodes"));
        }
        let mut hosts = BTreeSet::new();
        if let Some(node) = self.nodes.iter().find(|node| !hosts.insert(node.address())) {
            return Err(UserError::usage(format!("two nodes have the host {}", node.address()))
                .remedy(
                    "give each node its own host; on one machine, use 127.0.0.1 to 127.0.0.3",
                ));
        }
        if self.choose_http_port() == self.peer_port {
            return Err(UserError::usage("--http-port and --peer-port are the same")
                .remedy("use different ports"));
        }
        let used = [Some(self.choose_http_port()), Some(self.peer_port), self.choose_acme_port()];
        if self.postgres_port.is_some() && used.contains(&self.postgres_port) {
            return Err(UserError::usage("--postgres-port is also an HTTP or peer port")
                .remedy("use different ports"));
        }
        Ok(())
    }

    fn choose_acme_port(&self) -> Option<u16> {
        self.domain.is_some().then_some(HTTP_PORT)
    }

    fn list_node_hosts(&self) -> Vec<String> {
        self.nodes.iter().map(|node| bracket_host(node.address())).collect()
    }

    /// The hosts for clients. The domain is validated as a node would validate it.
    fn list_client_hosts(&self) -> Result<Vec<String>, UserError> {
        let port = self.choose_http_port();
        let layer = ConfigLayer { https_domain: self.domain.clone(), ..ConfigLayer::default() };
        let listener = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port);
        if let Some(acme) = AcmeConfig::of(&layer, listener)? {
            return Ok(acme.domains);
        }
        if self.domain.is_some() {
            return Err(UserError::usage("--domain is empty").remedy("name a domain, or omit it"));
        }
        Ok(self.list_node_hosts())
    }

    fn configure_load_balancer(&self) -> LoadBalancer {
        LoadBalancer {
            hosts: self.list_node_hosts(),
            https_port: self.choose_http_port(),
            postgres_port: self.postgres_port,
            acme_port: self.choose_acme_port(),
        }
    }

    fn configure_node(&self, node: &CertificateSubject, node_id: u64) -> NodeFile<'_> {
        let hosts = self.list_node_hosts().into_iter();
        let peers: Vec<_> = hosts.map(|host| format!("{host}:{}", self.peer_port)).collect();
        // Behind NAT, a machine does not own the address at which others reach it.
        let listen_ip = match node.address().parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() => ip,
            Ok(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            _ if node.address() == "localhost" => Ipv4Addr::LOCALHOST.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        let locate = |file: &str| format!("{INSTALLED_DIR}/{file}");
        NodeFile {
            node_id,
            peers: peers.join(","),
            data_dir: DATA_DIR,
            http_addr: SocketAddr::new(listen_ip, self.choose_http_port()),
            peer_addr: SocketAddr::new(listen_ip, self.peer_port),
            postgres_addr: self.postgres_port.map(|port| SocketAddr::new(listen_ip, port)),
            cert_dir: INSTALLED_DIR,
            https_domain: self.domain.as_deref(),
            https_cert: self.domain.is_none().then(|| locate(CERTIFICATE_FILE)),
            https_key: self.domain.is_none().then(|| locate(KEY_FILE)),
            service_key_file: format!("{CONFIG_DIR}/{SERVICE_KEY_FILE}"),
            vault_key_file: locate(VAULT_KEY_FILE),
        }
    }
}

fn build_url(host: &str, port: u16) -> String {
    if port == HTTPS_PORT { format!("https://{host}") } else { format!("https://{host}:{port}") }
}

/// Without the timeout, libpq would wait forever for a frozen node.
fn build_postgres_url(hosts: &[String], port: u16) -> String {
    let hosts: Vec<_> = hosts.iter().map(|host| format!("{host}:{port}")).collect();
    format!("postgresql://app@{}/postgres?sslmode=verify-full&connect_timeout=2", hosts.join(","))
}

/// An IPv6 address needs brackets before a port or path.
fn bracket_host(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

fn check_unchanged(path: &Path, config: &str) -> Result<(), UserError> {
    if fs::read(path).is_ok_and(|existing| existing != config.as_bytes()) {
        return Err(UserError::usage(format!("{} exists with other settings", path.display()))
            .remedy("delete the .toml files and haproxy.cfg, or use --dir for another cluster"));
    }
    Ok(())
}

/// Refuses the directory of another cluster, whose CA and keys this one would share.
fn check_other_nodes(dir: &Path, nodes: &[NodePaths]) -> Result<(), UserError> {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.join(CERTIFICATE_FILE).exists() && nodes.iter().all(|it| it.cert_dir != path) {
            return Err(UserError::usage(format!("{} belongs to another node", path.display()))
                .why("two clusters must not share a CA or keys")
                .remedy("use --dir for another cluster, or `aerodb cert node` to add a node"));
        }
    }
    Ok(())
}

/// Adds the keys to `.gitignore`, because the command usually runs in the app's repository.
fn ignore_keys(dir: &Path) -> anyhow::Result<()> {
    let path = dir.join(".gitignore");
    let existing = if path.exists() { fs::read_to_string(&path)? } else { String::new() };
    let mut lines: Vec<&str> = existing.lines().collect();
    for name in [authority::CA_KEY_FILE, KEY_FILE, SERVICE_KEY_FILE, VAULT_KEY_FILE] {
        if !lines.contains(&name) {
            lines.push(name);
        }
    }
    Ok(authority::write(&path, &(lines.join("\n") + "\n"), 0o644)?)
}

/// Never replaces a key: without the Vault key, the cluster's secrets are lost.
fn load_or_create_key(path: &Path, generate: fn() -> String) -> Result<Secret, UserError> {
    if !path.exists() {
        authority::write(path, &generate(), 0o600)?;
    }
    Secret::from_file(path)
}

fn render_next_steps(files: &ClusterFiles, dir: &Path) -> String {
    let key_file = files.service_key_file.display();
    let mut text = format!(
        "Wrote {}. Keep a secret copy: backups contain neither the CA's key nor the Vault key.\n\n\
         Install the package on each machine, then copy its files and start its node:\n",
        dir.display()
    );
    for node in &files.nodes {
        let target = format!("root@{}", bracket_host(&node.host));
        text += &format!("\n  scp -p {}/* {target}:{INSTALLED_DIR}/", node.cert_dir.display());
        text +=
            &format!("\n  scp {} {target}:{CONFIG_DIR}/aerodb.toml", node.config_file.display());
        text += &format!("\n  scp {key_file} {target}:{CONFIG_DIR}/");
        text += &format!("\n  ssh root@{} systemctl enable --now aerodb\n", node.host);
    }
    text += &format!(
        "\nFor clients that take only one address, run HAProxy on another machine with {}.\n",
        files.load_balancer_file.display()
    );
    let mut flags = format!("--url {} --token-file {key_file}", files.urls.join(","));
    if let Some(ca_file) = &files.ca_file {
        flags += &format!(" --ca {}", ca_file.display());
    }
    if let Some(url) = &files.postgres_url {
        let ca_file = files.ca_file.as_deref().unwrap_or(Path::new(SYSTEM_CA_FILE)).display();
        text += &format!(
            "\nCreate a PostgreSQL login, whose key is the password:\n\n  \
             aerodb api-key create backend --kind service --database-user app {flags}\n  \
             PGSSLROOTCERT={ca_file} psql '{url}'\n"
        );
    }
    text + &format!("\nThen deploy:\n\n  aerodb deploy {flags}")
}
