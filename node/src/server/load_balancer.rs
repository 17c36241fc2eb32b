//! The HAProxy configuration that `aerodb cluster init` writes.
//!
//! It passes TLS through, so that the load balancer needs no certificate or key.

/// The sample configuration, whose timeouts and health check settings are reused.
const SAMPLE: &str = include_str!("../../../deploy/packaging/haproxy.cfg");

/// A cluster behind a load balancer, which listens on the same ports as the nodes.
pub(super) struct LoadBalancer {
    /// The host of each node. IPv6 addresses are in brackets.
    pub(super) hosts: Vec<String>,
    /// The port of the API, on which the nodes are checked.
    pub(super) https_port: u16,
    /// The port for PostgreSQL connections, if it is open.
    pub(super) postgres_port: Option<u16>,
    /// The port for ACME challenges, if the cluster orders a certificate.
    pub(super) acme_port: Option<u16>,
}

impl LoadBalancer {
    /// Returns the content of `haproxy.cfg`.
    pub(super) fn render_config(&self) -> String {
        let defaults = SAMPLE.split_inclusive('\n').take_while(|line| !line.starts_with("listen"));
        let mut config: String = defaults.collect();
        let port = self.https_port;
        config +=
            "# Run this on a machine without a node. Clients verify the nodes' certificates.\n";
        config += "# `verify none` applies only to health checks, which carry no credentials.\n";
        config += &format!("listen https\n    bind :{port}\n");
        config += "    option httpchk GET /health/ready\n";
        for (host, id) in self.hosts.iter().zip(1..) {
            config += &format!("    server node{id} {host}:{port} check check-ssl verify none\n");
        }
        for (name, port) in [("postgres", self.postgres_port), ("acme", self.acme_port)] {
            let Some(port) = port else { continue };
            config += &format!("\nlisten {name}\n    bind :{port}\n");
            for (host, id) in self.hosts.iter().zip(1..) {
                config += &format!("    server node{id} {host}:{port} track https/node{id}\n");
            }
        }
        config
    }
}
