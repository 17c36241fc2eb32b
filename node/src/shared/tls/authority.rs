//! A cluster's own CA: a folder with its certificate and key, and with a folder for each node.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

use crate::shared::exit::UserError;
use crate::shared::tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, OWN_CA, WatchedFile, certificates};

/// The private key of the newest CA.
pub(crate) const CA_KEY_FILE: &str = "ca.key";
/// The default directory of a cluster's CA.
pub(crate) const DIR_DEFAULT: &str = "./aerodb-certs";
/// Where a node of the Debian package reads its certificates.
pub(crate) const INSTALLED_DIR: &str = "/etc/aerodb/certs";
/// The default validity periods.
pub(crate) const CA_DAYS_DEFAULT: u32 = 3650;
pub(crate) const NODE_DAYS_DEFAULT: u32 = 730;

const DAY: Duration = Duration::from_secs(86_400);

/// The node that a certificate is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateSubject {
    /// The name of the node, and of its folder.
    pub(crate) name: String,
    /// All names and addresses at which others reach it, `name` first.
    hosts: Vec<String>,
}

impl CertificateSubject {
    /// The host at which other nodes reach it: the first after `=`, or else its name.
    pub(crate) fn address(&self) -> &str {
        self.hosts.get(1).unwrap_or(&self.name)
    }
}

impl FromStr for CertificateSubject {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, others) = text.split_once('=').unwrap_or((text, ""));
        let others = others.split(',').map(str::trim).filter(|host| !host.is_empty());
        let mut hosts = Vec::new();
        for host in [name.trim()].into_iter().chain(others) {
            let bare = host
                .strip_prefix('[')
                .and_then(|rest| rest.strip_suffix(']'))
                .unwrap_or(host)
                .to_lowercase();
            let is_address = bare.parse::<std::net::IpAddr>().is_ok();
            let is_name = !bare.is_empty()
                && !bare.starts_with(['.', '-'])
                && bare.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
            if !is_address && !is_name {
                let hint = if bare.contains(':') { ": omit the port" } else { "" };
                return Err(format!("'{host}' is not a valid host name or IP address{hint}"));
            }
            if !hosts.contains(&bare) {
                hosts.push(bare);
            }
        }
        Ok(Self { name: hosts[0].clone(), hosts })
    }
}

/// The CA with which certificates are signed.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The certificates of all CAs that nodes trust, the newest first, in PEM form.
    trusted: String,
}

impl Authority {
    /// Makes the first CA of a cluster in `dir`.
    pub(crate) fn create(dir: &Path, days: u32) -> Result<Self, UserError> {
        if dir.join(CA_FILE).exists() || dir.join(CA_KEY_FILE).exists() {
            return Err(UserError::usage(format!("{} already contains a CA", dir.display()))
                .why(
                    "nodes trust only the CA that signed their certificates, so a new CA would \
                     form a separate cluster",
                )
                .remedy(
                    "create certificates with `aerodb cert node`, or change the CA with `aerodb \
                     cert ca --next`",
                ));
        }
        Self::make(dir, days, "")
    }

    /// The CA in `dir`.
    pub(crate) fn open(dir: &Path) -> Result<Self, UserError> {
        let file = WatchedFile::read(dir.join(CA_FILE))
            .map_err(|error| error.remedy("create a CA with `aerodb cert ca`"))?;
        let newest = certificates(&file)?.swap_remove(0);
        let path = dir.join(CA_KEY_FILE);
        let key = fs::read_to_string(&path).map_err(|error| {
            UserError::usage(format!("cannot read the CA's key {}", path.display()))
                .why(error.to_string())
                .remedy(
                    "issuing certificates requires the CA's key: specify the CA directory with \
                     --dir",
                )
        })?;
        let key = KeyPair::from_pem(&key).map_err(|error| {
            UserError::usage(format!("no usable private key in {}", path.display()))
                .why(error.to_string())
        })?;
        let issuer = Issuer::from_ca_cert_der(&newest, key).map_err(failed)?;
        Ok(Self { issuer, trusted: String::from_utf8_lossy(&file.bytes).into_owned() })
    }

    /// Makes the next CA. Nodes trust it and those before it.
    pub(crate) fn succeed(&self, dir: &Path, days: u32) -> Result<Self, UserError> {
        let next = Self::make(dir, days, &self.trusted)?;
        next.tell_nodes(dir)?;
        Ok(next)
    }

    /// From now on only the newest CA is trusted.
    pub(crate) fn retire(mut self, dir: &Path) -> Result<(), UserError> {
        const END: &str = "-----END CERTIFICATE-----";
        if let Some(end) = self.trusted.find(END) {
            self.trusted.truncate(end + END.len());
            self.trusted.push('\n');
        }
        write(&dir.join(CA_FILE), &self.trusted, 0o644)?;
        self.tell_nodes(dir)
    }

    fn make(dir: &Path, days: u32, former: &str) -> Result<Self, UserError> {
        let mut params = params(days);
        params
            .distinguished_name
            .push(DnType::CommonName, format!("{OWN_CA}{:08x}", rand::random::<u32>()));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.self_signed(&key).map_err(failed)?;
        let trusted = certificate.pem() + former;
        write(&dir.join(CA_KEY_FILE), &key.serialize_pem(), 0o600)?;
        write(&dir.join(CA_FILE), &trusted, 0o644)?;
        Ok(Self { issuer: Issuer::new(params, key), trusted })
    }

    /// Makes a certificate, and the folder that its node needs.
    pub(crate) fn issue(
        &self,
        dir: &Path,
        subject: &CertificateSubject,
        days: u32,
    ) -> Result<PathBuf, UserError> {
        self.issue_with(params(days), dir, subject)
    }

    #[cfg(test)]
    pub(crate) fn issue_expired(&self, dir: &Path, subject: &CertificateSubject) -> PathBuf {
        let mut params = params(0);
        params.not_after = params.not_before + DAY / 2;
        self.issue_with(params, dir, subject).unwrap()
    }

    fn issue_with(
        &self,
        mut params: CertificateParams,
        dir: &Path,
        subject: &CertificateSubject,
    ) -> Result<PathBuf, UserError> {
        params.subject_alt_names =
            CertificateParams::new(subject.hosts.clone()).map_err(failed)?.subject_alt_names;
        params.distinguished_name.push(DnType::CommonName, subject.name.as_str());
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        let folder = dir.join(&subject.name);
        make_private(&folder)?;
        write(&folder.join(CA_FILE), &self.trusted, 0o644)?;
        // On its machine the group is that of the service, which has to read it; here the folder
        // keeps others out.
        write(&folder.join(KEY_FILE), &key.serialize_pem(), 0o640)?;
        write(&folder.join(CERTIFICATE_FILE), &certificate.pem(), 0o644)?;
        Ok(folder)
    }

    /// Writes the trusted CAs into the folder of every node.
    fn tell_nodes(&self, dir: &Path) -> Result<(), UserError> {
        let entries = fs::read_dir(dir).map_err(|error| {
            UserError::failed(format!("cannot read {}: {error}", dir.display()))
        })?;
        for folder in entries.filter_map(Result::ok).map(|entry| entry.path()) {
            if folder.join(CERTIFICATE_FILE).exists() {
                write(&folder.join(CA_FILE), &self.trusted, 0o644)?;
            }
        }
        Ok(())
    }
}

/// Issues a certificate for each node, and returns their files. Creates the CA if `dir` has none.
pub(crate) fn issue_all(
    dir: &Path,
    nodes: &[CertificateSubject],
    days: u32,
) -> Result<Vec<PathBuf>, UserError> {
    let names: BTreeSet<_> = nodes.iter().map(|node| &node.name).collect();
    if names.len() < nodes.len() {
        return Err(UserError::usage("two nodes have the same name")
            .why("nodes identify each other by the names in their certificates")
            .remedy("give each node a unique name"));
    }
    let authority = if dir.join(CA_FILE).exists() {
        Authority::open(dir)?
    } else {
        Authority::create(dir, CA_DAYS_DEFAULT)?
    };
    nodes.iter().map(|node| Ok(authority.issue(dir, node, days)?.join(CERTIFICATE_FILE))).collect()
}

fn failed(error: rcgen::Error) -> UserError {
    UserError::failed("cannot create the certificate").why(error.to_string())
}

/// Valid from yesterday on, because clocks differ.
fn params(days: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(DAY);
    params.not_after = epoch + now + DAY * days;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params
}

/// Makes a folder that only its owner may enter, whoever could before.
fn make_private(folder: &Path) -> Result<(), UserError> {
    fs::create_dir_all(folder)
        .and_then(|()| fs::set_permissions(folder, Permissions::from_mode(0o700)))
        .map_err(|error| {
            UserError::failed(format!("cannot create directory {}", folder.display()))
                .why(error.to_string())
        })
}

/// Writes a file whole or not at all, in a folder that is made if it is missing.
pub(crate) fn write(path: &Path, text: &str, mode: u32) -> Result<(), UserError> {
    let written = || -> io::Result<()> {
        let folder = path.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(folder)?;
        let new = path.with_extension("new");
        // A former attempt may have left it, with other rights.
        let _ = fs::remove_file(&new);
        let mut file =
            fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
        file.write_all(text.as_bytes())?;
        // Whatever this user's umask is: the file is copied with its mode.
        file.set_permissions(Permissions::from_mode(mode))?;
        file.sync_all()?;
        fs::rename(&new, path)
    };
    written().map_err(|error| {
        UserError::failed(format!("cannot write {}", path.display())).why(error.to_string())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_subjects_are_parsed() {
        let subject: CertificateSubject = "DB1=10.0.0.1,[::1], db1".parse().unwrap();
        assert_eq!(
            (subject.name.as_str(), &subject.hosts[..]),
            ("db1", &["db1", "10.0.0.1", "::1"].map(str::to_owned)[..])
        );
        for wrong in ["", "=10.0.0.1", "db1=10.0.0.1:7500", "a/b", "..", "a b"] {
            wrong.parse::<CertificateSubject>().unwrap_err();
        }
    }
}
