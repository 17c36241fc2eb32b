//! Sets up a new cluster: its first admin, and the email settings for development.

use std::time::Duration;

use crate::shared::accounts::{
    PASSWORD_VARIABLE, generated, given_password, new_admin, with_words,
};
use crate::shared::client::{ApiRequest, ClusterClient, LocalNode, Options};
use crate::shared::dev_project::build_dev_auth_settings;
use crate::shared::secret::Secret;

/// Variable with the address of a new cluster's first admin.
pub(crate) const EMAIL_VARIABLE: &str = "AERODB_ADMIN_EMAIL";
const FIRST_EMAIL: &str = "admin@localhost";
/// How long a cluster that has just begun may take to create the first admin.
const FIRST_TIMEOUT: Duration = Duration::from_secs(20);

/// The first admin of a cluster.
#[derive(Debug)]
pub(crate) struct FirstAdmin {
    pub(crate) email: String,
    /// A generated password, not shown yet; `None` where the environment has it.
    pub(crate) password: Option<Secret>,
}

impl FirstAdmin {
    /// Creates the first admin of a new cluster through a node of this machine: the one that the
    /// environment names, or else one with a new password.
    pub(crate) async fn create(node: &LocalNode, key: &str) -> anyhow::Result<Self> {
        let email = std::env::var(EMAIL_VARIABLE).ok().filter(|email| !email.is_empty());
        let (email, given) = (email.unwrap_or_else(|| FIRST_EMAIL.to_owned()), given_password());
        let client = local_client(node, key)?;
        let password = given.clone().unwrap_or_else(generated);
        client.send(&with_words(new_admin(&email, &password, "owner")?)).await?;
        Ok(Self { email, password: given.is_none().then_some(password) })
    }

    /// The line that shows it.
    pub(crate) fn summary_line(&self) -> String {
        match &self.password {
            Some(password) => {
                format!("{}, password {}   (shown only once)", self.email, password.expose())
            }
            None => format!("{}, with the password from {PASSWORD_VARIABLE}", self.email),
        }
    }
}

/// Gives a new development cluster its auth settings.
pub(crate) async fn store_mails_locally(node: &LocalNode, key: &str) -> anyhow::Result<()> {
    let mut settings = build_dev_auth_settings();
    settings["public_url"] = node.url.as_str().into();
    local_client(node, key)?
        .send(&ApiRequest::patch("/admin/settings/auth").json(&settings)?)
        .await?;
    Ok(())
}

fn local_client(node: &LocalNode, key: &str) -> anyhow::Result<ClusterClient> {
    Ok(ClusterClient::new(Options::local(node, Some(Secret::new(key)), FIRST_TIMEOUT))?)
}
