//! `aerodb cluster up`: a cluster of real processes on one machine.
//!
//! One task keeps one node alive; this module starts them, waits until they serve, says what there
//! is, and stops them all when it is told to. Settings that must be the same after a restart
//! (ports, number of nodes) is in `cluster.toml` in the folder of the cluster; everything else is
//! the nodes' own.

mod background;
mod banner;
mod events;
mod key;
mod lock;
mod log_tail;
mod lost_data;
mod node_settings;
mod plan;
mod ports;
mod ready;
mod restart_loop;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::server::admin::FirstAdmin;
use crate::shared::client::LocalNode;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::secret::Secret;
use crate::shared::{os, units};
pub(crate) use background::BackgroundCluster;
use events::{NodeEvent, NodeHistory};
use key::ServiceKeySource;
use lost_data::LostData;
pub(crate) use node_settings::SharedNodeSettings;
use plan::ClusterLayout;
use restart_loop::StopTokens;

/// Arguments of `aerodb cluster up`.
#[derive(Debug, Args)]
pub(crate) struct UpCommand {
    /// Number of nodes [default: 3, or the size of the existing cluster in --dir]
    #[arg(long, env = "AERODB_NODES", value_name = "N")]
    nodes: Option<u16>,
    /// Directory for the nodes' data and logs
    #[arg(long, env = "AERODB_DIR", value_name = "DIR", default_value = "./aerodb-cluster")]
    dir: PathBuf,
    /// HTTP port of the first node; the others use consecutive ports [default: 7401]
    #[arg(long, env = "AERODB_HTTP_PORT", value_name = "PORT")]
    http_port: Option<u16>,
    /// Peer port of the first node; the others use consecutive ports [default: 7501]
    #[arg(long, env = "AERODB_PEER_PORT", value_name = "PORT")]
    peer_port: Option<u16>,
    /// PostgreSQL port of the first node, such as 7431; the others use consecutive ports [default:
    /// closed, or the port of the existing cluster in --dir]
    #[arg(long, env = "AERODB_POSTGRES_PORT", value_name = "PORT")]
    postgres_port: Option<u16>,
    /// Do not restart nodes that exit
    #[arg(long, env = "AERODB_NO_RESTART")]
    no_restart: bool,
    /// How long to wait for the nodes to become ready before reporting a delay
    #[arg(long, env = "AERODB_READY_TIMEOUT", value_name = "TIME", default_value = "60s", value_parser = units::parse_duration)]
    ready_timeout: Duration,
    #[command(flatten)]
    settings: SharedNodeSettings,
}

/// A node that dies this often before any is ready will not start by trying again.
const DEATHS_BEFORE_READY_MAX: u32 = 3;

/// Runs the cluster until it is told to stop.
pub(crate) async fn up(command: UpCommand, output: CommandOutput) -> anyhow::Result<()> {
    debug_assert_eq!(
        tokio::runtime::Handle::current().runtime_flavor(),
        tokio::runtime::RuntimeFlavor::CurrentThread,
        "the kernel ties children to the thread that starts them, so there must be one, and it must stay"
    );
    let dir = make_dir(&command.dir)?;
    let _lock = lock::take(&dir)?;
    let mut plan = ClusterLayout::merge_flags(
        ClusterLayout::load(&dir)?,
        command.nodes,
        command.http_port,
        command.peer_port,
    )?
    .with_postgres_port(command.postgres_port)?;
    if let Some(lost) = LostData::find(&plan, &dir) {
        if !lost.can_start() {
            return Err(UserError::failed(lost.while_stopped()).into());
        }
        output.hint(lost.while_stopped());
        // A new cluster has neither the former one's key nor its admin.
        plan.initialised = !lost.is_all();
    }
    ports::check_free(&plan)?;
    let key = ServiceKeySource::find(plan.initialised, std::env::var("AERODB_SERVICE_KEY").ok())?;
    plan.save(&dir)?;

    let stop = StopTokens::default();
    let (events, received) = mpsc::unbounded_channel();
    let mut keepers = JoinSet::new();
    for id in plan.ids() {
        let options = restart_loop::Options {
            id,
            dir: plan::node_dir(&dir, id),
            plan: plan.clone(),
            service_key: key.secret().cloned(),
            vault_key_file: super::vault_key::ensure_key_file(&dir),
            restart: !command.no_restart,
            settings: command.settings.clone(),
        };
        keepers.spawn(restart_loop::run_with_restarts(options, stop.clone(), events.clone()));
    }
    // The keepers hold the only senders, so that the channel closes when the last of them is done.
    drop(events);

    let mut watch = ClusterSupervisor {
        plan,
        dir,
        key,
        output,
        stop: stop.clone(),
        received,
        restarts: !command.no_restart,
    };
    let outcome = watch.until_stopped(command.ready_timeout).await;
    watch.stop_all(&mut keepers).await;
    outcome
}

fn make_dir(dir: &Path) -> Result<PathBuf, UserError> {
    let made = std::fs::create_dir_all(dir).and_then(|()| dir.canonicalize());
    made.map_err(|error| {
        UserError::failed(format!("cannot create directory {}", dir.display()))
            .why(error.to_string())
            .remedy("choose another directory with --dir")
    })
}

/// The supervisor while its nodes run.
struct ClusterSupervisor {
    plan: ClusterLayout,
    dir: PathBuf,
    key: ServiceKeySource,
    output: CommandOutput,
    stop: StopTokens,
    received: mpsc::UnboundedReceiver<NodeEvent>,
    restarts: bool,
}

impl ClusterSupervisor {
    /// Reports what happens until a stop signal arrives, or until there is nothing left to watch.
    async fn until_stopped(&mut self, ready_timeout: Duration) -> anyhow::Result<()> {
        self.output.hint(format!(
            "starting {} in {}; this takes a few seconds …",
            units::plural(u64::from(self.plan.nodes), "node"),
            self.dir.display()
        ));
        let mut signals = os::StopSignals::listen()?;
        let urls = Arc::new(self.plan.urls());
        let mut ready = std::pin::pin!(ready::wait(urls.clone(), ready_timeout));
        let mut waiting = true;
        let mut fates: Vec<NodeHistory> = self.plan.ids().map(NodeHistory::new).collect();
        loop {
            tokio::select! {
                () = signals.stop() => return Ok(()),
                missing = &mut ready, if waiting => {
                    waiting = false;
                    self.announce(&fates, &missing?).await?;
                }
                event = self.received.recv() => match event {
                    Some(event) => {
                        event.print(self.output)?;
                        events::record_event(&mut fates, &event);
                        if waiting {
                            self.give_up_if_hopeless(&fates, &event)?;
                        }
                    }
                    None => return Err(UserError::failed("all nodes have exited").why("--no-restart prevents them from being restarted").into()),
                },
            }
        }
    }

    /// Says what there is. `missing` are the nodes that are not ready, and why.
    async fn announce(
        &mut self,
        fates: &[NodeHistory],
        missing: &[(String, String)],
    ) -> anyhow::Result<()> {
        let first = !self.plan.initialised;
        if missing.is_empty() {
            self.plan.initialised = true;
            self.plan.save(&self.dir)?;
        }
        let key_works = match self.key.secret() {
            Some(key) if missing.is_empty() => ready::key_works(&self.plan.urls(), key).await,
            _ => None,
        };
        let admin = match self.key.secret() {
            Some(key) if first && key_works == Some(true) => self.first_admin(key).await,
            _ => None,
        };
        let (plan, dir, key) = (&self.plan, &*self.dir, &self.key);
        let banner = banner::Banner { plan, dir, key, fates, missing, first, key_works, admin };
        Ok(self.output.result(&banner.value(), || banner.text())?)
    }

    /// Creates the first admin. The cluster is there without one, too.
    async fn first_admin(&self, key: &Secret) -> Option<FirstAdmin> {
        let node = LocalNode::plain(self.plan.http_addr(1));
        let created = FirstAdmin::create(&node, key.expose()).await;
        let created = created.inspect_err(|error| {
            self.output.hint(format!("cannot create the initial admin account: {error:#}"))
        });
        created.ok()
    }

    /// A cluster none of whose nodes ever starts is an error to look at, not one to repeat.
    fn give_up_if_hopeless(&self, fates: &[NodeHistory], event: &NodeEvent) -> anyhow::Result<()> {
        let NodeEvent::Died { id, code, tail, .. } = event else {
            return Ok(());
        };
        let enough = if self.restarts { DEATHS_BEFORE_READY_MAX } else { 1 };
        let hopeless = fates.iter().all(|fate| fate.deaths >= enough);
        // Exit code 2 is the node's word for a wrong configuration; it will be as wrong the next
        // time.
        if hopeless || *code == Some(2) {
            return Err(UserError::failed(format!(
                "node {id} failed to start and will not be retried"
            ))
            .why(if tail.is_empty() {
                "the node produced no output".to_owned()
            } else {
                tail.join("\n       ")
            })
            .remedy(format!("see {}", plan::log_file(&plan::node_dir(&self.dir, *id)).display()))
            .into());
        }
        Ok(())
    }

    /// Lets all nodes finish what they are at, and waits for them; a second signal ends them at
    /// once.
    async fn stop_all(&mut self, keepers: &mut JoinSet<()>) {
        self.stop.gently.cancel();
        self.output.hint("stopping …");
        let Ok(mut signals) = os::StopSignals::listen() else { return };
        loop {
            tokio::select! {
                joined = keepers.join_next() => if joined.is_none() { break },
                () = signals.stop() => {
                    self.output.hint("killing the nodes immediately");
                    self.stop.at_once.cancel();
                }
            }
        }
        while let Ok(event) = self.received.try_recv() {
            // The output may be closed by now; the nodes have stopped all the same.
            let _ = event.print(self.output);
        }
        self.output
            .hint(format!("all nodes have stopped; the data remains in {}", self.dir.display()));
    }
}
