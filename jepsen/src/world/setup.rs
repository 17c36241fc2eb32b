//! Builds the machines of a run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::PortLease;

use super::disk::DiskImages;
use super::fuse::FuseMount;
use super::kernel::{self, NamespaceNetwork};
use super::network::FaultyNetwork;
use super::node::{JepsenNode, JepsenNodeSettings};
use super::slot::RunSlot;
use super::sync::UnpoisonedMutex;
use super::{JepsenCluster, SERVICE_KEY, advice, clock, missing};
use crate::planted;

/// Bounds that let a log be purged within seconds.
const SMALL_LIMITS: [&str; 2] = ["snapshot_log_entries=200", "log_keep_bytes=16384"];

/// A rate limit for repairs that no run reaches.
const REPAIR_LIMIT: &str = "repairs_per_hour_max=10000";

/// Specification of a run.
#[derive(Clone, Debug)]
pub struct JepsenClusterSpec {
    /// How many nodes, with ids from 1.
    pub nodes: usize,
    /// Seed of all random choices.
    pub seed: u64,
    /// The folder of the run. It must have no spaces in its path.
    pub folder: PathBuf,
    /// The program under test.
    pub binary: PathBuf,
    /// Requirements of the run's faults.
    pub needs: FaultRequirements,
    /// More flags for `aerodb server`.
    pub args: Vec<String>,
    /// The planted bug that is on in the nodes.
    pub planted: Option<String>,
}

/// Requirements of a run's faults beside plain processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultRequirements {
    /// A network namespace for each node, whose packets can be dropped. Without this need a world
    /// still uses them when it can, which is as root and with the tools installed.
    pub namespaces: bool,
    /// Data on disks that can lose power or be full.
    pub power_cut: bool,
    /// Data behind a file system that fails when told to.
    pub fuse: bool,
    /// Wall clocks that can be set.
    pub clock: bool,
    /// A proxy of our own between the nodes, which delays.
    pub proxy: bool,
    /// Nodes that make snapshots and purge their log after a few hundred entries.
    pub snapshots: bool,
    /// Nodes that may repair themselves far more often than by default.
    pub repairs: bool,
    /// Nodes with leader leases, whose clocks drift as far as leases allow.
    pub leases: bool,
    /// Nodes that accept PostgreSQL connections.
    pub postgres: bool,
}

impl FaultRequirements {
    /// Union of both requirements.
    pub fn union(self, other: Self) -> Self {
        Self {
            namespaces: self.namespaces || other.namespaces,
            power_cut: self.power_cut || other.power_cut,
            fuse: self.fuse || other.fuse,
            clock: self.clock || other.clock,
            proxy: self.proxy || other.proxy,
            snapshots: self.snapshots || other.snapshots,
            repairs: self.repairs || other.repairs,
            leases: self.leases || other.leases,
            postgres: self.postgres || other.postgres,
        }
    }
}

impl JepsenClusterSpec {
    /// Whether such machines can be built here. It touches nothing.
    ///
    /// # Errors
    /// When they cannot, and why.
    pub fn check(&self) -> Result<()> {
        let spaced = self.folder.to_string_lossy().contains(char::is_whitespace);
        ensure!(!spaced, "the folder of a run must have no spaces in its path: {:?}", self.folder);
        ensure!(
            (1..=100).contains(&self.nodes),
            "a cluster of {} nodes: there can be 1 to 100",
            self.nodes
        );
        let both = self.needs.fuse && self.needs.power_cut;
        ensure!(!both, "a disk that loses power cannot lie behind one that fails");
        if let Some(advice) = advice(&missing(&self.needs)) {
            bail!("the faults of this run need more than is here:\n{advice}");
        }
        Ok(())
    }
}

impl JepsenCluster {
    pub(super) fn build_blocking(mut spec: JepsenClusterSpec) -> Result<Self> {
        std::fs::create_dir_all(&spec.folder)
            .with_context(|| format!("create {:?}", spec.folder))?;
        spec.folder = spec.folder.canonicalize()?;
        spec.check()?;
        let ids: Vec<u64> = (1..=spec.nodes as u64).collect();
        let slot = RunSlot::take(&spec.folder)?;
        let namespaces = spec.needs.namespaces
            || missing(&FaultRequirements { namespaces: true, ..FaultRequirements::default() })
                .is_empty();

        let disks = if spec.needs.power_cut {
            Some(DiskImages::start(&slot, &spec.folder, &ids)?)
        } else {
            None
        };
        let proxy = if spec.needs.proxy || !namespaces {
            Some(super::network::start_proxy(spec.seed)?)
        } else {
            None
        };
        let kernel = if namespaces {
            Some(NamespaceNetwork::start(slot.clone(), &ids, proxy.is_some())?)
        } else {
            None
        };
        let (mut places, mut ports) = (Vec::new(), Vec::new());
        let mut postgres_addresses = BTreeMap::new();
        for &id in &ids {
            let mut postgres = None;
            if spec.needs.postgres {
                let port = PortLease::take()?;
                postgres_addresses.insert(id, port.addr().parse::<std::net::SocketAddr>()?);
                postgres = Some(port.addr());
                ports.push(port);
            }
            let place = match (&kernel, &proxy) {
                (Some(kernel), proxy) => {
                    if let Some(proxy) = proxy {
                        kernel.listen_for(id, proxy)?;
                    }
                    let peer = format!("{}:{}", kernel::peer_address(id), kernel::PEER_PORT);
                    let http = format!("{}:{}", kernel.addr(id), kernel::HTTP_PORT);
                    JepsenNodeAddresses { http, listen: peer.clone(), peer, postgres }
                }
                (None, Some(proxy)) => {
                    let (http, peer) = (PortLease::take()?, PortLease::take()?);
                    let known = proxy.serve_loopback(id, ([127, 0, 0, 1], peer.port()).into())?;
                    let place = JepsenNodeAddresses {
                        http: http.addr(),
                        listen: peer.addr(),
                        peer: known.to_string(),
                        postgres,
                    };
                    ports.extend([http, peer]);
                    place
                }
                (None, None) => bail!("no way between the nodes"),
            };
            places.push(place);
        }
        let peers: Vec<(u64, String)> =
            ids.iter().zip(&places).map(|(id, place)| (*id, place.peer.clone())).collect();
        let (mut nodes, mut layers) = (Vec::new(), BTreeMap::new());
        for (&id, place) in ids.iter().zip(&places) {
            let mut home = match &disks {
                Some(disks) => disks.point(id)?,
                None => spec.folder.join(format!("node-{id}")),
            };
            if spec.needs.fuse {
                let layer =
                    FuseMount::mount(&home.join("below"), &home.join("disk"), spec.seed ^ id)?;
                home = layer.point().to_owned();
                layers.insert(id, layer);
            }
            nodes.push(Arc::new(JepsenNode::new(setup(
                &spec,
                id,
                place,
                &peers,
                home.join("data"),
            )?)));
        }
        // A proxy from the environment has no place between a test and its cluster.
        let http = cluster_tests::http().no_proxy().build().context("make a client")?;
        Ok(Self {
            nodes,
            layers,
            network: Arc::new(FaultyNetwork::new(kernel, proxy)),
            disks: disks.map(Arc::new),
            clocks: spec.needs.clock,
            tally: UnpoisonedMutex::default(),
            http,
            spec,
            postgres_addresses,
            _ports: ports,
            _slot: slot,
        })
    }
}

/// Where a node is.
struct JepsenNodeAddresses {
    /// For clients.
    http: String,
    /// Where it listens for members.
    listen: String,
    /// Where members find it.
    peer: String,
    /// For PostgreSQL connections, if it accepts them.
    postgres: Option<String>,
}

fn setup(
    spec: &JepsenClusterSpec,
    id: u64,
    place: &JepsenNodeAddresses,
    peers: &[(u64, String)],
    data_dir: PathBuf,
) -> Result<JepsenNodeSettings> {
    let flags = [
        ("--data-dir", data_dir.display().to_string()),
        ("--http-addr", place.http.clone()),
        ("--peer-addr", place.listen.clone()),
        ("--advertise-peer", place.peer.clone()),
    ];
    let mut shared: Vec<String> =
        flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]).collect();
    if let Some(address) = &place.postgres {
        shared.extend(["--postgres-addr".to_owned(), address.clone()]);
    }
    if spec.needs.snapshots {
        let limits =
            SMALL_LIMITS.iter().flat_map(|limit| ["--limit".to_owned(), (*limit).to_owned()]);
        shared.extend(limits);
    }
    if spec.needs.repairs {
        shared.extend(["--limit".to_owned(), REPAIR_LIMIT.to_owned()]);
    }
    shared.extend(spec.args.iter().cloned());
    let with = |own: &[String]| [&["server".to_owned()], own, &shared].concat();
    let founders =
        peers.iter().map(|(id, addr)| format!("{id}={addr}")).collect::<Vec<_>>().join(",");
    let args = with(&["--node-id".to_owned(), id.to_string(), "--peers".to_owned(), founders]);
    let others = peers.iter().filter(|(other, _)| *other != id).map(|(_, addr)| addr.as_str());
    let join_args = with(&["--join".to_owned(), others.collect::<Vec<_>>().join(",")]);
    let mut env = vec![("AERODB_SERVICE_KEY".to_owned(), SERVICE_KEY.to_owned())];
    env.extend(spec.planted.iter().map(|bug| (planted::VARIABLE.to_owned(), bug.clone())));
    if spec.needs.leases {
        env.push(("AERODB_LEADER_LEASES".to_owned(), "true".to_owned()));
        env.extend(clock::build_drift_environment(id)?);
    }
    if spec.needs.clock {
        env.extend(clock::environment(&clock::file(&spec.folder, id))?);
    }
    let (url, log) = (format!("http://{}", place.http), spec.folder.join(format!("node-{id}.log")));
    Ok(JepsenNodeSettings {
        id,
        binary: spec.binary.clone(),
        args,
        join_args,
        env,
        url,
        data_dir,
        log,
    })
}
