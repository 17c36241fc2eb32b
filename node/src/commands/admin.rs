//! `aerodb admin create | reset-password | rotate-keys | new-service-key`: admins, the keys of
//! everybody's tokens, and a new service key.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::service_key::{self, NewServiceKeyArgs};
use crate::client::{ApiRequest, ClusterClient, ConnectArgs, LocalNode, Options, segment};
use crate::exit::UserError;
use crate::output::CommandOutput;
use crate::secret::Secret;

const USERS: &str = "/auth/v1/admin/users";
/// Where a password may be given.
const PASSWORD_VARIABLE: &str = "AERODB_ADMIN_PASSWORD";
/// Variable with the address of a new cluster's first admin.
pub(crate) const EMAIL_VARIABLE: &str = "AERODB_ADMIN_EMAIL";
const FIRST_EMAIL: &str = "admin@localhost";
/// How long a cluster that has just begun may take to create the first admin.
const FIRST_TIMEOUT: Duration = Duration::from_secs(20);
/// Letters and digits of a generated password that cannot be taken for each other.
const LETTERS: &[u8] = b"abcdefghijkmnpqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789";
const GENERATED_CHARS: usize = 20;

/// Commands for admins.
#[derive(Debug, Subcommand)]
pub(crate) enum AdminCommand {
    /// Create an admin account
    Create(NewAdminArgs),
    /// Reset a user's password and revoke all their sessions
    ResetPassword(AdminArgs),
    /// Rotate the keys that sign tokens, email links and signed URLs
    RotateKeys(RotateKeysArgs),
    /// Create a service key without authenticating, for example after losing all keys. Run this
    /// command as root on a node's host
    NewServiceKey(NewServiceKeyArgs),
}

/// A new admin.
#[derive(Debug, Args)]
pub(crate) struct NewAdminArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Operator role: owner, developer, support or viewer
    #[arg(long, value_name = "ROLE", default_value = "owner")]
    role: String,
}

/// How keys are replaced.
#[derive(Debug, Args)]
pub(crate) struct RotateKeysArgs {
    /// Also revoke all sessions, email links and signed URLs, for example after a leak
    #[arg(long)]
    revoke: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The admin.
#[derive(Debug, Args)]
pub(crate) struct AdminArgs {
    /// Email address of the account
    email: String,
    /// File that contains the password [default: AERODB_ADMIN_PASSWORD, or a generated password
    /// that is shown once]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    connect: ConnectArgs,
}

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
        client.send(&with_words(new_admin(&email, &password, None)?)).await?;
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

/// Has a cluster for development keep mails, for `/admin/mails`, instead of sending them. Addresses
/// still count as confirmed at once, and sign-ins may end at any app of this machine.
pub(crate) async fn store_mails_locally(node: &LocalNode, key: &str) -> anyhow::Result<()> {
    let settings = json!({
        "public_url": node.url, "mail_sender": "AeroDB <no-reply@aerodb.example>", "smtp_url": "keep:", "autoconfirm": true,
        "redirect_urls": ["http://localhost:*/**", "http://127.0.0.1:*/**"],
        "limits": { "mail_pause_seconds": 0, "mails_per_recipient_max": 1_000_000 },
    });
    local_client(node, key)?
        .send(&ApiRequest::patch("/admin/settings/auth").json(&settings)?)
        .await?;
    Ok(())
}

fn local_client(node: &LocalNode, key: &str) -> anyhow::Result<ClusterClient> {
    Ok(ClusterClient::new(Options::local(node, Some(Secret::new(key)), FIRST_TIMEOUT))?)
}

fn given_password() -> Option<Secret> {
    std::env::var(PASSWORD_VARIABLE)
        .ok()
        .filter(|text| !text.is_empty())
        .map(|text| Secret::new(&text))
}

/// `role`: what the admin may do; everything without it.
fn new_admin(email: &str, password: &Secret, role: Option<&str>) -> serde_json::Result<ApiRequest> {
    ApiRequest::post(USERS).json(&json!({
        "email": email, "password": password.expose(), "email_confirm": true, "role": "admin",
        "operator_role": role,
    }))
}

async fn rotate_keys(args: &RotateKeysArgs, output: CommandOutput) -> anyhow::Result<()> {
    let client = args.connect.client()?;
    client.send(&ApiRequest::post("/admin/signing-keys")).await?;
    let secret = ApiRequest::post("/admin/token-secret").json(&json!({ "revoke": args.revoke }))?;
    client.send(&secret).await?;
    Ok(output.result(&json!({ "revoked": args.revoke }), || {
        match args.revoke {
            true => {
                "rotated the keys: email links and signed URLs are now invalid, and all sessions \
                 expire within an hour"
            }
            false => {
                "rotated the keys; existing sessions, email links and signed URLs remain valid"
            }
        }
        .to_owned()
    })?)
}

/// Does what was asked.
pub(crate) async fn run(command: AdminCommand, output: CommandOutput) -> anyhow::Result<()> {
    let (args, role) = match &command {
        AdminCommand::Create(args) => (&args.admin, Some(args.role.as_str())),
        AdminCommand::ResetPassword(args) => (args, None),
        AdminCommand::RotateKeys(args) => return rotate_keys(args, output).await,
        AdminCommand::NewServiceKey(args) => return service_key::create(args, output).await,
    };
    let client = args.connect.client()?;
    let given = match &args.password_file {
        Some(path) => Some(Secret::from_file(path)?),
        None => given_password(),
    };
    let password = given.clone().unwrap_or_else(generated);
    let call = match role {
        Some(role) => new_admin(&args.email, &password, Some(role))?,
        None => {
            let id = find(&client, &args.email).await?;
            ApiRequest::put(format!("{USERS}/{}", segment(&id)))
                .json(&json!({ "password": password.expose() }))?
        }
    };
    let user: Value = client.send(&with_words(call)).await?.json()?;
    for warning in user["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        output.note(format!("warning: {warning}"));
    }
    let mut result = json!({ "id": user["id"], "email": user["email"], "role": user["role"] });
    if given.is_none() {
        result["password"] = password.expose().into();
    }
    Ok(output.result(&result, || {
        let done = if role.is_some() { "created the admin" } else { "changed the password of" };
        let shown = match given {
            Some(_) => String::new(),
            None => format!("\npassword: {}\nIt will not be shown again.", password.expose()),
        };
        format!("{done} {}{shown}", args.email)
    })?)
}

/// The id of the user with this address.
async fn find(client: &ClusterClient, email: &str) -> anyhow::Result<String> {
    let wanted = email.trim().to_lowercase();
    let call = ApiRequest::get(USERS).query("filter", wanted.as_str()).query("per_page", "1000");
    let found: Value = client.send(&with_words(call)).await?.json()?;
    let users = found["users"].as_array().into_iter().flatten();
    let user = { users }.find(|user| user["email"] == wanted.as_str());
    let id = user.and_then(|user| user["id"].as_str()).map(str::to_owned);
    Ok(id.ok_or_else(|| {
        UserError::failed(format!("no user has the email address {email}"))
            .remedy("create an admin with `aerodb admin create`")
    })?)
}

/// These routes speak GoTrue's protocol: from this version on, the code of an error is a word.
fn with_words(call: ApiRequest) -> ApiRequest {
    call.header("x-supabase-api-version", "2024-01-01")
}

fn generated() -> Secret {
    let letter = || char::from(LETTERS[rand::random_range(0..LETTERS.len())]);
    Secret::new(&std::iter::repeat_with(letter).take(GENERATED_CHARS).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_passwords_are_long_and_differ() {
        let (one, other) = (generated(), generated());
        assert_eq!(one.expose().len(), GENERATED_CHARS);
        assert_ne!(one.expose(), other.expose());
    }
}
