//! Opens sockets to the nodes' PostgreSQL ports. Without TLS these listen on loopback, so a client
//! runs on the node's own machine: inside its network namespace, if it has one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use anyhow::{Context, Result};
use cluster_tests::process;
use tokio::net::{TcpSocket, TcpStream};

use super::{FaultyNetwork, JepsenCluster};

/// The PostgreSQL ports of a cluster. The default has none.
#[derive(Clone, Debug, Default)]
pub struct PostgresPorts {
    addresses: BTreeMap<u64, SocketAddr>,
    network: Weak<FaultyNetwork>,
}

impl JepsenCluster {
    /// The ports, which are open if the run's requirements include them.
    pub fn postgres_ports(&self) -> PostgresPorts {
        let addresses = self.postgres_addresses.clone();
        PostgresPorts { addresses, network: Arc::downgrade(&self.network) }
    }
}

impl PostgresPorts {
    /// Connects to `node`.
    ///
    /// # Errors
    /// If its port is closed.
    pub async fn connect(&self, node: u64) -> Result<TcpStream> {
        let address = *self.addresses.get(&node).context("the node has no PostgreSQL port")?;
        let network = self.network.upgrade().context("the cluster has stopped")?;
        let socket = match &network.kernel {
            Some(kernel) => process::inside(&kernel.namespace(node), TcpSocket::new_v4)?,
            None => TcpSocket::new_v4()?,
        };
        let stream = socket.connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}
