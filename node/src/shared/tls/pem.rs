//! Certificates and keys in files: PEM as usual tools write it, or DER.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate, X509Name};

use super::WatchedFile;
use crate::shared::exit::UserError;

/// How DER begins, and PEM never does.
const DER_FIRST: u8 = 0x30;
const DAY_SECONDS: i64 = 86_400;

/// Fields of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateDetails {
    /// The name that its owner goes by: its first host name, else its first address, else the
    /// common name.
    pub(crate) name: String,
    /// The host names and addresses that it is for.
    pub(crate) names: Vec<String>,
    /// The common name of the CA that has signed it.
    pub(crate) issuer: String,
    pub(crate) is_ca: bool,
    /// The last moment at which it is valid, in seconds since the epoch.
    pub(crate) expires: i64,
    /// The day of that moment, as `2027-12-31`.
    pub(crate) expires_on: String,
}

impl CertificateDetails {
    /// Parses the certificate in these bytes.
    pub(crate) fn of(der: &[u8]) -> Result<Self, String> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
        let alternative =
            certificate.subject_alternative_name().map_err(|error| error.to_string())?;
        let names: Vec<_> = alternative
            .iter()
            .flat_map(|extension| &extension.value.general_names)
            .filter_map(host)
            .collect();
        let expires = certificate.validity().not_after;
        let expires_on = expires.to_datetime().date().to_string();
        Ok(Self {
            name: names
                .iter()
                .find(|name| name.parse::<IpAddr>().is_err())
                .or(names.first())
                .cloned()
                .unwrap_or_else(|| common_name(certificate.subject()).to_lowercase()),
            names,
            issuer: common_name(certificate.issuer()),
            is_ca: certificate.is_ca(),
            expires: expires.timestamp(),
            expires_on,
        })
    }

    /// Whole days until it expires; below 0 once it has.
    pub(crate) fn days_left(&self, now_seconds: i64) -> i64 {
        (self.expires - now_seconds).div_euclid(DAY_SECONDS)
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some(name.to_lowercase()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(|bytes| Ipv4Addr::from(bytes).to_string());
            v4.or_else(|_| {
                <[u8; 16]>::try_from(*bytes).map(|bytes| Ipv6Addr::from(bytes).to_string())
            })
            .ok()
        }
        _ => None,
    }
}

fn common_name(name: &X509Name<'_>) -> String {
    let common = name.iter_common_name().find_map(|part| part.as_str().ok()).map(str::to_owned);
    common.unwrap_or_else(|| name.to_string())
}

/// The certificates in a file, at least one.
pub(crate) fn certificates(file: &WatchedFile) -> Result<Vec<CertificateDer<'static>>, UserError> {
    let wrong = |why: String| {
        UserError::usage(format!("no usable certificate in {}", file.path.display()))
            .why(why)
            .remedy("specify a PEM file that contains -----BEGIN CERTIFICATE-----")
    };
    let found = match file.bytes.first() {
        Some(&DER_FIRST) => vec![CertificateDer::from(file.bytes.clone())],
        _ => CertificateDer::pem_slice_iter(&file.bytes)
            .collect::<Result<_, _>>()
            .map_err(|e| wrong(e.to_string()))?,
    };
    if found.is_empty() {
        return Err(wrong("the file contains no certificates".to_owned()));
    }
    for certificate in &found {
        CertificateDetails::of(certificate).map_err(wrong)?;
    }
    Ok(found)
}

/// A certificate, with those between it and its CA, and its key.
pub(crate) fn certified_key(
    certificate: &WatchedFile,
    key: &WatchedFile,
) -> Result<CertifiedKey, UserError> {
    let chain = certificates(certificate)?;
    let wrong = |why: &str| {
        UserError::usage(format!("no usable private key in {}", key.path.display()))
            .why(why)
            .remedy("specify a PEM file that contains -----BEGIN PRIVATE KEY-----")
    };
    let private = match key.bytes.first() {
        Some(&DER_FIRST) => PrivateKeyDer::try_from(key.bytes.clone()).map_err(wrong)?,
        _ => PrivateKeyDer::from_pem_slice(&key.bytes).map_err(|error| {
            match key.bytes.windows(9).any(|part| part == b"ENCRYPTED") {
                true => wrong("password-protected keys are not supported"),
                false => wrong(&error.to_string()),
            }
        })?,
    };
    CertifiedKey::from_der(chain, private, &super::provider()).map_err(|error| match error {
        Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => UserError::usage(format!(
            "the key {} does not match the certificate {}",
            key.path.display(),
            certificate.path.display()
        ))
        .remedy("use both files from the same directory created by `aerodb cert node`"),
        other => wrong(&other.to_string()),
    })
}
