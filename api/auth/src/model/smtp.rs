//! SMTP server URLs: validation, transport security and password redaction.

use std::net::IpAddr;

use lettre::Tokio1Executor;
use lettre::message::Mailbox;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::transport::smtp::{AsyncSmtpTransport, Error as SmtpError};
use url::Url;

use super::captured_mails::KEEP;
use super::error::AuthError;

/// Refuses what no mail could be sent with.
pub(crate) fn check_server(url: &str, sender: &str) -> Result<(), AuthError> {
    let refused = |what: &str, error: String| AuthError::invalid(format!("{what}: {error}"));
    sender.parse::<Mailbox>().map_err(|error| {
        refused(
            "mail_sender",
            format!("expected a sender such as `App <no-reply@app.example>`: {error}"),
        )
    })?;
    if url == KEEP {
        return Ok(());
    }
    if has_unencoded_credentials(url) {
        let advice = "percent-encode `/`, `?` and `#` in the user name and password as %2F, %3F \
            and %23";
        return Err(refused("smtp_url", advice.to_owned()));
    }
    transport(url).map(drop).map_err(|error| {
        refused("smtp_url", format!("expected a URL such as `smtps://user:password@host`: {error}"))
    })
}

/// Whether a `/`, `?` or `#` ends the authority before the `@`. Such a URL may still parse, with
/// the user name as its host and the password as its port and path.
pub(crate) fn has_unencoded_credentials(url: &str) -> bool {
    let credentials = url.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
    credentials.is_some_and(|(credentials, _)| credentials.contains(['/', '?', '#']))
}

/// The client of the mail server at `url`, and whether it insists on TLS because of a password.
pub(crate) fn transport(
    url: &str,
) -> Result<(AsyncSmtpTransport<Tokio1Executor>, bool), SmtpError> {
    let parsed = Url::parse(url).ok().filter(|url| url.scheme() == "smtp");
    let choice = parsed.as_ref().and_then(|url| url.query_pairs().find(|(name, _)| name == "tls"));
    let choice = choice.map(|(_, choice)| choice.into_owned());
    let mut builder = match (&parsed, choice.as_deref()) {
        // `lettre` has no word for it: it sends in the clear unless it is told otherwise.
        (Some(url), Some("none")) => {
            let mut plain = url.clone();
            plain.set_query(None);
            AsyncSmtpTransport::<Tokio1Executor>::from_url(plain.as_str())?
        }
        _ => AsyncSmtpTransport::<Tokio1Executor>::from_url(url)?,
    };
    let host = parsed.as_ref().filter(|url| choice.is_none() && url.password().is_some());
    let host = host.and_then(Url::host_str).filter(|host| !is_loopback(host));
    if let Some(host) = host {
        builder = builder.tls(Tls::Required(TlsParameters::new(host.to_owned())?));
    }
    Ok((builder.build(), host.is_some()))
}

/// Whether `host` is this machine, so that no one else can listen.
pub(crate) fn is_loopback(host: &str) -> bool {
    let address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    address.is_ok_and(|address| address.is_loopback()) || host.eq_ignore_ascii_case("localhost")
}

/// `url` without its password.
pub(crate) fn without_password(url: &str) -> String {
    // Earlier versions stored such URLs, in which the parser does not find the password.
    if has_unencoded_credentials(url) {
        return String::new();
    }
    let Ok(mut shown) = Url::parse(url) else { return String::new() };
    if shown.password().is_some() && shown.set_password(None).is_err() {
        return String::new();
    }
    shown.into()
}

/// `url` with the password of `former`, if it has none and names the same user of the same server.
/// Operators who change the rest do not know the password any more.
pub(crate) fn with_known_password(url: &str, former: Option<&str>) -> String {
    let parsed = (Url::parse(url), former.map(Url::parse));
    let (Ok(mut new), Some(Ok(former))) = parsed else { return url.to_owned() };
    let is_same = !new.username().is_empty()
        && new.password().is_none()
        && (new.username(), new.host_str()) == (former.username(), former.host_str());
    if !is_same || new.set_password(former.password()).is_err() {
        return url.to_owned();
    }
    new.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_of_the_mail_server_is_hidden_and_kept() {
        let known = "smtps://app%40x:p%40ss@mail.example:465";
        assert_eq!(without_password(known), "smtps://app%40x@mail.example:465");
        assert_eq!(without_password("keep:"), "keep:");
        assert_eq!(without_password("none"), "");
        assert_eq!(without_password("smtp://app:25/secret@mail.example"), "");
        for (url, expected) in [
            ("smtp://app%40x@mail.example?tls=none", "smtp://app%40x:p%40ss@mail.example?tls=none"),
            ("smtps://app%40x:new@mail.example", "smtps://app%40x:new@mail.example"),
            ("smtps://other@mail.example", "smtps://other@mail.example"),
            ("smtps://app%40x@evil.example", "smtps://app%40x@evil.example"),
            ("smtps://mail.example", "smtps://mail.example"),
            ("keep:", "keep:"),
        ] {
            assert_eq!(with_known_password(url, Some(known)), expected);
        }
    }
}
