//! Converts the email templates that `config.toml` names.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::SupabaseConfig;
use crate::tools::commands::sql::read_text_file;

/// The table of a template below `auth.email`, its name in the auth settings, and its default
/// subject.
pub(super) const TEMPLATES: [(&str, &str, &str); 9] = [
    ("template.confirmation", "signup", "Confirm your email address"),
    ("template.invite", "invite", "You have been invited"),
    ("template.magic_link", "magiclink", "Your sign-in link"),
    ("template.recovery", "recovery", "Set a new password"),
    ("template.email_change", "email_change", "Confirm your new email address"),
    ("template.reauthentication", "reauthentication", "Your verification code"),
    ("notification.email_changed", "email_changed", "Your email address was changed"),
    ("notification.password_changed", "password_changed", "Your password was changed"),
    ("notification.phone_changed", "phone_changed", "Your phone number was changed"),
];
/// The variables that a node fills in.
const VARIABLES: [&str; 7] =
    ["ConfirmationURL", "Token", "TokenHash", "Email", "NewEmail", "SiteURL", "RedirectTo"];

pub(super) struct TemplateConfig {
    /// Its table in the file.
    pub(super) key: String,
    /// Its name in the auth settings and its subject, if it has an equivalent there.
    target: Option<(&'static str, String)>,
    pub(super) path: Option<PathBuf>,
}

impl SupabaseConfig {
    pub(super) fn list_templates(&self) -> Vec<TemplateConfig> {
        let tables = self.values.list_tables("auth.email").into_iter();
        let tables = tables.filter(|table| {
            let switch = self.values.read_bool(&format!("auth.email.{table}.enabled"));
            table.starts_with("template.")
                || (table.starts_with("notification.") && switch == Ok(Some(true)))
        });
        let templates = tables.map(|table| {
            let key = format!("auth.email.{table}");
            let get = |name: &str| self.values.get(&format!("{key}.{name}"));
            let target = TEMPLATES.iter().find(|known| known.0 == table);
            let target = target
                .map(|(_, name, subject)| (*name, get("subject").unwrap_or(subject).to_owned()));
            // The CLI resolves some paths from the repository, and others from its own directory.
            let path = get("content_path").map(|path| {
                let inside = self.directory.join(path);
                if inside.exists() { inside } else { self.directory.join("..").join(path) }
            });
            TemplateConfig { key, target, path }
        });
        templates.collect()
    }
}

impl TemplateConfig {
    /// The name and the value of the template in the auth settings.
    pub(super) fn convert(&self) -> Result<(&'static str, Value), String> {
        let (name, subject) = self.target.as_ref().ok_or("AeroDB does not send this email")?;
        let path = self.path.as_ref().ok_or("it has no content_path")?;
        let html = read_text_file(path).map_err(|error| error.to_string())?;
        Ok((name, json!({ "subject": subject, "text": extract_text(&html), "html": html })))
    }
}

/// The first action in a template that is not a supported variable, such as `{{ .Data.name }}`.
pub(super) fn find_unsupported_action(html: &str) -> Option<&str> {
    let mut actions = html.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0));
    actions.find(|action| !VARIABLES.contains(&action.trim().trim_start_matches('.')))
}

/// The plain text part of an email: the visible text and the targets of links.
fn extract_text(html: &str) -> String {
    let mut parts = html.split('<');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (tag, content) = part.split_once('>').unwrap_or(("", part));
        let name = tag.split_whitespace().next().unwrap_or_default().to_ascii_lowercase();
        let link = tag.split_once("href=").and_then(|(_, rest)| rest.split(['"', '\'']).nth(1));
        if let Some(link) = link.filter(|_| name == "a") {
            text.push_str(&format!("\n{}\n", link.replace("&amp;", "&")));
        }
        if !["style", "script", "title"].contains(&name.as_str()) {
            text.push_str(content);
        }
    }
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_template_keeps_its_links() {
        let html = "<style>p {}</style><p>Hi {{ .Data.name }}</p>\n\
                    <a class='b' href=\"{{ .SiteURL }}/?a=1&amp;b={{.TokenHash}}\">Go</a>";
        let expected = "Hi {{ .Data.name }}\n{{ .SiteURL }}/?a=1&b={{.TokenHash}}\nGo";
        assert_eq!(extract_text(html), expected);
        assert_eq!(find_unsupported_action(html), Some(" .Data.name "));
    }
}
