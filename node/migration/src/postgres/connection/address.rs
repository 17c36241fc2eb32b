//! Where a database is, and how far its certificate is checked.

use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::SslMode;

use crate::SourceError;

/// Parameters of an address that the client library knows. Others are meant for other programs:
/// `pgbouncer=true` and `schema` for Prisma, `supa` for Supabase's pooler.
const KNOWN_PARAMETERS: [&str; 14] = [
    "user",
    "password",
    "dbname",
    "options",
    "application_name",
    "host",
    "hostaddr",
    "port",
    "connect_timeout",
    "tcp_user_timeout",
    "keepalives",
    "keepalives_idle",
    "target_session_attrs",
    "channel_binding",
];

/// An address with everything that it says.
#[derive(Debug)]
pub(crate) struct DatabaseAddress {
    pub(crate) config: Config,
    pub(crate) check: CertificateCheck,
}

/// What is asked of the server's certificate, as psql does for the same `sslmode`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CertificateCheck {
    /// It is signed by a trusted CA.
    pub(crate) authority: bool,
    /// It is for the name of the server.
    pub(crate) name: bool,
    /// The file of the CA; otherwise those that this machine trusts.
    pub(crate) authority_file: Option<PathBuf>,
}

impl DatabaseAddress {
    pub(crate) fn parse(url: &str) -> Result<Self, SourceError> {
        if !(url.starts_with("postgres://") || url.starts_with("postgresql://")) {
            return Err(SourceError::new("invalid database connection string")
                .advise("use the form postgres://USER:PASSWORD@HOST:5432/DATABASE"));
        }
        if url.contains("[YOUR-PASSWORD]") {
            return Err(SourceError::new(
                "the connection string contains the placeholder [YOUR-PASSWORD]",
            )
            .advise("replace it with the database password"));
        }
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let (mut kept, mut mode, mut check) = (Vec::new(), "prefer", CertificateCheck::default());
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            match name {
                "sslmode" => mode = value,
                "sslrootcert" if value != "system" => {
                    let path = percent_decode_str(value).decode_utf8_lossy().into_owned();
                    check.authority_file = Some(path.into());
                }
                // The rest of a password. Its start would be used, and reported, as the port.
                _ if name.contains('@') => {
                    return Err(SourceError::new("cannot parse the connection string")
                        .advise("percent-encode ? in the password as %3F"));
                }
                _ if KNOWN_PARAMETERS.contains(&name) => kept.push(parameter),
                _ => {}
            }
        }
        // The message of the library never has the password.
        let url = format!("{base}{}{}", if kept.is_empty() { "" } else { "?" }, kept.join("&"));
        let mut config = url.parse::<Config>().map_err(|error| {
            SourceError::new(format!("cannot parse the connection string: {error}")).advise(
                "percent-encode characters such as @ : / # ? % in the password as %40 %3A %2F %23 \
                 %3F %25",
            )
        })?;
        config.ssl_mode(match mode {
            "disable" => SslMode::Disable,
            "allow" | "prefer" => SslMode::Prefer,
            "require" | "verify-ca" | "verify-full" => SslMode::Require,
            _ => {
                return Err(SourceError::new(format!("unsupported sslmode={mode}"))
                    .advise("use disable, prefer, require, verify-ca or verify-full"));
            }
        });
        check.name = mode == "verify-full";
        check.authority = mode.starts_with("verify") || check.authority_file.is_some();
        if config.get_application_name().is_none() {
            config.application_name("aerodb move");
        }
        Ok(Self { config, check })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_other_programs_are_read() {
        let address = DatabaseAddress::parse(
            "postgresql://postgres.abc:p%40ss@pooler.example:6543/postgres?pgbouncer=true&schema=public",
        )
        .unwrap();
        assert_eq!(address.config.get_password(), Some(&b"p@ss"[..]));
        assert_eq!(address.config.get_ssl_mode(), SslMode::Prefer);
        assert_eq!(address.check, CertificateCheck::default());
        let address = DatabaseAddress::parse(
            "postgres://u@h/d?sslmode=verify-full&sslrootcert=%2Ftmp%2Fca.crt",
        );
        let check = address.unwrap().check;
        assert!(check.authority && check.name);
        assert_eq!(check.authority_file, Some("/tmp/ca.crt".into()));
        for (url, wanted) in [
            ("mysql://h/d", "postgres://"),
            ("postgres://u:[YOUR-PASSWORD]@h/d", "password"),
            ("postgres://u@h/d?sslmode=on", "verify-full"),
            ("postgres://u:secret@h:port/d", "%40"),
        ] {
            let error = DatabaseAddress::parse(url).unwrap_err().to_string();
            assert!(error.contains(wanted) && !error.contains("secret"), "{error}");
        }
    }
}
