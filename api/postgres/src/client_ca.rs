//! The CA certificates with which clients verify the nodes.

use std::path::Path;

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// Returns the certificates of a PEM file. The file is read on every call, because the CA can be
/// rotated.
pub(crate) async fn read_certificates(file: &Path) -> std::io::Result<String> {
    Ok(extract_certificates(&String::from_utf8_lossy(&tokio::fs::read(file).await?)))
}

/// Returns only the certificate blocks of `pem`, because the file can also hold a private key.
fn extract_certificates(pem: &str) -> String {
    let mut certificates = String::new();
    for (body, _) in pem.split(BEGIN).skip(1).filter_map(|section| section.split_once(END)) {
        certificates.extend([BEGIN, body, END, "\n"]);
    }
    certificates
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_keys_are_omitted() {
        let certificate = format!("{BEGIN}\nAAAA\n{END}\n");
        let key = "-----BEGIN PRIVATE KEY-----\nBBBB\n-----END PRIVATE KEY-----\n";
        let pem = format!("{key}{certificate}{key}{certificate}{key}");
        assert_eq!(extract_certificates(&pem), certificate.repeat(2));
    }
}
