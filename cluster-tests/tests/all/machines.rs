//! Machines of a test's own: network namespaces with a cable each into one network, 10.0.0.0/24.
//!
//! They have no names and belong to processes of this test, so nothing of them is left when it
//! ends, and tests do not see each other's. Nothing leads out of that network.

use std::fs::File;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{ChildGuard, spawn};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// Where the test itself is, and the servers that it needs.
pub(crate) const HUB: &str = "10.0.0.254";

/// Some machines, and the hub that connects them.
pub(crate) struct MachineNetwork {
    hub: ChildGuard,
    machines: Vec<ChildGuard>,
}

impl MachineNetwork {
    /// Makes `n` machines with the addresses 10.0.0.1 and so on, and moves this thread to the hub;
    /// threads that it starts are there, too. An error where the system does not allow that.
    pub(crate) fn start(n: usize) -> Result<Self> {
        let hub = namespace()?;
        let on_hub = |line: &str| run(&hub, line);
        on_hub("ip link set lo up")?;
        on_hub("ip link add wire type bridge")?;
        on_hub(&format!("ip addr add {HUB}/24 dev wire"))?;
        on_hub("ip link set wire up")?;
        let mut machines = Vec::new();
        for id in 1..=n {
            let machine = namespace()?;
            let pid = machine.0.id();
            on_hub(&format!("ip link add to-{id} type veth peer name eth0 netns {pid}"))?;
            on_hub(&format!("ip link set to-{id} master wire up"))?;
            run(&machine, &format!("ip addr add 10.0.0.{id}/24 dev eth0"))?;
            run(&machine, "ip link set lo up")?;
            run(&machine, "ip link set eth0 up")?;
            machines.push(machine);
        }
        let network = File::open(format!("/proc/{}/ns/net", hub.0.id()))?;
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
        Ok(Self { hub, machines })
    }

    /// A command on the machine `id`, from 1; on the hub: 0.
    pub(crate) fn command(&self, id: usize, program: &Path) -> Command {
        inside(if id == 0 { &self.hub } else { &self.machines[id - 1] }, program)
    }

    /// Starts `command`, whose output goes to `log`.
    pub(crate) fn spawn(mut command: Command, log: &Path) -> Result<ChildGuard> {
        let log = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(ChildGuard(spawn(command)?))
    }
}

/// A network namespace, as long as its process runs.
fn namespace() -> Result<ChildGuard> {
    let own = std::fs::read_link("/proc/self/ns/net")?;
    let mut command = Command::new("unshare");
    command.args(["--net", "sleep", "infinity"]).stdin(Stdio::null()).stderr(Stdio::null());
    let mut process = ChildGuard(spawn(command)?);
    let begun = Instant::now();
    // The process is there before it has left our network.
    while std::fs::read_link(format!("/proc/{}/ns/net", process.0.id()))? == own {
        ensure!(process.0.try_wait()?.is_none(), "no network namespace can be made here");
        ensure!(begun.elapsed() < Duration::from_secs(10), "unshare does not begin");
        std::thread::yield_now();
    }
    Ok(process)
}

fn inside(namespace: &ChildGuard, program: &Path) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/proc/{}/ns/net", namespace.0.id())).arg("--").arg(program);
    command
}

/// Runs `line`, split at spaces.
fn run(namespace: &ChildGuard, line: &str) -> Result<()> {
    let (program, args) = line.split_once(' ').context("a program and its arguments")?;
    let output = inside(namespace, Path::new(program)).args(args.split(' ')).output()?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
