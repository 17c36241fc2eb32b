//! `aerodb cert`: the certificates by which nodes know each other, without any other tool.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable};
use crate::shared::tls::authority::{
    self, Authority, CA_DAYS_DEFAULT, CertificateSubject, DIR_DEFAULT, INSTALLED_DIR,
    NODE_DAYS_DEFAULT,
};
use crate::shared::tls::{
    CA_FILE, CERTIFICATE_FILE, CertificateDetails, WatchedFile, certificates,
};
use crate::shared::units;

/// Commands for certificates.
#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Create the cluster's certificate authority (CA), or rotate it without downtime
    Ca(CaCommand),
    /// Create or renew node certificates, in one directory per node. Creates the CA if it does not
    /// exist
    Node(CertNodeCommand),
    /// Show the subjects and expiration dates of certificates
    Show {
        /// Certificate files or directories [default: ./aerodb-certs]
        #[arg(value_name = "PATH")]
        paths: Vec<PathBuf>,
    },
}

/// Where the certificates of a cluster are made.
#[derive(Debug, Args)]
struct CertFolderArgs {
    /// Directory for the CA and the per-node subdirectories. Do not copy the whole directory to the
    /// nodes: anyone with ca.key can join the cluster
    #[arg(long, value_name = "DIR", default_value = DIR_DEFAULT)]
    dir: PathBuf,
}

/// Makes or changes a CA.
#[derive(Debug, Args)]
pub(crate) struct CaCommand {
    #[command(flatten)]
    folder: CertFolderArgs,
    /// Validity period of the CA, in days
    #[arg(long, value_name = "DAYS", default_value_t = CA_DAYS_DEFAULT, value_parser = clap::value_parser!(u32).range(1..=36500))]
    days: u32,
    /// Create a new CA alongside the current one. Nodes trust both until you run --retire
    #[arg(long, conflicts_with = "retire")]
    next: bool,
    /// Remove all CAs except the newest from ca.crt, to complete a CA rotation
    #[arg(long)]
    retire: bool,
}

/// Makes certificates for nodes.
#[derive(Debug, Args)]
pub(crate) struct CertNodeCommand {
    /// Name of each node, with the IP addresses and additional host names at which other nodes
    /// reach it, such as db1=10.0.0.1 db2=10.0.0.2,db2.example
    #[arg(required = true, value_name = "NAME=HOST")]
    nodes: Vec<CertificateSubject>,
    #[command(flatten)]
    folder: CertFolderArgs,
    /// Validity period of the certificates, in days
    #[arg(long, value_name = "DAYS", default_value_t = NODE_DAYS_DEFAULT, value_parser = clap::value_parser!(u32).range(1..=36500))]
    days: u32,
}

/// A certificate, as it is shown.
#[derive(Serialize)]
struct CertificateSummary {
    file: PathBuf,
    name: String,
    hosts: Vec<String>,
    ca: bool,
    issuer: String,
    expires_on: String,
    days_left: i64,
}

/// Does what was asked.
pub(crate) fn run(command: CertCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        CertCommand::Ca(command) => ca(&command, output),
        CertCommand::Node(command) => node(&command, output),
        CertCommand::Show { paths } => {
            if paths.is_empty() && !Path::new(DIR_DEFAULT).exists() {
                return Err(UserError::usage(format!("directory {DIR_DEFAULT} does not exist"))
                    .remedy(
                        "specify certificate files or directories, or create certificates with \
                         `aerodb cert node`",
                    )
                    .into());
            }
            let paths = if paths.is_empty() { vec![DIR_DEFAULT.into()] } else { paths };
            show(&paths, output)
        }
    }
}

fn ca(command: &CaCommand, output: CommandOutput) -> anyhow::Result<()> {
    let dir = &command.folder.dir;
    let next = match (command.next, command.retire) {
        (false, false) => {
            Authority::create(dir, command.days)?;
            "create certificates with `aerodb cert node db1=10.0.0.1 db2=10.0.0.2 db3=10.0.0.3`"
                .to_owned()
        }
        (true, _) => {
            Authority::open(dir)?.succeed(dir, command.days)?;
            format!(
                "1. copy the files to the nodes, which reload them within seconds and trust both \
                 CAs:\n\n{}\n\n  2. reissue all node certificates with `aerodb cert node`, and \
                 copy the files again\n  3. run `aerodb cert ca --retire`, and copy the files \
                 once more",
                copying(&in_folder(dir)?)
            )
        }
        (_, true) => {
            check_retirement(dir)?;
            Authority::open(dir)?.retire(dir)?;
            format!(
                "copy the files to the nodes, which then reject certificates from retired \
                 CAs:\n\n{}",
                copying(&in_folder(dir)?)
            )
        }
    };
    show(std::slice::from_ref(dir), output)?;
    output.hint(format!("\nNext: {next}"));
    Ok(())
}

/// Refuses to retire a CA while nodes have certificates of it.
fn check_retirement(dir: &Path) -> Result<(), UserError> {
    let cas = details(&dir.join(CA_FILE))?;
    let Some((newest, [_, ..])) = cas.split_first() else {
        return Err(UserError::usage(format!(
            "{} contains only one CA, which is in use",
            dir.display()
        ))
        .remedy("start a CA rotation with `aerodb cert ca --next`"));
    };
    let mut left = Vec::new();
    for file in in_folder(dir)? {
        let nodes = details(&file)?
            .into_iter()
            .filter(|found| !found.is_ca && found.issuer != newest.issuer);
        left.extend(nodes.map(|node| node.name));
    }
    match left.is_empty() {
        true => Ok(()),
        false => {
            Err(UserError::usage(format!("an old CA is still required by {}", left.join(", ")))
                .why("the other nodes would reject their certificates")
                .remedy(
                    "reissue the certificates with `aerodb cert node` and copy them to the nodes, \
                 delete the directories of removed nodes, and rerun this command",
                ))
        }
    }
}

fn details(file: &Path) -> Result<Vec<CertificateDetails>, UserError> {
    let certificates = certificates(&WatchedFile::read(file.to_owned())?)?;
    certificates
        .iter()
        .map(|certificate| CertificateDetails::of(certificate).map_err(UserError::failed))
        .collect()
}

fn node(command: &CertNodeCommand, output: CommandOutput) -> anyhow::Result<()> {
    let dir = &command.folder.dir;
    let made = authority::issue_all(dir, &command.nodes, command.days)?;
    show(&made, output)?;
    output.hint(format!(
        "\nNext: copy the files to the nodes. Running nodes load renewed certificates within \
         seconds.\n\n{}\n\nThe target directory is cert_dir in aerodb.toml, and is created by \
         the package.\nKeep {} secret: anyone who has it can add nodes to this cluster.",
        copying(&made),
        dir.join(authority::CA_KEY_FILE).display()
    ));
    Ok(())
}

/// Commands that copy the folders of these certificates to their nodes, however often. The mode of
/// the key goes along (`-p`), and its group comes from the folder there.
fn copying(certificates: &[PathBuf]) -> String {
    let folders = certificates.iter().filter(|file| file.ends_with(CERTIFICATE_FILE));
    let commands = folders.filter_map(|file| {
        let folder = file.parent()?;
        let name = folder.file_name()?.to_string_lossy();
        Some(format!("  scp -p {}/* root@{name}:{INSTALLED_DIR}/", folder.display()))
    });
    commands.collect::<Vec<_>>().join("\n")
}

fn show(paths: &[PathBuf], output: CommandOutput) -> anyhow::Result<()> {
    let mut files = BTreeSet::new();
    for path in paths {
        match path.is_dir() {
            true => files.extend(in_folder(path)?),
            false => _ = files.insert(path.clone()),
        }
    }
    if files.is_empty() {
        let paths: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
        return Err(UserError::failed(format!("no certificates found in {}", paths.join(", ")))
            .remedy("specify a certificate file, or create certificates with `aerodb cert node`")
            .into());
    }
    let now =
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64);
    let mut shown = Vec::new();
    for file in files {
        for details in details(&file)? {
            let days_left = details.days_left(now);
            let CertificateDetails { name, names, issuer, is_ca, expires_on, .. } = details;
            shown.push(CertificateSummary {
                file: file.clone(),
                name,
                hosts: names,
                ca: is_ca,
                issuer,
                expires_on,
                days_left,
            });
        }
    }
    Ok(output.result(&shown, || table(&shown).to_string())?)
}

/// The certificate files of a folder, and of the folders in it.
fn in_folder(folder: &Path) -> Result<Vec<PathBuf>, UserError> {
    let failed = |error: std::io::Error| {
        UserError::failed(format!("cannot read directory {}", folder.display()))
            .why(error.to_string())
    };
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let inner = path.join(CERTIFICATE_FILE);
        if path.is_dir() {
            files.extend(inner.exists().then_some(inner));
        } else if path.extension().is_some_and(|end| ["crt", "cer", "pem"].iter().any(|known| end == *known))
            // Keys have such names, too.
            && certificates(&WatchedFile::read(path.clone())?).is_ok()
        {
            files.push(path);
        }
    }
    Ok(files)
}

fn table(shown: &[CertificateSummary]) -> TextTable {
    let mut table = TextTable::new([
        ("name", Align::Left),
        ("for", Align::Left),
        ("issuer", Align::Left),
        ("expires", Align::Left),
        ("left", Align::Right),
        ("file", Align::Whole),
    ]);
    for certificate in shown {
        let left = match certificate.days_left {
            left @ 0.. => units::plural(left as u64, "day"),
            _ => "EXPIRED".to_owned(),
        };
        table.row([
            certificate.name.clone(),
            if certificate.ca { "(a CA)".to_owned() } else { certificate.hosts.join(", ") },
            certificate.issuer.clone(),
            certificate.expires_on.clone(),
            left,
            certificate.file.display().to_string(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::shared::tls::KEY_FILE;

    #[test]
    fn certificate_files_have_the_names_that_a_node_looks_for() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path();
        let ca = Authority::create(dir, 10).unwrap();
        let made = ca.issue(dir, &"db1=10.0.0.1,db1.example".parse().unwrap(), 5).unwrap();
        let names: BTreeSet<_> = std::fs::read_dir(&made)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        assert_eq!(names, BTreeSet::from([CA_FILE, CERTIFICATE_FILE, KEY_FILE].map(str::to_owned)));
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&made), mode(&made.join(KEY_FILE))), (0o700, 0o640));
        assert_eq!(
            copying(&in_folder(dir).unwrap()),
            format!("  scp -p {}/* root@db1:/etc/aerodb/certs/", made.display())
        );
        let details = CertificateDetails::of(
            &certificates(&WatchedFile::read(made.join(CERTIFICATE_FILE)).unwrap()).unwrap()[0],
        )
        .unwrap();
        assert_eq!(details.names, ["db1", "10.0.0.1", "db1.example"]);
        assert!(Authority::create(dir, 10).is_err(), "a CA is never replaced by accident");
    }

    #[test]
    fn a_ca_is_retired_once_no_node_needs_it() {
        let folder = tempfile::tempdir().unwrap();
        let (dir, node) = (folder.path(), "db1=10.0.0.1".parse().unwrap());
        let ca = Authority::create(dir, 10).unwrap();
        ca.issue(dir, &node, 5).unwrap();
        assert!(check_retirement(dir).unwrap_err().to_string().contains("only one CA"));
        let next = ca.succeed(dir, 10).unwrap();
        assert!(check_retirement(dir).unwrap_err().to_string().contains("required by db1"));
        next.issue(dir, &node, 5).unwrap();
        check_retirement(dir).unwrap();
    }
}
