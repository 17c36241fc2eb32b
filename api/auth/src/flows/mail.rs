//! Sends mails to users by SMTP, as a job or at once.

use futures::FutureExt;
use futures::future::BoxFuture;
use lettre::message::{Mailbox, MultiPart};
use lettre::transport::smtp::Error as SmtpError;
use lettre::{AsyncTransport, Message};

use super::service::random_id;
use crate::model::captured_mails::{CapturedMail, KEEP};
use crate::model::mail_templates::{OutgoingMail, escaped};
use crate::model::settings::{AuthSecrets, AuthSettings};
use crate::model::smtp::transport;
use aerodb_api_core::outbox::{JobOutcome, OutboxJob};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The kind of job.
pub(crate) const MAIL: &str = "mail";
/// What to do when a password cannot be sent over TLS.
const PASSWORD_NEEDS_TLS: &str = "the password in smtp_url is only sent over TLS: use a server with STARTTLS or \
    smtps://, or append ?tls=none to smtp_url to send it unencrypted";

/// Hands `message` to the mail server at `url`.
async fn deliver(url: &str, message: Message) -> Result<JobOutcome, SmtpError> {
    let (transport, insists_on_tls) = transport(url)?;
    Ok(match transport.send(message).await {
        Ok(_) => JobOutcome::Done,
        Err(error) if refuses_recipient(&error) => JobOutcome::Hopeless(error.to_string()),
        Err(error) => JobOutcome::Failed(explained(&error, insists_on_tls)),
    })
}

/// Why a mail was not taken, and what to do where a password would have gone in the clear.
fn explained(error: &SmtpError, insists_on_tls: bool) -> String {
    let why = error.to_string();
    let is_about_tls = error.is_tls() || why.contains("STARTTLS");
    match insists_on_tls && is_about_tls {
        true => format!("{why}: {PASSWORD_NEEDS_TLS}"),
        false => why,
    }
}

/// Has the mail server at `url` take a mail now, and returns what it says; or why it did not.
pub(crate) async fn send_now(
    state: &ApiState,
    url: &str,
    mail: serde_json::Value,
    settings: &AuthSettings,
) -> Result<String, String> {
    let mail: OutgoingMail = serde_json::from_value(mail).map_err(|error| error.to_string())?;
    let (id, to) = (random_id(), mail.to.clone().unwrap_or_default());
    if url == KEEP {
        let kept = keep(state, &id, mail, &to).await;
        kept.map_err(|problem| problem.detail().to_owned())?;
        return Ok("The email was captured instead of sent. View it in the dashboard or with GET \
            /admin/mails."
            .to_owned());
    }
    let message = message(&id, mail, &to, settings)?;
    let (transport, insists_on_tls) = transport(url).map_err(|error| error.to_string())?;
    let answer = transport.send(message).await;
    let answer = answer.map_err(|error| explained(&error, insists_on_tls))?;
    Ok(answer.first_line().unwrap_or_default().to_owned())
}

async fn keep(state: &ApiState, id: &str, mail: OutgoingMail, to: &str) -> Result<(), Problem> {
    let OutgoingMail { subject, text, html, .. } = mail;
    let time = aerodb_engine::rfc3339(state.now_ms());
    CapturedMail { time, to: to.to_owned(), subject, text, html }.keep(state, id).await
}

/// Sends the mail of a job.
pub(crate) fn send(state: ApiState, job: OutboxJob) -> BoxFuture<'static, JobOutcome> {
    async move {
        let Ok(mail) = serde_json::from_value::<OutgoingMail>(job.data) else {
            return JobOutcome::Hopeless(
                "cannot send the email because its queued job cannot be decoded".to_owned(),
            );
        };
        let Some(to) = mail.to.clone() else { return JobOutcome::Done };
        match sent(&state, &job.id, mail, &to).await {
            Ok(attempt) => attempt,
            Err(problem) => JobOutcome::Failed(problem.detail().to_owned()),
        }
    }
    .boxed()
}

/// Sends a mail to `to` at once. `id` stands in its header: who gets it twice can tell.
pub async fn send_mail(
    state: &ApiState,
    id: &str,
    to: &str,
    subject: &str,
    text: &str,
) -> JobOutcome {
    let html = text.split("\n\n").map(|part| format!("<p>{}</p>\n", escaped(part))).collect();
    let mail = OutgoingMail {
        to: Some(to.to_owned()),
        subject: subject.replace(['\r', '\n'], " "),
        text: text.to_owned(),
        html,
    };
    match sent(state, id, mail, to).await {
        Ok(attempt) => attempt,
        Err(problem) => JobOutcome::Failed(problem.detail().to_owned()),
    }
}

fn message(
    id: &str,
    mail: OutgoingMail,
    to: &str,
    settings: &AuthSettings,
) -> Result<Message, String> {
    let from =
        settings.mail_sender.parse::<Mailbox>().map_err(|error| format!("mail_sender: {error}"))?;
    let to = to.parse::<Mailbox>().map_err(|error| format!("invalid recipient: {error}"))?;
    let parts = MultiPart::alternative_plain_html(mail.text, mail.html);
    let message = Message::builder().message_id(Some(format!("<{id}@aerodb>")));
    let message = message.from(from).to(to).subject(mail.subject).multipart(parts);
    message.map_err(|error| error.to_string())
}

async fn sent(
    state: &ApiState,
    job: &str,
    mail: OutgoingMail,
    to: &str,
) -> Result<JobOutcome, Problem> {
    let view = state.local()?;
    let settings = AuthSettings::of(&view)?;
    let Some(url) = AuthSecrets::of(&view)?.smtp_url else {
        return Ok(JobOutcome::Failed(
            "no SMTP server is configured: set smtp_url with PATCH /admin/settings/auth".to_owned(),
        ));
    };
    if url == KEEP {
        keep(state, job, mail, to).await?;
        return Ok(JobOutcome::Done);
    }
    let message = match message(job, mail, to, &settings) {
        Ok(message) => message,
        Err(error) => return Ok(JobOutcome::Hopeless(error)),
    };
    deliver(&url, message).await.map_err(Problem::internal)
}

/// Whether the server has refused the recipient for good. A refused sign-in, sender or content is
/// for an operator to mend: the mail is tried again meanwhile.
fn refuses_recipient(error: &lettre::transport::smtp::Error) -> bool {
    let Some(code) = error.status().filter(|_| error.is_permanent()) else { return false };
    is_recipient_refusal(&code.to_string(), &error.to_string())
}

/// `message` may begin with a code of its own (RFC 3463), which is more exact than that of SMTP.
fn is_recipient_refusal(code: &str, message: &str) -> bool {
    let exact = message.split(|one: char| !one.is_ascii_digit() && one != '.').find(|word| {
        let mut parts = word.split('.');
        parts.next() == Some("5") && parts.clone().count() == 2 && parts.all(|one| !one.is_empty())
    });
    match exact {
        // The mailbox or its domain does not exist, has moved, or is closed.
        Some(exact) => ["5.1.1", "5.1.2", "5.1.3", "5.1.6", "5.1.10", "5.2.1"].contains(&exact),
        None => ["550", "551", "553"].contains(&code),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;
    use crate::model::smtp::check_server;

    #[test]
    fn only_a_refused_recipient_ends_the_attempts_of_a_mail() {
        for (code, message, expected) in [
            ("550", "permanent error (550): 5.1.1 no such user", true),
            ("550", "permanent error (550): no such user here", true),
            ("553", "permanent error (553): 5.1.3 bad address", true),
            ("550", "permanent error (550): 5.7.1 sender not allowed", false),
            ("535", "permanent error (535): 5.7.8 bad credentials", false),
            ("535", "permanent error (535): Authentication failed", false),
            ("554", "permanent error (554): no spam from 192.0.2.5", false),
            ("530", "permanent error (530): 5.7.0 must issue STARTTLS", false),
        ] {
            assert_eq!(is_recipient_refusal(code, message), expected, "{message}");
        }
    }

    // The client of a mail server wants a runtime.
    #[tokio::test]
    async fn mail_server_must_be_an_smtp_url() {
        let sender = "App <no-reply@app.example>";
        assert!(check_server("smtp://127.0.0.1:2525", sender).is_ok());
        for (url, sender) in
            [("127.0.0.1", sender), ("https://x", sender), ("smtp://127.0.0.1", "App")]
        {
            assert!(check_server(url, sender).is_err(), "{url} {sender}");
        }
    }

    /// Talks to one client as a mail server without TLS, and returns all that it has sent.
    async fn listen(listener: TcpListener) -> String {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        stream.write_all(b"220 mail\r\n").await.unwrap();
        let mut heard = String::new();
        loop {
            let before = heard.len();
            if !matches!(stream.read_line(&mut heard).await, Ok(1..)) {
                return heard;
            }
            let answer: &[u8] = match heard[before..].split_whitespace().next() {
                Some("EHLO") => b"250-mail\r\n250 AUTH PLAIN\r\n",
                Some("AUTH") => b"235 welcome\r\n",
                Some("QUIT") => b"221 bye\r\n",
                _ => b"550 no\r\n",
            };
            let _ = stream.write_all(answer).await;
        }
    }

    #[tokio::test]
    async fn smtp_password_is_sent_in_the_clear_only_if_the_url_says_so() {
        // An address of this machine that is not called loopback.
        for (host, query, is_sent) in
            [("0.0.0.0", "", false), ("0.0.0.0", "?tls=none", true), ("127.0.0.1", "", true)]
        {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let server = tokio::spawn(listen(listener));
            let address: Mailbox = "a@x.example".parse().unwrap();
            let message = Message::builder().from(address.clone()).to(address);
            let message = message.body(String::new()).unwrap();
            let url = format!("smtp://user:secret@{host}:{port}{query}");
            let outcome = deliver(&url, message).await.unwrap();
            let heard = server.await.unwrap();
            assert_eq!(heard.contains("AUTH"), is_sent, "{url}: {heard}");
            match outcome {
                JobOutcome::Failed(why) => assert!(!is_sent && why.contains("?tls=none"), "{why}"),
                _ => assert!(is_sent, "{url}"),
            }
        }
    }
}
