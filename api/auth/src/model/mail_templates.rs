//! Templates of mails and pages, and the mails that they become.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::one_time_tokens::{IssuedToken, TokenPurpose};
use super::settings::AuthSettings;
use super::url_query::query_of;

/// An email template. It can use the variables `{{ .ConfirmationURL }}`, `{{ .Token }}`, `{{
/// .TokenHash }}`, `{{ .Email }}` and `{{ .SiteURL }}`.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[schema(as = Template)]
pub(crate) struct MailTemplate {
    subject: String,
    text: String,
    html: String,
}

/// Variables of a template.
pub(crate) struct MailVariables<'a> {
    pub(crate) purpose: TokenPurpose,
    pub(crate) email: &'a str,
    /// The address that the account is to have.
    pub(crate) new_email: Option<&'a str>,
    pub(crate) issued: &'a IssuedToken,
    pub(crate) redirect_to: &'a str,
}

/// A mail that is ready to be sent. Without an address nothing is sent: a request that sends no
/// mail takes as long as one that does.
#[derive(Serialize, Deserialize)]
pub(crate) struct OutgoingMail {
    pub(crate) to: Option<String>,
    pub(crate) subject: String,
    pub(crate) text: String,
    pub(crate) html: String,
}

impl MailVariables<'_> {
    /// Where the link of the mail leads.
    pub(crate) fn link(&self, settings: &AuthSettings) -> String {
        let query = query_of(&[
            ("token", &self.issued.token),
            ("type", self.purpose.name()),
            ("redirect_to", self.redirect_to),
        ]);
        format!("{}/auth/v1/verify?{query}", settings.public_url.trim_end_matches('/'))
    }

    /// The mail, as a job has it.
    pub(crate) fn mail_job(&self, settings: &AuthSettings) -> serde_json::Value {
        let link = self.link(settings);
        let is_for_current = self.purpose == TokenPurpose::EmailChangeCurrent;
        let own = settings.templates.get("email_change_current").filter(|_| is_for_current);
        let template = own
            .or_else(|| settings.templates.get(self.purpose.name()))
            .cloned()
            .unwrap_or_else(|| default(self.purpose));
        let values: [(&str, &str); 7] = [
            ("ConfirmationURL", &*link),
            ("Token", &self.issued.code),
            ("TokenHash", &self.issued.token),
            ("Email", self.email),
            ("NewEmail", self.new_email.unwrap_or(self.email)),
            ("SiteURL", &settings.site_url),
            ("RedirectTo", self.redirect_to),
        ];
        template.written(self.email, &values)
    }
}

impl MailTemplate {
    /// A template of these sentences.
    pub(crate) fn of_text(subject: &str, says: &str, advises: &str) -> Self {
        Self {
            subject: subject.to_owned(),
            text: format!("{says}\n\n{advises}\n"),
            html: format!("<p>{says}</p>\n<p>{advises}</p>\n"),
        }
    }

    /// A mail to `email` with these values, as a job has it.
    pub(crate) fn written(&self, email: &str, values: &[(&str, &str)]) -> serde_json::Value {
        json!(OutgoingMail {
            to: Some(email.to_owned()),
            subject: filled(&self.subject, values, str::to_owned).replace(['\r', '\n'], " "),
            text: filled(&self.text, values, str::to_owned),
            html: filled(&self.html, values, escaped),
        })
    }
}

/// Welcome mail to a user whose address is confirmed, if an operator has written one.
pub(crate) fn welcome(email: &str, settings: &AuthSettings) -> Option<serde_json::Value> {
    let template = settings.templates.get("welcome")?;
    let values = [("Email", email), ("SiteURL", &settings.site_url)];
    Some(template.written(email, &values))
}

/// Decoy job that sends nothing. Its request takes as long as one that sends a mail.
pub(crate) fn decoy_mail_job() -> serde_json::Value {
    json!(OutgoingMail {
        to: None,
        subject: String::new(),
        text: "x".repeat(600),
        html: String::new()
    })
}

fn default(purpose: TokenPurpose) -> MailTemplate {
    let end = "If you did not request this, you can ignore this email.";
    let (subject, says, does) = match purpose {
        TokenPurpose::Signup => (
            "Confirm your email address",
            "Follow this link to confirm your email address:",
            "Confirm",
        ),
        TokenPurpose::Invite => (
            "You have been invited",
            "You have been invited to {{ .SiteURL }}. Follow this link to accept:",
            "Accept",
        ),
        TokenPurpose::Magiclink => ("Your sign-in link", "Follow this link to sign in:", "Sign in"),
        TokenPurpose::Recovery => {
            ("Set a new password", "Follow this link to set a new password:", "Set a password")
        }
        TokenPurpose::EmailChange => (
            "Confirm your new email address",
            "Follow this link to confirm your new email address:",
            "Confirm",
        ),
        TokenPurpose::EmailChangeCurrent => (
            "Confirm your email address change",
            "Follow this link to change your account's email address to {{ .NewEmail }}:",
            "Confirm",
        ),
        TokenPurpose::Reauthentication | TokenPurpose::Sms | TokenPurpose::PhoneChange => {
            let says = "Enter this code to set a new password:";
            return MailTemplate {
                subject: "Your verification code".to_owned(),
                text: format!("{says} {{{{ .Token }}}}\n\n{end}\n"),
                html: format!("<p>{says} <strong>{{{{ .Token }}}}</strong></p>\n<p>{end}</p>\n"),
            };
        }
    };
    MailTemplate {
        subject: subject.to_owned(),
        text: format!(
            "{says}\n\n{{{{ .ConfirmationURL }}}}\n\nOr enter this code: {{{{ .Token }}}}\n\n{end}\n"
        ),
        html: format!(
            "<h2>{subject}</h2>\n<p>{says}</p>\n<p><a href=\"{{{{ .ConfirmationURL }}}}\">{does}</a></p>\n\
             <p>Or enter this code: <strong>{{{{ .Token }}}}</strong></p>\n<p>{end}</p>\n"
        ),
    }
}

/// `template` with values in the places that name them, each written by `write`.
fn filled(template: &str, values: &[(&str, &str)], write: fn(&str) -> String) -> String {
    let (mut out, mut rest) = (String::with_capacity(template.len()), template);
    while let Some((before, after)) = rest.split_once("{{") {
        out.push_str(before);
        let Some((name, behind)) = after.split_once("}}") else {
            out.push_str("{{");
            rest = after;
            continue;
        };
        let name = name.trim().trim_start_matches('.');
        let value = values.iter().find(|(known, _)| *known == name);
        out.push_str(&value.map_or_else(String::new, |(_, value)| write(value)));
        rest = behind;
    }
    out.push_str(rest);
    out
}

/// An HTML page with these values in the places that name them.
pub(crate) fn page(page: &str, values: &[(&str, &str)]) -> String {
    filled(page, values, escaped)
}

pub(crate) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\'', "&#39;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_templates_are_filled_with_escaped_values() {
        let values = [("Token", "123456"), ("Email", "<a&b>@x")];
        for (template, expected) in [
            ("code {{ .Token }}.", "code 123456."),
            ("{{.Token}}{{ Token }}", "123456123456"),
            ("{{ .Unknown }}!", "!"),
            ("{{ .Email }}", "&lt;a&amp;b&gt;@x"),
            ("{{ open", "{{ open"),
            ("a }} b", "a }} b"),
        ] {
            assert_eq!(filled(template, &values, escaped), expected, "{template}");
        }
    }

    #[test]
    fn current_address_has_its_own_template_or_that_of_the_change() {
        let issued = IssuedToken { token: "abc".into(), code: "042000".into() };
        let render_subjects = |names: &[&str]| {
            let templates =
                names.iter().map(|name| ((*name).to_owned(), MailTemplate::of_text(name, "", "")));
            let settings = AuthSettings { templates: templates.collect(), ..Default::default() };
            [TokenPurpose::EmailChange, TokenPurpose::EmailChangeCurrent].map(|purpose| {
                let (email, new_email, redirect_to) = ("a@x.example", None, "");
                let mail =
                    MailVariables { purpose, email, new_email, issued: &issued, redirect_to };
                mail.mail_job(&settings)["subject"].clone()
            })
        };
        let both = ["email_change", "email_change_current"];
        assert_eq!(render_subjects(&both), both);
        assert_eq!(render_subjects(&both[..1]), ["email_change"; 2]);
    }

    #[test]
    fn mail_link_begins_with_the_public_url() {
        let settings =
            AuthSettings { public_url: "https://db.example/".into(), ..AuthSettings::default() };
        let issued = IssuedToken { token: "abc".into(), code: "042000".into() };
        let redirect_to = "https://app.example/?a=1&b";
        let letter = MailVariables {
            purpose: TokenPurpose::Recovery,
            email: "a@x.example",
            new_email: None,
            issued: &issued,
            redirect_to,
        };
        let link = "https://db.example/auth/v1/verify?token=abc&type=recovery&redirect_to=https%3A%2F%2Fapp.example%2F%3Fa%3D1%26b";
        assert_eq!(letter.link(&settings), link);
        let mail = letter.mail_job(&settings);
        assert!(
            mail["text"].as_str().unwrap().contains(link)
                && mail["text"].as_str().unwrap().contains("042000")
        );
        assert!(mail["html"].as_str().unwrap().contains(&escaped(link)));
    }
}
