//! Requirements of a run's faults, and how to install them.

use std::path::{Path, PathBuf};

use super::{FaultRequirements, tool};

/// Something that is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingRequirement {
    /// A Debian package; the program or file that was looked for.
    Package(&'static str, &'static str),
    /// The rights of root.
    Root,
    /// A device of the kernel.
    Device(&'static str),
}

/// Missing tools for these requirements, each with its package.
pub fn missing(needs: &FaultRequirements) -> Vec<MissingRequirement> {
    let mut missing = Vec::new();
    let mut program = |wanted: bool, package, program| {
        if wanted && !tool::is_there(program) {
            missing.push(MissingRequirement::Package(package, program));
        }
    };
    program(needs.namespaces, "iproute2", "ip");
    program(needs.namespaces, "iproute2", "tc");
    program(needs.namespaces, "nftables", "nft");
    program(needs.power_cut, "btrfs-progs", "mkfs.btrfs");
    program(needs.power_cut, "e2fsprogs", "mkfs.ext4");
    program(needs.power_cut, "mount", "losetup");
    program(needs.fuse, "fuse3", "fusermount3");
    if (needs.clock || needs.leases) && faketime_library().is_none() {
        missing.push(MissingRequirement::Package("libfaketime", "libfaketimeMT.so.1"));
    }
    if needs.fuse && !Path::new("/dev/fuse").exists() {
        missing.push(MissingRequirement::Device("/dev/fuse"));
    }
    if needs.power_cut && !Path::new("/dev/loop-control").exists() {
        missing.push(MissingRequirement::Device("/dev/loop-control"));
    }
    if (needs.namespaces || needs.power_cut || needs.fuse) && !is_root() {
        missing.push(MissingRequirement::Root);
    }
    missing
}

/// Missing tools as text, with the command that installs them; `None` if none are missing.
pub fn advice(missing: &[MissingRequirement]) -> Option<String> {
    if missing.is_empty() {
        return None;
    }
    let mut lines = Vec::new();
    let mut packages: Vec<&str> = Vec::new();
    for what in missing {
        match what {
            MissingRequirement::Package(package, file) => {
                lines.push(format!("{file} is not there (package {package})"));
                packages.push(package);
            }
            MissingRequirement::Root => {
                lines.push("network namespaces and mounts need root: run it with sudo".to_owned())
            }
            MissingRequirement::Device(device) => {
                lines.push(format!("this kernel offers no {device}"))
            }
        }
    }
    packages.sort_unstable();
    packages.dedup();
    if !packages.is_empty() {
        lines.push(format!("apt-get install -y {}", packages.join(" ")));
    }
    Some(lines.join("\n"))
}

/// Whether this process may do what only root may.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// The library that fakes the clock of programs with threads.
pub(crate) fn faketime_library() -> Option<PathBuf> {
    let triple = format!("/usr/lib/{}-linux-gnu/faketime", std::env::consts::ARCH);
    let folders =
        [triple.as_str(), "/usr/lib64/faketime", "/usr/lib/faketime", "/usr/local/lib/faketime"];
    folders
        .iter()
        .map(|folder| Path::new(folder).join("libfaketimeMT.so.1"))
        .find(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_package_advice_names_each_package_once() {
        assert_eq!(advice(&[]), None);
        let text = advice(&[
            MissingRequirement::Package("iproute2", "ip"),
            MissingRequirement::Package("iproute2", "tc"),
            MissingRequirement::Package("nftables", "nft"),
        ]);
        let text = text.unwrap();
        assert!(text.ends_with("apt-get install -y iproute2 nftables"), "{text}");
        assert!(missing(&FaultRequirements::default()).is_empty(), "a plain run needs nothing");
    }
}
